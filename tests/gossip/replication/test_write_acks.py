"""Receipts: the proof that other members store a published record."""

import pytest
from virtual.cores import EPOCH, Bench, Link, about, delta, gossip

from gossamer.gossip import Status
from gossamer.gossip.messages import ReceiptReply, ReceiptRequest

NAMES = ("a", "b", "c", "d", "e")


def _bench() -> Bench:
    bench = Bench(probe_interval=1000.0, probe_timeout=100.0)
    bench.meet(*NAMES)
    bench.core.publish("k", b"v", bench.now)
    bench.run(3)
    bench.sent()
    return bench


def _name(bench: Bench, address: object) -> str:
    return next(name for name, row in bench.core.members.items() if row.address == address)


def test_a_receipt_fills_as_members_answer() -> None:
    """The peer asks one member more than needed; the last needed answer completes the receipt."""
    bench = _bench()
    receipt = bench.core.confirm(2, bench.now)
    asked = bench.sent(ReceiptRequest)
    assert len({item.address for item in asked}) == len(asked) == 3
    assert all(item.told(ReceiptRequest).version == 1 for item in asked)
    for item in asked[:2]:
        assert not receipt.complete
        name = _name(bench, item.address)
        for _ in range(2):
            bench.hear(name, ReceiptReply(item.packet.messages[0].sequence))
    assert receipt.complete
    assert len(receipt.holders) == 2
    bench.run(1)
    assert not bench.sent(ReceiptRequest)


@pytest.mark.parametrize("delay", [0.0, 0.006], ids=["at once", "while the timer is overdue"])
def test_members_are_asked_when_a_held_change_is_announced(delay) -> None:
    bench = _bench()
    for value in b"first", b"held":
        bench.core.publish("k", value, bench.now)
    bench.core.confirm(2, bench.now + delay)
    bench.run(0.01)
    asked = bench.sent(ReceiptRequest)
    assert len(asked) == 3
    assert all(b"held" in b"".join(item.packet.updates) for item in asked)


def test_the_silent_are_asked_again() -> None:
    """Every 50 ms more members are asked, except those that answered, until it is cancelled."""
    bench = _bench()
    receipt = bench.core.confirm(3, bench.now)
    first = bench.sent(ReceiptRequest)[0]
    bench.hear(_name(bench, first.address), ReceiptReply(first.packet.messages[0].sequence))
    bench.run(1.01)
    again = bench.sent(ReceiptRequest)
    assert len(again) == 20 * 3
    assert first.address not in {item.address for item in again}
    receipt.cancelled = True
    bench.run(1)
    assert not bench.sent(ReceiptRequest)
    assert len(bench.inside.write_acks) == 0


def test_answers_of_strangers_count_for_nothing() -> None:
    """Answers count only from members, and only to an open question."""
    bench = _bench()
    receipt = bench.core.confirm(1, bench.now)
    sequence = bench.sent(ReceiptRequest)[0].packet.messages[0].sequence
    assert isinstance(sequence, int)
    bench.hear("stranger", ReceiptReply(sequence))
    bench.hear("a", ReceiptReply(sequence + 1))
    assert not receipt.holders


def test_a_question_is_answered_by_who_holds() -> None:
    """A peer answers only if it stores the requested version or a later one."""
    bench = _bench()
    bench.hear("a", updates=[delta("a", 0, ("x", b"1"), ("y", b"2"))])
    bench.sent()
    for version, expected in ((1, 1), (2, 1), (3, 0)):
        bench.hear("a", ReceiptRequest(50 + version, version))
        answers = bench.sent(ReceiptReply)
        assert [item.packet.messages[0] for item in answers] == [
            ReceiptReply(50 + version)
        ] * expected
    bench.hear("b", ReceiptRequest(9, 1))
    assert not bench.sent(ReceiptReply)


def test_a_member_replies_once_when_the_version_arrives() -> None:
    bench = _bench()
    for _ in range(2):
        bench.hear("a", ReceiptRequest(7, 2))
    bench.hear("a", updates=[delta("a", 0, ("x", b"1"))])
    assert not bench.sent(ReceiptReply)
    for since in 1, 2:
        bench.hear("a", updates=[delta("a", since, ("x", b"2"))])
    assert [item.told(ReceiptReply) for item in bench.sent(ReceiptReply)] == [ReceiptReply(7)]


def test_a_late_reply_is_not_given_for_another_life() -> None:
    bench = _bench()
    bench.hear("a", ReceiptRequest(7, 1))
    bench.hear("a", updates=[about("a", epoch=EPOCH + 1).encode()], epoch=EPOCH + 1)
    bench.hear("a", updates=[delta("a", 0, ("x", b"1"), epoch=EPOCH + 1)], epoch=EPOCH + 1)
    assert bench.core.parts["a"].version == 1
    assert not bench.sent(ReceiptReply)


