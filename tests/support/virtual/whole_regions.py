"""Whole peers of several regions in one process, on an in-memory network with a virtual clock.

    async with open_regions(eu=3, us=2) as world:
        eu, us = world["eu"], world["us"]
        us[-1].register("orders", port=80)
        await until(lambda: eu[-1].lookup("orders", region="us"), 5)
        world.cut("us")

The first peers of a region are its bridges. Only they are told the region's name.
Peer `us-2` of the second region runs on host 10.2.0.2.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from gossamer.gossip import Key, KeyRing
from gossamer.peers import Peer
from gossamer.peers.runtime.encryption import write_key_file
from gossamer.simulations.network import Packet, Rule
from gossamer.testing import MemoryMesh, memory_mesh
from virtual.whole_peers import PORT, alive, until

BRIDGE_PORT = 7950


class _LongLinks(Rule):
    """Delays the packets between regions."""

    def __init__(self, delay: float) -> None:
        self._delay = self.longest_delay = delay

    def judge(self, packet: Packet, fabric: object) -> None:
        if packet.source[0].split(".")[1] != packet.destination[0].split(".")[1]:
            packet.lag += self._delay


class Regions:
    """The peers of all regions; `world["eu"]` lists those of one, also the ones that have ended."""

    def __init__(self, mesh: MemoryMesh, key_file: Path) -> None:
        self.mesh = mesh
        self.network = mesh.network
        self.key_file = key_file
        """The key of the bridges."""
        self._places: dict[str, list[int]] = {}
        self._bridges: list[str] = []

    def __getitem__(self, region: str) -> list[Peer]:
        return [self.mesh.peers[each] for each in self._places[region]]

    async def start(self, mesh: str, /, *, is_bridge: bool = False, **settings: Any) -> Peer:
        """Start one more peer of a region, which may be new, and return it once it serves.

        A bridge says `routed`, and joins all earlier ones; `settings` of `PeerConfig` win.
        """
        places = self._places.setdefault(mesh, [])
        network = f"10.{list(self._places).index(mesh) + 1}.0"
        ip = f"{network}.{len(places) + 1}"
        usual: dict[str, Any] = {
            "name": f"{mesh}-{len(places) + 1}",
            "join": [f"{network}.{each + 1}:{PORT}" for each in range(min(len(places), 3))],
        }
        if is_bridge:
            usual |= {"region": mesh, "bridge": f"{ip}:{BRIDGE_PORT}", "routed": True}
            usual |= {"bridge_key_file": self.key_file, "bridge_join": self._bridges[:]}
        peer = await self.mesh.start(ip=ip, **usual | settings)
        places.append(len(self.mesh.peers) - 1)
        if is_bridge:
            self._bridges.append(usual["bridge"])
        return peer

    def cut(self, region: str, *others: str) -> None:
        """Cut a region off from the given regions, or from all, until `heal`."""
        others = others or tuple(each for each in self._places if each != region)
        self.mesh.cut(self._places[region], [x for each in others for x in self._places[each]])

    def heal(self) -> None:
        """End all cuts."""
        self.mesh.heal()

    def crash(self, peer: Peer) -> None:
        """End a peer as `kill -9` does."""
        self.mesh.crash(self.mesh.peers.index(peer))

    async def restart(self, peer: Peer) -> Peer:
        """Start a peer again with the same settings; one that still runs crashes first."""
        return await self.mesh.restart(self.mesh.peers.index(peer))

    def is_connected(self) -> bool:
        """Whether each running peer lists its whole region, and is not in doubt about any other."""
        for region in self._places:
            running = [each for each in self[region] if each.is_running]
            for peer in running:
                known = {each.name for each in peer.regions()}
                if alive(peer) != len(running) or known != self._places.keys():
                    return False
                if any(peer.lookup("any", region=each).reasons for each in known):
                    return False
        return True


@asynccontextmanager
async def open_regions(
    *,
    bridges: int = 1,
    delay: float = 0.04,
    seed: int = 1,
    settings: Mapping[str, Any] | None = None,
    bridge_settings: Mapping[str, Mapping[str, Any]] | None = None,
    **sizes: int,
) -> AsyncIterator[Regions]:
    """Open regions with these numbers of peers, and wait until all know each other.

    `delay` is one way, between any two regions. `settings` are for all peers, and `bridge_settings`
    for the bridges of some regions, as in `{"us": {"export": ["orders"], "routed": False}}`.
    """
    with TemporaryDirectory() as directory:
        key_file = Path(directory) / "bridges.key"
        write_key_file(key_file, KeyRing((Key(1, b"b" * 32),), 1))
        async with memory_mesh(0, seed=seed, **settings or {}) as mesh:
            mesh.network.fabric.add(_LongLinks(delay))
            world = Regions(mesh, key_file)
            for region, size in sizes.items():
                for number in range(size):
                    own = (bridge_settings or {}).get(region, {}) if number < bridges else {}
                    await world.start(region, is_bridge=number < bridges, **own)
            await until(world.is_connected, 60)
            yield world
