"""Two processes with one name, wherever and however they meet: only one keeps it."""

import pytest
from real.needed import outside_ci
from virtual.seeds import trial_seeds

from gossamer.gossip import Address, NameConflict, NameTaken, Status
from gossamer.simulations import Mesh, PacketKind, SimulatedPeer, host_address

SERVED = 15.0


def _mesh(count: int, seed: int) -> tuple[Mesh, list[SimulatedPeer]]:
    """Return peers that have been members for long enough to count as serving."""
    mesh = Mesh(seed, trace=False)
    peers = mesh.add_peers(count, apart=0.1)
    mesh.run_until(mesh.complete, 10.0)
    mesh.run_for(SERVED)
    return mesh, peers


def _twin(mesh: Mesh, original: SimulatedPeer, seeds: list[SimulatedPeer]) -> SimulatedPeer:
    """Start another process with the name of `original`, on a host of its own."""
    number = len(mesh.peers)
    twin = mesh.add(f"twin-{number}", start=False, address=host_address(100 + number))
    twin.config = original.config
    mesh.run_for(0.01)
    twin.start([seed.address for seed in seeds])
    return twin


def _holds(mesh: Mesh, name: str, owner: SimulatedPeer) -> bool:
    """Return whether all other members list the name as alive at the address of `owner`."""
    rows = [
        peer.gossip.members.get(name)
        for peer in mesh.peers.values()
        if peer.running and peer.config.name != name
    ]
    return all(
        row is not None and row.status is Status.ALIVE and row.address == owner.address
        for row in rows
    )


def _rival(peer: SimulatedPeer) -> Address | None:
    """Return the address of p1's rival, as another member shows it."""
    return peer.gossip.members["p1"].about.rival


def _told(peer: SimulatedPeer, kind: type) -> int:
    return sum(isinstance(event, kind) for _, event in peer.history)


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
@pytest.mark.parametrize("count", [3, 12])
def test_a_newcomer_does_not_get_the_name_of_a_live_member(count: int, seed: int) -> None:
    """The known process keeps its name and epoch throughout, and all members show the conflict."""
    mesh, peers = _mesh(count, seed)
    original = peers[1]
    original.publish("k", b"known")
    mesh.run_for(2.0)
    epoch = original.gossip.epoch
    twin = _twin(mesh, original, [peers[0]])
    twin.publish("k", b"new")
    for _ in range(200):
        mesh.run_for(0.1)
        assert _holds(mesh, "p1", original)
        for peer in peers:
            assert peer.gossip.parts["p1"].records["k"] == b"known"

    assert twin.gossip.aside
    assert not twin.gossip.joined
    assert not twin.gossip.served
    assert [reason.code for reason in twin.gossip.reasons] == ["conflict"]
    assert _told(twin, NameTaken) == 1
    assert original.gossip.epoch == epoch
    assert not original.gossip.reasons
    assert original.gossip.rival == twin.address
    assert _told(original, NameConflict) == 1
    for peer in peers:
        if peer is not original:
            assert peer.gossip.members["p1"].about.rival == twin.address


def test_the_only_member_keeps_its_name() -> None:
    """If a program is started twice, the second process asks the first one directly."""
    mesh, (original,) = _mesh(1, 1)
    twin = _twin(mesh, original, [original])
    mesh.run_for(10.0)
    assert twin.gossip.aside
    assert not original.gossip.aside
    assert not original.gossip.reasons
    assert original.gossip.rival == twin.address


def test_the_loser_goes_on_reading() -> None:
    """A peer without a name of its own still receives the others' records, some seconds later."""
    mesh, peers = _mesh(5, 1)
    twin = _twin(mesh, peers[1], [peers[0]])
    mesh.run_for(3.0)
    peers[3].publish("late", b"news")
    mesh.run_for(15.0)
    assert twin.gossip.parts["p3"].records["late"] == b"news"
    assert {name for name, row in twin.gossip.members.items() if row.status is Status.ALIVE} == {
        "p0", "p2", "p3", "p4",
    }  # fmt: skip


@pytest.mark.long
def test_a_conflict_ends_when_the_other_has_gone() -> None:
    """Members stop showing a conflict about a minute after the last attempt."""
    mesh, peers = _mesh(5, 2)
    twin = _twin(mesh, peers[1], [peers[0]])
    mesh.run_for(5.0)
    assert _rival(peers[4]) == twin.address
    twin.crash()
    mesh.run_for(40.0)
    assert _rival(peers[4]) == twin.address
    mesh.run_for(40.0)
    assert _rival(peers[4]) is None
    assert peers[1].gossip.rival is None


