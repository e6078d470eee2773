"""The parts whose owners have asked whether this peer's disk has them, since they may leave."""

from gossamer.gossip import BoundedMap

_OWNERS_LIMIT = 256

# Epoch and version.
Head = tuple[int, int]


class AskedParts:
    """An owner that is forgotten beyond the limit asks again."""

    def __init__(self) -> None:
        self._waiting = BoundedMap[str, None](_OWNERS_LIMIT)
        self._written = BoundedMap[str, Head](_OWNERS_LIMIT)

    def ask(self, owner: str, head: Head) -> bool:
        """Return whether the disk is known to have a part; if not, `take` returns its owner."""
        if self._written.get(owner, (0, 0)) >= head:
            return True
        self._waiting.keep(owner, None)
        return False

    def take(self) -> list[str]:
        """Take the owners that wait for a write."""
        owners = list(self._waiting)
        self._waiting.clear()
        return owners

    def note_written(self, owner: str, head: Head) -> None:
        """Note that the disk has a part."""
        self._written.keep(owner, head)
