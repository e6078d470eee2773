"""The key-value store as programs and fronts use it: `peer.kv`."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Unpack

import trio

from gossamer.gossip import Reason
from gossamer.peers.model import KeyValue, check_arguments, spelled_out
from gossamer.peers.model.api import KeyValueAccess, PutAllFields, PutFields

from ._lifecycle import Lifecycle
from ._watches import KeyWatch, Watches

if TYPE_CHECKING:
    from gossamer.peers.state.kv import KeyValueStore


class KeyValues(KeyValueAccess):
    """The key-value store as users and fronts use it; a peer has it as `kv`.

    Reading never waits, and any thread may do it. What is written here is read here at once, and
    at all other peers within milliseconds.
    The last writer wins, also between writes on both sides of a partition.
    """

    def __init__(
        self,
        store: "Callable[[], KeyValueStore]",
        life: Lifecycle,
        watches: Watches,
        doubts: Callable[[], tuple[Reason, ...]] = tuple,
    ) -> None:
        self._start = store
        self._life = life
        self._watches = watches
        self._doubts = doubts

    @cached_property
    def _store(self) -> "KeyValueStore":
        return self._start()

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """Why values may be out of date or missing; each value has them too."""
        return self._doubts()

    @property
    def degraded(self) -> bool:
        """Whether there is a reason to doubt what is read here."""
        return bool(self.reasons)

    def get(self, key: str) -> KeyValue | None:
        found = self._store.get(key)
        return None if found is None else self._doubt(found)

    def stamp(self, key: str) -> str:
        return self._store.stamp(key)

    def keys(self, prefix: str = "") -> Sequence[str]:
        return self._store.keys(prefix)

    def items(self, prefix: str = "") -> Sequence[KeyValue]:
        return list(self.each(prefix))

    def each(self, prefix: str = "") -> Iterator[KeyValue]:
        return map(self._doubt, self._store.items(prefix))

    def history(self, key: str) -> Sequence[KeyValue]:
        return list(map(self._doubt, self._store.history(key)))

    def conflicts(self, prefix: str = "") -> Sequence[KeyValue]:
        return list(self.each_conflict(prefix))

    def each_conflict(self, prefix: str = "") -> Iterator[KeyValue]:
        return map(self._doubt, self._store.each_conflict(prefix, self._life.now))

    def _doubt(self, found: KeyValue) -> KeyValue:
        reasons = self._doubts()
        return replace(found, reasons=reasons) if reasons else found

    @spelled_out()
    def put(self, key: str, value: bytes | str, **fields: Unpack[PutFields]) -> KeyValue:
        check_arguments(fields, PutFields.__annotations__)
        with self._life.acting() as now:
            return self._store.put(key, value, now=now, **fields)

    @spelled_out()
    def put_all(
        self, values: Mapping[str, bytes | str | None], **fields: Unpack[PutAllFields]
    ) -> Sequence[KeyValue]:
        check_arguments(fields, PutAllFields.__annotations__)
        with self._life.acting() as now:
            return self._store.put_all(values, now=now, **fields)

    def delete(self, key: str, *, stamp: str | None = None, by: str | None = None) -> bool:
        with self._life.acting() as now:
            return self._store.delete(key, stamp=stamp, by=by, now=now)

    def _delete_unseen(self, prefix: str, by: str | None) -> None:
        with self._life.acting() as now:
            self._store.delete_unseen(prefix, by=by, now=now)

    def watch(self, prefix: str = "") -> KeyWatch:
        return self._follow(prefix, self._store.keys(prefix))

    @property
    def index(self) -> int:
        return self._store.index

    async def changed(self, prefix: str, index: int, *, exact: bool = False) -> int:
        self._life.check_process()
        await trio.lowlevel.checkpoint()
        with self._follow(prefix) as watch:
            while not self._store.changed_since(prefix, index, exact=exact):
                if watch.closed:
                    raise self._life.stopped_error()
                await watch.wait()
                watch.skip()
            return self._store.index

    def _follow(self, prefix: str, present: Sequence[str] = ()) -> KeyWatch:
        subscribe = partial(self._store.subscribe, prefix)
        return self._watches.open(lambda alarm: KeyWatch(subscribe, self._state, alarm, present))

    def _state(self, key: str) -> KeyValue:
        return self._doubt(self._store.state(key))
