"""Registers the services of Consul's files, whose ids belong to their host.

One file may be on many hosts. The instance that lookups show keeps its id in the registry, and the
other hosts use `ID@PEER`, for as long as they have the definition. Definitions with the same port
and the same address outside loopback are one instance.

A host looks before it registers, since a later registration would take the id and its drain.
If two hosts register without knowing of each other, the hidden one moves, and keeps its state.
Until then they share a drain, so a service that brings a maintenance from Consul moves at once.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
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
from gossamer.peers.model import Instance, NotFound, Registration, clean_address, one_name
from gossamer.peers.model.api import Address, Catalog
from gossamer.peers.state.registry.ownership import default_id

from ._consul import is_consul_service

# The services that are compared before other tasks run.
_SLICE = 64

_Subject = tuple[str, str]


class HostCatalog(Catalog, Protocol):
    """The registry of the peer that has the files."""

    @property
    def address(self) -> Address:
        """The peer's address, whose host is the default for its services."""

    def _withdraw(self, service: str, id: str) -> None:
        """End only this peer's record of an instance."""


class HostIds:
    """Chooses the ids in the registry, and hands a service's state over to its new id."""

    def __init__(self, catalog: HostCatalog, peer: str) -> None:
        self._catalog = catalog
        self._peer = peer
        self._moved: dict[_Subject, str] = {}
        self._former_ids: dict[_Subject, str] = {}

    def needs_mesh(self, service: Registration) -> bool:
        """Whether registering a service before the peer has joined could hide another host's."""
        if (subject := self._contestable(service)) is None or self._stored_id(subject):
            return False
        mine = self._find(*subject, owner=self._peer)
        return mine is None or mine.foreign != service.foreign

    async def review(self, services: Iterable[Registration]) -> bool:
        """Find the services whose ids other hosts have; return whether that has changed."""
        moved = {}
        for number, service in enumerate(services, 1):
            subject = self._contestable(service)
            if subject and (new_id := self._moved.get(subject) or self._new_id(subject, service)):
                moved[subject] = new_id
            if number % _SLICE == 0:
                await trio.lowlevel.checkpoint()
        before, self._moved = self._moved, moved
        self._former_ids = {(name, new_id): former for (name, former), new_id in moved.items()}
        return moved != before

    def place(self, services: Iterable[Registration]) -> Iterator[Registration]:
        """Yield the services with the ids of the last review."""
        for service in services:
            subject = self._contestable(service)
            yield replace(service, id=self._moved[subject]) if subject in self._moved else service

    def hand_over(self, service: Registration, instance: Instance, is_new: bool) -> None:
        """Give a service that was just registered the state with which it begins."""
        if not is_consul_service(service):
            return
        kept = kept_fields(service.foreign)
        former_id = self._former_ids.get((instance.service, instance.id))
        former = self._find(instance.service, former_id, owner=self._peer) if former_id else None
        if former is not None:
            carry_override(self._catalog, former, instance)
            if not former.checks and former.own_status not in ("UP", "UNKNOWN"):
                self._catalog.report(
                    instance.service, instance.id, former.own_status, output=former.output
                )
            # A deregistration would also end the other hosts' instances at `localhost`.
            self._catalog._withdraw(former.service, former.id)
        if is_new and "id" in kept:
            inherit_from_copy(self._catalog, instance, kept["id"])
        starting = {check.name for check in instance.checks if check.status == "starting"}
        ttl_checks = {
            name: check.get("status")
            for name, check in kept.get("checks", {}).items()
            if check["type"] == "ttl" and name in starting
        }
        report_first_statuses(self._catalog, instance, ttl_checks, former)

    def _contestable(self, service: Registration) -> _Subject | None:
        """Return the names of a service in the registry, if another host's could have them too."""
        if not is_consul_service(service):
            return None
        address, port = self._place(service)
        if service.id is None and not is_local(address):
            return None
        native_id = service.id or default_id(service.full_name, address, port)
        return one_name(service.full_name), one_name(native_id)

    def _new_id(self, subject: _Subject, service: Registration) -> str | None:
        shown = self._find(*subject)
        if shown is not None and shown.owner == self._peer:
            return None  # the usual case
        if stored := self._stored_id(subject):
            return stored
        must_move = (
            self._is_of_other_host(shown, service) if shown else self._may_drain_others(service)
        )
        if not must_move:
            return None
        usual, spare = self._host_ids(subject)
        return spare if self._find(subject[0], usual, owner=self._peer) else usual

    def _stored_id(self, subject: _Subject) -> str | None:
        """Return the id to which a service moved before the peer restarted."""
        for new_id in self._host_ids(subject):
            mine = self._find(subject[0], new_id, owner=self._peer)
            if mine is not None and mine.source == "file":
                return new_id
        return None

    def _host_ids(self, subject: _Subject) -> tuple[str, str]:
        """Return `ID@PEER`, and a spare id, since a client's request may have taken that one."""
        usual = host_id(subject[1], self._peer)
        return usual, host_id(usual, self._peer)

    def _is_of_other_host(self, shown: Instance, service: Registration) -> bool:
        is_edit_of_mine = kept_fields(shown.foreign).get("host") == self._peer
        if shown.source != "file" or is_edit_of_mine:
            return False
        return is_local(shown.address) or (shown.address, shown.port) != self._place(service)

    def _may_drain_others(self, service: Registration) -> bool:
        """Whether Consul has a new service in maintenance, and its id on other hosts too."""
        consul_id, place = kept_fields(service.foreign).get("id", ""), self._place(service)
        own, others = find_copies(self._catalog, service.full_name, consul_id, self._peer, place)
        return bool(others) and any(map(operator_override, own))

    def _place(self, service: Registration) -> tuple[str, int]:
        address, port = service.place
        return clean_address(address) if address else self._catalog.address[0], port

    def _find(self, service: str, id: str, *, owner: str | None = None) -> Instance | None:
        try:
            return self._catalog.find(service, id, owner=owner)
        except NotFound:
            return None
