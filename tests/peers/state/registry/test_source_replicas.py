"""The states of remote sources, and what their replicas see and copy of each other."""

import pytest
from virtual.registry_bench import ONE, OUT, RegistryBench, record, removal, stamp

from gossamer.gossip import encode
from gossamer.peers.model import SourceReplica, SourceState, Unavailable
from gossamer.peers.state.records import (
    FORM,
    RESTART_GRACE,
    SOURCE_STATES,
    decode_source_state,
    encode_source_state,
)
from gossamer.peers.state.registry import Contested, Withdrawn

SOURCE = "kubernetes"
POD = record(source=SOURCE)
CURRENT, STALE = SourceState("g", 5, True, "api"), SourceState("g", 4, False, "api")


def _publish(bench, name, state, source=SOURCE):
    bench.deliver(name, [(f"{SOURCE_STATES}\n{source}", state and encode_source_state(state))])


def _bench(pod=POD, **states):
    """Return a bench with these states by peer, on which `a` has a pod."""
    bench = RegistryBench(instances=1)
    bench.put("a", pod)
    for name, state in states.items():
        if name == "me":
            bench.registry.publish_source(SOURCE, state, bench.now)
        else:
            _publish(bench, name, state)
    return bench


def _stop(bench, name, grace=30):
    bench.deliver(name, [(RESTART_GRACE, encode([FORM, grace * 1000]))])
    bench.leave(name)


def _is_stale(bench):
    return [reason.code for reason in bench.registry.lookup("orders").reasons] == ["source-stale"]


@pytest.mark.parametrize(
    ("states", "is_stale"),
    [
        ({"a": CURRENT}, False),
        ({"a": SourceState("", 5, True)}, False),
        ({"a": STALE}, True),
        ({"a": STALE, "b": CURRENT}, False),
        ({"a": STALE, "me": CURRENT}, False),
        ({"a": STALE, "b": STALE}, True),
        ({"a": STALE, "b": CURRENT._replace(group="other")}, True),
        ({"a": SourceState(), "b": SourceState("", 5, True)}, True),
    ],
)
def test_instances_are_stale_while_no_replica_is_current(states, is_stale):
    assert _is_stale(_bench(**states)) == is_stale


def test_staleness_and_followers_follow_states_and_members():
    bench, calls = _bench(a=STALE, b=CURRENT), []
    bench.registry.sources.followers[SOURCE] = lambda: calls.append(_is_stale(bench))
    bench.fail("c")
    assert calls == []
    bench.fail("b")
    assert (_is_stale(bench), len(calls)) == (True, 1)
    _publish(bench, "a", None)
    assert (_is_stale(bench), len(calls), bench.count("refused_records")) == (False, 2, 0)
    _publish(bench, "a", STALE, "no name")
    assert bench.count("refused_records") == 1


def test_the_origin_of_a_published_state_defaults_to_its_group():
    bench = _bench()
    for state, origin in ((CURRENT, "api"), (SourceState("g"), "g")):
        bench.registry.publish_source(SOURCE, state, bench.now)
        assert decode_source_state(bench.core.published[-1]).origin == origin


def test_an_unchanged_state_is_not_published_again():
    bench = _bench()
    for _ in range(2):
        bench.registry.publish_source(SOURCE, SourceState("g", 1), bench.now)
    assert len(bench.core.published) == 1


@pytest.mark.parametrize(
    ("group", "origin", "replicas", "relatives"),
    [("g", "api", "a", "b"), ("h", "api", "b", "a"), ("g", "other", "a", ""), ("", "", "", "")],
)
def test_replicas_share_the_group_and_relatives_only_the_origin(group, origin, replicas, relatives):
    bench = _bench(me=CURRENT, a=CURRENT, b=CURRENT._replace(group="h"), c=SourceState())
    _publish(bench, "c", CURRENT, "container")
    sources = bench.registry.sources
    assert [peer.peer for peer in sources.replicas(SOURCE, group, 0)] == list(replicas)
    assert [peer.peer for peer in sources.relatives(SOURCE, group, origin, 0)] == list(relatives)


@pytest.mark.parametrize(
    ("event", "seconds", "is_listed"),
    [
        ("none", 0, True),
        ("fail", 60, True),
        ("leave", 0, False),
        ("stop", 29, True),
        ("stop", 30, False),
    ],
)
def test_a_replica_that_has_left_is_listed_for_its_grace(event, seconds, is_listed):
    bench = _bench(a=CURRENT)
    bench.run(7)
    if event == "stop":
        _stop(bench, "a")
    elif event != "none":
        getattr(bench, event)("a")
    expected = SourceReplica("a", 5, True, event == "none", is_listed)
    assert bench.registry.sources.replicas(SOURCE, "g", bench.now + seconds) == [expected]


