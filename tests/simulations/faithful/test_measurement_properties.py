"""Properties of the measurements, with an oracle that shares no code with the report."""

from collections import Counter
from dataclasses import asdict
from math import inf
from random import Random

import pytest
from real.needed import outside_ci, sampled
from samples.scenario_files import simulate_text

from gossamer.gossip import PartChanged
from gossamer.simulations import Mesh

pytestmark = pytest.mark.long
PEERS, DURATION = 5, 20
MESH = f"""
peers = {PEERS}
duration = {DURATION}
workload = {{ instances = 0, lookups = 0, registrations = 1, changes = 2, deregistrations = 0.3 }}
"""
CALLS = """
service = [{ name = "db", peers = "p0" }]
caller = [{ service = "db", peers = "p1..p4", lookups = 3, timeout = 1, retries = 0 }]
"""


class Oracle:
    """Logs the records that each peer announces, and judges the changes by their values."""

    def __init__(self, monkeypatch):
        self.log = []
        add_events = Mesh.add_events

        def record(mesh, peer, events):
            self.mesh = mesh
            self.log += [
                (mesh.now, peer.name, event) for event in events if type(event) is PartChanged
            ]
            add_events(mesh, peer, events)

        monkeypatch.setattr(Mesh, "add_events", record)

    def judge(self, crashes):
        """Return the outcome and the wait of each change; `crashes` has times by name."""
        end = self.mesh.now
        stops = {peer.name: end - DURATION + crashes.get(peer.name, inf) for peer in self.mesh}
        made = [
            (at, owner, *event.changes[0]) for at, owner, event in self.log if event.owner == owner
        ]
        for index, (at, owner, key, _) in enumerate(made):
            versions = [(when, value) for when, _, same, value in made[index:] if same == key]
            records = {(key, value) for _, value in versions}
            done = max(min(stop, self._arrival(peer, records, at)) for peer, stop in stops.items())
            if done > min(end, stops[owner]):
                yield "lost" if stops[owner] < end else "open", min(end, stops[owner]) - at
            else:
                overwritten = any(when < done for when, _ in versions[1:])
                yield "superseded" if overwritten else "arrived", done - at

    def _arrival(self, peer, records, since):
        times = (at for at, name, event in self.log if name == peer and records & {*event.changes})
        return next((at for at in times if at >= since), inf)


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=[2, 3]))
def test_every_change_is_accounted_for(seed, monkeypatch):
    """Under random faults, the report has the counts and the waits that the peers' events give."""
    rng, oracle = Random(seed), Oracle(monkeypatch)
    faults = [
        'cut = ["2", "rest"]',
        'cut_one_way = ["1", "rest"]',
        'disturb = "all", loss = 0.999',
        'disturb = "2", to = "rest", loss = 0.7',
        'disturb = "2", lag_ms = 1500',
    ]
    crash, lasts = rng.uniform(5, 15), rng.choice([6, 60])
    events = f'{{ at = 3, for = {lasts}, {faults[seed % 5]} }}, {{ at = {crash}, crash = "p1" }}'
    # A record that comes and goes in a partition causes no event, so the oracle cannot see it.
    changes = {"seed": seed, "workload.deregistrations": 0}

    measured = simulate_text(f"{MESH}event = [{events}]", **changes).convergence

    outcomes, waits = zip(*oracle.judge({"p1": crash}), strict=True)
    assert Counter(asdict(measured.outcomes)) == Counter(outcomes, made=len(outcomes))
    assert measured.to_all.count == len(waits)
    assert measured.to_all.max.seconds == pytest.approx(max(waits))
    assert measured.to_all.mean.seconds == pytest.approx(sum(waits) / len(waits))
    assert measured.to_all.max.censored == bool({"lost", "open"} & {*outcomes})


@pytest.mark.parametrize("seed", sampled(range(3), in_ci=[1]))
def test_no_change_is_open_in_a_converged_mesh(seed):
    """Not even one that was undone before the partition healed."""
    cut = 'event = [{ at = 1, for = 15, cut = ["2", "rest"] }]'
    report = simulate_text(MESH + cut, seed=seed, **{"workload.deregistrations": 5})

    assert report.converged
    assert report.convergence.outcomes.open == 0 < report.convergence.outcomes.superseded


def under(fault, seed, **changes):
    return simulate_text(f"{MESH}{CALLS}event = [{{ at = 3, {fault} }}]", seed=seed, **changes)


@pytest.mark.parametrize("seed", sampled(range(3), in_ci=[0]))
def test_almost_total_loss_reads_like_a_partition(seed):
    """Changes, calls and the verdict are the same as with each peer alone."""
    same_changes = {"workload.probes": 0}  # probes depend on the sides of a fault
    lossy = under('disturb = "all", loss = 0.999', seed, **same_changes)
    cut = under('cut = ["p0", "p1", "p2", "p3", "p4"]', seed, **same_changes)

    assert lossy.converged is cut.converged is False
    assert lossy.convergence.outcomes == cut.convergence.outcomes
    assert lossy.convergence.to_all.p99 == cut.convergence.to_all.p99
    assert lossy.convergence.to_all.p99.censored
    # Only calls can show that a lossy path still fails, so its outage is a range.
    [by_loss], [by_cut] = lossy.reach[0].outages, cut.reach[0].outages
    assert by_loss.at_most == pytest.approx(by_cut.seconds, abs=0.1)
    assert by_loss.at_most - by_loss.seconds < 0.5
    assert lossy.reach[0].unreached == pytest.approx(cut.reach[0].unreached, abs=0.02)


@pytest.mark.parametrize("seed", sampled(range(2), in_ci=[0]))
@pytest.mark.parametrize(
    ("key", "values"),
    [
        ("loss", (0, 0.4, 0.999)),
        pytest.param(
            "lag_ms", (1, 600, 30_000), marks=outside_ci
        ),  # a round trip must exceed the timeout to fail a call
        pytest.param("bandwidth_mbit", (100, 0.02, 0.0002), marks=outside_ci),
    ],
)
def test_a_much_worse_network_never_looks_much_better(key, values, seed):
    """Each figure grows, or falls by a tenth at most."""
    rows = []
    for value in values:
        report = under(f'disturb = "all", {key} = {value}', seed)
        times = report.convergence.to_all, report.convergence.to_reachable
        rows.append([time.seconds for spread in times for time in (spread.p50, spread.p99)])
        rows[-1] += [report.reach[0].unreached, report.reach[0].outage]

    for good, bad, worst in zip(*rows, strict=True):
        assert good < bad <= 1.1 * worst
