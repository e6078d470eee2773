"""What a summary says follows from the raw events, by a count that shares no code with it."""

import csv
import re
from collections import Counter
from types import SimpleNamespace

import pytest
from hypothesis import example, given, settings, strategies as st

from gossamer.cli.simulate.replay._data import page_data
from gossamer.simulations import EventLog, ScenarioError, advise, load_scenario, simulate
from gossamer.simulations.report import cause_findings, reach_findings, summary_lines, verdict
from gossamer.simulations.scenario import from_document
from gossamer.simulations.sweep import Finished, plan_of, run_sweep
from gossamer.simulations.sweep._run import compact

pytestmark = pytest.mark.long

# Seconds for the mesh to list an instance again after a fault, and for a call to time out.
RECOVERY = 3.0
ZONES = [{"name": "east"}, {"name": "west"}]


def scenario_of(peers, duration, home, caller, event, **more):
    document = {
        "peers": peers,
        "duration": duration,
        "workload": {"instances": 0, "lookups": 0},
        "service": [{"name": "db", "peers": home}],
        "caller": [{"service": "db", **caller}],
        "event": [event],
        **more,
    }
    return from_document(document, "test")


@st.composite
def scenarios(draw):
    peers = draw(st.sampled_from([4, 6]))
    home, other, *rest = draw(st.permutations([f"p{number}" for number in range(peers)]))
    fault = draw(
        st.sampled_from(
            [
                {"cut": [home, "rest"]},
                {"cut": [home, other]},
                {"cut": [[home, other], "rest"]},
                {"cut_one_way": [other, home]},
                {"crash": home, "host": True},
                {"block": home, "transport": "stream"},
                {"block": home, "direction": "inbound"},
                {"block": other, "direction": "outbound"},
                {"disturb": other, "loss": 0.7},
                {"disturb": home, "loss": 0.33},
                {"errors": "db"},
                {"hang": "db"},
            ]
        )
    )
    return scenario_of(
        peers,
        20,
        draw(st.sampled_from([[home], [home], [home, rest[0]]])),
        {"lookups": draw(st.sampled_from([0.05, 0.3, 2])), "timeout": 0.5, "retries": 1},
        {"at": 2, "for": draw(st.sampled_from([3, 6, 10])), **fault},
        zone=draw(st.sampled_from([[], ZONES])),
        seed=draw(st.integers(1, 999)),
        expect=[{"measure": "outage", "at_most": draw(st.sampled_from([2, 14]))}],
    )


def lossy_instance(seed):
    """Some callers have an outage, and others only lose single calls."""
    loss = {"at": 2, "for": 10, "disturb": "p0", "loss": 0.33}
    caller = {"lookups": 2, "timeout": 0.5, "retries": 1}
    limit = {"measure": "outage", "at_most": 1.5}
    return scenario_of(6, 20, ["p0"], caller, loss, zone=ZONES, seed=seed, expect=[limit])


@settings(max_examples=20, deadline=None)
@given(scenarios())
@example(lossy_instance(1))
@example(lossy_instance(2))
def test_each_sentence_follows_from_the_events(tmp_path_factory, scenario):
    log = EventLog()
    report = simulate(scenario, events=log)
    calls = [event for event in log if event["kind"] == "call"]
    failed = [call for call in calls if call["outcome"] == "unreached"]
    zones = {event["peer"]: event["zone"] for event in log if event["kind"] == "peer"}
    [fault] = [event for event in log if event["kind"] == "fault"]

    check_counts(report, calls, failed)
    for sentence in [*cause_findings(report), verdict(report)[1]]:
        check_who_was_hit(sentence, calls, zones)
        check_what_is_blamed(sentence, fault, zones)
    check_all_who_were_hit_count(report, calls, zones)
    check_outages(report, calls, fault)
    check_limit(report, failed, fault, has_one_instance=len(scenario.services[0].peers) == 1)
    check_sweep_row(tmp_path_factory.mktemp("sweep"), scenario, report, calls, zones)
    page = page_data(report, log)
    assert page["verdict"] == verdict(report)
    assert sum(page["calls"]["unreached"]) == len(failed)


