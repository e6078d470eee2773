"""After a mass loss: whether this peer may be cut off, and which losses an operator has accepted.

`_self_preservation.py` decides which lost owners keep their instances in lookups;
`PreservedInstances` counts these instances.

Example: docs/explanation/rules-by-example.md#the-end-of-loss
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from math import inf

from gossamer.gossip import (
    EPOCH_LIMIT,
    Event,
    MemberFailed,
    MemberForgotten,
    MemberReturned,
    Reason,
    compose,
    encode,
    is_mass_loss,
    the_command,
)
from gossamer.peers.model import SMALL_SERVICE_LENGTH, BadInput, Preserved, check_name
from gossamer.peers.state.records import (
    ACCEPTANCES,
    FORM,
    RecordRefused,
    Replication,
    SharedClock,
    read_items,
    read_list,
    read_whole,
)
from gossamer.peers.state.registry.view import RegistryView

from ._self_preservation import SelfPreservation, accepted_name

# When many members are lost at about the same time, either their hosts are gone, or a partition
# separates this peer from them. It cannot distinguish the two. Self-preservation shows the
# instances of the lost members for a limited time; afterwards lookups omit them, though the
# services may still run.
#
# So lookups stay degraded until there is a sign that the partition is over:
#
# - this side has a quorum after a return: that of a lost member, of a web server that was lost as a
#   whole, or of a seed. Without a quorum, they may only have been away from this side;
# - a peer with another given name has taken the place of a lost seed,
# - as many new members have joined as were lost, as when hosts are replaced under new names,
# - after some time, the seeds show that they are gone (gossip/join/_lost_members.py),
# - an operator has accepted the loss, or removed the lost members.
#
# The restart or reload of a member that was never lost is no such sign, even if it is a seed,
# unless the suspicion began only because that member was down.
#
# Members that were declared dead on evidence do not count: their hosts reported that they are gone.
# Neither does a job, a peer with a generated name and no instances, that vanishes by itself.
# The threshold is the share of members at which the core reports `loss`
# (gossip/context/_local_health.py), here of all members.
# One lost member is enough if no other one is left.
# Siblings (gossip/join/_siblings.py) count for that share, but never as lost, left or new.
#
# A peer that starts during a partition has lost no member itself. The peer through which it joins
# reports from how many members both may be cut off. It counts the arrival of the newcomer, which
# may itself be one of the signs above.

# In seconds: losses this close together count as one. An isolated peer declares a large mesh dead
# within some minutes.
LOSS_WINDOW = 900.0
# In seconds: a job that is declared dead this close to another member did not vanish by itself.
_AT_ONCE = 10.0

_REASON = Reason(
    "loss",
    compose(
        "this peer may be cut off: it lost many members at the same time, and too few are back; if"
        " they are gone for good, run '",
        the_command("accept-loss"),
        "'",
    ),
)


class SuspectedPartition:
    """Which members were lost together, and whether this peer may be cut off from them."""

    def __init__(
        self,
        living: Iterable[str] = (),
        is_sibling: Callable[[str], bool] = lambda _: False,
        has_quorum: Callable[[], bool] = lambda: True,
    ) -> None:
        """Start with the other living members."""
        self._living = set(living)
        self._is_sibling = is_sibling
        self._has_quorum = has_quorum
        # The time of each loss, in the mesh's time.
        self._lost: dict[str, int] = {}
        self._newcomers: set[str] = set()
        # By host: the members of this side that have ended since the first loss, and may restart.
        self._vacancies = Counter[str]()
        # Set by a return on a side that still lacks a quorum.
        self._ends_with_quorum = False
        # The current period begins with the first death after a quiet time; `_most` is the highest
        # number of living members in it.
        self._began = -inf
        self._most = 0
        self._is_likely = False
        # For each suspect: `_silent_deaths` when its suspicion began.
        self._suspects: dict[str, int] = {}
        self._silent_deaths = 0
        self._last_death_at = -inf
        # Name and time of the last silent death, if that was a job's and has not been counted.
        self._lone_job: tuple[str, int] | None = None

    @property
    def reason(self) -> Reason | None:
        """The reason to add to this peer's answers; None if it is not cut off."""
        return _REASON if self._is_likely else None

    @property
    def lost(self) -> int:
        """The number of members from which this peer may be cut off."""
        return len(self._lost) - len(self._newcomers) if self._is_likely else 0

    @property
    def names(self) -> Collection[str]:
        """The lost members."""
        return self._lost.keys()

    @property
    def remembered(self) -> int:
        """The number of lost members in memory."""
        return len(self._lost)

    @property
    def vacant_hosts(self) -> Collection[str]:
        """The hosts on which a new peer only succeeds one of this side."""
        return self._vacancies.keys()

    def is_survivor(self, name: str) -> bool:
        """Whether a member lives on this side, and is not new since the loss."""
        return name in self._living and name not in self._newcomers

    def lives(self, name: str, its_siblings: Collection[str] = (), host: str = "") -> None:
        """Handle a member that is alive or suspect."""
        self._suspects.pop(name, None)
        if name in self._living:
            return
        living_siblings = self._living.intersection(its_siblings)
        self._living.add(name)
        if not self._lost:
            return
        is_server_back = not living_siblings and not self._lost.keys().isdisjoint(its_siblings)
        was_lost = name in self._lost
        if was_lost:
            del self._lost[name]
        else:
            self._count_newcomer(
                name, host, joins_own_server=bool(living_siblings - self._newcomers)
            )
        self._compare()
        if was_lost or is_server_back:
            self.note_return()

    def _count_newcomer(self, name: str, host: str, *, joins_own_server: bool) -> None:
        is_of_this_side = joins_own_server or host in self._vacancies
        self._vacancies -= Counter([host])
        if not (is_of_this_side or self._is_sibling(name)):
            self._newcomers.add(name)

    def note_return(self) -> None:
        """End the suspicion now, or as soon as this side has a quorum."""
        self._ends_with_quorum = bool(self._lost)
        self.review_quorum()

    def review_quorum(self) -> None:
        """Handle a possible change of the votes."""
        if self._ends_with_quorum and self._has_quorum():
            self.end()

    def vacate(self, name: str, host: str) -> None:
        """Handle a member that is about to count as left, or as dead on evidence."""
        if self._lost and self.is_survivor(name):
            self._vacancies[host] += 1

    def suspected(self, name: str) -> None:
        """Handle a member that does not answer."""
        self._suspects.setdefault(name, self._silent_deaths)

    def failed(
        self, name: str, definite: bool, now: float, time_ms: int, *, is_job: bool = False
    ) -> None:
        """Handle a member that was declared dead; `definite` means on evidence."""
        if now >= self._began + LOSS_WINDOW:
            self._began, self._most = now, 0
            if not self._is_likely:
                self.end()
        self._most = max(self._most, len(self._living))
        if definite or self._is_sibling(name):
            self.ended(name)
        if name not in self._living:
            return
        self._living.discard(name)
        overlaps = self._suspects.pop(name, self._silent_deaths) < self._silent_deaths
        is_with_last = overlaps or now < self._last_death_at + _AT_ONCE
        self._silent_deaths, self._last_death_at = self._silent_deaths + 1, now
        last_job, self._lone_job = self._lone_job, None
        if is_with_last and last_job is not None and last_job[0] not in self._living:
            self._lose(*last_job)
        if name in self._newcomers:
            self._newcomers.discard(name)
        elif is_job and not is_with_last:
            self._lone_job = name, time_ms
        else:
            self._lose(name, time_ms)

    def _lose(self, name: str, time_ms: int) -> None:
        self._lost[name] = time_ms
        if self._ends_with_quorum and self._has_quorum():
            self._ends_with_quorum = False  # this loss is later than the return
        self._update_suspicion()

    def inherit(self, lost: int, dead: Sequence[str], time_ms: int) -> None:
        """Take over the suspicion of the peer through which this one joined.

        It may be cut off from `lost` members: the first ones of `dead`, and some that it does not
        list any more.
        """
        dead = [name for name in dead if not self._is_sibling(name)]
        unlisted = (f"\n{number}" for number in range(lost - len(dead)))
        self._lost = dict.fromkeys([*dead[:lost], *unlisted], time_ms)
        self._living -= self._lost.keys()
        self._newcomers.clear()
        self._is_likely = True
        self._ends_with_quorum = False

    def ended(self, name: str) -> None:
        """Handle a member that is certainly gone: it left, was removed, or its loss is accepted."""
        self._drop(name)
        if self._lost.pop(name, None) is not None:
            self._compare()
        else:
            self._update_suspicion()

    def forgotten(self, name: str) -> None:
        """Handle a member that was dropped from the member table.

        A lost one stays lost, since it may still run.
        One that was listed as alive had never sent anything to this peer, so it is not a loss.
        """
        self._drop(name)
        # A new worker drops the members that were cut off before it could hear them.
        if self._living and self._has_no_survivor:
            self._update_suspicion()

    def _drop(self, name: str) -> None:
        self._living.discard(name)
        self._newcomers.discard(name)
        self._suspects.pop(name, None)
        if self._lone_job is not None and self._lone_job[0] == name:
            self._lone_job = None

    def accept(self, until_ms: int) -> None:
        """Drop all losses up to a time of the mesh, since an operator has accepted them."""
        for name in [name for name, at in self._lost.items() if at <= until_ms]:
            self.ended(name)

    def end(self) -> None:
        """End the suspicion: this peer is not cut off any more."""
        self._lost.clear()
        self._compare()

    @property
    def _has_no_survivor(self) -> bool:
        return all(map(self._is_sibling, self._living))

    def _update_suspicion(self) -> None:
        missing = len(self._lost) - len(self._newcomers)
        is_alone = missing > 0 and self._has_no_survivor
        self._is_likely |= is_alone or is_mass_loss(missing, self._most)

    def _compare(self) -> None:
        if len(self._newcomers) < len(self._lost):
            return
        self._lost.clear()
        self._newcomers.clear()
        self._vacancies.clear()
        self._ends_with_quorum = False
        if self._is_likely:
            # Later losses are compared with the present number of members.
            self._is_likely, self._began = False, -inf


