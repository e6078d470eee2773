"""Notes what the actions at a peer change: for the request that asked, and for the peer's end.

What the peer publishes by itself, as in a takeover, is not noted, since nobody was promised it.
"""

from contextvars import ContextVar

import trio

from gossamer.gossip import Gossip, slotted
from gossamer.peers.state.records import has_lasting


@slotted
class RequestChanges:
    """What one request has changed so far."""

    is_strict: bool
    """Whether `durable` or `replicas` applies to it."""
    has_any: bool = False
    has_lasting: bool = False


request_changes = ContextVar[RequestChanges | None]("request_changes", default=None)


def note_request(*, is_lasting: bool) -> None:
    """Count a change for the present request, also if it repeats one that is still unsaved."""
    if (changes := request_changes.get()) is not None:
        changes.has_any = True
        changes.has_lasting |= is_lasting


class OwnWrites:
    """Counts the actions at one peer."""

    def __init__(self, gossip: Gossip) -> None:
        self._gossip = gossip
        self._grown = trio.lowlevel.ParkingLot()
        self.lasting = 0
        """The actions that have made a lasting change."""
        self.is_last_of_request = False
        """Whether a request has made the last of them."""
        self.refused_full = 0
        """The actions for which the peer had no room."""

    @property
    def version(self) -> int:
        """The version of the peer's own part."""
        return self._gossip.parts[self._gossip.name].version

    def note_since(self, version: int) -> None:
        """Note what an action has published after a version."""
        part = self._gossip.parts[self._gossip.name]
        if part.version == version:
            return
        operations = part.since(version)
        if has_lasting(part.records.items() if operations is None else operations):
            self.note_lasting()
        else:
            note_request(is_lasting=False)

    def note_lasting(self) -> None:
        """Note a lasting change."""
        self.lasting += 1
        self.is_last_of_request = request_changes.get() is not None
        self._grown.unpark_all()
        note_request(is_lasting=True)

    async def exceed(self, count: int) -> None:
        """Return when there have been more than `count` lasting changes."""
        while self.lasting <= count:
            await self._grown.park()
