"""Keeps the keys of another registry in the store of the mesh.

A copy has a mark in its content type. When a client of the mesh writes the key, the mark is gone,
and the key belongs to the mesh: later changes in the other registry do not replace its value.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, Protocol

import trio

from gossamer.cli.common.client import PeerClient
from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.peers.model import KeyValue
from gossamer.peers.system.inputs import Json, routes

from ._copy_loop import ImportEvent
from ._eureka import RegistryUnavailable

_MARK = "; source=import"


class ForeignValue(NamedTuple):
    """The value of a key in another registry."""

    data: bytes
    content_type: str


ReadKey = Callable[[str], Awaitable[ForeignValue]]
"""Returns the value of a key; raises `UserError` if the mesh cannot have it."""


class OtherKeys(Protocol):
    """The keys of another registry."""

    async def copy(self) -> int:
        """Copy all changes since the last call; return how many of the keys the mesh has.

        If there is no change, it may wait for one for up to 30 s.
        Raises `RegistryUnavailable` and `NoPeer`.
        """


async def follow_keys(keys: OtherKeys, interval: float) -> None:
    """Copy all changes, with a pause of `interval` seconds after each."""
    while True:
        await trio.sleep(interval)
        with suppress(RegistryUnavailable, NoPeer):  # the follower of the instances reports it
            await keys.copy()


class KeyCopies:
    """Writes and deletes the copies of keys."""

    def __init__(self, client: PeerClient, report: Callable[[ImportEvent], None]) -> None:
        self._client = client
        self._report = report
        self._copied: dict[str, object] = {}
        """The version of the last copied change of each key."""
        self._refused: set[str] = set()

    async def update(
        self, versions: Mapping[str, object], read: ReadKey, *, is_complete: bool
    ) -> int:
        """Copy each key whose version has changed; return how many of the keys the mesh has.

        If the list `is_complete`, the missing keys have been deleted. Raises `NoPeer`.
        """
        changed = [key for key, version in versions.items() if self._copied.get(key) != version]
        ended = self._copied.keys() - versions.keys()
        present = await self._list() if changed or ended else {}
        for key in changed:
            await self._write(key, read, present.get(key))
            self._copied[key] = versions[key]
        for key in ended:
            if is_complete:
                await self._delete(key, present.get(key))
            del self._copied[key]
        return len(versions.keys() - self._refused)

    async def _list(self) -> dict[str, KeyValue]:
        """Return all keys of the mesh."""
        found = await self._ask(routes.kv_items(""))
        return {each["key"]: KeyValue.from_json(each) for each in found["items"]}

    async def _write(self, key: str, read: ReadKey, present: KeyValue | None) -> None:
        if present is not None and _MARK not in present.content_type:
            self._report(ImportEvent("moved", key=key))
            return
        seen: Json = {"is_new": True} if present is None else {"stamp": present.stamp}
        try:
            item = await read(key)
            kind = item.content_type + _MARK
            if present is not None and (present.value, present.content_type) == (item.data, kind):
                return
            await self._ask(routes.kv_put(key), item.data, content_type=kind, **seen)
        except (NegativeAnswer, UserError) as error:
            self._refused.add(key)
            self._report(ImportEvent("refused", key=key, said=str(error)))
        else:
            self._refused.discard(key)
            self._report(ImportEvent("copied" if present is None else "changed", key=key))

    async def _delete(self, key: str, present: KeyValue | None) -> None:
        if present is not None and _MARK in present.content_type:
            with suppress(NegativeAnswer):  # a client of the mesh has just written it
                await self._ask(routes.kv_delete(key), stamp=present.stamp)
                self._report(ImportEvent("withdrawn", key=key))

    async def _ask(self, line: routes.RequestLine, body: bytes | None = None, **rest: Any) -> Json:
        ask = partial(self._client.ask, line, body, **rest)
        return await trio.to_thread.run_sync(ask, abandon_on_cancel=True)
