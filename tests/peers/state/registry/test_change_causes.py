"""The cause and the peer that the history gets for each change of lookups."""

from dataclasses import replace

import pytest
from virtual.scripted_core import (
    DOWN,
    ONE,
    PLACE,
    START,
    ScriptedPeer,
    encoded,
    many,
    ms,
    record,
    remote_op,
    stamp,
)

from gossamer.gossip import MemberForgotten, Reason, encode
from gossamer.peers.model import Registration
from gossamer.peers.state.records import FAILURE, FORM
from gossamer.peers.state.registry._change_notifier import TOLD_APART
from gossamer.peers.state.registry.entries import Manner, removal_tail
from gossamer.peers.state.registry.ownership import Contested

FAILED = Manner(failed=True).tail(None)
EXPIRED = removal_tail(PLACE, lapsed_ms=1)


@pytest.fixture(params=["packed", "used"])
def peer(request):
    peer = ScriptedPeer()
    if request.param == "used":
        peer.put("c", record(), ("orders", "other"))
        assert peer.registry.lookup("orders")
        peer.changes.clear()
    return peer


def causes(peer):
    """Return the changes since the last call."""
    changes = [(change.why, change.by) for change in peer.changes]
    peer.changes.clear()
    return changes


@pytest.mark.parametrize(("age", "why"), [(0, "registered"), (9, "registered"), (11, "found")])
def test_an_instance_that_arrives_late_is_found(peer, age, why):
    peer.put("a", record(START - age))
    assert causes(peer) == [(why, None)]


@pytest.mark.parametrize(
    ("before", "after", "why", "fields"),
    [
        ({}, {"weight": 2}, "replaced", {"weight"}),
        ({}, {"weight": 2, "status": "DOWN"}, "replaced", {"weight", "status", "own_status"}),
        ({}, {"status": "DOWN", "output": "full"}, "reported", {"status", "own_status", "output"}),
        ({"address": "db"}, {"address": "db", "ip": "10.9.0.7"}, "resolved", {"ip"}),
        ({}, {"address": "db", "ip": "10.9.0.7"}, "replaced", {"address"}),
        ({}, {"failing_by": "a"}, "failing", {"failing"}),
        ({"failing_by": "a"}, {}, "unmarked", {"failing"}),
        ({}, {"override": DOWN, "override_stamp": 1}, "overridden", {"status", "override"}),
        ({"override": DOWN, "override_stamp": 1}, {}, "cleared", {"status", "override"}),
        ({}, {}, None, None),
    ],
)
def test_a_change_of_a_record_is_named_by_its_fields(peer, before, after, why, fields):
    peer.put("a", record(**before))
    peer.changes.clear()
    peer.put("a", record(START + 1, **after))
    by = "ann" if why == "overridden" else None
    changes = [(change.why, change.by, set(change.fields)) for change in peer.changes]
    assert changes == ([(why, by, fields)] if why else [])


@pytest.mark.parametrize(("seconds", "why"), [(4, "cleared"), (6, "expired")])
def test_an_override_with_an_end_is_cleared_only_before_that(peer, seconds, why):
    override = replace(DOWN, expires_at=ms(START + 5) / 1000)
    peer.put("a", record(override=override, override_stamp=stamp(START)))
    peer.run(seconds)
    peer.put("a", record(override_stamp=stamp(peer.now)))
    assert causes(peer)[1:] == [(why, None)]


@pytest.mark.parametrize("mark", [{}, {"failing_by": "a"}])
def test_a_lease_follows_its_owner_and_moves(peer, mark):
    peer.put("a", record(ttl_ms=30_000, **mark))
    peer.fail("a")
    peer.come_back("a")
    peer.put("b", record(START + 1, ttl_ms=30_000))
    assert causes(peer)[1:] == [("unverified", None), ("verified", None), ("moved", "b")]


def crash(peer):
    peer.write("a", {FAILURE: encode([FORM])})
    peer.leave("a")


def withdraw_after_a_failure(peer):
    peer.write("a", {FAILURE: encode([FORM])} | dict.fromkeys(encoded(record())))


def withdraw_and_leave(peer):
    with peer.one_turn():
        peer.take_back("a", record())
        peer.leave("a")


def forget(peer):
    del peer.members["a"], peer.parts["a"]
    peer.emit(MemberForgotten("a"))


def announce_next_life(peer):
    peer.members["a"].epoch += 1
    peer.members["a"].nonce += 1
    peer.come_back("a")


ENDS = {
    "withdrawal": lambda peer: peer.take_back("a", record()),
    "death": lambda peer: peer.fail("a"),
    "leave": lambda peer: peer.leave("a"),
    "restart": lambda peer: peer.restart("a"),
    "dropped part": lambda peer: (peer.fail("a"), peer.drop_part("a")),
    "part dropped first": lambda peer: peer.drop_part("a"),
    "next life": announce_next_life,
    "forgotten": forget,
    "crash": crash,
    "withdrawal in a crash": withdraw_after_a_failure,
    "withdrawal in a leave": withdraw_and_leave,
}