def test_a_member_is_owed_at_most_16_replies() -> None:
    bench = _bench()
    for sequence in range(20):
        bench.hear("a", ReceiptRequest(sequence, 1))
    bench.hear("a", updates=[delta("a", 0, ("x", b"1"))])
    replies = [item.told(ReceiptReply).sequence for item in bench.sent(ReceiptReply)]
    assert replies == list(range(4, 20))


def test_steady_callers_do_not_keep_asking_silent_members() -> None:
    bench = _bench()
    for number in range(30):
        bench.core.publish("k", bytes([number]), bench.now)
        bench.core.confirm(1, bench.now)
        bench.run(0.01)
    assert {_name(bench, item.address) for item in bench.sent(ReceiptRequest)} == {*NAMES}


def test_a_question_is_about_the_askers_own_life() -> None:
    """A part of an earlier epoch does not count, however high its version is."""
    bench = _bench()
    bench.hear("a", updates=[delta("a", 0, ("x", b"1"))])
    bench.hear("a", updates=[about("a", epoch=EPOCH + 1).encode()], epoch=EPOCH + 1)
    bench.sent()
    bench.hear("a", ReceiptRequest(1, 1), epoch=EPOCH + 1)
    assert not bench.sent(ReceiptReply)


def test_a_receipt_outlives_a_new_epoch() -> None:
    """A new epoch restarts the versions, and the question uses the new ones."""
    bench = _bench()
    for number in range(9):
        bench.core.publish("k", bytes([number]), bench.now)
    receipt = bench.core.confirm(1, bench.now)
    bench.hear("a", updates=[about("me", Status.DEAD, epoch=EPOCH + 1, nonce=1).encode()])
    bench.sent()
    bench.run(0.051)
    [question, *_] = bench.sent(ReceiptRequest)
    assert question.packet.epoch == EPOCH + 2
    assert question.told(ReceiptRequest).version == bench.core.parts["me"].version == 1
    assert receipt.version == 10


def test_who_asks_all_members_of_a_large_mesh_asks_64_at_once() -> None:
    """A receipt from all members of a large mesh sends at most 64 questions at a time.

    Otherwise a drain would send a thousand datagrams in one moment.
    """
    bench = _bench()
    bench.meet(*(f"m{number}" for number in range(100)))
    bench.sent()
    bench.core.confirm(1000, bench.now)
    assert len(bench.sent(ReceiptRequest)) == 64


def test_receipts_are_bounded() -> None:
    """At most 1,024 requests are open; a further one cancels the oldest, counted."""
    bench = _bench()
    receipts = [bench.core.confirm(wanted, bench.now) for wanted in range(6, 1030)]
    assert bench.counts("receipts_given_up") == (0,)
    assert not receipts[0].cancelled
    bench.core.confirm(5, bench.now)
    assert bench.counts("receipts_given_up") == (1,)
    assert [receipt.cancelled for receipt in receipts[:2]] == [True, False]
    assert len(bench.inside.write_acks) == 1024


def test_callers_that_share_a_request_count_once_for_the_limit():
    bench = _bench()
    receipts = [bench.core.confirm(1, bench.now) for _ in range(1500)]
    [asked, _] = bench.sent(ReceiptRequest)
    bench.hear(_name(bench, asked.address), ReceiptReply(asked.told(ReceiptRequest).sequence))
    assert all(receipt.complete and not receipt.cancelled for receipt in receipts)


def test_only_eligible_members_are_asked():
    bench = _bench()
    bench.core.confirm(1, bench.now, among=lambda member, _me: member.name == "d")
    bench.run(0.51)
    assert [_name(bench, item.address) for item in bench.sent(ReceiptRequest)] == ["d"] * 11


def test_nothing_wanted_is_complete() -> None:
    """A receipt from zero members is complete immediately, and sends nothing."""
    bench = _bench()
    assert bench.core.confirm(0, bench.now).complete
    assert not bench.sent(ReceiptRequest)
    assert len(bench.inside.write_acks) == 0


def test_between_real_cores() -> None:
    """Two other members confirm a fresh record within 100 ms."""
    cores = [gossip(name, seed=number) for number, name in enumerate(("a", "b", "c"))]
    link = Link(*cores)
    link.join()
    cores[0].publish("k", b"v", link.now)
    receipt = cores[0].confirm(2, link.now)
    link.run(0.1)
    assert receipt.complete
    assert list(receipt.holders) in (["b", "c"], ["c", "b"])
    assert cores[1].members["a"].status is Status.ALIVE
