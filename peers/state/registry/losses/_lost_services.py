"""Lost services: those whose last instance ended although nobody asked for that.

A peer keeps the latest `Ending` of each service. It is lost while it has no instance and that
ending is a loss: until it returns, an operator accepts the loss, or `REPORT_FOR` has passed.

A peer that was cut off or down sees endings late, or infers wrong ones. So peers exchange endings
(_loss_reports.py), and the one with the highest `rank` wins everywhere. Its `order` is the latest
time at which the instance is known to have existed:

- For a removal that this peer saw promptly, that is the present time.
- Otherwise it is the instance's last update, since the instance may have been deregistered at any
  time after that, unseen. But it follows the removals that this peer has seen before.

A deregistration is a loss too if it ends the last instance shortly after another one ended unasked,
with none started since. So the order of these two ends does not decide. If that other's owner was
only silent, it may have deregistered behind a partition, so its return takes the loss back.

An acceptance is a record `[FORM, timestamp]`, so that it reaches all peers. Its key has the
service's `accepted_name`, or an empty name for all services.
"""

from collections.abc import Callable, Iterator
from math import inf
from typing import NamedTuple

from gossamer.gossip import BoundedMap, Member, Status, encode
from gossamer.peers.model import MOMENT_MOST, Effect, LostService, has_effect, one_name
from gossamer.peers.state.records import (
    FORM,
    LOST_SERVICES,
    Replication,
    raising_unavailable,
    read_items,
    read_whole,
)
from gossamer.peers.state.registry.lookups import Shown, unpacked

from ._self_preservation import accepted_name

REPORT_FOR = 86_400.0
MAX_LOST = 4096
_MAX_ACCEPTANCES = 64
# In seconds. Peers notice one loss at different times, and an acceptance itself removes instances.
_SLACK = 10.0
# In seconds. Another peer's ending may arrive this long before the end of its instance.
_AHEAD = 30.0
# In seconds. A member that is cut off is declared dead within this time.
_DETECTION = 60.0

# In seconds. A failure this long before the last deregistration still makes the service lost.
_CLOSE_ENDS = 60.0
# In milliseconds. Such a loss outranks the deregistration as other peers timed it; they may have
# missed the failure.
_SPREAD_MS = 2000

_DECISIONS = ("deregistered", "accepted")
# A cause that a peer has stated beats one that is inferred from a silent or absent owner.
_CERTAINTY = {"deregistered": 1, "accepted": 1, "failed": 2}


class Ending(NamedTuple):
    """The end of an instance of a service; times are in milliseconds."""

    service: str
    since: int
    why: str
    member: str
    order: int

    @property
    def is_loss(self) -> bool:
        """Whether nobody asked for it."""
        return self.why not in _DECISIONS

    @property
    def verdict(self) -> tuple[str, int, int]:
        """What the views that several peers have of one end have in common."""
        return self.service, self.order, _CERTAINTY.get(self.why, 0)

    @property
    def rank(self) -> tuple[tuple[str, int, int], int, str, str]:
        """The total order of the endings of one service."""
        return self.verdict, self.since, self.why, self.member


class KnownEnding(NamedTuple):
    """An ending, and how this peer knows it."""

    ending: Ending
    adopted_at: float = -inf
    """When it came from another peer."""
    corrected_at: float = -inf
    """When this decision last refuted a loss."""


class _Failure(NamedTuple):
    """An unasked end, which a deregistration of the last instance may follow."""

    ending: Ending
    silent_epoch: int | None
    """The epoch of its owner, if that was declared dead without evidence."""
    is_verdict: bool = False
    """Whether it has turned that deregistration into a loss."""


