"""Deltas of several pieces.

A delta from a log lacks the replaced values, so it takes effect as a whole, with its last piece.
Its pieces are ordinary deltas; all but the last name the version at which the whole one ends.

After a broken stream, the receiver offers what it has like an unfinished snapshot (_snapshots.py),
with the version of its last piece and the empty key. Any member can go on from that version.
To an older one, the offer is a snapshot of which nothing has arrived.
"""

from collections.abc import Iterator, Sequence

from gossamer.gossip.messages import PIECE_BYTES, Delta, Resume, encode_delta
from gossamer.gossip.state import (
    PART_BYTES,
    Operation,
    OwnerState,
    OwnerStates,
    delta_size,
    operation_size,
)
from gossamer.gossip.util import Malformed

from ._snapshots import Unfinished

# No log has more operations; see `_LOG_SHARE` and `_LOG_KEY_COST` in state/_owner_state.py.
_OPERATIONS_LIMIT = PART_BYTES // 128


def resume_from(part: OwnerState, version: int, offer: Resume | None) -> int:
    """Return the version after which a replica of the part's epoch needs the operations."""
    if offer is None or offer.key or offer.epoch != part.epoch:
        return version
    return offer.version if version < offer.version < part.version else version


def encode_pieces(
    owner: str, head: tuple[int, int], operations: Sequence[Operation], age: int | None
) -> Iterator[bytes]:
    """Yield the pieces of the delta that leads to `head`."""
    epoch, version = head
    since, size = version - len(operations), 0
    piece: list[Operation] = []
    for operation in operations:
        cost = operation_size(*operation)
        if piece and size + cost > PIECE_BYTES:
            yield encode_delta(owner, epoch, since, piece, age, False, version)
            since, size, piece = since + len(piece), 0, []
        piece.append(operation)
        size += cost
    if piece:
        yield encode_delta(owner, epoch, since, piece, *([] if age is None else [age]))


class DeltaAssembler:
    """Joins the pieces of a delta; they arrive in order, so at most one delta is incomplete."""

    def __init__(self, store: OwnerStates) -> None:
        self._store = store
        self._pieces: list[Delta] = []
        self._size = 0

    @property
    def owner(self) -> str | None:
        """The owner of the incomplete delta, if there is one."""
        return self._pieces[0].owner if self._pieces else None

    @property
    def unfinished(self) -> Unfinished | None:
        """The incomplete delta, if there is one that follows the replica."""
        if not self._pieces:
            return None
        first, last = self._pieces[0], self._pieces[-1]
        if self._store.lacks(first.owner, first.epoch, first.since):
            return None
        part = self._store.get(first.owner)
        keys = (key for piece in self._pieces for key, _ in piece.operations)
        if part is None or "" in part.records or "" in keys:
            return None  # a snapshot that resumes after the empty key would omit its record
        return Unfinished(Resume(last.owner, *last.head, ""), {}, tuple(self._pieces))

    def resume(self, unfinished: Unfinished) -> None:
        """Go on with a delta of an earlier exchange, if the next piece follows it."""
        self._pieces = list(unfinished.pieces)
        self._size = sum(delta_size(piece.operations) for piece in self._pieces)

    def add(self, piece: Delta) -> Delta | None:
        """Add a piece; return the whole delta with the last piece, else None.

        Raises `Malformed` if the delta is larger than a part may be.
        """
        pieces, self._pieces = self._pieces, []
        if not pieces or not _continues(pieces[-1], piece):
            pieces, self._size = [], 0
        pieces.append(piece)
        since = pieces[0].since
        if piece.until is None:
            operations = [operation for held in pieces for operation in held.operations]
            return Delta(piece.owner, piece.epoch, since, operations, piece.age)
        self._size += delta_size(piece.operations)
        if self._size > PART_BYTES or piece.head[1] - since > _OPERATIONS_LIMIT:
            raise Malformed("a delta is too large")
        self._pieces = pieces
        return None


def _continues(earlier: Delta, piece: Delta) -> bool:
    if piece.owner != earlier.owner or (piece.epoch, piece.since) != earlier.head:
        return False
    # A member that is behind the first sender lacks the values that replace the omitted ones.
    return _end(piece) >= _end(earlier)


def _end(piece: Delta) -> int:
    return piece.head[1] if piece.until is None else piece.until
