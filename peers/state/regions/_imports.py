"""What a bridge imports: the best copy of each row of the other regions, within its room.

The copies that count are those of a region's bridges that are reached and complete; if some of them
doubt their view, only the others. One that no longer counts still does for `_GRACE`, so that a
slower one can catch up, and for as long as the others doubt. A replica that lacks updates counts
only if no other is newer; the region is then *stale*.

Without any, the region is *lost*, and its imports stay as they are. A bridge takes them from
another bridge of its own mesh that has newer ones, or from its own earlier life.
They go when an operator gives the region up, and return with the region.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import NamedTuple

from gossamer.gossip import Capacity, Gossip, Member, Status
from gossamer.peers.state.records import quota_limit, used_quota

from ._format import NAMED_MOST, PACK, REGION, TOGETHER, Header, RegionState, counted, region_key
from ._links import Links, path_faults, stale_reason
from ._packs import Copies, Packer, Source, take, unpack

REGIONS_MOST = 256
# One in so many of the part's records and bytes stays free for a burst of local changes.
_SPARE = 10
_STEPS = 32
# The usual size of a state that names what was left out.
_STATE_BYTES = 1024

# In seconds.
_GRACE = 10.0
# A living bridge refutes a suspicion in a few round trips.
_SUSPECT_FOR = 3.0
# A bridge that restarts without seeds and disk is a mesh of its own, until its members find it.
_FOUND_AFTER = 45.0
# In milliseconds: until then, a bridge that still has news may only be slower to notice the loss.
_NOTICED = 20_000


class Exporter(NamedTuple):
    """Another member of the mesh of bridges."""

    header: Header
    member: Member
    is_current: bool
    """Whether the header is of the member's present life."""

    @property
    def is_fresh(self) -> bool:
        """Whether it lives, and its replica is not from before an absence."""
        header, member, is_current = self
        is_alive = is_current and member.status is Status.ALIVE
        return is_alive and header.incarnation >= member.incarnation

    def is_reached(self, now: float) -> bool:
        """Whether news of it still arrive, if they did a moment ago."""
        status, since = self.member.status, self.member.since
        is_doubted = status is Status.SUSPECT and now < since + _SUSPECT_FOR
        return self.is_current and (status is Status.ALIVE or is_doubted)


