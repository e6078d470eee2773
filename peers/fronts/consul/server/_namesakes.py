"""Reports of TTL checks for a service whose client may have registered anew at another peer.

A *namesake* has the same service and id, and another peer and address or port. It is another
instance, as at a second agent. But if peers stand for one server, it is the successor, and a report
does not say which is meant. So, as for a heartbeat, the client gets 404 until it has registered
here again, which states its address. If that is the old one, both run, and both stay listed.

Many fleets use one id on all hosts. So a namesake counts only if it has the same address, or if the
report comes from its address.
"""

from typing import NamedTuple

from gossamer.peers.fronts.consul.codec import is_local, usual_id
from gossamer.peers.model import Instance, NotFound, one_name
from gossamer.peers.model.api import BoundedMap
from gossamer.peers.system.http import current_caller, shorten

from ._documents import service_id
from ._local_id_index import OWN_MOST
from ._mapping import is_from_client, unpack
from ._nodes import Nodes


class _Reporter(NamedTuple):
    """A service with TTL checks that has registered here."""

    port: int
    registered_at: float
    """The mesh's time of its last registration here, even if that changed nothing."""
    successor: str = ""
    """The address and port of a later namesake; it is remembered, since its peer may go."""


class Namesakes:
    """Decides whether a report may count for a service of this peer."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        # By service and usual id.
        self._reporters = BoundedMap[tuple[str, str], _Reporter](OWN_MOST)

    def note_registered(self, mine: Instance, time: float) -> None:
        """Remember that a client has stated the address of a service at this peer."""
        if _has_reports(mine):
            self._reporters.keep(_key(mine), _Reporter(mine.port, time))

    def note_restored(self, mine: Instance) -> None:
        """Remember a service from before a restart."""
        if _key(mine) not in self._reporters:
            self.note_registered(mine, mine.registered_at)

    def may_concern(self, service: str, id: str) -> bool:
        """Whether an id in the registry is the usual one of a service here, or a longer one."""
        usual_ids = id, id.rpartition("@")[0], id.rpartition("~")[0]
        return any((service, each) in self._reporters for each in usual_ids)

    def note_shown(self, other: Instance) -> None:
        """Handle another peer's instance."""
        key = _key(other)
        mine = self._reporters.get(key)
        if mine is not None and other.port != mine.port and _is_later(other, mine):
            self._reporters.keep(key, mine._replace(successor=other.netloc))

    def check_report(self, instance: Instance) -> None:
        """Raise `NotFound` if the present request may be about a successor of an instance."""
        mine = self._reporters.get(_key(instance))
        if mine is None or mine.port != instance.port:
            return
        if successor := mine.successor or self._at_sender(instance, mine):
            raise NotFound(
                f'Service ID "{shorten(service_id(instance))}" was registered at {successor} since,'
                " and a report does not say which one is meant: register it again"
            )

    def _at_sender(self, instance: Instance, mine: _Reporter) -> str:
        sender = current_caller().address
        if sender in ("", instance.address, instance.ip):
            return ""
        name = one_name(usual_id(service_id(instance), sender))
        other = self._nodes.find_instance(instance.service, name)
        return other.netloc if other is not None and _is_later(other, mine) else ""


def _key(instance: Instance) -> tuple[str, str]:
    return instance.service, one_name(usual_id(service_id(instance), instance.address))


def _is_later(other: Instance, mine: _Reporter) -> bool:
    return other.registered_at > mine.registered_at and _has_reports(other)


def _has_reports(instance: Instance) -> bool:
    """Whether a client has registered it with TTL checks, and an address for other hosts."""
    if not is_from_client(instance) or is_local(instance.address):
        return False
    kept = unpack(instance.foreign)
    return "at" in kept and kept.keys().isdisjoint(("home", "node"))
