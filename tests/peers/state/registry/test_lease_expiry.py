"""When an own lease ends, and which other owners are told of that or of decisions they lack."""

from dataclasses import replace
from math import inf

import pytest
from virtual.registry_bench import (
    HOST,
    ONE,
    OUT,
    RegistryBench,
    decision,
    expiry,
    ms,
    overridden,
    record,
    removal,
    report,
    stamp,
)

from gossamer.gossip import LeasesRenewed, TimeStepped
from gossamer.peers.state.registry import Lapsed
from gossamer.peers.state.registry.entries import RemoteOpKind, with_supplier
from gossamer.peers.state.registry.ownership._leases import mark_of

TTL = 10


def _lease(at=-100, **values):
    return record(at, **{"ttl": TTL, **values})


def _lifetime(bench):
    return bench.seconds_until(lambda: bench.mine() is None)


def _register(*records):
    """Return a bench with a new lease, beside these records of `a` and `b`."""
    bench = RegistryBench()
    bench.register(ttl=TTL)
    for name, theirs in zip("ab", records, strict=False):
        bench.put(name, theirs)
    return bench


@pytest.mark.parametrize(
    ("others", "lifetime", "informed"),
    [
        ([], TTL, None),
        ([_lease()], 2 * TTL, "a"),
        ([_lease(-90), _lease()], 2 * TTL, "a"),
        ([_lease(ttl=20)], TTL, "a"),
        ([_lease(), removal(-50)], TTL, "a"),
        ([_lease(port=81)], TTL, "a"),
        ([_lease(-90), _lease(port=81)], 2 * TTL, "b"),
        ([_lease(port=81, outdated_by="a")], TTL, None),
        ([record(port=81)], TTL, None),
        ([record()], TTL, "a"),
        ([_lease(5)], TTL, None),
    ],
)
def test_a_lease_waits_for_its_standbys_and_then_ends_their_records(others, lifetime, informed):
    bench = _register(*others)
    mine = with_supplier(bench.mine(), "me")
    assert _lifetime(bench) == lifetime
    op = bench.remote_op()
    assert (op and (op.owner, op.expired, op.lapsed_ms)) == (informed and (informed, mine, ms(0)))
    is_standby = others == [_lease(5)]
    assert bench.told.count(Lapsed(*ONE, ttl=TTL)) == (not is_standby)
    assert bench.count("leases_expired") == 1


def test_a_lease_waits_one_ttl_from_the_death_of_its_standby():
    bench = _register(_lease())
    bench.run(3)
    bench.fail("a")
    assert _lifetime(bench) == TTL


def test_an_outdated_lease_waits_for_no_standby():
    bench = _register(_lease(), expiry(_lease(5, port=81), 5))
    assert _lifetime(bench) == TTL


@pytest.mark.parametrize("former", ["dead", "dropped", "back without it"])
def test_a_lease_that_moved_here_ends_on_time_and_tells_an_absent_former_owner(former):
    bench = RegistryBench()
    bench.put("a", _lease())
    bench.fail("a")
    bench.heartbeat()
    if former == "dropped":
        bench.drop_part("a")
    elif former == "back without it":
        bench.restart("a")
    else:
        bench.revive("a")
        bench.run(5)
        bench.fail("a")
    _lifetime(bench)
    assert (bench.now, bool(bench.remote_op())) == (TTL, former != "back without it")


@pytest.mark.parametrize("status", ["UP", "DOWN", "OUT_OF_SERVICE"])
def test_an_expired_lease_leaves_its_status_to_the_owner_that_continues_it(status):
    """That owner hears nothing from this peer, whose record has the only copy."""
    bench = _register()
    bench.run(5)
    if status == "OUT_OF_SERVICE":
        bench.set_status()
    else:
        bench.report(status)
    bench.put("a", _lease(1, registered_ms=ms(0)))
    _lifetime(bench)
    assert (bench.shown().owner, bench.shown().status) == ("a", status)
    assert bool(bench.remote_op() or bench.remote_report()) == (status != "UP")


def test_an_expiry_without_room_for_the_values_still_has_place_and_time():
    bench = RegistryBench()
    bench.put("a", _lease(ttl=20))
    bench.register(ttl=TTL, metadata={"text": "x" * 5000})
    _lifetime(bench)
    assert (bench.remote_op().place, bench.remote_op().lapsed_ms) == ((HOST, 80), ms(0))


def test_a_full_peer_ends_a_lease_without_telling_the_others():
    bench = _register(_lease(ttl=20))
    bench.fill()
    assert (_lifetime(bench), bench.count("unpublished")) == (TTL, 1)


