"""Data directories in memory, so that simulated peers can restart with their disks."""

from collections.abc import Callable
from functools import partial

from gossamer.gossip import EarlierMesh, Signal
from gossamer.peers.state.disk import SIGN_INTERVAL, WRITE_DELAY
from gossamer.peers.state.disk.memory import MemoryDirectory, MemoryDisk

from ._mesh import Mesh
from ._peer import ProcessState, SimulatedPeer


class Disks:
    """The disks of the peers for which `has_disk` is true; they write when you call `write`."""

    def __init__(self, has_disk: Callable[[SimulatedPeer], bool] = lambda _: True) -> None:
        self.has_disk = has_disk
        self.of: dict[SimulatedPeer, MemoryDirectory] = {}
        """Remove the entry of a stopped peer, and it restarts with an empty disk."""
        self.written = Signal[[SimulatedPeer]]()
        """Gets a peer when its disk has all its lasting changes."""
        self._mounted: dict[SimulatedPeer, MemoryDisk] = {}

    def install(self, mesh: Mesh) -> None:
        """Let the cores that start from now on know about their disks."""
        mesh.has_disk, mesh.earlier_mesh = self.has_disk, self._earlier_mesh

    def mount(self, peer: SimulatedPeer) -> MemoryDisk | None:
        """Return the disk for the `PeerState` of a new process."""
        if not self.has_disk(peer):
            return None
        disk = self._mounted[peer] = self._open(peer)
        disk.identity.save(peer.gossip.epoch)
        return disk

    def write(self, *peers: SimulatedPeer, view: bool = False) -> None:
        """Have these peers write, or all, as they do within a second; the `view` once a minute."""
        for peer in peers or self._mounted:
            if peer.running:
                self._mounted[peer].flush(peer.now, view=view)
                self.written(peer)
            if peer.state is ProcessState.RUNNING:
                peer.drain()

    def keep_awaited(self, peer: SimulatedPeer) -> None:
        """Keep the lasting changes of a process that is about to be killed, while its host runs.

        A real one hands them to the kernel at once, so only a power cut undoes them.
        """
        if (disk := self._mounted.get(peer)) is not None:
            disk.write_awaited()
            self.written(peer)

    def unmount(self, peer: SimulatedPeer) -> None:
        """Close the disk of a process that has ended; a graceful shutdown writes everything."""
        disk = self._mounted.pop(peer, None)
        if disk is not None and peer.state is ProcessState.LEFT:
            disk.flush(peer.now, view=True)
            self.written(peer)

    def _earlier_mesh(self, peer: SimulatedPeer) -> EarlierMesh | None:
        if not self.has_disk(peer):
            return None
        disk = self._open(peer)
        return disk.saved.earlier_mesh(peer.name, disk.identity)

    def _open(self, peer: SimulatedPeer) -> MemoryDisk:
        directory = self.of.setdefault(peer, MemoryDirectory())
        changed = partial(self._on_change, peer)
        return MemoryDisk(directory, wall=peer.wall, seeds=lambda: peer.seeds, changed=changed)

    def _on_change(self, peer: SimulatedPeer) -> None:
        pass


class TimedDisks(Disks):
    """Disks that also write by themselves, on the schedule of real peers."""

    def mount(self, peer: SimulatedPeer) -> MemoryDisk | None:
        """As `Disks.mount`."""
        disk = super().mount(peer)
        if disk is not None:
            self._schedule(peer, SIGN_INTERVAL, repeat=True)
        return disk

    def _on_change(self, peer: SimulatedPeer) -> None:
        self._schedule(peer, WRITE_DELAY, repeat=False)

    def _schedule(self, peer: SimulatedPeer, delay: float, *, repeat: bool) -> None:
        disk = self._mounted.get(peer)

        def write(_: None) -> None:
            if disk is None or disk is not self._mounted.get(peer):
                return  # the process has ended
            if peer.state is ProcessState.RUNNING:
                disk.write_due(peer.now)
                self.written(peer)
                peer.drain()
            if repeat:
                peer.at(peer.now + delay, write)

        peer.at(peer.now + delay, write)
