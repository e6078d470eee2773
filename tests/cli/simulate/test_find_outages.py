"""`gossamer simulate find-outages`."""

import json
from itertools import product
from pathlib import Path

import pytest
from real.command_line import gossamer
from real.needed import outside_ci

from gossamer.simulations.outages import OutageSearch
from gossamer.simulations.outages._faults import Fault, by_kind, single_faults
from gossamer.simulations.outages._trials import TrialPlanner
from gossamer.simulations.scenario import Layout, load_scenario, toml_lines
from gossamer.simulations.sweep import Failed, Finished
from gossamer.simulations.sweep._run import attempt, outcome

WEAK = """
workload = { instances = 0, stored_keys = 2 }
zone = [{ name = "a" }, { name = "b" }]
member = [
  { name = "db-1", zone = "a" },
  { name = "web-1", zone = "a" },
  { name = "web-2", zone = "b" },
]
service = [
  { name = "search", peers = "a" },
  { name = "payments", peers = "db-1" },
  { name = "ledger", peers = "db-1" },
  { name = "web" },
  { name = "batch", peers = "db-1" },
]
caller = [
  { service = "search" }, { service = "payments" }, { service = "ledger" }, { service = "web" },
]
"""
REDUNDANT = """
peers = 3
workload = { instances = 0 }
service = [{ name = "db", peers = "p0..p1" }]
caller = [{ service = "db" }]
"""


