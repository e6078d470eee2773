"""Returning owners: after a partition, their instances stay hidden until their changes are here.

The update that a member lives is faster than the parts. Lookups would show its instances as they
were before the partition, including those that have ended since.
That update has the version of the member's part. While any member's part is behind its version,
the instances that lookups did not show stay hidden: another peer's part may have their removal.
Without changes in the partition, nothing waits.
"""

from math import inf

from gossamer.peers.state.records import InstanceKey, Replication

from ._record_reader import Backlog

# In seconds. A part may never arrive, and then its former state is better than none.
_PATIENCE = 10.0


class ReturningOwners:
    """The hidden instances of owners that have returned; `unread` has owners with a backlog."""

    def __init__(self, mesh: Replication, unread: Backlog) -> None:
        self._mesh = mesh
        self._unread = unread
        self.hidden: dict[str, set[InstanceKey]] = {}
        """By owner; read only."""
        self.deadline = inf
        """The time at which `release` must be called, even without a change."""
        # Members whose parts were behind, each with the time until which this peer waits for it.
        self._awaited: dict[str, float] = {}

    def note(self, name: str, now: float) -> None:
        """Handle an update about a member."""
        if self._is_behind(name):
            self._awaited.setdefault(name, now + _PATIENCE)

    def hide(self, owner: str, subjects: set[InstanceKey], now: float) -> None:
        """Keep instances of an owner hidden, at least until the next `release`."""
        if subjects:
            self.hidden[owner] = subjects
            self.deadline = min(self.deadline, now + _PATIENCE)

    def release(self, now: float) -> list[str]:
        """Return the owners whose instances lookups may show from now on."""
        while self._awaited:
            name, until = next(iter(self._awaited.items()))
            if now < until and self._is_behind(name):
                break
            del self._awaited[name]
        if not self.hidden or (self._awaited and now < self.deadline):
            return []
        owners, self.hidden, self.deadline = list(self.hidden), {}, inf
        return owners

    def _is_behind(self, name: str) -> bool:
        member, part = self._mesh.members.get(name), self._mesh.parts.get(name)
        if member is None or not member.status.living or not member.about.written:
            return False
        if part is None or name in self._unread:
            return True
        return (part.epoch, part.version) < (member.epoch, member.about.written)
