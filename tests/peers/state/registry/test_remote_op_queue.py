"""For how long a peer keeps its remote ops, and when it copies those of a departed writer."""

from dataclasses import replace
from itertools import groupby, permutations
from math import inf

import pytest
from virtual.cores import about
from virtual.registry_bench import (
    BORN,
    OUT,
    RegistryBench,
    decision,
    encoded,
    expiry,
    ms,
    overridden,
    record,
    removal,
    report,
    stamp,
)

from gossamer.gossip import MeshLeft, TimeCorrected, TimeStepped
from gossamer.peers.state.registry.entries import Manner, RemoteOpKind

KEPT_FOR, SETTLE = 100, 10
DOWN = replace(OUT, status="DOWN")
OPS = {
    "removal": removal(-40, "a"),
    "override": decision(-40, "a"),
    "clear": decision(-40, "a", None),
    "report": report(-40, "a"),
}
each_op = pytest.mark.parametrize("op", OPS.values(), ids=OPS)


def _bench(**config):
    """Return a bench on which `a` owns the instance."""
    bench = RegistryBench(override_kept_for=KEPT_FOR, **config)
    bench.put("a", record())
    return bench


def _pending(bench):
    return bench.remote_op() or bench.remote_report()


def _lifetime(bench):
    return bench.seconds_until(lambda: not _pending(bench))


def _adopt(bench, op):
    if op.kind is RemoteOpKind.REMOVE:
        bench.withdraw("a", record())
    elif op.kind is RemoteOpKind.REPORT:
        bench.put("a", record(status="DOWN", report_stamp=op.stamp))
    else:
        bench.put("a", record(override=op.override, override_stamp=op.stamp))


# Own remote ops


@each_op
def test_a_remote_op_stays_for_ten_seconds_after_its_adoption(op):
    bench = _bench()
    bench.resume(op)
    bench.run(20)
    _adopt(bench, op)
    bench.run(4)
    bench.put("a", record(), id="other")  # this does not begin the wait again
    assert _lifetime(bench) == SETTLE - 4
    assert bench.count("overrides_waiting") == bench.count("reports_waiting") == 0
    assert bench.registry.deadline == inf


@each_op
def test_an_outdated_record_makes_an_adopted_remote_op_pending_again(op):
    bench = _bench()
    bench.resume(op)
    _adopt(bench, op)
    bench.run(5)
    bench.put("b", record(-110))
    bench.run(20)
    bench.withdraw("b", record())
    assert _lifetime(bench) == SETTLE


def test_a_report_does_not_wait_for_another_service_with_the_id():
    bench = _bench()
    bench.put("b", record(-110, port=81))
    bench.resume(OPS["report"])
    _adopt(bench, OPS["report"])
    assert _lifetime(bench) == SETTLE


@pytest.mark.parametrize(
    ("written_at", "lifetime"), [(0, KEPT_FOR), (-40, KEPT_FOR - 40), (-99, SETTLE), (50, KEPT_FOR)]
)
def test_a_restart_does_not_change_when_a_pending_remote_op_expires(written_at, lifetime):
    bench = _bench()
    bench.run(7)
    bench.resume(replace(OPS["removal"], written_ms=ms(7 + written_at)))
    assert _lifetime(bench) == lifetime


@pytest.mark.parametrize(
    ("events", "lifetime"),
    [
        ((), SETTLE),
        (("leave",), SETTLE),
        (("fail",), KEPT_FOR),
        (("fail", "revive"), SETTLE),
        (("fail", "restart"), SETTLE),
        (("fail", "restart", "fail"), SETTLE),
        (("leave", "forget"), KEPT_FOR),
        (("leave", "drop_part"), KEPT_FOR),
    ],
)
def test_a_removal_stays_while_its_owner_may_return_with_the_record(events, lifetime):
    bench = _bench()
    bench.deregister()
    assert (bench.remote_op().owner, bench.remote_op().owner_epoch) == ("a", BORN)
    bench.withdraw("a", record())
    for event in events:
        getattr(bench, event)("a")
    assert _lifetime(bench) == lifetime


