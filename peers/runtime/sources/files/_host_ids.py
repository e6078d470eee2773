"""Registers the services of Consul's files, whose ids belong to their host.

One file may be on many hosts. One of them keeps the id in the registry, and the others use
`ID@PEER`, for as long as they have the definition. Definitions with the same port and the same
address outside loopback are one instance, even if they differed for a while.

All registrations with one id share a drain, which must not pass to another host:

- A host looks before it registers. An absent host keeps the id only while it is drained, so that
  a replacement gets it.
- Without a disk, a host finds its drain, and so its id, in the mesh's records of its earlier life.
- If two hosts register without knowing of each other, the later one moves. If their order is
  unknown, the hidden one does. It keeps its state, except a drain from before it registered.
- A service that brings a maintenance from Consul moves at once, if other nodes have its id.
"""

from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import Protocol

import trio

from gossamer.peers.fronts.consul.codec import (
    carry_override,
    find_copies,
    host_id,
    inherit_from_copy,
    is_local,
    kept_fields,
    operator_override,
    report_first_statuses,
)
from gossamer.peers.model import IMPORT, Instance, NotFound, Registration, clean_address, one_name
from gossamer.peers.model.api import SourceCatalog
from gossamer.peers.state.registry.ownership import default_id

from ._consul import is_consul_service

# The services that are compared before other tasks run.
_SLICE = 256

_Subject = tuple[str, str]


class HostCatalog(SourceCatalog, Protocol):
    """The registry of the peer that has the files."""

    def _withdraw(self, service: str, id: str) -> None:
        """End only this peer's record of an instance."""