class LostServices:
    """Follows the endings of services, and reads the records of acceptances."""

    def __init__(self, mesh: Replication, is_listed: Callable[[str], bool]) -> None:
        self._mesh = mesh
        self._is_listed = is_listed
        # Two tables, so that frequent deregistrations do not evict losses.
        self._losses = BoundedMap[str, KnownEnding](MAX_LOST)
        self._decisions = BoundedMap[str, KnownEnding](MAX_LOST)
        # By service: the last failure, unless an instance has started since.
        self._failures = BoundedMap[str, _Failure](MAX_LOST)
        self._accepted_at = BoundedMap[str, int](MAX_LOST)
        self._published: dict[str, None] = {}
        # These may have been deregistered while this peer was down.
        self._only_on_disk: set[str] = set()
        self.on_accepted: Callable[[str], None] = lambda _: None
        """Called with a service without instances, whose loss an operator has accepted by name."""
        self.changed_at = inf
        """When `to_report` first changed since its last call."""
        self.reconnected_at = -inf
        """When this peer last joined or returned from a partition, in milliseconds."""

    def current(self, now: float) -> tuple[LostService, ...]:
        """Return the lost services, by name."""
        losses = sorted(self._current(now))
        return tuple(
            LostService(loss.service, loss.since / 1000, loss.why, loss.member) for loss in losses
        )

    def deregistered_unseen(self, now: float) -> tuple[str, ...]:
        """Return the deregistered services that a member behind a partition may report as lost."""
        members = self._mesh.members.values() if self._decisions else ()
        silent_since = [member.since for member in members if _is_silent(member)]
        if not silent_since:
            return ()
        cut_at = min(silent_since) - _DETECTION
        oldest = self._mesh.clock.time(now) - min(now - cut_at, REPORT_FOR) * 1000
        return tuple(
            service
            for service, known in sorted(self._decisions.items())
            if known.ending.since > oldest and not self._is_listed(service)
        )

    def to_report(self, now: float, corrected_after: float) -> list[Ending]:
        """Return the losses, and the decisions that have refuted a loss after a time."""
        self.changed_at = inf
        decisions = self._decisions.values()
        corrections = [known.ending for known in decisions if known.corrected_at > corrected_after]
        return [*self._current(now), *corrections]

    def _current(self, now: float) -> Iterator[Ending]:
        oldest = self._mesh.clock.time(now) - REPORT_FOR * 1000
        for service, known in self._losses.items():
            if known.ending.since > oldest and not self._is_listed(service):
                yield known.ending

    def listed(self, instance: Shown, now: float, *, is_new: bool) -> None:
        """Note that lookups show an instance."""
        if is_new:
            self._failures.pop(instance.service, None)
            if instance.service in self._losses:
                self._note_change(now)
        if instance.verified:
            self._only_on_disk.discard(instance.service)
        elif is_new and has_effect(self._mesh.reasons, Effect.FROM_DISK):
            self._only_on_disk.add(instance.service)

    def ended(self, shown: Shown, why: str, now: float, *, is_current: bool) -> None:
        """Note the end of an instance; `is_current` unless this peer is catching up."""
        service, time = shown.service, self._mesh.clock.time(now)
        is_stated, is_last = why in _CERTAINTY, not self._is_listed(service)
        is_own = shown.owner == self._mesh.name
        if not (is_stated or shown.verified) and self.is_accepted(service, time - _SLACK * 1000):
            why = "accepted"
            self._report_acceptance(service)
        if why not in _DECISIONS and (is_stated or is_own or is_current):
            self._note_failure(Ending(service, time, why, shown.owner, time))
        if is_last:
            if service in self._losses:
                self._note_change(now)
            is_outdated = service in self._only_on_disk and why != "peer-died"
            self._only_on_disk.discard(service)
            if is_outdated:
                return
        elif not is_stated:
            return
        order = max(round(unpacked(shown).updated_at * 1000), self._next_order(shown, now))
        if is_stated and (is_own or (shown.verified and is_current)):
            order = max(order, time)
        ending = Ending(service, time, why, shown.owner, order)
        if is_last and why == "deregistered":
            ending = self._after_failure(ending)
        self._merge(KnownEnding(ending), now)

    def _note_failure(self, ending: Ending) -> None:
        owner = None if ending.why == "failed" else self._mesh.members.get(ending.member)
        epoch = owner.epoch if owner is not None and _is_silent(owner) else None
        self._failures.keep(ending.service, _Failure(ending, epoch))

    def _after_failure(self, last: Ending) -> Ending:
        """Return the deregistration of the last instance, as a loss if it follows a failure."""
        failure = self._failures.pop(last.service, None)
        if failure is None or last.since - failure.ending.since > _CLOSE_ENDS * 1000:
            return last
        if self.is_accepted(last.service, failure.ending.since):
            return last
        # The failed instance's owner has missed no start since then, unless it was cut off.
        is_own = failure.ending.member == self._mesh.name
        is_witness = is_own and failure.ending.since >= self.reconnected_at
        order = max(last.order, last.since if is_witness else 0)
        loss = failure.ending._replace(since=last.since, order=order + _SPREAD_MS)
        self._failures.keep(last.service, _Failure(loss, failure.silent_epoch, is_verdict=True))
        return loss

    def heard_again(self, member: Member, now: float) -> None:
        """Take back the failures that were inferred from the silence of this very process."""
        for service, (ending, epoch, is_verdict) in list(self._failures.items()):
            if (ending.member, epoch) == (member.name, member.epoch):
                del self._failures[service]
                if is_verdict:
                    decided = ending._replace(why="deregistered", order=ending.order + _SPREAD_MS)
                    self._merge(KnownEnding(decided), now)

    def _next_order(self, shown: Shown, now: float) -> int:
        """Return the lowest order of an end that follows the known one."""
        known = self._known(shown.service)
        if known is None:
            return 0
        is_adopted = known.adopted_at > -inf
        if is_adopted and (now < known.adopted_at + _AHEAD or not shown.verified):
            return 0  # it may be this very end, as another peer saw it
        return known.ending.order + (known.ending.why in _CERTAINTY)

    def adopt(self, ending: Ending, now: float) -> None:
        """Note an ending that another peer, or an earlier life of this one, has published."""
        if ending.is_loss and self.is_accepted(ending.service, ending.since):
            ending = self._acceptance(ending)
        self._merge(KnownEnding(ending, adopted_at=now), now)

    def _known(self, service: str) -> KnownEnding | None:
        return self._losses.get(service) or self._decisions.get(service)

    def _merge(self, new: KnownEnding, now: float) -> None:
        service = new.ending.service
        old = self._known(service) or new
        winner, loser = (new, old) if new.ending.rank > old.ending.rank else (old, new)
        if old.ending.verdict == new.ending.verdict:
            winner = winner._replace(adopted_at=min(old.adopted_at, new.adopted_at))
        if not winner.ending.is_loss:
            corrected_at = now if loser.ending.is_loss else old.corrected_at
            winner = winner._replace(corrected_at=corrected_at)
        self._losses.pop(service, None)
        self._decisions.pop(service, None)
        (self._losses if winner.ending.is_loss else self._decisions).keep(service, winner)
        if old.ending.is_loss or new.ending.is_loss:
            self._note_change(now)

    def _note_change(self, now: float) -> None:
        self.changed_at = min(self.changed_at, now)

    # Acceptances

    def accept(self, service: str | None, now: float) -> None:
        """Make all peers stop reporting one lost service, or all; raises `Unavailable`."""
        key = f"{LOST_SERVICES}\n{accepted_name(one_name(service or ''))}"
        value = encode([FORM, self._mesh.clock.time(now)])
        with raising_unavailable():
            self._mesh.publish(key, value, now)
        self.apply(self._mesh.name, key, value, now)
        self._published.pop(key, None)
        self._published[key] = None
        if len(self._published) > _MAX_ACCEPTANCES:
            del self._published[oldest := next(iter(self._published))]
            self._mesh.withdraw(oldest, now)

    def apply(self, _owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `Family.apply`."""
        if value is None:
            return
        (_, timestamp), _ = read_items(value, 2)
        name, time = key.partition("\n")[2], read_whole(timestamp, MOMENT_MOST)
        if time <= self._accepted_at.get(name, 0):
            return
        self._accepted_at.keep(name, time)
        for loss, adopted_at, _ in list(self._losses.values()):
            # Another peer's loss may have followed this acceptance, which a joiner can read last.
            slack = _SLACK if adopted_at == -inf else 0
            if name in ("", accepted_name(loss.service)) and loss.since <= time + slack * 1000:
                self._merge(KnownEnding(self._acceptance(loss)), now)
                self._report_acceptance(loss.service)

    def _report_acceptance(self, service: str) -> None:
        if accepted_name(service) in self._accepted_at and not self._is_listed(service):
            self.on_accepted(service)

    def is_accepted(self, service: str, since: float) -> bool:
        """Whether an operator has accepted a service's loss since a time in milliseconds."""
        return since <= max(self._accepted_at.get(name, 0) for name in ("", accepted_name(service)))

    def _acceptance(self, loss: Ending) -> Ending:
        """Return the ending that replaces an accepted loss, and other peers' views of it."""
        return loss._replace(why="accepted", order=max(loss.order + 1, loss.since))


def _is_silent(member: Member) -> bool:
    return member.status is Status.SUSPECT or (member.status is Status.DEAD and not member.definite)
