"""What each call publishes, depending on the records that other peers have of the instance."""

import pytest
from virtual.registry_bench import (
    HOST,
    ONE,
    OUT,
    RegistryBench,
    decision,
    ms,
    overridden,
    record,
    removal,
    report,
    stamp,
)

from gossamer.gossip import RenewalsHeard
from gossamer.peers.model import RECORD_BYTES, BadInput, CheckState, NotFound, TooLarge, Unavailable
from gossamer.peers.state.records import ANY_PEER, NoopKind, decode_record
from gossamer.peers.state.registry.ownership._leases import mark_of

PERMANENT = {"held_since": ms(-100)}
OWN_STANDBY = {"ttl": 60, "outdated_by": "me", "is_standby": True}


def _check(status, name="http"):
    return CheckState(name, status, f"{name} is {status}", ms(-50) / 1000)


def _with(*, limit=10, **records):
    """Return a bench with these records by owner; that of `me` is from the disk."""
    bench = RegistryBench(instances=limit)
    for owner, theirs in records.items():
        if owner == "me":
            bench.resume(theirs)
        else:
            bench.put(owner, theirs)
    return bench


def _checked(status, result, **values):
    """Return a bench on which `a` runs a check of the instance."""
    return _with(a=record(status=status, output="earlier", checks=[_check(result)], **values))


# Registrations


@pytest.mark.parametrize("known", [record(100), decision(100, "a"), removal(100, "a")])
def test_a_call_wins_over_all_known_changes_even_if_they_are_from_the_future(known):
    bench = _with(a=known)
    if known == removal(100, "a"):
        bench.withdraw("a", known)
    bench.register(weight=2)
    assert bench.mine().stamp > stamp(100)


@pytest.mark.parametrize(("port", "registered_at"), [(80, -100), (81, 0)])
def test_only_the_same_service_keeps_its_time_of_registration(port, registered_at):
    bench = _with(a=record())
    bench.register(port=port, weight=2)
    assert bench.mine().registered_ms == ms(registered_at)


def test_an_override_that_ended_with_a_deregistration_does_not_return():
    bench = _with(a=removal(-40))
    bench.withdraw("a", removal(-40))
    bench.register()
    bench.put("b", decision(-50))
    assert bench.shown().status == "UP"


@pytest.mark.parametrize("is_remote_op", [False, True])
@pytest.mark.parametrize(("overridden_at", "has_ended"), [(-1, True), (1, False)])
@pytest.mark.parametrize("remover", ["me", "b"])
def test_a_deregistration_ends_an_earlier_override_that_arrives_with_a_later_registration(
    remover, overridden_at, has_ended, is_remote_op
):
    """Behind a partition, the service has registered again and kept its override."""
    bench = RegistryBench()
    if remover == "me":
        bench.register()
        bench.deregister()
    else:
        bench.put("b", removal(0, "b"))
        bench.withdraw("b", removal(0, "b"))
    bench.run(5)
    if is_remote_op:
        bench.put("c", decision(overridden_at, "a"))
    bench.put("a", record(2, **({} if is_remote_op else overridden(overridden_at))))
    assert bench.shown().override == (None if has_ended else OUT)
    bench.run(2)
    op = bench.remote_op()
    assert (op and (op.owner, op.override)) == (("a", None) if has_ended else None)


def test_a_kept_override_loses_to_a_later_decision():
    bench = RegistryBench()
    bench.resume(record(**overridden(-50)))
    bench.put("a", decision(-40, "b", None))
    assert bench.register().status == "UP"


@pytest.mark.parametrize(
    ("records", "ended"),
    [
        ({"a": record(**PERMANENT)}, [None]),
        ({"a": record(port=81, **PERMANENT)}, []),
        ({"me": record(port=81, **PERMANENT)}, [None]),
        ({"a": record(**PERMANENT), "b": record(-110, port=81, **PERMANENT)}, [None]),
        ({"a": record(**PERMANENT), "b": record(-110)}, [None]),
        ({"a": record(**PERMANENT), "b": record(-110, port=81)}, [(HOST, 80)]),
        ({"a": record(port=81, **PERMANENT), "b": record(-110)}, []),
        ({"a": record(**PERMANENT), "b": removal(-50, ANY_PEER)}, []),
    ],
)
def test_an_ordinary_registration_ends_the_permanent_copies_of_its_service(records, ended):
    bench = _with(**records)
    assert bench.register().owner == "me"
    removals = [(op.owner, op.place) for op in [bench.remote_op()] if op]
    assert removals == [(ANY_PEER, place) for place in ended]


