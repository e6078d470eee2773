"""Rivals: records of other owners with the id of an own instance.

Lookups show the later registration as long as its owner is here. The earlier one stays as a
standby, and is shown again when the other owner is gone; so a partition loses nothing.
If both records have the same place, one service has moved to another peer, and the standby follows
the later record. Otherwise two services use one id, and the peers of both report that once,
unless _shared_ids.py resolves it.
"""

from typing import NamedTuple

from gossamer.peers.model import format_address
from gossamer.peers.state.records import (
    InstanceKey,
    Record,
)
from gossamer.peers.state.registry.view import RegistryView

from ._own_changes import Contested, Notify, Withdrawn
from ._shared_ids import SharedIds


class Rival(NamedTuple):
    """Another owner that is here, and its record of an instance that this peer owns too."""

    owner: str
    record: Record


class Rivals:
    """Finds the rivals of this peer's records, and reports each new one."""

    def __init__(self, me: str, view: RegistryView, notify: Notify, shared_ids: SharedIds) -> None:
        self.shared_ids = shared_ids
        self._me = me
        self._view = view
        self._notify = notify
        # The reported rival of each instance, and whether lookups show it.
        self._known: dict[InstanceKey, tuple[str, bool]] = {}
        # How often another owner's record replaced one of this peer in lookups.
        self._given_up = 0

    def counts(self) -> dict[str, int]:
        return {"contested": len(self._known), "given_up": self._given_up}

    def above(self, subject: InstanceKey) -> Rival | None:
        """Return the record that lookups show in place of this peer's, if there is one."""
        entry = self._view.entry(subject) if self._view.is_registered(subject, self._me) else None
        mine = None if entry is None else entry.records.get(self._me)
        if entry is None or mine is None or len(entry.records) == 1:
            return None  # the usual case
        best = mine.stamp, self._me
        for name, record in entry.records.items():
            if self._view.is_here(name) and not entry.has_ended(record):
                best = max(best, (record.stamp, name))
        return None if best[1] == self._me else Rival(best[1], entry.records[best[1]])

    def note(self, subject: InstanceKey, mine: Record, now: float) -> None:
        """Report a rival of this peer's record, unless it was reported before."""
        above = self.above(subject)
        rival = above or self._below(subject, mine)
        is_conflict = rival is not None and not self.are_one(mine, rival)
        if is_conflict and self.shared_ids.resolves(subject, mine):
            return
        state = None if rival is None else (rival.owner, above is not None)
        known = self._known.get(subject)
        if state == known:
            return
        if rival is None or state is None:
            del self._known[subject]
            return
        self._known[subject] = state
        if above is not None and above.record.has_same_values(mine):
            return  # a standby, in case the other owner is lost
        if above is not None:
            self._given_up += 1
        if is_conflict:
            where = format_address(rival.record.place)
            contested = Contested(*subject, rival.owner, where, shown=above is None)
            self._notify(contested, now)
        elif above is not None:
            self._notify(Withdrawn(*subject, by=rival.owner, replaced=True), now)

    def are_one(self, mine: Record, rival: Rival) -> bool:
        """Whether a rival's record and this peer's belong to the same service."""
        is_change = rival.owner == mine.lives_with or rival.record.lives_with == self._me
        is_replaced = mine.permanent and rival.record.permanent
        return is_change or is_replaced or rival.record.place == mine.place

    def forget(self, subject: InstanceKey) -> None:
        """Forget the rival of an instance that this peer does not own any more."""
        self._known.pop(subject, None)

    def _below(self, subject: InstanceKey, mine: Record) -> Rival | None:
        """Return the latest earlier record of another service."""
        entry = self._view.entry(subject)
        if entry is None or len(entry.records) == 1:
            return None
        earlier = [
            (record.stamp, name)
            for name, record in entry.records.items()
            if not self.are_one(mine, Rival(name, record))
            and self._view.is_here(name)
            and not entry.has_ended(record)
        ]
        return Rival(max(earlier)[1], entry.records[max(earlier)[1]]) if earlier else None