def is_prompt(call, fault):
    """A call that waits for the end of a hang is logged as an ordinary success."""
    has_waited = fault["action"] == "hang" and fault["time"] < call["time"] < fault["until"]
    return not (has_trouble(call) or has_waited)


def has_trouble(call):
    return call["outcome"] != "first" or "reason" in call


def check_counts(report, calls, failed):
    retried = sum(call["outcome"] == "retried" for call in calls)
    counts = f"{len(calls)} made, {len(failed)} failed, {retried} succeeded on a retry"
    assert dict(summary_lines(report))["calls"] == (counts if calls else "not measured")
    word, why = verdict(report)
    if failed and word != "FAILED":
        assert f"but {len(failed)} call" in why


def check_who_was_hit(sentence, calls, zones):
    match = re.search(r"db is \w+ for (.+?)(?: \((\d+) of (\d+) callers?\))?:", sentence)
    if match is None:
        return
    who, count, total = match.groups()
    callers = {call["peer"] for call in calls}
    hit = {call["peer"] for call in calls if has_trouble(call)}
    if count:
        assert int(count) <= len(hit)
        assert int(total) == len(callers)
    if who == "all callers":
        assert hit == callers
    assert set(re.findall(r"\bp\d\b", who)) <= hit
    for zone in re.findall("east|west", who):
        inside = {peer for peer in callers if zones[peer] == zone}
        assert 2 * len(inside & hit) > len(inside)
        assert count or inside <= hit


def check_all_who_were_hit_count(report, calls, zones):
    callers = {call["peer"] for call in calls}
    lost_a_call = {call["peer"] for call in calls if call["outcome"] == "unreached"}
    causes = cause_findings(report)
    counts = []
    named = set()
    for sentence in causes:
        who, count = re.match(r"db is \w+ for (.+?)(?: \((\d+) of .*?\))?:", sentence).groups()
        words = set(re.findall(r"\w+", who))
        covered = {peer for peer in callers if words & {peer, zones[peer], "all", "more"}}
        counts.append(int(count or len(covered)))
        named |= covered
    assert lost_a_call <= named
    assert len(lost_a_call) <= sum(counts)

    # The verdict, the causes and the calls have the same count.
    if match := re.search("db is .*", verdict(report)[1]):
        assert match[0] in causes
    pattern = r"(\d+) of \d+ (?:callers? hit|calls reached no)"
    in_calls = sum(map(int, re.findall(pattern, " ".join(reach_findings(report)))))
    assert max(counts, default=0) <= in_calls <= sum(counts)


def check_what_is_blamed(sentence, fault, zones):
    """Each zone has several hosts, and no cut separates a caller from all of its own zone."""
    if fault["action"] == "block":
        assert "behind the cut" not in sentence
    else:
        assert "firewall" not in sentence
    if match := re.search(r"for (\w+) \(.* in (\w+), behind", sentence):
        assert zones.get(match[1], match[1]) != match[2]


def check_outages(report, calls, fault):
    for outage in (outage for row in report.reach for outage in row.outages):
        end = outage.at + outage.seconds
        assert fault["time"] - RECOVERY <= outage.at < end <= fault["until"] + RECOVERY
        assert outage.at_most >= outage.seconds
        # Some caller that is named had trouble, and no prompt success, in all that time.
        during = [call for call in calls if outage.at + 0.01 < call["time"] < end - 0.01]
        served = {call["peer"] for call in during if is_prompt(call, fault)}
        assert set(outage.hit) <= {call["peer"] for call in calls if has_trouble(call)}
        assert set(outage.hit) - served


def check_limit(report, failed, fault, *, has_one_instance):
    [limit] = report.expectations
    lasted = fault["until"] - fault["time"]
    if lasted + RECOVERY < limit.at_most and not limit.reason.startswith("no caller"):
        assert limit.met
    # Without another instance, a caller reaches none between its first and last failure.
    if fault["action"] not in ("disturb", "block") and has_one_instance:
        for peer in {call["peer"] for call in failed}:
            times = [call["time"] for call in failed if call["peer"] == peer]
            assert times[-1] - times[0] <= limit.at_most or limit.status == "missed"


