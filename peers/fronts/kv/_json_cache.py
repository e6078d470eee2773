"""Lists of keys and values as JSON, encoded once for equal requests.

A long list is encoded in slices, so that the peer can do other work meanwhile; it shows the state
of one moment. After a change, only the new values are encoded.
"""

from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import NamedTuple

import trio

from gossamer.peers.model import KeyValue
from gossamer.peers.model.api import KeyListing, StoredValue, as_stored
from gossamer.peers.system.http import JsonArray, ResponseCache, encode_json, encode_values

# Bytes that are encoded in one slice, which takes 1 to 3 ms.
SLICE_BYTES = 128 * 1024
# Changes whose event is cached: clients that follow the same keys get it shortly after each other.
_EVENTS = 16


class ListQuery(NamedTuple):
    """The content of a list."""

    path: str
    keys: bool = False
    """Whether to list the keys without their values."""
    recurse: bool = True
    """Whether to include keys with a further slash."""
    conflicts: bool = False
    """Whether to list the values that lost to a later one, in place of the present ones."""
    reader: object = None
    """The scopes of the caller, for a list whose content depends on them."""
    region: str | None = None


@dataclass(slots=True, eq=False)
class EncodedList:
    """An encoded list."""

    index: int
    array: JsonArray
    since: float
    """When it was begun."""

    @property
    def body(self) -> bytes:
        """Its JSON."""
        return self.array.body

    @property
    def size(self) -> int:
        """The bytes that it takes."""
        return self.array.size


class ListCache:
    """A cache of encoded lists."""

    def __init__(self, kv: KeyListing) -> None:
        self._kv = kv
        self._shared = ResponseCache[ListQuery, EncodedList]()

    def at_once(self, question: ListQuery) -> EncodedList | None:
        """Return a list if it is cached or short; None if the caller must wait for it."""
        # A short list is built as fast as it is compared.
        is_kept = not (question.conflicts or question.region)
        kept = self._shared.find(question, self._is_new(question)) if is_kept else None
        return kept or self._shared.make_at_once(question, self._encode(question))

    async def wait(self, question: ListQuery) -> EncodedList:
        """Return a list of this moment, or a later one."""
        return await self._shared.wait(
            question, self._is_new(question), partial(self._encode, question)
        )

    def _is_new(self, question: ListQuery) -> Callable[[EncodedList], bool]:
        """Return a test of whether a list is of this moment, or a later one."""
        index, now = self._kv.index, trio.current_time()
        if question.conflicts or question.region:
            # Conflicts, and the keys of other regions, change without a change of the index.
            return lambda listed: listed.since >= now
        return lambda listed: listed.index >= index

    def _encode(self, question: ListQuery) -> Generator[None, None, EncodedList]:
        index, begin, now = self._kv.index, len(question.path), trio.current_time()
        if question.keys:
            names: Iterable[str] = self._kv.keys(question.path, region=question.region)
            if not question.recurse:
                names = dict.fromkeys(_up_to_slash(name, begin) for name in names)
            return EncodedList(index, JsonArray(encode_json({"keys": list(names)}), {}), now)
        values = self._values(question)
        if not question.recurse:
            values = ((key, each) for key, each in values if "/" not in key[begin:])
        earlier = self._shared.last(question)
        array = yield from encode_values(
            values,
            KeyValue.to_json,
            earlier.array if earlier else None,
            slice_bytes=SLICE_BYTES,
            around=(b'{"items":[', b"]}"),
        )
        return EncodedList(index, array, now)

    def _values(self, question: ListQuery) -> Iterable[tuple[str, StoredValue]]:
        if question.conflicts:
            return as_stored(self._kv.each_conflict(question.path))
        if question.region is not None:
            return as_stored(self._kv.each(question.path, region=question.region))
        return self._kv._stored(question.path).items()


@lru_cache(maxsize=_EVENTS)
def encode_event(found: KeyValue) -> bytes:
    """Return a change as an event of a stream; JSON has no line breaks of its own."""
    return b"event: key\ndata: %b\n\n" % encode_json(found.to_json())


def _up_to_slash(name: str, begin: int) -> str:
    slash = name.find("/", begin)
    return name if slash < 0 else name[: slash + 1]
