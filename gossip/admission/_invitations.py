"""Invitations: which mesh may admit a peer that has not met any other one yet.

After a restart, the old mesh looks for the peer, even if its operator has moved it to another mesh.
So a peer that has seeds other than itself only enters a mesh in which one of them is a member,
living or dead. If it does not know that, it visits the mesh that contacts it.
While none of its seeds answers, the peer waits, and keeps everything that it remembers.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from gossamer.gossip.context import Component, Context, Exchange
from gossamer.gossip.envelope import Refused
from gossamer.gossip.messages import (
    Ask,
    Busy,
    Denial,
    Denied,
    Done,
    Frame,
    Greeting,
    Hello,
    Meeting,
    Members,
    Open,
)
from gossamer.gossip.state import INCARNATION_JUMP, Address, MemberUpdate, decode_member_update
from gossamer.gossip.util import BoundedMap, Signal, blob

from ._mesh_ids import MeshIds
from ._seeds import Seeds

# A visit: this peer reads the members of a mesh, and does not become one of them.
#
# The visitor sends an update about itself that no peer accepts: its incarnation is too high
# for a life that is new to the others. So peers of all versions answer its request, and
# their mesh does not change.

_UPDATE_SIZE = 1400
_JOIN = 0  # the purpose `join` on the wire: the other side then lists its members

Report = Callable[[Mapping[Address, int] | None, float], None]
"""Called with the nonce of each present or past member, by address; None after a failure."""


class SeedCheck(Exchange):
    """One visit to the peer at an address."""

    def __init__(self, context: Context, address: Address, report: Report, now: float) -> None:
        super().__init__(context.endpoint, address, "fetch", now + context.config.stream_timeout)
        self._context = context
        self._report = report
        self._found: dict[Address, int] = {}
        self._brought = 0
        me = replace(context.me.update(), incarnation=INCARNATION_JUMP + 1)
        clock = context.clock
        greeting = Greeting(clock.wall(now), clock.time(now), meeting=Meeting.INTENDED)
        self._put(Open(me.encode(), greeting))

    def _handle(self, frame: Frame, now: float) -> None:
        match frame:
            case Hello(me):
                self._to_epoch = decode_member_update(me).epoch
                self._put(Ask(_JOIN, self._context.digest.value, [], [], None))
            case Members(updates):
                self._brought += max(1, len(updates))
                if self._brought > self._context.config.exchange_items:
                    raise Refused("items")
                found = [decode_member_update(blob(each, _UPDATE_SIZE)) for each in updates]
                self._found.update((each.address, each.nonce) for each in found)
            case Done():
                self._finish(now)
            case Denied() if self._to_epoch:
                pass  # the members may still follow
            case _:
                self.fail("no answer to a visit", now)

    def _closed(self, reason: str | None, now: float) -> None:
        self._report(self._found if reason is None else None, now)


# In seconds. How long a new process tries only its seeds, before members of its earlier mesh.
SEEDS_FIRST = 2.0
# In milliseconds: when the other mesh may ask again.
_SOON = 500
_LATER = 5000
# In seconds. How long the result of a visit is used.
_HOLDS_FOR = 60.0
_VERDICTS_LIMIT = 64
# Peers of a mesh that was separated from this one are admitted only if their operators ask for it.
# One that merely remembers its mesh may have been started to join this one.
_MAY_COME = Meeting.REMEMBERED | Meeting.JOINING
# With both, the other peer has restarted, and this one is a seed that it did not have before.
_MOVING = Meeting.REMEMBERED | Meeting.JOINING

_Question = Callable[[Mapping[Address, int], Address, float], bool]


class Invitations(Component):
    """Answers the meshes that contact this peer while it is alone."""

    def __init__(self, context: Context, mesh_ids: MeshIds, seeds: Seeds, now: float) -> None:
        super().__init__(context)
        self._context = context
        self._mesh_ids = mesh_ids
        self._seeds = seeds
        self._seeds_first_until = now + SEEDS_FIRST
        # By the current id of a mesh: whether this peer may join it, and how long that is valid.
        self._verdicts = BoundedMap[int, tuple[bool, float]](_VERDICTS_LIMIT)
        self._is_visiting = False
        self.accepted = Signal[[Address, float]]()
        """Called with the address of a peer whose mesh has one of the seeds as a member."""

    def answer(
        self, update: MemberUpdate, greeting: Greeting | None, now: float
    ) -> Busy | Denied | None:
        """Return the refusal for a peer whose mesh this one does not join (yet), or None."""
        ids, seeds = self._mesh_ids, self._seeds
        if greeting is None:
            return None
        if ids.have_left(greeting.mesh_ids) and not greeting.meeting & _MAY_COME:
            # With a HELLO, it would list this peer as a member, and pass that on.
            return Denied(Denial.MESH, self._me.address)
        if not ids.alone:
            return self._answer_as_member(update, greeting, now)
        if not seeds.lead_elsewhere:
            return None
        is_seed = update.address in seeds
        is_old = ids.remembered and not ids.strange(greeting.mesh_ids)
        # A moving peer refuses visits, and drops its old mesh only after this peer has answered.
        is_moving = _MOVING in greeting.meeting and not (is_old or is_seed)
        if not greeting.mesh_ids or Meeting.FRESH in greeting.meeting or is_moving:
            # The other peer is alone as well, and must not enter a mesh that this one may drop.
            return Busy(_SOON) if ids.remembered and not seeds.lead_back else None
        if is_old and seeds.lead_back:
            left = 0.0 if seeds.were_tried else self._seeds_first_until - now
            return Busy(int(left * 1000) + 1) if left > 0 else None
        if is_seed:
            if is_old or not ids.remembered:
                return None
            # This peer contacts its seeds itself, and then drops the mesh that it remembers. The
            # seed may be waiting for this peer in the same way.
            seeds.contradicting.keep(update.address, True)
            return Busy(_SOON)
        if not seeds.others:
            return Busy(_LATER)  # the names of the seeds may resolve later
        refusal = self._check_mesh(greeting.mesh_ids[0], update.address, self._has_seed, now)
        return refusal or (Busy(_SOON) if ids.remembered else None)

    def _answer_as_member(
        self, update: MemberUpdate, greeting: Greeting, now: float
    ) -> Busy | Denied | None:
        """Refuse a mesh that only looks for an earlier life of this peer.

        Peers of earlier versions mark every meeting at a seed's address as intended, even if its
        host has moved to another mesh since.
        """
        is_sure = greeting.meeting & (Meeting.INTENDED | Meeting.CAREFUL) != Meeting.INTENDED
        if (
            is_sure
            or update.name in self._table.rows
            or not self._mesh_ids.strange(greeting.mesh_ids)
        ):
            return None
        return self._check_mesh(greeting.mesh_ids[0], update.address, self._is_unknown, now)

    def _has_seed(self, members: Mapping[Address, int], address: Address, now: float) -> bool:
        """Whether a seed is a member; if so, this peer joins that mesh."""
        found = any(each in members for each in self._seeds.others)
        if found and self._mesh_ids.alone:
            self.accepted(address, now)
        return found

    def _is_unknown(self, members: Mapping[Address, int], _address: Address, _now: float) -> bool:
        """Whether no earlier life of this peer was a member."""
        return members.get(self._me.address, self._me.nonce) == self._me.nonce

    def _check_mesh(
        self, mesh_id: int, address: Address, fits: _Question, now: float
    ) -> Busy | Denied | None:
        """Return None if the members of a mesh satisfy `fits`; visit the mesh to find out."""
        may_come, until = self._verdicts.get(mesh_id, (False, now))
        if now < until:
            return None if may_come else Denied(Denial.MESH, self._me.address)
        if not self._is_visiting:
            self._is_visiting = True

            def report(members: Mapping[Address, int] | None, when: float) -> None:
                self._is_visiting = False
                if members is not None:
                    verdict = fits(members, address, when)
                    self._verdicts.keep(mesh_id, (verdict, when + _HOLDS_FOR))

            self._context.calls.append(SeedCheck(self._context, address, report, now))
        return Busy(_SOON)
