"""Visits: this peer reads the members of a mesh, and does not become one of them.

The decision (_decision.py) asks for a visit if it cannot tell from a greeting whether to let a mesh
in. That mesh has to ask again, and then the result of the visit is one of the facts.

The visitor sends an update about itself that no peer accepts: its incarnation is too high for a
life that is new to the others. So they answer its request, and their mesh does not change.
"""

from collections.abc import Callable, Sequence, Set as AbstractSet
from dataclasses import replace

from gossamer.gossip.context import Component, Context, Exchange
from gossamer.gossip.envelope import Refused
from gossamer.gossip.messages import (
    Ask,
    Denied,
    Done,
    Frame,
    Greeting,
    Hello,
    Meeting,
    Members,
    Open,
)
from gossamer.gossip.state import INCARNATION_JUMP, Address, decode_member_update
from gossamer.gossip.util import BoundedMap, Signal, blob

from ._decision import Visit
from ._mesh_ids import MeshIds
from ._seeds import Seeds

_UPDATE_SIZE = 1400
_JOIN = 0  # the purpose `join` on the wire: the other side then lists its members

Report = Callable[[AbstractSet[Address] | None, float], None]
"""Called with the addresses of all present and past members; None after a failure."""


class SeedCheck(Exchange):
    """One visit to the peer at an address."""

    def __init__(self, context: Context, address: Address, report: Report, now: float) -> None:
        super().__init__(context.endpoint, address, "fetch", now + context.config.stream_timeout)
        self._context = context
        self._report = report
        self._found = set[Address]()
        self._brought = 0
        me = replace(context.me.update(), incarnation=INCARNATION_JUMP + 1)
        clock = context.clock
        greeting = Greeting(clock.wall(now), clock.time(now), meeting=Meeting.INTENDED)
        self._put(Open(me.encode(), greeting))

    def _handle(self, frame: Frame, now: float) -> None:
        match frame:
            case Hello(me):
                self._to_epoch = decode_member_update(me).epoch
                self._has_greeted = True  # a long list of members comes compressed
                self._put(Ask(_JOIN, self._context.digest.value, [], [], None))
            case Members(updates):
                self._brought += max(1, len(updates))
                if self._brought > self._context.config.exchange_items:
                    raise Refused("items")
                found = [decode_member_update(blob(each, _UPDATE_SIZE)) for each in updates]
                self._found.update(each.address for each in found)
            case Done():
                self._finish(now)
            case Denied() if self._to_epoch:
                pass  # the members may still follow
            case _:
                self.fail("no answer to a visit", now)

    def _closed(self, reason: str | None, now: float) -> None:
        self._report(self._found if reason is None else None, now)


# In seconds. How long the result of a visit is used.
_HOLDS_FOR = 60.0
_VERDICTS_LIMIT = 64


class MeshVisits(Component):
    """Visits one mesh at a time, and keeps the results for a while."""

    def __init__(self, context: Context, mesh_ids: MeshIds, seeds: Seeds) -> None:
        super().__init__(context)
        self._context = context
        self._mesh_ids = mesh_ids
        self._seeds = seeds
        # By the current id of a mesh: whether this peer may join it, and how long that is valid.
        self._verdicts = BoundedMap[int, tuple[bool, float]](_VERDICTS_LIMIT)
        self._is_visiting = False
        self.accepted = Signal[[Address, float]]()
        """Called with the address of a peer whose mesh has one of the seeds as a member."""

    def result(self, mesh_ids: Sequence[int], now: float) -> Visit:
        """Return the result of a recent visit to the mesh with these ids."""
        verdict = self._verdicts.get(mesh_ids[0]) if mesh_ids else None
        if verdict is None or now >= verdict[1]:
            return Visit.UNVISITED
        return Visit.FITS if verdict[0] else Visit.UNFIT

    def look_for_seed(self, mesh_id: int, address: Address, now: float) -> None:
        """Visit a mesh; it fits if one of this peer's seeds is a member, living or dead."""
        if self._is_visiting:
            return
        self._is_visiting = True

        def report(members: AbstractSet[Address] | None, when: float) -> None:
            self._is_visiting = False
            if members is None:
                return
            fits = not members.isdisjoint(self._seeds.others)
            if fits and self._mesh_ids.alone:
                self.accepted(address, when)
            self._verdicts.keep(mesh_id, (fits, when + _HOLDS_FOR))

        self._context.calls.append(SeedCheck(self._context, address, report, now))