def test_the_loser_gets_the_name_when_the_other_has_gone() -> None:
    """A waiting process gets the name, with its records, as soon as the other one is dead."""
    mesh, peers = _mesh(5, 3)
    original = peers[1]
    twin = _twin(mesh, original, [peers[0]])
    twin.publish("k", b"waited")
    mesh.run_for(10.0)
    original.crash()
    mesh.run_until(lambda: _holds(mesh, "p1", twin), 40.0)
    assert twin.gossip.joined
    assert not twin.gossip.reasons
    others = [peer for peer in peers if peer is not original]

    def all_have_its_records() -> bool:
        parts = [peer.gossip.parts.get("p1") for peer in others]
        return all(part is not None and part.records.get("k") == b"waited" for part in parts)

    mesh.run_until(all_have_its_records, 20.0)


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(6))
def test_two_that_start_at_the_same_moment_end_as_one(seed: int) -> None:
    """If two processes join through different members, one gives up the name within seconds."""
    mesh, peers = _mesh(8, seed)
    one = mesh.add("one", start=False, address=host_address(201))
    two = mesh.add("two", start=False, address=host_address(202))
    one.config = two.config = mesh["p1"].config.__class__(name="new")
    one.start([peers[0].address])
    mesh.run_for(0.002)
    two.start([peers[5].address])
    mesh.run_until(lambda: one.gossip.aside != two.gossip.aside, 10.0)
    winner, loser = (one, two) if two.gossip.aside else (two, one)
    assert not loser.gossip.served
    mesh.run_until(lambda: _holds(mesh, "new", winner), 10.0)
    for _ in range(100):
        mesh.run_for(0.3)
        assert _holds(mesh, "new", winner)
        assert loser.gossip.aside
        assert not winner.gossip.aside


@pytest.mark.long
@pytest.mark.parametrize(
    "skew", [0.0, pytest.param(-600.0, marks=outside_ci), pytest.param(600.0, marks=outside_ci)]
)
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_a_partition_that_hid_the_namesake(seed: int, skew: float) -> None:
    """After the partition the earlier process keeps the name, whatever the other's clock says."""
    mesh, peers = _mesh(8, seed)
    original = peers[1]
    cut = mesh.cut(peers[:4], peers[4:])
    mesh.run_for(30.0)
    twin = mesh.add("twin", start=False, address=host_address(300), skew=skew)
    cut.remove()
    mesh.cut(peers[:4], [*peers[4:], twin])
    twin.config = original.config
    twin.start([peers[5].address])
    mesh.run_for(60.0)
    assert twin.gossip.joined
    mesh.run_for(SERVED)
    mesh.heal()
    mesh.run_until(lambda: twin.gossip.aside, 20.0)
    assert twin.gossip.served
    mesh.run_until(lambda: _holds(mesh, "p1", original), 10.0)
    mesh.run_for(60.0)
    assert _holds(mesh, "p1", original)
    assert not original.gossip.aside


def _hidden_twin(seed: int) -> tuple[Mesh, list[SimulatedPeer], SimulatedPeer]:
    """Return three peers, and a twin of p1 that p2 has just accepted behind a partition."""
    mesh, peers = _mesh(3, seed)
    twin = mesh.add("twin", start=False, address=host_address(300))
    twin.config = peers[1].config
    mesh.cut(peers[:2], [peers[2], twin])
    twin.start([peers[2].address])
    mesh.run_until(lambda: twin.gossip.joined, 2.0)
    return mesh, peers, twin


@pytest.mark.long
@pytest.mark.parametrize("streams", ["pass", "are blocked between the two"])
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_the_earlier_one_stays_if_a_refusal_is_its_first_news(seed: int, streams: str) -> None:
    """A member that knows only the later process refuses the earlier one, as if it were new."""
    mesh, peers, twin = _hidden_twin(seed)
    original = peers[1]
    mesh.heal()
    if streams != "pass":
        mesh.cut_one_way([original], [twin], kind=PacketKind.STREAM)
    deaf = mesh.cut_one_way([peers[0], peers[2]], [original], kind=PacketKind.UDP)
    for _ in range(2):  # at the first attempt, the member asks the twin
        original.gossip.inside.exchanges.start_sync("repair", peers[2].address, mesh.now)
        original.drain()
        mesh.run_for(0.1)
    assert original.gossip.statistics()["refused_by_others"]
    deaf.remove()
    mesh.run_for(20.0)
    assert (original.gossip.aside, twin.gossip.aside) == (False, True)
    assert _holds(mesh, "p1", original)
    assert not _told(original, NameTaken)


