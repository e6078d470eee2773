"""Follows the owners and their parts, and decides when their changed records are read.

Small changes are read at once. Large ones go to the backlog and are read in slices, so that the
peer keeps responding to pings; _record_reader.py has the sizes and their reasons.

- Only this class deletes an owner, and only one without a part, records and pending work.
- A slice leaves the backlog even if reading it fails, so one owner cannot hold up the others.
"""

from collections.abc import Callable, Collection, Iterable
from math import inf

from gossamer.gossip import Address, Quarantine
from gossamer.peers.model import Instance, is_loopback
from gossamer.peers.state.records import (
    InstanceKey,
    Replication,
)
from gossamer.peers.state.registry.entries import Owner, OwnerStatus
from gossamer.peers.state.registry.lookups import Shown

from ._hide_until_synced import ReturningOwners
from ._record_reader import (
    SHOWN_SLICE,
    SLICE,
    TURN,
    Backlog,
    PendingRecords,
)

# In seconds: the pause after a slice with errors. A follower that fails and is still due counts as
# stuck, and is paused for much longer.
_PAUSE_AFTER_ERROR = 0.01


class PartReader:
    """Keeps `owners` in line with the parts and the members of the core.

    `read_record` reads one record of an owner. `update` recomputes instances whose owner's state
    changed, and `show_all` shows the deferred results of a part.
    `skip` sets aside the keys of an owner's slice that has failed.
    `may_be_ready` is False if this peer will not be ready before it has read what arrives now.
    """

    def __init__(
        self,
        mesh: Replication,
        owners: dict[str, Owner],
        backlog: Backlog,
        returns: ReturningOwners,
        *,
        instances_of: Callable[[str], Collection[InstanceKey]],
        find: Callable[[InstanceKey], Instance | None],
        read_record: Callable[[Owner, str, bytes | None, float], None],
        rank_anew: Callable[[Owner], None],
        update: Callable[[Iterable[InstanceKey], float], None],
        show_all: Callable[[dict[InstanceKey, Shown | None], float], None],
        skip: Callable[[Exception, str, Collection[str]], None],
        may_be_ready: Callable[[], bool],
        quarantine: Quarantine,
    ) -> None:
        self._mesh = mesh
        self._owners = owners
        self._backlog = backlog
        self._returns = returns
        self._instances_of = instances_of
        self._find = find
        self._read_record = read_record
        self._rank_anew = rank_anew
        self._update = update
        self._show_all = show_all
        self._skip = skip
        self._may_be_ready = may_be_ready
        self._quarantine = quarantine
        self._paused_until = -inf
        # The results of the slices of a part so far; lookups show them after the last slice.
        self._pending: dict[InstanceKey, Shown | None] = {}
        self._is_reading_on = False
        self.allowance = TURN
        """The records and instances that this turn may still handle; `end_turn` renews it."""
        self.new_lives: dict[str, None] = {}
        """The owners with a new life since changes were last reported."""
        self.lost_parts = 0
        """How many parts it has first read when their owner was already dead."""

    @property
    def deadline(self) -> float:
        """The time at which `read_on` must be called next."""
        since = self._backlog.since
        return max(self._paused_until, since)

    def apply(self, name: str, keys: Iterable[str], now: float) -> None:
        """Read the present values of `keys` in the part of `name`; many keys are read in slices."""
        part, owner = self._mesh.parts.get(name), self._owners.get(name)
        is_new_life = part is not None and (owner is None or owner.epoch != part.epoch)
        if part is None:
            if owner is None:
                return
            owner.read_epoch = -1
            keys = owner.values
        elif is_new_life:
            keys = dict.fromkeys([*(owner.values if owner is not None else ()), *part.records])
        keys = list(keys)
        fits = self._fits(name, len(keys))
        if part is not None and is_new_life:
            if not fits:
                # First, or hidden records of the earlier life would show until these are read.
                self._backlog.add(name, now)
            self._enter(name, part.epoch, now)
        elif part is not None and owner is not None and part.departed_at != owner.gone_at:
            self.member_changed(name, now)
        if fits and name not in self._backlog:
            self._read_keys(name, keys, now)
            self._end(name)
            return
        unread = self._backlog.add(name, now, keys=keys)
        unread.is_atomic |= part is not None and bool(unread.keys) and self._may_be_ready()
        if name == self._mesh.name:  # lookups show this peer's own changes immediately
            if next(iter(self._backlog)) == name:
                self._show_pending(now)  # the results of its earlier slices
            self._list_stale(name, unread)
            self._read(name, unread, len(unread), now)

    def read_own(self, keys: Iterable[str], now: float) -> None:
        """Read the present values of `keys` in this peer's own part."""
        if keys:
            self.apply(self._mesh.name, keys, now)

    def member_changed(self, name: str, now: float) -> None:
        """Handle a change of the member `name`, which may hide or show its instances."""
        part = self._mesh.parts.get(name)
        owner = self._owners.get(name)
        self._returns.note(name, now)
        if part is None and owner is None:
            return  # most members publish nothing
        if part is None or owner is None or part.epoch != owner.epoch:
            self.apply(name, (), now)
            return
        was_lost = owner.status is OwnerStatus.LOST
        if self._update_owner_status(owner, now):
            if was_lost and owner.status is OwnerStatus.HERE:
                hidden = {key for key in self._instances_of(name) if self._find(key) is None}
                self._returns.hide(name, hidden, now)
            self._refresh_all(owner, now)

    def refresh(self, name: str, now: float) -> None:
        """Update an owner's instances in lookups, since its preservation or maintenance changed."""
        owner = self._owners.get(name)
        if owner is not None:
            self._refresh_all(owner, now)

    def read_on(self, now: float) -> str | None:
        """Read the next slice of the backlog; return the owner if its last instance was read."""
        first = self._backlog.first()
        if first is None:
            return None
        name, unread = first
        had_instances = unread.has_instances
        self._list_stale(name, unread)
        self.allowance -= min(len(unread), SLICE) + 1
        self._is_reading_on, errors = True, self._quarantine.count
        try:
            self._read(name, unread, SLICE, now)
        finally:
            self._is_reading_on = False
        if self._quarantine.count > errors:
            self._paused_until = now + _PAUSE_AFTER_ERROR
        if unread.has_instances:
            if not unread.is_atomic and len(self._pending) >= SHOWN_SLICE:
                self._show_pending(now)
            return None
        if unread:
            self._backlog.postpone(name)
        self._show_pending(now)
        return name if had_instances or not unread else None

    def release(self, name: str) -> None:
        """Delete an owner if nothing refers to it any more."""
        owner = self._owners.get(name)
        if owner is None or owner.values:
            return
        if name not in self._mesh.parts and name not in self._backlog:
            del self._owners[name]

    def end_turn(self) -> None:
        """Note that the changes so far are committed."""
        self.allowance = TURN

    def defer(self, name: InstanceKey, shown: Shown | None) -> bool:
        """Keep a result until its part is read; return False if no slice is being read."""
        if self._is_reading_on:
            self._pending[name] = shown
        else:
            self._pending.pop(name, None)
        return self._is_reading_on

    def _fits(self, name: str, count: int) -> bool:
        """Whether to handle this many records or instances of a part at once; count them if so."""
        if count > SLICE or name in self._backlog:
            return False
        if count and self.allowance <= 0 and name != self._mesh.name:
            return False
        self.allowance -= count
        return True

    def _list_stale(self, name: str, unread: PendingRecords) -> None:
        if unread.is_stale:
            unread.is_stale = False
            unread.subjects.update(dict.fromkeys(self._instances_of(name)))

    def _show_pending(self, now: float) -> None:
        pending, self._pending = self._pending, {}
        self._show_all(pending, now)

    def _read(self, name: str, unread: PendingRecords, most: int, now: float) -> None:
        keys, subjects = unread.pop_batch(most)
        try:
            self._read_keys(name, keys, now)
            if subjects:
                self._update(subjects, now)
        except Exception as error:  # noqa: BLE001 - one owner must not stop the reading of others
            self._skip(error, name, keys)
        finally:
            if not unread:
                self._backlog.end(name)
        if not unread.has_instances:
            self._end(name)

    def _read_keys(self, name: str, keys: Iterable[str], now: float) -> None:
        part, owner = self._mesh.parts.get(name), self._owners[name]
        records = {} if part is None else part.records
        for key in keys:
            self._read_record(owner, key, records.get(key), now)

    def _end(self, name: str) -> None:
        """Handle that the last instance of a part was read."""
        owner = self._owners[name]
        if name not in self._mesh.parts:
            self.release(name)
        elif owner.read_epoch != owner.epoch:
            self.new_lives[name] = None
            self.lost_parts += owner.status is OwnerStatus.LOST
            owner.read_epoch = owner.epoch

    def _enter(self, name: str, epoch: int, now: float) -> None:
        owner = self._owners.setdefault(name, Owner(name, epoch))
        owner.epoch = epoch
        owner.status, owner.gone_at = OwnerStatus.HERE, inf
        self._update_owner_status(owner, now)
        self._refresh_all(owner, now)

    def _update_owner_status(self, owner: Owner, now: float) -> bool:
        if owner.name == self._mesh.name:
            return False
        departed_at = self._mesh.parts[owner.name].departed_at
        if owner.gone_at == inf:
            owner.unix_offset = self._mesh.clock.time(now) / 1000 - now
        member, was_on_this_host = self._mesh.members.get(owner.name), owner.is_on_this_host
        owner.is_on_this_host = member is not None and _same_host(
            member.address, self._mesh.address
        )
        has_changed = owner.update_status(member, departed_at, now)
        return has_changed or owner.is_on_this_host != was_on_this_host

    def _refresh_all(self, owner: Owner, now: float) -> None:
        self._rank_anew(owner)
        count = len(owner.stamps) + owner.packed
        if self._fits(owner.name, count):
            self._update(list(self._instances_of(owner.name)), now)
        elif count:
            self._backlog.add(owner.name, now).is_stale = True


def _same_host(one: Address, other: Address) -> bool:
    """Whether two members share a host; only that host reaches a member at a loopback address."""
    return one[0] == other[0] or is_loopback(one[0]) or is_loopback(other[0])
