"""Whole simulations of small meshes with the faithful model."""

import gc
import os
import subprocess
import sys
from dataclasses import replace
from typing import Any

import pytest
from real.needed import outside_ci

from gossamer.gossip.membership import LocalMember
from gossamer.gossip.replication import Replicas
from gossamer.gossip.state import Operation, OwnerState
from gossamer.simulations import Progress
from gossamer.simulations.faithful import run_faithful
from gossamer.simulations.report import SimulationReport
from gossamer.simulations.scenario import (
    Action,
    CrashAction,
    CutAction,
    DisturbAction,
    Event,
    HealAction,
    HoldAction,
    JoinAction,
    Latency,
    LeaveAction,
    NetworkSettings,
    PauseAction,
    RestartAction,
    Scenario,
    ScenarioError,
    SkewAction,
    SlowAction,
    WorkloadSettings,
    Zone,
    ZonePath,
)

CALM = WorkloadSettings(services=3, instances=6, lookups=0.0)
HALVES = CutAction(groups=(("p0..p3",), ("rest",)))


def plan(*events: Event, **changes: Any) -> Scenario:
    values: dict[str, Any] = {
        "name": "test",
        "summary": "A test.",
        "peers": 8,
        "duration": 10.0,
        "workload": CALM,
        **changes,
    }
    return Scenario(events=events, **values)


def run(*events: Event, **changes: Any) -> SimulationReport:
    return run_faithful(plan(*events, **changes), "asked for")


def at(seconds: float, action: Action, **changes: Any) -> Event:
    return Event(at=seconds, action=action, **changes)


@pytest.mark.long
def test_the_same_seed_gives_the_same_digest() -> None:
    """Two runs of a scenario are equal, unless their seeds differ."""
    busy = WorkloadSettings(
        services=3, instances=6, registrations=1, changes=1, deregistrations=0.5
    )
    events = (at(2, HALVES, lasts=3), at(6, CrashAction(who=("2",))))
    first = run(*events, workload=busy, seed=7)
    assert run(*events, workload=busy, seed=7).digest == first.digest
    assert run(*events, workload=busy, seed=8).digest != first.digest


