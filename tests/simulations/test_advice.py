"""Changes that are tried when callers could not reach a service."""

from dataclasses import replace

import pytest

from gossamer.simulations import advise, simulate
from gossamer.simulations.report import Advice, advice_findings
from gossamer.simulations.scenario import (
    CrashAction,
    CutAction,
    DisturbAction,
    Event,
    NamedService,
    Scenario,
    ServiceCaller,
    WorkloadSettings,
    Zone,
    from_document,
)

CUT = Event(at=2, lasts=15, action=CutAction(groups=(("dublin",), ("frankfurt",))))
SCENARIO = Scenario(
    name="test",
    summary="",
    peers=6,
    duration=20.0,
    zones=(Zone(name="dublin"), Zone(name="frankfurt")),
    workload=WorkloadSettings(instances=0, lookups=0),
    services=(NamedService(name="pay", peers=("frankfurt",), instances=1),),
    callers=(ServiceCaller(service="pay", lookups=10.0, retries=0, timeout=2.0),),
    events=(CUT,),
)


@pytest.mark.long
def test_an_instance_in_the_zone_is_proposed_after_a_run_with_it() -> None:
    """Callers that had no instance to call are not told to call in another way."""
    report = advise(SCENARIO, simulate(SCENARIO))

    [found] = report.advice
    assert (
        found.change
        == "one more instance of pay on p0 in dublin, and prefer_zone = true for the callers"
    )
    assert found.helps
    assert [(each.service, each.zone) for each in found.reach] == [("pay", "dublin")]
    assert found.reach[0].unreached == 0


@pytest.mark.long
def test_retries_are_proposed_if_there_was_another_instance() -> None:
    """Each way of calling is tried alone, and the report says which one helps."""
    scenario = replace(
        SCENARIO,
        duration=8.0,  # each caller loses about one call, which must exceed 1 % of its calls
        zones=(),
        callers=(replace(SCENARIO.callers[0], keep_alive=0.0),),
        services=(NamedService(name="pay", instances=3),),
        events=(Event(at=2, action=CrashAction(who=("p2",), host=True)),),
    )

    report = advise(scenario, simulate(scenario))

    helps = {each.change: each.helps for each in report.advice}
    assert helps["6 retries"]
    assert not helps["a timeout of 1 s"]


@pytest.mark.long
def test_a_lease_is_proposed_if_only_the_process_of_the_peer_ended() -> None:
    """It keeps no service on a host that dies, and then is not named."""
    died = Event(at=2, action=CrashAction(who=("p3",)))
    process = replace(SCENARIO, duration=8.0, events=(died,))
    host = Event(at=2, action=CrashAction(who=("p3",), host=True))
    other = Event(at=3, action=CrashAction(who=("p0",)))

    found = [
        [each.change for each in advise(scenario, simulate(scenario)).advice]
        for scenario in (process, replace(process, events=(host, other)))
    ]

    lease = "a lease of 20 s for pay, outside the peers' processes"
    assert lease in found[0]
    assert found[1]
    assert lease not in found[1]


@pytest.mark.long
def test_large_scenarios_are_tried_on_request() -> None:
    """Without a request, the report only says that changes were not tried."""
    report = simulate(SCENARIO)
    large = replace(report, work=replace(report.work, events=1_000_000))

    assert advise(SCENARIO, large).advice_skipped
    assert advise(SCENARIO, large, wanted=False) == large


@pytest.mark.long
def test_a_single_failed_call_needs_no_advice() -> None:
    """In a small mesh, one call can be more than one in a hundred."""
    report = simulate(SCENARIO)
    rows = [replace(each, calls=50, unreached=0.02) for each in report.reach]
    once = replace(report, reach=rows)
    assert advise(SCENARIO, once) == once


@pytest.mark.long
def test_a_fallback_is_proposed_if_leases_ended_with_their_peer() -> None:
    pay = replace(SCENARIO.services[0], lease=2.0, external=True, zone="dublin", fallback=())
    scenario = replace(
        SCENARIO, services=(pay,), events=(Event(at=1, action=CrashAction(who=("p3",))),)
    )

    advice = advise(scenario, simulate(scenario)).advice[0]

    assert (advice.change, advice.helps) == ('fallback = "all" for the leases of pay', True)
    assert not any(row.unreached for row in advice.reach)


