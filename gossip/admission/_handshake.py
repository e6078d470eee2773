"""The handshake of an exchange: admission of a newcomer, and which meshes stay separate.

Each side of an exchange checks the other before it trusts any update from it.
A peer that is not admitted receives the reason, and reports it to its operator.

Peers of two meshes can have the same cluster name. They meet because a process of one mesh uses an
address that the other mesh remembers from a dead member.
The two meshes merge only if an operator asked for it, by a seed that invites (_seeds.py).
Three kinds of peers belong to this mesh whatever ids they send: those that are members already, and
members and seeds that began a new life alone.
A peer that stands aside, because its name is taken, never merges two meshes.
Two meshes that an operator separated stay apart, whatever the peers of the other one intend.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Protocol

from gossamer.gossip.context import Component, Context, Purpose
from gossamer.gossip.membership import NameClaims, NameVerdict
from gossamer.gossip.messages import Busy, Denial, Denied, EpochRefused, Greeting, Meeting
from gossamer.gossip.state import (
    Address,
    AddressShared,
    LoopbackMet,
    MemberUpdate,
    MeshChanged,
    StrangeMeshMet,
    TimeCorrected,
    decode_member_update,
    is_loopback,
    vouched,
)
from gossamer.gossip.util import BoundedMap

from ._mesh_ids import MeshIds, are_strange
from ._seeds import Seeds

# The handshake: checks of the other peer's name, address and epoch.

# In seconds. A smaller correction of the time is not worth an event.
_NOTICED = 1.0

Refusal = EpochRefused | Denied
# In milliseconds. A claimant of a name returns after this time; by then the other life may answer.
_CLAIMANT_WAITS = 100
# In seconds. A smaller difference between the two clocks does not count.
_BIRTH_DIFFERS = 2.0


def may_read(refusal: Refusal | Busy) -> bool:
    """Whether a peer receives the state for its lookups although it is not admitted."""
    return isinstance(refusal, Denied) and refusal.denial == Denial.NAME


class Handshake(Component):
    """Checks the update that a peer sends about itself in OPEN or HELLO."""

    def __init__(self, context: Context, name_claims: NameClaims) -> None:
        super().__init__(context)
        self._name_claims = name_claims
        self._isolation = context.isolation
        self._clock = context.clock
        self._epochs = context.epochs
        context.signals.refused.listen(self._refused)

    def greet(self, now: float) -> Greeting:
        """Return a greeting with this peer's clock."""
        return Greeting(self._clock.wall(now), self._clock.time(now))

    def compare_clocks(
        self, greeting: Greeting | None, name: str, now: float, *, newcomer: bool
    ) -> None:
        """Compare clocks; a newcomer takes over the mesh's time before it checks anything else."""
        if greeting is None:
            return
        clock = self._clock
        was_alone, before = clock.is_alone, clock.time(now)
        if newcomer:
            clock.adopt(name, greeting.clock, greeting.time, now)
            self._date_birth()
        else:
            clock.compare(name, greeting.clock, greeting.time, now)
        corrected = (clock.time(now) - before) / 1000
        if was_alone and abs(corrected) >= _NOTICED:
            self._events.append(TimeCorrected(corrected))
        self._signals.clock_heard(name, now)

    def _date_birth(self) -> None:
        """Convert the time at which this process began to the mesh's time, if they differ.

        Of two processes with one name, the one that began earlier keeps it, not the one with the
        slower clock.
        """
        me, ahead = self._me, self._clock.offset
        if abs(ahead) > _BIRTH_DIFFERS and me.born == me.epoch:
            me.say(born=max(1, me.epoch - int(ahead * 1000)))
            me.incarnation += 1  # the other side has already received an update without it

    def check_epoch(self, update: MemberUpdate, now: float) -> Refusal | None:
        """Refuse an epoch that is too far ahead; the refusal includes the mesh's time."""
        if self._epochs.plausible(update.epoch, now):
            return None
        self._counters.add("refused_epoch_ahead")
        return EpochRefused(self._clock.time(now))

    def check_peer(self, update: MemberUpdate, where: Address, now: float) -> Refusal | Busy | None:
        """Return why the peer at `where` is not admitted, or how long it should wait; else None."""
        self._note_address(update)
        return (
            self.check_epoch(update, now)
            or self._check_loopback(update, where)
            or self._check_name(update, now)
        )

    def _note_address(self, update: MemberUpdate) -> None:
        """Report a live peer that advertises the same address as this one."""
        if update.address == self._me.address and update.name != self._me.name:
            self._events.append(AddressShared(update.name, update.address))

    def admit(self, payload: bytes) -> bytes:
        """Return the update about an admitted peer that this one will pass on.

        If another life of its name was known at another address, the update vouches that this life
        did not answer.
        """
        update = decode_member_update(payload)
        row = self._table.get(update.name)
        if row is None or row.nonce == update.nonce or row.told == update.address:
            return payload
        return replace(update, tail=vouched(update.tail)).encode()

    def _check_name(self, update: MemberUpdate, now: float) -> Refusal | Busy | None:
        """If another process elsewhere claims a known name, first ping the known life."""
        row = self._table.get(update.name)
        if row is None or not self._name_claims.compete(row, update):
            return None
        verdict = self._name_claims.check_holder(row, update.address, now)
        if verdict is NameVerdict.LIVES:
            return Denied(Denial.NAME, row.address)
        if verdict is NameVerdict.ASKED or self._isolation.isolated:
            return Busy(_CLAIMANT_WAITS)
        return None

    def _check_loopback(self, update: MemberUpdate, where: Address) -> Refusal | None:
        """Refuse a peer if only one of the two has a loopback address.

        A loopback address leads every peer to its own host. So peers that advertise one form a
        mesh of their own, on one host.
        """
        if is_loopback(update.address[0]) == is_loopback(self._me.address[0]):
            return None
        self._counters.add("refused_loopback")
        self._events.append(LoopbackMet(where, update.address))
        return Denied(Denial.LOOPBACK, self._me.address)

    def _refused(self, where: Address, refusal: Refusal, now: float) -> None:
        match refusal:
            case Denied(Denial.LOOPBACK, about) if about is not None:
                self._events.append(LoopbackMet(where, about))


