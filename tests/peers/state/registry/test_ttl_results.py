"""The pure rules for the results of a TTL check at several peers."""

from dataclasses import replace
from math import inf

import pytest
from virtual.registry_bench import record
from virtual.scripted_core import ms, stamp

from gossamer.peers.model import CheckState
from gossamer.peers.state.records import TtlResult
from gossamer.peers.state.registry.entries import (
    Entry,
    Heard,
    Owner,
    OwnerStatus,
    next_result,
    valid_until,
    with_heard,
)

TTL, GONE_AT = 10, 100.0
LIVE = Owner("b", 1)
GONE = Owner("b", 1, OwnerStatus.GONE, GONE_AT)
RESTARTING = Owner("b", 1, OwnerStatus.GONE, GONE_AT, grace=30.0)
FROM_DISK = Owner("b", 1, is_remembered=True)


def result(status, since_ms, *, is_valid=True, ttl=TTL):
    return TtlResult("ttl", status, since_ms, "", is_valid, ttl * 1000)


def merged(shown, spare, *, owner=None, at=LIVE):
    """Return what readers make of the record of `a`, beside that of the spare `b`."""
    entry = Entry()
    entry.add("a", shown)
    entry.add("b", spare)
    return with_heard(shown, shown.report, entry, "a", {"a": owner or Owner("a", 1), "b": at})


def holding(peer, heard, at=0, **values):
    """Return a record with one passing check, and a result of this peer."""
    values = {"checks": [CheckState("ttl", "passing")], **values}
    return record(at, heard_by=peer, heard=[heard], **values)


@pytest.mark.parametrize(
    ("owner", "theirs", "after_report", "after_registration"),
    [
        (LIVE, result("passing", 3), 3, 3),
        (LIVE, result("critical", 3), 5, None),
        (LIVE, result("critical", 5), None, None),
        (LIVE, result("passing", 7), None, None),
        (LIVE, result("passing", 3, is_valid=False), 5, 3),
        (LIVE, result("passing", 3, ttl=300), 5, 5),
        (GONE, result("passing", 3), 5, 5),
        (None, None, 5, 0),
    ],
)
def test_the_time_that_a_passing_result_gets(owner, theirs, after_report, after_registration):
    heard = [Heard(owner, record(), theirs)] if theirs else []
    for is_report, since_ms in ((True, after_report), (False, after_registration)):
        published = next_result(result("passing", 5), heard, is_report=is_report, heard_at=101.0)
        assert published == (None if since_ms is None else result("passing", since_ms))


@pytest.mark.parametrize(
    ("owner", "theirs", "expected"),
    [
        (LIVE, result("passing", 5), inf),
        (LIVE, result("passing", 5, is_valid=False), -inf),
        (GONE, result("passing", 5), GONE_AT + TTL),
        (GONE, result("passing", 3), -inf),
        (RESTARTING, result("passing", 5), GONE_AT + 30),
        (FROM_DISK, result("passing", 5), -inf),
        (replace(GONE, is_remembered=True), result("passing", 5), -inf),
    ],
)
def test_how_long_another_result_keeps_a_check_alive(owner, theirs, expected):
    heard = Heard(owner, record(source="http"), theirs)
    assert valid_until(heard, result("passing", 5), TTL) == expected


@pytest.mark.parametrize(
    ("spare", "theirs", "heard_by", "is_down"),
    [
        (LIVE, result("critical", 7), "b", True),
        (LIVE, result("critical", 5), "b", True),
        (LIVE, result("critical", 3), "b", False),
        (LIVE, result("critical", 7, is_valid=False), "b", False),
        (LIVE, result("starting", 7), "b", False),
        (LIVE, result("critical", 7), "c", False),
        (GONE, result("critical", 7), "b", False),
        (FROM_DISK, result("critical", 7), "b", False),
    ],
)
def test_readers_show_the_latest_valid_result_of_a_live_peer(spare, theirs, heard_by, is_down):
    outcome = merged(holding("a", result("passing", 5), 1), holding(heard_by, theirs), at=spare)
    assert (outcome and outcome.status) == ("DOWN" if is_down else None)


@pytest.mark.parametrize(
    ("address", "port", "is_on_this_host", "counts"),
    [
        ("10.9.0.1", 80, False, True),
        ("10.9.0.1", 81, False, False),
        ("127.0.0.1", 80, False, False),
        ("127.0.0.1", 80, True, True),
    ],
)
def test_only_results_of_the_same_program_count(address, port, is_on_this_host, counts):
    shown = holding("a", result("passing", 5), 1, address=address)
    spare = holding("b", result("critical", 7), address=address, port=port)
    at = Owner("b", 1, hosts=("127.0.0.2",), is_on_this_host=is_on_this_host)
    assert (merged(shown, spare, at=at) is not None) == counts


def test_a_result_does_not_count_for_a_probe_with_its_name():
    probed = record(1, checks=[CheckState("ttl", "passing")])
    assert merged(probed, holding("b", result("critical", 7))) is None


def test_a_service_that_is_out_of_service_keeps_its_own_output():
    shown = holding("a", result("passing", 5), 1, status="OUT_OF_SERVICE", output="moving")
    report = merged(shown, holding("b", result("critical", 7))).report
    assert (report.status, report.output) == ("OUT_OF_SERVICE", "moving")


def test_a_merged_status_has_the_stamp_of_its_report():
    shown = holding("a", result("passing", ms(1)), 1)
    assert merged(shown, holding("b", result("critical", ms(7)))).report.stamp == stamp(7)


def test_a_long_lease_keeps_no_result_beyond_the_grace_and_one_ttl():
    heard = Heard(RESTARTING, record(source="http", ttl=3600), result("passing", 5))
    assert valid_until(heard, result("passing", 5), TTL) == GONE_AT + 30 + TTL
