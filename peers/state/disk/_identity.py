"""The epoch and the mesh that a disk remembers, and the followers that keep them up to date."""

import re
from collections.abc import Callable, Iterable, Sequence

from gossamer.gossip import EpochLowered, EpochRaised, Event, Gossip, Observer, Parted
from gossamer.peers.model import GossamerError

_MESH_ID = re.compile("[0-9a-f]{16}")


class StoredIdentity:
    """The content of `peer.json`, in memory; a data directory also writes it to the file."""

    def __init__(self) -> None:
        self.epoch = 0
        self.mesh: tuple[int, ...] = ()
        """The ids of the mesh in which the peer was last; empty if unknown."""
        self.seeds: tuple[str, ...] | None = None
        """The seeds that it had in that mesh, as given; None if unknown."""
        self.had_others = False
        """Whether the peer has ever had a seed or a member; 0.20.0 and earlier did not store it."""
        self.parted = Parted()
        """The meshes from which operators have parted the peer."""
        self.is_of_another = False
        """Whether the directory has the records of another mesh, which must be set aside first.

        Until then, the file stays unchanged.
        """
        self.was_here = False
        """Whether the peer had an earlier run in this mesh."""
        self.signed: float | None = None
        """When a process last used the disk, in Unix seconds; None if unknown."""

    def begin_epoch(self, wall_ms: int) -> int:
        """Return the epoch of a new run, which grows even if the clock was set back."""
        self.epoch = max(wall_ms, self.epoch + 1)
        return self.epoch

    def save(self, epoch: int) -> None:
        """Store the epoch with all other fields; raises `GossamerError` if the disk fails."""
        self.epoch = epoch

    def save_mesh(self, ids: tuple[int, ...], seeds: Iterable[str] | None = None) -> None:
        """Write the ids of the peer's mesh and its seeds there, as `save` does."""
        self.mesh = ids
        self.seeds = None if seeds is None else tuple(seeds)
        self.save(self.epoch)

    def leave_mesh(self) -> None:
        """Note that the records in the directory belong to a mesh that the peer has left."""
        self.is_of_another = True
        self.mesh, self.seeds = (), None


def read_mesh_ids(ids: object) -> tuple[int, ...]:
    """Read ids of a mesh that `format_mesh_id` wrote; return none of them if one is damaged."""
    if not isinstance(ids, list) or not all(_MESH_ID.fullmatch(str(each)) for each in ids):
        return ()
    return tuple(int(each, 16) for each in ids)


def epoch_file(identity: StoredIdentity, report: Callable[[str], object]) -> Observer:
    """Return a follower that writes the peer's epoch to disk when it changes."""

    def handle(events: Sequence[Event], _: float) -> None:
        for event in events:
            if isinstance(event, EpochRaised | EpochLowered):
                try:
                    identity.save(event.epoch)
                except GossamerError as error:
                    # The peer goes on. The epoch only matters if the clock is set back before
                    # the next start.
                    report(str(error))

    return Observer(handle)


def mesh_file(
    gossip: Gossip,
    identity: StoredIdentity,
    seeds: Callable[[], Sequence[str]],
    report: Callable[[str], object],
) -> Observer:
    """Return a follower that writes the ids of the peer's mesh and its `seeds` to disk."""

    def handle(_events: Sequence[Event], _: float) -> None:
        known = identity.mesh, identity.seeds, identity.parted, identity.had_others
        ids, given = identity.mesh, identity.seeds
        if gossip.knows_mesh:  # else the mesh of these seeds is not known yet: keep the earlier one
            ids, given, identity.parted = gossip.mesh_ids, tuple(seeds()), gossip.splits.remembered
        identity.had_others = identity.had_others or bool(gossip.members or seeds())
        if (ids, given, identity.parted, identity.had_others) == known:
            return
        try:
            identity.save_mesh(ids, given)
        except GossamerError as error:
            # The peer goes on. Its next life takes the ids of the first peer that it meets.
            report(str(error))

    return Observer(handle)
