"""Data directories in memory, so that simulated peers can restart with their disks.

The peers write them with the code that writes to real disks, except for the files themselves.
"""

from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

from gossamer.gossip import EarlierMesh, Gossip, Observer, Parted
from gossamer.peers.model import RegistryConfig
from gossamer.peers.runtime.peer._observers import epoch_file, mesh_file
from gossamer.peers.runtime.storage import (
    DataDirectory,
    DiskWriter,
    EarlierLife,
    KeptPart,
    RestoredMesh,
    StoredState,
    WriteBatch,
)
from gossamer.simulations import SimulatedPeer

T = TypeVar("T")


class MemoryFile:
    """The content of a `RegistryFile`, which batches change in the same way."""

    def __init__(self, content: StoredState) -> None:
        self.content = content

    def write(self, batch: WriteBatch) -> None:
        """Apply a batch."""
        parts = {
            owner: part for owner, part in self.content.parts.items() if owner not in batch.dropped
        }
        for owner, epoch, version, operations, whole in batch.changes:
            before = {} if whole or owner not in parts else parts[owner].records
            records = {**before, **dict(operations)}
            kept = {key: value for key, value in records.items() if value is not None}
            parts[owner] = KeptPart(epoch, version, kept)
        members = self.content.members
        if batch.members is not None:
            members = {name: (host, port) for name, host, port in sorted(batch.members)}
        self.content = StoredState(parts, members)

    def close(self) -> None:
        """Do nothing: the content stays."""


class MemoryDirectory(DataDirectory):
    """A data directory without files: the state that `peer.json` would have, and the registry."""

    def __init__(self) -> None:
        self.epoch = 0
        self.mesh: tuple[int, ...] = ()
        self.seeds: tuple[str, ...] | None = None
        self.parted = Parted()
        self.is_of_another = False
        self.signed: float | None = None
        self.content = StoredState()

    def copy(self) -> "MemoryDirectory":
        """Return an independent copy."""
        other = MemoryDirectory()
        vars(other).update(vars(self))
        return other

    def sign(self, wall: float) -> None:
        """Note the time."""
        self.signed = wall

    def _write(self) -> None:
        """Do nothing: the attributes are the file."""


class _Worker:
    is_busy = False

    async def do(self, work: Callable[[], T]) -> T:
        return work()


class MemoryWriter(DiskWriter):
    """A `DiskWriter` that writes when it is told to."""

    def __init__(self, gossip: Gossip, storage: MemoryDirectory, earlier: EarlierLife) -> None:
        super().__init__(gossip, storage, earlier, wall=lambda: 0.0)
        self._memory = storage

    def write(self, wall: float, *, view: bool) -> None:
        """Write the own part and the members; with `view` also the parts of the others."""
        if self._head is not None and self._gossip.joined and self._gossip.knows_mesh:
            _run(self._restore_own_part(self._head))
        _run(self._write_own())
        if view:
            _run(self._write_view())
        elif self._gossip.joined:
            _run(self._write_members())
        self._memory.sign(wall)

    def _write_here(self, batch: WriteBatch) -> None:
        if self._memory.is_of_another:  # a real peer moves the file to another directory
            self._memory.content, self._memory.is_of_another = StoredState(), False
        file = MemoryFile(self._memory.content)
        file.write(batch)
        self._memory.content = file.content


def _run(steps: Coroutine[Any, Any, T]) -> None:
    try:
        steps.send(None)
    except StopIteration:
        return
    raise RuntimeError("a disk in memory must not wait")


class Disks:
    """The disks of simulated peers, each with an empty one at first, or of none."""

    def __init__(self, *, for_all: bool = False) -> None:
        self._for_all = for_all
        self.of: dict[SimulatedPeer, MemoryDirectory] = {}
        self._writers: dict[SimulatedPeer, MemoryWriter] = {}
        self._earlier: dict[SimulatedPeer, EarlierLife] = {}

    def earlier_mesh(self, peer: SimulatedPeer) -> EarlierMesh | None:
        """Return the data for the core of a new process, as `build_peer` does."""
        if not self._for_all:
            return None
        earlier, disk = self._read(peer), self.of[peer]
        ids = disk.mesh or earlier.mesh
        if not disk.epoch and not ids:
            return None
        members = earlier.others(peer.name)
        return EarlierMesh(ids, members, disk.seeds, disk.parted, earlier.departed)

    def _read(self, peer: SimulatedPeer) -> EarlierLife:
        disk = self.of.setdefault(peer, MemoryDirectory())
        age = float("inf") if disk.signed is None else peer.wall() - disk.signed
        earlier = EarlierLife(
            Path("/nonexistent"),
            _Worker(),  # type: ignore[arg-type]
            None,
            True,
            disk.content,
            age if age >= 0 else float("inf"),
        )
        self._earlier[peer] = earlier
        return earlier

    def restore(self, peer: SimulatedPeer, now: float) -> RestoredMesh | None:
        """Return the mesh through which the registry of a new process reads."""
        if not self._for_all:
            return None
        earlier = self._earlier.get(peer) or self._read(peer)
        return earlier.restore_mesh(peer.gossip, RegistryConfig(), now)

    def attend(self, peer: SimulatedPeer, restored: RestoredMesh, now: float) -> None:
        """Give the followers of a new process its earlier life, and begin to write."""
        gossip, disk, earlier = peer.gossip, self.of[peer], self._earlier[peer]
        disk.epoch = gossip.epoch
        peer.followers += [epoch_file(gossip.name, disk), self._mesh_file(peer, disk)]
        earlier.resume(gossip, peer.followers, now)
        writer = MemoryWriter(gossip, disk, earlier)
        restored.doubt = writer.doubt
        self._writers[peer] = writer
        peer.followers += [writer, restored]

    @staticmethod
    def _mesh_file(peer: SimulatedPeer, disk: MemoryDirectory) -> Observer:
        return mesh_file(peer.gossip, disk, lambda: peer.seeds)

    def write(self, *, view: bool = False) -> None:
        """Have all running peers write, as they do within a second; the `view` once a minute."""
        for peer, writer in self._writers.items():
            if peer.running and peer in self.of:
                writer.write(peer.wall(), view=view)
