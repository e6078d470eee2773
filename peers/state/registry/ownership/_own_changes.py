"""What can happen to this peer's instances without a call: the log and the history report it."""

from collections.abc import Callable

from gossamer.gossip import frozen


@frozen
class Lapsed:
    """An instance of this peer ended, because its service sent no heartbeat for `ttl` seconds."""

    service: str
    id: str
    ttl: float
    was_edited: bool = False
    """Whether it got an edit after its last heartbeat; its sender may take that for one."""


@frozen
class Withdrawn:
    """An instance of this peer ended because of the peer `by`, not because of a call at this one.

    `replaced` means that the other peer has registered it or taken it over.
    """

    service: str
    id: str
    by: str
    replaced: bool = False


@frozen
class Outdated:
    """An instance from this peer's disk ended, because the mesh's later copy does not have it."""

    service: str
    id: str


@frozen
class NotRestored:
    """An instance without a lease ended with this peer's earlier life, since no disk has it."""

    service: str
    id: str


@frozen
class Contested:
    """Another service, registered at the peer `by`, uses the id of an instance of this peer.

    Lookups show the later registration; `shown` means that it is this peer's.
    """

    service: str
    id: str
    by: str
    address: str
    """The address of the other service, as `HOST:PORT`."""
    shown: bool


@frozen
class MarkChanged:
    """An instance of this peer got the mark `failing` for a reason, or lost it."""

    service: str
    id: str
    reason: str | None


OwnChange = Withdrawn | Contested | Lapsed | Outdated | NotRestored | MarkChanged
"""The end of an own instance, a change of its mark, or a conflict of ids."""
Notify = Callable[[OwnChange, float], object]
"""Reports a change of an own instance, with the time."""
