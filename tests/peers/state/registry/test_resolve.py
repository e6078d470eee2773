"""The pure rules: when a record counts, and which one wins."""

from dataclasses import replace
from itertools import permutations, product
from math import inf

import pytest

from gossamer.peers.state.records import Record, held_from, write_tail
from gossamer.peers.state.registry.entries._conflict_resolution import (
    Exclusion,
    Remembered,
    exclusion,
    resolve,
)
from gossamer.peers.state.registry.entries._entry import Entry, Owner, OwnerStatus
from gossamer.peers.state.registry.entries._remote_op_format import RemoteOp, RemoteOpKind

PLAIN = Record(10, "UP", "10.0.0.5", 80, (), (), 1, None, None, 1, 1, None, 0)
LEASED = replace(PLAIN, ttl_ms=30_000)
LATER = replace(LEASED, stamp=20)
PERMANENT = held_from(PLAIN, 5)
EDIT = replace(PLAIN, stamp=30, tail=write_tail(b"", lives_with="b"))
OWNERS = {"a": Owner("a", 1), "b": Owner("b", 1), "lost": Owner("lost", 1, OwnerStatus.LOST, 100)}
NOTHING = Remembered()


@pytest.mark.parametrize(
    ("name", "record", "remembered", "now", "expected"),
    [
        ("a", PLAIN, NOTHING, 999, None),
        ("a", replace(PLAIN, stamp=9), NOTHING, 100, Exclusion.REMOVED),
        ("a", PLAIN, Remembered(tombstoned=["a"]), 100, Exclusion.TOMBSTONED),
        ("a", PLAIN, Remembered(syncing=["a"]), 100, Exclusion.SYNCING),
        ("a", EDIT, NOTHING, 100, Exclusion.PROCESS_ENDED),
        ("lost", PLAIN, NOTHING, 100, Exclusion.OWNER_GONE),
        ("lost", PLAIN, Remembered(preserved=["lost"]), 999, None),
        ("lost", LEASED, NOTHING, 129, None),
        ("lost", LEASED, NOTHING, 130, Exclusion.OWNER_GONE),
        ("lost", PERMANENT, NOTHING, 999, None),
    ],
)
def test_when_a_record_counts(name, record, remembered, now, expected):
    entry = Entry({name: record}, {"b": RemoteOp(10, RemoteOpKind.REMOVE, name, 1, None, 1)})
    assert exclusion(entry, name, OWNERS, remembered, now) is expected
    assert (resolve(entry, OWNERS, remembered, now) is None) == (expected is not None)


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ({"a": LATER, "b": LEASED}, ("a", True, inf)),
        ({"a": LEASED, "b": LEASED}, ("b", True, inf)),
        ({"a": LEASED, "lost": LATER}, ("a", True, 130)),
        ({"lost": LATER}, ("lost", False, 130)),
        ({"a": EDIT, "b": PLAIN}, ("a", True, inf)),
        ({"a": PERMANENT, "b": held_from(PLAIN, 6)}, ("a", True, inf)),
        ({"a": held_from(PLAIN, 6), "lost": PERMANENT}, ("a", True, inf)),
        ({"a": PLAIN, "lost": replace(PERMANENT, stamp=20)}, ("lost", False, inf)),
    ],
)
def test_which_owner_wins(records, expected):
    assert resolve(Entry(records), OWNERS, NOTHING, 110) == expected


def test_the_order_of_arrival_changes_nothing():
    for records in product([PLAIN, LEASED, LATER, PERMANENT, EDIT], repeat=len(OWNERS)):
        results = set()
        for arrivals in permutations(zip(OWNERS, records, strict=True)):
            entry = Entry()
            for name, record in arrivals:
                entry.add(name, record)
            results.add(resolve(entry, OWNERS, NOTHING, 110))
        assert len(results) == 1, records


def test_an_owner_from_the_disk_wins_only_where_a_lost_one_would():
    """It may have died long ago, so its copy of a lease must not hide a later one."""
    others = {**OWNERS, "left": Owner("left", 1, OwnerStatus.GONE, 100)}
    from_disk = {**others, "c": Owner("c", 1, is_remembered=True)}
    lost = {**others, "c": Owner("c", 1, OwnerStatus.LOST, 100)}
    for other, theirs, ours in product(others, [LEASED, LATER, PERMANENT], [LEASED, LATER]):
        entry = Entry({other: theirs, "c": ours})
        winners = [resolve(entry, owners, NOTHING, 110)[:2] for owners in (from_disk, lost)]
        assert winners[0] == winners[1], entry.records
