"""Leases: those of this peer's own instances, and heartbeats that it forwards to other owners.

As in Eureka and in Consul's TTL checks, a service renews its lease with heartbeats.
Unlike in Eureka, a heartbeat goes only to the owner, and is not replicated to all peers.

A lease ends when its time has passed since the last heartbeat.
Only time in which this process runs counts: while the process is stopped, heartbeats queue up in
its sockets.
A peer with leases asks for a tick every second, so a tick that is more than a second late shows
that the process was stopped.
Then all leases are extended by the length of the stop, and by one second in which the process
reads the queued heartbeats. These are dated at the start of the stop, so that they do not outrank
the heartbeats that another owner has received since.

A heartbeat for another owner's instance is answered immediately and forwarded to the owner.
An owner that has just received a batch of heartbeats defers an expiry until the next one is due.
This peer takes the instance over only if the owner is not here, or has not acknowledged for a
third of the lease.
So an instance keeps its owner, whichever peers its heartbeats reach.

Until this peer has joined, the owner that it knows may be a former one. So it sends each heartbeat
to the members that it has met, and once more to the owner when it has joined.

A lease does not outlive its health checks, whose definitions only one peer has.
No other peer takes it over, and after a restart without them only a registration renews it.
Other peers refuse its heartbeats too, if the record says so or the owner has no disk.
An edit at another peer moves the lease. Its record names the first peer in `lives_with`, ends with
that peer's record, and passes each heartbeat on to it.

Example: docs/explanation/rules-by-example.md#a-heartbeat
"""

from hashlib import blake2b
from itertools import islice
from math import inf

from gossamer.gossip import MARK_SIZE, BoundedMap, Member, RenewalsHeard
from gossamer.peers.state.records import (
    Deadlines,
    InstanceKey,
    MemberFromDisk,
    Record,
    Replication,
    member_has_disk,
    read_tail,
)
from gossamer.peers.state.registry.view import RegistryView

_TICK_EVERY = 1.0
_STALL = 1.0
_CATCH_UP = 1.0


def mark_of(subject: InstanceKey) -> bytes:
    """Return the short name of a lease, by which peers forward heartbeats."""
    return blake2b("\n".join(subject).encode(), digest_size=MARK_SIZE).digest()


class Leases:
    """The end of each lease."""

    def __init__(self) -> None:
        # These times exclude the stops, so that a stop moves all leases at no cost.
        self._ends: Deadlines[InstanceKey] = Deadlines()
        self._renewed: dict[InstanceKey, int] = {}
        self._marks: dict[bytes, InstanceKey] = {}
        self._stopped = 0.0
        self._seen = self._stalled_at = self._caught_up_at = -inf
        self._deferred: set[InstanceKey] = set()
        self.forwarded_at = -inf
        """When another peer last forwarded heartbeats to this one."""
        self.stalls = 0

    def __len__(self) -> int:
        return len(self._ends)

    def __contains__(self, subject: InstanceKey) -> bool:
        return subject in self._ends

    @property
    def deadline(self) -> float:
        """The latest time at which `advance` must be called next."""
        if not self._ends:
            return inf
        return min(self._ends.next + self._stopped, self._seen + _TICK_EVERY)

    def advance(self, now: float) -> None:
        """Note that the process runs. At every input, the caller calls this first."""
        if self._ends and now - self._seen > _TICK_EVERY + _STALL:
            self._stopped += now - self._seen - _TICK_EVERY + _CATCH_UP
            self._stalled_at, self._caught_up_at = self._seen, now + _CATCH_UP
            self.stalls += 1
        self._seen = max(self._seen, now)

    def queued_ms(self, now: float) -> int:
        """Return for how long a heartbeat that is read now may have waited in a socket."""
        return round((now - self._stalled_at) * 1000) if now < self._caught_up_at else 0

    def renew(self, subject: InstanceKey, ttl_ms: int, now: float, time_ms: int = 0) -> None:
        """Begin a lease, or renew it; `time_ms` is the mesh's time of the heartbeat."""
        if subject not in self._renewed:
            self._marks[mark_of(subject)] = subject
        self._ends.set(subject, now - self._stopped + ttl_ms / 1000)
        self._renewed[subject] = time_ms
        self._deferred.discard(subject)

    def defer(self, subject: InstanceKey, ttl_ms: int, now: float) -> bool:
        """Extend an expired lease once, if a heartbeat may be waiting in another peer's batch."""
        delay = _gathering(ttl_ms / 1000)
        if subject in self._deferred or now > self.forwarded_at + delay:
            return False
        self._deferred.add(subject)
        self._ends.set(subject, now - self._stopped + delay)
        return True

    def renewed_ms(self, subject: InstanceKey) -> int:
        """Return the mesh's time of the last heartbeat, or 0."""
        return self._renewed.get(subject, 0)

    def follow_step(self, step_ms: int) -> None:
        """Move the times of the last heartbeats with a step of the mesh's time."""
        for subject, time_ms in self._renewed.items():
            if time_ms:
                self._renewed[subject] = max(time_ms + step_ms, 1)

    def remaining(self, subject: InstanceKey, now: float) -> float | None:
        """Return the seconds until a lease ends; None if there is none."""
        end = self._ends.get(subject)
        return None if end is None else end + self._stopped - now

    def marked(self, mark: bytes) -> InstanceKey | None:
        """Return the subject of the lease that other peers name by this mark."""
        return self._marks.get(mark)

    def end(self, subject: InstanceKey) -> None:
        """Remove the lease of a subject, if it has one."""
        self._ends.discard(subject)
        self._deferred.discard(subject)
        if self._renewed.pop(subject, None) is not None:
            self._marks.pop(mark_of(subject), None)

    def pop_ended(self, now: float) -> list[InstanceKey]:
        """Return the subjects of the leases that have ended; `end` forgets each."""
        ended = []
        # This is the same sum as in `deadline`. A comparison with `now - stopped` could round to
        # just below the end, so that a tick at `deadline` would end nothing.
        while self._ends.next + self._stopped <= now:
            ended += self._ends.pop_due(self._ends.next)
        return ended


