"""Which records copy the values of a later registration, and what they keep of their own."""

import pytest
from virtual.scripted_core import DOWN, record, stamp

from gossamer.peers.state.records import Standing
from gossamer.peers.state.registry.view import is_replaced_permanent, should_copy, with_values_of

KINDS = {"plain": {}, "leased": {"ttl_ms": 5000}, "permanent": {"held_since": 1}}


@pytest.mark.parametrize("standby_kind", KINDS)
@pytest.mark.parametrize("latest_kind", KINDS)
def test_a_permanent_record_copies_only_a_plain_one(standby_kind, latest_kind):
    for at in (40, 50, 60):
        standby, latest = record(at, **KINDS[standby_kind]), record(50, **KINDS[latest_kind])
        may_copy = standby_kind != "permanent" or latest_kind == "plain"
        assert should_copy(standby, latest) == (may_copy and at <= 50)
        is_spare = standby_kind == latest_kind == "permanent" and at < 50
        assert is_replaced_permanent(standby, latest) == is_spare


def test_a_standby_keeps_its_stamp_below_the_latest_and_its_own_override():
    mine = record(40, source="http", override=DOWN, override_stamp=7, guest=True)
    copy = with_values_of(mine, record(50, weight=2), "b", "me")
    assert (copy.weight, copy.stamp) == (2, stamp(50) - 1)
    assert (copy.source, copy.guest, copy.override, copy.override_stamp) == ("http", True, DOWN, 7)


@pytest.mark.parametrize(
    ("mine", "theirs", "read", "expected"),
    [
        ({"status": "DOWN", "report_stamp": stamp(60)}, {}, "status", "DOWN"),
        ({"status": "DOWN", "report_stamp": stamp(45)}, {}, "status", "UP"),
        ({"lives_with": "b"}, {}, "lives_with", "b"),
        ({"lives_with": "b"}, {"ttl_ms": 5000}, "lives_with", ""),
        ({"lives_with": "b", "ttl_ms": 5000}, {"ttl_ms": 5000}, "lives_with", "b"),
        ({}, {}, "zone_supplier", "b"),
        ({"zone": "z1", "zone_from": "me"}, {"zone_from": "c"}, "zone_supplier", "c"),
        ({"held_since": 1, "trial": [7]}, {}, "trial", (7,)),
        ({}, {"held_since": 1, "trial": [7]}, "trial", ()),
        ({}, {"outdated_by": "me"}, "standing_at", Standing.CURRENT),
        ({"outdated_by": "me"}, {}, "standing_at", Standing.OUTDATED),
        ({"outdated_by": "me", "is_standby": True}, {}, "standing_at", Standing.STANDBY),
        ({"ip": "10.9.0.7", "resolved_by": "me"}, {"ip": "10.9.0.8"}, "ip_at", "10.9.0.8"),
        ({"ip": "10.9.0.7"}, {"ip": "10.9.0.8", "resolved_by": "b"}, "ip_at", "10.9.0.7"),
    ],
)
def test_what_a_standby_knows_better_survives_the_copy(mine, theirs, read, expected):
    value = getattr(with_values_of(record(40, **mine), record(50, **theirs), "b", "me"), read)
    assert (value("me") if callable(value) else value) == expected
