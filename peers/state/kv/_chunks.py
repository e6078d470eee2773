"""Chunks: the bytes of large values, in records beside the record of the write.

    key      "w", a line feed, and a digest of the value
    value    up to 32 KiB of the written value

The write has only the digests. So it is small, and other small changes do not wait for it.
Chunks are content-addressed, so values share their equal ones.
Chunks are sent over streams, like all records that are too large for a datagram.
"""

from collections.abc import Collection
from hashlib import blake2b

from gossamer.peers.model import KV_VALUE_BYTES
from gossamer.peers.state.records import RecordRefused

CHUNKS = "w"
CHUNK_BYTES = 32 * 1024
CHUNKS_MOST = KV_VALUE_BYTES // CHUNK_BYTES
DIGEST_BYTES = 16


def split_into_chunks(value: bytes) -> dict[str, bytes]:
    """Return the chunks of a value by their digests, in order; equal chunks occur once."""
    return {_digest(each): each for each in _split(value)}


def digests(value: bytes) -> tuple[str, ...]:
    """Return the digests of a value's chunks, in order."""
    return tuple(map(_digest, _split(value)))


def chunk_key(digest: str) -> str:
    """Return the key of a chunk's record."""
    return f"{CHUNKS}\n{digest}"


def check_chunk(record: str, data: bytes) -> str:
    """Return the digest of a chunk; raises `RecordRefused` if it does not match the content."""
    _, _, digest = record.partition("\n")
    if len(data) > CHUNK_BYTES or digest != _digest(data):
        raise RecordRefused("the digest of a piece does not match its content")
    return digest


class ChunkStore:
    """The chunks that this peer has, and the writes that need them."""

    def __init__(self) -> None:
        self._data: dict[str, bytes] = {}
        # By digest: the keys of the writes' records. Dicts serve as ordered sets.
        self._users: dict[str, dict[str, None]] = {}
        self._supplied: dict[str, None] = {}

    def __contains__(self, digest: str) -> bool:
        return digest in self._data

    def __getitem__(self, digest: str) -> bytes:
        return self._data[digest]

    def add(self, digest: str, data: bytes) -> None:
        """Add a chunk."""
        if digest not in self._data:
            self._data[digest] = data
            self._supplied.update(self._users.get(digest, {}))

    def take_supplied(self) -> Collection[str]:
        """Return the record keys of the writes that got a missing chunk since the last call."""
        supplied, self._supplied = self._supplied, {}
        return supplied

    def users(self, digest: str) -> Collection[str]:
        """Return the record keys of the writes that need a chunk."""
        return self._users.get(digest, {})

    def use(self, record: str, needed: tuple[str, ...]) -> None:
        """Add a write as a user of these chunks."""
        for digest in needed:
            self._users.setdefault(digest, {})[record] = None

    def release(self, record: str, needed: tuple[str, ...]) -> None:
        """Remove a write as a user of these chunks."""
        for digest in set(needed):
            del self._users[digest][record]
            if not self._users[digest]:
                del self._users[digest]

    def discard(self, digest: str) -> None:
        """Remove a chunk, unless a write needs it."""
        if digest not in self._users:
            self._data.pop(digest, None)


def _split(value: bytes) -> list[bytes]:
    return [value[at : at + CHUNK_BYTES] for at in range(0, len(value), CHUNK_BYTES)]


def _digest(data: bytes) -> str:
    return blake2b(data, digest_size=DIGEST_BYTES).hexdigest()
