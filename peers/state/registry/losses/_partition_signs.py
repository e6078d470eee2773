"""What the events of the core mean for a suspected partition; `_mass_loss.py` has its rules."""

from collections.abc import Callable, Iterable

from gossamer.gossip import (
    Event,
    Joined,
    LossInherited,
    Member,
    MemberFailed,
    MemberForgotten,
    MemberJoined,
    MemberLeft,
    MemberReturned,
    MemberSuspected,
    MemberUpdated,
    SeedReturned,
    Status,
    is_generated_name,
)
from gossamer.peers.state.records import MemberFromDisk, Replication

from ._mass_loss import LOSS_WINDOW, SuspectedPartition

# In milliseconds: members that started within this time may have joined together with this peer.
_JUST_STARTED = 10_000


def _is_silently_dead(member: Member) -> bool:
    return member.status is Status.DEAD and not member.definite


class PartitionSigns:
    """Informs a `SuspectedPartition` of members, seeds and greetings."""

    def __init__(
        self, mesh: Replication, living: Iterable[str], has_instances: Callable[[str], bool]
    ) -> None:
        """Start with the other living members."""
        self._mesh = mesh
        self._has_instances = has_instances
        self.partition = SuspectedPartition(living, self._is_sibling, self._has_quorum)
        # Set by a join without a quorum: this peer cannot know which members have returned.
        self._awaits_quorum = False
        # As of the greeting: a predecessor that is declared dead later was not among the lost.
        self._is_on_lost_host = False

    def member_changed(self, event: Event, now: float) -> None:
        """Handle an event of a member."""
        partition = self.partition
        match event:
            case MemberFailed(member, _, definite):
                name, time_ms = member.name, self._mesh.clock.time(now)
                if definite:
                    self._vacate(member)
                is_job = is_generated_name(name) and not self._has_instances(name)
                partition.failed(name, definite, now, time_ms, is_job=is_job)
            case MemberSuspected(member):
                partition.suspected(member.name)
            case MemberLeft(member):
                self._vacate(member)
                partition.ended(member.name)
            case MemberReturned(member) | MemberJoined(member) | MemberUpdated(member):
                if self._is_sign_of_life(member):
                    partition.lives(member.name, self._siblings_of(member), member.address[0])
            case MemberForgotten(name):
                partition.forgotten(name)

    def _vacate(self, member: Member) -> None:
        # After a small loss that a majority has confirmed, the member's successor counts as new.
        # That ends the suspicion of a peer that the restart has left alone.
        partition = self.partition
        if partition.reason or any(map(self._mesh.quorum.is_voter, partition.names)):
            partition.vacate(member.name, member.address[0])

    def seed_returned(self, event: SeedReturned) -> None:
        """Handle a seed that responds again."""
        there = (member.name for member in self._members() if member.address == event.address)
        if event.is_replaced:
            self.partition.end()
        elif not any(map(self.partition.is_survivor, there)):
            self.partition.note_return()

    def inherit(self, event: Joined | LossInherited, now: float) -> bool:
        """Take over the suspicion that another peer reports; return whether there is one."""
        if not event.lost:
            return False
        lost_hosts = {member.address[0] for member in self._silently_dead()}
        self._is_on_lost_host = self._mesh.address[0] in lost_hosts
        if isinstance(event, Joined) and self._has_ended(event.lost, now):
            return False
        dead = [each for each in self._members() if each.status is Status.DEAD]
        # A later death on evidence is that of a peer on this side.
        dead.sort(key=lambda member: (_is_silently_dead(member), member.since), reverse=True)
        self.partition.inherit(event.lost, [each.name for each in dead], self._mesh.clock.time(now))
        self._awaits_quorum = not self._has_quorum()
        return True

    def review_quorum(self) -> None:
        """Handle a possible change of the votes."""
        self.partition.review_quorum()
        if self._awaits_quorum and self._has_quorum():
            self._awaits_quorum = False
            if self._misses_fewer_than(len(self.partition.names)):
                self.partition.end()

    def warn_newcomers(self) -> None:
        """Give the core what it reports in its greetings."""
        partition = self.partition
        self._mesh.warn_newcomers(partition.lost, partition.names, partition.vacant_hosts)

    def _has_ended(self, lost: int, now: float) -> bool:
        """Whether returns have restored the quorum since the greeting that reported a loss."""
        votes = self._mesh.quorum.attendance()
        if not votes.has_quorum:
            return False
        if self._lists_lost_sibling():
            return True  # that side had lost this peer's own server, and has just found it again
        returns = self._count_returns(now)
        had_quorum = votes._replace(heard=votes.heard - returns).has_quorum
        return not had_quorum and self._misses_fewer_than(lost)

    def _misses_fewer_than(self, lost: int) -> bool:
        """Whether one of so many lost members is back; a greeting does not name them."""
        votes = self._mesh.quorum.attendance()
        missing = votes.voters - votes.heard + self._count_confirmed_losses()
        # The greeting has counted this peer, so only another one's return leaves fewer missing.
        # But it could not count the vote that this peer takes over from a lost one on its host.
        return missing < lost + self._is_on_lost_host

    def _count_confirmed_losses(self) -> int:
        """Count the lost members that no longer vote, since they died before the partition."""
        dead = self._silently_dead()
        began = max((each.since for each in dead), default=0.0) - LOSS_WINDOW
        recent = (each.name for each in dead if each.since > began)
        return sum(not self._mesh.quorum.is_voter(name) for name in recent)

    def _count_returns(self, now: float) -> int:
        """Count the peers that may have returned, and whose votes the greeting has missed."""
        since = self._mesh.clock.time(now) - _JUST_STARTED
        started = [each for each in self._members() if each.status.living and each.born > since]
        if self._is_on_lost_host:
            return 1 + len(started)
        return sum(not self._is_sibling(each.name) for each in started)  # those are only a reload

    def _silently_dead(self) -> list[Member]:
        return list(filter(_is_silently_dead, self._members()))

    def _members(self) -> list[Member]:
        return [x for x in self._mesh.members.values() if not isinstance(x, MemberFromDisk)]

    def _has_quorum(self) -> bool:
        return self._mesh.quorum.attendance().has_quorum

    def _is_sibling(self, name: str) -> bool:
        member = self._mesh.members.get(name)
        return member is not None and member.about.is_sibling_of(self._mesh)

    def _lists_lost_sibling(self) -> bool:
        lost = filter(_is_silently_dead, self._mesh.members.values())
        return any(member.about.is_sibling_of(self._mesh) for member in lost)

    def _siblings_of(self, member: Member) -> list[str]:
        """Return the peers of a member's web server, if they can matter for a loss."""
        if not (self.partition.names and member.about.server):
            return []
        members = self._mesh.members.values()
        return [other.name for other in members if other.about.is_sibling_of(member.about)]

    def _is_sign_of_life(self, member: Member) -> bool:
        # A new worker learns of members behind the cut from its siblings' suspicions.
        if member.status is Status.SUSPECT and self.partition.reason:
            return not self._mesh.server
        return member.status.living
