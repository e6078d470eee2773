"""Renewals: heartbeats that a peer forwards to the owners of leases."""

import pytest
from virtual.cores import Bench, about

from gossamer.gossip import LeasesRenewed, RenewalsHeard, Status
from gossamer.gossip.messages import MARKS_LIMIT, Ack, Renew

ROOT = bytes(16)


def _mark(number: int) -> bytes:
    return number.to_bytes(6, "big")


def _bench() -> Bench:
    bench = Bench(probe_interval=1000.0, probe_timeout=1.0)
    bench.meet("a", "b")
    bench.run(3)
    # The first heartbeat for an owner leaves at once; those that follow soon are batched.
    for owner in "ab":
        bench.core.renew(owner, _mark(0), 1.0, bench.now)
        bench.run(0.001)
        [first] = bench.sent(Renew)
        bench.hear(owner, Ack(first.told(Renew).sequence, ROOT))
    bench.sent()
    bench.events()
    return bench


def test_heartbeats_for_one_owner_travel_together() -> None:
    """Heartbeats for one owner are gathered into one message, with each lease once.

    The owner's acknowledgement ends the message.
    """
    bench = _bench()
    for number in (1, 2, 1):
        bench.core.renew("a", _mark(number), 0.1, bench.now)
    bench.core.renew("b", _mark(3), 0.1, bench.now)
    bench.run(0.05)
    assert not bench.sent(Renew)
    bench.run(0.06)
    to_a, to_b = bench.sent(Renew)
    assert to_a.told(Renew).marks == (_mark(1), _mark(2))
    assert to_b.told(Renew).marks == (_mark(3),)

    bench.hear("b", Ack(to_a.told(Renew).sequence, ROOT))
    assert not bench.events()
    for _ in range(2):
        bench.hear("a", Ack(to_a.told(Renew).sequence, ROOT))
    assert bench.events() == [RenewalsHeard("a", (_mark(1), _mark(2)))]


def test_a_renewal_without_an_answer_is_sent_three_times() -> None:
    """After three sends without an answer, the renewal is dropped and counted."""
    bench = _bench()
    bench.core.renew("a", _mark(1), 0.1, bench.now)
    bench.run(10)
    told = [each.told(Renew) for each in bench.sent(Renew)]
    assert len(told) == 3
    assert len({each.sequence for each in told}) == 1
    assert bench.counts("renewals_unanswered") == (1,)
    assert len(bench.inside.heartbeat_forwarder) == 0


@pytest.mark.parametrize("status", [Status.DEAD, Status.LEFT])
def test_who_is_gone_is_told_nothing(status: Status) -> None:
    """If an owner leaves or dies while its heartbeats are gathered, they are dropped."""
    bench = _bench()
    bench.core.renew("a", _mark(1), 0.1, bench.now)
    bench.hear("b", updates=[about("a", status).encode()])
    bench.run(1)
    assert not bench.sent(Renew)
    assert len(bench.inside.heartbeat_forwarder) == 0


def test_the_most_urgent_heartbeat_takes_the_others_along() -> None:
    """Heartbeats of long leases are sent with the first urgent one."""
    bench = _bench()
    bench.core.renew("a", _mark(1), 1.0, bench.now)
    bench.core.renew("a", _mark(2), 0.1, bench.now)
    bench.run(0.11)
    [told] = bench.sent(Renew)
    assert told.told(Renew).marks == (_mark(1), _mark(2))
    bench.hear("a", Ack(told.told(Renew).sequence, ROOT))
    bench.run(2)
    assert not bench.sent(Renew)


def test_a_full_message_leaves_at_once() -> None:
    """A message never exceeds one datagram: a full one is sent immediately."""
    bench = _bench()
    for number in range(MARKS_LIMIT + 1):
        bench.core.renew("a", _mark(number), 0.1, bench.now)
    [full] = bench.sent(Renew)
    assert len(full.told(Renew).marks) == MARKS_LIMIT
    bench.run(0.11)
    [rest] = bench.sent(Renew)
    assert rest.told(Renew).marks == (_mark(MARKS_LIMIT),)


def test_an_owner_hears_and_answers_members_alone() -> None:
    """An owner answers each message of a member, also repeated ones, and ignores other senders."""
    bench = _bench()
    message = Renew(5, (_mark(1),))
    for _ in range(2):
        bench.hear("a", message)
    assert bench.events() == [LeasesRenewed("a", (_mark(1),))] * 2
    assert [each.told(Ack).sequence for each in bench.sent(Ack)] == [5, 5]
    bench.hear("stranger", message)
    assert not bench.events()
    assert not bench.sent(Ack)
