"""Logs when an instance registers here at the address and port of another service.

Usually one of the two is gone, and its callers now reach the other. Nothing is removed, since one
program may have two names. An index of all addresses would cost every peer memory, so a scan in
slices serves all registrations since the last one.
"""

from collections.abc import Iterator, Sequence
from math import inf

from gossamer.gossip import Address, Event
from gossamer.peers.model import ALL_NAMESPACES, Instance, format_address
from gossamer.peers.state.registry import PackedInstance, Registry, Shown
from gossamer.peers.system.log import logger

# In seconds: before a scan, and between its slices.
_DELAY = 1.0
_PAUSE = 0.1
# The work of a slice, about 2 ms; a look at one instance counts 1.
_SLICE = 2000
_DECODING = 20
# For more hosts, decoding a record is faster than searching its bytes for each.
_MAX_SEARCHED_HOSTS = 50
# Further registrations before the next scan get no note.
_MAX_PENDING = 20_000
# These list one port under several names by design, and remove what is gone.
_MANAGED_SOURCES = ("container", "kubernetes")


class SharedAddressLog:
    """A follower that compares new own instances with all that lookups show."""

    def __init__(self, peer: str, registry: Registry) -> None:
        self._peer = peer
        self._registry = registry
        self._pending: dict[Address, Instance] = {}
        self._scan: Iterator[int] | None = None
        self.deadline = inf
        registry.follow_addresses(self._note)

    def _note(self, instance: Instance, now: float) -> None:
        is_wanted = instance.port and instance.source not in _MANAGED_SOURCES
        if is_wanted and len(self._pending) < _MAX_PENDING:
            self._pending[instance.address, instance.port] = instance
            self.deadline = min(self.deadline, now + _DELAY)

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """Do nothing: the registry reports registrations directly."""

    def tick(self, now: float) -> None:
        """Run a slice of the scan."""
        if now < self.deadline:
            return
        self.deadline = now + _PAUSE
        if self._scan is None:
            self._scan = self._compare(self._pending)
            self._pending = {}
        done = 0
        for work in self._scan:
            done += work
            if done >= _SLICE:
                return
        self._scan = None
        self.deadline = now + _DELAY if self._pending else inf

    def _compare(self, registered: dict[Address, Instance]) -> Iterator[int]:
        """Log one other service for each address; yield the amounts of work."""
        hosts = {host.encode() for host, _ in registered}
        services = {instance.service for instance in registered.values()}

        def may_match(shown: Shown) -> bool:
            if not isinstance(shown, PackedInstance):
                return (shown.address, shown.port) in registered
            return len(hosts) > _MAX_SEARCHED_HOSTS or any(map(shown.holds, hosts))

        for summary in self._registry.each_service(ALL_NAMESPACES):
            if services == {summary.name}:
                continue
            for other in self._registry.peek(summary.name, may_match):
                instance = registered.get((other.address, other.port))
                if instance is not None and instance.service != other.service:
                    self._log(registered.pop((other.address, other.port)), other)
                yield _DECODING
            yield summary.instances

    def _log(self, instance: Instance, other: Instance) -> None:
        address = format_address((instance.address, instance.port))
        logger.info(
            "instance %s of %s has registered at %s, where instance %s of %s is listed too; unless"
            " one program serves both, deregister the one that is gone",
            instance.id, instance.service, address, other.id, other.service,
            extra={"peer": self._peer, "event": "SharedAddress", "about": address},
        )  # fmt: skip
