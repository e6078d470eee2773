"""What lookups show for given records of other peers, and for how long each grace period lasts."""

from dataclasses import replace

import pytest
from virtual.scripted_core import (
    DOWN,
    ONE,
    PLACE,
    START,
    ScriptedPeer,
    announce,
    encoded,
    ms,
    record,
    remote_op,
    stamp,
)

from gossamer.gossip import encode
from gossamer.peers.model import MAX_RESTART_GRACE, Override, Registration
from gossamer.peers.state.records import FORM, MAINTENANCE, RESTART_GRACE
from gossamer.peers.state.registry.entries import Manner, dated_override, removal_tail, report_tail

LEASED = record(ttl_ms=30_000)
ELSEWHERE = "10.9.0.2", 80


@pytest.fixture(params=["packed", "used"])
def peer(request):
    """Return a peer that keeps plain instances as bytes, or one that has looked up the service."""
    peer = ScriptedPeer()
    if request.param == "used":
        peer.put("c", record(), ("orders", "other"))
        assert peer.registry.lookup("orders")
    return peer


def assert_lasts(peer, seconds, field, before, after=None):
    peer.run(seconds - 0.1)
    assert peer.shown(field) == before
    peer.run(0.2)
    assert peer.shown(field) == after


def drain(seconds, at=START + 1):
    return remote_op("remove", at, tail=Manner(drain_ms=seconds * 1000).tail(None))


def expiry(at):
    return remote_op("remove", at, tail=removal_tail(PLACE, lapsed_ms=ms(START)))


@pytest.mark.parametrize(
    ("fields", "is_shown"),
    [
        ({"outdated_by": "a", "is_standby": True}, False),
        ({"outdated_by": "b", "is_standby": True}, True),
        ({"outdated_by": "a"}, True),
        ({"lives_with": "b"}, False),
        ({"source": "container", "address": "127.0.0.1"}, False),
        ({"source": "container", "address": "::1"}, False),
        ({"source": "container", "address": "127.example"}, True),
        ({"source": "container"}, True),
        ({"address": "127.0.0.1"}, True),
    ],
)
def test_the_only_record_of_an_instance_may_not_count(peer, fields, is_shown):
    peer.put("a", record(ttl_ms=30_000, **fields))
    assert peer.shown("owner") == ("a" if is_shown else None)


@pytest.mark.parametrize(
    ("mine", "theirs"), [("10.0.0.1", "10.0.0.1"), ("127.0.0.1", "10.0.0.1"), ("10.0.0.9", "::1")]
)
def test_a_container_on_loopback_shows_once_its_owner_is_on_this_host(peer, mine, theirs):
    peer.put("a", record(source="container", address="127.0.0.1"))
    peer.address, peer.members["a"].address = (mine, 1), (theirs, 2)
    peer.come_back("a")
    assert peer.shown("owner") == "a"


@pytest.mark.parametrize("gone", ["a", "b"])
def test_an_edit_ends_with_its_editor_and_with_the_process_of_its_instance(peer, gone):
    peer.put("a", record())
    peer.put("b", record(START + 1, lives_with="a", port=81))
    assert peer.shown("port") == 81
    peer.fail(gone)
    assert peer.shown("port") == (None if gone == "a" else 80)


@pytest.mark.parametrize("field", ["held_since", "updated_ms"])
def test_of_permanent_copies_without_a_live_owner_the_newest_wins(peer, field):
    peer.put("a", record(**{"held_since": 1, field: ms(START + 2)}))
    peer.put("b", record(held_since=ms(START + 1), updated_ms=ms(START + 1)))
    for name in "ab":
        peer.fail(name)
    assert peer.shown("owner", "verified") == ("a", False)


@pytest.mark.parametrize("outdated_by", ["", "a"])
@pytest.mark.parametrize(
    ("end", "renewed_at", "seconds"),
    [
        ("fail", None, 30),
        ("leave", None, 30),
        ("fail", 90, 30),
        ("leave", 90, 20),
        ("leave", 999, 30),
    ],
)
def test_a_lease_outlives_its_owner_by_one_ttl_after_the_last_possible_heartbeat(
    peer, end, renewed_at, seconds, outdated_by
):
    renewed = renewed_at and ms(renewed_at)
    peer.put("a", record(ttl_ms=30_000, renewed=renewed, outdated_by=outdated_by))
    getattr(peer, end)("a")
    assert_lasts(peer, seconds, "verified", before=False)


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize(("asked", "granted"), [(20, 20), (10**6, MAX_RESTART_GRACE)])
def test_a_restart_grace_keeps_the_instances_that_return(peer, asked, granted, is_late):
    embedded = "orders", "embedded"
    peer.write("a", encoded(record(source="http")) | encoded(record(), embedded))
    steps = [
        lambda: peer.write("a", {RESTART_GRACE: encode([FORM, asked * 1000])}),
        lambda: peer.leave("a"),
    ]
    for step in reversed(steps) if is_late else steps:
        step()
    assert peer.shown("owner", subject=embedded) is None
    assert_lasts(peer, granted, "verified", before=False)