# An operator can accept losses: then self-preservation drops the instances of the lost owners.
#
# The peer that receives the command publishes a record for each owner, and all others follow it,
# even if they declare the owner dead only later.
# The record ends when the owner returns, since it may be lost again.
#
# An operator who accepts all losses also ends the suspicion of a partition. This is published as a
# record without an owner that has the time of the command, in the mesh's time. So it also covers
# lost members that are not in the member table any more.

_ITEMS = 3

# None stands for all services.
AcceptedServices = tuple[str, ...] | None


class AcceptedLosses:
    """The family of accepted losses; it informs self-preservation and `SuspectedPartition`."""

    def __init__(
        self, mesh: Replication, preservation: SelfPreservation, partition: SuspectedPartition
    ) -> None:
        self._mesh = mesh
        self._preservation = preservation
        self._partition = partition
        # By lost owner and by writer: the epoch of the lost life, and the services.
        self._known: dict[str, dict[str, tuple[int, AcceptedServices]]] = {}

    def __len__(self) -> int:
        """Return how many lost owners have an accepted loss."""
        return len(self._known)

    def accept(self, owners: Iterable[str], service: str | None, now: float) -> Iterator[str]:
        """Publish accepted losses of owners, for one service or for all; yield each record's key.

        Raises `RecordTooLarge`; then nothing has changed for that owner and the following ones.
        """
        for owner in owners:
            yield self._accept_one(owner, service, now)
        if service is None and self._partition.reason is not None:
            yield self._publish("", self._mesh.clock.time(now), None, now)

    def _accept_one(self, owner: str, service: str | None, now: float) -> str:
        member = self._mesh.members.get(owner)
        epoch = 0 if member is None else member.epoch
        known_epoch, services = self._known.get(owner, {}).get(self._mesh.name, (epoch, ()))
        if service is None or (services is None and known_epoch == epoch):
            services = None
        else:
            before = services if known_epoch == epoch and services is not None else ()
            services = tuple(dict.fromkeys((*before, accepted_name(service))))
        return self._publish(owner, epoch, services, now)

    def _publish(self, owner: str, epoch: int, services: AcceptedServices, now: float) -> str:
        key = f"{ACCEPTANCES}\n{owner}"
        value = encode([FORM, epoch, None if services is None else list(services)])
        self._mesh.publish(key, value, now)
        return key

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """Handle the loss that a writer accepts."""
        lost = key.partition("\n")[2]
        if not lost:
            if value is not None:
                self._partition.accept(_read(value)[0])
            return
        writers = self._known.pop(lost, {})
        writers.pop(owner, None)
        try:
            if value is not None:
                writers[owner] = _read(value)
        finally:
            if writers:
                self._known[lost] = writers
        self._give_up(lost, writers, now)

    def handle(self, event: Event, name: str, now: float) -> Iterable[str]:
        """Handle an event of a member; return the keys that changed in this peer's part.

        If the loss of a member was accepted before this peer declares it dead, it is not preserved.
        When a member returns, its accepted losses end.
        """
        writers = self._known.get(name)
        if writers is None:
            return ()  # the usual case
        if isinstance(event, MemberFailed):
            self.lost(name, now)
        elif isinstance(event, MemberReturned | MemberForgotten):
            del self._known[name]
            if self._mesh.name in writers:
                self._mesh.withdraw(f"{ACCEPTANCES}\n{name}", now)
                return (f"{ACCEPTANCES}\n{name}",)
        return ()

    def lost(self, name: str, now: float) -> None:
        """Apply the known acceptances to a member that is missing from now on."""
        # A writer that is away could not withdraw its record when the member returned.
        writers = self._known.get(name, {})
        self._give_up(name, {x: each for x, each in writers.items() if self._is_here(x)}, now)

    def counts(self) -> dict[str, int]:
        return {"losses_accepted": len(self._known)}

    def _is_here(self, name: str) -> bool:
        member = self._mesh.members.get(name)
        return name == self._mesh.name or (member is not None and member.status.living)

    def _give_up(
        self, name: str, writers: Mapping[str, tuple[int, AcceptedServices]], now: float
    ) -> None:
        member = self._mesh.members.get(name)
        for epoch, services in writers.values():
            if member is None or member.epoch != epoch:
                continue
            for service in (None,) if services is None else services:
                self._preservation.accept(name, service, now)
            if services is None:
                self._partition.ended(name)


