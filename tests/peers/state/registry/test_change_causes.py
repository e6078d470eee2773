"""The cause and the peer that the history gets for each change of lookups."""

from dataclasses import replace

import pytest
from virtual.scripted_core import (
    ONE,
    PLACE,
    START,
    ScriptedPeer,
    encoded,
    ms,
    record,
    remote_op,
    stamp,
)

from gossamer.gossip import MemberForgotten, Reason, encode
from gossamer.peers.model import Override, Registration
from gossamer.peers.state.records import FAILURE, FORM
from gossamer.peers.state.registry._change_notifier import TOLD_APART
from gossamer.peers.state.registry.entries import Manner, removal_tail

DOWN = Override("DOWN", None, "ann", None)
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
    events = []
    peer.follower = lambda batch, _: events.extend(batch)
    for writer, (later, tail) in zip("bc", removals, strict=False):
        peer.put(writer, remote_op("remove", START + later, tail=tail))
    peer.put("a", remote_op("clear", START + 3))
    peer.fail("a")
    peer.registry.handle_all(events, peer.now)
    assert causes(peer)[1:] == [expected]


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


def test_an_earlier_restart_does_not_explain_an_end(peer):
    peer.restart("a", encoded(record()))
    peer.take_back("a", record())
    assert causes(peer)[-1] == ("deregistered", "a")


@pytest.mark.parametrize("count", [TOLD_APART, TOLD_APART + 1])
def test_many_instances_of_one_owner_are_reported_together(peer, count):
    subjects = [("orders", f"i{number}") for number in range(count)]
    peer.write("a", dict(pair for name in subjects for pair in encoded(record(), name).items()))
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