def test_a_removal_without_a_record_ends_when_its_owner_returns():
    bench = _bench()
    bench.withdraw("a", record())
    bench.fail("a")
    bench.resume(OPS["removal"])
    bench.run(20)
    bench.revive("a")
    assert _lifetime(bench) == SETTLE


def test_a_removal_waits_for_a_life_of_its_owner_that_is_not_known_yet():
    bench = _bench()
    bench.withdraw("a", record())
    bench.resume(replace(removal(0, "a"), owner_epoch=BORN + 1))
    assert _lifetime(bench) == KEPT_FOR


def test_the_removal_of_an_own_lease_needs_no_other_peer():
    bench = RegistryBench()
    bench.register(ttl=30)
    bench.deregister()
    assert _lifetime(bench) == SETTLE


def test_a_remote_op_that_replaces_an_adopted_one_has_its_own_time():
    bench = _bench()
    bench.resume(OPS["clear"])
    _adopt(bench, OPS["clear"])
    bench.run(6)
    bench.resume(decision(-30, "me", None), from_disk=False)
    bench.put("a", record(**overridden(-30, None)))
    assert _lifetime(bench) == SETTLE


def test_a_dropped_remote_op_leaves_nothing_behind():
    bench = _bench(overrides=1)
    bench.put("a", record(), id="two")
    bench.resume(OPS["clear"])
    _adopt(bench, OPS["clear"])
    for name in ("two", "one", "two"):
        bench.set_status(name)
        assert bench.remote_op(name) is not None
    bench.handle(MeshLeft(("192.0.2.9", 7940)))
    bench.fail("a")
    bench.run(KEPT_FOR)
    assert (bench.core.part.records, bench.count("overrides_dropped")) == ({}, 3)


@pytest.mark.parametrize(("at", "winner"), [(-50, -40), (-40, -40), (-30, -30)])
def test_of_the_remote_ops_from_disk_and_mesh_the_later_one_stays(at, winner):
    bench = _bench()
    bench.resume(decision(-40, "a"))
    bench.resume(decision(at, "a", DOWN), from_disk=False)
    assert bench.remote_op() == decision(winner, "a", OUT if winner == -40 else DOWN)


def test_leaving_a_mesh_drops_only_the_remote_ops_of_the_earlier_life():
    bench = _bench()
    bench.resume(OPS["override"], OPS["report"])
    bench.set_status()
    bench.handle(MeshLeft(("192.0.2.9", 7940)))
    assert (bench.remote_op().written_ms, bench.remote_report()) == (ms(0), None)
    assert bench.shown().own_status == "UP"


@pytest.mark.parametrize("is_full", [False, True])
def test_a_correction_of_the_clock_moves_only_the_remote_ops_of_this_life(is_full):
    bench = _bench()
    bench.resume(OPS["override"])
    bench.report("DOWN")
    if is_full:
        bench.fill()
    bench.handle(TimeCorrected(-20))
    assert bench.remote_op() == OPS["override"]
    assert bench.remote_report() == report(0 if is_full else -20, "a")


def test_a_step_forward_ends_drains_and_does_not_age_remote_ops():
    bench = _bench()
    bench.report("DOWN")
    bench.deregister(drain=60)
    bench.run(30)
    bench.core.clock.stepped = 7200_000
    bench.handle(TimeStepped(7200, "clocks"))
    assert bench.remote_op().written_ms == bench.remote_report().written_ms == ms(7200)
    assert bench.shown() is None


def test_ending_a_drain_spares_other_instances_and_the_cause():
    bench = _bench()
    bench.put("a", record(), id="two")
    bench.deregister(drain=60, failed=True)
    bench.deregister("two", drain=60)
    for name in ("one", "one", "unknown"):
        bench.registry.end_drain("orders", name, bench.now)
    assert (bench.shown(), bench.shown("two").status) == (None, "OUT_OF_SERVICE")
    assert bench.remote_op().manner.failed
    assert len(bench.core.published) == 3


