"""`needs`: services that fail because a service that they need is out of reach."""

from itertools import pairwise
from random import Random

import pytest

from gossamer.simulations import simulate
from gossamer.simulations.report import cause_findings, failed_calls, report_of, verdict
from gossamer.simulations.scenario import ScenarioError, from_document

ZONE_DIES = {"at": 2, "for": 6, "crash": "c", "host": True}
IN_C = "its only instance is in c, on a host without power"


def scenario(needs, *events, called=("api",), **changes):
    """Return three zones with a peer each; a service runs at all, unless `changes` says more."""
    names = dict.fromkeys([*needs, *(name for needed in needs.values() for name in needed)])
    return {
        "peers": 3,
        "duration": 10,
        "zone": [{"name": zone} for zone in "abc"],
        "workload": {"instances": 0, "lookups": 0},
        "service": [
            {"name": name, "needs": list(needs.get(name, ())), **changes.get(name, {})}
            for name in names
        ],
        "caller": [{"service": name, "lookups": 5, "timeout": 1} for name in called],
        "event": list(events),
    }


def falls(report):
    return {root.service: root.falls for root in report.root_causes}


def test_the_verdict_leads_with_the_root_and_names_who_falls_even_without_a_caller():
    needs = {"api": ["auth"], "auth": ["kafka"], "billing": ["kafka"], "search": []}
    report = simulate(scenario(needs, ZONE_DIES, kafka={"peers": "c"}))

    root = f"kafka is down: {IN_C}; auth, billing and api fall with it"
    chain = "api is down for a and b: it needs auth, which needs kafka"
    word, why = verdict(report)
    assert (word, why[: len(root)], why.count("api")) == ("WARNING", root, 1)
    assert cause_findings(report) == [root, chain]
    assert [row.outage for row in report.reach[:2]] == pytest.approx([6, 6], abs=0.5)
    assert report.uncalled == ["billing", "search"]
    assert any("call their needs in turn" in line for line in report.assumptions)
    assert report_of(report.as_json()).root_causes == report.root_causes


def test_a_root_with_callers_of_its_own_is_told_once():
    document = scenario({"api": ["db"]}, ZONE_DIES, called=("db", "api"), db={"peers": "c"})
    assert cause_findings(simulate(document)) == [
        f"db is down: {IN_C}; api falls with it",
        "api is down for a and b: it needs db",
    ]


def test_a_direct_need_is_named_before_a_detour_to_the_same_root():
    needs = {"auth": ["db"], "api": ["auth", "db"]}
    document = scenario(needs, ZONE_DIES, called=("auth", "api"), db={"peers": "c"})
    causes = {
        impact.cause for row in simulate(document).reach for impact in row.impacts if impact.root
    }
    assert causes == {"it needs db"}


def test_each_of_two_roots_is_named():
    in_c = {"peers": "c"}
    report = simulate(scenario({"api": ["db", "queue"]}, ZONE_DIES, db=in_c, queue=in_c))
    assert cause_findings(report)[:2] == [
        f"{root} is down: {IN_C}; api falls with it" for root in ("db", "queue")
    ]


def test_the_root_of_most_failed_calls_leads_even_if_another_came_earlier_and_later():
    blips = {"at": 0.5, "for": 0.5, "every": 8, "times": 2, "errors": "queue"}
    report = simulate(scenario({"api": ["queue", "db"]}, blips, {"at": 2, "for": 6, "stop": "db"}))
    assert verdict(report)[1].startswith("db is down: ")
    assert [cause.split()[0] for cause in cause_findings(report)[:2]] == ["db", "queue"]


@pytest.mark.parametrize(("seconds", "leads"), [(1, False), (6, True)])
def test_a_root_does_not_lead_if_another_service_was_down_far_longer(seconds, leads):
    events = {"at": 1, "for": seconds, "errors": "db"}, {"at": 1, "for": 8, "stop": "pay"}
    report = simulate(scenario({"api": ["db"], "pay": []}, *events, called=("api", "pay")))
    assert verdict(report)[1].startswith("db is down: ") == leads
    assert "pay is down" in verdict(report)[1]
    assert cause_findings(report)[0].startswith("db is down: ")


def test_a_partition_takes_down_only_the_side_without_the_root():
    cut = {"at": 2, "for": 6, "cut": ["a", "rest"]}
    report = simulate(scenario({"api": ["auth"], "auth": ["db"]}, cut, db={"peers": "c"}))
    assert cause_findings(report)[:2] == [
        "db is down for a: its only instance is in c, behind the cut; auth and api fall with it",
        "api is down for a: it needs auth, which needs db",
    ]


def test_an_instance_that_lacks_a_service_degrades_its_own():
    link = {"at": 2, "for": 6, "cut": ["a", "c"]}
    document = scenario({"api": ["db"]}, link, db={"peers": "c"}, api={"peers": ["a", "b"]})
    document["caller"][0] |= {"peers": "b", "policy": "round-robin"}
    assert cause_findings(simulate(document))[1:] == [
        "api is degraded for b: some of its instances are without db"
    ]


