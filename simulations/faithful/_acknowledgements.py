"""Decides which writes a real peer would have acknowledged, as in `peer/_saving.py`.

A write is acknowledged if it is saved in time, and has what `durable` and `replicas` ask for.
Otherwise its client gets the mark `unsaved`, an error, or no response.

No confirmations are sent: a peer confirms a write at the moment when it has it, if packets pass in
both directions. With `durable`, a peer without a disk acknowledges only the writes that set a
scenario up.
"""

from dataclasses import dataclass, field
from itertools import takewhile
from math import inf

from gossamer.peers.state.records import SAVED_WITHIN, STRICT_WITHIN, saving_holders
from gossamer.simulations import SimulatedPeer

from ._agreement import Head, head_of
lazy from ._world import World


@dataclass(slots=True, eq=False)
class Request:
    """A write that waits for its response."""

    head: Head
    """That of its peer's part, which others must reach."""
    deadline: float
    needs_sync: bool
    is_saved: bool = False
    holders: set[int] = field(default_factory=set)
    is_acknowledged: bool = False


class Acknowledgements:
    """The requests that wait at each peer."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._config = world.registry_config
        self._patience = inf
        # By the name of their peer, in the order of their heads.
        self._waiting: dict[str, dict[Request, None]] = {}
        world.disks.written.listen(self._synced)

    def limit_waits(self) -> None:
        """Give later requests a deadline; the writes that set a scenario up have none."""
        is_strict = self._config.durable or self._config.replicas
        self._patience = STRICT_WITHIN if is_strict else SAVED_WITHIN

    def refuses(self, peer: int) -> bool:
        """Return whether a peer cannot serve `durable`."""
        is_strict = self._config.durable and self._patience < inf
        return is_strict and not self._world.disks.has_disk(self._world.peers[peer])

    def begin(self, peer: int) -> Request:
        """Return the request for a write that a peer has just applied."""
        world, writer = self._world, self._world.peers[peer]
        writer.drain()  # which commits the write
        needs_sync = self.refuses(peer) or (self._config.durable and world.disks.has_disk(writer))
        request = Request(
            head_of(writer.gossip, writer.name), world.now + self._patience, needs_sync
        )
        self._waiting.setdefault(writer.name, {})[request] = None
        return request

    def part_changed(self, peer: int, owner: str) -> None:
        """Let a peer confirm the writes that its copy of a part has now."""
        if not (waiting := self._waiting.get(owner)):
            return
        world, number = self._world, self._world.number[owner]
        writer, holder = world.peers[number], world.peers[peer]
        member = writer.gossip.members.get(holder.name)
        if peer == number or not (member and member.status.living):
            return
        if not world.reach.direct(number, peer):
            return
        saves = saving_holders(has_working_disk=world.disks.has_disk(writer))(member, writer.gossip)
        held = head_of(holder.gossip, owner)
        for request in list(takewhile(lambda request: request.head <= held, waiting)):
            request.is_saved |= saves
            request.holders.add(peer)
            self._respond_if_due(owner, request)

    def stopped(self, peer: int) -> None:
        """Leave the requests of a process that has ended without a response."""
        self._waiting.pop(self._world.peers[peer].name, None)

    def _synced(self, writer: SimulatedPeer) -> None:
        for request in list(self._waiting.get(writer.name, ())):
            request.is_saved, request.needs_sync = True, False
            self._respond_if_due(writer.name, request)

    def _respond_if_due(self, writer: str, request: Request) -> None:
        has_replicas = len(request.holders) >= self._config.replicas
        is_late = self._world.now > request.deadline
        if is_late or (request.is_saved and has_replicas and not request.needs_sync):
            request.is_acknowledged = not is_late
            del self._waiting[writer][request]