# Heartbeats for the same owner are gathered into one update, for this share of the lease but at
# most this many seconds. With 200 leases that each beat every ten seconds, three peers then send
# less than twice their idle traffic.
_GATHER_SHARE = 0.1
_GATHER_MOST = 1.0
# In seconds. A check that is later than this shows that the process was stopped.
_LATE = 1.0
# How many members receive a heartbeat whose owner is in doubt; a limit for large meshes.
_FAN_OUT = 16


def _gathering(ttl: float) -> float:
    return min(ttl * _GATHER_SHARE, _GATHER_MOST)


def pass_on(mesh: Replication, subject: InstanceKey, to: str, ttl: float, now: float) -> None:
    """Send a heartbeat to another peer that has the lease too."""
    mesh.renew(to, mark_of(subject), _gathering(ttl), now)


def _has_lost_checks(record: Record, owner: Member) -> bool:
    # A lease has `renewed_ms` after its owner's restart, which only a disk's checks survive.
    if not (record.renewed_ms and record.checks):
        return False
    return member_has_disk(owner) is False or read_tail(record.tail).checks_lost_at == owner.born


class ForwardedHeartbeats:
    """The heartbeats that this peer has forwarded, until their owners acknowledge them."""

    def __init__(self, mesh: Replication, view: RegistryView, limit: int) -> None:
        """`limit` is the highest number of heartbeats that wait until this peer has joined."""
        self._mesh = mesh
        self._view = view
        self._due: Deadlines[InstanceKey] = Deadlines()
        # The owner, and the time of the last heartbeat.
        self._forwarded: dict[InstanceKey, tuple[str, float]] = {}
        self._marks: dict[bytes, InstanceKey] = {}
        # The time of the last heartbeat of each instance, before this peer joined.
        self._early = BoundedMap[InstanceKey, float](limit)
        self.forwarded = 0

    def __len__(self) -> int:
        """Return how many instances have heartbeats without an acknowledgement."""
        return len(self._due)

    @property
    def deadline(self) -> float:
        """The time at which `unanswered` must be called next."""
        return self._due.next

    def can_renew(self, subject: InstanceKey, owner: str) -> bool:
        """Whether an owner is here, and is not known to have lost the checks of a lease."""
        if not self._view.is_here(owner):
            return False
        entry, member = self._view.entry(subject), self._mesh.members.get(owner)
        record = None if entry is None else entry.records.get(owner)
        return record is None or member is None or not _has_lost_checks(record, member)

    def forward(self, subject: InstanceKey, owner: str, ttl: float, now: float) -> bool:
        """Forward a heartbeat to the owner; return False if it cannot renew the lease."""
        if not self.can_renew(subject, owner):
            return False
        mark = mark_of(subject)
        self._mesh.renew(owner, mark, _gathering(ttl), now)
        self.forwarded += 1
        self._forwarded[subject] = owner, now
        if subject not in self._due:
            self._due.set(subject, now + ttl / 3)
            self._marks[mark] = subject
        return True

    def broadcast(self, subject: InstanceKey, now: float) -> None:
        """Send a heartbeat to the members that this peer has met, and keep it for `replay`."""
        shown = self._view.find(subject)
        if shown is None or shown.ttl is None:
            return
        self._early.keep(subject, now)
        mark, members = mark_of(subject), self._mesh.members.values()
        met = (
            each for each in members if each.status.living and not isinstance(each, MemberFromDisk)
        )
        for member in islice(met, _FAN_OUT):
            self._mesh.renew(member.name, mark, _gathering(shown.ttl), now)

    def replay(self, now: float) -> None:
        """Forward the heartbeats from before this peer joined."""
        while self._early:
            self.resend(*self._early.popitem(), now)

    def resend(self, subject: InstanceKey, received_at: float, now: float) -> None:
        """Forward an earlier heartbeat to the current owner, unless its lease is over."""
        shown = self._view.find(subject)
        if shown is None or shown.owner == self._mesh.name:
            return
        if shown.ttl is not None and now < received_at + shown.ttl:
            self._mesh.renew(shown.owner, mark_of(subject), 0.0, now)

    def acknowledge(self, event: RenewalsHeard) -> None:
        """Handle an owner's acknowledgement of renewed leases."""
        for mark in event.marks:
            subject = self._marks.get(mark)
            if subject is not None and self._forwarded[subject][0] == event.owner:
                self._forget(subject, mark)

    def owner_left(self, owner: str, now: float) -> None:
        """Stop waiting for an owner's acknowledgements: what is left of a lease may be short."""
        for subject, (name, _) in self._forwarded.items():
            if name == owner:
                self._due.set(subject, now)

    def unanswered(self, now: float) -> list[tuple[InstanceKey, str, float]]:
        """Return the instances whose owners do not answer, each with owner and last heartbeat."""
        # A process that was stopped has not read the acknowledgements yet, nor any ended leases.
        is_late = now - self._due.next > _LATE
        due = [(subject, *self._forwarded[subject]) for subject in self._due.pop_due(now)]
        for subject, _, _ in due:
            self._forget(subject, mark_of(subject))
        return [] if is_late else due

    def _forget(self, subject: InstanceKey, mark: bytes) -> None:
        self._due.discard(subject)
        del self._forwarded[subject], self._marks[mark]
