"""Disks, permanent instances and operators, and what becomes of acknowledged writes."""

from pathlib import Path

import pytest
from real.needed import outside_ci, sampled
from samples.scenario_files import simulate_text

from gossamer.cli.simulate._summary import show_summary
from gossamer.simulations import ScenarioError, load_scenario, simulate
from gossamer.simulations.report import report_of, verdict

pytestmark = pytest.mark.long
RESTART = 'at = 2, restart = "all", down = 1'


def run(*events, db="permanent = true", measure="lost_writes", **changes):
    tables = ", ".join(f"{{ {event} }}" for event in events)
    text = f"""
        peers = 4
        duration = 14
        zone = [{{ name = "a" }}, {{ name = "b" }}]
        workload = {{ instances = 0, lookups = 0, stored_keys = 8, keys = 1 }}
        service = [{{ name = "db", peers = "b", {db} }}]
        caller = [{{ service = "db", peers = "a", lookups = 5, timeout = 1, retries = 0 }}]
        event = [{tables}]
        expect = [{{ measure = "{measure}", at_most = 0 }}]
    """
    return simulate_text(text, **changes)


def fates(report):
    return {(loss.kind, loss.replicated, loss.on_disk) for loss in report.writes.losses}


def test_a_restart_without_disks_loses_keys_and_permanent_instances(capsys):
    report = run(RESTART)

    assert (report.writes.acknowledged, report.writes.lost, report.writes.lost_safe) == (10, 10, 10)
    assert fates(report) == {("key", True, False), ("permanent instance", True, False)}
    assert report.expectations[0].status == "missed"
    assert report.reach[0].outages[-1].ongoing
    assert report_of(report.as_json()).writes == report.writes
    show_summary(report)
    assert "10 lost" in capsys.readouterr().out


@pytest.mark.parametrize("disks", sampled(["all", "p0", "p3"], in_ci=["p0"]))
@pytest.mark.parametrize(
    "event",
    [
        pytest.param(RESTART, marks=outside_ci),
        pytest.param(f"{RESTART}, graceful = true", marks=outside_ci),
        'at = 2, for = 1, crash = "all", host = true',
    ],
)
def test_one_disk_restores_everything(event, disks):
    report = run(event, disks=disks)

    assert report.expectations[0].met
    assert report.converged
    assert not report.lookups.still_wrong


@pytest.mark.parametrize("graceful", [pytest.param("true", marks=outside_ci), "false"])
@pytest.mark.parametrize("disks", ["p3", pytest.param("p2..p3", marks=outside_ci)])
def test_a_disk_that_starts_after_its_seeds_restores_everything(graceful, disks):
    report = run(
        f'at = 1, restart = "p0..p1", down = 4, graceful = {graceful}',
        f'at = 4, restart = "p2..p3", down = 4, graceful = {graceful}',
        disks=disks,
        duration=25,
    )

    assert report.expectations[0].met
    assert report.converged


@pytest.mark.parametrize(
    "event",
    [pytest.param(f"{RESTART}, graceful = true", marks=outside_ci), 'at = 2, crash = "all"'],
)
def test_writes_are_lost_with_the_last_disk(event):
    report = run(f"{event}, lose_disk = true", disks="a")

    assert fates(report) == {("key", True, True), ("permanent instance", True, True)}


def test_the_mesh_replaces_one_lost_disk():
    assert run('at = 2, restart = "p3", lose_disk = true', disks="all").expectations[0].met


def test_writes_on_the_disk_of_a_stopped_peer_are_neither_lost_nor_confirmed():
    report = run('at = 1, crash = "p3"', 'at = 2, restart = "p0..p2", down = 1', disks="p3")

    assert (report.writes.lost, report.writes.offline) == (0, 10)
    assert report.expectations[0].status == "not measured"


@pytest.mark.parametrize(
    ("crash_at", "host", "disks", "lost_unsaved"),
    [
        (2.52, "false", "all", 0),
        (2.52, "true", "all", 1),
        (2.6, "true", "all", 0),
        (2.6, "false", "a", 1),
    ],
)
def test_a_cut_off_peer_acknowledges_only_what_its_disk_keeps(crash_at, host, disks, lost_unsaved):
    report = run(
        'at = 2, for = 1, cut = ["p3", "rest"]',
        'at = 2.5, drain = "p3"',
        f'at = {crash_at}, for = 1, crash = "p3", host = {host}',
        disks=disks,
    )

    assert report.writes.acknowledged == 11 - lost_unsaved
    assert (report.writes.unsaved, report.writes.lost_unsaved) == (lost_unsaved, lost_unsaved)
    assert report.expectations[0].met


