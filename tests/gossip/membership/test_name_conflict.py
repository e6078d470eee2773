"""How a peer treats another process with the same name."""

import pytest
from virtual.cores import EPOCH, Bench, about, address_of, converse, gossip

from gossamer.gossip import NameTaken, PreviousLife
from gossamer.gossip.messages import Ping, encode_head
from gossamer.gossip.state import OWN_TAIL, write_tail

RIVAL = address_of("the rival")


def _bench() -> Bench:
    bench = Bench()
    bench.core.join([], bench.now)
    bench.meet("t")
    return bench


def _previous(bench: Bench, epoch: int) -> list[PreviousLife]:
    """Let the core take an epoch above foreign records in its name, and return what it reports."""
    bench.hear("t", updates=[encode_head("me", epoch, 3)])
    bench.run(1.1)
    assert bench.core.epoch == epoch + 1
    bench.inside.replicas.merge_snapshot("me", epoch, 3, {"k": b"theirs"}, bench.now)
    return bench.events(PreviousLife)


def test_the_records_of_a_rival_are_not_inherited() -> None:
    """A rival's records would replace the ones that this peer loaded from its disk."""
    bench = _bench()
    bench.hear("t", Ping(1, "me", rival=RIVAL))
    assert bench.core.rival == RIVAL
    assert not _previous(bench, EPOCH + 5000)


def test_late_records_of_a_later_epoch_are_not_inherited() -> None:
    """Records of a later epoch are not inherited if they arrive long after the join.

    The mesh sends the records of an earlier life as soon as a peer has joined.
    """
    bench = _bench()
    bench.run(31)
    assert not _previous(bench, EPOCH + 40_000)


@pytest.mark.parametrize("ahead", [1, 3_600_000])
def test_an_earlier_life_whose_clock_was_ahead_is_inherited(ahead: int) -> None:
    """Records of an earlier life are inherited even if its clock, and so its epoch, was ahead."""
    [life] = _previous(_bench(), EPOCH + ahead)
    assert life.records == {"k": b"theirs"}


def _hear_of_an_earlier_one(bench: Bench, *, nonce: int = 77, epoch: int = EPOCH + 50) -> None:
    """Deliver an update that the name belongs to a process that started before this one."""
    tail = write_tail(OWN_TAIL, born=EPOCH - 9000)
    update = about("me", epoch=epoch, nonce=nonce, address=RIVAL, tail=tail)
    bench.hear("t", updates=[update.encode()], to_epoch=bench.core.epoch)


@pytest.mark.parametrize("reason", ["refused", "unreachable", "timeout"])
def test_a_name_that_nobody_has_at_the_address_named_is_kept(reason: str) -> None:
    """If no process with the name answers at the address, this peer keeps the name.

    It announces itself with an epoch above the other one.
    """
    bench = _bench()
    bench.calls()
    _hear_of_an_earlier_one(bench)
    [call] = bench.calls()
    assert call.address == RIVAL
    assert not bench.core.aside
    call.fail(reason, bench.now)
    bench.run(1)
    assert (bench.core.aside, bench.core.epoch) == (False, EPOCH + 51)
    assert bench.core.rival is None
    assert not bench.events(NameTaken)


def test_a_name_that_another_process_has_is_given_up() -> None:
    """If the older process answers at its address, this peer gives up the name."""
    bench, other = _bench(), gossip("me", nonce=77)
    bench.calls()
    _hear_of_an_earlier_one(bench)
    [call] = bench.calls()
    converse(call, other.accept(bench.core.address, bench.now), bench.now)
    assert bench.core.aside
    assert bench.events(NameTaken) == [NameTaken(RIVAL)]


def test_this_very_process_at_another_address_is_no_rival() -> None:
    """A host with a new address may still have the old one, and then reaches itself there."""
    bench = _bench()
    bench.calls()
    _hear_of_an_earlier_one(bench)
    [call] = bench.calls()
    converse(call, bench.core.accept(bench.core.address, bench.now), bench.now)
    assert not bench.core.aside


def test_a_process_that_goes_above_this_one_again_lives() -> None:
    """A process that raises its epoch again is alive, even if this peer cannot reach it."""
    bench = _bench()
    bench.calls()
    _hear_of_an_earlier_one(bench)
    bench.calls()[0].fail("timeout", bench.now)
    bench.run(1)
    bench.calls()
    _hear_of_an_earlier_one(bench, epoch=bench.core.epoch + 1)
    assert bench.core.aside
    assert not bench.calls("probe")
