"""Epochs and clocks that are wrong, were corrected, or were wrong once."""

import pytest
from virtual.seeds import trial_seeds

from gossamer.gossip import ClockRefused, EpochLowered, Status
from gossamer.simulations import Mesh, SimulatedPeer

DAY = 24 * 3600.0


def _mesh(count: int, seed: int, skew: float = 0.0) -> tuple[Mesh, list[SimulatedPeer]]:
    mesh = Mesh(seed, trace=False)
    first = mesh.add(skew=skew)
    peers = [first, *(mesh.add(seeds=[first.address], skew=skew) for _ in range(count - 1))]
    mesh.run_until(mesh.complete, 10.0)
    mesh.run_for(5.0)
    return mesh, peers


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_a_restart_with_a_clock_three_days_ahead_is_told(seed: int) -> None:
    """A peer whose clock is three days ahead reports this once, and joins when it is right."""
    mesh, peers = _mesh(5, seed)
    wrong = peers[2]
    wrong.crash()
    wrong.skew = 3 * DAY
    wrong.history.clear()
    wrong.start([peers[0].address])
    for _ in range(40):
        mesh.run_for(1.0)
        assert not wrong.gossip.joined
    [reason] = [reason for reason in wrong.gossip.reasons if reason.code == "clock"]
    assert "3 days" in reason.text
    [told] = [event for _, event in wrong.history if isinstance(event, ClockRefused)]
    assert abs(told.ahead - 3 * DAY) < 60

    wrong.skew = 0.0
    # Others list the peer a moment before its first exchange ends.
    mesh.run_until(lambda: mesh.complete() and wrong.gossip.joined, 30.0)
    assert not wrong.gossip.reasons
    assert sum(isinstance(event, EpochLowered) for _, event in wrong.history) == 1


@pytest.mark.long
def test_an_epoch_that_was_kept_too_high_is_given_up() -> None:
    """A peer with a right clock joins within seconds, even if its disk has next year's epoch."""
    mesh, peers = _mesh(4, 1)
    late = peers[1]
    late.crash()
    late.start([peers[0].address], epoch=int((late.wall() + 365 * DAY) * 1000))
    late.publish("k", b"seen")
    mesh.run_until(mesh.complete, 10.0)
    mesh.run_until(lambda: set(mesh.record(late, "k").values()) == {b"seen"}, 10.0)


@pytest.mark.parametrize("behind", [3 * DAY, 50 * 365 * DAY])
def test_clocks_that_are_set_right_keep_nobody_out(behind: float) -> None:
    """A mesh that started in 1970 continues after NTP corrects its clocks, and accepts restarts."""
    mesh, peers = _mesh(3, 2, skew=-behind)
    for peer in peers:
        peer.skew = 0.0
    mesh.run_for(20.0)
    peers[1].crash()
    peers[1].start([peers[0].address])
    newcomer = mesh.add(seeds=[peers[2].address])
    mesh.run_until(mesh.complete, 20.0)
    assert newcomer.gossip.joined
    assert all(row.status is Status.ALIVE for row in newcomer.gossip.members.values())


def test_a_newcomer_whose_clock_starts_in_1970_joins() -> None:
    """A newcomer takes the mesh's time before it accepts or publishes any record."""
    mesh, peers = _mesh(3, 3)
    newcomer = mesh.add(seeds=[peers[0].address], skew=-50 * 365 * DAY)
    mesh.run_until(mesh.complete, 10.0)
    assert abs(newcomer.gossip.clock.time(mesh.now) / 1000 - mesh.wall) < 5.0
    newcomer.skew = 0.0
    newcomer.crash()
    newcomer.start([peers[0].address])
    mesh.run_until(mesh.complete, 10.0)