def test_an_override_survives_the_removal_of_replaced_permanent_copies():
    bench = _with(a=record(**PERMANENT, **overridden(-50)))
    assert bench.register().status == OUT.status


def test_a_permanent_registration_needs_no_removal_of_earlier_copies():
    bench = _with(a=record(**PERMANENT))
    bench.register(permanent=True, weight=2, portable_checks="[]")
    assert (bench.remote_op(), bench.mine().portable_checks) == (None, "[]")


def test_a_full_peer_refuses_only_further_instances():
    bench = _with(limit=1)
    bench.register()
    with pytest.raises(Unavailable, match=r"registry\.instances"):
        bench.register("two")
    assert bench.register(weight=2).weight == 2


# Repeated registrations


@pytest.mark.parametrize("ttl", [None, 60])
def test_a_repeat_at_another_peer_leaves_a_standby_with_the_shown_status(ttl):
    bench = _with(a=record(ttl=ttl, status="DOWN"), b=report(-50, "a", "UP"))
    for _ in range(2):
        assert bench.register(ttl=ttl).owner == "a"
    mine = bench.mine()
    assert (mine.stamp, mine.status, mine.report_stamp) == (stamp(-100) - 1, "UP", stamp(-50))
    assert (len(bench.core.published), bench.core.forwarded) == (1, ["a", "a"] if ttl else [])
    bench.put("c", removal(-10))
    assert bench.shown().owner == "me"


def test_a_repeat_of_a_permanent_instance_leaves_a_younger_copy():
    bench = _with(a=record(held_since=ms(5), status="DOWN"), b=report(-50, "a", "UP"))
    for _ in range(2):
        assert bench.register(permanent=True).owner == "a"
        bench.run(20)
    mine = bench.mine()
    assert (mine.stamp, mine.status, len(bench.core.published)) == (stamp(-100), "UP", 1)
    assert mine.held_since == ms(5) + 1


def test_a_repeat_replaces_this_peers_copy_of_an_earlier_permanent_registration():
    bench = _with(me=record(-110, port=81, **PERMANENT), a=record(**PERMANENT))
    bench.register(permanent=True)
    assert (bench.mine().stamp, bench.mine().held_since) == (stamp(-100), ms(0))


def test_a_repeat_replaces_this_peers_record_of_another_address():
    bench = _with(me=record(-110, port=81, source="http"), a=record())
    bench.set_status()
    assert bench.register().owner == "a"
    assert (bench.mine().port, bench.mine().override.status) == (80, OUT.status)


def test_a_repeat_takes_the_instance_from_an_owner_that_is_gone():
    bench = _with(a=record(ttl=60))
    bench.fail("a")
    assert (bench.register(ttl=60).owner, bench.mine().stamp) == ("me", stamp(0))


def test_a_full_peer_accepts_a_repeat_only_as_a_heartbeat():
    bench = _with(limit=1, a=record(ttl=60))
    bench.put("a", record(), id="two")
    bench.register("own")
    assert (bench.register(ttl=60).owner, bench.mine(), bench.core.forwarded) == ("a", None, ["a"])
    with pytest.raises(Unavailable):
        bench.register("two")


@pytest.mark.parametrize("editor", ["me", "b"])
def test_a_registration_with_the_values_of_an_edit_does_not_end_with_that_edit(editor):
    bench = _with(a=record(), **{editor: record(-50, weight=2, lives_with="a")})
    bench.register(weight=2)
    assert (bench.mine().stamp, bench.mine().lives_with) == (stamp(0), "")


def test_a_registration_with_another_status_is_no_repeat():
    assert _with(a=record()).register(status="DOWN").status == "DOWN"


def test_the_limit_does_not_stop_a_standby_from_repeating_or_taking_over():
    bench = _with(limit=1, me=record(-110, ttl=60), a=record(ttl=60))
    bench.register(ttl=60)
    assert bench.seconds_until(lambda: bench.shown().owner == "me") < 60
    assert bench.mine().stamp == stamp(0)


