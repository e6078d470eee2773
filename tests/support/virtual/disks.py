"""Data directories in memory, so that simulated peers can restart with their disks."""

from gossamer.gossip import EarlierMesh
from gossamer.peers.state.disk.memory import MemoryDirectory, MemoryDisk
from gossamer.simulations import SimulatedPeer, State


class Disks:
    """The disks of simulated peers, each with an empty one at first, or of none."""

    def __init__(self, *, for_all: bool = False) -> None:
        self._for_all = for_all
        self.of: dict[SimulatedPeer, MemoryDirectory] = {}
        self._opened: dict[SimulatedPeer, MemoryDisk] = {}

    def earlier_mesh(self, peer: SimulatedPeer) -> EarlierMesh | None:
        """Return what the core of a new process learns from its disk."""
        if not self._for_all:
            return None
        disk = self._open(peer)
        return disk.saved.earlier_mesh(peer.name, disk.identity)

    def mount(self, peer: SimulatedPeer) -> MemoryDisk | None:
        """Return the disk of a process that has its core."""
        if not self._for_all:
            return None
        disk = self._opened[peer] = self._open(peer)
        disk.identity.save(peer.gossip.epoch)
        return disk

    def _open(self, peer: SimulatedPeer) -> MemoryDisk:
        directory = self.of.setdefault(peer, MemoryDirectory())
        return MemoryDisk(directory, wall=peer.wall, seeds=lambda: peer.seeds)

    def write(self, *peers: SimulatedPeer, view: bool = False) -> None:
        """Have these peers write, or all, as they do within a second; the `view` once a minute."""
        for peer in peers or self._opened:
            if peer.running:
                self._opened[peer].flush(peer.now, view=view)
            if peer.state is State.RUNNING:
                peer.drain()
