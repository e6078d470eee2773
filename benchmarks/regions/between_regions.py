"""Bytes on the long links of simulated regions and of one mesh, and a sum for 20 large regions.

    python -m benchmarks between_regions [--peers 50 300] [--only links|paper]

Three regions, or the zones of one mesh, are 80, 110 and 150 ms apart, each way, with 1 % loss.
All sizes have the same instances and changes, and two bridges in each region.
Bytes are the sum of all long links, with the headers of IP and UDP or TCP, and without encryption.
The bytes of a change are those of a period with changes, less those of an idle one.
All figures are virtual, so the load of the machine does not change them. 300 peers take minutes.
"""

import argparse
import gc
import sys
from dataclasses import replace
from itertools import combinations, cycle
from math import ceil
from types import FunctionType, ModuleType

from benchmarks.support.options import argument_parser
from benchmarks.support.report import say
from gossamer.gossip import GossipConfig
from gossamer.peers.model import Registration
from gossamer.peers.state.regions._format import PACK
from gossamer.peers.state.regions._packs import JOINED_BYTES
from gossamer.simulations import Mesh, SimulatedPeer, ZoneTraffic
from gossamer.simulations.faithful._network_model import latency_rule
from gossamer.simulations.faithful._regions import LongLinks, RegionWorld
from gossamer.simulations.faithful._truth import peer_addresses
from gossamer.simulations.faithful._world import World
from gossamer.simulations.scenario import Latency, Layout, Region, RegionLink, Scenario, Zone

DELAYS_MS = (80, 110, 150)
BRIDGES = 2
# In seconds: the first tests of paths; each period; and the end of a change's rounds and repairs.
WARM_UP, PERIOD, AFTERMATH = 15.0, 30.0, 5.0
CHANGES = 50
SEEDS = 6


