"""Notes what the actions at a peer change: for the request that asked, and for the peer's end.

What the peer publishes by itself, as in a takeover, is not noted, since nobody was promised it.
"""

from collections.abc import Container, Iterable
from contextvars import ContextVar

import trio

from gossamer.gossip import Gossip, Operation, slotted
from gossamer.peers.state.records import (
    ANY_PEER,
    MAINTENANCE,
    REMOTE_OPS,
    RecordRefused,
    RecordUnknown,
    family_of,
    has_lasting,
    instance_record_key,
    names_in,
)
from gossamer.peers.state.registry import RemoteOpKind, decode_remote_op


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

    def note_since(self, version: int, *, may_last: bool) -> None:
        """Note what an action has published after a version."""
        part = self._gossip.parts[self._gossip.name]
        if part.version == version:
            return
        operations = part.since(version)
        changes = part.records.items() if operations is None else operations
        if may_last and self._has_lasting(changes):
            self.note_lasting()
        else:
            note_request(is_lasting=False)

    @property
    def holds_lasting(self) -> bool:
        """Whether the peer has a record that should outlive it; its maintenance need not."""
        records = self._gossip.parts[self._gossip.name].records
        return self._has_lasting(each for each in records.items() if each[0] != MAINTENANCE)

    def _has_lasting(self, operations: Iterable[Operation]) -> bool:
        changes = dict(operations)
        return has_lasting(each for each in changes.items() if not self._is_routine(*each, changes))

    def _is_routine(self, key: str, value: bytes | None, changed: Container[str]) -> bool:
        """Whether a remote op only tidies up, or ends an instance that this peer has had too."""
        if family_of(key) != REMOTE_OPS:
            return False
        if value is None:
            return True
        try:
            remote_op = decode_remote_op(value)
        except RecordRefused, RecordUnknown:
            return True  # it is from an earlier life
        me, own_key = self._gossip.name, instance_record_key(names_in(key, value))
        is_own = own_key in changed or own_key in self._gossip.parts[me].records
        ends_own = is_own and remote_op.kind is RemoteOpKind.REMOVE and remote_op.owner != ANY_PEER
        return ends_own or remote_op.owner == me or remote_op.is_expiry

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