class ImportedRegion:
    """One other region at this bridge."""

    def __init__(self, name: str, inner: Gossip, outer: Gossip, links: Links) -> None:
        self._name, self._inner, self._outer, self._links = name, inner, outer, links
        self.key = region_key(REGION, name)
        self.copies = Copies(name)
        self.packer = Packer(name)
        self.state = RegionState()
        # Replaces `state` as soon as the packs are as it says.
        self._next: RegionState | None = None
        self.inherited: dict[str, None] = {}
        """The keys of an earlier life's packs that the packer does not know yet."""
        self.given_up_at = inf
        self._counts_until: dict[str, float] = {}
        self._epochs: dict[str, int] = {}
        self._mesh: Header | None = None
        self._stranger_since = inf
        self._reached: set[str] = set()
        self._up_since = self._copied_at = -inf
        self._rtt: float | None = None

    @property
    def _coming(self) -> RegionState:
        return self._next or self.state

    def inherit(self, state: RegionState, keys: Sequence[str]) -> None:
        """Go on with the state and the packs of an earlier life."""
        self.state = state
        self.inherited = dict.fromkeys(keys)

    def review(
        self,
        exporters: Sequence[Exporter],
        siblings: Mapping[str, tuple[RegionState, bool]],
        given_up: int,
        now: float,
    ) -> None:
        """Decide whose copies count.

        `siblings` are the states of the other bridges of this mesh, and whether each lives.
        `given_up` is the last moment at which an operator gave the region up.
        """
        usable = self._usable(exporters, now)
        if usable:
            self._follow_exporters(usable, now)
            return
        if not self.state.lost:
            heard = max((each.member.heard for each in exporters), default=now)
            lost = self._moment(max(heard, self._up_since), now)
            self.state = self.state._replace(lost=lost, bridges=())
        self._next, self._up_since, self._counts_until = None, -inf, {}
        sources = self._follow_sibling(siblings, now)
        state = self._coming
        is_given_up = (
            state.given_up
            or given_up >= state.lost
            or any(
                each.given_up and (lives or each.lost + TOGETHER >= state.lost)
                for each, lives in siblings.values()
            )
        )
        if is_given_up and self._copied_at == -inf:
            if self.given_up_at == inf:
                self.given_up_at = now
                self.copies.changed.update(dict.fromkeys(self.packer.subjects()))
            self.state, self._next, sources = RegionState(True, state.lost, True), None, {}
        self._use(sources)

    def _moment(self, when: float, now: float) -> int:
        return self._inner.clock.time(min(when, now) if when > -inf else now)

    def _usable(self, exporters: Sequence[Exporter], now: float) -> list[Exporter]:
        usable = self._complete_and_reached(exporters, now)
        if not usable:
            self._stranger_since = inf
            return []
        first = min((x.header for x in usable), key=lambda x: (x.since, x.mesh_ids))
        mesh_ids = set(first.mesh_ids)
        usable = [bridge for bridge in usable if not mesh_ids.isdisjoint(bridge.header.mesh_ids)]
        known = self._mesh
        is_alone = all(bridge.header.alone for bridge in usable)
        if known and is_alone and not known.alone and first.mesh_ids != known.mesh_ids:
            self._stranger_since = min(self._stranger_since, now)
            if now < self._stranger_since + _FOUND_AFTER:
                return []
        if known and mesh_ids.isdisjoint(known.mesh_ids):
            self._counts_until = {}
        self._mesh, self._stranger_since = first, inf
        return usable

    def _complete_and_reached(self, exporters: Sequence[Exporter], now: float) -> list[Exporter]:
        self._reached = {
            bridge.member.name
            for bridge in exporters
            if bridge.is_fresh or (bridge.member.name in self._reached and bridge.is_reached(now))
        }
        reached = (bridge for bridge in exporters if bridge.member.name in self._reached)
        return [bridge for bridge in reached if bridge.header.complete]

    def _follow_exporters(self, usable: Sequence[Exporter], now: float) -> None:
        current = [bridge for bridge in usable if not self._links.is_stale(bridge.member.name, now)]
        newest = current or self._newest(usable, now)
        best = [bridge for bridge in newest if not bridge.header.reasons] or newest
        self._use_sources(best, now)
        if self._up_since == -inf:
            self._up_since = now
        self._copied_at = -inf
        header = min((bridge.header for bridge in best), key=lambda x: (x.left_out_count, x.peer))
        names = [bridge.member.name for bridge in usable]
        stale = () if current else (stale_reason(self._name),)
        self._next = RegionState(
            complete=True,
            rtt=self._round_trip(usable),
            bridges=tuple(sorted(bridge.header.peer for bridge in usable)),
            left_out=header.left_out,
            left_out_count=header.left_out_count,
            reasons=header.reasons + stale,
            behind=self._behind(newest, header, now, is_stale=not current),
            indirect=self._links.is_indirect(names, self._up_since, now),
            faults=path_faults(self._outer, names),
        )

    def _use_sources(self, best: Sequence[Exporter], now: float) -> None:
        """Copy from these bridges, and from former ones until their grace period ends."""
        sources = {
            x.member.name: Source(self._outer.parts[x.member.name].records, True) for x in best
        }
        further = self._counts_until if best[0].header.reasons else {}
        self._counts_until |= dict.fromkeys([*sources, *further], now + _GRACE)
        for name, until in [*self._counts_until.items()]:
            if now >= until or name not in self._outer.parts:
                del self._counts_until[name]
            elif name not in sources:
                # These records stay as they are when the part is replaced.
                records = self.copies.sources[name].records
                member = self._outer.members.get(name)
                is_replaced = member is None or member.epoch != self._epochs[name]
                sources[name] = Source(records, is_living=False, is_replaced=is_replaced)
        self._epochs = {
            name: self._outer.parts[name].epoch if each.is_living else self._epochs[name]
            for name, each in sources.items()
        }
        self._use(sources)

    def _newest(self, stale: Sequence[Exporter], now: float) -> list[Exporter]:
        """Return the bridges whose replicas were confirmed last."""
        names = [bridge.member.name for bridge in stale]
        since = self._links.confirmed_at(names, now) - TOGETHER / 1000
        return [
            bridge
            for bridge in stale
            if self._links.confirmed_at([bridge.member.name], now) >= since
        ]

    def _behind(
        self, bridges: Sequence[Exporter], header: Header, now: float, *, is_stale: bool
    ) -> int:
        """Return the moment at which the copy was last confirmed; 0 while confirmations arrive."""
        names = [bridge.member.name for bridge in bridges]
        moments = []
        if is_stale or self._links.is_unconfirmed(names, now):
            moments.append(self._moment(self._links.confirmed_at(names, now), now))
        if header.behind:
            age = self._outer.clock.time(now) - header.behind
            moments.append(self._moment(now - age / 1000, now))
        # Small corrections of the mesh's clock must not cause new records.
        behind, published = min(moments, default=0), self._coming.behind
        return published if abs(behind - published) < TOGETHER else behind

    def _round_trip(self, usable: Sequence[Exporter]) -> int | None:
        """Return the milliseconds to publish, which change only if the round trip changes much."""
        shown = self._coming.rtt
        last = min((x.member.rtt for x in usable if x.member.rtt is not None), default=None)
        if last is None:
            return shown
        if shown is not None and abs(last * 1000 - shown) <= max(10, shown / 4):
            self._rtt = None
            return shown
        # One slow answer is no change: wait for a second one, and take the nearer of the two.
        if shown is None or self._rtt not in (None, last):
            nearer = min(last, self._rtt or last, key=lambda x: abs(x * 1000 - (shown or 0)))
            self._rtt = None
            return round(nearer * 1000)
        self._rtt = last
        return shown

    def _follow_sibling(
        self, siblings: Mapping[str, tuple[RegionState, bool]], now: float
    ) -> dict[str, Source]:
        """Return the bridge of this mesh that has newer imports, if there is one."""
        name = next(iter(counted(siblings)), None)
        other, lives = siblings[name] if name else (RegionState(), False)
        lost = self.state.lost
        is_newer = not self.state.complete or (lives and other.lost > lost + TOGETHER)
        if lives and other.complete and not other.lost:
            if self.state.complete and self._moment(now, now) < lost + _NOTICED:
                return {}
            self._copied_at, is_newer = now, True
        else:
            if not self.state.complete:
                lost = other.lost or lost
            elif lives and other.lost:
                lost = max(lost, other.lost)
            elif self._copied_at > -inf:
                lost = self._moment(self._copied_at, now)
            self._copied_at = -inf
        if name is None or not (other.complete and is_newer):
            self.state = self.state._replace(lost=lost)
            return {}
        self._next = other._replace(lost=lost, bridges=(), rtt=self.state.rtt)
        return {sibling_source(name): Source(self._inner.parts[name].records, is_living=True)}

    def _use(self, sources: Mapping[str, Source]) -> None:
        if sources:
            self.given_up_at = inf
        self.copies.follow(sources)

    def work(self, allowance: int) -> int:
        """Pack a slice of the changes; the rest of the allowance is positive if none is left."""
        copies, packer = self.copies, self.packer
        own = self._inner.parts[self._inner.name].records
        for key in take(self.inherited, allowance // 4):
            pack = unpack(own.get(key))
            packer.adopt(key, pack)
            copies.changed.update(((pack.service, row.id), None) for row in pack.rows)
        if self.inherited:
            return 0
        left = copies.read(allowance)
        if copies.unread:
            return 0
        if copies.sources or self.state.given_up:
            for subject in take(copies.changed, 4 * allowance):
                packer.put(subject, copies.best(subject, packer.get(subject)))
            if copies.changed:
                return 0
        return max(left, 1)

    def take_changes(self, *, is_done: bool) -> dict[str, bytes | None]:
        """Return the records to publish; `is_done` says that the packer has no work left."""
        state = self.state = (is_done and self._next) or self.state
        names, count = self.packer.left_out
        further = [each for each in state.left_out if each not in names]
        count += state.left_out_count - (len(state.left_out) - len(further))
        left_out = (*sorted((*names, *further))[:NAMED_MOST],)
        record = state._replace(left_out=left_out, left_out_count=count).encode()
        return {**self.packer.take_changes(), self.key: record}


def sibling_source(name: str) -> str:
    """Return the source for a bridge of the own mesh; no member of the other has such a name."""
    return f"\n{name}"


def share_room(regions: Sequence[ImportedRegion], inner: Gossip, bridges: int) -> None:
    """Give each region its room: none gets more than another that lacks some."""
    part = inner.parts[inner.name]
    # Imports count as this kind. They yield before local records would be refused.
    allowed, used = quota_limit(part, "interventions"), used_quota(part)["interventions"]
    most = (
        part.limit.records // 2,
        min(part.limit.size // 2, inner.config.store_bytes // 4 // bridges),
    )
    states, packs = part.taken(REGION), part.taken(PACK)
    rooms = []
    for at, reserve in enumerate((1, _STATE_BYTES)):
        free = allowed[at] - (used[at] - packs[at]) - part.limit[at] // _SPARE
        room = min(most[at] - max(states[at], reserve * len(regions)) - reserve, free)
        rooms.append(_shares(max(room, 0), [each.packer.wanted[at] for each in regions]))
    for each, records, size in zip(regions, *rooms, strict=True):
        each.packer.room = Capacity(records, size)


def _shares(room: int, wanted: Sequence[int]) -> list[int]:
    """Return max-min fair shares; what nobody needs is spread evenly."""
    # In steps, so that a small change of one region takes nothing from another.
    step = max(room // _STEPS // max(len(wanted), 1), 1)
    shares = [0] * len(wanted)
    for done, at in enumerate(sorted(range(len(wanted)), key=wanted.__getitem__)):
        shares[at] = min((wanted[at] // step + 2) * step, room // (len(wanted) - done))
        room -= shares[at]
    return [each + room // len(shares) for each in shares]
