"""Split orders (`gossamer part`): an operator moves some members to a mesh of their own.

A peer obeys an order from any living member of its mesh.
Orders arrive in a conversation over a stream, which refuses recorded frames.
All members leave the old mesh at the same moment, so that none loses the instances of the others in
between.
"""

from collections.abc import Sequence
from itertools import islice

from gossamer.gossip.context import Component, Context
from gossamer.gossip.messages import (
    SEED_TEXT_LIMIT,
    SEEDS_TOLD,
    Busy,
    Greeting,
    Obeyed,
    Order,
)
from gossamer.gossip.state import PartingOrdered, decode_member_update

from ._mesh_ids import MeshIds
from ._seeds import Seeds

# In milliseconds.
_ASK_AGAIN = 200


class SplitOrders(Component):
    """Handles orders to part from other members."""

    def __init__(self, context: Context, mesh_ids: MeshIds, seeds: Seeds) -> None:
        super().__init__(context)
        self._mesh_ids = mesh_ids
        self._seeds = seeds

    def handle_order(
        self, order: Order, opener: bytes, greeting: Greeting | None, now: float
    ) -> Obeyed | Busy:
        """Return the answer to an order; `PartingOrdered` follows when it is carried out.

        `opener` is the sender's update about itself.
        """
        speaker = decode_member_update(opener)
        row = self._table.get(speaker.name)
        if row is None or not row.status.living or row.nonce != speaker.nonce:
            return Busy(_ASK_AGAIN)  # if the sender is a member, this peer will learn it soon
        if self._me.name in order.members:
            self.plan(order, speaker.name, () if greeting is None else greeting.mesh_ids, now)
        return Obeyed([*self.seeds_to_others(order)])

    def plan(self, order: Order, by: str, mesh_ids: Sequence[int], now: float) -> None:
        """Carry out an order when its time has come; `mesh_ids` are the ids of the sender's mesh.

        They may be more than this peer has, if two meshes merged a moment ago.
        """

        def report_order(_: float) -> None:
            remembered, seeds = self._mesh_ids.if_parted(mesh_ids), self.seeds_to_others(order)
            self._events.append(PartingOrdered(order.mesh_id, order.members, by, remembered, seeds))

        self._timers.at(now + order.wait / 1000, report_order)

    def seeds_to_others(self, order: Order) -> tuple[str, ...]:
        """Return this peer's seeds that lead to members which stay in the old mesh."""
        others = {row.address for row in self._table if row.name not in order.members}
        found = (
            text[:SEED_TEXT_LIMIT]
            for text, resolved in self._seeds.given.items()
            if not others.isdisjoint(resolved.addresses)
        )
        return tuple(islice(found, SEEDS_TOLD))
