"""Default ids that several hosts share, because they have a common address, as in Vagrant.

An instance keeps its id when its peer moves, so `orders-10.0.2.15-8000` can end up on two hosts.
The host that registered it first keeps it; the others take the default id of their new address.
There, the former id goes on naming the renamed instance, since its service knows no other.
"""

from collections.abc import Callable, Collection
from dataclasses import replace

from gossamer.gossip import BoundedMap
from gossamer.peers.model import split_name
from gossamer.peers.state.records import InstanceKey, Record, Standing, with_standing, write_tail
from gossamer.peers.state.registry.entries import Entry
from gossamer.peers.state.registry.view import RegistryView


def default_id(service: str, address: str | None, port: int) -> str:
    """Return the id of a registration that gives none."""
    return f"{split_name(service)[1]}-{address}-{port}"


class SharedIds:
    """Decides which of this peer's instances need another id, and remembers their former ones."""

    def __init__(self, me: str, view: RegistryView, limit: int) -> None:
        self._me = me
        self._view = view
        self._new_ids = BoundedMap[InstanceKey, str](limit)
        self.own_hosts: Collection[str] = ()
        """The IP addresses of this host."""
        self.may_move: Callable[[], bool] = lambda: False
        """Whether other hosts are still testing this peer's address."""
        self.due: dict[InstanceKey, None] = {}
        """The instances to rename; `notify` is called after each addition."""
        self.notify: Callable[[], object] = lambda: None

    def names_former_address(self, subject: InstanceKey, mine: Record) -> bool:
        """Whether an own instance has the default id of another address of this host."""
        return self._named_host(subject, mine) not in {None, mine.address}

    def resolves(self, subject: InstanceKey, mine: Record) -> bool:
        """Review an own record with rivals; return whether their conflict ends without a user."""
        if not self.names_former_address(subject, mine):
            return False
        if self._must_yield(subject):
            self.due[subject] = None
            self.notify()
        return True

    def is_undecided(self, subject: InstanceKey, entry: Entry) -> bool:
        """Whether another record with an own instance's id may be that of another host."""
        if len(entry.records) == 1 or not self.may_move():
            return False
        mine = entry.records[self._me]
        return self._named_host(subject, mine) == mine.address

    def renamed(self, subject: InstanceKey, mine: Record) -> tuple[InstanceKey, Record] | None:
        """Return the registration that replaces a due one; None if that is no longer needed."""
        if not (self.names_former_address(subject, mine) and self._must_yield(subject)):
            return None
        # The mark `failing` expires by a timer of the former id; its author sets it again.
        tail = write_tail(
            mine.tail,
            failing_by="",
            failing_reason="",
            failing_tentative=False,
            failing_requests="",
        )
        record = with_standing(replace(mine, tail=tail), Standing.CURRENT, self._me)
        return (subject[0], default_id(subject[0], mine.address, mine.port)), record

    def remember(self, former: InstanceKey, new_id: str) -> None:
        """Let a former id stand for a new one.

        That outlasts the instance: a repeated deregistration must not end the other host's.
        """
        self._new_ids.keep(former, new_id)

    def current(self, service: str, id: str) -> str:
        """Return the new id of a renamed instance; any other id is unchanged."""
        if self._new_ids and type(service) is type(id) is str:  # the caller validates them later
            return self._new_ids.get((service, id), id)
        return id

    def _named_host(self, subject: InstanceKey, mine: Record) -> str | None:
        """Return the address in the default id of a service of this host, if the host has it."""
        is_edit = mine.lives_with and mine.lives_with != self._me
        if mine.permanent or is_edit or mine.address not in self.own_hosts:
            return None
        for host in self.own_hosts:
            if subject[1] == default_id(subject[0], host, mine.port):
                return host
        return None

    def _must_yield(self, subject: InstanceKey) -> bool:
        """Whether the earliest live registration is at another host."""
        entry = self._view.entry(subject)
        if entry is None or subject in self._view.draining:
            return False
        registrations = [
            (record.registered_ms, record.stamp, record.address)
            for owner, record in entry.records.items()
            if self._view.is_here(owner) and not entry.has_ended(record)
        ]
        return bool(registrations) and min(registrations)[-1] not in self.own_hosts
