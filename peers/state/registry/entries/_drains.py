"""Applies the drains of hosts, zones, members and instances to what lookups show.

Each peer applies them itself and changes no record. So a drain covers instances of any owner,
including later ones, and their own overrides return when it ends.

Example: docs/explanation/rules-by-example.md#a-drain
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import replace
from math import inf
from typing import NamedTuple

from gossamer.peers.model import (
    Drain,
    Instance,
    KeyValue,
    MemberInfo,
    Override,
    Selector,
    member_of,
    own_override,
    selectors_at,
    selectors_of,
)
from gossamer.peers.state.records import InstanceKey, Record, stamp_at

_MAX_SEARCHED = 32


class _Covered(NamedTuple):
    """A drained instance."""

    member: str | None
    """None if it is permanent, and so does not run at its owner."""
    selectors: frozenset[Selector]


class Drains:
    """The current drains, which the key-value store reports."""

    def __init__(self) -> None:
        self._by_key: dict[str, Drain] = {}
        self._changed: dict[Selector, None] = {}
        self._covered: dict[InstanceKey, _Covered] = {}
        # By member: the number of its instances that have each combination of drains.
        self._counts: dict[str | None, Counter[frozenset[Selector]]] = {}

    def __bool__(self) -> bool:
        return bool(self._by_key)

    def current(self) -> tuple[Drain, ...]:
        """Return all drains with their numbers of instances, by kind and name."""
        drains = tuple(drain for _, drain in sorted(self._by_key.items()))
        if self._changed:
            return drains
        totals = Counter[tuple[str, str]]()
        for counts in self._counts.values():
            for selectors, count in counts.items():
                totals.update(dict.fromkeys(selectors, count))
        return tuple(replace(drain, instances=totals[drain.kind, drain.name]) for drain in drains)

    def mark(self, member: MemberInfo) -> MemberInfo:
        """Return a member with the drains of its instances; without instances, of its location."""
        if not self._by_key:
            return member
        counts = self._counts.get(member.name, Counter())
        location = selectors_at(member.address[0], None, member.zone, member.name)
        if member.instances:
            location = [Selector("member", member.name)]
        drains = sorted(map(str, self._drained(location).union(*counts)))
        return replace(member, drains=tuple(drains), drained=counts.total()) if drains else member

    def note_shown(self, name: InstanceKey, shown: object) -> None:
        """Count an instance that lookups show from now on; a drained one is never packed."""
        if (before := self._covered.pop(name, None)) is not None:
            self._counts[before.member] -= Counter([before.selectors])
            if not self._counts[before.member]:
                del self._counts[before.member]
        if not self._by_key or not isinstance(shown, Instance) or shown.override is None:
            return
        if selectors := self._drained(selectors_of(shown)):
            member = None if shown.permanent else member_of(shown)
            self._covered[name] = _Covered(member, selectors)
            self._counts.setdefault(member, Counter())[selectors] += 1

    def _drained(self, selectors: list[Selector]) -> frozenset[Selector]:
        return frozenset(selector for selector in selectors if selector.key in self._by_key)

    def update(self, entry: KeyValue) -> None:
        """Handle a change or the deletion of a key; lookups follow with the next tick."""
        drain, before = Drain.decode(entry), self._by_key.pop(entry.key, None)
        if drain != before and (changed := drain or before):
            self._changed[Selector(changed.kind, changed.name)] = None
        if drain is not None:
            self._by_key[entry.key] = drain

    @property
    def deadline(self) -> float:
        """Zero while lookups lack a change."""
        return 0.0 if self._changed else inf

    def take_changes(self) -> Collection[Selector]:
        """Return the selectors whose drains have changed since the last call."""
        changed, self._changed = self._changed, {}
        return changed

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

    def name(self, subject: InstanceKey) -> bool:
        """Return whether a drain names an instance itself."""
        return bool(self._by_key) and Selector.of_instance(*subject).key in self._by_key

    def cover(self, owner: str, record: Record) -> bool:
        """Return whether a drain covers the place of a record that is not permanent."""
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
                    hides=own_override(instance),
                )
                stamp = f"{instance.stamp}-{stamp_at(round(drain.since * 1000)):x}"
                return replace(instance, status=override.status, override=override, stamp=stamp)
        return instance
