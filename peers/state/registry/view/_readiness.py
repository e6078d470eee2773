"""Decides whether this peer is ready: whether lookups and keys show the records that it has.

The core has joined when the records have arrived, but the view reads large parts in slices.

- The peer has joined when the view has read all that had arrived by then. Until then, answers have
  the reason `not-joined`. Later records do not delay it, so that a peer can join a busy mesh.
  The keys of an earlier life with this peer's name count too; the store restores them in slices.
  So does the second pass over the instances that a drain or a maintenance among them needs.
- Before that, it is ready if it shows the records from its disk, and stays so while it reads those
  of the mesh.
- A later backlog does not end readiness. Answers have the reason `catching-up` if the backlog
  follows a partition, or lasts. An ordinary burst is read in milliseconds and gives no reason,
  because each change of the reasons wakes every watcher.

Other threads read answers at any time. So a reason begins before the registry commits its changes,
and ends only after that.
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from math import inf

from gossamer.gossip import Member, Reason
from gossamer.peers.model import Effect, has_effect, with_effect
from gossamer.peers.state.records import Replication

from ._view import RegistryView

# In seconds: how long after a partition its records may arrive, and how long a backlog may last.
_AFTER_PARTITION = 10.0
_LATE = 1.0

_NOT_JOINED = Reason(
    "not-joined", "this peer has not joined the mesh yet: it is still loading the registry"
)
_CATCHING_UP = Reason(
    "catching-up",
    "this peer is still applying a backlog of changes, and serves the state before them",
)


class _Phase(Enum):
    """The steps of a join, in order. A peer returns to the first if its core is no longer joined.

    The records from the disk are no phase: a peer may show them in any of these.
    """

    JOINING = auto()
    """The core has neither received the records of a mesh, nor begun one."""
    LOADING = auto()
    """The core has joined, and the view reads what had arrived by then."""
    SECOND_PASS = auto()
    """The view reads again the instances that those records affect; no third pass is awaited."""
    JOINED = auto()
    """Answers show all of that."""


class Readiness:
    """Follows the core and the view's backlog; `changed` is called when the result differs."""

    def __init__(
        self,
        mesh: Replication,
        view: RegistryView,
        changed: Callable[[], object],
        is_restoring_keys: Callable[[], bool],
    ) -> None:
        self._mesh = mesh
        self._view = view
        self._backlog = view.backlog
        self._changed = changed
        self._is_restoring_keys = is_restoring_keys
        self._phase = _Phase.JOINED if mesh.joined else _Phase.JOINING
        self.from_disk = False
        """Whether it shows the records from its disk."""
        self.reasons: tuple[Reason, ...] = ()
        """What it adds to the reasons of the core."""
        self.deadline = inf
        """The time at which `finish` must be called, even without a change."""
        self.before_ready: Callable[[float], object] = lambda _now: None
        """Called when the records of the disk or of the join are read, before readers learn it."""
        # While it loads: the phase ends when the backlog has nothing from this time or before.
        self._arrived_at = inf
        # When the latest second pass began.
        self._second_pass_at = -inf
        self._has_disk = False
        self._is_behind = False
        self._apart = set[str]()
        self._apart_until = -inf
        self._alone_until = -inf

    @property
    def joined(self) -> bool:
        """Whether it shows what it received when it joined, or has begun a mesh."""
        return self._phase is _Phase.JOINED

    @property
    def is_ready(self) -> bool:
        """Whether answers show the registry of the mesh, from peers or from disk."""
        return self.joined or self.from_disk

    @property
    def is_loading(self) -> bool:
        """Whether the core has joined, and the view still reads what it has received."""
        return self._phase in (_Phase.LOADING, _Phase.SECOND_PASS)

    @property
    def has_backlog(self) -> bool:
        """Whether records have arrived that lookups or keys do not show yet."""
        return self._backlog.oldest < inf or self._is_restoring_keys()

    @property
    def is_loading_after_alone(self) -> bool:
        """Whether the view still reads what had arrived when the reason `alone` ended."""
        return self._backlog.oldest <= self._alone_until

    def reconnected(self, now: float) -> None:
        """Note that a partition has ended."""
        self._apart_until = now + _AFTER_PARTITION

    def is_current(self, now: float) -> bool:
        """Whether the changes that arrive now are new, and not from before a partition or start."""
        return self.joined and now >= self._apart_until

    def returned(self, member: Member, now: float) -> None:
        """Note that a member answers again; a restart is no partition."""
        owner = self._view.owner(member.name)
        if owner is None or owner.read_epoch == member.epoch:
            self.reconnected(now)

    def await_store(self, now: float) -> None:
        """Note records of an earlier life, which the store gets later in this turn."""
        if not self.joined:
            self.deadline = now

    def await_second_pass(self, now: float) -> None:
        """Note that a record has changed what lookups show of instances that were read before."""
        self._second_pass_at = now

    def follow_core(self, reasons: Sequence[Reason], now: float) -> None:
        """Read whether the core has joined; `reasons` are all others that answers have."""
        before = self._apart
        self._apart = {reason.code for reason in with_effect(reasons, Effect.DISCONNECTED)}
        if not before <= self._apart:
            self.reconnected(now)
        if "alone" in before - self._apart:
            self._alone_until = now
        self._has_disk = has_effect(reasons, Effect.FROM_DISK)
        if not self._mesh.joined:
            self._phase = _Phase.JOINING
        elif self._phase is _Phase.JOINING:
            self._phase = _Phase.LOADING
            self._arrived_at, self._second_pass_at = now, -inf
            if self._has_disk or self._is_restoring_keys():
                # Later in this turn, records from the disk end; that is a part of joining.
                self.deadline = now
        self.from_disk &= self._has_disk or self.is_loading
        self._update_reasons()

    def before_commit(self, now: float) -> bool:
        """Look at the backlog before a commit; return whether `reasons` have changed."""
        since = self._backlog.since
        if since == inf or self._is_behind:
            return False
        reads_disk = self._has_disk and not self.joined
        self._is_behind = reads_disk or now < self._apart_until or now - since >= _LATE
        return self._update_reasons()

    def after_commit(self, now: float) -> bool:
        """Look at the backlog after a commit; return whether `reasons` have changed."""
        if self.joined and not self._is_behind:
            return False  # the usual case
        if self._backlog.since == inf:
            self._is_behind = False
            # This peer's part is read first, so wait for that of another peer.
            if self._has_disk and not self.from_disk and self._view.has_others:
                self.before_ready(now)
                self.from_disk = True
        if self._phase is _Phase.LOADING and self._has_read_arrivals():
            self._phase = _Phase.SECOND_PASS
            self._arrived_at = max(self._arrived_at, self._second_pass_at)
        if self._phase is _Phase.SECOND_PASS and self._has_read_arrivals():
            self.before_ready(now)
            self._phase = _Phase.JOINED
            self.from_disk &= self._has_disk
        return self._update_reasons()

    def _has_read_arrivals(self) -> bool:
        return self._arrived_at < self._backlog.oldest and self.deadline == inf

    def tick(self, now: float) -> None:
        """Note that the turn in which the core joined is over, unless keys still wait."""
        if not self._is_restoring_keys():
            self.deadline = inf

    def _update_reasons(self) -> bool:
        before = self.reasons
        self.reasons = (_NOT_JOINED,) if self.is_loading else ()
        if self._is_behind:
            self.reasons += (_CATCHING_UP,)
        if self.reasons == before:
            return False
        self._changed()
        return True
