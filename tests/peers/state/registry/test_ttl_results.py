"""The pure rules for the results of a TTL check at several peers."""

from math import inf

import pytest
from virtual.registry_bench import record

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
OLDER = Owner("b", 1, shares_results=False)


def result(status, since_ms, *, is_valid=True, ttl=TTL):
    return TtlResult("ttl", status, since_ms, "", is_valid, ttl * 1000)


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
        (OLDER, result("critical", 7), "b", False),
    ],
)
def test_readers_show_the_latest_valid_result_of_a_live_peer(spare, theirs, heard_by, is_down):
    checks, entry = [CheckState("ttl", "passing")], Entry()
    shown = record(1, checks=checks, heard_by="a", heard=[result("passing", 5)])
    entry.admit("a", shown, "me", 9)
    entry.admit("b", record(checks=checks, heard_by=heard_by, heard=[theirs]), "me", 9)
    merged = with_heard(shown, shown.report, entry, "a", {"a": Owner("a", 1), "b": spare})
    assert (merged and merged.status) == ("DOWN" if is_down else None)
