"""Which override and which report count among the records and remote ops of an entry."""

from dataclasses import replace
from itertools import permutations

import pytest
from virtual.scripted_core import ONE, PLACE, ms, record, remote_op, stamp

from gossamer.gossip import encode
from gossamer.peers.model import CheckState, Override
from gossamer.peers.state.records import Record, RecordRefused, encode_instance
from gossamer.peers.state.registry.entries import (
    Decision,
    Entry,
    Manner,
    RemoteOpKind,
    decode_remote_op,
    encode_remote_op,
    expiry_tail,
    keep_own_override,
    removal_tail,
    report_tail,
    with_checks,
)

DOWN, STARTING = Override("DOWN", None, "ann", None), Override("STARTING", None, "bob", None)
ELSEWHERE = "10.9.0.1", 81
CHECKS = [CheckState("tcp", "critical")]


def entries(*items):
    """Yield the entry in each order of arrival; the items are those of `a`, `b`, and so on."""
    for order in permutations(zip("abcd", items, strict=False)):
        entry = Entry(remote_ops={}, reports={})
        for name, item in order:
            if isinstance(item, Record):
                entry.add(name, item)
            else:
                is_report = item.kind is RemoteOpKind.REPORT
                (entry.reports if is_report else entry.remote_ops)[name] = item
        yield entry


def decided(at, override, registered_at=10, **fields):
    return record(registered_at, override=override, override_stamp=stamp(at), **fields)


def status(at, override):
    return remote_op("status" if override else "clear", at, override=override)


def removal(at, place=None):
    return remote_op("remove", at, tail=Manner().tail(place))


def expiry(at):
    return remote_op("remove", at, tail=removal_tail(PLACE, lapsed_ms=1))


@pytest.mark.parametrize(
    ("items", "at", "override"),
    [
        ([decided(20, DOWN)], 20, DOWN),
        ([decided(20, DOWN), status(20, None)], 20, DOWN),
        ([decided(20, None), decided(20, DOWN)], 20, None),
        ([decided(20, DOWN), decided(20, STARTING)], 20, STARTING),
        ([status(20, None), status(20, DOWN)], 20, None),
        ([status(20, DOWN), removal(20)], 20, None),
        ([decided(20, DOWN, 20), removal(20)], 20, DOWN),
        ([decided(20, DOWN, 30), removal(30)], 30, None),
        ([decided(20, DOWN), removal(30), removal(40)], 40, None),
        ([decided(20, DOWN), removal(30, ELSEWHERE)], 20, DOWN),
        ([decided(20, DOWN), record(10, port=81), removal(30, ELSEWHERE)], 20, DOWN),
        ([decided(25, DOWN), decided(20, STARTING, port=81), removal(30, PLACE)], 20, STARTING),
        ([status(20, DOWN), expiry(30)], 20, DOWN),
        ([decided(25, DOWN), record(40, registered_ms=ms(10)), expiry(30)], 25, DOWN),
        ([decided(25, DOWN), decided(20, STARTING, 40), expiry(30)], 20, STARTING),
        ([decided(25, DOWN), status(20, STARTING), expiry(30)], 20, STARTING),
    ],
)
def test_which_decision_on_the_override_counts(items, at, override):
    assert {entry.decision() for entry in entries(*items)} == {Decision(stamp(at), override)}


def test_the_decisions_of_some_peers_can_be_left_out():
    entry = next(entries(decided(40, DOWN), status(30, STARTING), decided(20, None)))
    stamps = [entry.decision(without).stamp for without in ("", "a", "ab", "abc")]
    assert stamps == [stamp(40), stamp(30), stamp(20), 0]
    assert next(entries(decided(40, DOWN))).decision("a").stamp == 0


def reported(at, output, registered_at=10, **fields):
    return record(registered_at, report_stamp=stamp(at), output=output, **fields)


def report(at, output, owner="a"):
    return remote_op("report", at, owner=owner, tail=report_tail("DOWN", output))


@pytest.mark.parametrize(
    ("items", "output"),
    [
        ([reported(20, "a"), reported(30, "b"), report(25, "c")], "b"),
        ([reported(20, "a"), reported(20, "b"), report(20, "c")], "b"),
        ([reported(20, "a"), report(30, "b"), report(25, "c")], "b"),
        ([reported(20, "a"), report(30, "b"), report(30, "c")], "c"),
        ([reported(20, "a"), report(30, "b", owner="gone")], "b"),
        ([reported(20, "a"), reported(30, "b", port=81), report(40, "c", owner="b")], "a"),
        ([reported(20, "a"), report(40, "b"), removal(30)], None),
        ([reported(20, "a", 18), reported(30, "b"), removal(15)], "a"),
        ([reported(20, "a", 18), reported(30, "b"), expiry(15)], "b"),
        ([reported(20, "a", 18), reported(30, "b", checks=CHECKS), expiry(15)], "a"),
        ([reported(20, "a"), reported(30, "b", checks=CHECKS)], "b"),
        ([reported(20, "a", held_since=1), reported(30, "b")], "b"),
        ([reported(20, "a", held_since=1, checks=CHECKS), reported(30, "b", checks=CHECKS)], "a"),
        (
            [
                reported(20, "a", held_since=1),
                reported(30, "b", checks=CHECKS, status="OUT_OF_SERVICE"),
            ],
            "b",
        ),
        (
            [
                reported(20, "a", held_since=1),
                reported(30, "b", checks=CHECKS, status="OUT_OF_SERVICE", port=81),
            ],
            "a",
        ),
    ],
)
def test_which_report_counts_for_the_record_of_the_first_owner(items, output):
    reports = [entry.report(PLACE, entry.records["a"]) for entry in entries(*items)]
    assert {latest and latest.output for latest in reports} == {output}


