"""What a bridge imports: the best copy of each row of the other regions, within its room.

The copies that count are those of a region's bridges that are reached and complete; if some of them
doubt their view, only the others. One that no longer counts still does for `_GRACE`, so that a
slower one can catch up.

Without any, the region is *lost*, and its imports stay as they are. A bridge takes them from
another bridge of its own mesh that has newer ones, or from its own earlier life.
They go when an operator gives the region up, and return with the region.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import NamedTuple

from gossamer.gossip import Capacity, Gossip, Member, Status
from gossamer.peers.state.records import quota_limit, used_quota

from ._format import NAMED_MOST, PACK, REGION, Header, RegionState, counted, region_key
from ._packs import Copies, Packer, Source, take, unpack

REGIONS_MOST = 256

# In seconds.
_GRACE = 10.0
# A living bridge refutes a suspicion in a few round trips.
_SUSPECT_FOR = 3.0
# After a cut, the replicas of a region's bridges are old until an exchange has ended.
_SYNCED_AFTER = 3.0
# A bridge that restarts without seeds and disk is a mesh of its own, until its members find it.
_FOUND_AFTER = 45.0
# In milliseconds: two bridges that lost a region within this time have lost it together.
_TOGETHER = 5000


class Exporter(NamedTuple):
    """Another member of the mesh of bridges."""

    header: Header
    member: Member

    def is_reached(self, now: float) -> bool:
        """Whether news of it still arrive."""
        status, since = self.member.status, self.member.since
        return status is Status.ALIVE or (status is Status.SUSPECT and now < since + _SUSPECT_FOR)


class ImportedRegion:
    """One other region at this bridge."""

    def __init__(self, name: str, inner: Gossip, outer: Gossip) -> None:
        self._inner, self._outer = inner, outer
        self.key = region_key(REGION, name)
        self.copies = Copies(name)
        self.packer = Packer(name)
        self.state = RegionState()
        """What is published; `_next` replaces it when the packs are as it says."""
        self._next = self.state
        self.inherited: dict[str, None] = {}
        """The keys of an earlier life's packs that the packer does not know yet."""
        self.given_up_at = inf
        self._counts_until: dict[str, float] = {}
        self._mesh: Header | None = None
        self._stranger_since = self._back_since = inf
        self._was_cut = False
        self._up_since = self._copied_at = -inf
        self._rtt: float | None = None

    def inherit(self, state: RegionState, keys: Sequence[str]) -> None:
        """Go on with the state and the packs of an earlier life."""
        self.state = self._next = state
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
            self._follow_exporters(usable, exporters, now)
            return
        state = self._next
        if not state.lost:
            heard = max((each.member.heard for each in exporters), default=now)
            state = state._replace(lost=self._moment(max(heard, self._up_since), now))
        self._next = state._replace(bridges=())
        self._up_since = -inf
        self._counts_until = {}
        sources = self._follow_sibling(siblings, now)
        lost = self._next.lost
        is_direct = any(lives and not each.lost for each, lives in siblings.values())
        by_sibling = any(x.given_up and x.lost + _TOGETHER >= lost for x, _ in siblings.values())
        if not is_direct and (self._next.given_up or given_up >= lost or by_sibling):
            if self.given_up_at == inf:
                self.given_up_at = now
                self.copies.changed.update(dict.fromkeys(self.packer.subjects()))
            self.state = self._next = RegionState(True, lost, given_up=True)
            sources = {}
        self._use(sources)

    def _moment(self, when: float, now: float) -> int:
        return self._inner.clock.time(min(when, now) if when > -inf else now)

    def _usable(self, exporters: Sequence[Exporter], now: float) -> list[Exporter]:
        found = [each for each in exporters if each.header.complete and each.is_reached(now)]
        if not found:
            self._was_cut = bool(exporters) and not any(x.is_reached(now) for x in exporters)
            self._stranger_since = self._back_since = inf
            return []
        first = min((x.header for x in found), key=lambda x: (x.since, x.mesh_ids))
        found = [each for each in found if not {*first.mesh_ids}.isdisjoint(each.header.mesh_ids)]
        known = self._mesh
        if (
            known
            and first.alone
            and not known.alone
            and {*first.mesh_ids}.isdisjoint(known.mesh_ids)
        ):
            self._stranger_since = min(self._stranger_since, now)
            if now < self._stranger_since + _FOUND_AFTER:
                return []
        if self._was_cut and all(each.member.digest != self._outer.root for each in found):
            self._back_since = min(self._back_since, now)
            if now < self._back_since + _SYNCED_AFTER:
                return []
        self._mesh, self._was_cut = first, False
        return found

    def _follow_exporters(
        self, usable: Sequence[Exporter], exporters: Sequence[Exporter], now: float
    ) -> None:
        best = [each for each in usable if not each.header.reasons] or usable
        names = {each.member.name for each in best}
        ids = {*best[0].header.mesh_ids}
        until = {
            each.member.name: self._counts_until.get(each.member.name, -inf)
            for each in exporters
            if each.header.complete and not ids.isdisjoint(each.header.mesh_ids)
        }
        self._counts_until = {
            name: now + _GRACE if name in names else end
            for name, end in until.items()
            if name in names or now < end
        }
        parts = self._outer.parts
        self._use({name: Source(parts[name].records, name in names) for name in self._counts_until})
        if self._up_since == -inf:
            self._up_since = now
        self._copied_at = -inf
        header = min((each.header for each in best), key=lambda x: (x.left_out_count, x.peer))
        self._next = RegionState(
            True, 0, False, self._round_trip(usable), (*sorted(x.header.peer for x in usable),),
            header.left_out, header.left_out_count, header.reasons,
        )  # fmt: skip

    def _round_trip(self, usable: Sequence[Exporter]) -> int | None:
        """Return the milliseconds to publish, which change only if the round trip changes much."""
        shown = self._next.rtt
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
        lost = self._next.lost
        if lives and other.complete and not other.lost:
            self._copied_at = now
        else:
            is_newer = lives and other.lost > lost + _TOGETHER
            is_copying = name in self.copies.sources and self.state != self._next
            if not self.state.complete:
                lost = other.lost or lost
            elif lives and other.lost:
                lost = max(lost, other.lost)
            elif self._copied_at > -inf:
                lost = self._moment(self._copied_at, now)
            self._copied_at = -inf
            self._next = self._next._replace(lost=lost)
            if not (other.complete and (is_newer or is_copying or not self.state.complete)):
                return {}
        assert name is not None
        self._next = other._replace(lost=lost, bridges=(), rtt=self._next.rtt or other.rtt)
        # No bridge of the other mesh has a line feed in its name.
        return {f"\n{name}": Source(self._inner.parts[name].records, is_living=True)}

    def _use(self, sources: Mapping[str, Source]) -> None:
        if sources and self.given_up_at < inf:
            self.given_up_at = inf
        self.copies.follow(sources)

    def work(self, allowance: int, changes: dict[str, bytes | None]) -> int:
        """Add records to `changes`; the rest of the allowance is positive if all is done."""
        copies, packer = self.copies, self.packer
        own = self._inner.parts[self._inner.name].records
        for key in take(self.inherited, allowance // 4 + 1):
            pack = unpack(own.get(key))
            packer.adopt(key, pack)
            copies.changed.update(((pack.service, row.id), None) for row in pack.rows)
            allowance -= 4
        if self.inherited:
            return 0
        allowance = copies.read(allowance)
        if not copies.unread and (copies.sources or self.state.given_up):
            for subject in take(copies.changed, 2 * allowance):
                packer.put(subject, copies.best(subject))
            allowance = 0 if copies.changed else allowance
        allowance = packer.fit(allowance)
        changes.update(packer.take_changes())
        if allowance > 0 or self._next.lost >= self.state.lost > 0 == len(copies.sources):
            self.state = self._next
        elif self._next.lost and not self.state.lost:
            self.state = self.state._replace(lost=self._next.lost, bridges=())
        names, count = packer.left_out
        further = [each for each in self.state.left_out if each not in names]
        count += self.state.left_out_count - (len(self.state.left_out) - len(further))
        left_out = (*sorted((*names, *further))[:NAMED_MOST],)
        changes[self.key] = self.state._replace(left_out=left_out, left_out_count=count).encode()
        return allowance


def share_room(regions: Sequence[ImportedRegion], inner: Gossip, bridges: int) -> None:
    """Give each region its room: none gets more than another that lacks some."""
    part = inner.parts[inner.name]
    # Imports count as this kind. They yield before local records would be refused.
    allowed, used = quota_limit(part, "interventions"), used_quota(part)["interventions"]
    rooms = []
    for at, (limit, packs) in enumerate(zip(part.limit, part.taken(PACK), strict=True)):
        room = min(limit // 2, allowed[at] - (used[at] - packs) - limit // 20)
        if at:
            room = min(room, inner.config.store_bytes // 4 // bridges)
        room -= part.taken(REGION)[at] + 1 + at * 100
        rooms.append(_shares(max(room, 0), [each.packer.used[at] for each in regions],
                             [each.packer.is_full for each in regions]))  # fmt: skip
    for each, records, size in zip(regions, *rooms, strict=True):
        each.packer.room = Capacity(records, size)


def _shares(room: int, used: Sequence[int], lacks: Sequence[bool]) -> list[int]:
    """Return max-min fair shares; what nobody needs is spread evenly."""
    wanted = [room if more else each for each, more in zip(used, lacks, strict=True)]
    shares = [0] * len(wanted)
    for done, at in enumerate(sorted(range(len(wanted)), key=wanted.__getitem__)):
        shares[at] = min(wanted[at], room // (len(wanted) - done))
        room -= shares[at]
    return [each + room // len(shares) for each in shares]