# In seconds. How long a peer does not look for a dead member at an address that a peer
# of another mesh has taken.
_LEFT_ALONE = 3600.0
_STRANGERS_LIMIT = 256
# In milliseconds.
_ASK_AGAIN = 500


class Encounter(Protocol):
    """The properties of an exchange that decide about it: its purpose, and the other's greeting."""

    address: Address
    purpose: Purpose
    expected: str
    greeting: Greeting | None
    finished: bool


class MeshAdmission(Component):
    """Decides with which peers of other meshes this one exchanges state."""

    def __init__(
        self, context: Context, handshake: Handshake, mesh_ids: MeshIds, seeds: Seeds
    ) -> None:
        super().__init__(context)
        self._handshake = handshake
        self._mesh_ids = mesh_ids
        self._seeds = seeds
        self.lost = 0
        """From how many lost members this peer may be cut off; newcomers receive this number."""
        self.lost_names: Collection[str] = ()
        """If one of these members returns, this peer is not cut off."""
        # The current exchanges, and some that have ended.
        self._meetings: list[Encounter] = []
        self._strangers = BoundedMap[Address, float](_STRANGERS_LIMIT)
        context.signals.refused.listen(self._refused)

    def greet(self, exchange: Encounter, name: str, now: float) -> Greeting:
        """Return this peer's greeting: its clock, its mesh, and whether the meeting is intended.

        `name` is that of the other peer; empty if only its address is known.
        """
        meeting = Meeting.FRESH if self._mesh_ids.fresh else Meeting(0)
        if self._mesh_ids.merged:
            meeting |= Meeting.MERGED
        if self._mesh_ids.remembered:
            meeting |= Meeting.REMEMBERED
        if self._is_intended(exchange):
            meeting |= Meeting.JOINING
        is_newcomer = exchange.purpose == "join" and not self._me.aside
        if exchange.expected or is_newcomer or self._may_meet(exchange):
            meeting |= Meeting.INTENDED | Meeting.CAREFUL
        lost = self.lost and self._still_lost(exchange, name)
        return replace(
            self._handshake.greet(now), mesh_ids=self._mesh_ids.all, meeting=meeting, lost=lost
        )

    def _still_lost(self, exchange: Encounter, name: str) -> int:
        """Return from how many members this peer may be cut off once the other one has joined."""
        rows = self._table.rows
        there = (row.name for row in self._table if row.address == exchange.address)
        name = name or next(there, "")
        is_seed = exchange.purpose == "heal" and exchange.address in self._seeds
        if is_seed or name in self.lost_names:
            return 0
        is_member = name in rows and rows[name].status.living
        return self.lost if is_member else self.lost - 1

    def compare_memory(self, exchange: Encounter, update: MemberUpdate) -> Busy | None:
        """Return how long to wait before this peer enters a seed's mesh; None if not at all.

        It waits if the seed belongs to another mesh than the one that this peer remembers, because
        it may first have to drop that one. It also waits if the seed has no mesh yet, because the
        seed may still join one of the two.
        """
        ids, seeds, greeting = self._mesh_ids, self._seeds, exchange.greeting
        if greeting is None or not ids.remembered or not seeds.decides(exchange.address):
            return None
        if not greeting.mesh_ids:
            if seeds.lead_back:
                return None
            seeds.contradicting.keep(exchange.address, False)
            return Busy(_ASK_AGAIN)
        if ids.have_left(greeting.mesh_ids) and seeds.lead_back:
            return None  # the seed was already a seed before the meshes were separated
        # A member that lost its data and began again alone is still a member of the old mesh.
        is_heir = Meeting.FRESH in greeting.meeting and seeds.remembers(update)
        if is_heir or not ids.strange(greeting.mesh_ids):
            return None
        seeds.contradicting.keep(exchange.address, True)
        return Busy(_ASK_AGAIN)

    def meet(self, exchange: Encounter) -> bool:
        """Note that this peer is about to exchange state with an admitted peer.

        Return whether its mesh may still refuse this one: a newcomer, or a peer of another mesh.
        Until that is decided, a newcomer lists no member, so it announces no registrations.
        """
        self._meetings = [each for each in self._meetings if not each.finished]
        self._meetings.append(exchange)
        ids, greeting = self._mesh_ids, exchange.greeting
        is_newcomer = ids.remembered or not ids.all
        if ids.remembered:
            ids.adopt_if_empty(())
        if exchange.purpose == "inbound" or exchange.expected:
            return False
        return is_newcomer or (greeting is not None and ids.strange(greeting.mesh_ids))

    def adopt_mesh_ids(self, exchange: Encounter) -> None:
        """Join the mesh of a peer that lists its members, unless this peer already has one."""
        self._mesh_ids.adopt_if_empty(
            () if exchange.greeting is None else exchange.greeting.mesh_ids
        )

    def is_meeting_others(self, theirs: Sequence[int]) -> bool:
        """Whether an exchange with a peer of yet another mesh than this one is running."""
        return any(
            are_strange(each.greeting.mesh_ids, theirs)
            for each in self._meetings
            if not each.finished and each.greeting is not None
        )

    def check(self, exchange: Encounter, update: MemberUpdate, now: float) -> Denied | Busy | None:
        """Return the refusal for a peer whose mesh stays separate from this one; else None.

        A peer that is alone and about to join one mesh asks all others to come back later.
        """
        greeting = exchange.greeting
        if greeting is None:
            return None
        if self._mesh_ids.alone and self.is_meeting_others(greeting.mesh_ids):
            return Busy(_ASK_AGAIN)
        if not self._mesh_ids.strange(greeting.mesh_ids):
            return None
        if self._mesh_ids.have_left(greeting.mesh_ids):
            if Meeting.JOINING in greeting.meeting or self._is_intended(exchange):
                self._mesh_ids.forgive()  # an operator merges the two again
                return None
            self._seeds.met_apart(exchange.address, _LEFT_ALONE, now)
            return Denied(Denial.MESH, self._me.address)
        row = self._table.get(update.name)
        if row is not None and row.nonce == update.nonce:
            if self._mesh_ids.is_provisional:
                # A peer that stands aside needs this as well, to show the id of this mesh.
                self._mesh_ids.share(greeting.mesh_ids)
                self._events.append(MeshChanged())
            return None
        if self._me.aside:
            pass
        elif exchange.purpose == "inbound":
            # The other side has already decided, and a lone peer has no mesh to keep separate.
            if Meeting.INTENDED in greeting.meeting or self._mesh_ids.fresh:
                return None
        elif self._may_meet(exchange):
            return None
        elif Meeting.FRESH in greeting.meeting and (row or exchange.address in self._seeds):
            return None  # a member or a seed that began again alone
        self._keep_apart(exchange.address, update.address, now)
        return Denied(Denial.MESH, self._me.address)

    def may_read(self, exchange: Encounter, refusal: Refusal, now: float) -> bool:
        """Handle a refusal; return whether this peer receives the state in spite of it."""
        ids, greeting = self._mesh_ids, exchange.greeting
        is_taken = may_read(refusal)
        if is_taken and greeting and not ids.alone and ids.strange(greeting.mesh_ids):
            # The other mesh may use the name for another peer; in this mesh, it is this peer's.
            self._keep_apart(exchange.address, exchange.address, now)
            return False
        self._signals.refused(exchange.address, refusal, now)
        return is_taken

    def ours(self, names: Iterable[str], now: float) -> list[str]:
        """Return the members at whose addresses no peer of another mesh was found recently."""
        strangers, rows = self._strangers, self._table.rows
        if not strangers:
            return list(names)
        return [name for name in names if now >= strangers.get(rows[name].address, now)]

    def _is_intended(self, exchange: Encounter) -> bool:
        """Whether an operator wants this peer in one mesh with the peer at this address."""
        return self._seeds.invites(exchange.address) and not self._me.aside

    def _may_meet(self, exchange: Encounter) -> bool:
        """Whether this peer may be in one mesh with the peer at this address."""
        is_companion = exchange.address in self._seeds.companions and not self._me.aside
        return is_companion or self._is_intended(exchange)

    def _refused(self, address: Address, refusal: EpochRefused | Denied, now: float) -> None:
        if isinstance(refusal, Denied) and refusal.denial == Denial.MESH:
            self._keep_apart(address, refusal.about or address, now)

    def _keep_apart(self, address: Address, told: Address, now: float) -> None:
        self._strangers.keep(address, now + _LEFT_ALONE)
        self._seeds.met_apart(address, _LEFT_ALONE, now)
        self._events.append(StrangeMeshMet(told))
