"""Extra probes, out of turn; SWIM has only the regular one of each period.

A healthy mesh has none.
When members fail, three questions are urgent:

- Who else is dead? The cause often affects a whole host, deployment or zone. So a peer that finds a
  member dead probes some of its neighbours, and each death found that way leads to the next ones,
  until a neighbour answers.
- Is a whole zone gone? For each suspect in another zone, a few peers probe other members there, and
  each new suspect leads to the next ones. So the whole zone is suspect before its first member is
  dead, and self-preservation keeps all its instances.
- How much of the mesh is left? A few random members show that (`ProbeOutcomes`).

When many members are gone, each remaining one probes more, but all together send at most four times
as many probes as the healthy mesh did.
"""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import Address, ConditionChanged, Member, Status
from gossamer.gossip.util import BoundedMap, Timer

from ._probe_order import ProbeOrder
from ._suspicions import Suspicions

# In probe intervals: how long a death affects the judgement of neighbours.
_LATELY = 10.0
_SEVERAL = 2
_DEATHS_LIMIT = 256


class RecentDeaths(Component):
    """The latest deaths on evidence.

    Hosts limit how many ICMP errors they send (Linux: one per second and receiver, after a burst of
    six), but not how many streams they refuse.
    So after several members of a host were reported unreachable, a refused stream alone counts as
    evidence, if the target stays silent for a whole probe and a relay gets no answer either.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._lately = _LATELY * context.config.probe_interval
        # Members' addresses that their hosts reported as unreachable, and when.
        self._closed = BoundedMap[Address, float](_DEATHS_LIMIT)
        # The host, zone and time of each death.
        self._latest: deque[tuple[str, str, float]] = deque(maxlen=_DEATHS_LIMIT)
        context.signals.died.listen(self._note)

    def closed(self, address: Address, now: float) -> None:
        """Note that a member's host reported its port as unreachable."""
        self._closed.keep(address, now)

    def are_likely_at(self, host: str, now: float) -> bool:
        """Whether a host has lately reported several of its members as unreachable."""
        since = now - self._lately
        closed = [where for where, when in self._closed.items() if when > since]
        return sum(where[0] == host for where in closed) >= _SEVERAL

    def _note(self, row: Member, _accuser: str, now: float) -> None:
        self._latest.append((row.address[0], row.zone, now))

    def are_several(self, row: Member, now: float) -> bool:
        """Whether several members died lately on a member's host or in its zone."""
        since, count = now - self._lately, 0
        for host, zone, when in self._latest:
            if when > since and (host == row.address[0] or zone == row.zone):
                count += 1
        return count >= _SEVERAL

    def neighbours(self, row: Member, count: int) -> list[str]:
        """Return up to `count` random living members of the same host, or else of the same zone."""
        rows = [each for each in self._table if each.status.living and each is not row]
        host = row.address[0]
        near = [each.name for each in rows if each.address[0] == host]
        if not near:
            near = [each.name for each in rows if each.zone == row.zone]
        return self._rng.sample(near, min(count, len(near)))


# Relative to the number of probes in a healthy mesh.
_BUDGET = 4
_QUEUE_LIMIT = 1024
# Random members to probe per period, and neighbours to probe per death.
_DRAWN = 4
_NEIGHBOURS = 2
# More than one suspect, and more than this share of all members, is no coincidence.
_CHANCE = 0.1
# Peers that probe the zone of a suspect, besides its accuser.
_ZONE_PROBERS = 8


class UrgentProbe(NamedTuple):
    """A member to probe out of turn."""

    name: str
    drawn: bool
    """Whether it was chosen at random, and not because of something known about it."""
    in_suspect_zone: bool = False


