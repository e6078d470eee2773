"""Passes the events of a run to all its measurements."""

from collections.abc import Collection, Mapping, Sequence

from gossamer.gossip import (
    Event,
    MemberFailed,
    MemberForgotten,
    MemberJoined,
    MemberLeft,
    MemberReturned,
    MemberSuspected,
    PartChanged,
    Status,
)
from gossamer.peers.state.registry import Registry
from gossamer.simulations import Mesh, SimulatedPeer

from ._detection import AccusationCounter, CrashTracker
from ._lookup_accuracy import AnswerChecks
from ._propagation import HealingTimer, Propagation
from ._truth import DEAD, UNKNOWN, GroundTruth, MemberViews, Reachability


class Measures:
    """All measurements of one run; receives the events of all peers, and changes of the mesh."""

    def __init__(
        self,
        mesh: Mesh,
        peers: Sequence[SimulatedPeer],
        number: dict[str, int],
        registries: Sequence[Registry | None],
        present: Sequence[bool],
        active: Sequence[bool],
        touched: Sequence[bool],
        reach: Reachability,
        truth: GroundTruth,
        callers: Mapping[str, Collection[int]],
    ) -> None:
        self._peers = peers
        self._number = number
        self._present = present
        self._reach = reach
        self._clock = mesh.clock
        self.views = MemberViews(len(present))
        self.changes = Propagation(reach, present)
        self.joins = Propagation(reach, present)
        self.crashes = CrashTracker(reach, present)
        self.accusations = AccusationCounter(reach, present, touched)
        self.heals = HealingTimer(mesh, peers, present, reach.meshes)
        self.returns = HealingTimer(mesh, peers, present, reach.meshes)
        """As `heals`, from the latest start of a peer."""
        self.starts = 0
        self.answers = AnswerChecks(truth, reach, registries, active, number, self._clock, callers)

    def add_events(self, observer: int, events: Sequence[Event]) -> None:
        """Add events that a peer's core has just emitted."""
        for event in events:
            kind = type(event)
            if kind is MemberSuspected:
                subject = self._update_view(observer, event)
                assert isinstance(event, MemberSuspected)
                self.accusations.suspected(observer, subject, self._accuser(event.by, observer))
            elif kind is MemberFailed:
                subject = self._update_view(observer, event)
                assert isinstance(event, MemberFailed)
                self.accusations.failed(observer, subject, self._accuser(event.by, observer))
                self.crashes.failed(observer, subject, self._clock.now)
            elif kind is MemberReturned or kind is MemberJoined:
                subject = self._update_view(observer, event)
                self._on_alive(observer, subject, event)
            elif kind is PartChanged:
                assert isinstance(event, PartChanged)
                self._part_changed(observer, event.owner)
            elif kind is MemberLeft:
                self._update_view(observer, event)
            elif isinstance(event, MemberForgotten):
                self.views.set_status(observer, self._number[event.name], UNKNOWN)

    def add_running_peer(self, observer: int) -> None:
        """Add a peer that runs already when the measurement begins."""
        self.views.started(observer)
        for name, member in self._peers[observer].gossip.members.items():
            self.views.set_status(observer, self._number[name], int(member.status) + 1)

    def all_join(self) -> None:
        """Treat all running peers as new members that start at this moment."""
        for peer, present in enumerate(self._present):
            if present:
                self.joins.made(peer, self._peers[peer].gossip.epoch, 0, self._clock.now)

    def started(self, peer: int) -> None:
        """Add a process that has just started."""
        self.starts += 1
        if self._reach.whole:
            self.returns.healed()
        self.crashes.returned(peer)
        self.views.started(peer)
        self.joins.made(peer, self._peers[peer].gossip.epoch, 0, self._clock.now)
        self.answers.peer_changed(peer)

    def stopped(self, peer: int, *, crashed: bool) -> None:
        """Remove a process that has crashed, or that begins to leave."""
        if crashed:
            knew = [
                observer
                for observer, present in enumerate(self._present)
                if present and self.views.status(observer, peer) == DEAD
            ]
            self.crashes.crashed(peer, self._clock.now, knew)
        self.crashes.stopped(peer)
        self.views.stopped(peer)
        self.changes.stopped(peer)
        self.joins.stopped(peer)
        self.answers.peer_changed(peer)

    def reach_changed(self) -> None:
        """Update all measurements after reachability, or the set of paused peers, has changed."""
        if not self._reach.whole:
            self.returns.parted()
        self.changes.reach_changed()
        self.joins.reach_changed()
        self.answers.reach_changed()

    def _update_view(self, observer: int, event: Event) -> int:
        member = event.member  # type: ignore[union-attr]
        subject = self._number[member.name]
        self.views.set_status(observer, subject, member.status + 1)
        return subject

    def _accuser(self, name: str, observer: int) -> int:
        # Updates from an exchange do not name an accuser.
        return self._number.get(name, observer)

    def _on_alive(self, observer: int, subject: int, event: Event) -> None:
        member = event.member  # type: ignore[union-attr]
        if member.status is Status.ALIVE:
            self.joins.seen(observer, subject, member.epoch, 0, self._clock.now)

    def _part_changed(self, observer: int, owner: str) -> None:
        peer = self._peers[observer]
        part = peer.gossip.parts.get(owner)
        if part is None:
            # It was removed at the same instant.
            return
        subject = self._number[owner]
        if subject == observer:
            self.changes.made(observer, part.epoch, part.version, self._clock.now)
        else:
            seen = (observer, subject, part.epoch, part.version)
            peer.when_done(lambda: self.changes.seen(*seen, self._clock.now))