@pytest.mark.parametrize(
    ("fields", "end", "expected"),
    [
        ({}, "withdrawal", ("deregistered", "a")),
        ({}, "death", ("peer-died", "a")),
        ({}, "leave", ("peer-left", "a")),
        ({}, "restart", ("peer-restarted", "a")),
        ({}, "next life", ("peer-restarted", "a")),
        ({}, "part dropped first", ("peer-restarted", "a")),
        ({}, "forgotten", ("peer-left", "a")),
        ({}, "crash", ("failed", "a")),
        ({}, "withdrawal in a crash", ("deregistered", "a")),
        ({"source": "http"}, "crash", ("peer-left", "a")),
        ({"ttl_ms": 5000}, "withdrawal", ("lease-over", None)),
        ({"ttl_ms": 5000}, "death", ("lease-over", None)),
        ({"ttl_ms": 5000}, "restart", ("peer-restarted", "a")),
        ({"ttl_ms": 5000}, "dropped part", ("peer-died", "a")),
    ],
)
def test_an_end_without_a_removal_is_explained_by_the_owner(peer, fields, end, expected):
    peer.put("a", record(**fields))
    ENDS[end](peer)
    peer.run(6)
    assert causes(peer)[-1] == expected


@pytest.mark.parametrize(
    ("removals", "expected"),
    [
        ([(1, b"")], ("deregistered", "b")),
        ([(1, FAILED)], ("failed", "b")),
        ([(1, EXPIRED)], ("lease-over", None)),
        ([(1, removal_tail(PLACE))], ("deregistered", "b")),
        ([(1, removal_tail(("10.9.0.2", 80)))], ("peer-died", "a")),
        ([(0, b"")], ("peer-died", "a")),
        ([(1, FAILED), (2, b"")], ("deregistered", "c")),
        ([(2, FAILED), (1, b"")], ("failed", "b")),
    ],
)
def test_the_latest_removal_of_a_registration_explains_its_end(peer, removals, expected):
    peer.put("a", record())
    with peer.one_turn():
        for writer, (later, tail) in zip("bc", removals, strict=False):
            peer.put(writer, remote_op("remove", START + later, tail=tail))
        peer.put("a", remote_op("clear", START + 3))
        peer.fail("a")
    assert causes(peer)[1:] == [expected]


@pytest.mark.parametrize(
    ("fields", "end", "why"),
    [
        ({}, "withdrawal", None),
        ({}, "leave", None),
        ({}, "death", "peer-died"),
        ({}, "crash", "failed"),
        ({"source": "http"}, "leave", "peer-left"),
        ({"source": "http"}, "withdrawal in a leave", None),
        ({"ttl_ms": 5000}, "leave", None),
        ({"ttl_ms": 5000}, "death", "lease-over"),
        ({"ttl_ms": 5000}, "withdrawal", "lease-over"),
        ({"ttl_ms": 5000, "source": "http"}, "leave", "lease-over"),
    ],
)
def test_an_end_is_a_loss_unless_somebody_asked_for_it(fields, end, why):
    """A program that leaves asks for the end of the instances that it has registered itself."""
    peer = ScriptedPeer()

    def losses():
        lost, failed = peer.registry.lost_services, peer.registry.failed
        return [loss.why for loss in lost.current(peer.now)], len([*failed.current(peer.now)])

    peer.put("a", record(**fields))
    ENDS[end](peer)
    peer.run(6)
    assert losses() == (([why], 1) if why else ([], 0))
    peer.put("b", record(peer.now, port=81))
    assert losses() == ([], 0)


@pytest.mark.parametrize(("tail", "is_failed"), [(b"", False), (FAILED, True), (EXPIRED, True)])
def test_only_a_deregistration_ends_the_failure_of_an_instance(tail, is_failed):
    peer = ScriptedPeer()
    peer.put("a", record(ttl_ms=5000))
    peer.take_back("a", record())
    peer.put("b", remote_op("remove", START + 1, tail=tail))
    assert len([*peer.registry.failed.current(peer.now)]) == is_failed


def test_a_conflict_of_ids_is_reported_although_lookups_do_not_change():
    peer = ScriptedPeer()
    peer.registry.register(Registration(service="orders", id="one", port=1), peer.now)
    peer.changes.clear()
    peer.put("a", record(START - 1))
    assert [(type(change), change.by) for change in peer.changes] == [(Contested, "a")]


def test_instances_that_come_and_go_in_one_turn_are_reported_apart(peer):
    old, new = (many("orders", TOLD_APART + 1, record(), prefix) for prefix in ("old", "new"))
    peer.write("a", old)
    peer.changes.clear()
    peer.write("a", dict.fromkeys(old) | new)
    assert causes(peer) == [("deregistered", "a"), ("registered", None)]