def write_steadily(*events, **changes):
    workload = {"instances": 0, "lookups": 0, "writes": 100, "keys": 100_000}
    mesh = {"peers": 3, "duration": 8, "disks": "all", "workload": workload, "event": events}
    return simulate(mesh | changes).writes


def test_a_kill_of_all_peers_loses_no_write():
    writes = write_steadily({"at": 1.5, "restart": "all", "down": 1})

    assert (writes.lost, writes.unsaved) == (0, 0)


def test_only_durable_writes_survive_a_power_cut_of_all_hosts():
    cut = {"at": 1.5, "for": 1, "crash": "all", "host": True}

    usual, durable = write_steadily(cut), write_steadily(cut, registry={"durable": True})

    assert usual.lost > 0
    assert (durable.lost, durable.lost_unsaved) == (0, usual.lost + usual.lost_unsaved)


def test_a_peer_without_a_disk_refuses_durable_writes():
    mesh = {"peers": 3, "duration": 8, "registry": {"durable": True}}
    mesh["workload"] = {"instances": 0, "lookups": 0, "writes": 20, "stored_keys": 2}

    without, with_one = simulate(mesh), simulate(mesh | {"disks": "p0"})

    assert (without.writes.acknowledged, without.writes.unsaved, without.keys.keys) == (2, 0, 2)
    assert with_one.writes.acknowledged - 2 + with_one.writes.refused == without.writes.refused
    assert 0 < with_one.writes.refused < without.writes.refused
    assert verdict(without)[0] == "WARNING"
    assert "refused, since durable needs a peer with a disk" in str(without)


def test_a_stored_scenario_may_call_its_limit_lost_safe_writes():
    [limit] = run(RESTART, measure="lost_safe_writes").expectations

    assert (limit.measure, limit.measured) == ("lost_writes", 10)


def test_a_peer_on_the_same_host_saves_no_write_of_a_peer_with_a_disk():
    writes = write_steadily({"at": 1.5, "for": 1, "crash": "all", "host": True}, hosts=1)

    assert writes.lost == 0 < writes.lost_unsaved


def test_replicas_survive_the_loss_of_two_peers_with_their_disks():
    events = (
        {"at": 1, "for": 1, "cut": ["p0..p1", "p2"]},
        {"at": 1.5, "for": 1, "crash": "p0..p1", "lose_disk": True},
    )

    usual, replicated = write_steadily(*events), write_steadily(*events, registry={"replicas": 2})

    assert usual.lost > 0
    assert (replicated.lost, replicated.lost_unsaved) == (0, usual.lost)


@pytest.mark.parametrize("cut", [{"cut": ["p0", "rest"]}, {"cut_one_way": ["p1..p2", "p0"]}])
def test_a_write_without_a_confirmation_in_time_is_unsaved_even_if_it_survives(cut):
    writes = write_steadily({"at": 1, "for": 3, **cut}, disks=0)

    # A third of the writes of those seconds.
    assert writes.unsaved == pytest.approx(90, abs=30)
    assert (writes.lost, writes.lost_unsaved) == (0, 0)


def test_writes_that_replace_each_other_at_once_are_all_acknowledged():
    workload = {"instances": 0, "lookups": 0, "writes": 500, "keys": 1}

    assert write_steadily(workload=workload, disks=0, duration=2).unsaved == 0


def test_an_unreplicated_write_does_not_hide_the_loss_of_the_one_before():
    report = run(
        'at = 1, for = 1.5, cut = ["p0", "p1", "p2", "p3"]',
        "at = 1.1, for = 0.5, burst = { writes = 20 }",
        RESTART,
    )

    assert (report.writes.lost, report.writes.lost_unsaved, report.writes.replaced) == (10, 1, 0)
    assert report.writes.unsaved == report.keys.writes > 1


def test_the_example_meets_its_expectations():
    report = simulate(load_scenario(Path(__file__).parents[3] / "examples/power-failure.toml"))

    assert report.converged
    assert [check.met for check in report.expectations] == [True, True]


def test_a_loss_without_a_limit_is_a_warning():
    word, why = verdict(run(RESTART, db="lease = 3", measure="false_deaths"))

    assert word == "WARNING"
    assert "acknowledged writes were lost" in why


