"""Hosts that are slow, or whose clock is wrong."""

from math import inf, nan
from typing import Any

import pytest

from gossamer.gossip import ClockDiffers, Status
from gossamer.simulations import Address, ConstantLatency, Mesh, ProcessState, SimulatedPeer, dial
from gossamer.simulations.mesh import Costs
from gossamer.simulations.mesh._inbox import BACKLOG, DATAGRAM_OVERHEAD, RECEIVE_BUFFER

STRANGER: Address = ("10.9.9.9", 5000)


@pytest.fixture
def mesh() -> Mesh:
    mesh = Mesh(1, latency=ConstantLatency(0.001))
    mesh.settle(3)
    return mesh


@pytest.fixture
def lonely() -> Mesh:
    """Return a mesh with one peer, which gets no traffic."""
    mesh = Mesh(1, latency=ConstantLatency(0.001))
    mesh.add()
    mesh.run_for(0.5)
    return mesh


class Watch:
    """Records when a peer's core gets datagrams and ticks."""

    def __init__(self, mesh: Mesh, peer: SimulatedPeer) -> None:
        self.heard: list[float] = []
        self.ticks: list[float] = []
        self.order: list[str] = []
        core: Any = peer.gossip
        receive, tick = core.receive, core.tick

        def note_receive(*arguments: Any) -> None:
            self.heard.append(mesh.now)
            self.order.append("receive")
            receive(*arguments)

        def note_tick(now: float, *others: Any) -> None:
            self.ticks.append(now)
            self.order.append("tick")
            tick(now, *others)

        core.receive, core.tick = note_receive, note_tick


def flood(mesh: Mesh, peer: SimulatedPeer, count: int, size: int = 10) -> None:
    """Send `count` meaningless datagrams, and let them arrive."""
    for _ in range(count):
        mesh.fabric.send_datagram(STRANGER, peer.address, bytes(size))
    mesh.run_for(0.001)


def test_a_slow_process_takes_packets_in_one_by_one(lonely: Mesh) -> None:
    """Packets that arrived together are processed in order, at the pace of the process."""
    peer = lonely["p0"]
    watch = Watch(lonely, peer)
    peer.slow_down(0.25)
    flood(lonely, peer, 4)
    began = lonely.now
    lonely.run_for(2.0)

    assert watch.heard == pytest.approx([began + 0.25 * turn for turn in (1, 2, 3, 4)])
    assert peer.waiting == (0, 0)


def test_a_slow_process_that_waits_is_not_late(lonely: Mesh) -> None:
    """A packet that finds the process idle takes one turn, however long it was slow before."""
    peer = lonely["p0"]
    watch = Watch(lonely, peer)
    peer.slow_down(0.1)
    lonely.run_for(10.0)
    flood(lonely, peer, 1)
    began = lonely.now
    lonely.run_for(1.0)

    assert watch.heard == [pytest.approx(began + 0.1)]


def test_timers_of_a_slow_process_are_late(lonely: Mesh) -> None:
    """Ticks are on time while no packet waits; otherwise they come after the waiting packets."""
    peer = lonely["p0"]
    watch = Watch(lonely, peer)
    peer.slow_down(3.0)
    lonely.run_for(3.0)
    on_time = len(watch.ticks)
    assert on_time > 0

    watch.order.clear()
    flood(lonely, peer, 2)
    began = lonely.now
    lonely.run_for(7.0)
    # The timer was due during the first packet, so it comes after both.
    assert watch.order[:3] == ["receive", "receive", "tick"]
    assert watch.ticks[on_time] == pytest.approx(began + 6.0)


def is_overloaded(peer: SimulatedPeer) -> bool:
    return any(reason.code == "overloaded" for reason in peer.gossip.reasons)


def pause_for(mesh: Mesh, peer: SimulatedPeer, seconds: float) -> None:
    peer.pause()
    mesh.run_for(seconds)
    peer.resume()
    mesh.run_for(0.1)


@pytest.mark.parametrize("costs", [None, Costs()])
@pytest.mark.parametrize(("seconds", "is_late"), [(0.2, False), (2.0, True)])
def test_a_paused_process_reports_its_lag(
    mesh: Mesh, costs: Costs | None, seconds: float, is_late: bool
) -> None:
    if costs is not None:
        mesh.charge(costs, 2)
    pause_for(mesh, mesh["p0"], seconds)
    assert [is_overloaded(peer) for peer in mesh] == [is_late, False, False]

    mesh.run_for(31)
    assert not is_overloaded(mesh["p0"])


