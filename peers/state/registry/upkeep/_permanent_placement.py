"""Permanent instances: which peer has each in its part, so that none depends on a single peer.

All copies of a registration have its stamp. So a removal or a later registration wins over all of
them, and lookups show the same instance whichever copy they choose (`Rank`).
The holder is the owner that is here and has had its copy for the longest time. It runs the checks.

- If there is no holder, the next peer in the `Succession` copies the record into its own part.
  Lookups show the copy of the absent owner meanwhile.
- A new holder whose checks fail asks others to take over; see `ownership/_permanent_trial.py`.
- If a part ends with the only copy, or only this peer's disk has one, the record stays in memory
  under the owner `NO_PEER`, until there is a holder. If only that record has the latest override,
  the next peer publishes the override in a spare copy.
- Other copies, as after a partition or a restart, take the holder's results, and are withdrawn.
  A peer at which the instance was registered again keeps its copy: it has acknowledged that.
- A removal stays for two days (`ANY_PEER`). `_old_disk.py` decides about older disks.

Example: docs/explanation/rules-by-example.md#a-takeover
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from math import inf

from gossamer.gossip import RecordTooLarge
from gossamer.peers.model import Instance, RegistryConfig, Unavailable
from gossamer.peers.state.records import (
    ANY_PEER,
    INSTANCES,
    NO_PEER,
    REMOTE_OPS,
    WAIT_FOR_MESH,
    Deadlines,
    InstanceKey,
    Record,
    RecordRefused,
    RecordUnknown,
    Replication,
    Succession,
    decode_record,
    family_of,
    held_from,
    may_be_permanent,
    parse_key,
    write_tail,
)
from gossamer.peers.state.registry.entries import (
    Entry,
    InstanceTombstones,
    decode_remote_op,
    rank,
    with_override,
    with_owner,
    with_report,
)
from gossamer.peers.state.registry.ownership import (
    Notify,
    Outdated,
    OwnRecords,
    Trials,
    is_asked,
    is_former_owner,
    on_trial,
)
from gossamer.peers.state.registry.view import RegistryView

# In seconds: the wait of the first peer in the succession.
_FIRST = 0.25
# In seconds: the head start of the former owner in a trial.
_HEAD_START = 0.5
# In seconds. Other peers must have the holder's copy before they lose this one.
_SPARE_FOR = 10.0
# In seconds, until the next attempt after there was no room, or while records were unread.
_FULL_FOR = 60.0
_SOON = 0.1
# The number of instances in one turn, which takes 10 ms.
_SLICE = 32


class PermanentInstances:
    """Takes permanent instances over, and withdraws this peer's spare copies."""

    def __init__(
        self,
        mesh: Replication,
        view: RegistryView,
        own: OwnRecords,
        tombstones: InstanceTombstones,
        config: RegistryConfig,
        *,
        notify: Notify,
    ) -> None:
        self._mesh = mesh
        self._me = mesh.name
        self._view = view
        self._own = own
        self._tombstones = tombstones
        self._remembered_for = config.override_kept_for
        self._notify = notify
        self._vacant: Deadlines[InstanceKey] = Deadlines()
        self._spare: Deadlines[InstanceKey] = Deadlines()
        # The stamps of the instances that this peer is the holder of.
        self._kept: dict[InstanceKey, int] = {}
        # The stamps of the copies from a disk that is older than any removal.
        self._old: dict[InstanceKey, int] = {}
        self._began: float | None = None
        # Each change of the registry passes here, and most meshes have no permanent instance.
        self._has_seen_one = False
        self._succession = Succession(mesh)
        self._news: dict[InstanceKey, None] = {}
        self._changed: Callable[[], object] | None = None
        self.trials = Trials(mesh, own)
        self.taken_over = 0

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        if not self._has_seen_one:
            return inf  # the usual case
        return min(self._vacant.next, self._spare.next)

    @property
    def has_own(self) -> bool:
        """Whether this peer is the holder of an instance."""
        return bool(self._kept)

    def awaits_handover(self, owner: str) -> bool:
        """Whether a departed owner has a permanent instance that no live peer holds."""
        return any(subject in self._vacant for subject in self._view.instances_of(owner))

    def counts(self) -> dict[str, int]:
        return {"taken_over": self.taken_over}

    # For the code that runs checks

    def follow(self, changed: Callable[[], object]) -> None:
        """Call `changed` when `take_news` has instances; all kept ones are news at first."""
        self._changed = changed
        self._news.update(dict.fromkeys(self._kept))

    def is_on_trial(self, subject: InstanceKey) -> bool:
        """Whether this peer has taken an instance over, and its checks have yet to pass here."""
        mine = self._own.get(subject) if subject in self._kept else None
        return mine is not None and bool(mine.trial)

    def take_news(self) -> tuple[InstanceKey, Instance | None, str] | None:
        """Return an instance whose checks begin or end here, with their definitions.

        The instance is None if this peer has no checks to run for it any more.
        """
        while self._news:
            subject, _ = self._news.popitem()
            mine = self._own.get(subject)
            if mine is not None and not mine.permanent:
                continue  # it was replaced, and has the checks of that registration
            if mine is None or subject not in self._kept or not mine.portable_checks:
                return subject, None, ""
            return subject, self._view.find_at(subject, self._me), mine.portable_checks
        return None

    # Events

    def recover(self, parts: Mapping[str, Mapping[str, bytes]], age: float, now: float) -> None:
        """Read the parts of all owners on this peer's disk, which is `age` seconds old."""
        self._began = now
        for owner, records in parts.items():
            for key, value in records.items():
                with suppress(RecordRefused, RecordUnknown):
                    if may_be_permanent(value) and family_of(key) == INSTANCES:
                        self._recover(owner, parse_key(key, value), decode_record(value), age, now)
                    elif _ANY_PEER in value and family_of(key) == REMOTE_OPS:
                        removal = decode_remote_op(value)
                        if removal.owner == ANY_PEER:
                            subject = parse_key(key, value)
                            self._tombstones.note_removal(
                                subject, removal.stamp, removal.place, now
                            )

    def _recover(
        self, owner: str, subject: InstanceKey, record: Record, age: float, now: float
    ) -> None:
        if not record.permanent:
            return
        if owner != self._me:
            self._view.keep_orphan(subject, with_owner(record, owner, NO_PEER), now)
        if self._remembered_for < age < inf:
            self._old[subject] = max(record.stamp, self._old.get(subject, 0))

    def confirm(self, records: Mapping[str, bytes]) -> None:
        """Keep the instances that the mesh has of this peer's last life, however old its disk."""
        for key, value in records.items() if self._old else ():
            if family_of(key) == INSTANCES:
                with suppress(RecordRefused, RecordUnknown):
                    self._old.pop(parse_key(key, value), None)

    def forget(self, now: float) -> None:
        """Drop the copies in no part, since this peer has left the mesh that they belong to."""
        for subject in list(self._view.instances_of(NO_PEER)):
            self._view.drop_orphan(subject, now)

    def instance_changed(self, subject: InstanceKey, entry: Entry | None, now: float) -> None:
        """Handle an instance that changed in the view."""
        if entry is None or not entry.has_permanent:
            if self._has_seen_one:
                self._plan(subject, None, now)
            return
        self._has_seen_one = True
        best = self._best(subject, entry)
        if NO_PEER in entry.records and (best is None or self._is_covered(subject, best[0])):
            self._view.drop_orphan(subject, now)
        self._plan(subject, best, now)
        mine = entry.records.get(self._me)
        if best is not None and mine is not None and self._is_holder(best[0]):
            self._take_results(subject, entry, mine, best[1], now)

    def tick(self, now: float) -> None:
        """Handle everything that is due, at most `_SLICE` instances of each kind."""
        for due, handle in ((self._vacant, self._take_over), (self._spare, self._withdraw)):
            for _ in range(_SLICE):
                if due.next > now:
                    break
                subject = due.pop()
                entry = self._view.entry(subject)
                best = None if entry is None else self._best(subject, entry)
                if entry is not None and best is not None:
                    handle(subject, entry, best, now)

    # Decisions

    def _best(self, subject: InstanceKey, entry: Entry) -> tuple[str, Record] | None:
        """Return the first in rank of the permanent records that have not ended, with its owner."""
        ranks = [
            rank(owner, record)
            for name, record in entry.records.items()
            if record.permanent
            and not (entry.has_ended(record) or self._tombstones.ending(subject, name, record))
            and (owner := self._view.owner(name)) is not None
        ]
        return (name := max(ranks).owner, entry.records[name]) if ranks else None

    def _is_holder(self, name: str) -> bool:
        owner = self._view.owner(name)
        return owner is not None and owner.is_verified

    def _is_covered(self, subject: InstanceKey, owner: str) -> bool:
        """Whether the instance has a holder, and its override is in a part."""
        return self._is_holder(owner) and not self._has_orphaned_override(subject)

    def _has_orphaned_override(self, subject: InstanceKey) -> bool:
        """Whether only the copy in no part has the latest decision on the override."""
        entry = self._view.entry(subject)
        if entry is None or NO_PEER not in entry.records or subject in self._old:
            return False
        if self._tombstones.ending(subject, NO_PEER, entry.records[NO_PEER]):
            return False
        return entry.decision().stamp > entry.decision(without=(NO_PEER,)).stamp

    def _needs_copy(self, subject: InstanceKey, best: tuple[str, Record]) -> bool:
        return not self._is_covered(subject, best[0]) or is_asked(self._me, *best)

    def _delay(self, subject: InstanceKey, owner: str, record: Record, now: float) -> float:
        if not self._is_holder(owner):
            return self._succession.delay(subject, now)
        if is_former_owner(self._me, record):
            return 0.0
        # Each handover has another ranking, so that later rounds reach other peers.
        return _HEAD_START + self._succession.delay((*subject, str(record.held_since)), now)

    def _is_spare(self, subject: InstanceKey, best: tuple[str, Record]) -> bool:
        """Whether this peer has a copy that another holder makes unnecessary."""
        mine = self._own.get(subject)
        if mine is None or not mine.permanent or best[0] == self._me:
            return False
        is_promised = mine.stamp == best[1].stamp and self._own.provenance[subject].repeated > 0
        return self._is_holder(best[0]) and not is_promised

    def _plan(self, subject: InstanceKey, best: tuple[str, Record] | None, now: float) -> None:
        if best is None or not self._needs_copy(subject, best):
            self._vacant.discard(subject)
        elif subject not in self._vacant:
            self._vacant.set(subject, now + _FIRST + self._delay(subject, *best, now))
        if best is None or not self._is_spare(subject, best):
            self._spare.discard(subject)
        elif subject not in self._spare:
            self._spare.set(subject, now + _SPARE_FOR)
        before = self._kept.pop(subject, None)
        if best is not None and best[0] == self._me:
            self._kept[subject] = best[1].stamp
        else:
            self.trials.forget(subject)
        if before != self._kept.get(subject) and self._changed is not None:
            self._news[subject] = None
            self._changed()

    def _take_over(
        self, subject: InstanceKey, entry: Entry, best: tuple[str, Record], now: float
    ) -> None:
        (owner, theirs), mine = best, self._own.get(subject)
        if not self._needs_copy(subject, best):
            return
        # An unread record may be the holder's copy, or a removal.
        if not self._has_read_all(now):
            self._vacant.set(subject, now + _SOON + self._delay(subject, *best, now))
            return
        # `instance_changed` cancels this retry if the copy succeeds.
        self._vacant.set(subject, now + _FULL_FOR)
        if mine is not None and not mine.permanent:
            return  # another service has the id here
        record = with_override(theirs, entry.decision())
        with suppress(RecordTooLarge):  # else the report's writer keeps it
            record = with_report(record, entry.report(theirs.place, theirs) or theirs.report)
        # The oldest copy wins, so the successor of a live holder must seem to be earlier.
        replaces_holder = self._is_holder(owner) and is_asked(self._me, owner, theirs)
        since = theirs.held_since - 1 if replaces_holder else self._mesh.clock.time(now)
        record = on_trial(held_from(with_owner(record, owner, self._me), since), owner, theirs)
        try:
            self._own.check_capacity(subject)
            self._own.publish(subject, record, now)
        except Unavailable, RecordTooLarge:
            self._own.unpublished += 1
            return
        self.taken_over += 1
        if not self._mesh.joined:
            # Only the disk says that it exists.
            self._own.provenance.set(subject, resumed=record.stamp)

    def _withdraw(
        self, subject: InstanceKey, entry: Entry, best: tuple[str, Record], now: float
    ) -> None:
        if not self._is_spare(subject, best):
            return
        if best[1].override_stamp < entry.records[self._me].override_stamp:
            self._spare.set(subject, now + _SPARE_FOR)  # the holder has not adopted it yet
        else:
            self._own.withdraw(subject, now)

    # Lookups show this copy as soon as the holder is gone.
    def _take_results(
        self, subject: InstanceKey, entry: Entry, mine: Record, theirs: Record, now: float
    ) -> None:
        if not (mine.permanent and mine.stamp == theirs.stamp and theirs.checks):
            return
        is_same = (mine.report, mine.checks) == (theirs.report, theirs.checks)
        if not is_same and entry.report(theirs.place, theirs) == theirs.report:
            with suppress(RecordTooLarge):
                record = replace(mine, tail=write_tail(mine.tail, checks=theirs.checks))
                record = with_report(record, theirs.report)
                if record != mine:  # outputs may have been shortened
                    self._own.amend(subject, record, now)

    def drop_old(self, now: float) -> None:
        """Drop the copies from an old disk that the mesh does not have."""
        while self._old:
            self._drop_old(*self._old.popitem(), now)

    def _drop_old(self, subject: InstanceKey, stamp: int, now: float) -> None:
        entry = self._view.entry(subject)
        records = {} if entry is None else entry.records
        if any(
            name not in (self._me, NO_PEER) and each.permanent for name, each in records.items()
        ):
            return
        self._view.drop_orphan(subject, now)
        mine = records.get(self._me)
        if mine is not None and mine.stamp <= stamp and not self._own.provenance[subject].repeated:
            self._own.withdraw(subject, now)
            self._notify(Outdated(*subject), now)

    def _has_read_all(self, now: float) -> bool:
        is_alone = self._began is not None and now >= self._began + WAIT_FOR_MESH
        return (self._mesh.joined or is_alone) and not self._view.backlog


_ANY_PEER = ANY_PEER.encode()
