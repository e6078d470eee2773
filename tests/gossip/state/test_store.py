from functools import reduce
from operator import xor

import pytest
from hypothesis import settings, strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    invariant,
    rule,
    run_state_machine_as_test,
)

from gossamer.gossip.state import BUCKETS, OwnerStates, bucket_of
from gossamer.gossip.state._owner_state import part_fingerprint

# An owner in the same bucket as "0", so that a bucket combines several parts.
_SHARED = next(
    str(number) for number in range(1, 100_000) if bucket_of(str(number)) == bucket_of("0")
)
_owners = st.sampled_from(["0", _SHARED, "a", "b"])
_values = st.one_of(st.none(), st.just(b"x"))
_operations = st.lists(st.tuples(st.sampled_from("kl"), _values), max_size=3)


def check(store: OwnerStates) -> None:
    """Compare root and buckets with values computed from the parts."""
    prints = {part.owner: part_fingerprint(part.owner, part.epoch, part.version) for part in store}
    buckets = [0] * BUCKETS
    for owner, value in prints.items():
        buckets[bucket_of(owner)] ^= value
    assert store.digest == reduce(xor, prints.values(), 0)
    assert list(store.buckets) == buckets


class AnyStore(RuleBasedStateMachine):
    """After any change of a store, its digest and buckets match its parts."""

    def __init__(self) -> None:
        super().__init__()
        self.store = OwnerStates()

    @rule(owner=_owners, epoch=st.integers(1, 3), operations=_operations)
    def append(self, owner: str, epoch: int, operations: list[tuple[str, bytes | None]]) -> None:
        self.store.append(self.store.open(owner, epoch), operations)

    @rule(owner=_owners, since=st.integers(0, 6), operations=_operations)
    def merge(self, owner: str, since: int, operations: list[tuple[str, bytes | None]]) -> None:
        """Merge a delta, which may leave a gap."""
        self.store.merge(self.store.open(owner, 1), since, operations)

    @rule(owner=_owners, epoch=st.integers(1, 3), version=st.integers(0, 9))
    def replace(self, owner: str, epoch: int, version: int) -> None:
        self.store.replace(self.store.open(owner, 1), epoch, version, {"k": b"y"})

    @rule(owner=_owners)
    def drop(self, owner: str) -> None:
        if self.store.get(owner) is not None:
            self.store.drop(owner)

    @invariant()
    def is_sound(self) -> None:
        check(self.store)


@pytest.mark.long
def test_digest_and_buckets_equal_their_recomputation() -> None:
    """After any series of operations, the incremental fingerprints equal recomputed ones."""
    run_state_machine_as_test(AnyStore, settings=settings(max_examples=60, stateful_step_count=25))


def test_a_part_is_opened_once() -> None:
    """The first `open` creates a part with its epoch; later ones return it unchanged."""
    store = OwnerStates()
    part = store.open("o", 3)
    store.append(part, [("k", b"v")])

    assert store.open("o", 9) is part
    assert part.head == (3, 1)
    assert (len(store), list(store), dict(store.parts)) == (1, [part], {"o": part})


def test_a_dropped_part_leaves_nothing() -> None:
    """Dropping a part restores the earlier root, and the owner can get a new part."""
    store = OwnerStates()
    store.append(store.open("other", 1), [("k", b"v")])
    before = store.digest, list(store.buckets)
    part = store.open("o", 3)
    store.append(part, [("k", b"v")])

    assert store.drop("o") is part
    assert (store.digest, list(store.buckets)) == before
    assert store.get("o") is None
    assert store.open("o", 4).head == (4, 0)


def test_stores_agree_by_heads_alone() -> None:
    """Equal heads give equal digests, whether a replica got a snapshot or single operations."""
    one, other = OwnerStates(), OwnerStates()
    one.append(one.open("o", 3), [("k", b"1"), ("k", b"2")])
    assert one.digest != other.digest

    other.replace(other.open("o", 1), 3, 2, {"k": b"2"})

    assert one.digest == other.digest
    assert list(one.buckets) == list(other.buckets)


def test_a_merge_across_a_gap_leaves_the_digest() -> None:
    """A delta that cannot be applied does not change the root."""
    store = OwnerStates()
    part = store.open("o", 3)
    store.append(part, [("k", b"v")])
    before = store.digest

    assert store.merge(part, 2, [("k", b"w")]) is None
    assert store.digest == before