@pytest.mark.long
def test_each_change_is_judged_alone_and_by_all_callers_that_it_affects() -> None:
    """A short timeout fails the calls from dublin, which are only slow without it."""
    slow = DisturbAction(who=("p0",), to=("p3",), lag_ms=550)
    cut = CutAction(groups=(("p5",), ("p3",)))
    scenario = replace(
        SCENARIO,
        duration=6.0,
        callers=(replace(SCENARIO.callers[0], peers=("p0", "p5")),),
        events=(Event(at=1, lasts=2, action=slow), Event(at=1, lasts=1.8, action=cut)),
    )
    original = simulate(scenario)
    assert [row.zone for row in original.reach if row.unreached] == ["frankfurt"]

    report = advise(scenario, original)

    tried = {advice.change: advice for advice in report.advice}
    assert tried.keys() >= {"a timeout of 1 s", "6 retries", "the policy peak-ewma"}
    assert [row.zone for row in tried["a timeout of 1 s"].reach] == ["dublin", "frankfurt"]
    assert "This did harm: a timeout of 1 s (" in "".join(advice_findings(report))


@pytest.mark.long
def test_a_verdict_follows_from_the_number_of_failed_calls() -> None:
    report = simulate(replace(SCENARIO, duration=3.0))

    def failing(count):
        return [replace(report.reach[0], calls=1000, unreached=count / 1000)]

    counts = {"a": 150, "b": 105, "c": 95, "d": 60}
    advice = [Advice(change=name, helps=False, reach=failing(counts[name])) for name in counts]
    assert advice_findings(replace(report, reach=failing(100), advice=advice)) == [
        "This did harm: a (150 calls failed, not 100)",
        "This helped only in part: d (60 calls failed, not 100)",
        "This did not help: b; c",
    ]


def advice_with_needs(*services, event=None):
    document = {
        "peers": 4,
        "duration": 14,
        "zone": [{"name": "a"}, {"name": "b"}],
        "workload": {"instances": 0, "lookups": 0},
        "service": list(services),
        "caller": [{"service": "api", "peers": "a", "lookups": 3, "prefer_zone": True}],
        "event": [event or {"at": 2, "crash": "b", "host": True}],
    }
    scenario = from_document(document, "test")
    return advise(scenario, simulate(scenario)).advice


@pytest.mark.parametrize(
    ("auth", "roots"),
    [
        ({"needs": ["db"]}, "db"),
        ({"needs": ["db", "queue"]}, "db and queue"),
        ({"needs": ["db"], "peers": "b"}, "auth and db"),
    ],
)
def test_instances_are_proposed_for_the_roots_also_for_one_behind_another(auth, roots):
    found, *_ = advice_with_needs(
        {"name": "api", "needs": ["auth"]},
        {"name": "auth", **auth},
        {"name": "db", "peers": "b"},
        {"name": "queue", "peers": "b"},
    )
    assert (found.change, found.helps) == (f"one more instance of {roots} on p0 in a", True)


def test_a_lease_is_proposed_for_a_root_that_ended_with_its_peer():
    advice = advice_with_needs(
        {"name": "api", "needs": ["db"], "peers": "a"},
        {"name": "db", "peers": "p3"},
        event={"at": 2, "crash": "p3"},
    )
    assert "a lease of 20 s for db, outside the peers' processes" in [x.change for x in advice]


def changes_tried(*events, **caller):
    document = {
        "peers": 4,
        "duration": 12,
        "zone": [{"name": "a"}, {"name": "b"}],
        "workload": {"instances": 0, "lookups": 0, "probes": 0},
        "service": [{"name": "pay", "peers": "p3"}],
        "caller": [{"service": "pay", "peers": "p0", "lookups": 5, "timeout": 1, **caller}],
        "event": list(events),
    }
    scenario = from_document(document, "test")
    return [advice.change for advice in advise(scenario, simulate(scenario)).advice]


@pytest.mark.long
@pytest.mark.parametrize(
    ("events", "is_tried"),
    [
        ([{"stop": "pay"}], False),
        ([{"errors": "pay"}], False),
        ([{"drain": "all"}], False),
        ([{"stop": "pay", "peers": "b"}], True),
        ([{"stop": "pay", "for": 0.5}, {"cut": ["a", "b"]}], True),
    ],
)
def test_no_instance_is_tried_that_the_same_event_would_take_out(events, is_tried):
    tried = changes_tried(*({"at": 1, "for": 8} | event for event in events))

    assert any("one more instance" in change for change in tried) == is_tried


@pytest.mark.long
def test_a_gateway_that_polls_is_tried_with_a_watch_and_with_no_policy():
    tried = changes_tried({"at": 1, "for": 2, "errors": "pay"}, refresh=5, retries=3)

    assert "refresh = 0, to follow each change" in tried
    assert not any("policy" in change for change in tried)
