"""When a peer copies a permanent instance, drops its copy, or asks others to try the checks."""

from itertools import permutations
from math import inf
from zlib import crc32

import pytest
from virtual.cores import about
from virtual.registry_bench import (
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

from gossamer.gossip import MeshLeft, PreviousLife
from gossamer.peers.model import CheckState
from gossamer.peers.state.records import ANY_PEER
from gossamer.peers.state.registry import Outdated

DAY = 86400
PASSING = (CheckState("http", "passing", "", ms(-100) / 1000),)
CRITICAL = (CheckState("http", "critical", "refused", ms(-10) / 1000),)


def _permanent(at=-100, **values):
    return record(at, **{"held_since": ms(at), **values})


def _trial(*names):
    return tuple(crc32(name.encode()) for name in names)


def _checked(*trial, checks=PASSING, **values):
    return _permanent(portable_checks="[]", checks=checks, trial=_trial(*trial), **values)


def _recover(bench, age=0.0, **items):
    """Start from a disk with an item of each of these peers."""
    parts = {name: dict([encoded(item)]) for name, item in items.items()}
    bench.registry.permanents.recover(parts, age, bench.now)
    bench.handle(PreviousLife(parts.get("me", {}), age, kept=True, copies={}))


# Takeovers


@pytest.mark.parametrize("departure", ["fail", "leave", "restart"])
def test_the_first_successor_copies_the_instance_with_pending_changes(departure):
    bench = RegistryBench()
    bench.put("a", _checked())
    bench.put("b", decision(-50, "a"), report(-40, "a"))
    bench.run(1)
    getattr(bench, departure)("a")
    bench.run(0.125)
    bench.put("c", decision(-60, "a"))  # this does not begin the wait again
    assert bench.seconds_until(bench.mine) == 0.125
    mine = bench.mine()
    assert (mine.stamp, mine.held_since, mine.checks) == (stamp(-100), ms(1.25), PASSING)
    assert (mine.status, mine.report_stamp, mine.override) == ("DOWN", stamp(-40), OUT)
    assert (bench.registry.permanents.is_on_trial(ONE), len(bench.core.published)) == (True, 1)
    assert (bench.count("taken_over"), bench.registry.permanents.has_own) == (1, True)
    assert not bench.registry.permanents.awaits_handover("a")


@pytest.mark.parametrize("event", ["returned", "removed", "copied", "own service"])
def test_no_copy_is_made_that_is_not_needed(event):
    bench = RegistryBench()
    bench.put("a", _permanent())
    bench.fail("a")
    assert bench.registry.awaits_handover("a", bench.now)
    if event == "returned":
        bench.revive("a")
    elif event == "own service":
        bench.register(port=81)
    else:
        bench.put("b", removal(-10, ANY_PEER) if event == "removed" else _permanent())
    assert bench.registry.awaits_handover("a", bench.now) == (event == "own service")
    bench.run(70)
    assert (bench.count("taken_over"), bench.registry.permanents.has_own) == (0, False)


@pytest.mark.parametrize("limit", ["part", "instances"])
def test_a_full_successor_tries_again_after_a_minute(limit):
    bench = RegistryBench(instances=1)
    bench.put("a", _permanent())
    if limit == "instances":
        bench.register("two")
    else:
        bench.fill()
    bench.fail("a")
    bench.run(1.25)
    assert (bench.count("unpublished"), bench.count("taken_over")) == (1, 0)
    bench.make_room()
    bench.registry.withdraw("orders", "two", bench.now)
    assert bench.seconds_until(bench.mine) == 59


@pytest.mark.parametrize("gap", [0, 0.125, 1])
@pytest.mark.parametrize(
    "events", list(permutations(["fail", "restart", "register"])), ids="-".join
)
@pytest.mark.parametrize("registered_at", [-100, 0])
def test_an_override_outlasts_its_holders_disk_until_the_next_holder_has_it(
    events, gap, registered_at
):
    """`b` was behind a partition, and has never seen the override."""
    bench = RegistryBench()
    bench.put("a", _permanent(**overridden(-50)))
    for event in events:
        if event == "register":
            bench.put("b", _permanent(registered_at))
        else:
            getattr(bench, event)("a")
        bench.run(gap)
        assert bench.shown().status == OUT.status
    bench.run(120)
    assert (bench.shown().owner, bench.mine().override) == ("b", OUT)

    bench.put("b", _permanent(registered_at, **overridden(-50)))
    bench.run(20)
    assert (bench.shown().status, bench.mine()) == (OUT.status, None)


@pytest.mark.parametrize("case", ["old disk", "cleared", "removed"])
def test_a_disk_revives_no_override(case):
    bench = RegistryBench()
    _recover(bench, 3 * DAY if case == "old disk" else 0, a=_permanent(**overridden(-50)))
    if case == "removed":
        bench.put("c", removal(-10, ANY_PEER))
    bench.put("b", _permanent(0, override_stamp=stamp(-10) if case == "cleared" else 0))
    bench.run(120)
    assert (bench.shown().status, bench.count("taken_over")) == ("UP", 0)


def test_a_successor_replaces_its_copy_of_an_earlier_registration():
    bench = RegistryBench()
    bench.resume(_permanent())
    bench.put("a", _permanent(-50, port=81))
    bench.fail("a")
    assert bench.seconds_until(lambda: bench.mine().port == 81) == 0.25


def test_the_copy_in_memory_ends_when_a_live_peer_holds_the_instance():
    bench = RegistryBench()
    bench.put("a", _permanent())
    bench.restart("a")
    bench.put("b", _permanent())
    bench.withdraw("b", _permanent())
    assert bench.shown() is None


@pytest.mark.parametrize(("cause", "delay"), [("death", 4.25), ("trial", 4.75)])
def test_a_later_successor_waits_for_those_before_it(cause, delay):
    bench = RegistryBench()
    bench.core.own_update = about("me", epoch=ms(0)).encode()
    for name in "bc":
        bench.core.members[name].epoch = ms(-DAY)
    bench.put("a", _checked() if cause == "death" else _checked("b", "a"))
    if cause == "death":
        bench.fail("a")
    assert bench.seconds_until(bench.mine) == delay


def test_a_peer_without_its_mesh_waits_a_minute_before_it_trusts_its_disk():
    bench = RegistryBench(joined=False)
    bench.run(5)
    _recover(bench, a=_permanent())
    assert bench.shown() is not None
    assert 60 <= bench.seconds_until(bench.mine) < 60.2
    bench.handle(MeshLeft(("192.0.2.9", 7940)))
    assert bench.shown() is None


def test_a_copy_that_only_the_disk_has_ends_when_the_peer_leaves_its_mesh():
    bench = RegistryBench(joined=False)
    _recover(bench, a=_permanent())
    bench.handle(MeshLeft(("192.0.2.9", 7940)))
    assert bench.shown() is None


@pytest.mark.parametrize(
    ("op", "returns"),
    [(removal(-50, ANY_PEER), False), (removal(-150, ANY_PEER), True), (removal(-50, "a"), True)],
)
def test_a_lasting_removal_on_the_disk_ends_the_copies_there(op, returns):
    bench = RegistryBench()
    _recover(bench, a=_permanent(), b=op, c=record(-10, weight=2, failing_requests="most"))
    bench.run(1)
    assert (bench.shown() and bench.shown().weight) == (1 if returns else None)


@pytest.mark.parametrize("owner", ["me", "a"])
@pytest.mark.parametrize("evidence", ["none", "young disk", "unknown age", "copy", "last life"])
def test_an_instance_from_an_old_disk_returns_only_with_evidence(owner, evidence):
    bench = RegistryBench(joined=False)
    bench.core.members["c"].epoch = ms(-9 * DAY)
    age = {"young disk": 2 * DAY, "unknown age": inf}.get(evidence, 3 * DAY)
    _recover(bench, age, **{owner: _permanent()})
    if evidence == "copy":
        bench.put("b", _permanent())
        bench.fail("b")
    elif evidence == "last life":
        bench.resume(_permanent(), from_disk=False)
    bench.core.joined = True
    bench.run(5)
    assert bool(bench.mine()) == bool(bench.shown()) == (evidence != "none")
    assert bench.told == [Outdated(*ONE)] * (evidence == "none" and owner == "me")


@pytest.mark.parametrize("weight", [1, 2])
def test_an_instance_from_an_old_disk_stays_if_it_was_registered_again(weight):
    bench = RegistryBench(joined=False)
    bench.core.members["c"].epoch = ms(-9 * DAY)
    _recover(bench, 3 * DAY, me=_permanent())
    bench.register(permanent=True, weight=weight)
    bench.core.joined = True
    bench.run(1)
    assert bench.mine().weight == weight


# Spare copies


@pytest.mark.parametrize("theirs", [_permanent(), _permanent(5, port=81)])
def test_a_spare_copy_is_withdrawn_after_ten_seconds(theirs):
    bench = RegistryBench()
    bench.resume(_permanent())
    if theirs.port == 81:  # a repeat here does not keep a copy that was replaced since
        bench.register(permanent=True)
    bench.run(5)
    bench.put("a", theirs)
    bench.run(4)
    bench.put("b", report(-200, "a"))  # this does not begin the wait again
    assert bench.seconds_until(lambda: bench.mine() is None) == 6


def test_a_copy_that_becomes_spare_again_gets_the_whole_wait():
    bench = RegistryBench()
    bench.resume(_permanent())
    bench.put("a", _permanent())
    for event in (bench.fail, bench.revive):
        bench.run(3)
        event("a")
    assert bench.seconds_until(lambda: bench.mine() is None) == 10


def test_a_spare_copy_stays_until_the_holder_has_its_override():
    bench = RegistryBench()
    bench.resume(_permanent(**overridden(-50)))
    bench.put("a", _permanent())
    bench.run(25)
    bench.put("a", _permanent(**overridden(-50)))
    assert bench.seconds_until(lambda: bench.mine() is None) == 5
    assert bench.shown().status == OUT.status


@pytest.mark.parametrize("mine", [_permanent(), record(port=81, source="http")])
def test_an_own_record_stays_if_it_is_no_spare_copy(mine):
    bench = RegistryBench()
    bench.resume(mine)
    bench.put("a", _permanent(-50))
    if mine.permanent:
        bench.put("a", _permanent())
        bench.fail("a")
    bench.run(30)
    assert bench.mine().stamp == mine.stamp


@pytest.mark.parametrize(
    ("values", "takes_results"), [({}, True), ({"stamp": stamp(-50), "port": 81}, False)]
)
def test_a_spare_copy_takes_the_results_of_the_holder(values, takes_results):
    bench = RegistryBench()
    bench.resume(_checked(report_stamp=stamp(-5)))
    theirs = _checked(checks=CRITICAL, status="DOWN", report_stamp=stamp(-10), **values)
    for _ in range(2):
        bench.put("a", theirs)
    expected = theirs if takes_results else _checked(report_stamp=stamp(-5))
    assert (bench.mine().checks, bench.mine().report) == (expected.checks, expected.report)
    assert len(bench.core.published) == 1 + takes_results


# Checks


def test_checks_begin_and_end_with_holding_the_instance():
    bench, calls = RegistryBench(), []
    permanents = bench.registry.permanents
    bench.resume(_checked())
    permanents.follow(lambda: calls.append(bench.now))
    assert list(iter(permanents.take_news, None)) == [(ONE, bench.shown(), "[]")]
    bench.set_status()
    assert (permanents.take_news(), calls) == (None, [])
    bench.put("a", _checked())
    assert (permanents.take_news(), calls) == ((ONE, None, ""), [0])
    bench.fail("a")
    assert permanents.take_news() == (ONE, bench.shown(), "[]")
    bench.register(permanent=True)
    assert permanents.take_news() == (ONE, None, "")
    bench.register()
    assert permanents.take_news() is None
    bench.register(permanent=True)
    bench.deregister()
    assert permanents.take_news() == (ONE, None, "")
    assert not permanents.has_own


@pytest.mark.parametrize(
    ("trial", "delay"),
    [
        (("b",), inf),
        (("b", "a"), 0.75),
        (("me", "a"), 0.25),
        (("b", "me", "a"), inf),
        (("b", "x", "y", "a"), 0.75),
        (("b", "x", "y", "z", "a"), inf),
        (("me", "x", "y", "z", "a"), 0.25),
    ],
)
def test_up_to_three_others_and_the_former_owner_try_checks_that_fail(trial, delay):
    bench = RegistryBench()
    bench.put("a", _checked(*trial))
    assert bench.seconds_until(lambda: bench.shown().owner == "me") == delay
    assert bench.registry.permanents.is_on_trial(ONE) == (delay < inf)
    if delay < inf:
        assert (bench.mine().trial, bench.mine().held_since) == (_trial(*trial), ms(-100) - 1)


def _on_trial(*trial, checks=PASSING):
    bench = RegistryBench()
    bench.run(1000)
    bench.resume(_checked(*trial, checks=checks))
    return bench, bench.registry.permanents.trials


def test_a_failure_counts_when_nobody_has_taken_over_for_fifteen_seconds():
    bench, trials = _on_trial("a")
    waits = []
    for _ in range(4):
        waits.append(trials.failed(ONE, bench.now, may_repeat=False))
        bench.run(5)
    assert (waits, bench.mine().trial) == ([True, True, True, False], _trial("a", "me"))
    assert len(bench.core.published) == 2


@pytest.mark.parametrize(
    ("trial", "dead", "waits"),
    [
        (("a",), "abc", False),
        (("a",), "ab", True),
        (("a", "b", "c"), "a", False),
        (("a", "w", "x", "y", "z"), "", True),
        (("a", "w", "x", "y", "z"), "a", False),
        ((), "", False),
    ],
)
def test_a_failure_counts_at_once_if_nobody_is_left_to_try(trial, dead, waits):
    bench, trials = _on_trial(*trial)
    for name in dead:
        bench.fail(name)
    assert trials.failed(ONE, bench.now, may_repeat=True) == waits
    assert bench.mine().trial == (trial and _trial("a", *trial[1:][-3:], "me"))


@pytest.mark.parametrize(("failing_for", "pause"), [(0, 15), (100, 100), (900, 300), (None, 300)])
def test_the_pause_before_another_round_is_as_long_as_the_failure_has_lasted(failing_for, pause):
    since = ms(1000 - (failing_for or 0)) / 1000
    result = CheckState("http", "passing" if failing_for is None else "critical", "", since)
    recent = result._replace(name="tcp", since=ms(1000) / 1000)
    bench, trials = _on_trial("a", "b", checks=(result, recent))
    trials.failed(ONE, bench.now, may_repeat=True)
    for seconds, may_repeat in ((pause - 1, True), (1, False)):
        bench.run(seconds)
        trials.failed(ONE, bench.now, may_repeat=may_repeat)
        assert bench.mine().trial == _trial("a", "b", "me")
    trials.failed(ONE, bench.now, may_repeat=True)
    assert bench.mine().trial == _trial("a", "me")


@pytest.mark.parametrize("end", ["passed", "withdrawn"])
def test_a_new_trial_has_its_whole_time(end):
    bench, trials = _on_trial("a")
    trials.failed(ONE, bench.now, may_repeat=False)
    bench.run(20)
    if end == "passed":
        for _ in range(2):
            trials.passed(ONE, bench.now)
        assert (bench.mine().trial, len(bench.core.published)) == ((), 3)
    bench.registry.withdraw(*ONE, bench.now)
    assert not trials.failed(ONE, bench.now, may_repeat=False)
    bench.resume(_checked("a"))
    assert trials.failed(ONE, bench.now, may_repeat=False)