@pytest.mark.parametrize(("each", "is_late"), [(0.01, False), (1.0, True)])
def test_a_slow_process_reports_its_lag(mesh: Mesh, each: float, is_late: bool) -> None:
    mesh["p0"].slow_down(each)
    mesh.run_for(10)
    assert is_overloaded(mesh["p0"]) == is_late


def test_a_queue_of_short_turns_is_no_lag(lonely: Mesh) -> None:
    peer = lonely["p0"]
    peer.slow_down(0.1)
    flood(lonely, peer, 30)
    lonely.run_for(5)
    assert not is_overloaded(peer)


def test_a_new_process_does_not_report_the_lag_of_the_last_one(lonely: Mesh) -> None:
    peer = lonely["p0"]
    peer.slow_down(1.0)
    flood(lonely, peer, 5)
    lonely.run_for(1.5)
    peer.restart()
    lonely.run_for(2)
    assert not is_overloaded(peer)


def test_a_mesh_that_stands_for_swim_reports_no_lags() -> None:
    mesh = Mesh(1, stop_guard=False)
    peer, _ = mesh.settle(2)
    pause_for(mesh, peer, 2)
    assert not is_overloaded(peer)


def test_the_buffer_of_a_slow_process_is_bounded(lonely: Mesh) -> None:
    """Packets beyond a full buffer are dropped and counted; each turn makes room."""
    peer = lonely["p0"]
    fits = RECEIVE_BUFFER // (DATAGRAM_OVERHEAD + 256)
    peer.slow_down(1.0)
    flood(lonely, peer, fits + 5, 256)
    assert peer.buffer_overflows == 5

    lonely.run_for(1.5)
    flood(lonely, peer, 2, 256)
    assert peer.buffer_overflows == 6
    assert peer.waiting[1] <= RECEIVE_BUFFER


def test_the_backlog_of_a_slow_process_is_bounded(lonely: Mesh) -> None:
    """The kernel accepts a limited number of streams; later callers keep waiting."""
    peer = lonely["p0"]
    peer.slow_down(100.0)
    ends = [
        dial(lonely.fabric, (STRANGER[0], 6000 + number), peer.address, _Deaf())
        for number in range(BACKLOG + 1)
    ]
    lonely.run_for(0.5)

    opened = [isinstance(end.handler, _Deaf) and end.handler.opens == 1 for end in ends]
    assert opened.count(True) == BACKLOG
    peer.speed_up()
    lonely.run_for(1.0)
    assert isinstance(ends[-1].handler, _Deaf)
    assert ends[-1].handler.opens == 1


class _Deaf:
    def __init__(self) -> None:
        self.opens = 0

    def opened(self) -> None:
        self.opens += 1

    def received(self, data: bytes) -> None:
        pass

    def ended(self) -> None:
        pass

    def broken(self, reason: str) -> None:
        pass


def test_speeding_up_takes_in_what_waits_at_once(lonely: Mesh) -> None:
    """All waiting packets are processed at that moment, and later ones on arrival."""
    peer = lonely["p0"]
    watch = Watch(lonely, peer)
    peer.slow_down(0.5)
    flood(lonely, peer, 20)
    lonely.run_for(0.6)
    peer.speed_up()
    assert watch.heard[1:] == [lonely.now] * 19
    flood(lonely, peer, 1)
    assert watch.heard[-1] == lonely.now
    lonely.run_for(5.0)

    assert len(watch.heard) == 21
    peer.speed_up()


def test_a_slow_process_may_be_stopped_and_go_on(lonely: Mesh) -> None:
    """A stopped process reads nothing; afterwards the turns begin again, before the tick."""
    peer = lonely["p0"]
    watch = Watch(lonely, peer)
    peer.slow_down(0.25)
    flood(lonely, peer, 3)
    lonely.run_for(0.3)
    peer.pause()
    lonely.run_for(5.0)
    assert len(watch.heard) == 1

    watch.order.clear()
    peer.resume()
    began = lonely.now
    lonely.run_for(0.5)
    assert watch.heard[1:] == pytest.approx([began + 0.25, began + 0.5])
    assert watch.order == ["receive", "receive", "tick"]


def test_a_process_may_be_sped_up_while_it_is_stopped(lonely: Mesh) -> None:
    """The process handles all waiting packets when it continues, not before."""
    peer = lonely["p0"]
    watch = Watch(lonely, peer)
    peer.slow_down(0.25)
    flood(lonely, peer, 3)
    peer.pause()
    peer.speed_up()
    lonely.run_for(1.0)
    assert watch.heard == []

    peer.resume()
    assert watch.heard == [lonely.now] * 3