@pytest.mark.parametrize(
    ("state", "event", "delay", "grace_ends"),
    [
        (STALE, "leave", 1, True),
        (STALE, "leave", 0, False),
        (STALE, "fail", 1, False),
        (STALE, "stop", 1, False),
        (STALE._replace(version=0), "leave", 1, False),
        (STALE._replace(group="other"), "leave", 1, False),
    ],
)
def test_a_replica_that_leaves_for_good_ends_the_graces_of_those_before(
    state, event, delay, grace_ends
):
    bench = _bench(a=CURRENT, b=state)
    _stop(bench, "a")
    bench.run(delay)
    if event == "stop":
        _stop(bench, "b")
    else:
        getattr(bench, event)("b")
    assert (bench.shown() is None) == grace_ends


@pytest.mark.parametrize(
    "states",
    [
        {"a": CURRENT},
        {"a": CURRENT, "b": STALE},
        {"a": CURRENT, "b": CURRENT._replace(group="other")},
        {"a": SourceState("", 5, True)},
    ],
)
def test_a_stopped_replica_stays_on_disk_while_its_instances_are_listed(states):
    bench = _bench(**states)
    _stop(bench, "a")
    assert bench.shown().owner == "a"
    assert list(bench.registry.lingering_instances()) == ["a"]
    bench.run(31)
    assert list(bench.registry.lingering_instances()) == []


def _copy(bench, replica="a"):
    return bench.registry.copy_from_replica(SOURCE, replica, ONE, bench.now)


def test_a_copy_is_a_standby_that_follows_the_replica():
    bench = _bench(a=CURRENT)
    assert bench.registry.sources.subjects("a") == [ONE]
    assert [_copy(bench), _copy(bench), len(bench.core.published)] == [True, True, 1]
    assert (bench.mine().stamp, bench.shown().owner) == (POD.stamp - 1, "a")
    bench.set_status()
    bench.put("a", record(-50, port=81, source=SOURCE))
    _copy(bench)
    mine = bench.mine()
    assert (mine.port, mine.report_stamp, mine.override.status) == (81, stamp(-50), OUT.status)
    bench.withdraw("a", POD)
    assert bench.registry.sources.subjects("a") == [ONE]
    assert [_copy(bench), _copy(bench), bench.mine()] == [True, True, None]


@pytest.mark.parametrize("state", [None, SourceState("g")])
def test_nothing_is_copied_from_a_replica_without_a_list(state):
    bench = _bench(a=state)
    assert (_copy(bench), _copy(bench, "b"), bench.mine()) == (False, False, None)


@pytest.mark.parametrize("pod", [record(source="http"), POD])
def test_a_copy_needs_a_valid_record_of_the_source(pod):
    bench = _bench(pod, a=CURRENT)
    if pod == POD:
        bench.put("b", removal(-50, "a"))
    assert (_copy(bench), bench.core.published) == (True, [])


def test_a_copy_replaces_no_instance_of_another_source_and_obeys_the_limit():
    bench = _bench(a=CURRENT)
    bench.register(port=81)
    assert (_copy(bench), bench.mine().port) == (True, 81)
    bench.put("a", POD, id="two")
    with pytest.raises(Unavailable):
        bench.registry.copy_from_replica(SOURCE, "a", ("orders", "two"), bench.now)


@pytest.mark.parametrize(
    ("own_port", "has_left", "is_leftover"),
    [
        (None, False, True),
        (80, False, False),
        (81, False, True),
        (None, True, False),
        (81, True, False),
    ],
)
def test_a_leftover_is_a_listed_instance_that_this_peer_lacks(own_port, has_left, is_leftover):
    bench = _bench(a=CURRENT)
    if own_port:
        bench.register(port=own_port, source=SOURCE)
    if has_left:
        bench.leave("a")
    leftover = bench.registry.sources.leftover
    assert (leftover(SOURCE, "a", ONE, bench.now) is not None) == is_leftover
    assert leftover(SOURCE, "b", ONE, bench.now) is None


@pytest.mark.parametrize(("group", "is_reported"), [("g", False), ("other", True)])
def test_replicas_do_not_report_each_other_as_conflicts(group, is_reported):
    bench = _bench(me=CURRENT, a=CURRENT._replace(group=group), b=CURRENT)
    bench.register(port=81, source=SOURCE)
    assert [type(change) for change in bench.told] == [Contested] * is_reported
    bench.put("b", removal(10))
    assert bench.told[-1] == Withdrawn(*ONE, by="b")