@pytest.mark.parametrize(("adopted", "dropped"), [("", "y"), ("x", "x")])
def test_a_full_queue_drops_an_adopted_remote_op_or_else_the_oldest(adopted, dropped):
    bench = _bench(overrides=2)
    for name in "xyz":
        bench.put("a", record(), id=name)
    for name in "xyx":
        bench.set_status(name)
    for name in adopted:
        bench.put("a", record(override=OUT, override_stamp=bench.remote_op(name).stamp), id=name)
    assert bench.count("overrides_dropped") == 0
    bench.set_status("z")
    assert [name for name in "xyz" if not bench.remote_op(name)] == [dropped]
    assert bench.count("overrides_dropped") == 1


# Overrides that end, or are replaced


def test_an_expired_override_becomes_a_clear_with_its_stamp():
    bench = _bench()
    bench.set_status(expires=5)
    written = bench.remote_op()
    bench.run(6)
    assert bench.remote_op() == replace(written, kind=RemoteOpKind.CLEAR, override=None)


@pytest.mark.parametrize(
    ("later", "remains"),
    [(DOWN, None), (None, replace(decision(-30, "a", None), written_ms=ms(-40)))],
)
def test_an_override_that_its_owner_has_replaced_cannot_return(later, remains):
    bench = _bench()
    bench.resume(OPS["override"])
    bench.put("a", record(**overridden(-30, later)))
    assert bench.remote_op() == remains


def test_a_deregistration_does_not_turn_an_override_into_a_clear():
    """A peer that got only that update would put the instance into service."""
    bench = _bench()
    bench.resume(OPS["override"])
    bench.put("a", record(**overridden(-40)))
    bench.put("b", removal(-30, "a"))
    assert bench.remote_op() == removal(-30, "a")


@pytest.mark.parametrize("is_cut_short", [False, True])
def test_the_copy_of_a_deregistration_leaves_its_drain_to_its_writer(is_cut_short):
    bench = _bench()
    bench.resume(OPS["override"])
    bench.put("a", record(**overridden(-40)))
    ended = replace(removal(-30, "a"), written_ms=ms(0))
    bench.put("b", replace(ended, tail=Manner(drain_ms=3000 * SETTLE).tail(None)))
    bench.run(2 * SETTLE)
    assert bench.shown().status == "OUT_OF_SERVICE"
    assert bench.remote_op() == OPS["override"]
    if is_cut_short:
        bench.put("b", ended)
    else:
        bench.run(SETTLE + 1)
    assert bench.shown() is None
    assert bench.remote_op() == ended


@pytest.mark.parametrize("adopted", [overridden(-40), {}], ids=["adopted", "pending"])
def test_an_override_stays_ended_at_a_peer_that_missed_the_deregistration_and_the_owner(adopted):
    writer, third = _bench(), _bench()
    writer.resume(OPS["override"])
    writer.put("a", record(**adopted))
    writer.put("b", removal(-30, "a"))
    third.put("b", OPS["override"])
    if update := writer.remote_op():
        third.put("b", update)
    third.withdraw("b", OPS["override"])
    third.fail("a")
    third.run(5)
    third.put("c", record(-20))  # registered again, at a peer that missed both too
    third.run(5)
    assert third.shown().status == "UP"


def test_a_peer_that_hears_only_the_writer_does_not_pass_on_a_cleared_override():
    writer, third = _bench(), _bench()
    writer.resume(OPS["override"])
    writer.put("a", record(**overridden(-30, None)))
    third.put("b", OPS["override"])
    third.put("b", writer.remote_op())
    third.withdraw("b", OPS["override"])
    third.fail("a")
    third.put("c", record())
    third.run(5)
    assert third.shown().status == "UP"
    assert third.remote_op() is None or third.remote_op().override is None


@pytest.mark.parametrize("later", [DOWN, None])
def test_a_third_peer_never_goes_back_in_whatever_order_the_writer_and_the_owner_reach_it(later):
    writer = _bench()
    writer.resume(OPS["override"])
    records = [record(**overridden(-40)), record(**overridden(-30, later))]
    for published in records:
        writer.put("a", published)
    final_status = "UP" if later is None else later.status

    for order in sorted(set(permutations("aabb"))):
        third = _bench()
        updates = {"a": iter(records), "b": iter([OPS["override"], writer.remote_op()])}
        statuses = []
        for sender in order:
            if (update := next(updates[sender])) is None:
                third.withdraw(sender, OPS["override"])
            else:
                third.put(sender, update)
            statuses.append(third.shown().status)
        assert [status for status, _ in groupby(statuses)] == [OUT.status, final_status], order