def test_the_expiry_of_a_draining_instance_does_not_replace_its_deregistration():
    bench = _register(_lease(ttl=20))
    bench.deregister(drain=60)
    assert (_lifetime(bench), bench.remote_op().is_expiry, bench.told) == (TTL, False, [])


def test_a_lease_gets_a_little_more_time_while_forwarded_heartbeats_arrive():
    bench = _register()
    bench.run(TTL - 0.5)
    bench.handle(LeasesRenewed("a", (mark_of(("orders", "other")),)))
    assert _lifetime(bench) == 1.5


@pytest.mark.parametrize("how", ["heartbeat", "registration", "forwarded"])
def test_each_sign_of_the_service_renews_its_lease(how):
    bench = _register()
    bench.run(5)
    if how == "forwarded":
        bench.handle(LeasesRenewed("a", (mark_of(ONE),)))
    elif how == "heartbeat":
        bench.heartbeat()
    else:
        bench.register(ttl=TTL)
    assert _lifetime(bench) == TTL


def test_a_registration_without_a_ttl_ends_the_lease():
    bench = _register()
    bench.register()
    assert (bench.count("leases"), bench.registry.deadline) == (0, inf)


def test_the_silence_of_a_service_spans_restarts_steps_of_the_time_and_pauses():
    bench = RegistryBench()
    bench.resume(_lease(), age=3)
    bench.core.clock.stepped = 60_000
    bench.handle(TimeStepped(60, "clocks"))
    assert bench.registry.silence(*ONE, bench.now) == 3
    bench.core.now += 5  # the heartbeat may have waited for the whole pause
    bench.heartbeat()
    assert bench.registry.silence(*ONE, bench.now) == 5


def test_a_former_owner_is_not_told_of_the_expiry_if_the_service_has_moved_back():
    bench = RegistryBench()
    bench.put("a", _lease())
    bench.fail("a")
    bench.heartbeat()
    bench.revive("a")
    bench.put("a", _lease(-50))
    bench.withdraw("a", _lease())
    bench.fail("a")
    _lifetime(bench)
    assert bench.remote_op() is None


@pytest.mark.parametrize(("change", "owner"), [(removal(-50), None), (record(-50, weight=2), "a")])
def test_a_repeat_loses_to_a_change_at_a_peer_whose_time_has_stepped_back(change, owner):
    bench = RegistryBench()
    bench.resume(record(source="http"))
    bench.register(source="http")
    bench.core.clock.is_after_pending_step = lambda time_ms, now: time_ms == ms(-50)
    bench.put("a", change)
    assert (bench.shown() and bench.shown().owner) == owner


def test_a_leaving_peer_publishes_its_last_heartbeats_and_repeats():
    bench = _register()
    for name in ("repeated", "plain"):
        bench.register(name)
    bench.run(3)
    bench.heartbeat()
    bench.register("repeated")
    bench.run(2)
    bench.registry.prepare_leave(bench.now)
    assert (bench.mine().renewed_ms, bench.mine("repeated").accepted_stamp) == (ms(3), stamp(3))
    assert len(bench.core.published) == 5
    bench.heartbeat()
    assert bench.mine().renewed_ms == 0


@pytest.mark.parametrize("ttl", [None, TTL])
@pytest.mark.parametrize(("edited_at", "weight"), [(2, 1), (4, 7)])
def test_a_repeat_keeps_its_order_and_its_lease_across_a_restart(ttl, edited_at, weight):
    bench, restarted = RegistryBench(), RegistryBench()
    for pause in (3, 2):
        bench.register(ttl=ttl, source="http", weight=1)
        bench.run(pause)
    bench.registry.prepare_leave(bench.now)
    restarted.run(5)
    restarted.resume(bench.mine())
    edit = record(edited_at, ttl=ttl, source="http", weight=7)
    restarted.put("a", edit)
    assert restarted.shown().weight == weight
    if ttl:
        restarted.withdraw("a", edit)
        restarted.run(TTL - 2 + 0.5)
        assert restarted.shown() is None


@pytest.mark.parametrize(("edited_at", "weight"), [(2, 1), (4, 7)])
def test_a_repeat_keeps_its_order_if_the_leaving_peer_breaks_a_tie(edited_at, weight):
    bench, restarted = RegistryBench(), RegistryBench()
    for pause in (3, 2):
        bench.register(ttl=TTL, source="http", weight=1)
        bench.run(pause)
    twin = bench.mine()
    bench.registry.prepare_leave(bench.now)
    bench.put("a", twin)
    assert bench.mine().stamp == twin.stamp + 1
    restarted.run(5)
    restarted.resume(bench.mine())
    restarted.put("a", record(edited_at, ttl=TTL, source="http", weight=7))
    assert restarted.shown().weight == weight