def test_slowness_belongs_to_the_host(lonely: Mesh) -> None:
    """A crash loses the waiting packets; the next process is as slow, and starts with none."""
    peer = lonely["p0"]
    peer.slow_down(1.0)
    flood(lonely, peer, 5)
    peer.crash()
    assert peer.waiting[0] == 0
    lonely.run_for(3.0)
    peer.restart()
    watch = Watch(lonely, peer)
    flood(lonely, peer, 1)
    began = lonely.now
    lonely.run_for(3.0)

    assert watch.heard == [pytest.approx(began + 1.0)]


def test_a_host_may_be_slow_before_it_starts() -> None:
    """A host can be slow before any process runs on it."""
    mesh = Mesh(1, latency=ConstantLatency(0.001))
    peer = mesh.add(start=False)
    peer.slow_down(1.0)
    peer.speed_up()
    peer.slow_down(0.1)
    peer.start()
    mesh.run_for(1.0)

    assert peer.state is ProcessState.RUNNING


def test_a_slow_member_answers_late_and_is_refuted(mesh: Mesh) -> None:
    """A peer slower than the probe timeout may be suspected, but all are alive in the end."""
    slow = mesh["p1"]
    slow.slow_down(0.3)
    slow.publish("key", b"late")
    mesh.run_for(20.0)
    slow.speed_up()
    mesh.run_until(mesh.complete, 30.0)
    mesh.run_until(mesh.converged, 30.0)

    assert mesh.seen(slow) == {"p0": Status.ALIVE, "p2": Status.ALIVE}
    assert mesh.record(slow, "key") == dict.fromkeys(["p0", "p1", "p2"], b"late")


def test_a_slow_run_repeats_itself() -> None:
    """The same seed and the same slowness give the same run."""

    def digest() -> str:
        mesh = Mesh(4)
        mesh.settle(8)
        mesh["p1"].slow_down(0.05)
        mesh.run_for(5.0)
        mesh["p1"].speed_up()
        mesh.run_for(5.0)
        return mesh.digest

    assert digest() == digest()


@pytest.mark.parametrize("seconds", [0.0, -1.0, inf, nan])
def test_impossible_slowness_is_refused(lonely: Mesh, seconds: float) -> None:
    """Nothing changes, and the error names the parameter and the method to end slowness."""
    peer = lonely["p0"]
    with pytest.raises(ValueError, match=r"seconds.*speed_up"):
        peer.slow_down(seconds)
    watch = Watch(lonely, peer)
    flood(lonely, peer, 1)
    assert watch.heard == [lonely.now]


def test_the_clock_on_the_wall_can_be_set_while_a_peer_runs(mesh: Mesh) -> None:
    """The host shows the new time immediately, and other hosts keep theirs."""
    peer, other = mesh["p1"], mesh["p0"]
    right = other.wall()
    peer.skew = 3600.0
    assert (peer.wall(), other.wall()) == (right + 3600.0, right)
    peer.skew -= 7200.0
    assert (peer.wall(), peer.skew) == (right - 3600.0, -3600.0)


@pytest.mark.long
def test_setting_a_clock_moves_nothing_in_the_protocol() -> None:
    """Clocks influence only the reported differences; all other events stay the same."""

    def findings(skew: float) -> list[tuple[str, float, str]]:
        mesh = Mesh(2)
        mesh.settle(6)
        mesh.run_for(2.0)
        mesh["p1"].skew = skew
        mesh["p2"].publish("key", b"value")
        mesh.cut([mesh["p3"]], [mesh["p4"]])
        mesh.run_for(20.0)
        return [
            (peer.name, time, type(event).__name__)
            for peer in mesh.peers.values()
            for time, event in peer.history
            if not isinstance(event, ClockDiffers)
        ]

    assert findings(0.0) == findings(86_400.0) == findings(-86_400.0)


def test_epochs_come_from_the_wall_and_never_go_back(mesh: Mesh) -> None:
    """The epoch of a restart is the host's time, unless that is behind the last epoch."""
    peer = mesh["p1"]
    peer.skew = 1000.0
    peer.restart()
    ahead = peer.gossip.epoch
    assert ahead == int(peer.wall() * 1000)
    peer.skew = -1000.0
    peer.restart()

    assert peer.gossip.epoch == ahead + 1


@pytest.mark.parametrize("skew", [inf, -inf, nan])
def test_an_impossible_skew_is_refused(mesh: Mesh, skew: float) -> None:
    """The clock stays unchanged."""
    with pytest.raises(ValueError, match="skew"):
        mesh["p1"].skew = skew
    with pytest.raises(ValueError, match="skew"):
        mesh.add(skew=skew)
    assert mesh["p1"].skew == 0.0
