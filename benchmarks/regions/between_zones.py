"""Bytes between zones, idle and for each change, and the time of a change, in a simulated mesh.

    python -m benchmarks between_zones [--against DIR] [--peers 150] [--zones 3] [--loss 0.01]

The zones are 80, 110 and 150 ms apart, each way. Bytes include the headers of IP and UDP or TCP.
The bytes of a change are those of a period with changes, less those of the same period without.
All figures are virtual, so the load of the machine does not change them.
"""

import argparse
import json
import sys
from itertools import combinations, cycle
from pathlib import Path
from random import Random
from statistics import median

from benchmarks.support.checkouts import compare
from benchmarks.support.options import argument_parser
from benchmarks.support.report import quantile
from gossamer.gossip import Event, PartChanged
from gossamer.simulations import (
    Carrier,
    ConstantLatency,
    Loss,
    Mesh,
    Packet,
    PacketKind,
    Rule,
    SimulatedPeer,
    UniformLatency,
    ZoneLatency,
    host_address,
)

DELAYS = (0.080, 0.110, 0.150)
# Seconds after the last change, in which its rounds and repairs end.
AFTERMATH = 5.0


class Meter(Rule):
    """Counts as `ZoneTraffic`, which checkouts before 0.9.0 do not have."""

    def __init__(self, zones: dict[str, str]) -> None:
        self.zones = zones
        self.bytes = 0

    def judge(self, packet: Packet, fabric: Carrier) -> None:
        """Count a packet that leaves its zone."""
        if self.zones[packet.source[0]] != self.zones[packet.destination[0]]:
            size = len(packet.data)
            udp = packet.kind is PacketKind.UDP
            self.bytes += size + (28 if udp else 40 * (-(-size // 1460) or 1))


def settled(given: argparse.Namespace) -> tuple[Mesh, Meter]:
    """Return a mesh that has run for a while, and a meter that begins now."""
    names = [f"zone{number}" for number in range(given.zones)]
    zones = {host_address(each)[0]: names[each % given.zones] for each in range(given.peers)}
    delays = cycle(DELAYS)
    paths: dict[tuple[str, str], Rule] = {
        pair: ConstantLatency(next(delays)) for pair in combinations(names, 2)
    }
    latency = ZoneLatency(zones, paths, UniformLatency(0.000_25, 0.000_75))
    mesh = Mesh(given.seed, latency=latency, trace=False, keep_history=False)
    mesh.settle(given.peers, zone_of=lambda number: names[number % given.zones])
    meter = Meter(zones)
    mesh.fabric.add(Loss(given.loss))
    mesh.fabric.add(meter)
    # The first tests of paths are no part of an idle second.
    mesh.run_for(given.seconds)
    meter.bytes = 0
    return mesh, meter


def measure(given: argparse.Namespace) -> dict[str, float]:
    """Return the figures of the code that this process has imported."""
    mesh, meter = settled(given)
    mesh.run_for(given.seconds + AFTERMATH)
    idle = meter.bytes

    mesh, meter = settled(given)
    peers, zones = list(mesh), meter.zones

    # By key: the zone and the time of each arrival, beginning with the owner.
    arrivals: dict[str, list[tuple[str, float]]] = {}

    def note(now: float, peer: SimulatedPeer, event: Event) -> None:
        if isinstance(event, PartChanged):
            for key, _ in event.changes:
                arrivals.setdefault(key, []).append((zones[peer.address[0]], now))

    mesh.watchers.append(note)
    rng = Random(given.seed)
    for number in range(round(given.rate * given.seconds)):
        rng.choice(peers).publish(f"k{number}", rng.randbytes(given.size))
        mesh.run_for(1 / given.rate)
    mesh.run_for(AFTERMATH)

    to_all = [each[-1][1] - each[0][1] for each in arrivals.values()]
    at_home = [
        max(when for zone, when in each if zone == each[0][0]) - each[0][1]
        for each in arrivals.values()
    ]
    return {
        "between zones, idle, kB a second": idle / (given.seconds + AFTERMATH) / 1000,
        "between zones, for a change, kB": (meter.bytes - idle) / len(arrivals) / 1000,
        "a change is at all peers, median, s": median(to_all),
        "a change is at all peers, slowest, s": quantile(to_all, 1.0),
        "a change is at all of its zone, median, s": median(at_home),
        "a change is at all of its zone, slowest, s": quantile(at_home, 1.0),
        "changes that some peer lacks": sum(len(each) < len(peers) for each in arrivals.values()),
    }


def main() -> None:
    """Measure each checkout in a process of its own, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--peers", type=int, default=150)
    parser.add_argument("--zones", type=int, default=3)
    parser.add_argument("--loss", type=float, default=0.01, help="the share of lost packets")
    parser.add_argument("--rate", type=float, default=2.0, help="changes a second")
    parser.add_argument("--size", type=int, default=70, help="bytes of a record")
    parser.add_argument("--seconds", type=float, default=30.0, help="of each period")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--here", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.here:
        json.dump(measure(given), sys.stdout)
        return
    compare(__file__, given.against, places=3)


if __name__ == "__main__":
    main()
