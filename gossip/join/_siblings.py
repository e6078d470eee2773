"""Siblings: the peers of one web server, which are its workers and its keeper.

They share a number in their tails (`is_sibling_of`); an IP address does not identify them.
They are on the same side of every partition, so they are no evidence about the rest of the mesh.
Votes and thresholds still count them, as older peers do.

- **Seeds that are down.** A server is `alone` until it has the state of a seed or of another host.
  A rumor of such a member is not enough, since compare-and-set needs the keys.
- **A partition.** A sibling is no survivor, no replacement and no returning seed; the registry's
  `SuspectedPartition` has these terms. A server also reports `loss` while its last other members
  die one by one, which a single process learns from its failing probes.
- **New workers** may meet each other first, or join just before the loss. So a peer that has heard
  only siblings asks the oldest one whether the server is cut off.

No rule applies to a peer without the number.
"""

from collections.abc import Iterator
from math import inf

from gossamer.gossip.admission import MeshAdmission, Seeds
from gossamer.gossip.context import PROBE_LOSS, Component, Context
from gossamer.gossip.membership import LocalMember
from gossamer.gossip.state import ConditionChanged, LossInherited, Member, Reason, Status
from gossamer.gossip.sync import Exchanges, SyncExchange

from ._joining import Joining

# In probe intervals: a death this recent may have the same cause as the present suspicions.
_RECENT = 30.0


class Siblings(Component):
    """Decides what this peer knows about the mesh beyond its own server."""

    def __init__(
        self,
        context: Context,
        local_member: LocalMember,
        exchanges: Exchanges,
        seeds: Seeds,
        admission: MeshAdmission,
        joining: Joining,
    ) -> None:
        super().__init__(context)
        self._local_member = local_member
        self._exchanges = exchanges
        self._seeds = seeds
        self._admission = admission
        self._joining = joining
        self._has_met_mesh = False
        # Whether this peer can judge a loss without its siblings.
        self._is_informed = False
        # The oldest sibling and the number of dead members, as of its last response.
        self._last_response: tuple[str, int] | None = None
        self.reason: Reason | None = None
        """`loss`, from the first death until the registry can decide."""
        context.signals.joined.listen(self._joined)
        context.signals.departed.listen(self._departed)
        exchanges.ended.listen(self._exchange_ended)

    def announce(self, server: int, now: float) -> None:
        """Give the number of its server to a peer that has started without it."""
        if self._me.server or self._me.left:
            return
        self._me.say(server=server)
        self._local_member.renew(now)
        if self._joining.exchanged:
            self._joined(now)
            self._events.append(ConditionChanged())

    @property
    def are_alone(self) -> bool:
        """Whether this peer has joined its server, but has met neither a seed nor another host."""
        return self._applies and not self._has_met_mesh and bool(self._seeds.required)

    def vacant_seed_port(self) -> int | None:
        """Return a port at which a seed led to this server, if no seed leads to it any more."""
        if self._seeds.require_self:
            return None
        sightings = self._seeds.history.sightings(self._seeds.required)
        addresses = [address for row, address in sightings if self._is_sibling(row)]
        if not addresses or any(map(self._table.lives_at, addresses)):
            return None
        return min(port for _, port in addresses)

    def review(self, now: float) -> None:
        """Apply the rules; call it once a period, which retries the exchanges that failed."""
        if not self._applies:
            return
        if self.are_alone:
            self._meet_mesh(now)
        if (oldest := self._sibling_to_ask()) is not None:
            self._exchanges.start_sync("repair", oldest.address, now, row=oldest)
        self._update_reason(now)

    @property
    def _applies(self) -> bool:
        return bool(self._me.server) and self._joining.exchanged

    def _is_sibling(self, row: Member) -> bool:
        return row.about.is_sibling_of(self._me)

    def _joined(self, _now: float) -> None:
        if self._applies:
            self._has_met_mesh |= self._seeds.require_self or bool(self._mesh_members())

    def _departed(self, _name: str, now: float) -> None:
        if self._applies:
            self._update_reason(now)

    def _exchange_ended(self, exchange: SyncExchange, failure: str | None, now: float) -> None:
        row = self._table.get(exchange.peer or "")
        is_complete = failure is None and exchange.owners is None
        if row is None or not is_complete or not self._applies:
            return
        if self.are_alone and row in self._mesh_members():
            self._end_alone()
        self._is_informed |= not self._is_sibling(row)
        # An initiator greets before it knows that the other side is a sibling.
        if exchange.purpose != "inbound" and row is self._sibling_to_ask():
            self._last_response = row.name, len(self._table.dead)
            if exchange.greeting is not None and exchange.greeting.lost:
                self._events.append(LossInherited(exchange.greeting.lost))
        self.review(now)

    # Seeds that are down

    def _mesh_members(self) -> list[Member]:
        """Return the members, past ones included, that are seeds or are on other hosts."""
        seeds = [row for row, _ in self._seeds.history.sightings(self._seeds.required)]
        others = (row for row in self._table if not self._is_sibling(row))
        return [*seeds, *(row for row in others if row.told[0] != self._me.address[0])]

    def _meet_mesh(self, now: float) -> None:
        members = self._mesh_members()
        if living := [row for row in members if row.status.living]:
            row = self._rng.choice(living)
            self._exchanges.start_sync("repair", row.address, now, row=row)
        elif members or self._seeds.require_self:
            self._end_alone()

    def _end_alone(self) -> None:
        self._has_met_mesh = True
        self._events.append(ConditionChanged())

    # Partitions

    def _living(self) -> Iterator[Member]:
        return filter(None, map(self._table.get, self._table.ring))

    def _living_others(self) -> Iterator[Member]:
        return (row for row in self._living() if not self._is_sibling(row))

    def _sibling_to_ask(self) -> Member | None:
        """Return the oldest sibling, if it may know of a loss that this peer has missed."""
        self._is_informed = (
            self._is_informed
            or self._admission.lost > 0
            or any(row.heard > -inf for row in self._living_others())
        )
        if self._is_informed:
            return None
        siblings = (row for row in self._living() if self._is_sibling(row))
        oldest = min(siblings, key=lambda row: row.born, default=None)
        if oldest is None or oldest.born >= self._me.born:
            return None
        return None if self._last_response == (oldest.name, len(self._table.dead)) else oldest

    def _update_reason(self, now: float) -> None:
        reason = PROBE_LOSS if self._is_losing_last_members(now) else None
        if reason != self.reason:
            self.reason = reason
            self._events.append(ConditionChanged())

    def _is_losing_last_members(self, now: float) -> bool:
        if any(row.status is Status.ALIVE for row in self._living_others()):
            return False
        if not any(self._living_others()) and self._sibling_to_ask() is None:
            return False  # the registry has decided
        since = now - _RECENT * self._config.probe_interval
        dead = (self._table.rows[name] for name in self._table.dead)
        silent = (row for row in dead if not row.definite and row.since > since)
        return any(not self._is_sibling(row) for row in silent)
