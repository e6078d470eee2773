"""Instances and callers have a place in the network, and every outage has a cause."""

import pytest
from real.needed import outside_ci, sampled
from samples.scenario_files import simulate_text

from gossamer.simulations import EventLog, ScenarioError, simulate
from gossamer.simulations.report import call_bands, report_of, verdict
from gossamer.simulations.scenario import from_document

pytestmark = pytest.mark.long

MESH = """
zone = [{ name = "a" }, { name = "b" }, { name = "c" }]
member = [{ name = "a1", zone = "a" }, { name = "b1", zone = "b" }, { name = "c1", zone = "c" }]
workload = { instances = 0, lookups = 0 }
"""
AT_A1 = "instances = { a1 = 2 }"
REMOTE = f'{AT_A1}, lease = 3, external = true, zone = "b"'
CUT = 'at = 2, for = 10, cut = ["a", "rest"]'


def run(service, *events, caller='peers = "b"', limit='measure = "outage", at_most = 3', **changes):
    text = f"""{MESH}
        service = [{{ name = "cart", {service} }}]
        caller = [{{ service = "cart", lookups = 5, timeout = 1, {caller} }}]
        event = [{", ".join(f"{{ {event} }}" for event in events)}]
        expect = [{{ {limit} }}]
    """
    return simulate_text(text, **{"duration": 16, **changes})


@pytest.mark.parametrize(
    "event",
    sampled(
        [
            CUT,
            'at = 2, for = 10, disturb = "a", loss = 1',
            'at = 2, for = 10, cut = ["a1", ["b", "c"]]',
        ],
        in_ci=['at = 2, for = 10, disturb = "a", loss = 1'],
    ),
)
def test_no_call_crosses_a_cut_to_an_external_instance(event):
    report = run(f'{AT_A1}, lease = 90, external = true, zone = "a"', event)

    assert report.reach[0].outage == pytest.approx(10, abs=1)
    assert verdict(report)[1].endswith(
        "cart is down for b: its 2 instances are in a, behind the cut"
    )
    assert report_of(report.as_json()).reach == report.reach


def test_a_host_without_a_peer_is_a_group_and_relays_no_gossip():
    service = f'{AT_A1}, permanent = true, external = true, host = "db"'
    assert run(service, 'at = 2, for = 5, cut = ["db", "b"]').reach[0].outage > 4
    report = run(service, 'at = 2, for = 10, cut = ["a", ["b", "c"]]')
    assert report.convergence.to_reachable.max.seconds < 1
    assert "no zone's fault hits the external instances of cart" in report.assumptions[-1]


@pytest.mark.parametrize(
    ("site", "meant"),
    [
        pytest.param('zone = "B"', "b", marks=outside_ci),
        ('zone = "b "', "b"),
        pytest.param('host = "B1."', "b1", marks=outside_ci),
        pytest.param('zone = "d"', None, marks=outside_ci),
    ],
)
def test_a_site_that_looks_like_one_with_a_peer_is_reported(site, meant):
    report = run(f"{AT_A1}, permanent = true, external = true, {site}", duration=1)

    warnings = [line for line in report.assumptions if "check its spelling" in line]
    assert [f"no fault of {meant!r}" in line for line in warnings] == ([True] if meant else [])


@pytest.mark.parametrize("action", ["crash", "pause"])
def test_a_fault_of_a_host_without_a_peer_needs_the_host_flag(action):
    service = f'{AT_A1}, permanent = true, external = true, host = "db"'
    with pytest.raises(ScenarioError, match="'db' has no peer: add host = true"):
        run(service, f'at = 2, for = 5, {action} = "db"')


@pytest.mark.parametrize(
    "event",
    [
        pytest.param('at = 1, for = 30, cut = ["a", "rest"]', marks=outside_ci),
        'at = 1, crash = "a1"',
    ],
)
@pytest.mark.parametrize(
    ("fallback", "fails"),
    [
        pytest.param("[]", True, marks=outside_ci),
        ('"c1"', False),
        pytest.param("", False, marks=outside_ci),
    ],
)
def test_heartbeats_cross_the_network_to_the_peers_that_a_program_knows(event, fallback, fails):
    report = run(REMOTE + (fallback and f", fallback = {fallback}"), event, duration=20)

    [reach] = report.reach
    assert bool(reach.unreached) == fails
    assert ("no heartbeat gets through a1" in reach.cause) == fails
    assert ("fail over to any peer" in str(report.assumptions)) == (not fallback)


def test_a_leased_instance_on_another_members_host_dies_with_that_host():
    service = f'{AT_A1}, lease = 30, external = true, host = "c1"'
    [reach] = run(service, 'at = 2, for = 6, crash = "c1", host = true').reach
    assert (reach.reason, reach.outage) == ("dead", pytest.approx(6, abs=1))
    assert not run(service, 'at = 2, for = 6, crash = "a1", host = true').reach[0].unreached


@pytest.mark.parametrize("fault", ['crash = "b1"', pytest.param('pause = "b1"', marks=outside_ci)])
def test_a_caller_uses_its_cache_without_its_peer(fault):
    report = run(AT_A1, f"at = 2, {fault}")
    assert report.reach[0].calls > 60
    assert report.expectations[0].met

    report = run(AT_A1, f"at = 2, {fault}", 'at = 8, stop = "cart"')
    assert report.reach[0].cause == "its 2 instances are stopped, but still listed"