def test_a_repeat_from_the_earlier_life_wins_over_an_earlier_removal():
    bench = RegistryBench()
    bench.resume(record(source="http", accepted=(stamp(-100), stamp(-20))))
    bench.put("a", removal(-50))
    assert bench.mine().stamp == stamp(-20)


@pytest.mark.parametrize(
    ("step", "removed_at", "survives"), [(-60, -50, 0), (-60, -70, 1), (60, 30, 0)]
)
def test_a_repeat_moves_only_with_a_step_back_of_the_time(step, removed_at, survives):
    bench = RegistryBench()
    bench.resume(record(source="http"))
    bench.register(source="http")
    bench.core.clock.stepped = step * 1000
    for _ in range(2):
        bench.handle(TimeStepped(step, "clocks"))
    bench.put("a", removal(removed_at))
    assert bool(bench.mine()) == survives


# Reminders


def _reminder(bench):
    """Return the remote op that this peer writes after its share of two seconds, or None."""
    delay = bench.seconds_until(lambda: bench.remote_op() or bench.remote_report(), 5)
    assert delay == inf or 0 < delay < 2
    return bench.remote_op() or bench.remote_report()


def _after(*items):
    """Return a bench that has seen these items of `b` come and go."""
    bench = RegistryBench()
    bench.register("two")
    bench.put("b", *items)
    for item in items:
        bench.withdraw("b", item)
    bench.run(3)
    return bench


@pytest.mark.parametrize(("at", "is_reminded"), [(-100, True), (-10, False)])
def test_an_owner_that_missed_a_removal_gets_it_again(at, is_reminded):
    bench = _after(removal(-50, "a"))
    bench.put("a", record(at))
    op = _reminder(bench)
    expected = ("a", stamp(-50), False) if is_reminded else None
    assert (op and (op.owner, op.stamp, op.is_expiry)) == expected


def test_further_changes_do_not_delay_a_reminder():
    delays = []
    for is_busy in (False, True):
        bench = _after(removal(-50, "a"))
        bench.put("a", record())
        bench.run(0.01)
        if is_busy:
            bench.put("a", record(weight=2))
        delays.append(bench.seconds_until(bench.remote_op))
    assert delays[0] == delays[1] < 2


@pytest.mark.parametrize("lacks", ["values", "override"])
def test_a_dead_owner_gets_no_reminder(lacks):
    bench = _after(_lease(-50, weight=2)) if lacks == "values" else RegistryBench()
    if lacks == "override":
        bench.put("a", _lease(**overridden(-50)))
        bench.restart("a")
    bench.put("a", _lease())
    bench.fail("a")
    assert _reminder(bench) is None


def test_an_override_of_an_earlier_life_is_not_sent_to_another_owner():
    bench = RegistryBench()
    bench.put("a", record(**overridden(-50)))
    bench.restart("a")
    bench.put("b", record(1))
    assert _reminder(bench) is None


def test_an_owner_takes_the_override_of_a_lease_that_ended_elsewhere_at_once():
    bench = _after(_lease(**overridden(-50)))
    bench.resume(_lease(-90, registered_ms=ms(-100)))
    assert bench.seconds_until(lambda: bench.mine().override) == 0


def test_no_reminder_is_written_if_another_peer_was_first():
    bench = _after(removal(-50, "a"))
    bench.put("a", record())
    bench.put("c", removal(-50, "a"))
    assert _reminder(bench) is None


def _with_two_reminders():
    """Return a bench with room for one reminder: `c` has it, and `a` needs another."""
    bench = RegistryBench(overrides=1)
    for name, owner in (("one", "c"), ("two", "a")):
        bench.put("b", removal(-50, owner), id=name)
        bench.withdraw("b", removal(-50, owner), id=name)
    bench.put("c", record())
    assert _reminder(bench)
    bench.put("a", record(), id="two")
    return bench


@pytest.mark.parametrize(("absent", "dropped"), [("", 0), ("a", 0), ("ac", 0), ("c", 1)])
def test_only_a_live_owners_reminder_displaces_only_an_absent_ones(absent, dropped):
    bench = _with_two_reminders()
    for name in absent:
        bench.fail(name)
    bench.run(60)
    assert (bool(bench.remote_op("two")), bench.count("overrides_dropped")) == (dropped, dropped)


def test_a_reminder_for_an_absent_owner_waits_without_a_timer():
    bench = _with_two_reminders()
    bench.fail("a")
    bench.run(60)
    assert bench.registry.deadline > bench.now + 1


