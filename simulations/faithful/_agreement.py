"""Compares the state of running peers, also while changes are in flight.

Under steady changes, digests are almost never equal. But each owner's part has a head that only
grows, so one can ask whether all peers have reached the heads of an earlier moment.
Heads are read from the peers. So they also cover the part of an owner that has crashed, and all
that a peer lacks after its start.
"""

from collections.abc import Iterable, Sequence
from typing import Final, Protocol

from gossamer.gossip import Gossip

Head = tuple[int, int]
"""The epoch and the version of a part."""
NO_PART: Final[Head] = (-1, 0)
# The bytes of a digest that cover the living members.
_MEMBERS: Final = slice(8)


def head_of(core: Gossip, owner: str) -> Head:
    """Return the head of a core's copy of a part; as in digests, an empty part is none."""
    part = core.parts.get(owner)
    return NO_PART if part is None or not part.version else part.head


def newest_heads(cores: Iterable[Gossip]) -> dict[str, Head]:
    """Return the highest head of each owner's part that one of the cores has."""
    heads: dict[str, Head] = {}
    for core in cores:
        for owner, part in core.parts.items():
            if part.version and part.head > heads.get(owner, NO_PART):
                heads[owner] = part.head
    return heads


class RunningCores(Protocol):
    """The cores that have started and not ended, including paused ones."""

    def cores_by_region(self) -> list[list[Gossip]]:
        """Return those of each region; a scenario without regions has one."""

    def bridge_cores(self) -> list[Gossip]:
        """Return those of the mesh that the bridges of all regions form."""

    def are_regions_in_contact(self) -> bool:
        """Return whether the regions that have a bridge show each other as up."""


class Agreement:
    """Compares the cores within each region, and those of the bridges."""

    def __init__(self, cores: RunningCores) -> None:
        self._cores = cores

    def on_everything(self) -> bool:
        """Return whether the digests are equal."""
        return self._has_equal(slice(None))

    def on_members(self) -> bool:
        """Return whether the digests of the members are equal."""
        return self._has_equal(_MEMBERS)

    def between_regions(self) -> bool:
        """Return whether the bridges have equal digests, and their regions are in contact."""
        digests = {core.root for core in self._cores.bridge_cores()}
        return len(digests) <= 1 and self._cores.are_regions_in_contact()

    def heads(self) -> list[dict[str, Head]]:
        """Return the newest heads in each mesh."""
        return [newest_heads(_distinct(cores)) for cores in self._meshes()]

    def have_spread(self, heads: Sequence[dict[str, Head]]) -> bool:
        """Return whether all cores have reached earlier `heads`; removes those that they have."""
        for cores, awaited in zip(self._meshes(), heads, strict=True):
            for owner in list(awaited):
                held = [head_of(core, owner) for core in cores]
                # A version that only stopped peers had can never arrive.
                if held and min(held) < min(awaited[owner], max(held)):
                    return False
                del awaited[owner]
        return True

    def _has_equal(self, section: slice) -> bool:
        for cores in self._meshes():
            if len({core.root[section] for core in cores}) > 1:
                return False
        return self._cores.are_regions_in_contact()

    def _meshes(self) -> list[list[Gossip]]:
        return [*self._cores.cores_by_region(), self._cores.bridge_cores()]


def _distinct(cores: Iterable[Gossip]) -> list[Gossip]:
    """Return one core for each digest; even a large mesh mostly has few."""
    return list({core.root: core for core in cores}.values())