@pytest.mark.parametrize(
    "place", [pytest.param('peers = "b1"', marks=outside_ci), 'peers = "b1", zone = "c"']
)
@pytest.mark.parametrize(
    ("fallback", "recovers"), [pytest.param("[]", False, marks=outside_ci), ('"c1"', True)]
)
def test_only_a_caller_with_a_fallback_learns_of_changes_without_its_peer(
    place, fallback, recovers
):
    events = 'at = 1, for = 5, stop = "cart"', 'at = 3, crash = "b1"'
    [reach] = run(AT_A1, *events, caller=f"{place}, fallback = {fallback}").reach

    assert reach.outages[-1].ongoing != recovers
    assert reach.zone == ("c" if "zone" in place else "b")


@pytest.mark.parametrize(
    "measure", [pytest.param("outage", marks=outside_ci), "unreached", "wrong"]
)
@pytest.mark.parametrize(
    "fault", sampled(['crash = "all"', 'pause = "all"', 'crash = "b"'], in_ci=['pause = "all"'])
)
def test_time_in_which_no_caller_ran_meets_no_limit(fault, measure):
    event = f"at = 2, for = 6, {fault}, host = true"
    report = run(AT_A1, event, limit=f'measure = "{measure}", at_most = 100')

    assert report.expectations[0].status == "not measured"
    assert "not measured for 6 s" in call_bands(report)[0].result


def test_the_callers_of_other_zones_observe_the_loss_of_one():
    event, callers = 'at = 2, for = 6, crash = "b", host = true', 'peers = ["b", "c"]'
    assert run(AT_A1, event, caller=callers).expectations[0].met
    limit = 'measure = "outage", zone = "b", at_most = 100'
    assert not run(AT_A1, event, caller=callers, limit=limit).expectations[0].met


@pytest.mark.parametrize(
    ("fault", "reason", "is_retried"),
    [
        pytest.param('errors = "cart", peers = "a1"', "error", False, marks=outside_ci),
        pytest.param('hang = "cart", peers = "a1"', "timeout", False, marks=outside_ci),
        pytest.param('pause = "a1"', "timeout", False, marks=outside_ci),
        ('crash = "a1"', None, True),
        pytest.param('block = "a1", transport = "stream"', "cut", False, marks=outside_ci),
    ],
)
def test_only_what_the_clients_retry_is_retried(fault, reason, is_retried):
    """A refused connection goes to another instance; a status and a read timeout do not."""
    [reach] = run('peers = ["a1", "c1"]', f"at = 2, {fault}").reach

    assert (not reach.unreached) == is_retried
    assert reach.unreached < 0.25, "the broken instance is ejected"
    assert is_retried or reach.reason == reason


@pytest.mark.parametrize("action", ["errors", pytest.param("hang", marks=outside_ci)])
def test_a_helper_spares_other_callers_the_failures_of_a_broken_application(action):
    def failed(helper):
        event = f'at = 1, {action} = "cart", peers = "p0"'
        text = f"""
            peers = 12
            duration = 15
            workload = {{ instances = 0, lookups = 0 }}
            service = [{{ name = "cart", peers = "p0..p2", helper = {helper} }}]
            caller = [{{ service = "cart", timeout = 1, lookups = 2 }}]
            event = [{{ {event} }}]
        """
        return simulate_text(text).reach[0].unreached

    assert 0 < failed("true") < 0.8 * failed("false")


def test_events_say_where_instances_run_and_why_calls_failed():
    scenario = {
        "peers": 3,
        "duration": 6,
        "workload": {"instances": 0, "lookups": 0},
        "service": [
            {"name": "db", "instances": 1, "permanent": True, "external": True, "host": "h"}
        ],
        "caller": [{"service": "db", "timeout": 1}],
        "event": [{"at": 2, "crash": "h", "host": True}],
    }
    events = EventLog()
    simulate(from_document(scenario, "test"), events=events)

    placed = [(e["time"], e["host"], e["status"]) for e in events if e["kind"] == "instance"]
    assert placed == [(0, "h", "running"), (2, "h", "stopped")]
    failed = [event for event in events if event.get("outcome") == "unreached"]
    assert {(event["instance"], event["reason"]) for event in failed} == {("db-1", "dead")}


def test_probes_measure_convergence_and_are_in_no_other_count():
    probed, plain = (run(AT_A1, **{"workload.probes": count}) for count in (20, 0))

    assert probed.convergence.probes == probed.convergence.complete > 1
    assert plain.convergence.changes == 0
    for part in ("reach", "lookups", "writes", "keys"):
        assert getattr(probed, part) == getattr(plain, part)
    assert run(AT_A1, **{"workload.registrations": 2}).convergence.probes == 0
    assert run(AT_A1, **{"workload.registrations": 1e-6}).convergence.probes == 1


def test_a_name_that_peers_refuse_is_refused_with_its_line():
    with pytest.raises(ScenarioError, match=r":2: service.name: .*zero width joiner"):
        simulate_text('peers = 2\nservice = [{ name = "👩\u200d💻" }]')


def test_both_unicode_forms_of_a_name_are_one_service():
    report = simulate_text("""
        peers = 2
        duration = 4
        service = [{ name = "cafe\u0301" }]
        caller = [{ service = "caf\u00e9", lookups = 5 }]
        event = [{ at = 2, for = 1, stop = "cafe\u0301" }]
    """)
    [row] = report.judged_reach()
    assert row.service == "caf\u00e9"
    assert row.unreached == pytest.approx(0.25, abs=0.15)
