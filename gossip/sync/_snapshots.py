"""Snapshots of several pieces: how they are assembled, and resumed after a stream broke.

The records of such a snapshot travel in the order of
their keys. So the last key says what a receiver has, and any member can send the rest.

The receiver keeps an unfinished snapshot for a while, and offers it in its next exchanges (RESUME).
If the part has changed meanwhile, the sender takes the changes of the earlier keys from its log
(RESUMED). If the log does not reach back that far, or they exceed a frame, the snapshot restarts.
In any case a snapshot takes effect as a whole, with its last piece.
"""

from collections.abc import Mapping

from gossamer.gossip.context import Component, Context
from gossamer.gossip.messages import DELTA_LIMIT, Delta, Resume, Resumed, SnapshotPiece
from gossamer.gossip.state import PART_BYTES, PART_RECORDS, OwnerState, delta_size, operation_size
from gossamer.gossip.util import BoundedMap, Malformed, frozen

UNFINISHED_LIMIT = 3
"""The number of unfinished snapshots that a peer keeps, and may offer in one exchange."""
# In seconds.
_KEPT_FOR = 600.0


@frozen
class Unfinished:
    """The first records of a snapshot, or pieces of a delta, and the frame that offers them."""

    offer: Resume
    records: Mapping[str, bytes]
    pieces: tuple[Delta, ...] = ()


class UnfinishedSnapshots(Component):
    """The snapshots whose streams broke, by owner."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.kept = BoundedMap[str, Unfinished](UNFINISHED_LIMIT)

    def keep(self, unfinished: Unfinished, now: float) -> None:
        """Keep a snapshot for a while, in place of an earlier one of its owner."""
        offer = unfinished.offer
        self.kept.keep(offer.owner, unfinished)

        def drop(_now: float) -> None:
            if offer.owner in self.kept and self.kept[offer.owner].offer is offer:
                del self.kept[offer.owner]

        self._timers.at(now + _KEPT_FOR, drop)


def rest_of(part: OwnerState, offer: Resume | None) -> tuple[Resumed | None, list[str]]:
    """Return the frame that accepts an offer, if that is possible, and the keys to send."""
    if offer is not None and offer.epoch == part.epoch and offer.version <= part.version:
        changes = part.since(offer.version)
        if changes is not None:
            earlier = [each for each in dict(changes).items() if each[0] <= offer.key]
            if delta_size(earlier) <= DELTA_LIMIT:
                later = sorted(key for key in part.records if key > offer.key)
                return Resumed(part.owner, part.version, earlier), later
    return None, sorted(part.records)


class SnapshotAssembler:
    """Assembles a snapshot from its pieces.

    The pieces arrive in order, so at most one snapshot is incomplete.
    """

    def __init__(self) -> None:
        self._whose: tuple[str, int, int] | None = None
        self._records: dict[str, bytes] = {}
        self._size = 0

    @property
    def owner(self) -> str | None:
        """The owner of the incomplete snapshot, if there is one."""
        return None if self._whose is None else self._whose[0]

    @property
    def unfinished(self) -> Unfinished | None:
        """The incomplete snapshot, if there is one."""
        # An offer with the empty key stands for a delta (_long_deltas.py).
        if self._whose is None or not any(self._records):
            return None
        return Unfinished(Resume(*self._whose, max(self._records)), self._records)

    def resume(self, unfinished: Unfinished, frame: Resumed) -> None:
        """Go on with a snapshot of an earlier exchange, which stays as it is."""
        changed = {**unfinished.records, **dict(frame.operations)}
        self._records = {key: value for key, value in changed.items() if value is not None}
        self._size = sum(operation_size(*item) for item in self._records.items())
        self._whose = (frame.owner, unfinished.offer.epoch, frame.version)

    def add(self, piece: SnapshotPiece) -> dict[str, bytes] | None:
        """Add a piece; return all records with the last piece, else None.

        Raises `Malformed` if the snapshot is larger than a part may be.
        """
        whose = (piece.owner, piece.epoch, piece.version)
        if self._whose == whose:
            self._records.update(piece.records)
        else:
            self._whose, self._records, self._size = whose, piece.records, 0
        self._size += sum(operation_size(*item) for item in piece.records.items())
        if self._size > PART_BYTES or len(self._records) > PART_RECORDS:
            self._whose = None
            raise Malformed("a snapshot is too large")
        if piece.more:
            return None
        self._whose = None
        return self._records