@pytest.mark.parametrize(
    "latest",
    [
        record(50),
        record(50, accepted=(stamp(50), stamp(5)), report_stamp=1),
        record(10, accepted=(stamp(10), stamp(50))),
        decided(50, None),
        reported(50, ""),
        status(50, DOWN),
        report(50, ""),
    ],
)
def test_the_highest_stamp_may_be_any_of_an_entry(latest):
    assert {entry.highest for entry in entries(latest, record(20), removal(30))} == {stamp(50)}
    assert not next(entries(latest)).empty


def test_the_latest_removal_of_a_record_is_named():
    for entry in entries(record(10), removal(30), removal(20), removal(40, ELSEWHERE)):
        assert entry.removal_of(record(10)) == ("b", removal(30))
        assert entry.removal_of(record(30)) is None


def test_an_edit_outlives_an_earlier_expiry_but_not_a_deregistration():
    edited = record(30, accepted=(stamp(30), stamp(10)))
    assert (removal(20).ends(edited), expiry(20).ends(edited)) == (True, False)
    assert not status(40, DOWN).ends(edited)


@pytest.mark.parametrize("place", [None, PLACE])
@pytest.mark.parametrize("manner", [Manner(), Manner(True), Manner(False, 1), Manner(True, 500)])
def test_a_removal_has_its_place_and_manner(place, manner):
    op = remote_op("remove", 1, tail=manner.tail(place))
    assert (op.place, op.manner, op.is_expiry, op.expired, op.report) == (
        place, manner, False, None, None,
    )  # fmt: skip
    other = replace(op, kind=RemoteOpKind.CLEAR)
    assert (other.place, other.manner) == (None, Manner())
    assert Manner().tail(None) == b""


@pytest.mark.parametrize(
    "items", [[], "text", ["1", 2, 3], [None] * 5 + [-1], [None] * 5 + [2**62]]
)
def test_a_removal_with_an_unreadable_tail_ends_the_whole_instance_at_once(items):
    op = remote_op("remove", 1, tail=encode(items))
    assert (op.place, op.manner, op.lapsed_ms) == (None, Manner(), None)


@pytest.mark.parametrize(
    "op",
    [
        remote_op("status", 1),
        remote_op("clear", 1, override=DOWN),
        remote_op("report", 1),
        remote_op("report", 1, tail=encode(["UP"])),
        remote_op("report", 1, tail=report_tail("FINE", "")),
    ],
)
def test_a_remote_op_without_the_items_of_its_kind_is_refused(op):
    with pytest.raises(RecordRefused):
        decode_remote_op(encode_remote_op(op))


def test_an_expiry_carries_only_a_lease_of_its_own_place():
    def carried(item, lapsed_ms=7):
        tail = encode([lapsed_ms, *PLACE, encode_instance(ONE, item)])
        return remote_op("remove", 1, tail=tail).expired

    lease = record(ttl_ms=5000)
    op = remote_op("remove", 1, tail=expiry_tail(ONE, lease, 7))
    assert (op.expired, op.lapsed_ms, op.place) == (lease, 7, PLACE)
    assert carried(lease) == lease
    assert carried(replace(lease, port=81)) is carried(record()) is carried(lease, None) is None
    large = replace(lease, metadata=tuple((f"key{number}", "x" * 200) for number in range(10)))
    assert expiry_tail(ONE, large, 7) is None


@pytest.mark.parametrize(
    ("mine_at", "copy_at", "pending_at", "override"),
    [(30, 20, 1, DOWN), (20, 30, 1, STARTING), (30, 30, 1, STARTING), (30, 20, 40, STARTING)],
)
def test_a_copy_keeps_the_override_of_this_peer_only_if_that_is_the_latest(
    mine_at, copy_at, pending_at, override
):
    mine, copy = decided(mine_at, DOWN), decided(copy_at, STARTING)
    entry = next(entries(mine, status(pending_at, None)))
    assert keep_own_override(copy, mine, entry).override == override
    assert keep_own_override(copy, None, entry) == keep_own_override(copy, mine, None) == copy


def test_a_check_keeps_its_time_until_its_status_changes():
    first = with_checks(record(), [CheckState("a", "passing"), CheckState("b", "passing")], 1000)
    second = with_checks(first, [CheckState("a", "passing"), CheckState("b", "critical")], 2000)
    assert [check.since for check in second.checks] == [1.0, 2.0]
