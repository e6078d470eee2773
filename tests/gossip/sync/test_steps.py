"""A driver can have a large frame merged in steps."""

from virtual.cores import EPOCH, NOW, about, gossip, last_call

from gossamer.gossip import Gossip, MemberJoined, MemberSuspected, PartChanged, Status
from gossamer.gossip.state import Event

NAMES = [f"m{number}" for number in range(200)]


def with_members(name: str) -> Gossip:
    core = gossip(name)
    core.acquaint([about(each).encode() for each in NAMES], NOW)
    return core


def turns(caller: Gossip, callee: Gossip) -> list[list[Event]]:
    """Return the caller's events after each input of an exchange that it merges in steps."""
    assert caller.inside.exchanges.start_sync("heal", callee.address, NOW)
    call, answer = last_call(caller), callee.accept(caller.address, NOW)
    call.in_steps = True
    found = []
    while call.outbox or answer.outbox:
        while call.outbox:
            answer.receive(call.outbox.pop(0), NOW)
            call.produce()
        while answer.outbox:
            call.receive(answer.outbox.pop(0), NOW)
            found.append([*caller.take_output(NOW).events])
            while call.steps:
                call.step(NOW)
                found.append([*caller.take_output(NOW).events])
        call.produce()
    assert answer.finished
    call.fail("closed", NOW)  # a side with frames left to make waits for the stream's end
    assert (call.finished, call.failed) == (True, False)
    return found


def counts(found: list[list[Event]], kind: type) -> list[int]:
    return [sum(isinstance(event, kind) for event in events) for events in found]


def test_a_newcomer_gets_members_and_parts_a_few_at_a_time() -> None:
    member, newcomer = with_members("a"), gossip("b")
    for name in NAMES:
        member.inside.replicas.merge_snapshot(name, EPOCH, 1, {"k": b"v"}, NOW)

    found = turns(newcomer, member)

    assert (max(counts(found, MemberJoined)), max(counts(found, PartChanged))) == (64, 8)
    assert {*NAMES} <= newcomer.members.keys() & newcomer.parts.keys()


def test_accusations_that_are_spread_over_a_frame_still_count_as_many() -> None:
    accuser, hearer = with_members("x"), with_members("y")
    for number, name in enumerate(NAMES):
        update = about(name, incarnation=1, status=Status.ALIVE if number % 20 else Status.DEAD)
        accuser.inside.membership.merge(update, update.encode(), "", "rumor", NOW)

    assert not any(counts(turns(hearer, accuser), MemberSuspected))
    assert hearer.statistics()["doubts"] == 10