@pytest.mark.parametrize("later", [DOWN, None])
def test_an_override_for_a_dead_owner_follows_what_a_live_one_publishes(later):
    bench = _bench()
    bench.fail("a")
    bench.resume(OPS["override"])
    bench.put("b", record(-90))
    bench.put("c", decision(-30, "b", later))
    assert bench.remote_op() == OPS["override"]
    bench.put("b", record(-90, **overridden(-30, later)))
    assert bench.remote_op() == replace(decision(-30, "a", later), written_ms=ms(-40))
    bench.handle(MeshLeft(("192.0.2.9", 7940)))
    assert bench.remote_op() is None


def test_an_override_does_not_follow_the_decision_of_a_dead_owner():
    bench = _bench()
    bench.put("b", record(-90, **overridden(-30, DOWN)))
    bench.fail("b")
    bench.resume(OPS["override"])
    assert bench.remote_op() == OPS["override"]


_EXPIRY = expiry(record(-30, ttl=60), -20, "a")
_LACKS, _HAS = record(-10), record(-11, **overridden(-40))


def test_the_reminder_of_an_earlier_removal_does_not_replace_a_pending_override():
    bench = _bench()
    bench.put("b", removal(-50, "a"))
    bench.put("c", _LACKS)
    bench.resume(OPS["override"])
    bench.withdraw("b", removal(-50))
    bench.run(3)
    assert bench.remote_op() == OPS["override"]


@pytest.mark.parametrize("has_heartbeat", [False, True])
def test_the_reminder_of_an_expiry_waits_until_the_owner_has_a_pending_override(has_heartbeat):
    """The owner may continue the lease, and would put the instance into service."""
    bench = RegistryBench()
    bench.put("a", record(ttl=600))
    bench.fail("a")
    bench.put("b", later := record(-50, ttl=600, weight=5))
    bench.withdraw("b", later)
    bench.resume(OPS["override"])
    bench.run(1)
    resumed = {"ttl": 600, "renewed": 0 if has_heartbeat else ms(-5)}
    bench.restart("a", record(**resumed))
    bench.run(3)
    assert bench.remote_op() == OPS["override"]
    bench.put("a", record(**resumed, **overridden(-40)))
    bench.run(3)
    assert bench.remote_op().is_expiry


@pytest.mark.parametrize(
    ("pending", "others", "following", "is_replaced"),
    [
        (OPS["override"], [_LACKS], _EXPIRY, False),
        (OPS["clear"], [_LACKS], _EXPIRY, False),
        (OPS["override"], [], _EXPIRY, True),
        (OPS["override"], [_HAS], _EXPIRY, True),
        (OPS["override"], [_LACKS, _HAS], _EXPIRY, True),
        (OPS["override"], [_LACKS], removal(-30, "a"), True),
        (OPS["override"], [_LACKS], decision(-30, "a", None), True),
        (OPS["removal"], [_LACKS], _EXPIRY, True),
    ],
)
def test_an_expiry_does_not_replace_the_only_copy_of_a_decision(
    pending, others, following, is_replaced
):
    bench = _bench()
    for owner, theirs in zip("bc", others, strict=False):
        bench.put(owner, theirs)
    bench.resume(pending)
    bench.resume(following, from_disk=False)
    assert bench.remote_op() == (following if is_replaced else pending)


# The remote ops of departed writers


@pytest.mark.parametrize(
    ("op", "departure"),
    [
        *((op, "leave") for op in OPS.values()),
        (OPS["override"], "restart"),
        (OPS["report"], "restart"),
    ],
)
def test_a_pending_remote_op_outlives_its_writer_with_its_age(op, departure):
    bench = _bench()
    bench.put("b", op)
    bench.run(10)
    getattr(bench, departure)("b")
    assert bench.registry.awaits_handover("b", bench.now)
    assert bench.seconds_until(lambda: _pending(bench)) == 5
    assert _pending(bench) == op
    assert not bench.registry.awaits_handover("b", bench.now)
    assert len(bench.core.published) == 1
    assert _lifetime(bench) == KEPT_FOR - 40 - 15