@pytest.mark.parametrize(
    ("host", "external", "fails"),
    [
        ("false", "false", False),
        ("true", "false", True),
        pytest.param("true", "true", False, marks=outside_ci),
    ],
)
def test_a_permanent_instance_dies_only_with_its_host(host, external, fails):
    report = run(
        f'at = 2, crash = "b", host = {host}', db=f"permanent = true, external = {external}"
    )

    assert bool(report.reach[0].unreached) == fails
    assert report.expectations[0].met


@pytest.mark.parametrize("db", ['status = "UP"', "lease = 3", "permanent = true"])
@pytest.mark.parametrize(
    "action", ['unhealthy = "db"', 'override = "db"', 'drain = "b"', 'drain = "p2..p3"']
)
def test_instances_stay_out_of_service_through_a_restart_until_the_last_event_ends(action, db):
    events = f"at = 1, for = 3, {action}", f"at = 2, for = 4, {action}", 'at = 3, restart = "p3"'
    report = run(*events, db=db, disks="all", duration=8)

    assert report.reach[0].outage == pytest.approx(5, abs=1)
    assert report.lookups.wrong_for.max < 1
    assert report.expectations[0].met


def test_an_external_instance_renews_its_lease_at_another_peer():
    report = run('at = 1, crash = "b", host = true', db="lease = 3, external = true")

    assert (report.reach[0].unreached, report.lookups.missing) == (0, 0)


@pytest.mark.parametrize("db", ["lease = 3, external = true", "permanent = true", "instances = 1"])
def test_instances_return_with_their_host_without_a_peer(db):
    report = run('at = 1, for = 6, crash = "db-1", host = true', db=f'host = "db-1", {db}')

    assert report.reach[0].outage == pytest.approx(6, abs=1.5)
    assert report.converged


def test_an_instance_can_be_down_from_the_beginning():
    report = run(db='status = "DOWN"', duration=2)

    assert (report.reach[0].unreached, report.lookups.wrong) == (1, 0)


def test_a_deregistration_replaces_the_registration():
    report = run('at = 1, stop = "db"', RESTART, disks="all")

    assert (report.writes.replaced, report.writes.lost, report.writes.offline) == (2, 0, 0)


@pytest.mark.parametrize(
    ("heal", "missed"), [pytest.param("", 2, marks=outside_ci), (", for = 3", 0)]
)
def test_a_broadcast_crosses_a_partition_when_it_heals(heal, missed):
    events = f'at = 1, cut = ["a", "b"]{heal}', 'at = 2, broadcast = "p0"'
    report = run(*events, measure="missed_broadcasts")

    assert (report.broadcasts.delivered, report.expectations[0].measured) == (3 - missed, missed)


def test_self_preservation_follows_the_settings_of_the_registry():
    event, options = 'at = 1, crash = "b", host = true', {"db": "instances = 2", "peers": 8}

    assert run(event, duration=25, **options).lookups.still_wrong
    options["registry.preserve_for"] = 1
    assert not run(event, duration=25, **options).lookups.still_wrong


@pytest.mark.parametrize(
    ("event", "db", "message"),
    [
        (f"{RESTART}, lose_disk = true", "lease = 3", "none of its peers has a disk"),
        (RESTART, "lease = 3, permanent = true", "has no lease"),
        (RESTART, "external = true", "needs permanent"),
        (RESTART, 'zone = "a"', "needs external"),
        (RESTART, 'host = "a"', "is a group of peers"),
        ('at = 1, unhealthy = "db", peers = "a"', "lease = 3", "no instance of db is running"),
    ],
)
def test_what_cannot_happen_is_refused(event, db, message):
    with pytest.raises(ScenarioError, match=message):
        run(event, db=db)


@pytest.mark.parametrize(
    ("skew", "is_lost"), [pytest.param(0, False, marks=outside_ci), (20, True)]
)
def test_a_write_that_loses_to_an_earlier_one_is_lost(skew, is_lost):
    report = run(
        'at = 1, for = 7, cut = ["a", "b"]',
        f'at = 1, skew = "a", seconds = {skew}',
        'at = 1.5, restart = "a"',
        "at = 3, for = 4, burst = { writes = 5 }",
        'at = 5, for = 3, pause = "a"',
        disks="all",
        duration=25,
    )

    assert report.keys.equal
    assert bool(report.writes.lost) == is_lost


def test_a_later_write_replaces_one_from_a_fast_clock():
    report = run(
        'at = 1, for = 3, skew = "all", seconds = 500',
        "at = 1, for = 10, burst = { writes = 5 }",
        'at = 5, for = 1, crash = "all"',
    )

    lost = {loss.name for loss in report.writes.losses if loss.kind == "key"}
    assert lost == {f"key-{index}" for index in range(1, 8)}