@pytest.mark.parametrize(
    ("fields", "during", "after"),
    [
        ({}, "expected", None),
        ({"ttl_ms": 90_000, "address": "127.0.0.1"}, "expected", "possible"),
        ({"failing_by": "a"}, None, None),
        ({"ttl_ms": 90_000, "source": "process"}, None, None),
    ],
    ids=["plain", "lease on the peer's host", "failing", "embedded"],
)
def test_a_declared_restart_keeps_calls_until_its_grace_ends(peer, fields, during, after):
    peer.put("a", record(**{"source": "http"} | fields))
    peer.write("a", {RESTART_GRACE: encode([FORM, 20_000, True])})
    assert peer.shown("handover") is None
    peer.leave("a")
    assert peer.shown("verified") is False
    assert_lasts(peer, 20, "handover", during, after)


@pytest.mark.parametrize(
    ("items", "handover"), [([], None), ([False], None), ([1], None), ([True, "new"], "expected")]
)
def test_only_the_third_item_declares_a_restart(peer, items, handover):
    peer.put("a", record(source="http"))
    peer.write("a", {RESTART_GRACE: encode([FORM, 20_000, True])})
    peer.write("a", {RESTART_GRACE: encode([FORM, 20_000, *items])})
    peer.leave("a")
    assert peer.shown("verified", "handover") == (False, handover)


def test_a_permanent_instance_keeps_its_calls_until_another_peer_holds_it(peer):
    peer.put("a", record(source="http", held_since=ms(START)))
    peer.write("a", {RESTART_GRACE: encode([FORM, 20_000, True])})
    peer.leave("a")
    assert peer.shown("verified", "handover") == (False, "expected")
    peer.run(10)
    assert peer.shown("verified", "handover") == (True, None)


def test_a_lease_ends_at_its_ttl_in_a_declared_restart(peer):
    peer.put("a", record(source="http", ttl_ms=10_000))
    peer.write("a", {RESTART_GRACE: encode([FORM, 30_000, True])})
    peer.leave("a")
    assert_lasts(peer, 10, "verified", before=False)


def test_a_withdrawn_restart_grace_keeps_nothing(peer):
    peer.write("a", encoded(record(source="http")) | {RESTART_GRACE: encode([FORM, 20_000])})
    peer.write("a", {RESTART_GRACE: None})
    peer.leave("a")
    assert peer.shown("owner") is None


@pytest.mark.parametrize(
    ("removals", "seconds"),
    [
        ([drain(20)], 20),
        ([drain(20), drain(5)], 5),
        ([drain(5), drain(20)], 5),
        ([drain(20, at=START + 0.5)], 19.5),
        ([drain(20, at=START + 5)], 24),
        ([drain(20, at=START + 7)], 0),
        ([drain(20), remote_op("remove", START + 1)], 0),
        ([remote_op("remove", START + 3)], 0),
    ],
)
def test_a_drain_lasts_until_the_first_removal_takes_effect(peer, removals, seconds):
    """A removal from the far future has no drain, or it would last as long as the clocks differ."""
    peer.put("a", record())
    peer.run(1)
    for writer, removal in zip("bc", removals, strict=False):
        peer.put(writer, removal)
    assert peer.registry.is_draining(*ONE) == bool(seconds)
    if seconds:
        assert_lasts(peer, seconds, "status", before="OUT_OF_SERVICE")
    assert (peer.shown("status"), peer.registry.is_draining(*ONE)) == (None, False)


def test_a_drain_does_not_prolong_the_lease_of_a_dead_owner(peer):
    peer.put("a", LEASED)
    peer.put("b", drain(60))
    peer.fail("a")
    assert_lasts(peer, 30, "status", before="OUT_OF_SERVICE")