def check_sweep_row(directory, scenario, report, calls, zones):
    def backend(runs):
        yield Finished(runs[0], compact(report))

    run_sweep(plan_of("test", [({}, scenario)]), directory, backend)
    [row] = csv.DictReader((directory / "runs.csv").read_text().splitlines())
    made = Counter(zones[call["peer"]] for call in calls)
    failed = Counter(zones[call["peer"]] for call in calls if call["outcome"] == "unreached")
    assert row["seed"] == str(scenario.seed)
    if not calls:
        assert row["calls_failed_pct"] == ""
        return
    assert float(row["calls_failed_pct"]) == pytest.approx(100 * failed.total() / len(calls))
    worst = max(failed[zone] / made[zone] for zone in made)
    assert float(row["worst_service_calls_failed_pct"]) == pytest.approx(100 * worst)


def one_caller_is_cut_off(seed):
    cut = {"at": 2, "for": 12, "cut_one_way": ["p0", "p1"]}
    return scenario_of(5, 18, "p1", {"timeout": 1}, cut, seed=seed)


def test_one_caller_that_is_hit_is_named():
    [cause] = cause_findings(simulate(one_caller_is_cut_off(1)))
    assert cause.startswith("db is down for p0 (1 of 5 callers): ")


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        (
            {"block": "p0", "direction": "inbound"},
            "at big, behind a firewall that accepts no connection",
        ),
        (
            {"block": "p3", "direction": "outbound"},
            "running, but the caller's firewall lets no connection out",
        ),
        ({"cut": ["p0", "p3"]}, "at db-1, behind the cut"),
        ({"cut": ["east", "p3"]}, "in east, behind the cut"),
        ({"hold": "p3"}, "running, but all packets of the caller are held"),
        ({"disturb": "p3", "loss": 1}, "running, but all packets of the caller are lost"),
        ({"hold": "p0"}, "at db-1, where all packets are held"),
    ],
)
def test_a_cause_names_a_zone_only_if_all_of_it_is_out_of_reach(fault, cause):
    caller = {"peers": "p3", "lookups": 3, "timeout": 0.5, "retries": 0, "keep_alive": 0}
    member = [{"name": "db-1", "zone": "east", "host": "big"}]
    scenario = scenario_of(4, 4, "p0", caller, {"at": 1, **fault}, zone=ZONES, member=member)

    assert cause_findings(simulate(scenario)) == [
        f"db is down for west: its only instance is {cause}"
    ]


@pytest.mark.parametrize(("keep_alive", "status"), [(60, "met"), (0, "missed")])
def test_a_rare_caller_keeps_its_open_connection_through_a_firewall(keep_alive, status):
    block = {"at": 8, "for": 10, "block": "p0", "direction": "inbound"}
    caller = {"peers": "p1", "lookups": 0.5, "timeout": 1, "retries": 0, "keep_alive": keep_alive}
    limit = {"measure": "outage", "at_most": 3}
    report = simulate(scenario_of(2, 20, "p0", caller, block, expect=[limit]))

    assert report.expectations[0].status == status
    assert bool(report.reach[0].unreached) == (status == "missed")


@pytest.mark.parametrize("seed", [1, 2])
def test_a_further_instance_is_tried_on_another_host(seed):
    scenario = one_caller_is_cut_off(seed)
    advice = advise(scenario, simulate(scenario)).advice[0]
    assert (advice.change, advice.helps) == ("one more instance of db on p0", True)


@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_a_rare_caller_sees_the_outage_that_there_was(seed):
    """With some seeds it makes no call during the cut."""
    limits = [{"measure": "outage", "at_most": seconds} for seconds in (20, 10)]
    cut = {"at": 20, "for": 15, "cut": ["p0", "rest"]}
    caller = {"peers": "p3", "lookups": 0.05}
    report = simulate(scenario_of(4, 60, "p0", caller, cut, seed=seed, expect=limits))

    assert [limit.status for limit in report.expectations] == ["met", "missed"]
    assert 15 <= report.expectations[0].measured < 17


