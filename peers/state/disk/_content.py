"""What a disk stores, and the batches that change it."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from gossamer.gossip import Address, Operation


class KeptPart(NamedTuple):
    """An owner's part in the file."""

    epoch: int
    version: int
    records: Mapping[str, bytes]


class StoredState(NamedTuple):
    """The content of a file."""

    parts: Mapping[str, KeptPart] = {}
    members: Mapping[str, Address] = {}
    """The addresses of the living and preserved members by name, with the peer itself."""

    def head(self, owner: str) -> tuple[int, int]:
        """Return the epoch and version of a part; zeros if the file lacks it."""
        return self.parts[owner][:2] if owner in self.parts else (0, 0)


class PartChange(NamedTuple):
    """The changes of a part since it was last written."""

    owner: str
    epoch: int
    version: int
    operations: Sequence[Operation]
    whole: bool = False
    """Whether `operations` are all records of the part, and replace the ones in the file."""


class WriteBatch(NamedTuple):
    """Changes to write in one transaction."""

    changes: Sequence[PartChange] = ()
    dropped: Sequence[str] = ()
    """Owners whose parts are removed from the file."""
    members: Sequence[tuple[str, str, int]] | None = None
    """Name, host and port of all those members; None to leave them unchanged."""
    synced: bool = False