@pytest.mark.parametrize("op", [OPS["override"], OPS["report"]])
@pytest.mark.parametrize("case", ["adopted", "expired", "copied", "writer returned"])
def test_a_remote_op_that_needs_no_new_writer_is_not_copied(op, case):
    bench = _bench()
    bench.put("b", replace(op, written_ms=ms(5 - KEPT_FOR)) if case == "expired" else op)
    bench.fail("b")
    if case == "adopted":
        _adopt(bench, op)
    elif case == "copied":
        bench.put("c", op)
    elif case == "writer returned":
        bench.revive("b")
    bench.run(90)
    assert bench.core.published == []


def test_an_earlier_remote_op_of_a_live_writer_is_no_copy():
    bench = _bench()
    bench.put("b", OPS["override"])
    bench.put("c", decision(-50, "a"))
    bench.fail("b")
    bench.run(3)
    bench.put("b", record(), id="late")  # this does not begin the wait again
    assert bench.seconds_until(bench.remote_op) == 2


@pytest.mark.parametrize(("owner", "is_copied"), [("unknown", True), ("me", False), ("a", False)])
def test_a_removal_without_a_record_is_copied_only_for_an_unknown_owner(owner, is_copied):
    bench = _bench()
    bench.withdraw("a", record())
    bench.fail("a")
    bench.put("b", removal(-40, owner))
    bench.leave("b")
    bench.run(6)
    assert bool(bench.remote_op()) == is_copied


@pytest.mark.parametrize("limit", ["part", "queue"])
def test_a_peer_without_room_tries_to_copy_once_a_minute(limit):
    bench = RegistryBench(overrides=1)
    bench.put("a", record())
    bench.put("a", record(), id="two")
    bench.put("b", OPS["removal"])
    if limit == "part":
        bench.fill()
    else:
        bench.deregister("two")
    bench.leave("b")
    bench.run(6)
    bench.make_room()
    bench.withdraw("a", record(), id="two")
    assert bench.seconds_until(bench.remote_op) == 59
    assert bench.count("overrides_dropped") == 0


def test_a_peer_that_is_not_first_in_the_succession_waits_its_turn():
    bench = _bench()
    bench.core.members["c"].epoch = ms(-86400)
    bench.core.own_update = about("me", epoch=ms(0)).encode()
    bench.put("b", OPS["override"])
    bench.fail("b")
    bench.run(6)
    assert bench.remote_op() is None
    assert bench.seconds_until(bench.remote_op) in (1, 3)


def test_a_writer_that_returns_and_departs_again_gets_the_whole_wait():
    bench = _bench()
    bench.put("b", OPS["override"])
    for event in (bench.fail, bench.revive):
        event("b")
        bench.run(2)
    bench.fail("b")
    assert bench.seconds_until(bench.remote_op) == 5


def test_the_wait_for_a_dead_writer_begins_when_its_part_arrives():
    bench = _bench()
    bench.fail("b")
    bench.run(3)
    bench.put("b", OPS["override"])
    assert bench.seconds_until(bench.remote_op) == 5


def test_the_remote_ops_of_an_earlier_life_are_handed_over_once():
    bench = _bench()
    bench.put("b", OPS["override"], OPS["report"])
    bench.restart("b")
    bench.run(6)
    assert (bench.remote_op(), bench.remote_report()) == (OPS["override"], OPS["report"])
    bench.handle(MeshLeft(("192.0.2.9", 7940)))
    assert not bench.registry.awaits_handover("b", bench.now)


def test_a_damaged_remote_op_does_not_keep_others_from_being_copied():
    bench = _bench()
    bench.deliver("b", [(encoded(OPS["removal"], "two")[0], b"damaged")])
    bench.put("b", OPS["removal"])
    bench.leave("b")
    bench.run(6)
    assert bench.remote_op().stamp == stamp(-40)