class UrgentProbes(Component):
    """The queue of probes out of turn, and its budget."""

    def __init__(
        self,
        context: Context,
        suspicions: Suspicions,
        deaths: RecentDeaths,
        probe_order: ProbeOrder,
        probe: Callable[[UrgentProbe, float], None],
    ) -> None:
        """`probe` is called for each member, as the budget of the period allows."""
        super().__init__(context)
        self._interval = context.config.probe_interval
        self._is_enabled = context.config.witnesses
        self._answers = context.answers
        self._deaths = deaths
        self._suspicions = suspicions
        self._probe_order = probe_order
        self._probe = probe
        self._waiting: dict[str, UrgentProbe] = {}
        # Counters of the current period, which starts with the first of these probes.
        self._begun = 0
        self._has_drawn = False
        self._period: Timer | None = None
        suspicions.begun.listen(self._on_suspicion)
        context.signals.died.listen(self._on_death)

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, name: str, *, drawn: bool = False) -> None:
        """Queue a member; call `start` after the last one."""
        if len(self._waiting) < _QUEUE_LIMIT:
            waiting = self._waiting.setdefault(name, UrgentProbe(name, drawn))
            if drawn and waiting.in_suspect_zone:
                self._waiting[name] = waiting._replace(drawn=True)

    def draw(self) -> None:
        """Queue a few random members, once per period, to estimate how many are missing."""
        if self._is_enabled and not self._has_drawn:
            self._has_drawn = True
            for name in self._probe_order.draw(_DRAWN):
                self.add(name, drawn=True)

    def start(self, now: float) -> None:
        """Probe queued members, up to the budget of this period."""
        if self._me.aside or self._me.left:
            self._waiting.clear()
        if self._waiting and self._period is None:
            self._period = self._timers.at(now + self._interval, self._renew)
        while self._waiting and self._begun < int(_BUDGET / self._answers.share):
            self._begun += 1
            self._probe(self._waiting.pop(next(iter(self._waiting))), now)

    def _renew(self, now: float) -> None:
        """Start a period with a new budget; bad local health does not extend this one."""
        self._period = None
        self._begun = 0
        self._has_drawn = False
        if self._answers.look(now):
            self._events.append(ConditionChanged())
        if self._answers.is_loss:
            self.draw()
        self.start(now)

    def clear(self) -> None:
        """Drop all queued members: this process was suspended."""
        self._waiting.clear()

    def _on_suspicion(self, row: Member, accuser: str, now: float) -> None:
        if self._is_enabled and row.zone not in ("", self._me.zone):
            self._probe_zone(row.zone, accuser)
            if accuser in self._probe_order.draw_at_home(_ZONE_PROBERS):
                self.draw()  # this peer's own zone may be the one that is cut off
            self.start(now)
        if len(self._suspicions) > max(1.0, _CHANCE * self._table.living):
            self.draw()
            self.start(now)

    def _probe_zone(self, zone: str, accuser: str) -> None:
        """Queue members of a suspect's zone, if this peer is one of the few that do."""
        chance = _ZONE_PROBERS / (self._table.living * self._answers.share)
        if accuser != self._me.name and self._rng.random() >= chance:
            return
        rows, members = self._table.rows, self._table.zones.members[zone]
        alive = [name for name in members if rows[name].status is Status.ALIVE]
        for name in self._rng.sample(alive, min(_NEIGHBOURS, len(alive))):
            if len(self._waiting) < _QUEUE_LIMIT:
                drawn = name in self._waiting and self._waiting[name].drawn
                self._waiting[name] = UrgentProbe(name, drawn, in_suspect_zone=True)

    def probe_neighbours(self, name: str, now: float) -> None:
        """Probe the neighbours of a member whose host reported it as gone."""
        row = self._table.get(name)
        if self._is_enabled and row is not None:
            self.draw()
            for near in self._deaths.neighbours(row, _NEIGHBOURS):
                self.add(near)
            self.start(now)

    def _on_death(self, row: Member, accuser: str, now: float) -> None:
        if accuser == self._me.name or not self._deaths.are_several(row, now):
            return
        # All peers learn of the death, so only a few of them, chosen by chance, probe the
        # neighbours.
        if self._rng.random() * self._table.living * self._answers.share < _DRAWN:
            self.probe_neighbours(row.name, now)
        else:
            self.draw()
            self.start(now)
