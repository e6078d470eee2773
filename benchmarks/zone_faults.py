"""False suspicions on long paths, and how soon faults of zones are noticed, in a simulated mesh.

    python benchmarks/zone_faults.py [--against DIR] [--peers 12] [--delay 0.04] [--cuts 24]

The mesh has three zones, and the profile `lan`. `--delay` is the time between zones, each way.
All figures are virtual, so the load of the machine does not change them.
"""

import argparse
import json
import sys
from collections import defaultdict
from collections.abc import Callable
from itertools import combinations
from math import inf
from pathlib import Path
from statistics import median

from checkouts import compare

from gossamer.gossip import MemberFailed, MemberSuspected, Status
from gossamer.simulations import (
    ConstantLatency,
    Loss,
    Mesh,
    Rule,
    SimulatedPeer,
    UniformLatency,
    ZoneLatency,
    host_address,
)


def mesh_of(seed: int, zones: list[str], delay: float) -> Mesh:
    """Return a settled mesh with one peer for each item of `zones`."""
    hosts = {host_address(number)[0]: zone for number, zone in enumerate(zones)}
    pairs = combinations(sorted(set(zones)), 2)
    paths: dict[tuple[str, str], Rule] = {pair: ConstantLatency(delay) for pair in pairs}
    mesh = Mesh(seed, latency=ZoneLatency(hosts, paths, UniformLatency(0.0002, 0.0008)))
    mesh.settle(len(zones), zone_of=zones.__getitem__)
    return mesh


def times(peer: SimulatedPeer, kind: type[MemberFailed | MemberSuspected]) -> dict[str, float]:
    """Return when a peer first had such an event about each member."""
    found = [(each.member.name, at) for at, each in peer.history if isinstance(each, kind)]
    return dict(reversed(found))


def cut(seed: int, zones: list[str], delay: float) -> dict[str, float]:
    """Cut the first zone off, and return the times until all peers of each side know."""
    mesh = mesh_of(seed, zones, delay)
    mesh.run_for(15)
    inside = [peer for peer, zone in zip(mesh, zones, strict=True) if zone == zones[0]]
    outside = [peer for peer in mesh if peer not in inside]
    for peer in mesh:
        peer.history.clear()
    mesh.cut(inside, outside)
    began = mesh.now

    def lost(peer: SimulatedPeer, *, dead: bool) -> bool:
        statuses = (peer.gossip.members[each.name].status for each in inside)
        return all(each is Status.DEAD if dead else each is not Status.ALIVE for each in statuses)

    conditions: dict[str, Callable[[], bool]] = {
        "all outside suspect the whole zone": lambda: all(lost(x, dead=False) for x in outside),
        "all inside say that they are cut off": lambda: all(x.gossip.reasons for x in inside),
        "all outside list it as dead": lambda: all(lost(x, dead=True) for x in outside),
    }
    took: dict[str, float] = {}
    while len(took) < len(conditions) and mesh.now < began + 90:
        mesh.run_for(0.25)
        took |= {
            k: mesh.now - began for k, holds in conditions.items() if k not in took and holds()
        }
    # A member was dead while another one was not yet suspect.
    early = False
    for peer in outside:
        dead, suspect = times(peer, MemberFailed), times(peer, MemberSuspected)
        last = max(suspect.get(each.name, dead.get(each.name, inf)) for each in inside)
        early = early or min(dead.get(each.name, inf) for each in inside) < last
    return {**dict.fromkeys(conditions, inf), **took, "early": early}


def lone_death(seed: int, zones: list[str], delay: float) -> float:
    """Return the time until all list a silent member as dead that is alone in its zone."""
    mesh = mesh_of(seed, ["alone", *zones[1:]], delay)
    mesh.run_for(15)
    lone, *others = mesh
    mesh.cut([lone], others)
    return mesh.run_until(lambda: set(mesh.seen(lone).values()) == {Status.DEAD}, 90, 0.25)


def false_suspicions(delay: float) -> int:
    """Return the suspicions among 30 peers in 600 s, with 3 % loss."""
    mesh = mesh_of(1, ["a", "b"] * 15, delay)
    mesh.fabric.add(Loss(0.03))
    mesh.run_for(600)
    # Each suspicion ends with a refutation.
    return sum(peer.gossip.incarnation for peer in mesh)


def measure(given: argparse.Namespace) -> dict[str, float]:
    """Return the figures of the code that this process has imported."""
    zones = ["abc"[number % 3] for number in range(given.peers)]
    runs: defaultdict[str, list[float]] = defaultdict(list)
    for seed in range(given.cuts):
        for label, value in cut(seed, zones, given.delay).items():
            runs[label].append(value)
        runs["a member alone in its zone is dead"].append(lone_death(seed, zones, given.delay))
    figures = {"cuts with a death before the last suspicion": sum(runs.pop("early"))}
    for label, values in runs.items():
        figures |= {f"{label}, median, s": median(values), f"{label}, slowest, s": max(values)}
    return {**figures, "false suspicions, 300 ms each way": false_suspicions(0.3)}


def main() -> None:
    """Measure each checkout in a process of its own, and print a table."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--peers", type=int, default=12)
    parser.add_argument("--delay", type=float, default=0.04, help="seconds between zones")
    parser.add_argument("--cuts", type=int, default=24)
    parser.add_argument("--here", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.here:
        json.dump(measure(given), sys.stdout)
        return
    compare(__file__, given.against, places=2)


if __name__ == "__main__":
    main()
