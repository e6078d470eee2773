"""What a front needs of its peer to restore expired leases."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple, Protocol

from ._instance import Instance
from ._registration import Registration


class Lease(NamedTuple):
    """An instance with a TTL, listed or expired; the times are on the peer's monotonic clock."""

    instance: Instance
    ttl: float
    registered_at: float
    renewed_at: float
    """Its last heartbeat. Only the owner knows that of a listed lease; others have the earliest."""


class Restoration(NamedTuple):
    """An expired instance, its values, and for how long it returns without a heartbeat."""

    expired: Instance
    wanted: Registration
    seconds: float


class LeaseRestorer(Protocol):
    """The leases of all namespaces, without a caller's rights."""

    @property
    def is_current(self) -> bool:
        """Whether the peer is not degraded, and has the changes from any recent partition."""

    def listed(self) -> Iterator[Lease]:
        """Yield the leases that lookups show; the registry may change between two of them."""

    def expired(self, since: float) -> Iterator[Lease]:
        """Yield the leases that have expired since a time, in the order in which to restore them.

        Some may be registered again already.
        """

    def restore(self, restorations: Sequence[Restoration]) -> list[Instance]:
        """List expired instances again, with their overrides; return those that have changed."""

    def deregister(self, service: str, id: str) -> None:
        """Keep all peers from restoring an instance, if its lease has expired."""

    def report(self, count: int, text: str) -> None:
        """Write a restoration to the log and the history."""
