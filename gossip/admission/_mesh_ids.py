"""The ids of this peer's mesh, which keep meshes with the same cluster name apart.

They do the job of etcd's cluster id, except that two meshes can merge.

The process that begins a mesh gives it an id: its own nonce, which is random.
Peers send these ids only in exchanges, with the founders that they know (_seed_history.py).
When two meshes merge, the smaller id wins, and the members keep the other one as well.
So peers that were away at that time are recognised: two peers with a common id are in one mesh.

A restarted peer may remember ids. They lead it back to its mesh, but never pull another mesh into
that one: if its seeds belong to another mesh, the peer drops its ids and takes that mesh's.

Members that are moved to a mesh of their own take a new id. No peer may ever have both the old and
the new id, because it would merge the two meshes again.
So these members store the ids of the mesh that they left, and admit no peer that has one of them.
"""

from collections.abc import Iterable, Sequence
from math import inf

from gossamer.gossip.context import Identity
from gossamer.gossip.messages import FOUNDERS_LIMIT, MESH_IDS_LIMIT, Founder
from gossamer.gossip.state import NEVER_PARTED, Address, Parted

# Limit for the ids of meshes that a peer left for one of its own; the oldest are dropped.
_LEFT_LIMIT = 64


class MeshIds:
    """This peer's current and former mesh ids, the smallest first; none before it met a mesh."""

    def __init__(self, me: Identity, kept: Iterable[int], parted: Parted = NEVER_PARTED) -> None:
        self._me = me
        self.parted = parted
        self.all: tuple[int, ...] = tuple(sorted(set(kept)))[:MESH_IDS_LIMIT]
        self.fresh = False
        """Whether this process began the mesh, and no other peer has the id yet."""
        self.merged = False
        """Whether the latest of the ids came from a merge of two meshes."""
        self.is_provisional = False
        """Whether the id was chosen by two peers that both were alone; the other one may have
        joined a mesh before it received this id."""
        self.remembered = bool(self.all)
        """Whether the ids are from an earlier life, and no peer of that mesh was met since."""
        # The ids of an earlier life, after this peer's seeds have led it to another mesh.
        self._dropped: tuple[int, ...] = ()
        # By mesh id, and the name and address of a founder.
        self._founded_at: dict[tuple[int, str, Address], float] = {}

    @property
    def present(self) -> int | None:
        """The id that all members send first."""
        return self.all[0] if self.all else None

    @property
    def alone(self) -> bool:
        """Whether this process has met no other peer of its mesh."""
        return self.remembered or self.fresh or not self.all

    def found_mesh(self, now: float) -> None:
        """Begin a mesh, unless this peer has the ids of one from an earlier life."""
        if not self.all:
            self.all = (self._me.nonce,)
            self.fresh = True
            self.add_founders([Founder(self._me.nonce, self._me.name, self._me.address, 0)], now)

    def founders(self, now: float) -> tuple[Founder, ...]:
        """Return the known founders of this mesh."""
        if self._dropped:
            return ()  # its earlier mesh must not take this one for a successor
        return tuple(
            Founder(mesh_id, name, address, max(0, int((now - when) * 1000)))
            for (mesh_id, name, address), when in self._founded_at.items()
            if mesh_id in self.all
        )

    def age(self, now: float) -> float:
        """Return the seconds since the earliest founding; infinite if one is unknown."""
        founded_at = {mesh_id: when for (mesh_id, _, _), when in self._founded_at.items()}
        return now - min((founded_at.get(mesh_id, -inf) for mesh_id in self.all), default=now)

    def add_founders(self, founders: Iterable[Founder], now: float) -> None:
        """Store the founders of this peer's ids, and drop all others."""
        known = {key: when for key, when in self._founded_at.items() if key[0] in self.all}
        for mesh_id, name, address, age in founders:
            if mesh_id in self.all and len(known) < FOUNDERS_LIMIT:
                known.setdefault((mesh_id, name, address), now - age / 1000)
        self._founded_at = known

    @property
    def were_founded_here(self) -> bool:
        """Whether this process founded its mesh, and has merged with no other one."""
        me = self._me
        return len(self.all) == 1 and (self.all[0], me.name, me.address) in self._founded_at

    def share(self, ids: Sequence[int]) -> None:
        """Take exactly these ids, which all members have."""
        self.all = tuple(ids)
        self.fresh = self.remembered = self.merged = self.is_provisional = False

    def forget(self) -> None:
        """Drop all ids, as if this peer never had an earlier life."""
        self._dropped = self.all
        self.share(())

    def have_dropped(self, theirs: Sequence[int]) -> bool:
        """Whether a peer with these ids is in the mesh that this one remembered, and has left."""
        was_ours = any(mesh_id in theirs for mesh_id in self._dropped)
        return was_ours and set(self.all).isdisjoint(theirs)

    def strange(self, theirs: Sequence[int]) -> bool:
        """Whether a peer with these ids belongs to another mesh."""
        return are_strange(self.all, theirs)

    def have_left(self, theirs: Sequence[int]) -> bool:
        """Whether a peer with these ids is in a mesh that was separated from this one."""
        return self.strange(theirs) and not set(self.parted.ids).isdisjoint(theirs)

    def if_parted(self, further: Sequence[int]) -> Parted:
        """Return the record that this peer has to keep if it leaves its mesh for one of its own.

        `further` are ids of the current mesh that another member has.
        """
        ids = dict.fromkeys((*self.parted.ids, *further, *self.all))
        return Parted(tuple(ids)[-_LEFT_LIMIT:], self._me.epoch)

    def part(self, mesh_id: int, parted: Parted) -> None:
        """Take only this id, and store the meshes that this peer has left."""
        self.parted = parted
        self.share([mesh_id])

    def forgive(self) -> None:
        """Admit peers again whose meshes were separated from this one."""
        self.parted = NEVER_PARTED

    def adopt_if_empty(self, theirs: Sequence[int]) -> None:
        """Take these ids if there are none, because their mesh has just listed its members."""
        self.remembered = False
        self.all = self.all or tuple(theirs)

    def merge(self, theirs: Sequence[int], their_nonce: int, *, fresh: bool) -> bool:
        """Merge the ids of a peer that is in this mesh now; return whether anything changed.

        `fresh` means that no third peer has the other peer's id. Both sides get the same result.
        """
        if not self.all and not theirs:
            self.is_provisional = True
            theirs = (min(self._me.nonce, their_nonce),)  # these two peers begin the mesh
        elif theirs:
            self.is_provisional = False
        if self.have_left(theirs):
            return False  # the exchange began before the meshes were separated
        own = self.all
        # An id that no third peer has is worth keeping only if it wins.
        if fresh and own:
            theirs = [each for each in theirs if each < own[0]]
        if self.fresh and theirs:
            own = tuple(each for each in own if each < min(theirs))
        self.fresh = self.remembered = False
        merged = tuple(sorted({*own, *theirs}))[:MESH_IDS_LIMIT]
        changed, self.all = merged != self.all, merged
        return changed


def are_strange(one: Sequence[int], other: Sequence[int]) -> bool:
    """Whether two peers with these ids belong to different meshes."""
    return bool(one) and bool(other) and not set(one) & set(other)
