"""What a bridge exports: a row for each instance and key that its settings name.

It reads only the registry and the store of its own mesh, so it never passes imports on.

All bridges of a region must give one change the same version, whenever they see it:

- A change with a new stamp has that stamp as its version.
- Any other, such as a removal, has the next version after the state that it ends.
- An owner's silence is only this bridge's view. It lowers the row's state and keeps the version,
  so a bridge that still hears the owner wins. A bridge that has lost all members removes nothing.

A row that is gone stays for `GONE_FOR`, and as long as another bridge of the region still shows it.
"""

from collections.abc import Callable
from dataclasses import replace
from fnmatch import translate
from itertools import islice
from re import compile as compile_pattern
from typing import NamedTuple
from zlib import crc32

from gossamer.gossip import Gossip, Status, encode
from gossamer.peers.model import (
    ALL_NAMESPACES,
    Instance,
    KeyValue,
    numeric,
    one_name,
    parse_address,
)
from gossamer.peers.state.kv import KeyValueStore
from gossamer.peers.state.registry import Registry, Shown

from ._format import GONE, KEYS, UNVERIFIED, VERIFIED, Row, instance_body, key_body
from ._packs import Copies, Packer, Subject, take

GONE_FOR = 60.0
"""In seconds: longer than other regions need to notice that one of their bridges has no news."""
# So many instances that have not changed cost as much as one that has.
_GLANCES = 100
# Behind an id among the host names, where the instance may also be for its own address.
_ABROAD = "/region_address"


class BridgeSettings(NamedTuple):
    """What a region offers to the others."""

    region: str
    exports: tuple[str, ...] = ()
    """Patterns for the full names of services, such as `shop-*`; without any, all services."""
    key_prefixes: tuple[str, ...] = ()
    routed: bool = False
    """Whether other regions can call instances at their own addresses."""

    @property
    def checksum(self) -> int:
        """Equal for settings that export the same."""
        return crc32(encode([sorted({*self.exports}), sorted({*self.key_prefixes}), self.routed]))


class _Last(NamedTuple):
    """The last state of a row; it has a body also if it is gone by its owner's silence."""

    row: Row
    owner: str