def test_a_reminder_replaces_the_remote_op_for_its_instance_in_a_full_queue():
    bench = RegistryBench(overrides=1)
    bench.put("a", record())
    bench.set_status()
    bench.put("b", removal(-50, "a"))
    bench.withdraw("b", removal(-50, "a"))
    assert bench.seconds_until(lambda: bench.remote_op().kind is RemoteOpKind.REMOVE) < 2


def test_a_reminder_for_a_live_owner_takes_the_next_room():
    bench = _with_two_reminders()
    bench.run(60)
    bench.withdraw("c", record())
    assert bench.seconds_until(lambda: bench.remote_op("two")) <= 0.5


def test_a_full_peer_counts_the_reminder_that_it_cannot_write():
    bench = _after(removal(-50, "a"))
    bench.fill()
    bench.put("a", record())
    assert (_reminder(bench), bench.count("unpublished")) == (None, 1)


def test_an_owner_that_resumed_an_ended_lease_is_told_that_it_expired():
    bench = _after(_lease())
    bench.restart("a", _lease(-110, renewed=ms(0)))
    op = _reminder(bench)
    assert (op.owner, op.stamp, op.is_expiry) == ("a", stamp(-110) + 1, True)


@pytest.mark.parametrize("seems_dead", [False, True])
@pytest.mark.parametrize("values", [{}, {"weight": 2}], ids=["same values", "other values"])
def test_a_restarted_owner_with_heartbeats_outlives_the_expiry_of_a_later_registration(
    values, seems_dead
):
    observer, owner = _after(_lease(-50, **values)), RegistryBench()
    owner.resume(_lease())
    owner.run(observer.now)
    owner.heartbeat()
    observer.restart("a", owner.mine())
    if seems_dead:
        observer.fail("a")
    expired = _reminder(observer)
    owner.run(observer.now - owner.now)
    owner.put("b", replace(expired, owner="me"))
    assert owner.shown()
    assert owner.mine().has_same_values(_lease(**values))
    if seems_dead:
        observer.revive("a")
    observer.put("a", owner.mine())
    assert observer.shown()


@pytest.mark.parametrize(
    ("last", "other", "is_sent"),
    [
        (_lease(-50, weight=2), None, True),
        (_lease(-50), None, False),
        (_lease(-50, weight=2, port=81), None, False),
        (_lease(-50, metadata=(("text", "x" * 5000),)), None, False),
        (_lease(-50, weight=2), _lease(-40, port=81), False),
        (_lease(-50, weight=2), removal(-40, port=81), False),
    ],
)
def test_a_live_owner_gets_the_later_values_of_a_lease_that_ended_elsewhere(last, other, is_sent):
    bench = _after(last)
    if other:
        bench.put("c", other)
    if other == removal(-40, port=81):
        bench.withdraw("c", other)
    bench.put("a", _lease())
    op = _reminder(bench)
    assert (op and (op.owner, op.expired)) == (("a", with_supplier(last, "b")) if is_sent else None)


@pytest.mark.parametrize(
    ("last", "kind"),
    [
        (_lease(**overridden(-50)), RemoteOpKind.STATUS),
        (_lease(status="DOWN", report_stamp=stamp(-50)), RemoteOpKind.REPORT),
    ],
)
def test_the_live_owner_gets_the_decisions_of_a_lease_that_ended_elsewhere(last, kind):
    bench = _after(last)
    bench.put("a", _lease())
    bench.put("c", _lease(-90))
    bench.fail("c")
    op = _reminder(bench)
    assert (op.kind, op.owner, op.stamp) == (kind, "a", stamp(-50))


@pytest.mark.parametrize(
    ("ttl", "returned", "is_sent"),
    [
        (None, record(1), True),
        (None, record(1, **overridden(-50)), False),
        (None, record(1, **overridden(1, None)), False),
        (TTL, _lease(), True),
        (TTL, _lease(1), False),
    ],
)
def test_an_owner_that_lost_an_override_in_a_restart_gets_it_again(ttl, returned, is_sent):
    bench = RegistryBench()
    bench.put("a", record(ttl=ttl, **overridden(-50)))
    bench.run(1)
    bench.restart("a")
    bench.put("a", returned)
    op = _reminder(bench)
    assert (op and (op.owner, op.stamp, op.override)) == (
        ("a", stamp(-50), OUT) if is_sent else None
    )


def test_a_repeated_report_is_published_at_once_when_an_earlier_one_arrives():
    bench = RegistryBench()
    bench.put("a", record())
    bench.report("UP")
    bench.put("b", report(-10, "a"), decision(-10, "a"))
    assert bench.seconds_until(bench.remote_report) == 0
    assert (bench.remote_report(), bench.remote_op()) == (report(0, "a", "UP"), None)
