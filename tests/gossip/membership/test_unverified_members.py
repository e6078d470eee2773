"""Members that this peer knows only from other members' updates."""

import pytest
from virtual.cores import EPOCH, Bench, about

from gossamer.gossip import MemberFailed, Status
from gossamer.gossip.messages import Ping


def _hear_of(bench: Bench, *names: str, incarnation: int = 0) -> None:
    told = [about(name, incarnation=incarnation).encode() for name in names]
    bench.hear("a", updates=told)


def test_a_member_whose_records_are_here_is_listed_at_once() -> None:
    """A member whose records are stored is listed immediately; others are pinged first.

    This applies once the limit of unverified members is reached.
    """
    bench = Bench(hearsay_members=0)
    bench.meet("a")
    bench.inside.context.store.open("x", EPOCH)
    _hear_of(bench, "x", "y")
    assert "x" in bench.core.members
    assert "y" not in bench.core.members
    assert "y" in {each.told(Ping).target for each in bench.sent(Ping)}


@pytest.mark.parametrize("has_records", [False, True])
def test_a_member_that_only_others_reach_is_accused_if_its_records_are_here(
    has_records: bool,
) -> None:
    """An unreachable member is suspected if its records are stored here, and otherwise dropped.

    Without records it may be an invention of another member.
    """
    bench = Bench()
    bench.inside.prober.stop()
    bench.meet("a")
    _hear_of(bench, "x")
    if has_records:
        bench.inside.context.store.open("x", EPOCH)
    bench.inside.membership.accuse("x", bench.now)
    row = bench.core.members.get("x")
    assert (row and row.status) == (Status.SUSPECT if has_records else None)
    assert not bench.events(MemberFailed)


def test_a_member_that_was_dropped_returns_although_its_records_came_first() -> None:
    """Records that arrive before their dropped owner returns do not block its return."""
    bench = Bench()
    bench.inside.prober.stop()
    bench.meet("a")
    _hear_of(bench, "x")
    bench.inside.membership.accuse("x", bench.now)
    assert "x" not in bench.core.members
    bench.inside.context.store.open("x", EPOCH)
    _hear_of(bench, "x", incarnation=1)
    assert "x" in bench.core.members
