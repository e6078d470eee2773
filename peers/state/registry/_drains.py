"""Applies the drains of hosts, zones and members to what lookups show.

Each peer applies them itself and changes no record. So a drain covers instances of any owner,
including later ones, and their own overrides return when it ends.
"""

from dataclasses import replace
from math import inf

from gossamer.peers.model import (
    Drain,
    Instance,
    KeyValue,
    Override,
    selectors_at,
    selectors_of,
)
from gossamer.peers.state.records import Record, stamp_at

_MAX_SEARCHED = 32


class Drains:
    """The current drains, which the key-value store reports."""

    def __init__(self) -> None:
        self._by_key: dict[str, Drain] = {}
        self._has_changed = False

    def __bool__(self) -> bool:
        return bool(self._by_key)

    def current(self) -> tuple[Drain, ...]:
        """Return all drains, by kind and name."""
        return tuple(drain for _, drain in sorted(self._by_key.items()))

    def update(self, entry: KeyValue) -> None:
        """Handle a change or the deletion of a key; lookups follow with the next tick."""
        drain = Drain.decode(entry)
        self._has_changed |= drain != self._by_key.pop(entry.key, None)
        if drain is not None:
            self._by_key[entry.key] = drain

    @property
    def deadline(self) -> float:
        """Zero while lookups lack a change."""
        return 0.0 if self._has_changed else inf

    def take_change(self) -> bool:
        """Return whether a drain has changed since the last call."""
        has_changed, self._has_changed = self._has_changed, False
        return has_changed

    def may_cover(self, owner: str, value: bytes) -> bool:
        """Return False if no drain covers an encoded record; much faster than decoding it."""
        if not 0 < len(self._by_key) <= _MAX_SEARCHED:
            return bool(self._by_key)
        text = (owner.encode() + value).lower()
        # IPv6 addresses and Unicode have several spellings.
        return any(
            ":" in drain.name or not drain.name.isascii() or drain.name.lower().encode() in text
            for drain in self._by_key.values()
        )

    def cover(self, owner: str, record: Record) -> bool:
        """Return whether a drain covers a record that is not permanent."""
        selectors = selectors_at(record.address, record.ip_at(owner), record.zone, owner)
        return any(selector.key in self._by_key for selector in selectors)

    def apply(self, instance: Instance) -> Instance:
        """Return an instance as lookups show it."""
        for selector in selectors_of(instance):
            if (drain := self._by_key.get(selector.key)) is not None:
                override = Override(
                    status="OUT_OF_SERVICE",
                    reason=": ".join(filter(None, (f"maintenance of {selector}", drain.reason))),
                    by=drain.by,
                    expires_at=drain.expires_at,
                )
                stamp = f"{instance.stamp}-{stamp_at(round(drain.since * 1000)):x}"
                return replace(instance, status=override.status, override=override, stamp=stamp)
        return instance