def test_a_live_owner_has_ten_seconds_to_refute_an_expiry(peer):
    peer.put("a", LEASED)
    for at in (START + 1, START + 20):
        peer.put("b", expiry(at))
        peer.run(4)
        peer.put("c", remote_op("clear", at))  # this does not renew the grace period
        assert_lasts(peer, 6, "owner", before="a")
        peer.take_back("c", remote_op("clear", at))
        assert peer.shown("owner") is None
        peer.take_back("b", expiry(at))
        assert peer.shown("owner") == "a"


@pytest.mark.parametrize("case", ["hidden", "dead owner", "other owner", "deregistered"])
def test_an_expiry_has_no_grace_without_a_shown_record_of_a_live_owner(peer, case):
    if case == "other owner":
        peer.put("b", record(START + 1, ttl_ms=30_000))
    if case != "hidden":
        peer.put("a", LEASED)
    if case == "dead owner":
        peer.fail("a")
    peer.put("b", remote_op("remove", START + 2) if case == "deregistered" else expiry(START + 2))
    peer.take_back("b", LEASED)
    peer.put("a", LEASED)
    assert peer.shown("owner") is None


def test_the_latest_values_stay_for_ten_seconds_while_a_standby_copies_them(peer):
    peer.put("a", record())
    peer.put("b", record(START + 1, weight=5))
    peer.fail("b")
    assert peer.shown("owner", "weight") == ("a", 5)
    peer.run(4)
    peer.put("c", remote_op("clear", START + 2))
    assert_lasts(peer, 6, "weight", before=5, after=1)


@pytest.mark.parametrize(
    ("standby", "latest", "weight"),
    [
        ({"source": "http"}, {}, 5),
        ({"port": 81}, {}, 1),
        ({"source": "file"}, {}, 1),
        ({"ttl_ms": 30_000}, {}, 1),
        ({"held_since": 1}, {}, 1),
        ({"held_since": 1}, {"held_since": 1}, 5),
    ],
)
def test_only_a_standby_of_the_same_kind_shows_withdrawn_values(peer, standby, latest, weight):
    peer.put("a", record(**standby))
    peer.put("b", record(START + 1, weight=5, **latest))
    peer.take_back("b", record())
    assert peer.shown("owner", "weight") == ("a", weight)


def test_the_latest_values_return_with_a_standby_that_was_cut_off(peer):
    peer.put("a", record())
    peer.put("b", record(START + 1, weight=5))
    peer.fail("a")
    peer.fail("b")
    peer.run(20)
    assert peer.shown("weight") is None
    peer.come_back("a")
    assert_lasts(peer, 10, "weight", before=5, after=1)


def test_withdrawn_values_do_not_return_with_a_standby(peer):
    peer.put("a", record())
    peer.put("b", record(START + 1, weight=5))
    peer.fail("a")
    peer.take_back("b", record())
    peer.come_back("a")
    assert peer.shown("weight") == 1


@pytest.mark.parametrize("arrives", ["part", "death", "nothing"])
def test_a_returning_owner_stays_hidden_while_a_part_is_behind(peer, arrives):
    leased = "orders", "leased"
    peer.write("a", encoded(record()) | encoded(LEASED, leased))
    for name in "ab":
        peer.fail(name)
    announce(peer.members["b"], written=peer.parts["b"].version + 1)
    peer.come_back("b")
    peer.come_back("a")
    assert (peer.shown("owner"), peer.shown("verified", subject=leased)) == (None, True)
    if arrives == "nothing":
        assert_lasts(peer, 10, "owner", before=None, after="a")
    elif arrives == "part":
        peer.put("b", record(), ("payments", "one"))
    else:
        peer.fail("b")
    assert peer.shown("owner") == "a"


@pytest.mark.parametrize("carrier", ["record", "remote op"])
@pytest.mark.parametrize(("fate", "seconds"), [("lives", 20), ("dies", 15), ("is a standby", 15)])
def test_an_override_expires_by_its_age_unless_its_writer_will_say_so(peer, carrier, fate, seconds):
    """It was set for 20 seconds, 5 seconds before it arrives."""
    override = dated_override(replace(DOWN, expires_at=ms(START + 15) / 1000), ms(START - 5))
    if fate == "is a standby":
        wanted = Registration(service="orders", id="one", port=1, ttl=600)
        peer.registry.register(wanted, peer.now)
    peer.put("a", record(START + 1))
    carrying = record(90, port=2, override=override, override_stamp=stamp(START + 2))
    op = remote_op("status", START + 2, override=override)
    peer.put("b", carrying if carrier == "record" else op)
    if fate == "dies":
        peer.fail("b")
    assert_lasts(peer, seconds, "status", before="DOWN", after="UP")