def test_the_standby_of_a_repeat_has_a_report_that_only_this_peer_knows():
    bench = _with(a=record())
    bench.report("UP")
    bench.put("b", report(-10, "a"))
    bench.register()
    assert {decode_record(value).status for value in bench.core.published} == {"UP"}


def test_a_registration_replaces_this_peers_edit_of_an_instance_that_was_registered_since():
    bench = _with(a=record())
    bench.edit(weight=2)
    bench.put("b", record(10, weight=2))
    bench.run(20)
    bench.register(weight=2)
    assert bench.mine().lives_with == ""


def test_a_registration_with_other_checks_is_no_repeat():
    bench = _checked("UP", "passing")
    assert bench.register(checked=["tcp"]).owner == "me"


# Edits


@pytest.mark.parametrize("ttl", [None, 60])
def test_an_edit_without_a_change_publishes_nothing_and_wins_over_an_earlier_report(ttl):
    bench = _with(a=record(ttl=ttl))
    bench.edit()
    assert bench.core.published == bench.core.forwarded == []
    bench.put("b", report(-10, "a"))
    assert bench.shown().status == "UP"


@pytest.mark.parametrize(
    ("values", "remaining"), [({"weight": 2}, 40), ({"port": 81}, 40), ({"ttl": 30}, 30)]
)
def test_an_edit_renews_a_lease_only_with_another_ttl(values, remaining):
    bench = RegistryBench()
    bench.register(ttl=60)
    bench.run(20)
    bench.edit(**values)
    assert bench.seconds_until(lambda: bench.shown() is None) == remaining
    assert bench.told[-1].was_edited == (remaining == 40)


@pytest.mark.parametrize(("values", "remaining"), [({"weight": 2}, 0), ({"port": 81}, 60)])
def test_the_edit_of_another_owners_lease_ends_with_it_unless_it_moves(values, remaining):
    bench = _with(a=record(ttl=60))
    bench.edit(**values)
    bench.withdraw("a", record())
    assert bench.seconds_until(lambda: bench.mine() is None) == remaining


@pytest.mark.parametrize("theirs", [record(ttl=60, outdated_by="a"), record(-50, lives_with="b")])
def test_an_edit_without_a_change_replaces_no_outdated_lease_and_no_edit(theirs):
    bench = _with(b=record(-110), a=theirs)
    bench.edit()
    assert bench.core.published == []


def test_an_edit_does_not_use_the_lease_of_another_own_service():
    bench = _with(me=record(-110, ttl=5, port=82), a=record(ttl=60))
    bench.edit(port=81)
    assert bench.seconds_until(lambda: bench.mine() is None) == 60


def test_an_edit_of_the_address_keeps_the_age_and_the_foreign_data():
    bench = _with(a=record(foreign="data"))
    bench.edit(port=81)
    assert (bench.mine().registered_ms, bench.mine().foreign) == (ms(-100), "data")


def test_an_edit_does_not_make_an_outdated_lease_current():
    bench = _with(a=record(ttl=60, outdated_by="a"))
    bench.edit(weight=2)
    assert bench.mine().standing_at("me")


@pytest.mark.parametrize(
    ("records", "values", "lives_with"),
    [
        ({"a": record()}, {}, "a"),
        ({"a": record(), "b": record(-50, weight=3, lives_with="a")}, {}, "a"),
        ({"a": record(), "me": record(-50, weight=3, lives_with="a")}, {}, "a"),
        ({"a": record(), "me": record(-110, source="http")}, {}, ""),
        ({"a": record(), "me": record(-110, source="http", port=81)}, {}, "a"),
        ({"me": record(source="http"), "b": record(-50, port=81, lives_with="me")}, {}, ""),
        ({"a": record()}, {"ttl": 60}, ""),
        ({"a": record(ttl=60)}, {"ttl": None}, ""),
        ({"a": record()}, {"permanent": True}, ""),
        ({"a": record(**PERMANENT)}, {"permanent": False}, ""),
    ],
)
def test_an_edit_ends_with_the_process_that_registered_the_instance(records, values, lives_with):
    bench = _with(**records)
    bench.edit(weight=2, **values)
    assert bench.mine().lives_with == lives_with


