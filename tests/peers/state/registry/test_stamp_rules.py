"""The table of `records/_stamps.py`: what each derived stamp beats, and what it loses to.

Each row has both bounds, because peers of other versions compute the same values.
"""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from gossamer.gossip import STAMP_LIMIT
from gossamer.peers.model import Override
from gossamer.peers.state.records import Record, _stamps as stamps
from gossamer.peers.state.registry.entries._entry import Entry
from gossamer.peers.state.registry.entries._remote_op_format import RemoteOp, RemoteOpKind
from gossamer.peers.state.registry.entries._tombstones import Tombstone

SEEN = 100


def record(stamp):
    return Record(stamp, "UP", "10.0.0.5", 80, (), (), 1, None, 30_000, 1, 1, None, 0)


def removal(stamp):
    return RemoteOp(stamp, RemoteOpKind.REMOVE, "a", 1, None, 1)


def escapes_tombstone(stamp):
    return not Tombstone(SEEN, None, is_decision=False).covers(record(stamp))


def override_survives(stamp):
    drained = replace(
        record(SEEN), override=Override("DOWN", None, "x", None), override_stamp=stamp
    )
    # A record that is registered later keeps the removal's stamp, without an override.
    later = replace(record(SEEN + 50), override_stamp=SEEN)
    return Entry({"a": drained, "b": later}, {"a": removal(SEEN)}).decision().override is not None


def ends_contested_takeover(stamp):
    return removal(stamp).ends(record(stamps.tie_break_stamp(stamps.takeover_stamp(SEEN, 0))))


LOWEST = {
    "takeover": (stamps.takeover_stamp(SEEN, 0), escapes_tombstone),
    "tie break": (stamps.tie_break_stamp(SEEN), escapes_tombstone),
    "survivor with a heartbeat": (
        stamps.survivor_stamp(SEEN, has_heartbeat=True),
        escapes_tombstone,
    ),
    "survivor without one": (
        stamps.survivor_stamp(SEEN, has_heartbeat=False),
        lambda stamp: not removal(SEEN).ends(record(stamp)),
    ),
    "surviving override": (stamps.surviving_override_stamp(SEEN), override_survives),
    "removal": (stamps.removal_stamp(SEEN), lambda stamp: removal(stamp).ends(record(SEEN))),
    "removal of what was seen": (stamps.seen_removal_stamp(SEEN), ends_contested_takeover),
}


@pytest.mark.parametrize(("stamp", "wins"), LOWEST.values(), ids=LOWEST)
def test_a_derived_stamp_is_the_lowest_that_wins(stamp, wins):
    assert wins(stamp)
    assert not wins(stamp - 1)


def test_a_call_and_its_standby_beat_all_derived_stamps_even_if_the_clock_is_behind():
    clock = SimpleNamespace(time=lambda now: 0)
    call = stamps.Stamps(clock).next(SEEN, 0.0)
    assert stamps.standby_stamp(call) > max(stamp for stamp, _ in LOWEST.values())


def test_a_standby_is_the_highest_that_loses_and_never_goes_back():
    assert stamps.standby_stamp(SEEN) == SEEN - 1
    assert stamps.standby_stamp(SEEN, SEEN) == SEEN
    assert stamps.standby_stamp(1) == 1


@pytest.mark.parametrize("stamp", [SEEN - 1, SEEN])
def test_a_remembered_removal_ends_the_same_records_as_the_removal(stamp):
    tombstone = Tombstone(SEEN, None, is_decision=True)
    assert tombstone.covers(record(stamp)) == removal(SEEN).ends(record(stamp))


def test_a_takeover_counts_as_the_last_registration_at_this_peer():
    assert stamps.takeover_stamp(SEEN, SEEN + 50) == SEEN + 50


def test_stamps_stay_in_the_range_of_the_wire():
    assert stamps.takeover_stamp(STAMP_LIMIT, 0) == STAMP_LIMIT
    assert stamps.survivor_stamp(STAMP_LIMIT, has_heartbeat=True) == STAMP_LIMIT