class Exports:
    """Follows the registry and the store, and writes their changes into `packer`."""

    def __init__(
        self,
        settings: BridgeSettings,
        inner: Gossip,
        registry: Registry,
        store: KeyValueStore | None,
        wake: Callable[[], None],
    ) -> None:
        self._settings = settings
        self._inner = inner
        self._registry = registry
        self._store = store
        self._wake = wake
        patterns = (one_name(each) for each in settings.exports or ("*",))
        self._is_named = compile_pattern("|".join(map(translate, patterns))).match
        self.packer = Packer(settings.region)
        self.siblings = Copies(settings.region)
        """What the other bridges of this region export."""
        self._seen: dict[str, dict[str, Shown | None]] = {}
        self._last: dict[Subject, _Last] = {}
        # When each row that is gone may be dropped, the earliest first.
        self._gone: dict[Subject, float] = {}
        # Rows that stay only because this bridge has lost all members.
        self._held: dict[Subject, None] = {}
        self._is_cut_off = False
        self._services: dict[str, None] = {}
        self._keys: dict[str, None] = {}
        self._names = registry.host_names
        self._names.located = self._note_name
        registry.subscribe(f"{ALL_NAMESPACES}/", self._note_service)
        for service in sorted(registry.snapshots):
            self._note_service(service)
        if store is not None:
            for prefix in settings.key_prefixes:
                store.subscribe(prefix, self._note_key)
                self._keys.update(dict.fromkeys(store.keys(prefix)))

    def _note_service(self, service: str) -> None:
        if self._is_named(service):
            self._services[service] = None
            self._wake()

    def _note_name(self, name: str) -> None:
        for service, marked in self._names.subjects(name):
            seen, which = self._seen.get(service, {}), marked.removesuffix(_ABROAD)
            if which in seen:
                seen[which] = None
                self._note_service(service)

    def _note_key(self, key: str) -> None:
        self._keys[one_name(key)] = None
        self._wake()

    def work(self, allowance: int, now: float, *, is_cut_off: bool) -> int:
        """Export changes; return the rest of the allowance, which is positive if all is done."""
        self._is_cut_off = is_cut_off
        allowance = self.siblings.read(allowance)
        self.siblings.changed.clear()
        for key in take(self._keys, allowance // 2 + 1):
            allowance -= 2
            self._export_key(key, now)
        for service in [*islice(self._services, max(allowance, 0))]:
            if allowance <= 0:
                break
            del self._services[service]
            allowance = self._export_service(service, allowance, now) - 1
            if allowance <= 0:
                self._services[service] = None  # behind the others
        for subject in take(self._held, 0 if is_cut_off else allowance):
            allowance -= 1
            self._end(subject, now)
        return self.packer.fit(self._drop_gone(allowance, now))

    def _export_service(self, service: str, allowance: int, now: float) -> int:
        seen = self._seen.setdefault(service, {})
        present: set[str] = set()
        changed: list[Shown] = []

        def is_new(each: Shown) -> bool:
            present.add(each.id)
            if seen.get(each.id) is each or len(changed) >= allowance:
                return False
            changed.append(each)
            return True

        for each in self._registry.peek(service, is_new):
            version = max(int(part or "0", 16) for part in each.stamp.split("-"))
            state = VERIFIED if each.verified else UNVERIFIED
            row = Row(each.id, version, state, instance_body(self._abroad(each)))
            self._write((service, each.id), row, each.owner)
        seen.update((each.id, each) for each in changed)
        ended = sorted(seen.keys() - present)[: allowance - len(changed)]
        for name in ended:
            del seen[name]
            self._end((service, name), now)
        if not seen:
            del self._seen[service]
        left = allowance - len(changed) - len(ended)
        # Glances alone must not make the service wait for another turn, or it would never be done.
        return max(left - len(present) // _GLANCES, min(left, 2))

    def _abroad(self, each: Instance) -> Instance:
        """Return an instance as other regions see it."""
        subject = each.service, each.id + _ABROAD
        if each.region_address is not None:
            address, port = parse_address(each.region_address, "region_address")
            # DNS, Envoy and HAProxy need an IP address.
            self._names.follow(subject, None if numeric(address) else address)
            ip = self._names.found.get(address)
            ports = {name: port for name, number in each.ports.items() if number == each.port}
            return replace(each, address=address, port=port, ports=ports, ip=ip)
        self._names.follow(subject, None)
        # The address that a host name has here may be a stranger's there.
        return each if self._settings.routed else replace(each, routed=False, ip=None)

    def _export_key(self, key: str, now: float) -> None:
        found: KeyValue | None = self._store.get(key) if self._store else None
        if found is None:
            self._end((KEYS, key), now)
            return
        service, _, name = (found.instance or "").rpartition("/")
        bound = self._registry.find(service, name) if service else None
        row = Row(key, int(found.stamp[:16], 16), VERIFIED, key_body(found))
        self._write((KEYS, key), row, bound.owner if bound else self._inner.name)

    def _write(self, subject: Subject, row: Row, owner: str) -> None:
        last = self._last.get(subject)
        if last is not None and row.version <= last.row.version:
            is_same = row.body == last.row.body
            row = row._replace(version=last.row.version if is_same else self._next(subject))
        self._last[subject] = _Last(row, owner)
        self._gone.pop(subject, None)
        self._held.pop(subject, None)
        self.packer.put(subject, row)

    def _end(self, subject: Subject, now: float) -> None:
        self._names.follow((subject[0], subject[1] + _ABROAD), None)
        if subject not in self._last or subject in self._gone:
            return
        row, owner = self._last[subject]
        if not self._is_silent(owner):
            row = Row(row.id, self._next(subject), GONE)
        elif self._is_cut_off:
            self._held[subject] = None
            self.packer.put(subject, row._replace(state=UNVERIFIED))
            return
        self._last[subject] = _Last(row, owner)
        self._gone[subject] = now + GONE_FOR
        self.packer.put(subject, Row(row.id, row.version, GONE))

    def _is_silent(self, owner: str) -> bool:
        member = self._inner.members.get(owner)
        if member is None:
            return owner != self._inner.name
        return member.status in (Status.SUSPECT, Status.DEAD) and not member.definite

    def _next(self, subject: Subject) -> int:
        """Return the version after the last state, which another bridge may count higher."""
        last = self._last[subject].row
        same = (each for each in self.siblings.of(subject) if each.body and each.body == last.body)
        return 1 + max(each.version for each in (last, *same))

    def _drop_gone(self, allowance: int, now: float) -> int:
        while allowance > 0 and self._gone:
            subject, until = next(iter(self._gone.items()))
            if until > now:
                break
            allowance -= 1
            del self._gone[subject]
            if any(each.state != GONE for each in self.siblings.of(subject)):
                self._gone[subject] = now + GONE_FOR
            else:
                del self._last[subject]
                self.packer.put(subject, None)
        return allowance