@pytest.mark.parametrize(
    ("earlier", "values", "survives"),
    [
        (record(source="http"), {}, False),
        (record(source="http"), {"ttl": 60}, True),
        (record(source="http"), {"permanent": True}, True),
        (record(ttl=60), {"ttl": None}, True),
        (record(**PERMANENT), {"permanent": False}, True),
    ],
)
def test_an_edit_at_the_owner_is_no_registration_that_outlives_a_removal(earlier, values, survives):
    bench = _with(me=earlier)
    bench.edit(weight=2, **values)
    bench.put("a", removal(-10))
    assert bool(bench.shown()) == survives


@pytest.mark.parametrize(
    ("values", "is_permanent"), [({}, True), ({"ttl": 60}, False), ({"permanent": False}, False)]
)
def test_an_edit_keeps_what_it_cannot_state(values, is_permanent):
    bench = _with(a=record(foreign="data", guest=True, **PERMANENT))
    bench.edit(weight=2, **values)
    mine = bench.mine()
    assert (mine.foreign, mine.guest, mine.permanent) == ("data", True, is_permanent)


def test_an_edit_may_replace_foreign_data():
    bench = _with(a=record(foreign="data"))
    bench.edit(foreign="other")
    assert bench.mine().foreign == "other"


def test_an_edit_cannot_make_an_instance_with_checks_permanent():
    with pytest.raises(BadInput, match="register it again"):
        _checked("UP", "passing").edit(permanent=True)


@pytest.mark.parametrize(
    ("resolved_by", "call", "values", "ip", "is_given"),
    [
        ("a", "register", {}, "192.0.2.5", False),
        ("a", "register", {"ip": "192.0.2.6"}, "192.0.2.6", True),
        ("a", "edit", {"address": "other.example"}, None, False),
        ("", "register", {}, None, False),
        ("", "edit", {}, "192.0.2.5", True),
        ("a", "heartbeat", {}, "192.0.2.5", False),
        ("", "heartbeat", {}, "192.0.2.5", True),
    ],
)
def test_a_new_owner_looks_up_a_host_name_unless_the_service_gave_its_ip(
    resolved_by, call, values, ip, is_given
):
    bench = _with(a=record(ttl=60, address="db.example", ip="192.0.2.5", resolved_by=resolved_by))
    if call == "heartbeat":
        bench.fail("a")
        bench.heartbeat()
    else:
        getattr(bench, call)(**{"ttl": 60, "weight": 2, "address": "db.example", **values})
    assert (bench.shown().owner, bench.mine().ip_at("me")) == ("me", ip)
    assert bool(bench.mine().given_ip) == is_given == (not list(bench.registry.host_names))


