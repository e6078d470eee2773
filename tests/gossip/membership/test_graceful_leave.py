"""Leaving: members get a notice, until enough have acknowledged it or the time is over."""

from functools import partial

from virtual.cores import EPOCH, NOW, ROOT, Bench, about, address_of
from virtual.stage import Stage

from gossamer.gossip import LeaveCompleted, MemberLeft, Status
from gossamer.gossip.membership import GracefulLeave
from gossamer.gossip.messages import Ack, LeaveNotice, Ping

NAMES = [f"m{number}" for number in range(20)]


def _leaving(*names: str) -> Bench:
    bench = Bench(probe_interval=1000.0, probe_timeout=100.0)
    bench.meet(*names)
    bench.run(3)
    bench.sent()
    bench.core.leave(bench.now)
    return bench


def _acknowledge(bench: Bench, count: int) -> None:
    for item in bench.sent(LeaveNotice)[:count]:
        name = next(n for n, row in bench.core.members.items() if row.address == item.address)
        bench.hear(name, Ack(item.packet.messages[0].sequence, ROOT))


def test_eight_members_are_told_directly_and_at_once() -> None:
    """`leave` sends eight members a notice before it returns, with the departure first in it."""
    bench = _leaving(*NAMES)
    told = bench.sent(LeaveNotice)
    assert len({item.address for item in told}) == len(told) == 8
    farewell = about("me", Status.LEFT, incarnation=1).encode()
    assert all(item.packet.updates[0] == farewell for item in told)


def test_three_acknowledgements_are_enough() -> None:
    """The third acknowledgement completes the departure, once, and ends the notices."""
    bench = _leaving(*NAMES)
    _acknowledge(bench, 2)
    assert not bench.events(LeaveCompleted)
    bench.run(0.051)
    _acknowledge(bench, 2)
    assert [event.acknowledged for event in bench.events(LeaveCompleted)] == [3]
    bench.run(3)
    assert not bench.sent(LeaveNotice)
    assert not bench.events(LeaveCompleted)


def test_in_a_small_mesh_all_have_to_acknowledge() -> None:
    """In a mesh of two, one acknowledgement completes the departure."""
    bench = _leaving("a")
    _acknowledge(bench, 1)
    assert [event.acknowledged for event in bench.events(LeaveCompleted)] == [1]


def test_who_did_not_answer_is_told_again() -> None:
    """Every 50 ms, members that have not acknowledged get the notice again."""
    bench = _leaving("a", "b", "c")
    _acknowledge(bench, 1)
    bench.run(0.051)
    assert len(bench.sent(LeaveNotice)) == 2


def test_without_an_answer_it_ends_in_time() -> None:
    """After `leave_timeout` the departure completes with the acknowledgements received so far."""
    bench = _leaving("a", "b", "c")
    _acknowledge(bench, 1)
    bench.run(0.99)
    assert not bench.events(LeaveCompleted)
    bench.run(0.02)
    assert [event.acknowledged for event in bench.events(LeaveCompleted)] == [1]
    assert bench.inside.graceful_leave.unanswered == 0


def test_alone_there_is_nobody_to_tell() -> None:
    """A peer without other members leaves without sending anything."""
    bench = Bench()
    bench.core.leave(bench.now)
    bench.run(1.1)
    assert [event.acknowledged for event in bench.events(LeaveCompleted)] == [0]
    assert not bench.sent()


def test_an_acknowledgement_has_to_come_from_whom_it_was_asked() -> None:
    """Another member's answer, an unknown number and a repeated answer do not count."""
    bench = _leaving("a", "b", "c", "d")
    sequences = {}
    for item in bench.sent(LeaveNotice):
        name = next(n for n, row in bench.core.members.items() if row.address == item.address)
        sequences[name] = item.packet.messages[0].sequence
    for sequence in (sequences["b"], 12345):
        bench.hear("a", Ack(sequence, ROOT))
    for _ in range(3):
        bench.hear("c", Ack(sequences["c"], ROOT))
    assert list(bench.inside.graceful_leave.acknowledged) == ["c"]


def test_leaving_twice_is_leaving_once() -> None:
    """A second call sends nothing and does not raise the incarnation."""
    bench = _leaving("a", "b")
    bench.sent()
    bench.core.leave(bench.now)
    assert not bench.sent()
    assert bench.core.incarnation == 1


def test_who_asks_meanwhile_is_answered_with_the_farewell() -> None:
    """While a peer drains, its answer to a ping says that it has left."""
    bench = _leaving("a", "b")
    bench.sent()
    bench.hear("a", Ping(9, "me"))
    [ack] = bench.sent(Ack)
    assert ack.packet.updates[0] == about("me", Status.LEFT, incarnation=1).encode()


def test_a_farewell_is_acknowledged_and_believed() -> None:
    """A peer acknowledges a leave notice immediately, and lists its sender as left."""
    bench = Bench()
    bench.meet("a", "b")
    farewell = about("a", Status.LEFT, incarnation=1).encode()
    bench.hear("a", LeaveNotice(33), updates=[farewell])
    [ack] = bench.sent(Ack)
    assert ack.told(Ack).sequence == 33
    assert [event.member.name for event in bench.events(MemberLeft)] == ["a"]


def test_the_digest_tells_nothing_of_who_has_left() -> None:
    """After leaving, a peer's root equals the root of the mesh without it."""
    bench = _leaving("a", "b")
    other = Bench("a")
    other.meet("b")
    assert bench.core.root[:8] == other.core.root[:8]


def test_only_reachable_members_that_have_not_acknowledged_are_told_again() -> None:
    """The leave is complete when all of them have, and then no question stays open."""
    peer = Stage()
    leave = GracefulLeave(peer.context, peer.broadcaster, is_meeting=lambda: False)
    for name in "ab":
        peer.put(name)
    peer.put("foreign", address=("fd00::1", 7940))
    leave.announce_leave(NOW)
    for name, told in [("a", "ab"), ("b", "b")]:
        notices = {address: notice.sequence for address, _, notice, _ in peer.sent()}
        assert notices.keys() == set(map(address_of, told))
        assert leave.unanswered == len(peer.context.pending_acks) == 2
        assert not leave.on_not_me(notices[address_of(name)], "x", address_of(name), EPOCH, NOW)
        leave.on_ack(notices[address_of(name)], name, EPOCH, peer.now)
        peer.run(0.06)
    assert peer.events() == [LeaveCompleted(2)]
    assert leave.unanswered == len(peer.context.pending_acks) == 0


def test_a_lone_peer_waits_for_an_exchange_and_one_that_stands_aside_tells_nobody() -> None:
    """The other side of an exchange may list this peer already."""
    for is_aside, is_meeting in [(False, False), (False, True), (True, True)]:
        peer = Stage(leave_timeout=0.12)
        peer.me.aside = is_aside
        leave = GracefulLeave(peer.context, peer.broadcaster, is_meeting=partial(bool, is_meeting))
        leave.announce_leave(NOW)
        peer.run(0.11)
        assert leave.completed == (is_aside or not is_meeting)
        peer.run(0.02)
        assert peer.events() == [LeaveCompleted(0)]
