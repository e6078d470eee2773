"""Keys with what operators have set for a service, which must outlive its instances for a while.

A key is `gossamer/nacos/KIND/DIGEST/DIGEST`, since names may be longer than keys. Its value is JSON
that names the service. The peer writes it by itself, for callers that may register the service;
other writers need the scope `operate`. A value that cannot be read counts as none.

A key ends when its subject has been missing for some time, in a mesh without trouble.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from hashlib import blake2b
from typing import Any

import trio

from gossamer.peers.model import GossamerError
from gossamer.peers.model.api import Catalog, KeyValueAccess
from gossamer.peers.system.http import Pacer

PREFIX = "gossamer/nacos/"

# In seconds; with many keys, the pause between two sweeps grows.
_SWEEP_EVERY, _PAUSE_PER_KEY = 5.0, 0.005

Document = dict[str, Any]


class ServiceKeys:
    """The keys of one kind; each has a service, and a subject within it."""

    def __init__(
        self,
        own: Catalog,
        kv: KeyValueAccess,
        kind: str,
        fields: Mapping[str, tuple[type, ...]],
        kept_for: float,
    ) -> None:
        """`fields` has the types in a value; `kept_for` is the time without its subject."""
        self._own = own
        self._kv = kv
        self._prefix = f"{PREFIX}{kind}/"
        self._fields = {"service": (str,), "subject": (str,), **fields}
        self._kept_for = kept_for

    def get(self, service: str, subject: str) -> Document | None:
        """Return a value; None if there is none."""
        found = self._kv.get(self._key(service, subject))
        return None if found is None else self._read(found.value)

    def put(self, document: Document) -> None:
        """Write a value; raises the errors of `kv.put`."""
        key = self._key(document["service"], document["subject"])
        self._kv.put(key, json.dumps(document), content_type="application/json")

    async def sweep(self, begin: Callable[[], Callable[[Document], bool]]) -> None:
        """Visit all values again and again, service by service, until cancelled.

        `begin` returns the visitor of one sweep, which says whether the subject exists.
        """
        missing: dict[str, float] = {}
        count = 0
        while True:
            await trio.sleep(_SWEEP_EVERY + count * _PAUSE_PER_KEY)
            before, missing, keys = missing, {}, self._kv.keys(self._prefix)
            visit, pacer, count = begin(), Pacer(), len(keys)
            for key, stamp, document in self._each(keys):
                state, now = self._own.condition(), trio.current_time()
                with suppress(GossamerError):  # the next sweep tries again
                    if not visit(document) and state.joined and not state.degraded:
                        missing[stamp] = before.get(stamp, now)
                        if now - missing[stamp] >= self._kept_for:
                            self._kv.delete(key, stamp=stamp)
                await pacer.step()

    def _each(self, keys: Iterable[str]) -> Iterator[tuple[str, str, Document]]:
        for key in keys:
            found = self._kv.get(key)  # anew, since other tasks run between two of them
            if found is not None and (document := self._read(found.value)) is not None:
                yield key, found.stamp, document

    def _key(self, service: str, subject: str) -> str:
        return f"{self._prefix}{_digest(service)}/{_digest(subject)}"

    def _read(self, value: bytes) -> Document | None:
        try:
            found = json.loads(value)
        except ValueError, RecursionError:
            return None
        is_right = isinstance(found, dict) and all(
            name in found and type(found[name]) in kinds for name, kinds in self._fields.items()
        )
        return found if is_right else None


def _digest(text: str) -> str:
    return blake2b(text.encode(errors="replace"), digest_size=12).hexdigest()