class HostIds:
    """Chooses the ids in the registry, and hands a service's state over to its new id."""

    def __init__(self, catalog: HostCatalog, peer: str) -> None:
        self._catalog = catalog
        self._peer = peer
        self._link = catalog._source_link("file")
        # Each service has a subject if another host's could have the same.
        self._services: list[tuple[Registration, _Subject | None]] = []
        self._moved: dict[_Subject, str] = {}
        self._former_ids: dict[_Subject, str] = {}
        self._began_drained: set[_Subject] = set()

    def needs_mesh(self, service: Registration) -> bool:
        """Whether registering a service before the peer has joined could hide another host's."""
        if (subject := self._contestable(service)) is None:
            return False
        if mine := self._find(*subject, owner=self._peer):
            return mine.foreign != service.foreign
        return not self._find(subject[0], host_id(subject[1], self._peer), owner=self._peer)

    async def joined(self) -> None:
        """Return when the peer knows the ids of other hosts."""
        await self._link.joined()

    async def define(self, services: Sequence[Registration]) -> None:
        """Replace the services, and choose the ids of those that are not registered yet."""
        registered = {(mine.service, mine.id) async for mine in _sliced(self._catalog.own("file"))}
        has_copies = cache(self._has_copies_in_maintenance)
        defined, moved = [], {}
        async for service in _sliced(services):
            defined.append((service, subject := self._contestable(service)))
            if subject is None:
                continue
            if earlier_id := self._moved.get(subject) or self._earlier_id(subject, registered):
                moved[subject] = earlier_id
            elif has_copies(subject[0]) and self._may_drain_others(subject, service):
                moved[subject] = self._free_host_id(subject)
        self._services, self._moved = defined, moved
        self._began_drained &= registered
        await self.review()

    async def review(self) -> bool:
        """Follow the registrations of other hosts; return whether any id has changed."""
        before = dict(self._moved)
        async for service, subject in _sliced(self._services):
            if subject in self._moved:
                if self._is_one_instance(subject, service):
                    del self._moved[subject]
            elif subject and self._must_move(subject, service):
                self._moved[subject] = self._free_host_id(subject)
        self._former_ids = {(name, new_id): old for (name, old), new_id in self._moved.items()}
        return self._moved != before

    def registrations(self) -> Iterator[Registration]:
        """Yield the services with the ids of the last review."""
        for service, subject in self._services:
            yield replace(service, id=self._moved[subject]) if subject in self._moved else service

    def hand_over(self, service: Registration, instance: Instance, is_new: bool) -> None:
        """Give a service that was just registered the state with which it begins."""
        if not is_consul_service(service):
            return
        kept, subject = kept_fields(service.foreign), (instance.service, instance.id)
        if operator_override(instance):
            self._began_drained.add(subject)
        former = None
        if former_id := self._former_ids.get(subject):
            former = self._take_state((instance.service, former_id), instance, is_new)
        if is_new and "id" in kept:
            inherit_from_copy(self._catalog, instance, kept["id"])
        starting = {check.name for check in instance.checks if check.status == "starting"}
        ttl_checks = {
            name: check.get("status")
            for name, check in kept.get("checks", {}).items()
            if check["type"] == "ttl" and name in starting
        }
        report_first_statuses(self._catalog, instance, ttl_checks, former)

    def _take_state(self, subject: _Subject, moved: Instance, is_new: bool) -> Instance | None:
        """Give a moved instance the state of its former id; end and return that registration."""
        former = self._find(*subject, owner=self._peer)
        if former is None:
            if is_new and (override := self._link.inherited_override(subject)):
                carry_override(self._catalog, replace(moved, override=override), moved)
            return None
        if not self._has_drain_of_rival(subject, former):
            carry_override(self._catalog, former, moved)
        if not former.checks and former.own_status not in ("UP", "UNKNOWN"):
            self._catalog.report(moved.service, moved.id, former.own_status, output=former.output)
        # A deregistration would also end the other hosts' instances at `localhost`.
        self._catalog._withdraw(*subject)
        return former

    def _has_drain_of_rival(self, subject: _Subject, mine: Instance) -> bool:
        if subject in self._began_drained or not self._link.override_predates(subject):
            return False
        return any(_have_order(mine, rival) for rival in self._link.rivals(subject))

    def _contestable(self, service: Registration) -> _Subject | None:
        """Return the names of a service in the registry, if another host's could have them too."""
        if not is_consul_service(service):
            return None
        address, port = self._place(service)
        if service.id is None and not is_local(address):
            return None
        native_id = service.id or default_id(service.full_name, address, port)
        return one_name(service.full_name), one_name(native_id)

    def _must_move(self, subject: _Subject, service: Registration) -> bool:
        if self._link.inherited_override((subject[0], host_id(subject[1], self._peer))):
            return True  # it may arrive only after the service has registered
        rivals = self._other_hosts(subject, service)
        if not rivals:
            return False  # the usual case
        shown, mine = self._find(*subject), self._find(*subject, owner=self._peer)
        if shown is None:
            is_drained = any(map(operator_override, rivals))
            return is_drained and not self._link.inherited_override(subject)
        return any(_wins(rival, mine, shown) for rival in rivals)

    def _is_one_instance(self, subject: _Subject, service: Registration) -> bool:
        """Whether the id's hosts have this address and port, as when an edit has reached all."""
        if not service.address or is_local(self._place(service)[0]):
            return False
        if any(rival.verified for rival in self._other_hosts(subject, service)):
            return False
        return any(rival.verified for rival in self._link.rivals(subject))

    def _earlier_id(self, subject: _Subject, registered: set[_Subject]) -> str | None:
        """Return the id to which a service moved before the peer restarted."""
        for new_id in () if subject in registered else self._host_ids(subject):
            if (subject[0], new_id) in registered:
                return new_id
        return None

    def _free_host_id(self, subject: _Subject) -> str:
        usual, spare = self._host_ids(subject)
        holder = self._find(subject[0], usual, owner=self._peer)
        return spare if holder and holder.source != "file" else usual

    def _host_ids(self, subject: _Subject) -> tuple[str, str]:
        """Return `ID@PEER`, and a spare id, since a client's request may have taken that one."""
        usual = host_id(subject[1], self._peer)
        return usual, host_id(usual, self._peer)

    def _other_hosts(self, subject: _Subject, service: Registration) -> list[Instance]:
        """Return the registrations of an id that are neither this service nor an edit of it."""
        place = self._place(service)
        rivals = self._link.rivals(subject, not_at=None if is_local(place[0]) else place)
        return [rival for rival in rivals if kept_fields(rival.foreign).get("host") != self._peer]

    def _has_copies_in_maintenance(self, service: str) -> bool:
        instances = self._catalog.peek(service, lambda outline: outline.status != "UP")
        return any(instance.source == IMPORT and instance.override for instance in instances)

    def _may_drain_others(self, subject: _Subject, service: Registration) -> bool:
        """Whether Consul has a new service in maintenance, and its id on other hosts too."""
        if self._find(*subject):
            return False
        consul_id, place = kept_fields(service.foreign).get("id", ""), self._place(service)
        own, others = find_copies(self._catalog, service.full_name, consul_id, self._peer, place)
        return bool(others) and any(map(operator_override, own))

    def _place(self, service: Registration) -> tuple[str, int]:
        address, port = service.place
        return clean_address(address) if address else self._link.address, port

    def _find(self, service: str, id: str, *, owner: str | None = None) -> Instance | None:
        try:
            return self._catalog.find(service, id, owner=owner)
        except NotFound:
            return None


def _wins(rival: Instance, mine: Instance | None, shown: Instance) -> bool:
    """Whether another host keeps an id; both hosts come to the same result."""
    if mine is None or not _have_order(mine, rival):
        return rival.owner == shown.owner
    return rival.verified and (rival.registered_at, rival.owner) < (mine.registered_at, mine.owner)


def _have_order(mine: Instance, rival: Instance) -> bool:
    """Whether the times of two registrations can decide which one moves.

    Those without a Consul id, from TOML or from 0.16.0, may never move. The registry merges those
    with one loopback address and port.
    """
    is_merged = (mine.address, mine.port) == (rival.address, rival.port)
    return not is_merged and all("id" in kept_fields(host.foreign) for host in (mine, rival))


async def _sliced[T](items: Iterable[T]) -> AsyncIterator[T]:
    for number, item in enumerate(items, 1):
        yield item
        if number % _SLICE == 0:
            await trio.lowlevel.checkpoint()