def test_an_edit_is_refused_if_what_it_keeps_makes_the_instance_too_large():
    metadata = {f"key{number}": "x" * 4000 for number in range(RECORD_BYTES // 4010)}
    bench = _with(a=record(foreign="x" * 2000))
    with pytest.raises(TooLarge, match="the limit is"):
        bench.edit(metadata={**metadata, "rest": "x" * (RECORD_BYTES % 4010 - 1000)})


# Health checks


@pytest.mark.parametrize(
    ("status", "result", "claimed", "expected"),
    [
        ("DOWN", "critical", "UP", ("DOWN", "http is critical")),
        ("STARTING", "critical", "UP", ("STARTING", "http is critical")),
        ("OUT_OF_SERVICE", "critical", "UP", ("DOWN", "http is critical")),
        ("DOWN", "starting", "UP", ("DOWN", "earlier")),
        ("STARTING", "starting", "UP", ("UP", "")),
        ("DOWN", "passing", "UP", ("UP", "")),
        ("UP", "critical", "UP", ("UP", "")),
        ("DOWN", "critical", "OUT_OF_SERVICE", ("OUT_OF_SERVICE", "")),
    ],
)
def test_no_call_claims_up_against_the_checks(status, result, claimed, expected):
    for call in ("report", "edit", "register"):
        bench = _checked(status, result)
        options = {} if call == "report" else {"weight": 2}
        shown = getattr(bench, call)(status=claimed, **options)
        assert (shown.own_status, shown.output) == expected, call


@pytest.mark.parametrize(
    ("port", "is_alive", "status"), [(80, 1, "DOWN"), (81, 1, "UP"), (80, 0, "UP")]
)
def test_only_the_checks_that_live_owners_run_for_the_same_service_count(port, is_alive, status):
    bench = _with(b=record(-110, port=port, checks=[_check("critical")]), a=record(status="DOWN"))
    if not is_alive:
        bench.fail("b")
    assert bench.report("UP").status == status


@pytest.mark.parametrize(
    ("call", "status"), [("register", "UP"), ("edit", "DOWN"), ("report", "DOWN")]
)
def test_only_a_registration_replaces_the_checks_that_run_here(call, status):
    bench = _with(me=record(source="http", status="DOWN", checks=[_check("critical")]))
    assert getattr(bench, call)(status="UP").status == status


@pytest.mark.parametrize(
    ("status", "results", "values", "expected"),
    [
        ("UP", ("passing", "passing"), {}, ("UP", "earlier")),
        ("DOWN", ("critical", "passing"), {}, ("DOWN", "earlier")),
        ("DOWN", ("passing", "passing"), {}, ("DOWN", "earlier")),
        ("DOWN", ("warning", "critical"), {}, ("UP", "")),
        ("DOWN", ("warning", "critical"), {"checked": ["http", "new"]}, ("DOWN", "earlier")),
        ("DOWN", ("critical", "passing"), {"status": "UP"}, ("DOWN", "http is critical")),
        ("DOWN", ("critical", "passing"), {"checked": ["http", "dropped"]}, ("DOWN", "earlier")),
        ("UP", ("passing", "passing"), {"status": "DOWN"}, ("DOWN", "")),
        ("OUT_OF_SERVICE", ("passing", "passing"), {}, ("STARTING", "")),
    ],
)
def test_a_service_that_registers_again_keeps_the_results_of_its_checks(
    status, results, values, expected
):
    checks = list(map(_check, results, ("http", "dropped")))
    bench = _with(me=record(source="http", status=status, output="earlier", checks=checks))
    shown = bench.register(**{"checked": ["http"], **values})
    assert (shown.own_status, shown.output, shown.checks[0]) == (*expected, checks[0])


@pytest.mark.parametrize(
    ("owner", "values", "keeps_results"),
    [("me", {"weight": 2}, True), ("a", {"weight": 2}, False), ("a", {"status": "DOWN"}, False)],
)
def test_an_edit_has_check_results_only_where_the_checks_run(owner, values, keeps_results):
    bench = _with(**{owner: record(source="http", checks=[_check("passing")])})
    bench.edit(**values)
    assert bench.mine().checks == (_check("passing"),) * keeps_results


@pytest.mark.parametrize(("owner", "trial"), [("a", ()), ("me", ()), ("me", (7,))])
def test_an_edit_of_a_permanent_instance_takes_its_checks_along(owner, trial):
    theirs = record(checks=[_check("passing")], portable_checks="[]", trial=trial, **PERMANENT)
    bench = _with(**{owner: theirs})
    bench.edit(weight=2)
    assert (bench.mine().checks, bench.mine().portable_checks) == (theirs.checks, "[]")
    assert bench.registry.permanents.is_on_trial(ONE) == (owner == "a" or bool(trial))


# Reports and overrides


@pytest.mark.parametrize(
    ("theirs", "status", "checks", "is_sent"),
    [
        ((), "DOWN", None, True),
        ((), "DOWN", [_check("critical")], True),
        ((), "UP", [_check("passing")], False),
        ([_check("passing")], "DOWN", None, True),
        ([_check("passing")], "DOWN", [_check("critical")], False),
    ],
)
def test_a_standby_sends_its_check_results_only_to_an_owner_without_checks(
    theirs, status, checks, is_sent
):
    bench = _with(me=record(-110, source="http"), a=record(checks=theirs))
    bench.report(status, checks=checks)
    assert bench.remote_report() == (report(0, "a") if is_sent else None)


def test_unchanged_check_results_are_not_published_again():
    bench = _with(me=record(source="http"))
    for _ in range(2):
        bench.run(1)
        bench.report("UP", checks=[_check("passing")])
    assert (len(bench.core.published), bench.mine().report_stamp) == (2, stamp(-100))


def test_a_standby_sends_an_override_to_the_owner():
    bench = _with(me=record(-110, source="http"), a=record())
    bench.set_status()
    assert bench.remote_op().owner == "a"


def test_an_owner_clears_an_override_in_its_record():
    bench = _with(me=record(source="http", **overridden(-50)))
    bench.registry.clear_status(*ONE, now=bench.now)
    assert (bench.mine().override, bench.mine().override_stamp) == (None, stamp(0))


def test_a_clear_without_an_override_is_published_only_when_an_earlier_override_arrives():
    bench = _with(a=record())
    bench.registry.clear_status(*ONE, now=bench.now)
    assert bench.core.published == []
    bench.put("b", decision(-10, "a"))
    assert bench.seconds_until(bench.remote_op) == 0
    assert bench.remote_op() == decision(0, "a", None)


# Deregistrations


@pytest.mark.parametrize(
    ("records", "dead", "adopter"),
    [
        ({"me": record(source="http")}, "", None),
        ({"me": record(ttl=60)}, "", "me"),
        ({"me": record(**PERMANENT)}, "", ANY_PEER),
        ({"me": record(source="http"), "a": decision(-50)}, "", "me"),
        ({"me": record(source="http"), "a": record(-110)}, "", "a"),
        ({"a": record(-90), "b": record()}, "", "a"),
        ({"a": record(-90), "b": record()}, "b", "b"),
        ({"a": record(), "b": removal(-110, ANY_PEER), "c": decision(-50, "a")}, "", ANY_PEER),
    ],
)
def test_a_removal_waits_for_the_owner_that_may_learn_of_it_last(records, dead, adopter):
    bench = _with(**records)
    for name in dead:
        bench.fail(name)
    bench.deregister()
    op = bench.remote_op()
    assert (op and op.owner) == adopter
    assert (bench.shown(), bench.mine(), bench.told) == (None, None, [])
    assert (ONE in bench.registry.noops.known[NoopKind.REMOVE]) == (adopter is None)


@pytest.mark.parametrize("options", [{"failed": True}, {"drain": 5}])
def test_a_failure_or_a_drain_is_always_published(options):
    bench = _with(me=record(source="http"))
    bench.deregister(**options)
    assert any(bench.remote_op().manner)


def test_a_deregistration_with_a_stamp_is_not_remembered_for_other_peers():
    bench = _with(me=record(source="http"))
    bench.deregister(owner="me", stamp=bench.shown().stamp)
    assert ONE not in bench.registry.noops.known[NoopKind.REMOVE]


def test_a_service_drains_although_an_absent_owner_has_another_with_its_id():
    bench = _with(me=record(source="http"), a=record(-110, port=81))
    bench.fail("a")
    assert bench.deregister(owner="me", drain=5).status == "OUT_OF_SERVICE"


def test_a_local_deregistration_ends_earlier_records_that_arrive_later_and_no_others():
    bench = _with(me=record(100, source="http"))
    bench.deregister()
    bench.put("a", record(-10))
    assert bench.shown() is None
    bench.put("b", record(10))
    assert bench.shown().owner == "b"


@pytest.mark.parametrize(("is_repeated", "survivor"), [(False, -50), (True, 5)])
def test_a_deregistration_with_a_stamp_spares_registrations_that_it_has_not_seen(
    is_repeated, survivor
):
    bench = _with(me=record(ttl=60))
    if is_repeated:
        bench.register(ttl=60)
    bench.run(10)
    bench.deregister(owner="me", stamp=bench.shown().stamp)
    bench.put("a", record(survivor - 50, ttl=60))
    assert bench.shown() is None
    bench.put("b", record(survivor, ttl=60))
    assert bench.shown().owner == "b"


@pytest.mark.parametrize(
    ("records", "owner", "options", "adopter"),
    [
        ({"me": record(source="http")}, "me", {}, None),
        ({"me": record(source="http")}, "me", {"failed": True}, "me"),
        ({"me": record(source="http")}, "me", {"drain": 5}, "me"),
        ({"me": record(**PERMANENT)}, "me", {}, ANY_PEER),
        ({"me": record(**OWN_STANDBY)}, "me", {}, "me"),
        ({"me": record(source="http"), "a": record(-110)}, "me", {}, "a"),
        ({"a": record()}, "a", {}, "a"),
    ],
)
def test_a_deregistration_for_one_owner_spares_another_service_with_the_id(
    records, owner, options, adopter
):
    bench = _with(c=record(-10, port=81), **records)
    bench.deregister(owner=owner, **options)
    op = bench.remote_op()
    assert (op and (op.owner, op.place)) == (adopter and (adopter, (HOST, 80)))
    bench.put("b", record(-5))
    assert (bench.shown().owner, bench.mine()) == ("c", None)


def test_a_deregistration_for_another_owner_spares_this_peers_service():
    bench = _with(me=record(-110, port=81, source="http"), a=record())
    bench.deregister(owner="a")
    assert bench.shown().owner == "me"


@pytest.mark.parametrize("theirs", [record(-110, port=81, **PERMANENT), record(-110)])
def test_a_deregistration_for_one_owner_ends_all_copies_of_its_service(theirs):
    bench = _with(a=record(**PERMANENT), b=theirs)
    bench.deregister(owner="a")
    assert (bench.shown(), bench.remote_op().place) == (None, None)


# Takeovers


def test_a_lease_with_checks_is_not_taken_over():
    bench = _with(a=record(ttl=60, checks=[_check("passing")]))
    bench.fail("a")
    with pytest.raises(NotFound, match="register it again"):
        bench.heartbeat()
    assert (bench.shown().owner, bench.count("taken_over")) == ("a", 0)


def test_a_takeover_has_the_latest_report_and_override():
    theirs = record(ttl=60, renewed=ms(-1))
    bench = _with(a=theirs, b=report(-50, "a"), c=decision(-40, "a"))
    bench.fail("a")
    bench.heartbeat()
    changes = {"status": "DOWN", "report_stamp": stamp(-50), **overridden(-40)}
    assert bench.mine() == record(ttl=60, stamp=theirs.stamp + 1, zone_from="a", **changes)
    assert (bench.count("taken_over"), len(bench.core.published)) == (1, 1)


def test_a_takeover_counts_from_the_last_registration_here():
    bench = _with(a=record(ttl=60))
    bench.register(ttl=60)
    assert bench.seconds_until(lambda: bench.shown().owner == "me") < 60
    assert bench.mine().stamp == bench.mine().report_stamp == stamp(0)


def test_a_lease_that_is_taken_from_a_silent_owner_counts_from_its_heartbeat():
    bench = _with(a=record(ttl=60))
    bench.run(5)
    bench.heartbeat()
    assert bench.seconds_until(bench.mine) < 60
    bench.withdraw("a", record())
    bench.seconds_until(lambda: bench.mine() is None)
    assert bench.now == 65


@pytest.mark.parametrize("own_at", [2, 9, 18])
@pytest.mark.parametrize("forwarded_again", [False, True])
def test_a_takeover_counts_from_the_latest_heartbeat_here(own_at, forwarded_again):
    """Two edits move the lease here and back, while a forwarded heartbeat is unanswered."""
    bench = _with(a=record(ttl=60))
    bench.heartbeat()
    bench.edit(weight=2)
    bench.run(own_at)
    bench.heartbeat()
    bench.put("a", record(own_at, ttl=60, weight=3))
    bench.run(1)
    if forwarded_again:
        bench.heartbeat()
    bench.seconds_until(lambda: bench.count("taken_over"))
    bench.withdraw("a", record())
    bench.seconds_until(lambda: bench.mine() is None)
    assert bench.now == own_at + forwarded_again + 60


OBSTACLES = {
    "acknowledged": lambda bench: bench.handle(RenewalsHeard("a", (mark_of(ONE),))),
    "ended": lambda bench: bench.withdraw("a", record()),
    "no lease": lambda bench: bench.put("a", record(-10)),
    "draining": lambda bench: bench.deregister(drain=60),
    "ambiguous": lambda bench: bench.put("a", record(ttl=60, outdated_by="a")),
    "own service": lambda bench: bench.resume(record(-110, port=81, source="http")),
    "limit": lambda bench: bench.register("two"),
    "full": lambda bench: bench.fill(),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_an_unanswered_heartbeat_does_not_always_lead_to_a_takeover(obstacle):
    bench = _with(limit=1, a=record(ttl=60))
    bench.heartbeat()
    OBSTACLES[obstacle](bench)
    bench.run(30)
    assert (bench.count("taken_over"), bench.count("unpublished")) == (0, obstacle == "full")


def test_an_unanswered_heartbeat_goes_to_the_new_owner():
    bench = _with(a=record(ttl=60))
    bench.heartbeat()
    bench.put("b", record(-10, ttl=60))
    bench.seconds_until(lambda: len(bench.core.forwarded) > 1)
    assert (bench.core.forwarded, bench.mine()) == (["a", "b"], None)
