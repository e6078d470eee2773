"""The protocols through which interfaces read and change keys and values."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol, Self, Unpack

from gossamer.peers.model import (
    KeyValue,
    spelled_out,
)

from ._expected import CAS_WITHIN, Expected
from ._keyword_arguments import CasFields, PutAllFields, PutFields


class ChangedKeys(Protocol):
    """An iterator of keys with their values: the present ones, then each that changes."""

    def __aiter__(self) -> Self: ...

    async def __anext__(self) -> KeyValue: ...

    def take(self) -> KeyValue | None:
        """Return the next one if there is one, without waiting."""
        ...

    def close(self) -> None:
        """End the iterator."""
        ...


class KeyValueAccess(Protocol):
    """The key-value store as mounts use it; `Peer.kv` is one."""

    def get(self, key: str, *, region: str | None = None) -> KeyValue | None:
        """Return the value of a key, with its stamp and writer; None if it has none.

        An embedded peer does not wait for its mesh, so call `peer.joined(timeout=30)` first.
        While `kv.reasons` is not empty, None may mean that the key has not arrived yet.
        With `region`, read the keys that another region exports; nobody here can change them.
        `*` gives the value of the local region, or else that of the nearest one that has the key.
        """
        ...

    def stamp(self, key: str) -> str:
        """Return the stamp of a key's value; empty if it has none."""
        ...

    def items(self, prefix: str = "", *, region: str | None = None) -> Sequence[KeyValue]:
        """Return the values of all keys that begin with a prefix, in the order of the keys."""
        ...

    def each(self, prefix: str = "", *, region: str | None = None) -> Iterator[KeyValue]:
        """Yield the values that `items` returns, one at a time."""
        ...

    def keys(self, prefix: str = "", *, region: str | None = None) -> Sequence[str]:
        """Return the keys that begin with a prefix, in order."""
        ...

    def history(self, key: str) -> Sequence[KeyValue]:
        """Return the last ten writes of a key, the latest first, deletions included."""
        ...

    def conflicts(self, prefix: str = "") -> Sequence[KeyValue]:
        """Return the values of the last day that lost to a concurrent write.

        The writer of the value that won had not seen them.
        """
        ...

    def each_conflict(self, prefix: str = "") -> Iterator[KeyValue]:
        """Yield the values that `conflicts` returns, one at a time."""
        ...

    @spelled_out()
    def put(self, key: str, value: bytes | str, **fields: Unpack[PutFields]) -> KeyValue:
        """Write a value, and return it with its stamp.

        Raises `BadInput`, `NotFound` for the instance, `TooLarge`, `Changed` for the stamp, or
        `Unavailable`, with nothing changed.
        """
        ...

    @spelled_out()
    def put_all(
        self, values: Mapping[str, bytes | str | None], **fields: Unpack[PutAllFields]
    ) -> Sequence[KeyValue]:
        """Write up to 64 keys atomically; None deletes a key.

        One call of `items` has all values or none, in any thread and after a crash.
        It is no transaction: a concurrent write can win for single keys.
        Raises `BadInput`, `NotFound` for the instance, `TooLarge` or `Unavailable`, with nothing
        changed.
        """
        ...

    def delete(self, key: str, *, stamp: str | None = None, by: str | None = None) -> bool:
        """Delete a key; return whether it had a value.

        `stamp` and `by` are as for `put`.
        Raises `BadInput`, `Changed` or `Unavailable`, with nothing changed.
        """
        ...

    @spelled_out()
    async def change_if(
        self,
        key: str,
        value: bytes | str | None,
        expected: Expected,
        *,
        within: float = CAS_WITHIN,
        is_secured: bool = False,
        **fields: Unpack[CasFields],
    ) -> KeyValue | None:
        """Write a value by compare-and-set, or delete the key if it is None; return the write.

        The result is None if there was nothing to delete.
        With `is_secured`, it raises if this peer has no capacity for the copy that `securing`
        needs.
        Raises the errors of `put`. After `Unavailable` for `cas`, the write may have been made.
        """
        ...

    def watch(self, prefix: str = "") -> ChangedKeys:
        """Return an iterator of the values under a prefix: the current ones, then each change.

        A slow reader skips states, and delays nothing else.
        """
        ...

    @property
    def index(self) -> int:
        """The index of the store, which grows with each change of a value."""
        ...

    async def changed(self, prefix: str, index: int, *, exact: bool = False) -> int:
        """Return the store's index as soon as a value under a prefix has changed after `index`.

        With `exact`, treat the prefix as a single key.
        Raises `Unavailable` when the peer stops.
        """
        ...


class StoredValue(Protocol):
    """A value that need not be loaded yet."""

    @property
    def id(self) -> str:
        """Its stamp."""

    @property
    def ends_ms(self) -> float | None:
        """When it expires; a step of the clocks can change that without a new stamp."""

    def show(self, key: str, /) -> KeyValue:
        """Load it."""


class KeyListing(KeyValueAccess, Protocol):
    """The store of a member, with what fronts need for long lists."""

    def _stored(self, prefix: str) -> Mapping[str, StoredValue]:
        """Return the values that `each` would yield now, by key; they have no `reasons`."""
        ...

    def _lacks_stored_keys(self) -> bool:
        """Return whether clients that see no marks must get an error for any list."""
        ...


class _Loaded(NamedTuple):
    id: str
    ends_ms: float | None
    found: KeyValue

    def show(self, _key: str) -> KeyValue:
        return self.found


def as_stored(values: Iterable[KeyValue]) -> Iterator[tuple[str, StoredValue]]:
    """Yield values that are loaded already, with their keys."""
    for found in values:
        yield found.key, _Loaded(found.stamp, found.expires_at and 1000 * found.expires_at, found)
