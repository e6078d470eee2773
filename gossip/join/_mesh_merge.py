"""Mesh merge: after two meshes met, all members come to have the same mesh ids.

Both sides of an exchange have the same ids after it.
A peer that received new ids then contacts one random member, so that most learn them soon, and its
successor in the order of names, so that none is left out.
It does so a few times, with backoff, because two meshes need a while to learn of all
members.
A member that was cut off at that time catches up, because each peer also contacts a random member
now and then.
These exchanges carry nothing else.

Peers of web servers (_siblings.py) that wait for a seed do not start a mesh with each other, and
so remain newcomers. Otherwise a lone seed would refuse them, or would take an id that its earlier
members do not accept.
"""

from bisect import bisect_left

from gossamer.gossip.admission import MeshIds, Seeds
from gossamer.gossip.context import Component, Context
from gossamer.gossip.messages import Founder, Meeting
from gossamer.gossip.state import Member, MeshChanged, MeshesMerged
from gossamer.gossip.sync import Exchanges, SyncExchange

# The time before each contact, in probe intervals.
_WAITS = (2.0, 8.0, 32.0)
_NOW_AND_THEN = 300.0
# In milliseconds. Peers that start together may begin several meshes, which merge at once.
_BEGINNING = 3000


class MeshMerge(Component):
    """Merges the mesh ids of other peers, and passes on new ones."""

    def __init__(
        self, context: Context, mesh_ids: MeshIds, seeds: Seeds, exchanges: Exchanges, now: float
    ) -> None:
        super().__init__(context)
        self._clock = context.clock
        self._mesh_ids = mesh_ids
        self._seeds = seeds
        self._exchanges = exchanges
        # The remaining waits; None while there are no new ids to pass on.
        self._waits: list[float] | None = None
        exchanges.ended.listen(self._exchange_ended)
        # The nonce is random, so peers that start together do not ask at the same time.
        first = _NOW_AND_THEN * self._config.probe_interval * (0.5 + self._me.nonce % 1000 / 1000)
        self._timers.at(now + first, self._contact_now_and_then)

    def _exchange_ended(self, exchange: SyncExchange, reason: str | None, now: float) -> None:
        row = None if exchange.peer is None else self._table.get(exchange.peer)
        greeting = exchange.greeting
        if reason is not None or row is None or greeting is None:
            return
        ids = self._mesh_ids
        fresh, had_ids = Meeting.FRESH in greeting.meeting, bool(ids.all)
        is_founding = not had_ids and not greeting.mesh_ids
        if is_founding and self._both_await_seed(exchange, row):
            return
        is_strange = ids.strange(greeting.mesh_ids)
        # A mesh of one peer that began alone does not count as another mesh.
        is_new = ids.fresh or fresh or self._have_just_begun(row, now)
        merges = not is_new if is_strange else Meeting.MERGED in greeting.meeting
        has_changed = ids.merge(greeting.mesh_ids, row.nonce, fresh=fresh)
        ids.add_founders(self._founders(exchange, row) if is_founding else greeting.founders, now)
        if not has_changed:
            return
        ids.merged = merges
        if had_ids:
            self._events.append(MeshChanged())
            if merges:
                is_expected = any(map(self._seeds.is_found, (row.address, exchange.address)))
                self._events.append(MeshesMerged(row.address if is_strange else None, is_expected))
        if len(ids.all) > 1 and self._table.living > 2:
            self._start_contacts(now)

    def _both_await_seed(self, exchange: SyncExchange, row: Member) -> bool:
        """Whether two peers of web servers have seeds, and neither of them is one."""
        seeds = self._seeds.required.values()
        if not (seeds and self._me.server and row.about.server):
            return False
        addresses = {exchange.address, row.address, self._me.address}
        is_seed = any(addresses.intersection(seed.addresses) for seed in seeds)
        return not (is_seed or self._seeds.require_self)

    def _founders(self, exchange: SyncExchange, row: Member) -> list[Founder]:
        """Return which of two peers that have just founded a mesh is the other one's seed."""
        [mesh_id] = self._mesh_ids.all
        me = Founder(mesh_id, self._me.name, self._me.address, 0)
        other = Founder(mesh_id, row.name, row.told, 0)
        if exchange.purpose != "inbound":
            return [other]
        return [me, other] if row.address in self._seeds else [me]

    def _have_just_begun(self, row: Member, now: float) -> bool:
        """Whether this peer and the other one both started a moment ago."""
        return min(self._me.born, row.born) > self._clock.time(now) - _BEGINNING

    def _start_contacts(self, now: float) -> None:
        if self._waits is None:
            self._waits = list(_WAITS)
            self._schedule_contacts(now)
        else:
            self._waits = list(_WAITS)

    def _schedule_contacts(self, now: float) -> None:
        if not self._waits:
            self._waits = None
            return
        wait = self._waits.pop(0) * self._config.probe_interval * (0.5 + self._rng.random())
        self._timers.at(now + wait, self._contact_members)

    def _contact_members(self, now: float) -> None:
        ring, own = self._table.ring, self._me.name
        following = ring[(bisect_left(ring, own) + 1) % len(ring)]
        for name in dict.fromkeys((following, self._rng.choice(ring))):
            self._meet(name, now)
        self._schedule_contacts(now)

    def _contact_now_and_then(self, now: float) -> None:
        wait = _NOW_AND_THEN * self._config.probe_interval * (0.5 + self._rng.random())
        self._timers.at(now + wait, self._contact_now_and_then)
        self._meet(self._rng.choice(self._table.ring), now)

    def _meet(self, name: str, now: float) -> None:
        """Exchange greetings with a member, and nothing else."""
        row = self._table.get(name)
        if row is not None:
            self._exchanges.start_sync("fetch", row.address, now, row=row, owners=[])