@pytest.mark.parametrize(
    "event", [{"stop": "db"}, {"errors": "db"}, {"hang": "db"}, {"unhealthy": "db"}, {"drain": "c"}]
)
def test_any_fault_of_a_needed_service_spreads_and_ends(event):
    report = simulate(scenario({"api": ["db"]}, {"at": 2, "for": 4, **event}, db={"peers": "c"}))
    assert falls(report) == {"db": ["api"]}
    ends = [outage.at + outage.seconds for row in report.reach for outage in row.outages]
    assert ends == pytest.approx([6] * 3, abs=0.15)


def test_a_service_outlives_its_peer_with_what_it_knew():
    document = scenario(
        {"api": ["db"]}, {"at": 2, "crash": "a"}, api={"peers": "a", "lease": 60}, db={"peers": "c"}
    )
    assert not failed_calls(simulate(document).reach)


def test_a_need_of_one_table_holds_for_all_of_that_name():
    document = scenario({"api": ["db"]}, ZONE_DIES, api={"peers": "a"}, db={"peers": "c"})
    document["service"].append({"name": "api", "peers": "b", "version": "v2"})
    assert [row.down for row in simulate(document).reach[:2]] == [True, True]


@pytest.mark.parametrize("failover", [False, True])
def test_another_region_serves_a_need_only_with_a_failover_rule(failover):
    rule = {"failover": "nearest"} if failover else {}
    document = scenario({"api": ["db"]}, {"at": 2, "stop": "db", "peers": "eu"}, db=rule)
    del document["zone"]
    document |= {"peers": 6, "region": [{"name": "eu"}, {"name": "us"}]}
    report = simulate(document)
    assert [(root.service, root.hit) for root in report.root_causes] == (
        [] if failover else [("db", ["eu"])]
    )


@pytest.mark.parametrize("seed", range(8))
def test_exactly_the_services_with_a_path_to_the_root_fail(seed):
    """The graphs have diamonds, cycles, and services that need themselves."""
    rng, names = Random(seed), [f"s{number}" for number in range(10)]
    needs = {name: rng.sample(names, rng.randrange(3)) for name in names}
    root = next(need for name in names for need in needs[name] if need != name)
    expected = {root}
    for _ in names:
        expected |= {name for name in names if expected.intersection(needs[name])}

    document = scenario(needs, {"at": 1, "for": 2, "errors": root}, called=names)
    report = simulate(document | {"duration": 4})

    assert {row.service for row in report.reach if row.unreached} == expected
    assert {root, *falls(report)[root]} == expected
    assert not any(row.down_at_end for row in report.reach)


def test_the_longest_chain_is_followed_and_shortened():
    names = ["api", *(f"s{number}" for number in range(1, 1000))]
    needs = {name: [need] for name, need in pairwise(names)}
    document = scenario(needs, {"at": 1, "stop": "s999"}, **{n: {"instances": 1} for n in names})
    assert cause_findings(simulate(document | {"duration": 3})) == [
        "s999 is down: its only instance is stopped; s998, s997, s996 and 996 more fall with it",
        "api is down for all callers: it needs s999, through s1, s2, s3 and 995 more",
    ]


def test_a_ladder_of_diamonds_is_not_searched_path_by_path():
    levels = [["api"], *([f"left-{n}", f"right-{n}"] for n in range(40)), ["db"]]
    needs = {name: below for level, below in pairwise(levels) for name in level}
    report = simulate(scenario(needs, {"at": 1, "stop": "db"}) | {"duration": 3})
    assert len(falls(report)["db"]) == 81


@pytest.mark.parametrize(
    ("needs", "words"),
    [
        (
            ["kafak"],
            r"service.needs: there is no \[\[service\]\] named 'kafak'; did you mean kafka",
        ),
        ("api, kafka", "no .* named 'api, kafka'"),
        ([["kafka"]], "must have names, .* not a list"),
        (True, "must have names, .* not true"),
    ],
)
def test_a_mistake_is_refused(needs, words):
    with pytest.raises(ScenarioError, match=words):
        from_document({"service": [{"name": "api", "needs": needs}, {"name": "kafka"}]}, "test")


@pytest.mark.parametrize("needs", ["café", ["cafe\u0301", "café"]])
def test_a_name_may_stand_alone_be_repeated_or_have_another_unicode_form(needs):
    document = {"service": [{"name": "api", "needs": needs}, {"name": "café"}]}
    assert from_document(document, "test").services[0].needs == ("café",)


def test_a_service_falls_only_if_its_callers_had_an_outage():
    link = {"at": 2, "for": 6, "cut": ["a", "c"]}
    needs = {"api": ["db"], "batch": ["db"], "cron": ["db"], "web": ["db"]}
    document = scenario(
        needs,
        link,
        called=("api", "web"),
        db={"peers": "a"},
        cron={"peers": "c"},
        web={"peers": "c"},
    )
    for caller in document["caller"]:
        caller["peers"] = "b"
    assert verdict(simulate(document))[1].startswith(
        "db is down for c: its only instance is in a, behind the cut;"
        " web and cron fall with it; api and batch are degraded; "
    )


@pytest.mark.parametrize("permanent", [False, True])
def test_a_dead_permanent_instance_is_listed_because_its_checks_are_not_simulated(permanent):
    db = {"peers": "c", "permanent": permanent}
    [row, *_] = simulate(scenario({"db": []}, ZONE_DIES, called=["db"], db=db)).reach
    note = " (the checks of permanent instances are not simulated)" if permanent else ""
    assert row.cause == f"{IN_C}, but still listed{note}"