def _read(value: bytes) -> tuple[int, AcceptedServices]:
    (_, epoch, services), _ = read_items(value, _ITEMS)
    try:
        named = (
            None
            if services is None
            else tuple(
                check_name("service", each, SMALL_SERVICE_LENGTH) for each in read_list(services)
            )
        )
    except BadInput as error:
        raise RecordRefused(str(error)) from None
    return read_whole(epoch, EPOCH_LIMIT), named


class PreservedInstances:
    """The instances that lookups show only because of self-preservation."""

    def __init__(
        self, view: RegistryView, preservation: SelfPreservation, clock: SharedClock
    ) -> None:
        self._view = view
        self._preservation = preservation
        self._clock = clock
        # By service: how many instances are preserved, and until when. A lost zone has tens of
        # thousands, and each `info` asks, so only the services that changed are counted again.
        self._counted: dict[str, tuple[int, float]] = {}
        # None stands for all services.
        self._stale: set[str] | None = None

    def changed(self, services: Iterable[str]) -> None:
        """Note that the lookups of these services have changed."""
        if self._stale is not None:
            self._stale.update(services)
            if len(self._stale) > len(self._view.services.snapshots):
                self._stale = None

    def owners_changed(self) -> None:
        """Note that the preservation of some peers has changed."""
        self._stale = None

    def _by_service(self) -> Mapping[str, tuple[int, float]]:
        preservation = self._preservation
        if not (ends := {name: preservation.ends_at(name) for name in preservation.kept}):
            self._counted, self._stale = {}, None
            return self._counted
        if self._stale is None:
            self._counted, self._stale = {}, set(self._view.services.snapshots)
        for service in self._stale:
            self._counted.pop(service, None)
            # An instance counts from when lookups show it as unverified. That happens in slices,
            # so the count of a lost zone is spread over many turns too.
            found = [
                ends[each.owner]
                for each in self._view.services.unverified_of(service)
                if each.owner in ends
                and preservation.keeps(
                    each.owner,
                    service if service.isascii() else self._view.spelled((service, each.id))[0],
                )
            ]
            if found:
                self._counted[service] = len(found), max(found)
        self._stale.clear()
        return self._counted

    def counts(self) -> dict[str, int]:
        return {
            "peers_preserved": len(self._preservation.kept),
            "instances_preserved": sum(count for count, _ in self._by_service().values()),
        }

    def by_service(self, now: float) -> list[Preserved]:
        """Return the services that have preserved instances, by name."""
        offset, counted = self._clock.time(now) / 1000 - now, sorted(self._by_service().items())
        return [Preserved(name, count, ends + offset) for name, (count, ends) in counted]

    def owners(self, service: str | None) -> list[str]:
        """Return the preserved owners of one service; for None, all missing owners."""
        if service is None:
            return self._preservation.missing
        return [
            owner
            for owner in self._preservation.kept
            if self._preservation.keeps(owner, service)
            and any(
                (shown := self._view.find(subject)) is not None and shown.owner == owner
                for subject in self._view.instances_of(owner)
                if subject[0] == service
            )
        ]