@outside_ci
@pytest.mark.processes
@pytest.mark.long
@pytest.mark.flaky(reruns=0)  # its processes have virtual clocks
def test_the_digest_does_not_depend_on_hash_seeds() -> None:
    """The order of sets must not influence a run, so any PYTHONHASHSEED gives the same digest."""
    script = (
        "from gossamer.simulations.scenario import load_scenario\n"
        "from gossamer.simulations.faithful import run_faithful\n"
        "for name in ('partition', 'churn'):\n"
        "    scenario = load_scenario(name, {'peers': '8', 'duration': '35'})\n"
        "    print(run_faithful(scenario, '').digest)\n"
    )
    digests = {
        subprocess.run(
            [sys.executable, "-c", script],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }
    assert len(digests) == 1
    assert len(digests.pop().split()) == 2


@pytest.mark.long
def test_a_run_leaves_the_frozen_objects_of_the_program_frozen() -> None:
    """Otherwise the collection before each later run would search the whole program."""
    gc.freeze()
    frozen = gc.get_freeze_count()
    run(duration=1.0)
    assert gc.get_freeze_count() == pytest.approx(frozen, rel=0.01)


@pytest.mark.long
def test_progress_is_told_and_changes_nothing() -> None:
    """The callback learns that the mesh is ready, and the digest is the same without a callback."""
    told: list[Progress] = []
    watched = run_faithful(plan(), "asked for", told.append)
    assert told[0] == Progress(0.0, "mesh of 8 peers is ready")
    assert [each.share for each in told] == sorted(each.share for each in told)
    assert watched.digest == run().digest


@pytest.mark.long
def test_what_was_not_seen_is_none_and_not_zero() -> None:
    """Without events and probes, the report has None for all times."""
    report = run(workload=replace(CALM, probes=0))
    assert (report.convergence.changes, report.convergence.complete) == (0, 0)
    assert report.convergence.p50 is None
    assert report.convergence.max is None
    assert report.convergence.curve.x == []
    assert report.detection.crashes == 0
    assert report.detection.first.p50 is None
    assert report.healing.equal_roots.max is None
    assert report.lookups is not None
    assert report.lookups.made == 0
    assert report.lookups.rate is None
    assert report.lookups.wrong_for.max is None
    assert report.converged
    assert report.timeline == []


@pytest.mark.long
def test_series_have_one_item_per_sample() -> None:
    """All series have the same length, and begin with a complete mesh."""
    report = run(duration=5.0)
    series = report.series
    assert series.seconds[0] == 0
    assert series.seconds[-1] == pytest.approx(5.0)
    lengths = {
        len(values)
        for values in (
            series.seconds, series.datagrams, series.bytes, series.stream_bytes, series.alive,
            series.suspect, series.dead, series.left, series.roots, series.wrong,
        )
    }  # fmt: skip
    assert lengths == {len(series.seconds)} == {51}
    assert series.peers == [f"p{number}" for number in range(8)]
    assert series.bands == ["a" * 51] * 8
    assert series.alive[0] == 8 * 7
    assert set(series.roots) == {1}


@pytest.mark.long
def test_every_registration_is_followed_until_all_see_it() -> None:
    """Without faults, each change reaches all peers within a few network hops."""
    report = run(workload=WorkloadSettings(services=3, instances=6, registrations=5, lookups=5))
    found = report.convergence
    assert found.changes == found.complete > 30
    assert found.p50 is not None
    assert 0.000_25 <= found.p50 < 0.05
    assert found.curve.y[-1] == pytest.approx(1.0)
    assert report.lookups is not None
    assert report.lookups.made > 300
    assert report.lookups.missing_behind_cut == 0
    assert report.false_accusations.suspicions == 0


@pytest.mark.long
def test_a_partition_is_not_held_against_the_protocol() -> None:
    """During a partition, accusations across it and lookups without its other side are right."""
    report = run(
        at(1, HALVES),
        duration=30.0,
        workload=WorkloadSettings(services=3, instances=8, registrations=1, lookups=3),
    )
    assert report.lookups is not None
    assert report.lookups.missing_behind_cut > 0
    assert report.false_accusations.suspicions == 0
    assert report.false_accusations.deaths == 0
    assert report.series.dead[-1] == 2 * 4 * 4
    assert report.convergence.complete == report.convergence.changes > 0
    assert report.healing.heals == 0
    assert not report.converged
    assert [each.what for each in report.timeline] == [
        "cut p0..p3 (4 peers) from the rest (4 peers)"
    ]


@pytest.mark.long
def test_a_partition_that_ends_heals() -> None:
    """After the partition the digests become equal, and the report has the time until then."""
    report = run(at(1, HALVES, lasts=14), duration=25.0)
    assert report.healing.heals == 1
    assert report.healing.equal_roots.max is not None
    assert 0 < report.healing.equal_roots.max < 10
    assert report.converged
    assert report.timeline[0].at == 1
    assert report.timeline[0].until == 15
    assert report.series.bands[0][-1] == "a"
    assert "c" in report.series.bands[0].lower()


@pytest.mark.long
def test_heal_ends_what_has_no_end() -> None:
    """`heal` ends partitions, holds and disturbances."""
    report = run(
        at(1, HALVES),
        at(1, HoldAction(who=("p0",))),
        at(1, DisturbAction(who=("p1",), loss=0.5, duplication=0.5, reordering=0.5, lag_ms=3)),
        at(3, HealAction()),
        duration=20.0,
    )
    assert [each.until for each in report.timeline] == [3, 3, 3, None]
    assert report.converged


@pytest.mark.long
@pytest.mark.parametrize("host", [pytest.param(False, marks=outside_ci), True])
def test_a_crash_is_detected_in_time(host: bool) -> None:
    """A silent host takes from a probe to the longest suspicion; a killed process, 0.1 s."""
    report = run(at(2, CrashAction(who=("p7",), host=host)), duration=40.0, seed=3)
    assert (report.detection.crashes, report.detection.detected) == (1, 1)
    assert report.detection.first.max is not None
    assert report.detection.everybody.max is not None
    earliest, latest = (0.5, 2 + 24) if host else (0.001, 0.1)
    assert earliest <= report.detection.first.max <= report.detection.everybody.max <= latest
    assert report.false_accusations.deaths == 0
    assert report.series.bands[7][-1] == "d"
    assert report.series.dead[-1] == 7


@pytest.mark.long
def test_a_dead_instance_is_wrong_until_its_death_is_known() -> None:
    """Lookups that return a crashed peer's instance are wrong until its death is known."""
    report = run(
        at(2, CrashAction(who=("p0",), host=True)),
        duration=30.0,
        workload=WorkloadSettings(services=1, instances=8, lookups=5),
    )
    assert report.lookups is not None
    assert report.lookups.dead > 0
    assert report.lookups.missing == 0
    assert report.lookups.rate is not None
    assert 0 < report.lookups.rate < 1
    known = report.detection.everybody.max
    assert known is not None
    assert report.lookups.wrong_for.max == pytest.approx(known, abs=0.1)
    assert max(report.series.wrong) == 7
    assert report.series.wrong[-1] == 0


@pytest.mark.long
def test_a_crash_that_lasts_ends_with_a_new_life() -> None:
    """A crash with `for` restarts the process, which registers its instances again."""
    report = run(
        at(1, CrashAction(who=("p0",)), lasts=3),
        duration=20.0,
        workload=WorkloadSettings(services=1, instances=8, lookups=0),
    )
    assert report.converged
    assert report.series.wrong[-1] == 0
    assert report.series.bands[0][-1] == "a"
    assert report.convergence.changes - report.convergence.probes == 1


@pytest.mark.long
def test_one_direction_may_be_cut_alone() -> None:
    """A peer whose packets are lost is rightly declared dead, but still receives updates."""
    report = run(
        at(1, CutAction(groups=(("p0",), ("rest",)), one_way=True)),
        duration=30.0,
        workload=WorkloadSettings(services=2, instances=8, registrations=2, lookups=1),
    )
    assert report.false_accusations.deaths == 0
    assert report.timeline[0].what == "lost all that p0 sent to the rest (7 peers)"
    assert report.series.bands[0][-1] == "c"
    assert report.convergence.changes > 0


@pytest.mark.long
def test_a_link_that_others_can_bridge_parts_nobody() -> None:
    """Two peers that reach each other only through others still list each other as alive."""
    report = run(
        at(1, CutAction(groups=(("p0",), ("p1",)))),
        duration=20.0,
        workload=WorkloadSettings(services=2, instances=8, registrations=2, lookups=1),
    )
    assert report.false_accusations.deaths == 0
    assert set(report.series.bands[0]) | set(report.series.bands[1]) <= {"a", "S"}
    assert report.convergence.complete == report.convergence.changes > 0


@pytest.mark.long
def test_lookups_are_wrong_until_a_deregistration_arrives() -> None:
    """With a latency of 200 ms, lookups return a deregistered instance for at least that long."""
    slow = NetworkSettings(latency=Latency(kind="constant", low_ms=200))
    report = run(
        peers=4,
        network=slow,
        profile="wan",
        workload=WorkloadSettings(services=1, instances=8, deregistrations=0.5, lookups=5),
    )
    assert report.lookups is not None
    assert report.lookups.dead > 0
    assert report.lookups.missing == 0
    assert report.lookups.wrong_for.p50 is not None
    assert report.lookups.wrong_for.p50 >= 0.2
    assert report.convergence.p50 is not None
    assert report.convergence.p50 >= 0.2


@pytest.mark.long
def test_newcomers_are_listed_by_all() -> None:
    """All peers list the new ones at the end, and none lists them before they join."""
    report = run(at(2, JoinAction(count=3, apart=0.5)), duration=10.0)
    assert report.series.peers[-1] == "p10"
    assert report.series.bands[10][0] == "."
    assert report.series.bands[10][-1] == "a"
    assert report.series.alive[-1] == 11 * 10
    known = [each for each in report.theory if each.quantity.startswith("newcomer")]
    assert known[0].measured is not None


@pytest.mark.long
def test_all_may_begin_together() -> None:
    """If all peers start together, each join is a change that all others must see."""
    report = run(start="together", duration=10.0, workload=WorkloadSettings(instances=0, lookups=0))
    assert report.convergence.changes == report.convergence.complete == 8
    assert report.convergence.max is not None
    assert report.convergence.max > 0
    assert report.series.alive[0] == 0
    assert report.series.alive[-1] == 8 * 7


@pytest.mark.long
def test_those_who_leave_are_no_crashes() -> None:
    """Others learn of a leave immediately, and it counts neither as crash nor as accusation."""
    report = run(at(2, LeaveAction(who=("p1", "p2"), apart=1)), duration=10.0)
    assert report.detection.crashes == 0
    assert report.false_accusations.deaths == 0
    assert report.series.left[-1] == 2 * 6
    assert report.series.bands[1][-1] == "l"
    assert report.converged


@pytest.mark.long
@pytest.mark.parametrize("graceful", [pytest.param(False, marks=outside_ci), True])
def test_a_restart_is_another_life(graceful: bool) -> None:
    """Restarted peers are listed again, with their former instances."""
    report = run(
        at(1, RestartAction(who=("p0..p2",), down=1, apart=1, graceful=graceful)),
        duration=25.0,
        workload=WorkloadSettings(services=1, instances=8, lookups=0),
    )
    assert report.converged
    assert report.series.wrong[-1] == 0
    assert report.series.alive[-1] == 8 * 7
    assert report.detection.crashes == (0 if graceful else 3)
    assert report.convergence.changes - report.convergence.probes == 3


@pytest.mark.long
def test_all_may_restart_at_once() -> None:
    """All peers find one another again, though their seeds restart as well."""
    report = run(
        at(1, RestartAction(who=("all",), down=1)),
        duration=25.0,
        workload=WorkloadSettings(services=1, instances=8, lookups=0),
    )
    assert report.converged
    assert report.series.alive[-1] == 8 * 7
    assert report.series.wrong[-1] == 0


@pytest.mark.long
def test_a_stopped_process_is_not_accused_wrongly() -> None:
    """A paused peer is rightly declared dead, and is alive again afterwards."""
    report = run(at(1, PauseAction(who=("p0",)), lasts=12), duration=30.0)
    assert report.false_accusations.deaths == 0
    assert report.series.bands[0][-1] == "a"
    assert "c" in report.series.bands[0]
    assert report.timeline[0].what == "paused p0 (SIGSTOP)"


@pytest.mark.long
def test_slow_hosts_are_late() -> None:
    """A host that needs 50 ms per packet sees changes that much later, until the event ends."""
    busy = WorkloadSettings(services=2, instances=4, registrations=3, lookups=0)
    slow = run(at(0, SlowAction(who=("p0",), each_ms=50)), workload=busy)
    soon = run(at(0, SlowAction(who=("p0",), each_ms=50), lasts=0.5), workload=busy)
    assert slow.convergence.p50 is not None
    assert slow.convergence.p50 >= 0.05
    assert soon.convergence.p50 is not None
    assert soon.convergence.p50 < 0.05


@pytest.mark.long
def test_clocks_may_be_wrong() -> None:
    """Changes still arrive if a wall clock is an hour ahead."""
    report = run(
        at(1, SkewAction(who=("p0",), seconds=3600), lasts=5),
        workload=WorkloadSettings(services=1, instances=4, registrations=3, changes=3, lookups=0),
    )
    assert report.convergence.complete == report.convergence.changes
    assert report.converged


@pytest.mark.long
def test_events_are_repeated() -> None:
    """`times` and `every` repeat an event, with the same random choice of peers."""
    flap = CutAction(groups=(("2",), ("rest",)))
    report = run(at(1, flap, lasts=1, times=3, every=2), duration=10.0)
    assert [(each.at, each.until) for each in report.timeline] == [(1, 2), (3, 4), (5, 6)]
    assert len({each.what for each in report.timeline}) == 1


@pytest.mark.long
def test_zones_are_blocks() -> None:
    """Zones take consecutive peers, in proportion to their shares."""
    report = run(
        at(1, CutAction(groups=(("a",), ("b",)))),
        duration=2.0,
        zones=(Zone(name="a", share=3), Zone(name="b")),
    )
    assert report.timeline[0].what == "cut a (6 peers) from b (2 peers)"


@pytest.mark.long
def test_the_bytes_between_zones_are_counted() -> None:
    """With a zone for each peer, these are all bytes and their headers; with one zone, none."""
    apart = run(duration=2.0, zones=tuple(Zone(name=name) for name in "abcdefgh")).traffic
    together = run(duration=2.0, zones=(Zone(name="a"),)).traffic

    payload = apart.bytes_per_peer_per_second + apart.stream_bytes_per_peer_per_second
    assert 8 * payload < apart.bytes_between_zones_per_second < 8 * 2 * payload
    assert together.bytes_between_zones_per_second == 0


@pytest.mark.long
def test_zones_have_paths_of_their_own() -> None:
    """Changes cross between distant zones with their path's latency."""
    far = ZonePath(zones=("a", "b"), latency=Latency(kind="constant", low_ms=80))
    report = run(
        zones=(Zone(name="a"), Zone(name="b")),
        network=NetworkSettings(
            latency=Latency(kind="lognormal", low_ms=0.5, high_ms=2), paths=(far,)
        ),
        profile="wan",
        workload=WorkloadSettings(services=2, instances=4, registrations=3, lookups=0),
    )
    assert report.convergence.everybody.p50 is not None
    assert report.convergence.everybody.p50 >= 0.08
    assert report.convergence.complete == report.convergence.changes


@pytest.mark.long
def test_a_report_tells_its_zones_and_their_paths() -> None:
    """The report describes the simulated network, also if it has no zones."""
    far = ZonePath(zones=("a", "b"), latency=Latency(kind="constant", low_ms=80))
    zones = (Zone(name="a", share=3), Zone(name="b"))
    told = run(duration=1.0, zones=zones, network=NetworkSettings(paths=(far,))).as_json()
    assert told["zones"] == {"a": 3, "b": 1.0}
    assert [(path["zones"], path["latency"]["low_ms"]) for path in told["paths"]] == [
        (("a", "b"), 80)
    ]
    none = run(duration=1.0).as_json()
    assert (none["zones"], none["paths"]) == ({}, ())


@pytest.mark.long
def test_a_bad_network_still_carries_all_changes() -> None:
    """Every change arrives despite reordering, duplicates, losses and narrow links."""
    bad = NetworkSettings(loss=0.1, duplication=0.1, reordering=0.3, bandwidth_mbit=1, queue_kib=64)
    report = run(
        network=bad,
        duration=20.0,
        workload=WorkloadSettings(services=2, instances=4, registrations=2, changes=2, lookups=0),
    )
    assert report.convergence.complete >= report.convergence.changes - 3
    assert report.false_accusations.deaths == 0


def test_a_network_that_cannot_be_is_refused() -> None:
    """A latency whose maximum is below its minimum is an error in the scenario."""
    with pytest.raises(ScenarioError, match="latency"):
        run(network=NetworkSettings(latency=Latency(low_ms=2, high_ms=1)))


@pytest.mark.long
def test_a_network_that_loses_everything_is_measured() -> None:
    """The mesh settles before the loss begins, so that a sweep can go up to 100 %."""
    assert not run(peers=3, network=NetworkSettings(loss=1.0)).converged


def test_settings_that_cannot_work_are_refused() -> None:
    """Settings that the configuration refuses are an error in the scenario."""
    with pytest.raises(ScenarioError, match="probe_timeout"):
        run(settings={"probe_timeout": 2.0})


# Deliberate bugs, which the simulator must reveal.


@pytest.mark.long
def test_a_merge_that_forgets_removals_shows(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replicas that skip removals have equal digests, but lookups stay wrong until the end."""
    true_merge = OwnerState.merge

    def merge(
        part: OwnerState, since: int, operations: list[Operation], share: float
    ) -> tuple[Operation, ...] | None:
        kept = [
            (key, part.records.get(key) if value is None else value) for key, value in operations
        ]
        return true_merge(part, since, kept, share)

    monkeypatch.setattr(OwnerState, "merge", merge)
    report = run(workload=WorkloadSettings(services=1, instances=8, deregistrations=0.5, lookups=2))
    assert report.converged
    assert report.lookups is not None
    assert report.lookups.dead > 0
    assert report.lookups.wrong_for.max is not None
    assert report.lookups.wrong_for.max > 1
    assert report.series.wrong[-1] > 0


@pytest.mark.long
def test_a_merge_that_ignores_what_it_is_sent_shows(monkeypatch: pytest.MonkeyPatch) -> None:
    """Changes that are never merged stay incomplete, and digests stay different."""
    monkeypatch.setattr(Replicas, "merge_delta", lambda *_: False)
    monkeypatch.setattr(Replicas, "merge_snapshot", lambda *_: False)
    report = run(
        network=NetworkSettings(loss=0.5),
        workload=WorkloadSettings(services=1, instances=0, registrations=3, lookups=1),
    )
    assert report.convergence.complete < report.convergence.changes
    assert not report.converged


@pytest.mark.long
def test_a_membership_that_does_not_refute_shows(monkeypatch: pytest.MonkeyPatch) -> None:
    """Suspects that do not refute are declared dead, although others could reach them."""
    monkeypatch.setattr(LocalMember, "on_update", lambda *_: None)
    report = run(at(1, HALVES, lasts=3), duration=30.0)
    assert report.false_accusations.deaths > 0
    assert report.false_accusations.deaths_of_healthy > 0
    assert report.false_accusations.deaths_at_healthy > 0