def test_an_outage_ends_when_the_next_prompt_call_begins():
    """That call takes 0.4 s, since some of its packets are lost."""
    loss = {"at": 2, "for": 6, "disturb": "p1", "loss": 0.7}
    caller = {"lookups": 2, "timeout": 0.5, "retries": 1}
    report = simulate(scenario_of(6, 20, ["p0"], caller, loss, zone=ZONES, seed=129))

    last = [outage for row in report.reach for outage in row.outages][-1]
    assert last.at + last.at_most == pytest.approx(6.921, abs=0.001)


def test_an_end_that_no_call_has_shown_is_a_range():
    loss = {"at": 1, "disturb": "p3", "loss": 0.8}
    caller = {"peers": "p3", "lookups": 0.05, "timeout": 1, "retries": 0}
    report = simulate(scenario_of(4, 100, "p0", caller, loss, expect=[]))

    [row] = report.reach
    assert row.unreached
    assert max(outage.at_most - outage.seconds for outage in row.outages) > 5
    assert re.search(r"for \d+ to \d+ s", reach_findings(report)[0])


def test_the_verdict_says_that_a_service_of_the_workload_was_out_of_reach():
    document = {
        "peers": 3,
        "duration": 20,
        "workload": {"services": 1, "instances": 1},
        "event": [{"at": 1, "for": 15, "cut": ["p0", "rest"]}],
    }
    word, why = verdict(simulate(from_document(document, "test")))

    assert word == "WARNING"
    assert "because no working instance was within reach; " in why
    assert why.endswith("(2 of 3 callers): its only instance is at p0, behind the cut")


def test_a_notebook_runs_a_file_or_a_name_and_displays_the_summary(tmp_path):
    file = tmp_path / "tiny.toml"
    file.write_text('summary = "<b>"\npeers = 2\nduration = 2')
    report = simulate(file)

    assert "\nOK: all peers agreed " in str(report)
    assert all(text in str(report) for _, text in summary_lines(report))
    assert "&lt;b&gt;\n\nOK: " in report._repr_html_()
    with pytest.raises(ScenarioError, match="did you mean partition"):
        simulate("partitoin")


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_the_first_simulation_fails_no_call_by_design(seed):
    report = simulate(load_scenario("partition", {"peers": 6, "duration": 35, "seed": seed}))
    assert verdict(report)[0] == "OK"
    assert verdict(report)[1].endswith(" after the fault ended; no call failed")


def test_ipython_shows_a_list_of_reports_with_one_line_for_each():
    report = simulate(from_document({"peers": 2, "duration": 2}, "tiny"))
    texts = []
    for enclosing in ([], [id(texts)]):
        printer = SimpleNamespace(stack=[*enclosing, id(report)], text=texts.append)
        report._repr_pretty_(printer, False)

    assert texts == [str(report), repr(report)]


def test_stale_lookups_do_not_get_the_time_of_a_peer_that_nobody_asked():
    document = {
        "peers": 4,
        "duration": 10,
        "workload": {"instances": 0, "lookups": 0},
        "network": {"latency": {"kind": "constant", "low_ms": 100}},
        "service": [{"name": "db", "peers": "p0..p1"}],
        "caller": [{"service": "db", "peers": "p2", "lookups": 30}],
        "event": [{"at": 1, "for": 6, "hold": "p3"}, {"at": 2, "stop": "db", "peers": "p0"}],
        "expect": [{"measure": "wrong_for", "at_most": 3}],
    }
    report = simulate(from_document(document, "test"))

    stale_for = report.services[0].lookups.wrong_for.max
    assert report.lookups.stale_for == stale_for < 1
    assert dict(summary_lines(report))["lookups"].endswith(f"up to {stale_for * 1000:.0f} ms")
    assert report.expectations[0].measured >= 5