def test_an_edit_ends_with_the_peer_of_its_process(peer):
    peer.put("a", record())
    peer.put("b", record(START + 1, registered_ms=ms(START), lives_with="a"))
    peer.fail("a")
    assert causes(peer)[-1] == ("peer-died", "a")


@pytest.mark.parametrize("fields", [{"registered_ms": ms(1)}, {"ttl_ms": 1000}])
def test_a_leftover_of_a_dead_owner_does_not_explain_an_end(peer, fields):
    peer.put("a", record(**fields))
    peer.fail("a")
    peer.run(2)
    peer.put("b", record(START + 1, registered_ms=ms(START)))
    peer.take_back("b", record())
    assert causes(peer)[-1] == ("deregistered", "b")


def test_an_owner_deregisters_its_own_instance():
    peer = ScriptedPeer()
    peer.registry.register(Registration(service="orders", id="one", port=1), peer.now)
    peer.registry.withdraw(*ONE, peer.now)
    assert causes(peer) == [("registered", None), ("deregistered", "me")]


def test_only_the_unverified_ones_of_the_returning_instances_are_named_so(peer):
    two = "payments", "two"
    peer.put("a", record())
    peer.put("b", record(), two)
    peer.fail("a")
    peer.take_back("b", record(), two)
    peer.changes.clear()
    with peer.one_turn():
        peer.put("a", record(ttl_ms=600_000))
        peer.put("b", record(START + 1), two)
    assert causes(peer) == [("unverified", None), ("registered", None)]


def test_an_earlier_restart_does_not_explain_an_end(peer):
    peer.restart("a", encoded(record()))
    peer.take_back("a", record())
    assert causes(peer)[-1] == ("deregistered", "a")


@pytest.mark.parametrize("count", [TOLD_APART, TOLD_APART + 1])
def test_many_instances_of_one_owner_are_reported_together(peer, count):
    peer.write("a", many("orders", count, record()))
    peer.fail("a")
    numbers = [1] * count if count == TOLD_APART else [count]
    expected = [(why, number) for why in ("registered", "peer-died") for number in numbers]
    assert [(change.why, change.number) for change in peer.changes] == expected


def test_ended_instances_are_listed_for_three_minutes(peer):
    peer.put("a", record())
    peer.take_back("a", record())
    ended = peer.registry.ended
    assert [(at, instance.id) for at, instance in ended(START + 179)] == [(START, "one")]
    assert ended(START + 181) == []


@pytest.mark.parametrize(("seconds", "why"), [(20, "unverified"), (200, "found")])
def test_an_instance_that_returns_unverified_is_not_new(peer, seconds, why):
    peer.put("a", record())
    peer.fail("a")
    peer.run(seconds)
    peer.put("a", record(ttl_ms=600_000))
    assert causes(peer)[-1] == (why, None)


@pytest.mark.parametrize("departure", ["fail", "leave"])
@pytest.mark.parametrize(("fields", "why"), [({}, "found"), ({"ttl_ms": 600_000}, "verified")])
def test_an_unchanged_record_counts_again_in_the_next_life_of_its_owner(
    peer, departure, fields, why
):
    peer.put("a", record(**fields))
    getattr(peer, departure)("a")
    peer.run(20)
    peer.changes.clear()
    peer.restart("a", encoded(record(**fields)))
    assert causes(peer) == [(why, None)]
    peer.run(700)
    assert peer.shown("owner", "verified") == ("a", True)


def test_subscribers_hear_of_their_services_and_of_new_reasons():
    peer, heard = ScriptedPeer(), []
    subscriptions = [
        peer.registry.subscribe(topic, lambda service, topic=topic: heard.append((topic, service)))
        for topic in ("orders", "unknown", None)
    ]
    peer.registry.register(Registration(service=ONE[0], port=1), peer.now)
    assert sorted(heard, key=str) == [("orders", "orders"), (None, "orders")]
    heard.clear()
    peer.reasons = (Reason("disk", "full"),)
    peer.join("d")
    assert sorted(heard, key=str) == [("orders", "orders"), ("unknown",) * 2, (None, "orders")]
    assert peer.registry.statistics()["subscriptions"] == len(subscriptions)


def test_a_subscription_hears_of_any_spelling_of_its_service():
    peer, heard = ScriptedPeer(), []
    subscription = peer.registry.subscribe("cafe\u0301", heard.append)
    peer.put("a", record(), ("caf\u00e9", "one"))
    assert heard == ["caf\u00e9"]
    peer.put("a", record())
    index_of, to_all = peer.registry.index_of, peer.registry.subscribe(None)
    assert subscription.index == index_of("caf\u00e9") < to_all.index == index_of(None)
