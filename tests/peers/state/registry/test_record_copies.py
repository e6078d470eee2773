"""A copy of a record means at its new owner what the record means at the former one.

The peer of the bench has a zone, which no copy may get from it.
"""

import pytest
from virtual.registry_bench import HOST, RegistryBench, encoded, expiry, record

from gossamer.peers.model.leases import Restoration
from gossamer.peers.state.records import NO_PEER, read_tail
from gossamer.peers.state.records._extensions import RecordExtensions
from gossamer.peers.state.registry import entries
from gossamer.peers.state.registry.backups import stored_instances
from gossamer.peers.state.registry.entries import with_owner

TTL = 10
# The fields of a tail that mean the same in the part of any owner.
_OF_THE_INSTANCE = {
    "report_stamp", "output", "ports", "scheme", "foreign", "portable_checks", "region_address",
    "check_options", "helper_switch",
}  # fmt: skip
_HANDLED = {
    "zone_from", "ip", "resolved_by", "lives_with", "outdated_by", "is_standby",
    "failing_by", "failing_reason", "failing_tentative", "failing_requests",
}  # fmt: skip


def test_each_field_has_a_rule_for_copies():
    """For a new field: handle it in `with_owner`, name it at the top of that file, or list it."""
    rules = entries._record_copies.__doc__
    others = set(RecordExtensions._fields) - _OF_THE_INSTANCE - _HANDLED
    assert [name for name in sorted(others) if f"`{name}`" not in rules] == []


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, {"zone_from": "b"}),
        ({"zone_from": "c"}, {"zone_from": "c"}),
        ({"zone": "z"}, {}),
        ({"zone": "z", "lives_with": "c"}, {"lives_with": "c"}),
        ({"zone": "z", "lives_with": "me"}, {}),
        ({"zone": "z", "registered_with": "c"}, {"registered_with": "c"}),
        ({"zone": "z", "registered_with": "me"}, {}),
        ({"zone": "z", "outdated_by": "me", "is_standby": True}, {}),
        ({"zone": "z", "failing_by": "me", "failing_reason": "x", "failing_tentative": True}, {}),
        ({"zone": "z", "heard_by": "me", "heard": [("t", "passing", 1, "", True, 9)]}, {}),
        ({"zone": "z", "reported_to": "me"}, {}),
        ({"zone": "z", "checks_lost_at": 1}, {}),
        ({"zone": "z", "ip": HOST}, {"ip": HOST}),
        ({"zone": "z", "ip": HOST, "resolved_by": "b"}, {"ip": HOST, "resolved_by": "me"}),
    ],
)
def test_what_a_copy_names(fields, expected):
    theirs = record(**fields)
    assert read_tail(with_owner(theirs, "b", "me").tail) == RecordExtensions(**expected)
    assert with_owner(theirs, "b", "b") == theirs


def _repeat(bench, fields):
    bench.put("b", record(**fields))
    bench.register()


def _edit(bench, fields):
    bench.put("b", record(**fields))
    bench.edit(weight=2)


def _follow(bench, fields):
    bench.register()
    bench.put("b", record(1, weight=2, **fields))


def _take_over_lease(bench, fields):
    bench.put("b", record(ttl=TTL, **fields))
    bench.fail("b")
    bench.heartbeat()


def _survive_expiry(bench, fields):
    bench.register(ttl=TTL)
    bench.run(3)
    bench.heartbeat()
    bench.put("b", expiry(record(1, ttl=TTL, weight=2, **fields), 1))


def _restore_lease(bench, fields):
    bench.registry._inside.changes.follow(lambda changes: None)  # as the history of each peer does
    bench.put("b", record(ttl=TTL, **fields))
    expired = bench.shown()
    bench.withdraw("b", record())
    restoration = Restoration(expired, expired.change(), TTL)
    assert bench.registry.expired_leases().restore([restoration], bench.now) == [expired]


def _hold_permanent(bench, fields):
    bench.put("b", record(held_since=1, **fields))
    bench.fail("b")


def _hold_after_restart(bench, fields):
    bench.put("b", record(held_since=1, **fields))
    bench.restart("b")


def _hold_from_disk(bench, fields):
    part = dict([encoded(record(held_since=1, **fields))])
    bench.registry.permanents.recover({"b": part}, 0.0, bench.now)
    bench.resume()


def _merge_backup(bench, fields):
    [entry] = stored_instances({"b": dict([encoded(record(held_since=1, **fields))])}).permanent
    bench.registry.merger().merge(entry, bench.now, dry_run=False)


@pytest.mark.parametrize(
    "copy",
    [
        _repeat, _edit, _follow, _take_over_lease, _survive_expiry, _restore_lease,
        _hold_permanent, _hold_after_restart, _hold_from_disk, _merge_backup,
    ],
)  # fmt: skip
@pytest.mark.parametrize("fields", [{}, {"zone": "west", "zone_from": "gone"}])
def test_each_kind_of_copy_keeps_the_zone_and_its_supplier(copy, fields):
    bench = RegistryBench(zone="east")
    copy(bench, fields)
    assert bench.seconds_until(bench.mine) < 60
    assert bench.mine().zone == fields.get("zone")
    assert bench.mine().zone_from == fields.get("zone_from", "b")


def test_a_restored_lease_with_an_unknown_supplier_has_no_zone_until_it_registers():
    bench = RegistryBench(zone="east")
    bench.core.members["b"].zone = "west"
    _restore_lease(bench, {"zone_from": "c"})
    assert (bench.mine().zone, bench.mine().zone_from) == (None, NO_PEER)
    assert bench.register(ttl=TTL).zone == "east"


def test_a_lease_that_expired_on_the_disk_names_its_supplier_to_the_next_owner():
    bench = RegistryBench()
    bench.resume(record(-50, ttl=TTL, weight=2), age=2 * TTL)
    bench.put("a", record(ttl=TTL))
    assert bench.seconds_until(bench.remote_op) < 5
    assert bench.remote_op().expired.zone_from == "me"
