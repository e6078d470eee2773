"""Members whose IP version differs from this peer's, or that have both."""

from typing import Any

import pytest
from virtual.cores import EPOCH, ROOT, Bench, about, address_of

from gossamer.gossip import MemberOutOfReach, MemberSuspected, Status
from gossamer.gossip.messages import Ack, Ping, PingReq
from gossamer.gossip.state import OWN_TAIL, Address, MemberUpdate, decode_member_update, write_tail

FOUR, SIX = ("10.0.9.9", 7940), ("fd00::9", 7940)


def _tells(first: Address, second: Address | None = None, **changes: Any) -> MemberUpdate:
    """Return the update that the member `x` sends of itself."""
    return about("x", address=first, tail=write_tail(OWN_TAIL, second=second), **changes)


def _bench(*updates: MemberUpdate) -> Bench:
    bench = Bench()
    bench.meet("a", "b")
    for update in updates:
        bench.hear("a", updates=[update.encode()])
    return bench


@pytest.mark.parametrize(
    ("told", "where"),
    [
        (_tells(FOUR), FOUR),
        (_tells(FOUR, SIX), FOUR),
        (_tells(SIX, FOUR), FOUR),
        (_tells(SIX), SIX),
    ],
)
def test_a_peer_of_ipv4_takes_the_address_that_it_can_use(
    told: MemberUpdate, where: Address
) -> None:
    """A peer with IPv4 uses a member's IPv4 address if there is one.

    It forwards both addresses unchanged.
    """
    bench = _bench(told)
    row = bench.core.members["x"]
    assert (row.address, row.told) == (where, told.address)
    bench.inside.membership.accuse("x", bench.now)
    said = [decode_member_update(each) for each in bench.updates()]
    assert {(each.address, each.tail) for each in said if each.name == "x"} == {
        (told.address, told.tail)
    }


def test_who_has_only_the_other_version_is_named_and_not_accused() -> None:
    """A member with only the other IP version is reported, and neither probed nor accused.

    No exchange is started with it either; other members probe it.
    """
    bench = _bench(_tells(SIX))
    assert [event.member.name for event in bench.events(MemberOutOfReach)] == ["x"]
    why = "has only an IPv6 address, and this peer IPv4"
    assert bench.core.blocked_paths == {"x": why}
    assert [tuple(reason) for reason in bench.core.reasons] == [("path", f"x {why}")]
    names = {address_of(name): name for name in "ab"}
    for _ in range(300):
        bench.run(0.1)
        for item in bench.sent(Ping):
            bench.hear(names[item.address], Ack(item.told(Ping).sequence, ROOT))
        assert not [call for call in bench.calls() if call.address == SIX]
    assert not bench.events(MemberSuspected)
    assert bench.core.members["x"].status is Status.ALIVE


def test_a_second_address_that_comes_later_is_used() -> None:
    """A host can get the other IP version after its peer has started, and lose it again."""
    bench = _bench(_tells(SIX))
    bench.hear("a", updates=[_tells(SIX, FOUR, incarnation=1).encode()])
    assert bench.core.members["x"].address == FOUR
    assert not bench.core.reasons
    bench.hear("a", updates=[_tells(SIX, incarnation=2).encode()])
    assert bench.core.members["x"].address == SIX
    assert bench.core.reasons


def test_a_peer_that_gets_the_other_version_itself_reaches_all() -> None:
    """If a peer gets the other IP version, it probes the members that it could not reach before."""
    bench = _bench(_tells(SIX))
    bench.core.move(bench.core.address, bench.now, second=("fd00::1", 7940))
    assert not bench.core.reasons
    bench.sent()
    bench.run(5.0)
    assert any(item.address == SIX for item in bench.sent(Ping))


def test_a_relay_pings_at_the_address_that_it_can_use() -> None:
    """The request may name an address of the other IP version, which only the sender can reach."""
    bench = _bench(_tells(SIX, FOUR))
    bench.sent()
    for target, where in (("x", SIX), ("x", ("fd00::77", 1)), ("nobody", SIX)):
        bench.hear("a", PingReq(7, target, EPOCH, where, 500))
    assert [item.address for item in bench.sent(Ping)] == [FOUR, FOUR]


def test_only_relays_that_have_a_version_in_common_with_the_target_are_asked() -> None:
    """Other relays could only report that they got no answer."""
    bench = _bench(_tells(SIX))
    bench.core.move(bench.core.address, bench.now, second=("fd00::1", 7940))
    both = write_tail(OWN_TAIL, second=("fd00::4", 7940))
    bench.hear("d", updates=[about("d", tail=both).encode()])
    names = {address_of(name): name for name in "abd"}
    asked: set[str] = set()
    for _ in range(200):
        bench.run(0.05)
        for item in bench.sent():
            for message in item.packet.messages:
                if isinstance(message, Ping) and item.address != SIX:
                    bench.hear(names[item.address], Ack(message.sequence, ROOT))
                elif isinstance(message, PingReq) and message.target == "x":
                    asked.add(names[item.address])
    assert asked == {"d"}