class Trial:
    """Equal regions, or the zones of one mesh, that have settled."""

    def __init__(self, regions: int, peers: int, seed: int, *, one_mesh: bool = False) -> None:
        names, delays = [f"r{number}" for number in range(regions)], cycle(DELAYS_MS)
        scenario = Scenario(
            name="",
            summary="",
            peers=regions * peers,
            duration=PERIOD,
            seed=seed,
            zones=tuple(Zone(name=name) for name in names),
            regions=tuple(Region(name=name, zones=(name,), routed=True) for name in names),
            links=tuple(
                RegionLink(regions=ends, latency=Latency(kind="constant", low_ms=ms), loss=0.01)
                for ends, ms in zip(combinations(names, 2), delays, strict=False)
            ),
        )
        self.regions, self.peers = regions, peers
        addresses = peer_addresses(Layout(scenario))
        places = {addresses[n][0]: names[n // peers] for n in range(scenario.peers)}
        near = latency_rule(Latency())
        if one_mesh:
            self.world = World(replace(scenario, regions=()), LongLinks(scenario, places, near))
        else:
            self.world = RegionWorld(scenario, near)
        self.meter = ZoneTraffic(places)
        self.world.mesh.fabric.add(self.meter)
        self.world.add_converged_peers(scenario.peers)
        self.world.await_converged()

    def register(self, region: int, number: int, services: int, revision: int = 0) -> None:
        """Register an instance with a tag and some metadata, or change it."""
        peer = region * self.peers + number % min(20, self.peers)
        registration = Registration(
            service=f"service-{number % services:04}",
            id=f"instance-{region:02}-{number:05}",
            port=8080,
            address=f"10.{100 + region}.{number // 250}.{number % 250 + 1}",
            tags=("http",),
            metadata={"version": "1.4.2", "revision": str(revision)},
        )
        self.world.act(peer, lambda registry, now: registry.register(registration, now))

    def traffic(self, instances: int, services: int) -> tuple[float, float]:
        """Return the bytes on the long links: in an idle second, and for a change."""
        mesh = self.world.mesh
        for number in range(instances * self.regions):
            self.register(number % self.regions, number // self.regions, services)
        mesh.run_for(WARM_UP)
        self.meter.bytes = 0
        mesh.run_for(PERIOD)
        idle, self.meter.bytes = self.meter.bytes, 0
        for turn in range(CHANGES):
            self.register(turn % self.regions, turn % instances, services, revision=1 + turn)
            mesh.run_for((PERIOD - AFTERMATH) / CHANGES)
        mesh.run_for(AFTERMATH)
        self.world.await_converged()
        return idle / PERIOD, (self.meter.bytes - idle) / CHANGES


def memory(*cores: SimulatedPeer) -> int:
    """Return the bytes of all objects that these cores and their followers keep."""
    waiting: list[object] = [each for core in cores for each in (core.gossip, core.followers)]
    seen, total = set(), 0
    while waiting:
        each = waiting.pop()
        if id(each) in seen or isinstance(each, type | ModuleType | SimulatedPeer | Mesh | World):
            continue
        seen.add(id(each))
        total += sys.getsizeof(each)
        is_function = isinstance(each, FunctionType)
        waiting += (each.__closure__ or ()) if is_function else gc.get_referents(each)
    return total


def links(sizes: list[int], seed: int) -> None:
    """Print the bytes of three regions, and of one mesh, for each size."""
    say(f"{'on the long links':28} {'idle, kB a second':>18} {'for a change, kB':>18}")
    # Probes, losses and repairs are random. This row shows how much of a difference is chance.
    by_chance = zip(*(Trial(3, 3, seed + n).traffic(20, 5) for n in range(SEEDS)), strict=True)
    spans = (f"{min(each) / 1000:.2f} to {max(each) / 1000:.2f}" for each in by_chance)
    say(f"{f'3 regions of 3, {SEEDS} seeds':28} {next(spans):>18} {next(spans):>18}")
    for one_mesh in (False, True):
        for peers in sizes:
            idle, change = Trial(3, peers, seed, one_mesh=one_mesh).traffic(20, 5)
            name = f"one mesh, 3 zones of {peers}" if one_mesh else f"3 regions of {peers}"
            say(f"{name:28} {idle / 1000:18.2f} {change / 1000:18.2f}")
            gc.collect()


def paper(given: argparse.Namespace) -> None:
    """Measure the costs of an import and of a bridge, and multiply them."""
    regions, instances, services = given.regions, given.instances, given.services
    trial = Trial(2, 4, given.seed)
    world, sample = trial.world, 2000
    sampled = max(1, sample * services // instances)
    peer, bridge = world.cores([0]), world.cores([3])
    before = memory(*peer), memory(*bridge)
    for number in range(sample):
        trial.register(1, number, sampled)
    world.mesh.run_for(WARM_UP)
    kept, bridged = (memory(*x) - y for x, y in zip((peer, bridge), before, strict=True))
    imported = world.states[0].regions.start().other("r1")
    assert sum(len(imported.lookup(name)) for name in list(imported.names())) == sample
    looked_up = memory(*peer) - before[0]
    part = bridge[0].gossip.parts[bridge[0].name]
    records, size = (each / sample for each in part.taken(PACK))
    idle, change = Trial(regions, BRIDGES, given.seed).traffic(1, 1)

    say(f"\nMeasured, for each imported instance ({sample / sampled:.0f} in a service):")
    say(f"  in a bridge's part: {size:.0f} B, and {records:.3f} records")
    say(f"  memory of a peer: {kept / sample:.0f} B; after a lookup {looked_up / sample:.0f} B")
    say(f"  memory of a bridge: {bridged / sample:.0f} B")
    say(f"Measured, among the {regions * BRIDGES} bridges of {regions} regions:")
    say(f"  an idle bridge sends {idle / regions / BRIDGES:.0f} B a second on long links")
    say(f"  a change takes {change / 1000:.1f} kB on all long links")

    imports, config = (regions - 1) * instances, GossipConfig(name="a")
    rate = regions * instances / 3600
    say(f"On paper: {regions} regions, each with {instances:,} instances in {services} services")
    say(
        f"  each peer imports {imports:,} instances: {imports * kept / sample / 1e6:.0f} MB", end=""
    )
    say(f" of memory, {imports * looked_up / sample / 1e6:.0f} MB if it looks up all of them")
    say(f"  a bridge needs {imports * bridged / sample / 1e6:.0f} MB")
    say(f"  a peer that joins fetches {imports * size * BRIDGES / 1e6:.0f} MB more")
    say(f"  if each instance changes once an hour ({rate:.0f} a second):", end="")
    say(f" {(idle + rate * change) / regions / BRIDGES / 1000:.0f} kB a second from each bridge")
    # Where records are scarce, a bridge joins the packs of a service.
    fewest = (regions - 1) * services * ceil(instances / services * size / JOINED_BYTES)
    say(f"  a bridge needs {fewest:,} of the {part.limit.records // 2:,} records for imports")
    shares = {
        "half of the bytes of a bridge's part": imports * size / (part.limit.size // 2),
        "a quarter of a peer's store": imports * size * BRIDGES / (config.store_bytes // 4),
    }
    for limit, share in sorted(shares.items(), key=lambda item: -item[1]):
        say(f"  {share:4.0%} of {limit}: full at {instances / share:,.0f} instances a region")
    most = part.limit.records // 2 // (regions - 1)
    say(f"  each service takes a record, so at most {most} services a region fit")


def main() -> None:
    """Print the figures."""
    parser = argument_parser(__doc__)
    parser.add_argument("--peers", type=int, nargs="+", default=[50, 300], help="of each region")
    parser.add_argument("--only", choices=("links", "paper"))
    parser.add_argument("--regions", type=int, default=20, help="on paper")
    parser.add_argument("--instances", type=int, default=5000, help="on paper, of each region")
    parser.add_argument("--services", type=int, default=250, help="on paper, of each region")
    parser.add_argument("--seed", type=int, default=1)
    given = parser.parse_args()
    gc.set_threshold(200_000, 20, 50)  # as the simulator does
    if given.only != "paper":
        links(given.peers, given.seed)
    if given.only != "links":
        paper(given)


if __name__ == "__main__":
    main()
