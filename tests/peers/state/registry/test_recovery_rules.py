"""Which records of its earlier life a peer publishes again, and for how long."""

from math import inf

import pytest
from virtual.registry_bench import (
    HOST,
    ONE,
    OUT,
    RegistryBench,
    decision,
    encoded,
    ms,
    overridden,
    record,
    removal,
    report,
    stamp,
)

from gossamer.gossip import MeshLeft, PreviousLife, TimeCorrected, encode
from gossamer.peers.model import CheckState, SourceState
from gossamer.peers.state.records import FORM, RESTART_GRACE
from gossamer.peers.state.registry import NotRestored, Outdated

DAY = 86400
CHECKS = (CheckState("http", "passing", "", ms(-100) / 1000),)
LEFT = MeshLeft(("192.0.2.9", 7940))
LIVES = {
    "disk": {},
    "mesh": {"from_disk": False},
    "new host": {"from_disk": False, "kept": False},
}
RETURNING = [record(source="http"), record(ttl=60), record(held_since=ms(-100))]


@pytest.mark.parametrize(
    ("earlier", "returns_from", "is_reported"),
    [
        (record(), (), False),
        (record(source="http"), ("disk", "mesh"), True),
        (record(source="http", checks=CHECKS), ("disk",), True),
        (record(source="file"), ("disk", "mesh"), False),
        (record(lives_with="a"), ("disk", "mesh"), False),
        (record(lives_with="a", source="http"), ("disk", "mesh"), False),
        (record(ttl=60), LIVES, False),
        (record(ttl=5, source="http"), (), False),
        (record(held_since=ms(-100)), LIVES, False),
    ],
)
def test_what_returns_depends_on_its_source_and_on_the_disk(earlier, returns_from, is_reported):
    for life, options in LIVES.items():
        bench, returns = RegistryBench(), life in returns_from
        bench.resume(earlier, age=5, **options)
        assert (bench.mine() and bench.mine().stamp) == (earlier.stamp if returns else None), life
        assert bench.told == [NotRestored(*ONE)] * (is_reported and not returns), life


@pytest.mark.parametrize(
    ("had_grace", "state", "returns"),
    [
        (True, SourceState(), True),
        (False, SourceState(), False),
        (True, SourceState(version=3), False),
        (True, SourceState(is_current=True), False),
        (True, None, False),
    ],
)
def test_after_a_restart_grace_the_instances_of_a_source_wait_for_its_list(
    had_grace, state, returns
):
    bench, records = RegistryBench(), dict([encoded(record(source="kubernetes"))])
    if had_grace:
        records[RESTART_GRACE] = encode([FORM, 30_000])
    if state is not None:
        bench.registry.publish_source("kubernetes", state, bench.now)
    bench.handle(PreviousLife(records, 5.0))
    assert bool(bench.mine()) == returns


@pytest.mark.parametrize(("renewed", "remaining"), [(0, 50), (ms(-30), 30), (ms(-5), 50)])
def test_a_lease_counts_from_its_last_heartbeat_or_the_end_of_the_life(renewed, remaining):
    bench = RegistryBench()
    bench.resume(record(ttl=60, renewed=renewed), age=10)
    assert bench.mine().renewed_ms == ms(remaining - 60)
    assert bench.seconds_until(lambda: bench.mine() is None) == remaining


def test_a_permanent_instance_returns_as_a_new_copy():
    bench = RegistryBench()
    bench.resume(record(held_since=ms(-100)))
    assert bench.mine().held_since == ms(0)


@pytest.mark.parametrize("ttl", [None, 5])
def test_the_override_of_an_ended_instance_applies_to_its_next_registration(ttl):
    bench = RegistryBench()
    bench.resume(record(ttl=ttl, **overridden(-50)), age=10)
    assert bench.shown() is None
    assert bench.register().status == OUT.status


def test_a_lease_that_ended_in_this_life_does_not_return():
    bench = RegistryBench()
    bench.register(ttl=60)
    bench.registry.withdraw(*ONE, bench.now)
    bench.resume(record(ttl=60), from_disk=False)
    assert len(bench.core.published) == 1


@pytest.mark.parametrize("earlier", RETURNING)
def test_a_record_of_the_earlier_life_does_not_replace_a_new_registration(earlier):
    bench = RegistryBench()
    bench.register(weight=2)
    bench.resume(earlier, from_disk=False)
    assert (bench.mine().weight, len(bench.core.published)) == (2, 1)


def test_a_resumed_instance_that_has_taken_later_values_is_not_outdated():
    bench = RegistryBench()
    bench.resume(record(ttl=60))
    bench.put("a", record(-50, ttl=60, weight=2))
    bench.resume(from_disk=False)
    assert bench.mine().weight == 2


def test_an_owner_that_continues_a_lapsed_lease_gets_its_last_values():
    bench = RegistryBench()
    bench.resume(record(ttl=5, weight=2), age=10)
    bench.put("a", record(-150, ttl=5))
    bench.run(2)
    assert bench.remote_op().expired.weight == 2


def test_a_later_state_of_the_earlier_life_brings_its_override_and_report():
    bench = RegistryBench()
    bench.resume(record(source="http"))
    later = record(source="http", status="DOWN", report_stamp=stamp(-40), **overridden(-50))
    bench.resume(later, from_disk=False)
    assert (bench.shown().status, bench.shown().own_status) == (OUT.status, "DOWN")


