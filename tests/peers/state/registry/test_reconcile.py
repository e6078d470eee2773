"""How an owner's record follows what other peers write about its instance."""

from dataclasses import replace
from math import inf

import pytest
from virtual.registry_bench import (
    BORN,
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

from gossamer.gossip import PartChanged
from gossamer.peers.model import CheckState
from gossamer.peers.state.records import StateFromDisk, decode_record
from gossamer.peers.state.registry import Contested, Withdrawn
from gossamer.peers.state.registry.entries import removal_tail

LARGE = {"text": "x" * 5000}


def _owner(**values):
    """Return a bench at 20 s, whose peer registered the instance at 0 s."""
    bench = RegistryBench()
    bench.register(**values)
    bench.run(20)
    return bench


# Adoption


@pytest.mark.parametrize(("op", "status"), [(decision(10), OUT.status), (report(10), "DOWN")])
def test_an_owner_adopts_a_remote_op_once(op, status):
    bench = _owner()
    bench.put("a", op)
    bench.put("b", op)
    bench.withdraw("a", op)
    bench.withdraw("b", op)
    assert (bench.shown().status, bench.mine().updated_ms) == (status, ms(20))
    assert (bench.count("overrides_adopted"), len(bench.core.published)) == (1, 2)


def test_a_full_owner_counts_what_it_cannot_adopt():
    bench = _owner()
    bench.fill()
    bench.put("a", decision(10))
    assert (bench.count("overrides_adopted"), bench.count("unpublished")) == (0, 1)


def test_an_expired_override_leaves_the_record_and_keeps_its_stamp():
    bench = _owner()
    bench.set_status(expires=5)
    assert bench.seconds_until(lambda: bench.mine().override is None) == 5
    assert bench.mine().override_stamp == stamp(20)


def test_an_override_from_before_the_registration_waits_until_the_mesh_confirms_it():
    bench = _owner()
    bench.core.parts["a"] = StateFromDisk("a", bench.core.members["a"].epoch)
    bench.put("a", record(**overridden(-50)))
    assert bench.mine().override is None
    _confirm(bench, "a")
    assert bench.mine().override == OUT


def _confirm(bench, name):
    """Replace a part from the disk by an equal one from the mesh."""
    records = bench.core.parts.pop(name).records
    bench.deliver(name, list(records.items()))


# Removals


@pytest.mark.parametrize(
    ("op", "ends"),
    [
        (removal(10), True),
        (removal(-10), False),
        (removal(10, port=81), False),
        (expiry(record(10, ttl=30), 10), True),
    ],
)
def test_an_owner_reports_who_removed_its_instance(op, ends):
    bench = _owner(ttl=60)
    bench.put("a", op)
    assert (bench.mine() is None, bench.told) == (ends, [Withdrawn(*ONE, by="a")] * ends)


def test_a_drained_instance_keeps_its_record_and_its_end_is_not_reported():
    bench = _owner()
    bench.deregister(drain=5)
    assert bench.seconds_until(lambda: bench.mine() is None) == 5
    assert bench.told == []


@pytest.mark.parametrize(
    "earlier", [removal(10), report(10), record(10, weight=2), record(10, port=81)]
)
def test_a_repeated_registration_is_published_when_an_earlier_change_arrives(earlier):
    bench = _owner()
    bench.register()
    assert bench.mine().stamp == stamp(0)
    bench.put("a", earlier)
    assert bench.mine().stamp == bench.mine().accepted_stamp == stamp(20)
    assert (bench.shown().owner, bench.shown().status, bench.shown().weight) == ("me", "UP", 1)


@pytest.mark.parametrize(("reported_at", "report_stamp"), [(20, 30), (40, 40)])
def test_a_repeated_registration_counts_as_a_report(reported_at, report_stamp):
    bench = _owner()
    if reported_at == 20:
        bench.report("DOWN")
    bench.run(10)
    bench.register(status=bench.shown().status)
    bench.run(10)
    bench.report("DOWN")
    bench.put("a", removal(10))
    assert (bench.mine().stamp, bench.mine().report_stamp) == (stamp(30), stamp(report_stamp))


@pytest.mark.parametrize("rival", ["a", "z"])
@pytest.mark.parametrize("rival_at", [19, 20, 21])
@pytest.mark.parametrize("ttl", [None, 60])
@pytest.mark.parametrize("earlier", [removal(10), expiry(record(10, ttl=60), 10), report(10)])
def test_publishing_a_repeated_registration_does_not_change_the_winner(
    rival, rival_at, ttl, earlier
):
    bench = _owner(ttl=ttl)
    bench.core.add("z", epoch=BORN)
    bench.register(ttl=ttl)
    bench.run(2)
    bench.put(rival, record(rival_at, port=81, ttl=ttl))
    winner = "me" if rival_at < 20 else rival
    assert bench.shown().owner == winner
    bench.put("b", earlier)
    bench.run(2)
    assert bench.shown().owner == winner
    assert bench.mine().stamp > stamp(19)


def test_a_repeat_that_lost_a_tie_adopts_an_override_behind_the_winners_standby():
    bench = _owner()
    bench.core.add("z", epoch=BORN)
    bench.register()
    winner = record(20, port=81)
    bench.put("a", winner)
    bench.put("z", replace(winner, stamp=winner.stamp - 1))
    bench.put("b", removal(10))
    bench.fail("a")
    bench.run(2)
    bench.put("c", decision(22))
    assert bench.mine().override == OUT


def test_a_repeated_registration_does_not_displace_an_equal_record():
    bench = _owner()
    bench.register()
    bench.put("a", record(10, report_stamp=stamp(-1)))
    assert bench.shown().owner == "a"


@pytest.mark.parametrize(
    ("ended_by", "successor", "is_sent"),
    [
        (removal(5), record(10), True),
        (removal(5), record(25), False),
        (removal(5), record(10, port=81), False),
        (removal(5), record(2), False),
        (removal(5), record(10, report_stamp=stamp(25), **overridden(25, None)), False),
        (expiry(record(5, ttl=60), 5), record(10, ttl=60), False),
        (expiry(record(5, ttl=60), 5), record(10, ttl=60, registered_ms=ms(0)), True),
    ],
)
def test_later_changes_of_a_removed_record_go_to_the_new_registration(ended_by, successor, is_sent):
    bench = _owner(ttl=60)
    bench.set_status()
    bench.report("DOWN")
    mine = bench.mine()
    bench.put("a", successor, ended_by)
    sent = [(op.owner, op.stamp) for op in (bench.remote_op(), bench.remote_report()) if op]
    assert bench.mine() is None
    assert sent == [("a", mine.override_stamp), ("a", mine.report_stamp)] * is_sent


def test_changes_go_to_the_first_of_several_new_registrations():
    bench = _owner()
    bench.set_status()
    bench.put("b", record(25))
    bench.put("a", record(10), removal(5))
    assert bench.remote_op().owner == "a"


def test_the_status_of_an_edit_ends_with_its_record():
    bench = _owner()
    bench.edit(status="DOWN")
    bench.put("a", record(10), removal(5))
    assert (bench.remote_report(), bench.shown().status) == (None, "UP")


def test_the_results_of_checks_end_with_their_record():
    bench = _owner(checked=["http"])
    bench.report("DOWN", checks=[CheckState("http", "critical")])
    bench.put("a", record(10), removal(5))
    assert (bench.remote_report(), bench.shown().status) == (None, "UP")


def test_a_full_owner_counts_the_changes_that_it_cannot_send_on():
    bench = _owner()
    bench.set_status()
    bench.report("DOWN")
    bench.fill()
    bench.put("a", record(10), removal(5))
    assert (bench.mine(), bench.count("unpublished")) == (None, 2)


# Leases at several owners


@pytest.mark.parametrize("ttl", [60, 30])
def test_a_lease_that_expired_only_elsewhere_continues_with_its_last_values(ttl):
    bench = _owner(ttl=60)
    bench.heartbeat()
    bench.run(5)
    bench.put("a", expiry(record(10, ttl=ttl, weight=2, **overridden(15)), 10))
    mine = bench.mine()
    assert (mine.weight, mine.ttl_ms, mine.override) == (2, ttl * 1000, OUT)
    assert mine.stamp == stamp(10) + 1
    assert bench.seconds_until(lambda: bench.mine() is None) == (55 if ttl == 60 else 30)


@pytest.mark.parametrize("has_heartbeat", [False, True])
def test_a_lease_from_the_disk_outlives_an_expiry_elsewhere_only_with_a_heartbeat(has_heartbeat):
    bench = RegistryBench()
    bench.resume(record(ttl=60))
    if has_heartbeat:
        bench.heartbeat()
    bench.put("a", expiry(record(-50, ttl=60), -50))
    assert bool(bench.mine()) == has_heartbeat


def test_a_lease_outlives_an_expiry_that_has_no_values():
    bench = _owner(ttl=60)
    bench.heartbeat()
    bench.put("a", replace(removal(10), tail=removal_tail((HOST, 80), lapsed_ms=ms(10))))
    assert bench.mine().stamp == stamp(10) + 1


def test_an_expiry_elsewhere_does_not_undo_a_later_override():
    bench = _owner(ttl=60)
    bench.heartbeat()
    bench.set_status()
    bench.put("a", expiry(record(10, ttl=60, **overridden(15, None)), 10))
    assert bench.shown().status == OUT.status


def test_an_instance_without_a_lease_takes_no_values_from_an_expired_one():
    bench = _owner()
    bench.put("a", expiry(record(10, ttl=60, weight=2), 10))
    assert (bench.shown().ttl, bench.shown().weight) == (None, 1)


@pytest.mark.parametrize(
    ("twin", "is_raised"), [(record(0, ttl=60), True), (record(0, ttl=60, weight=2), False)]
)
def test_the_shown_one_of_two_equal_leases_takes_the_next_stamp(twin, is_raised):
    bench = _owner(ttl=60)
    bench.put("a", twin)
    assert bench.mine().stamp == stamp(0) + is_raised


@pytest.mark.parametrize("has_joined", [False, True])
def test_a_lease_that_was_taken_over_before_the_join_breaks_no_tie(has_joined):
    bench = RegistryBench(joined=has_joined)
    bench.put("a", record(ttl=60))
    bench.fail("a")
    bench.heartbeat()
    twin = bench.mine()
    bench.put("b", twin)
    assert bench.mine().stamp == twin.stamp + has_joined


def test_a_lease_breaks_the_tie_with_a_twin_that_was_withdrawn():
    bench = RegistryBench()
    bench.resume(record(ttl=60))
    bench.put("a", record(ttl=60))
    assert bench.mine().stamp == stamp(-100)
    bench.withdraw("a", record())
    bench.heartbeat()
    bench.set_status()
    assert bench.mine().stamp == stamp(-100) + 1
    bench.resume(from_disk=False)  # its values are still those of the disk
    assert bench.mine() is None


def test_a_dead_twin_needs_no_tie_break():
    bench = RegistryBench()
    bench.put("a", record(0, ttl=60))
    bench.fail("a")
    bench.resume(record(0, ttl=60))
    bench.heartbeat()
    bench.put("b", record(-10, ttl=60))
    assert bench.mine().stamp == stamp(0)


# Standbys


@pytest.mark.parametrize("ttl", [None, 60])
def test_a_standby_never_returns_to_its_earlier_values(ttl):
    bench = _owner(ttl=ttl)
    bench.put("a", record(10, ttl=ttl, weight=2, status="DOWN", **overridden(15)))
    mine = bench.mine()
    assert (mine.stamp, mine.status, mine.override) == (stamp(10) - 1, "DOWN", OUT)
    assert {decode_record(value).weight for value in bench.core.published[1:]} == {2}
    assert mine.accepted_stamp == (mine.stamp if ttl else stamp(0))
    assert bench.told == [Withdrawn(*ONE, by="a", replaced=True)]


@pytest.mark.parametrize(("ttl", "remaining"), [(60, 40), (30, 30)])
def test_a_standby_begins_a_new_lease_only_with_another_ttl(ttl, remaining):
    bench = _owner(ttl=60)
    bench.put("a", record(10, ttl=ttl, weight=2))
    assert bench.seconds_until(lambda: bench.mine() is None) == remaining


def test_a_standby_follows_only_its_own_service():
    bench = _owner(ttl=60)
    bench.heartbeat()
    bench.put("b", record(15, port=81, weight=3))
    bench.put("a", record(10, ttl=60, weight=2))
    assert (bench.mine().port, bench.mine().weight) == (80, 2)


def test_a_record_does_not_follow_values_from_before_its_last_registration():
    bench = _owner(ttl=60)
    bench.put("a", record(-5, ttl=60))
    bench.fail("a")
    bench.register(ttl=60)
    bench.put("a", record(10, ttl=60, weight=2, report_stamp=stamp(-1)))
    assert bench.mine().weight == 1


def test_a_replaced_permanent_copy_adopts_nothing():
    bench = _owner(permanent=True)
    bench.put("a", record(10, port=81, held_since=ms(10), **overridden(15)))
    assert len(bench.core.published) == 1


def test_a_full_standby_keeps_its_values():
    bench = _owner()
    bench.fill()
    bench.put("a", record(10, weight=2, report_stamp=stamp(-1)))
    assert (bench.mine().weight, bench.count("unpublished")) == (1, 1)


def test_an_equal_registration_elsewhere_is_no_conflict():
    bench = _owner()
    bench.put("a", record(10))
    assert (bench.told, bench.count("given_up"), bench.mine().stamp) == ([], 0, stamp(0))


@pytest.mark.parametrize(("at", "is_shown"), [(10, False), (-10, True)])
def test_another_service_with_the_id_is_reported_once_for_each_appearance(at, is_shown):
    bench = _owner()
    for appearances in (1, 2):
        bench.put("a", record(at, port=81))
        bench.put("a", record(at, port=81, weight=2))
        assert bench.told == [Contested(*ONE, "a", f"{HOST}:81", is_shown)] * appearances
        assert (bench.count("contested"), bench.mine().weight) == (1, 1)
        assert bench.count("given_up") == (0 if is_shown else appearances)
        bench.withdraw("a", record())
        assert bench.count("contested") == 0


@pytest.mark.parametrize(("is_mine_permanent", "held_since"), [(True, 0), (False, 1)])
def test_a_permanent_and_an_ordinary_instance_at_two_addresses_are_a_conflict(
    is_mine_permanent, held_since
):
    bench = _owner(permanent=is_mine_permanent)
    bench.put("a", record(10, port=81, held_since=held_since))
    assert bench.told == [Contested(*ONE, "a", f"{HOST}:81", shown=False)]
    bench.registry.withdraw(*ONE, bench.now)
    assert bench.count("contested") == 0


@pytest.mark.parametrize("end", ["death", "removal"])
def test_a_later_service_is_no_conflict_after_its_end(end):
    bench = _owner()
    bench.put("a", record(10, port=81))
    if end == "death":
        bench.fail("a")
    else:
        bench.put("b", removal(15, "a", port=81))
    assert (bench.report("DOWN").port, bench.count("contested")) == (80, 0)


def test_of_several_earlier_services_the_latest_live_one_is_reported():
    bench = RegistryBench()
    for at, name in enumerate("abc"):
        bench.put(name, record(at - 10, port=81 + at))
    bench.register()
    bench.fail("c")
    bench.put("a", removal(-1, "b", port=82))
    bench.fail("a")
    assert [change.by for change in bench.told] == ["c", "b", "a"]
    assert bench.count("contested") == 0


@pytest.mark.parametrize(
    ("values", "theirs"),
    [
        ({}, record(10, port=81, lives_with="me")),
        ({"permanent": True}, record(10, port=81, held_since=ms(10))),
    ],
    ids=["edit", "permanent"],
)
def test_another_port_of_the_same_service_is_a_replacement(values, theirs):
    bench = _owner(**values)
    bench.put("a", theirs)
    assert bench.told == [Withdrawn(*ONE, by="a", replaced=True)]


# Edits


def test_an_edit_ends_with_the_instance_at_its_owner():
    bench = RegistryBench()
    bench.put("a", record())
    bench.edit(port=81)
    assert (bench.mine().lives_with, bench.told) == ("a", [])
    bench.withdraw("a", record())
    assert bench.mine() is None


@pytest.mark.parametrize("has_disk_copy", [False, True])
def test_an_edit_from_the_disk_waits_an_hour_for_the_part_of_its_owner(has_disk_copy):
    bench = RegistryBench()
    if has_disk_copy:
        bench.core.parts["a"] = StateFromDisk("a", bench.core.members["a"].epoch)
    bench.resume(record(-3500, lives_with="a"))
    assert bench.shown() is None
    assert bench.seconds_until(lambda: bench.mine() is None) == 100


@pytest.mark.parametrize("returns", [False, True])
@pytest.mark.parametrize("is_from_disk", [False, True])
def test_an_edit_waits_for_the_records_of_its_owners_next_life(is_from_disk, returns):
    """They may arrive in several messages."""
    bench = RegistryBench()
    bench.put("a", record(-50))
    if is_from_disk:
        bench.resume(record(-10, port=81, lives_with="a"))
    else:
        bench.edit(port=81)
    bench.run(5)
    bench.restart("a")
    assert bench.shown() is None
    if returns:
        bench.put("a", record(-50))
        assert bench.shown().port == 81
    else:
        assert bench.seconds_until(lambda: bench.mine() is None, limit=4000) < 3700


def test_an_edit_from_the_disk_ends_when_its_owner_turns_out_to_lack_the_instance():
    bench = RegistryBench()
    bench.resume(record(lives_with="a"))
    bench.put("a")
    assert (bench.mine(), bench.registry.deadline) == (None, inf)


def test_an_edit_from_the_disk_stays_until_the_peer_has_joined():
    bench = RegistryBench(joined=False)
    bench.resume(record(-4000, lives_with="a"))
    assert bench.mine() is not None
    bench.core.joined = True
    bench.handle(PartChanged("b", ()))
    assert bench.mine() is None


@pytest.mark.parametrize("owner_returns_after", [0, 60])
@pytest.mark.parametrize("editor", ["me", "b"])
def test_an_override_of_an_edit_outlasts_it_until_the_owner_returns(editor, owner_returns_after):
    bench, edit = RegistryBench(joined=False), record(-4000, lives_with="a")
    bench.fail("a")
    if editor == "me":
        bench.resume(edit)
    else:
        bench.put("b", edit)
    override = bench.set_status().override
    bench.core.joined = True
    bench.withdraw("b", edit)
    bench.handle(PartChanged("b", ()))
    assert bench.mine() is None
    bench.run(owner_returns_after)
    bench.restart("a", record(-5000))
    assert bench.shown().override == override
    bench.put("a", record(-5000, override=override, override_stamp=bench.remote_op().stamp))
    assert bench.seconds_until(lambda: bench.remote_op() is None) == 10


# Overrides without an own record


@pytest.mark.parametrize(
    ("op", "registered_at", "applies"),
    [
        (decision(-50), (), True),
        (decision(-50, "c"), (), False),
        (decision(-50), (-100,), True),
        (decision(-50), (-50,), True),
        (decision(-50), (-10,), False),
        (decision(-50), (-100, -10), False),
    ],
)
def test_an_override_waits_for_its_owner_unless_the_service_registered_elsewhere(
    op, registered_at, applies
):
    bench = RegistryBench()
    bench.put("a", op)
    bench.withdraw("a", op)
    others = dict(zip("bc", map(record, registered_at), strict=False))
    for name, theirs in others.items():
        bench.put(name, theirs)
    for name, theirs in reversed(others.items()):
        bench.withdraw(name, theirs)
    assert bench.register().status == (OUT.status if applies else "UP")


@pytest.mark.parametrize(
    ("theirs", "has_restarted", "is_sent"),
    [
        (record(-150, ttl=60), True, True),
        (record(-150, ttl=60), False, False),
        (record(-40, ttl=60), True, False),
        (record(-150, ttl=60, **overridden(-60)), True, False),
        (record(-150, ttl=60, **overridden(-45, None)), True, False),
    ],
)
def test_the_override_of_a_lapsed_lease_goes_to_an_owner_that_continues_it_from_disk(
    theirs, has_restarted, is_sent
):
    bench = RegistryBench()
    bench.resume(record(ttl=10, **overridden(-50)), age=30)
    theirs = replace(theirs, tail=record(renewed=ms(-1)).tail)
    deliver = bench.restart if has_restarted else bench.put
    deliver("a", theirs)
    op = bench.remote_op()
    assert (op and (op.owner, op.stamp, op.override)) == (
        ("a", stamp(-50), OUT) if is_sent else None
    )


def test_the_override_of_a_lapsed_lease_waits_until_that_owner_is_alive():
    bench = RegistryBench()
    bench.restart("a", record(-150, ttl=60, renewed=ms(-1)))
    bench.fail("a")
    bench.resume(record(ttl=10, **overridden(-50)), age=30)
    bench.put("b", report(-10, "a"))
    assert bench.remote_op() is None
    bench.revive("a")
    assert bench.remote_op().owner == "a"


def test_the_override_of_a_lapsed_lease_is_sent_only_once():
    bench = RegistryBench(override_kept_for=30)
    bench.resume(record(ttl=10, **overridden(-50)), age=30)
    bench.restart("a", record(-150, ttl=60, renewed=ms(-1)))
    assert bench.remote_op() is not None
    assert bench.seconds_until(lambda: bench.remote_op() is None) == 30


def _set_back(bench, seconds, *, has_followed):
    """Set the other peers' clocks back; this peer may still run on the earlier time."""
    clock = bench.core.clock
    if has_followed:
        clock.stepped = -seconds * 1000
    else:
        clock.is_after_pending_step = lambda time_ms, now: time_ms == ms(now - seconds)


@pytest.mark.parametrize("has_followed", [True, False])
@pytest.mark.parametrize(("registered_at", "is_new"), [(-600, True), (-100, False), (-900, False)])
def test_a_step_back_does_not_give_a_new_instance_the_override_of_a_lapsed_lease(
    registered_at, is_new, has_followed
):
    bench = RegistryBench()
    bench.resume(record(ttl=10, **overridden(-50)), age=30)
    bench.restart("a")
    _set_back(bench, 600, has_followed=has_followed)
    theirs = record(-99, ttl=3600, registered_ms=ms(registered_at))
    bench.put("a", theirs)
    assert bench.shown().override == (None if is_new else OUT)
    bench.run(700)  # the mesh's time passes the override again
    bench.put("a", replace(theirs, weight=2))
    assert bench.shown().override == (None if is_new else OUT)


@pytest.mark.parametrize("has_followed", [True, False])
@pytest.mark.parametrize(("registered_at", "is_new"), [(-600, True), (-100, False), (-900, False)])
def test_a_registration_elsewhere_ends_a_kept_override_after_a_step_back(
    registered_at, is_new, has_followed
):
    bench = RegistryBench()
    bench.resume(record(**overridden(-50)))
    _set_back(bench, 600, has_followed=has_followed)
    bench.put("a", record(registered_at))
    bench.withdraw("a", record(registered_at))
    assert bench.register().override == (None if is_new else OUT)


# Peers that cannot show large instances


def test_own_writes_do_not_count_against_an_instance_that_waits():
    bench = RegistryBench(joined=False)
    bench.resume(record(lives_with="a"))
    for _ in range(200):
        bench.handle(PartChanged("me", ()))  # as for each key; the bench raises what is set aside
    assert bench.mine()


def test_a_large_edit_does_not_end_the_record_that_it_lives_with():
    bench = RegistryBench()
    bench.put("a", record())
    bench.resume(record(-50, lives_with="a", metadata=tuple(LARGE.items())))
    assert (bench.shown().owner, bench.remote_op()) == ("me", None)