@pytest.mark.long
@pytest.mark.parametrize(("after", "seconds"), [(0.0, 0.45), (2.0, 1.2)])
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_a_short_stall_does_not_cost_the_earlier_one_its_name(
    seed: int, after: float, seconds: float
) -> None:
    """The twin was not accepted because of this stall, which was too short or came too late."""
    mesh, peers, twin = _hidden_twin(seed)
    original = peers[1]
    mesh.run_for(after)
    mesh.run_until(lambda: original.gossip.deadline < mesh.now + 0.02, 1.0)
    original.pause()
    mesh.run_for(seconds)
    original.resume()
    mesh.heal()
    mesh.run_for(20.0)
    assert original.gossip.statistics()["lags"]
    assert (original.gossip.aside, twin.gossip.aside) == (False, True)
    assert _holds(mesh, "p1", original)


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [5, pytest.param(7, marks=outside_ci), pytest.param(15, marks=outside_ci)]
)
def test_a_firewall_between_the_two_does_not_take_the_name_from_the_earlier(seed: int) -> None:
    """The later process cannot ask the earlier one, and may take a higher epoch than it once."""
    mesh, peers = _mesh(12, seed)
    original = peers[1]
    twin = mesh.add("twin", start=False, address=host_address(300))
    twin.config = original.config
    mesh.cut_one_way([twin], [original], kind=PacketKind.STREAM)
    mesh.cut_one_way([original], [twin], kind=PacketKind.STREAM)
    cut = mesh.cut(peers[:6], [*peers[6:], twin])
    mesh.run_for(40.0)
    twin.start([peers[6].address])
    mesh.run_for(20.0)
    cut.remove()
    mesh.run_until(lambda: original.gossip.aside or twin.gossip.aside, 30.0)
    mesh.run_for(10.0)
    assert (original.gossip.aside, twin.gossip.aside) == (False, True)
    assert _holds(mesh, "p1", original)


@pytest.mark.long
@pytest.mark.parametrize(
    ("alone", "count"),
    [pytest.param(False, 8, marks=outside_ci), pytest.param(True, 8, marks=outside_ci), (True, 3)],
)
def test_a_process_that_was_away_when_it_was_replaced(alone: bool, count: int) -> None:
    """A process that was suspended or cut off does not take its name back from its successor.

    It still learns that the others are alive.
    """
    mesh, peers = _mesh(count, 5)
    original = peers[1]
    if alone:
        mesh.cut([original], [peer for peer in peers if peer is not original])
    else:
        original.pause()
    mesh.run_for(60.0)
    if alone:
        mesh.heal()
        twin = mesh.add("twin", start=False, address=host_address(300))
        mesh.cut([original], [*(peer for peer in peers if peer is not original), twin])
        twin.config = original.config
        twin.start([peers[0].address])
    else:
        twin = _twin(mesh, original, [peers[0]])
    mesh.run_for(30.0)
    assert _holds(mesh, "p1", twin)
    if alone:
        mesh.heal()
    else:
        original.resume()
    mesh.run_until(lambda: original.gossip.aside, 30.0)
    mesh.run_for(30.0)
    assert _holds(mesh, "p1", twin)
    assert not twin.gossip.aside
    assert {row.status for row in original.gossip.members.values()} == {Status.ALIVE}


@pytest.mark.long
@pytest.mark.parametrize("host", [False, True])
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_a_name_is_free_after_a_crash_that_nobody_has_noticed(host: bool, seed: int) -> None:
    """A restart elsewhere waits for one probe at most, and is no conflict."""
    mesh, peers = _mesh(8, seed)
    original = peers[1]
    original.crash(host=host)
    twin = _twin(mesh, original, [peers[0]])
    mesh.run_until(lambda: _holds(mesh, "p1", twin), 2.0)
    mesh.run_for(30.0)
    assert _holds(mesh, "p1", twin)
    assert not any(_told(peer, NameTaken) or _told(peer, NameConflict) for peer in [*peers, twin])
