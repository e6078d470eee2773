"""What a server needs from its peer in order to respond only when a change is safe."""

from typing import Protocol

UNSAVED = "X-Gossamer-Unsaved"
"""The header of a response to a lasting change that neither a disk nor another peer has yet."""


class Acknowledgement(Protocol):
    """Follows the changes of one request."""

    @property
    def is_due(self) -> bool:
        """Whether the request has made a change for which its response must wait."""
        ...

    async def wait(self) -> bool:
        """Return whether the changes are safe; with `durable` or `replicas`, raise if not."""
        ...


class Acknowledge(Protocol):
    """Call it before the changes of a request, in the task that makes them."""

    def __call__(self, durable: bool | None = None, replicas: int | None = None) -> Acknowledgement:
        """Raise `BadInput`, or `Conflict` if the peer has no disk for `durable`."""
        ...