@pytest.mark.parametrize(
    ("withdrawn", "has_died", "status"),
    [
        (remote_op("status", START + 2, override=DOWN), False, "DOWN"),
        (remote_op("clear", START + 2), False, "UP"),
        (remote_op("status", START + 2, override=DOWN), True, "STARTING"),
        (remote_op("status", START + 2, owner="c", override=DOWN), False, "STARTING"),
        (remote_op("status", START, override=DOWN), False, "STARTING"),
        (remote_op("remove", START + 2, tail=removal_tail(ELSEWHERE)), False, "STARTING"),
        (remote_op("report", START + 2, tail=report_tail("DOWN", "")), False, "STARTING"),
    ],
)
def test_a_withdrawn_override_counts_until_its_adoption_arrives(peer, withdrawn, has_died, status):
    starting = replace(DOWN, status="STARTING")
    peer.put("a", replace(LEASED, override=starting, override_stamp=stamp(START + 1)))
    peer.put("b", withdrawn)
    if has_died:
        peer.fail("a")
    peer.take_back("b", withdrawn)
    assert peer.shown("status") == status


def test_an_override_that_ends_with_its_writers_life_was_not_adopted(peer):
    peer.put("a", LEASED)
    peer.put("b", remote_op("status", START + 2, override=DOWN))
    peer.restart("b")
    assert peer.shown("status") == "UP"


def test_a_report_counts_although_its_addressee_has_no_record(peer):
    peer.put("a", record())
    peer.put("b", remote_op("report", START + 1, owner="c", tail=report_tail("DOWN", "full")))
    assert peer.shown("status", "output") == ("DOWN", "full")


def test_a_lease_that_continues_elsewhere_keeps_the_last_report_of_the_expired_one(peer):
    peer.put("b", record(ttl_ms=30_000, status="DOWN", report_stamp=stamp(START + 1)))
    peer.take_back("b", LEASED)
    peer.put("a", LEASED)
    assert peer.shown("owner", "status") == ("a", "DOWN")


@pytest.mark.parametrize(("is_expiry", "owner"), [(False, None), (True, "a")])
def test_only_a_deregistration_is_remembered_after_its_withdrawal(peer, is_expiry, owner):
    removal = expiry(START + 1) if is_expiry else remote_op("remove", START + 1)
    peer.put("b", removal)
    peer.take_back("b", removal)
    peer.put("a", LEASED)
    assert peer.shown("owner") == owner


@pytest.mark.parametrize(
    ("fields", "other", "status"),
    [
        ({}, None, "OUT_OF_SERVICE"),
        ({"guest": True}, None, "UP"),
        ({"held_since": 1}, None, "UP"),
        ({}, {}, "UP"),
        ({}, {"port": 81}, "OUT_OF_SERVICE"),
        ({}, {"guest": True}, "OUT_OF_SERVICE"),
    ],
)
def test_maintenance_covers_what_runs_only_at_that_owner(peer, fields, other, status):
    peer.put("a", record(**fields))
    if other is not None:
        peer.put("b", record(90, **other))
    peer.write("a", {MAINTENANCE: encode([FORM, ms(START), "disk", "ann"])})
    assert peer.shown("status") == status
    peer.fail("b")
    assert peer.shown("status") == ("UP" if fields else "OUT_OF_SERVICE")
    peer.write("a", {MAINTENANCE: None})
    assert peer.shown("status") == "UP"


def test_the_override_of_an_instance_stays_behind_a_maintenance(peer):
    peer.put("a", record(override=DOWN, override_stamp=stamp(START)))
    peer.write("a", {MAINTENANCE: encode([FORM, ms(START), "disk", "bob"])})
    expected = Override("OUT_OF_SERVICE", "maintenance of a: disk", "bob", None, hides=DOWN)
    assert peer.shown("override") == expected


def test_a_region_applies_to_present_and_later_instances(peer):
    later = "orders", "later"
    peer.put("a", record())
    peer.registry.name_region("eu", peer.now)
    peer.put("a", record(), later)
    assert (peer.shown("region"), peer.shown("region", subject=later)) == ("eu", "eu")
    assert {instance.region for instance in peer.registry.lookup("orders")} == {"eu"}
