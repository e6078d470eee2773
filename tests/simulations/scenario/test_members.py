"""Named members, and the traffic rules of callers."""

import tomllib

import pytest

from gossamer.simulations import ScenarioError, load_scenario, simulate
from gossamer.simulations.scenario import Layout, from_document, toml_lines

MESH = """
duration = 6
workload = { instances = 0, lookups = 0 }
zone = [{ name = "a" }, { name = "b" }]
member = [
  { name = "db-1", zone = "b", host = "big" },
  { name = "web-3", zone = "a" },
  { name = "db-2", zone = "b", host = "big" },
]
"""


def read(text):
    return from_document(tomllib.loads(text), "test")


def test_results_name_the_members_and_a_host_takes_all_of_its_own():
    report = simulate(read(MESH + 'event = [{ at = 1, crash = "db-2", host = true }]'))
    assert report.series.peers == ["web-3", "db-1", "db-2"]
    assert report.timeline[0].what == "hosts of db-1 and db-2 died"


@pytest.mark.long
@pytest.mark.parametrize("action", ["broadcast", "drain", "leave", "lose_disk = true, restart"])
def test_every_kind_of_event_takes_names(action):
    report = simulate(read(f'disks = "big"{MESH}event = [{{ at = 1, {action} = "db-2" }}]'))
    assert "db-2" in report.timeline[0].what


@pytest.mark.long
def test_the_disk_of_a_seed_restores_the_mesh():
    document = {
        "duration": 20,
        "member": [{"name": name, "seed": name == "e"} for name in "abcde"],
        "disks": "e",
        "workload": {"instances": 0, "stored_keys": 2},
        "event": [{"at": 1, "for": 1, "crash": "all", "host": True}],
    }
    report = simulate(from_document(document, "test"))
    assert (report.converged, report.writes.lost, report.writes.offline) == (True, 0, 0)


def test_fewer_peers_merge_members_and_keep_their_instances(tmp_path):
    file = tmp_path / "mine.toml"
    file.write_text(MESH + 'service = [{ name = "db", instances = { db-1 = 1, db-2 = 1 } }]')
    scenario = load_scenario(file, {"peers": "2"})
    assert [Layout(scenario).owners(service) for service in scenario.services] == [[1], [1]]
    assert simulate(scenario).left_out.startswith("1 of 3 members")


@pytest.mark.parametrize(("name", "changes"), [("one-host", {}), ("crash", {"hosts": "1"})])
def test_a_number_of_hosts_replaces_those_of_the_members(tmp_path, name, changes):
    file = tmp_path / "mine.toml"
    file.write_text('member = [{ name = "a", host = "x" }, { name = "b", host = "y" }]')
    scenario = load_scenario(name, changes, file)
    assert Layout(scenario).on_host == {"h0": [0, 1]}
    assert scenario.left_out == "the real hosts of the members"


@pytest.mark.extras
def test_the_fast_model_takes_names_and_says_what_it_ignores():
    scenario = read(f'peers = 30\ndisks = "big"{MESH}event = [{{ at = 1, crash = "big" }}]')
    report = simulate(scenario, model="fast")
    assert report.timeline[0].what == "2 peers crashed"
    assert "the hosts of members and disks" in report.model_warning


def test_a_name_wins_over_a_number():
    scenario = read(
        'peers = 2\nmember = [{ name = "p1" }]\nservice = [{ name = "x", peers = "p1" }]'
    )
    layout = Layout(scenario)
    assert (layout.names, layout.owners(scenario.services[0])) == (["p1", "p1-new"], [0])


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("db-2", "db-1", "'db-1' is already a member"),
        ("db-2", "a", "'a' is already a zone"),
        ("db-2", "all", "special meaning"),
        (', zone = "a"', "", "zone: is missing"),
        ('zone = "a"', 'zone = "c"', "named 'c'"),
        ('zone = "a"', 'zone = "a", host = "big"', "already a host in zone 'a'"),
        ('zone = "a"', 'zone = "a", bridge = true', "needs regions"),
        ("duration = 6", "peers = 2", "has 2 members but only 1"),
        ("duration = 6", "hosts = 2", "cannot be combined"),
    ],
)
def test_mistakes(old, new, message):
    with pytest.raises(ScenarioError, match=message):
        read(MESH.replace(old, new))


@pytest.mark.long
@pytest.mark.parametrize(
    ("rules", "fails"),
    [
        ('canary = "v2 100%", deadline = 0.1', True),
        ('canary = "v2 100%", deadline = 0.5', False),
        ('canary = "v2 0%", deadline = 0.1', False),
    ],
)
def test_calls_to_a_dead_canary_fail_if_the_deadline_leaves_no_retry(rules, fails):
    services = """
    service = [{ name = "x", peers = "web-3" }, { name = "x", peers = "db-1", version = "v2" }]
    event = [{ at = 1, crash = "big", host = true }]
    """
    client = "lookups = 5, timeout = 0.2, keep_alive = 0"
    caller = f'caller = [{{ service = "x", peers = "a", {client}, {rules} }}]'
    [reach] = simulate(read(MESH + services + caller)).reach
    assert bool(reach.unreached) == fails


def test_written_toml_reads_back():
    document = {"a.b": [{'"\x7fß': [1e-7, True]}], "empty": [], "table": {"inner": {}}}
    assert tomllib.loads("\n".join(toml_lines(document))) == document
