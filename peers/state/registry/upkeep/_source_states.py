"""The states of remote sources: a live owner may have instances from a list that is out of date.

For each remote source, a peer publishes a `SourceState`.
Instances are stale while neither their owner nor a live replica is current; lookups of their
services then have the reason `source-stale`.
`peers/runtime/sources/_remote_reconciler.py` has the rules by which replicas act on these records.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace

from gossamer.gossip import Address, Reason, Status
from gossamer.peers.model import OWN_SOURCES, Instance, Override, SourceReplica, SourceState
from gossamer.peers.state.records import (
    SOURCE_STATES,
    InstanceKey,
    Record,
    RecordRefused,
    Replication,
    decode_source_state,
    encode_source_state,
    standby_stamp,
    written_at,
)
from gossamer.peers.state.registry.entries import (
    OwnerStatus,
    keep_own_override,
    shown_until,
    with_owner,
    with_report,
)
from gossamer.peers.state.registry.ownership import Contested, Notify, OwnChange, OwnRecords
from gossamer.peers.state.registry.view import RegistryView


class SourceStates(dict[tuple[str, str], SourceState]):
    """The family of these records: the states by owner and source."""

    def __init__(self) -> None:
        super().__init__()
        self.has_changed = False

    def apply(self, owner: str, key: str, value: bytes | None, _now: float) -> None:
        """As `Family.apply`."""
        source = key.partition("\n")[2]
        self.has_changed = True
        self.pop((owner, source), None)
        if value is None:
            return
        state = decode_source_state(value)
        if not source.isidentifier():
            raise RecordRefused("the state of a source is malformed")
        self[owner, source] = state

    def awaits_list(self, owner: str, source: str) -> bool:
        """Whether a peer has a source that has not read a list yet."""
        state = self.get((owner, source))
        return state is not None and not state.version and not state.is_current


class Sources:
    """Marks stale services in lookups, and lets replicas see and copy each other's instances."""

    def __init__(
        self, mesh: Replication, view: RegistryView, own: OwnRecords, states: SourceStates
    ) -> None:
        self._mesh = mesh
        self._view = view
        self._own = own
        self._states = states
        self._stale: dict[tuple[str, str], Reason] = {}
        self.followers: dict[str, Callable[[], object]] = {}
        """By source: called when the replicas may have changed."""

    def publish(self, source: str, state: SourceState, now: float) -> None:
        """Publish the state of an own source; raises `RecordTooLarge`."""
        state = state._replace(origin=state.origin or state.group)
        if self._states.get((self._mesh.name, source)) != state:
            key = f"{SOURCE_STATES}\n{source}"
            self._mesh.publish(key, encode_source_state(state), now)
            self._view.reader.read_own((key,), now)

    def member_changed(self, name: str) -> None:
        """Note that a member may have left or returned."""
        self._states.has_changed |= any((name, source) in self._states for source in OWN_SOURCES)

    def update(self, now: float) -> None:
        """Bring the marks and the followers up to date; call it before lookups are committed."""
        if not self._states.has_changed:
            return
        self._states.has_changed = False
        self._end_graces(now)
        stale = {key: _reason(*key) for key in self._find_stale()}
        for owner in {owner for owner, _ in stale.keys() ^ self._stale.keys()}:
            self._view.services.recheck(self._view.instances_of(owner))
        self._stale = self._view.services.stale_sources = stale
        for changed in self.followers.values():
            changed()

    def replicas(self, source: str, group: str, now: float) -> list[SourceReplica]:
        """Return the other peers of a group, including departed ones whose records remain."""
        names = [peer for peer, state in self._others(source) if group and state.group == group]
        return self._describe(source, names, now)

    def relatives(self, source: str, group: str, origin: str, now: float) -> list[SourceReplica]:
        """Return the peers that read the same API as a group, but with other settings."""
        names = [
            peer
            for peer, state in self._others(source)
            if origin and state.origin == origin and state.group != group
        ]
        return self._describe(source, names, now)

    def _others(self, source: str) -> Iterator[tuple[str, SourceState]]:
        for (peer, its_source), state in self._states.items():
            if its_source == source and peer != self._mesh.name:
                yield peer, state

    def _describe(self, source: str, names: list[str], now: float) -> list[SourceReplica]:
        replicas = []
        for name in names:
            owner, state = self._view.owner(name), self._states[name, source]
            if owner is None:
                continue
            is_live = owner.status is OwnerStatus.HERE
            grace = owner.grace_for(source)
            is_listed = owner.status is not OwnerStatus.GONE or now < owner.gone_at + grace
            replicas.append(
                SourceReplica(name, state.version, state.is_current, is_live, is_listed)
            )
        return replicas

    def subjects(self, replica: str) -> list[InstanceKey]:
        """Return the instances of a replica and of this peer."""
        view = self._view
        return list(dict.fromkeys([*view.instances_of(replica), *self._own]))

    def rivals(self, source: str, subject: InstanceKey, not_at: Address | None) -> list[Instance]:
        """As `SourceLink.rivals`."""
        entry = self._view.entry(subject)
        records = {} if entry is None else entry.records
        others = (
            self._view.find_at(subject, name)
            for name, record in records.items()
            if name != self._mesh.name and record.place != not_at
        )
        return [instance for instance in others if instance and instance.source == source]

    def inherited_override(self, subject: InstanceKey) -> Override | None:
        """As `SourceLink.inherited_override`."""
        decision = self._own.provenance[subject].inherited
        return None if decision is None else decision.override

    def override_predates(self, subject: InstanceKey) -> bool:
        """As `SourceLink.override_predates`."""
        entry, mine = self._view.entry(subject), self._own.get(subject)
        if entry is None or mine is None:
            return False
        return written_at(entry.decision().stamp) < mine.registered_ms

    def copy(self, source: str, replica: str, subject: InstanceKey, now: float) -> bool:
        """Make this peer's record of an instance a standby of a replica's, or withdraw it.

        Returns False, with nothing changed, if the replica's list is gone, as after its restart.
        Raises `RecordTooLarge` or `Unavailable` if this peer is full.
        """
        owner, state = self._view.owner(replica), self._states.get((replica, source))
        if owner is None or owner.read_epoch != owner.epoch or state is None or not state.version:
            return False
        mine, theirs = self._own.get(subject), self._record(subject, replica, source)
        if mine is not None and mine.source != source:
            return True
        if theirs is None:
            if mine is not None:
                self._own.withdraw(subject, now)
        elif mine is None or not mine.has_same_values(theirs):
            self._own.check_capacity(subject)
            theirs = keep_own_override(theirs, mine, self._view.entry(subject))
            standby = replace(with_report(theirs, theirs.report), stamp=standby_stamp(theirs.stamp))
            self._own.publish(subject, with_owner(standby, replica, self._mesh.name), now)
        return True

    def leftover(
        self, source: str, replica: str, subject: InstanceKey, now: float
    ) -> Instance | None:
        """Return a replica's instance that lookups may show, if this peer does not have it."""
        mine, theirs = self._own.get(subject), self._record(subject, replica, source)
        if theirs is None or (mine is not None and mine.place == theirs.place):
            return None
        owner, shown = self._view.owner(replica), self._view.find(subject)
        is_preserved = shown is not None and shown.owner == replica
        if is_preserved or (owner is not None and now < shown_until(owner, theirs)):
            return self._view.find_at(subject, replica)
        return None

    def hide_replica_conflicts(self, notify: Notify) -> Notify:
        """Return `notify` without the conflicts of ids between replicas.

        When a pod gets another address, one of them always learns it first.
        """

        def filtered(change: OwnChange, now: float) -> None:
            if not (isinstance(change, Contested) and self._is_between_replicas(change, now)):
                notify(change, now)

        return filtered

    def _is_between_replicas(self, conflict: Contested, now: float) -> bool:
        mine = self._own.get((conflict.service, conflict.id))
        if mine is None:
            return False
        group = self._states.get((self._mesh.name, mine.source), SourceState()).group
        replicas = self.replicas(mine.source, group, now)
        return any(replica.peer == conflict.by for replica in replicas)

    def _record(self, subject: InstanceKey, owner: str, source: str) -> Record | None:
        entry = self._view.entry(subject)
        record = None if entry is None else entry.records.get(owner)
        if entry is None or record is None or record.source != source or entry.has_ended(record):
            return None
        return record

    def _end_graces(self, now: float) -> None:
        """A replica that leaves without a grace also ends those of the replicas stopped before."""
        for (name, source), state in self._states.items():
            leaver, member = self._view.owner(name), self._mesh.members.get(name)
            has_left = member is not None and member.status is Status.LEFT
            if leaver is None or leaver.grace or not has_left or not state.version:
                continue
            for replica in self.replicas(source, state.group, now):
                owner = self._view.owner(replica.peer)
                if owner and owner.grace and replica.is_listed and owner.gone_at < leaver.gone_at:
                    owner.ended_sources |= {source}
                    self._view.reader.refresh(owner.name, now)

    def _find_stale(self) -> Iterator[tuple[str, str]]:
        for (owner, source), state in self._states.items():
            if state.is_current:
                continue
            replicas = self._states.items() if state.group else ()
            if not any(
                other.is_current and other.group == state.group and self._view.is_here(peer)
                for (peer, _), other in replicas
            ):
                yield owner, source


def _reason(owner: str, source: str) -> Reason:
    return Reason(
        "source-stale",
        f"some instances may be out of date, since the peer {owner} cannot read its source"
        f" '{source}'; see that peer's info",
    )
