"""Which epochs are plausible."""

from virtual.cores import EPOCH, NOW

from gossamer.gossip.context import Epochs, MeshClock

DAY = 24 * 3600 * 1000


def test_an_epoch_may_be_a_day_ahead() -> None:
    """An epoch up to a day ahead of the clock is accepted; one millisecond more is refused."""
    epochs = Epochs(MeshClock(EPOCH, NOW))
    assert epochs.plausible(EPOCH + DAY, NOW)
    assert not epochs.plausible(EPOCH + DAY + 1, NOW)


def test_the_bound_moves_with_time() -> None:
    """An epoch that is too far ahead becomes plausible as time passes."""
    epochs = Epochs(MeshClock(EPOCH, NOW))
    assert not epochs.plausible(EPOCH + DAY + 5000, NOW + 4.0)
    assert epochs.plausible(EPOCH + DAY + 5000, NOW + 5.0)


def test_the_clock_of_now_decides() -> None:
    """A peer that started in 1970 accepts today's epochs as soon as its clock is set."""
    clock = MeshClock(0, NOW)
    epochs = Epochs(clock)
    assert not epochs.plausible(EPOCH, NOW)
    clock.read(EPOCH / 1000, NOW + 1.0)
    assert epochs.plausible(EPOCH, NOW + 1.0)


def test_a_clock_that_is_far_behind_follows_the_mesh() -> None:
    """A newcomer whose clock says 1970 accepts the epochs that the mesh's time allows."""
    clock = MeshClock(0, NOW)
    epochs = Epochs(clock)
    clock.adopt("seed", EPOCH, EPOCH, NOW)
    assert epochs.plausible(EPOCH + DAY, NOW)
    assert not epochs.plausible(EPOCH + DAY + 1, NOW)
