"""Peers store the same writes of a key, however often and in whatever order they receive them."""

from functools import reduce
from typing import Any

import pytest
from hypothesis import given, strategies as st

from gossamer.gossip import RETAINED_FOR
from gossamer.peers.state.kv._last_writer_wins import (
    CONFLICTS,
    CONFLICTS_BYTES,
    END_REMEMBERED_MS,
    HISTORY,
    HISTORY_AFTER_END_MS,
    Writes,
    conflicts,
    merge,
    next_change,
    remaining,
    shown,
)
from gossamer.peers.state.kv._record_format import Write, make_context, make_write

T0 = 1_700_000_000_000


def write(at_ms: int, value: bytes | None, base: str = "", ttl_ms: int | None = None) -> Write:
    return make_write(
        (T0 + at_ms) << 16, base=base, by="a", content_type="text/plain", value=value, ttl_ms=ttl_ms
    )


# Few times and values, so that stamps are often equal.
VALUES = st.one_of(st.none(), st.sampled_from([b"", b"1", b"2"]))
WRITES = st.builds(write, st.integers(0, 20), VALUES, st.just(""), st.sampled_from([None, 5, 10]))


def merged(found: list[Write]) -> Writes:
    none: Writes = ()
    return reduce(merge, ((each,) for each in found), none)


LISTS = st.lists(WRITES, max_size=30).map(merged)


@given(LISTS, LISTS, LISTS)
def test_merge_is_commutative_associative_and_idempotent(
    one: Writes, two: Writes, three: Writes
) -> None:
    """All peers end with the same writes, whatever they receive first or twice."""
    assert merge(one, two) == merge(two, one)
    assert merge(merge(one, two), three) == merge(one, merge(two, three))
    assert merge(one, one) == one
    assert merge(merge(one, two), two) == merge(one, two)
    assert len(merge(one, two)) <= HISTORY


@given(LISTS, LISTS, st.integers(0, 40), st.integers(0, 40))
def test_time_takes_away_and_brings_nothing_back(
    one: Writes, two: Writes, first: int, later: int
) -> None:
    """Cleaning up more often gives the same result, and `next_change` announces every change."""
    before, after = T0 + first, T0 + first + later
    assert remaining(remaining(one, before), after) == remaining(one, after)
    due = next_change(one, before)
    if due is None or due > after:
        assert shown(one, before) == shown(one, after)
        assert remaining(one, before) == remaining(one, after)


def wrote(peer: str, at_ms: int, known: Writes, size: int = 1, **fields: Any) -> Writes:
    """Return a peer's writes after it has added one."""
    context = make_context(peer, ((each.context, each.stamp) for each in known))
    stamp, base = (T0 + at_ms) << 16, known[0].id if known else ""
    made = make_write(
        stamp, base=base, by=peer, content_type="a", value=b"x" * size, context=context, **fields
    )
    return merge(known, (made,))


@pytest.mark.long
@given(
    st.lists(
        st.tuples(st.sampled_from("abcd"), st.sampled_from(["write", *"abcd"])),
        min_size=20,
        max_size=80,
    )
)
def test_no_value_is_lost_that_nobody_has_replaced(steps: list[tuple[str, str]]) -> None:
    """Every value that no later write has replaced is kept.

    This holds in whatever order the sides of a partition merge.
    """
    peers: dict[str, Writes] = dict.fromkeys("abcd", ())
    every: list[Write] = []
    for at, (peer, what) in enumerate(steps):
        if what == "write":
            peers[peer] = wrote(peer, at, peers[peer])
            every.append(peers[peer][0])
        else:
            peers[peer] = merge(peers[peer], peers[what])
    found = reduce(merge, peers.values())
    assert found == reduce(merge, reversed(peers.values())) == merged(every)
    replaced = {each for each in every if any(other.replaces(each) for other in every)}
    assert {each for each in every if each not in replaced} <= set(found)
    assert set(found[HISTORY:]) & replaced == set()


def test_a_conflict_outlives_a_hundred_later_writes() -> None:
    """Later writes keep a conflict as long as they list it in `kept_conflicts`."""
    first = wrote("a", 0, ())
    [lost, *_] = left = wrote("a", 1, first)
    right = first
    for at in range(2, 102):
        right = wrote("b", at, right)
    both = merge(left, right)
    assert conflicts(both) == (lost,)
    for at in range(102, 120):
        both = wrote("b", at, both, kept_conflicts=[lost.id])
    assert conflicts(both) == (lost,)
    assert conflicts(wrote("a", 120, both)) == ()


def test_conflicts_of_a_key_are_bounded() -> None:
    """The conflicts of a key are limited by number and by bytes; the latest ones are kept."""
    latest: Writes = ()
    for at in range(100, 100 + HISTORY):
        latest = wrote("z", at, latest)
    for size, kept in ((1, CONFLICTS), (CONFLICTS_BYTES // 2, 2)):
        lost = [wrote(f"p{number}", number, (), size)[0] for number in range(CONFLICTS + 2)]
        both = merge(latest, merged(lost))
        assert len(both) <= HISTORY + CONFLICTS
        assert conflicts(both) == tuple(lost[: -kept - 1 : -1])


def test_a_deletion_outlives_what_it_deleted() -> None:
    """A peer that was away for less than two days cannot bring the value back."""
    value = write(0, b"1")
    gone = write(1, None, value.id)
    both = merge((value,), (gone,))
    over = T0 + 1 + HISTORY_AFTER_END_MS
    assert shown(both, T0 + 1) is None
    assert remaining(both, over - 1) == (gone, value)
    assert remaining(both, over) == (gone,)
    assert shown(merge(remaining(both, over), (value,)), over) is None
    assert remaining(both, T0 + 1 + END_REMEMBERED_MS) == ()


def test_no_departed_peer_has_a_conflict_when_its_deletion_is_forgotten() -> None:
    [lost], gone = wrote("a", 0, ()), write(1, None)
    assert remaining((gone, lost), T0 + 1 + HISTORY_AFTER_END_MS) == (gone, lost)
    assert remaining((gone, lost), T0 + END_REMEMBERED_MS - round(RETAINED_FOR * 1000)) == (gone,)


def test_a_value_that_ends_by_itself_does_not_uncover_the_one_before() -> None:
    """After a value expires, the one before it does not return. A single value leaves no record."""
    stays = write(0, b"1")
    ends = write(1, b"2", stays.id, ttl_ms=1000)
    assert shown((ends, stays), T0 + 1000) == ends
    assert shown((ends, stays), T0 + 1001) is None
    assert remaining((ends, stays), T0 + 1001) == (ends, stays)
    assert remaining((ends,), T0 + 1001) == ()


def test_a_conflict_is_what_no_later_writer_has_seen() -> None:
    """A write that follows another one is no conflict.

    Of two concurrent writes, the earlier one becomes a conflict.
    """
    first = write(0, b"1")
    left, right = write(1, b"left", first.id), write(2, b"right", first.id)
    assert conflicts((left, first)) == ()
    assert conflicts(merge((left, first), (right, first))) == (left,)
    assert conflicts(merge((write(3, b"3", right.id),), (right, left, first))) == (left,)