@pytest.fixture(autouse=True)
def _scratch(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def in_process(runs):
    for run in runs:
        yield outcome(run, attempt(run.scenario, run.model))


def failing(runs):
    for run in runs:
        yield Failed(run, "out of memory")


def search(text, backend=in_process, pair_budget=None):
    Path("mine.toml").write_text(text)
    return OutageSearch("mine.toml", 15, Path("out"), backend).run(pair_budget)


def summaries(report):
    return [finding.summary for finding in report.findings.values()]


@pytest.mark.processes
def test_findings_are_ranked_merged_repeatable_and_gone_after_a_fix():
    Path("mine.toml").write_text(WEAK)
    command = ("simulate", "find-outages", "mine.toml", "--out", "out", "--workers", "1")
    result = gossamer(*command)
    assert result.code == 1
    assert [line for line in result.out.splitlines() if line[:1].isdigit()] == [
        "1. keys are lost if everything restarts",
        "2. payments and ledger are down for all callers if db-1 dies",
        "3. search is down for all callers if zone a dies",
    ]
    assert "the link between a and b fails (for callers in b)" in result.out
    assert "calls of batch: no [[caller]]" in result.out
    for rank, finding in enumerate(search(WEAK, failing).findings.values(), 1):
        repeated = gossamer("simulate", f"out/finding-{rank}.toml", "--json", "--no-advise")
        [limit] = json.loads(repeated.out)["expectations"]
        measured = finding.outages[0].seconds if finding.services else 2
        assert (repeated.code, limit["status"], limit["measured"]) == (1, "missed", measured)
    assert rank == 3

    fixed = WEAK.replace(', peers = "a"', "").replace(', peers = "db-1"', "")
    Path("mine.toml").write_text('disks = "db-1"' + fixed)
    result = gossamer(*command, "--json")  # a slow search reports its progress on stderr
    assert (result.code, json.loads(result.out)["passed"]) == (0, True)
    assert not list(Path("out").glob("finding-*"))


@pytest.mark.long
def test_pairs_respect_the_budget():
    report = search(REDUNDANT, pair_budget=0)
    assert report.passed
    assert report.not_tried[0].startswith("7 of 7 pairs")
    report = search(REDUNDANT, pair_budget=600)
    assert summaries(report) == ["db is down for all callers if p0 dies and p1 dies"]
    assert "pairs" not in report.not_tried[0]


@pytest.mark.long
@outside_ci
def test_a_fault_is_not_blamed_for_an_outage_of_the_healthy_mesh():
    report = search(REDUNDANT.replace('name = "db"', 'name = "db", status = "DOWN"'))
    assert summaries(report) == ["db is down for all callers even without a fault"]


@pytest.mark.long
@outside_ci
def test_external_instances_die_with_their_host_and_zone():
    report = search("""
        peers = 2
        disks = "all"
        workload = { instances = 0 }
        zone = [{ name = "a" }, { name = "b" }]
        service = [
          { name = "db", permanent = true, external = true, host = "10.0.0.9", zone = "c" },
          { name = "cart", lease = 9, external = true, zone = "a" },
          { name = "web", permanent = true, external = true, zone = "a" },
          { name = "web", permanent = true, external = true, zone = "b" },
        ]
        caller = [{ service = "db" }, { service = "cart" }, { service = "web" }]
    """)
    assert summaries(report) == [
        "db is down for all callers if 10.0.0.9 dies",
        "cart is down for all callers if zone a dies",
    ]
    # Zone c has a single host, whose faults stand for it.
    assert not any("zone c" in verdict.trial.text for verdict in report.verdicts)
    assert not report.undecided
    assert "single hosts of the external instances of cart and web" in str(report.not_tried)
    repeated = gossamer("simulate", "out/finding-1.toml", "--no-advise")
    assert (repeated.code, "10.0.0.9 died" in repeated.out) == (1, True)


SITES = ['host = "10.0.0.9"', 'host = "10.0.0.9", zone = "b"', 'zone = "c"', 'zone = "a"']
REMOTE_CALLERS = """
peers = 2
workload = {{ instances = 0 }}
zone = [{{ name = "a" }}, {{ name = "b" }}]
service = [{{ name = "db" }}, {{ name = "web", peers = "a" }}]
caller = [{{ service = "db", {} }}, {{ service = "web", {} }}, {{ service = "web" }}]
"""


@pytest.mark.long
def test_every_trial_has_the_hosts_that_only_callers_name():
    for first, second in product([*SITES, 'host = "10.0.0.9", lookups = 0'], SITES):
        report = search(REMOTE_CALLERS.format(first, second), failing)
        hosts = Layout(load_scenario("mine.toml")).peerless_hosts
        for verdict in report.verdicts:
            assert Layout(verdict.trial.scenario()).peerless_hosts == hosts, verdict.trial.text


@pytest.mark.long
def test_the_loss_of_a_calling_host_harms_no_other_caller():
    report = search(REMOTE_CALLERS.format(SITES[1], SITES[2]))
    statuses = {row["fault"]: row["status"] for row in report.as_json()["tried"]}
    assert statuses["10.0.0.9 dies"] == statuses["zone c dies"] == "harmless"
    assert (summaries(report), report.undecided) == (["web is down for all callers if p0 dies"], [])
    repeated = gossamer("simulate", "out/finding-1.toml", "--json", "--no-advise")
    assert json.loads(repeated.out)["expectations"][0]["status"] == "missed"


def test_a_failed_run_is_no_pass():
    report = search(REDUNDANT, failing)
    assert not report.passed
    assert "if p0 dies: the run failed: out of memory" in report.undecided


def with_outage(seconds_by_duration):
    def backend(runs):
        for run in runs:
            seconds = seconds_by_duration(run.scenario.duration)
            row = {"service": "db", "zone": "", "outage": seconds, "outages": [{"ongoing": True}]}
            yield Finished(run, {"reach": [row] if seconds else [], "writes": None})

    return backend


@pytest.mark.parametrize(("seconds", "reason"), [(0, "no call"), (3, "still failing")])
def test_an_unmeasured_or_unfinished_outage_is_no_pass(seconds, reason):
    report = search(REDUNDANT, with_outage(lambda _: seconds))
    assert not report.passed
    assert not report.findings
    assert reason in report.undecided[0]


def test_a_late_outage_gets_a_longer_run():
    report = search(REDUNDANT, with_outage(lambda duration: duration - 18))
    assert (len(report.findings), report.undecided) == (1, [])


@pytest.mark.parametrize(("offline", "converged"), [(1, True), (0, False)])
def test_writes_that_a_restart_did_not_restore_are_no_pass(offline, converged):
    writes = {"offline": offline, "losses": [], "lost": 0}
    result = {"reach": [], "writes": writes, "converged": converged}
    mesh = "peers = 2\nworkload = { stored_keys = 1 }"
    [undecided] = search(mesh, lambda runs: (Finished(run, result) for run in runs)).undecided
    assert undecided.startswith("stored writes if everything restarts")


@pytest.mark.long
def test_a_mesh_on_one_host_is_no_pass():
    assert "only one host" in search("hosts = 1" + REDUNDANT).undecided[0]


def test_a_file_with_nothing_to_measure_is_refused():
    Path("mine.toml").write_text("peers = 3")
    result = gossamer("simulate", "find-outages", "mine.toml")
    assert (result.code, "no calls or writes" in result.err) == (2, True)


CENTRAL = """
workload = { instances = 0 }
zone = [{ name = "a" }, { name = "b" }]
member = [
  { name = "a1", zone = "a", seed = true },
  { name = "b1", zone = "b" },
  { name = "b2", zone = "b" },
]
service = [{ name = "cart", peers = "a1", lease = 20, external = true, zone = "b" }]
caller = [{ service = "cart", peers = "b1" }]
"""


@pytest.mark.long
def test_leases_and_seeds_that_depend_on_one_peer_are_named():
    report = search(CENTRAL)
    [finding] = report.findings.values()
    assert finding.summary == "cart is down for all callers if a1 dies"
    assert "no heartbeat gets through a1" in finding.outages[0].cause
    assert report.warnings[0].startswith("all leases of cart depend on a1")
    assert report.warnings[-1].startswith("all seeds (a1) are in zone a")

    report = search(CENTRAL.replace("lease = 20", 'lease = 20, fallback = "b1"'))
    assert "a1 dies" not in str(summaries(report))
    assert len(report.warnings) == 1


@pytest.mark.long
def test_the_worst_share_of_failed_calls_is_shown_and_can_be_limited():
    # A caller that follows the mesh at once fails so few calls that a run may have none.
    mesh = REDUNDANT.replace('"db" }]', '"db", retries = 0, timeout = 1, refresh = 10 }]')
    report = search(mesh)
    worst = report.as_json()["worst_failed"]
    assert report.passed
    assert worst["share"] > 0.02
    assert report.worst_failed.endswith(f"of the calls of db failed, if {worst['fault']}")

    limited = OutageSearch("mine.toml", 15, Path("out"), failing, max_failed=0.02).run()
    assert summaries(limited)[0].startswith("db is degraded for all callers")
    assert gossamer("simulate", "out/finding-1.toml", "--no-advise").code == 1


CHAIN = """
workload = { instances = 0 }
member = [{ name = "one" }, { name = "two" }, { name = "three" }]
service = [
  { name = "search", peers = "one" },
  { name = "ads", peers = "one" },
  { name = "api", needs = ["auth"] },
  { name = "auth", needs = ["kafka", "api"] },
  { name = "kafka", peers = "three" },
  { name = "batch", needs = ["kafka"] },
]
caller = [{ service = "search" }, { service = "ads" }, { service = "api" }]
"""


@pytest.mark.long
def test_a_root_cause_without_callers_is_ranked_by_all_that_falls_with_it():
    report = search(CHAIN)

    assert summaries(report) == [
        "kafka is down for all callers if three dies; auth, batch and api fall with it",
        "search and ads are down for all callers if one dies",
    ]
    causes = {k: v["cause"] for k, v in report.as_json()["findings"][0]["services"].items()}
    assert causes == {
        "kafka": "its only instance is at three, on a host without power",
        "api": "it needs auth, which needs kafka",
    }
    assert "calls of batch: no [[caller]]" in report.not_tried
    assert any("still calls a dead one" in line for line in report.not_tried)
    repeated = gossamer("simulate", "out/finding-1.toml", "--no-advise")
    assert "\nFAILED: kafka is down: " in repeated.out


def test_a_trial_calls_all_that_need_what_its_fault_touches_and_outlasts_their_leases():
    names = [f"s{number}" for number in range(12)]
    services = [{"name": name, "peers": "p0", "needs": ["auth"]} for name in names]
    services += [
        {"name": "auth", "peers": "p0", "needs": ["db"]},
        {"name": "db", "peers": "p1", "external": True, "lease": 100},
    ]
    document = {"peers": 3, "service": services, "caller": [{"service": name} for name in names]}
    Path("mine.toml").write_text("\n".join(toml_lines(document)))
    planner = TrialPlanner("mine.toml", 15)
    faults = {fault.text: fault for fault in single_faults(planner.mesh, planner.layout)}

    trial = planner.plan((faults["p1 dies"],))

    assert list(trial.callers) == names
    assert trial.document["duration"] > 100 + 15


THREE_ZONES = """
peers = 3
zone = [{ name = "a" }, { name = "b" }, { name = "c" }]
workload = { instances = 0 }
service = [{ name = "web", needs = ["auth"] }, { name = "auth", instances = { a = 1, b = 1 } }]
caller = [{ service = "web", prefer_zone = true }]
"""


def faults_of(text):
    Path("mine.toml").write_text(text)
    planner = TrialPlanner("mine.toml", 15)
    faults = single_faults(planner.mesh, planner.layout)
    for fault in faults:
        planner.plan((fault,)).scenario()
    return faults


@pytest.mark.long
def test_a_zone_that_is_cut_off_from_both_others_loses_what_only_they_have():
    assert summaries(search(THREE_ZONES)) == [
        "auth is down for callers in c if zone c is cut off; web falls with it"
    ]
    assert gossamer("simulate", "out/finding-1.toml", "--no-advise").code == 1


@pytest.mark.parametrize(
    ("mesh", "cuts"),
    [
        ('zone = [{ name = "a" }, { name = "b" }]', []),
        ('region = [{ name = "eu" }, { name = "us" }]', []),
        (
            'region = [{ name = "x" }, { name = "y" }, { name = "z" }]',
            [["x", ["y", "z"]], ["y", ["x", "z"]], ["z", ["x", "y"]]],
        ),
        (
            """region = [{ name = "eu" }, { name = "us" }]
            zone = [
              { name = "a", region = "eu" }, { name = "b", region = "eu" },
              { name = "c", region = "us" },
            ]""",
            [["a", ["b", "c"]], ["b", ["a", "c"]]],
        ),
    ],
)
def test_each_zone_and_region_is_cut_off_unless_a_link_does_that(mesh, cuts):
    faults = faults_of(f"peers = 9\n{mesh}")
    assert [fault.event["cut"] for fault in faults if "cut off" in fault.text] == cuts


@pytest.mark.parametrize(
    "difference",
    [
        'disks = "p1"',
        'member = [{ name = "p0" }, { name = "p1", seed = true }]',
        'service = [{ name = "db", peers = "p1" }]',
        'service = [{ name = "db", instances = { p0 = 1, p1 = 2, p2 = 1, p3 = 1 } }]',
        'service = [{ name = "db", peers = "p1", lease = 9, external = true }]',
        'service = [{ name = "db", lease = 9, external = true, fallback = "p1" }]',
        'service = [{ name = "db" }]\ncaller = [{ service = "db", peers = "p1" }]',
        'service = [{ name = "db" }]\ncaller = [{ service = "db", fallback = "p1" }]',
    ],
)
def test_a_peer_that_differs_in_anything_has_its_own_trials(difference):
    difference = difference.replace('name = "p', 'name = "m')
    kinds = by_kind(faults_of(f"peers = 4\n{difference}"))
    deaths = [alike for alike in kinds if alike[0].host and not alike[0].gray]
    assert [[min(fault.peers) for fault in alike] for alike in deaths] == [[0, 2, 3], [1]]


def test_the_number_of_trials_does_not_grow_with_peers_that_play_the_same_part():
    def tried(peers):
        report = search(THREE_ZONES.replace("peers = 3", f"peers = {peers}"), failing)
        return {row["fault"]: row["stands_for"] for row in report.as_json()["tried"]}

    small, large = tried(9), tried(60)

    assert len(small) == len(large)
    assert large["p0 dies"] == {}
    assert large["p1 dies"] == {"p1": tuple(f"p{number}" for number in range(2, 20))}


@pytest.mark.long
@outside_ci
def test_shared_trials_have_the_outages_that_each_host_has_in_its_own(monkeypatch):
    mesh = """
        peers = 8
        zone = [{ name = "a" }, { name = "b" }]
        workload = { instances = 0 }
        service = [
          { name = "api", needs = ["db"] },
          { name = "db", peers = "p1" },
          { name = "cache", peers = "p4..p6" },
        ]
        caller = [{ service = "api" }, { service = "cache" }]
    """

    def down(report):
        return {
            row["fault"].replace(host, other, 1): row["down"]
            for row in report.as_json()["tried"]
            for host, others in (row["stands_for"] or {"": ()}).items()
            for other in (host, *others)
        }

    shared = search(mesh)
    monkeypatch.setattr(Fault, "kind", property(lambda fault: fault))
    each = search(mesh)

    assert len(shared.verdicts) < len(each.verdicts)
    assert (down(shared), summaries(shared)) == (down(each), summaries(each))


@pytest.mark.processes
def test_the_report_names_the_hosts_that_a_trial_stands_for():
    Path("mine.toml").write_text(REDUNDANT)
    result = gossamer("simulate", "find-outages", "mine.toml", "--out", "out", "--workers", "1")
    assert "alike      p0 stands for p1\n" in result.out