@pytest.mark.parametrize("earlier", RETURNING)
@pytest.mark.parametrize(("age", "has_ended"), [(100, True), (101, False), (inf, True)])
def test_an_instance_from_the_disk_ends_if_a_later_state_lacks_it(earlier, age, has_ended):
    bench = RegistryBench()
    bench.resume(earlier)
    bench.resume(age=age, from_disk=False)
    assert (bench.mine() is None, bench.told) == (has_ended, [Outdated(*ONE)] * has_ended)


@pytest.mark.parametrize("earlier", RETURNING)
def test_an_instance_from_the_disk_ends_when_the_peer_leaves_its_mesh(earlier):
    bench = RegistryBench()
    bench.resume(earlier)
    bench.handle(LEFT)
    assert bench.shown() is None


@pytest.mark.parametrize("ttl", [None, 60])
def test_an_instance_whose_service_runs_here_stays_when_the_peer_leaves_its_mesh(ttl):
    bench = RegistryBench()
    bench.resume(record(ttl=ttl, source="http"))
    if ttl:
        bench.heartbeat()
    else:
        bench.register(source="http")
    bench.handle(LEFT)
    assert bench.mine().stamp == stamp(-100)


def test_a_kept_override_ends_when_the_peer_leaves_its_mesh():
    bench = RegistryBench()
    bench.resume(record(**overridden(-50)))
    bench.handle(LEFT)
    assert bench.register().status == "UP"


@pytest.mark.parametrize("earlier", RETURNING)
def test_no_more_instances_return_than_the_limit_allows(earlier):
    bench = RegistryBench(instances=3)
    bench.register()
    bench.handle(PreviousLife(dict(encoded(earlier, name) for name in "xyz"), 0.0, kept=True))
    assert bench.count("instances_owned") == 3


@pytest.mark.parametrize("earlier", RETURNING)
def test_a_damaged_or_refused_record_does_not_keep_the_others_from_returning(earlier):
    bench, records = RegistryBench(), dict(encoded(earlier, name) for name in "xyz")
    damaged, refused, _ = records
    bench.core.refuses = refused.__eq__
    bench.handle(PreviousLife({**records, damaged: b"damaged"}, 0.0, kept=True))
    assert [name for name in "xyz" if bench.shown(name)] == ["z"]
    assert (bench.count("refused_records"), bench.count("unpublished")) == (1, 1)


def test_a_correction_of_the_clock_moves_all_times_of_this_life_and_none_from_the_disk():
    def history(start):
        bench = RegistryBench()
        bench.resume(record(source="http"))
        bench.run(start)
        bench.register("two", checked=["http"])
        bench.run(1)
        checks = [CheckState("http", "passing")]
        bench.registry.report("orders", "two", "UP", checks=checks, now=bench.now)
        bench.set_status("two", expires=500)
        return bench

    corrected, right = history(0), history(60)
    corrected.handle(TimeCorrected(60))
    assert (corrected.mine(), corrected.mine("two")) == (right.mine(), right.mine("two"))


@pytest.mark.parametrize(
    ("earlier", "address"),
    [
        (record(source="http", address="192.0.2.7"), HOST),
        (record(source="http", address="192.0.2.8"), "192.0.2.8"),
        (record(held_since=1, address="192.0.2.7"), "192.0.2.7"),
    ],
)
def test_instances_at_the_former_address_of_the_host_move_with_it(earlier, address):
    bench = RegistryBench()
    bench.resume(earlier, address="192.0.2.7")
    assert (bench.shown().address, bench.register("two").address) == (address, HOST)


# Old disks


@pytest.mark.parametrize(("age", "days"), [(0.9 * DAY, 0), (1.5 * DAY, 1), (inf, 0)])
def test_an_absence_renews_remote_ops_by_its_whole_days(age, days):
    bench = RegistryBench()
    bench.resume(decision(-1.5 * DAY, "a"), record(source="http"), age=age)
    assert bench.remote_op().written_ms == ms((days - 1.5) * DAY)
    assert bench.mine() is not None


def test_remote_ops_from_the_mesh_are_not_renewed():
    bench = RegistryBench()
    bench.resume(decision(-1.5 * DAY, "a"), age=1.5 * DAY, from_disk=False)
    assert bench.remote_op().written_ms == ms(-1.5 * DAY)


@pytest.mark.parametrize("mesh_ran_on", [False, True])
def test_an_old_disk_gives_back_only_its_removals_if_the_mesh_ran_on(mesh_ran_on):
    bench, age = RegistryBench(joined=False), 3 * DAY
    if mesh_ran_on:
        bench.core.members["c"].epoch = ms(-age)
    records = [encoded(removal(-age, "a"), "two"), encoded(report(-age, "a"), "three")]
    parts = {"me": dict([encoded(record(-age, held_since=1)), *records])}
    bench.registry.permanents.recover(parts, age, bench.now)
    bench.handle(PreviousLife(parts["me"], age, kept=True, copies={}))
    bench.run(1)
    assert (bench.remote_op("two").written_ms, bench.remote_report("three")) == (ms(0), None)
    bench.core.joined = True
    bench.run(0.2)
    assert bool(bench.mine()) == bool(bench.remote_report("three")) == (not mesh_ran_on)
    assert bench.told == [Outdated(*ONE)] * mesh_ran_on
    assert (bench.registry.deadline > 2) == mesh_ran_on
    bench.run(60)
    assert bench.registry.deadline > 100
