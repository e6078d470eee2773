"""The explanation of the slowest change agrees with the raw events, and blames no bystander."""

from dataclasses import replace

import pytest

from gossamer.simulations import Costs, EventLog, simulate
from gossamer.simulations.scenario import from_document

pytestmark = pytest.mark.long

MESH = {
    "peers": 6,
    "duration": 16,
    "zone": [{"name": zone} for zone in "abc"],
    "workload": {"instances": 0, "lookups": 0, "registrations": 1},
}
A, B, C = {"p0", "p1"}, {"p2", "p3"}, {"p4", "p5"}
CUT = {"cut": ["c", "rest"]}


def run(*faults, costs=None, **document):
    events = [{"at": 2, "for": 9, **fault} for fault in faults]
    scenario = from_document({**MESH, "event": events, **document}, "test")
    log = EventLog()
    return simulate(replace(scenario, costs=costs), events=log), list(log)


def explained(*faults, **document):
    """Return the explanation, after following the same change through the events."""
    report, events = run(*faults, **document)
    end = max((e for e in events if e["kind"] == "change_end"), key=lambda e: e["delay"])
    arrivals = {
        e["peer"]: e for e in events if e["kind"] == "arrival" and e["change"] == end["change"]
    }
    delays = {end["peer"]: 0} | {peer: arrival["delay"] for peer, arrival in arrivals.items()}
    slowest, hops = report.convergence.slowest, []
    assert (slowest.owner, delays[slowest.last]) == (end["peer"], end["delay"])
    peer = slowest.last
    while peer != slowest.owner:
        sender = arrivals[peer]["from"]
        hops.append((delays[peer] - delays[sender], sender, peer, arrivals[peer]["via"]))
        peer = sender
    seconds = pytest.approx(slowest.hop_seconds, abs=1e-8)
    assert max(hops) == (seconds, slowest.sender, slowest.receiver, slowest.via)
    assert f"longest hop: {slowest.sender} to {slowest.receiver} by {slowest.via}" in str(report)
    return slowest, {slowest.sender, slowest.receiver}


@pytest.mark.parametrize("hosts", [6, 3])
def test_a_cut_is_on_the_hop_that_crosses_it(hosts):
    earlier = {"at": 0.1, "for": 0.2, "disturb": "all", "lag_ms": 5}
    slowest, ends = explained(earlier, CUT, {"skew": "all", "seconds": 1}, hosts=hosts)

    assert len(ends & C) == 1
    assert (slowest.via, slowest.faults) == ("sync", ["cut c (2 peers) from the rest (4 peers)"])
    assert slowest.bypassed == []


@pytest.mark.parametrize("seed", [1, 2])
def test_a_detour_names_the_partial_partition_that_it_bypassed(seed):
    cut = {"cut": ["a", "b"], "at": 0, "for": 16}
    slowest, ends = explained(cut, seed=seed)

    assert not (ends & A and ends & B)
    assert slowest.faults == []
    assert "; a detour around: cut a (2 peers) from b (2 peers)" in str(run(cut, seed=seed)[0])


def test_blocked_streams_do_not_delay_a_datagram():
    slowest, _ = explained({"block": "all", "transport": "stream", "at": 0, "for": 16})
    assert (slowest.via, slowest.faults) == ("gossip", [])


@pytest.mark.parametrize("costs", [None, Costs.builtin()])
def test_a_slow_peer_is_at_an_end_of_the_hop(costs):
    slowest = run({"slow": "p1", "each_ms": 600}, costs=costs)[0].convergence.slowest

    assert slowest.last == slowest.receiver == "p1"
    assert slowest.faults == ["slowed p1: 600 ms for each packet"]


def test_plain_loss_is_on_every_hop():
    slowest, _ = explained(network={"loss": 0.2})
    assert slowest.faults == ["20 % loss on all links"]


@pytest.mark.parametrize("others", [[], [{"at": 12, "crash": "c"}]])
def test_a_change_that_never_arrives_has_no_route(others):
    report, _ = run({**CUT, "for": 60}, *others)
    slowest = report.convergence.slowest

    assert (slowest.arrived, slowest.via) == (False, None)
    assert slowest.hop_seconds == pytest.approx(report.convergence.to_all.max.seconds)
    assert "still lacked" in str(report)
    assert "fault between them: cut c" in str(report)


def test_joins_have_routes_too():
    slowest, _ = explained(start="together", duration=3, workload={"instances": 0, "probes": 0})
    assert slowest.faults == []
