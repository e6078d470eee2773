"""Direct delivery: in a small mesh, the owner sends an occasional change to all members itself.

An idle process spends more CPU time on waking up than on a datagram. With the tree and its rounds,
each member wakes five times for a change: to receive it, for its round, and for three repeats.
Here only the owner and two deputies repeat it, after the same delay, so that their repeats arrive
together. The deputies are there in case the owner dies or cannot reach a member.

If a member first gets the change from another peer than the owner, datagrams are being lost. It
then does as the owner did: it sends it to all, and repeats that. Piggybacking and anti-entropy
reach the remaining members.

The owner marks such a delta, so members need not agree that it is occasional.
"""

from bisect import bisect_left
from collections.abc import Callable
from functools import partial
from zlib import crc32

from gossamer.gossip.context import Component, Context
from gossamer.gossip.util import GossipConfig

from ._rumors import Rumor

# In a larger mesh, the owner's sends would take longer than a second hop.
_MAX_MEMBERS = 12
# With one, more changes than with the tree need anti-entropy if 30 % of the datagrams are lost.
_DEPUTIES = 2
# As a share of `gossip_interval`: the earliest time at which a round would repeat a change.
_REPEAT_DELAY = 0.2


def suits_direct_delivery(config: GossipConfig, members: int) -> bool:
    """Whether a mesh has a suitable size and settings; in the smallest ones, all send to all."""
    return config.tree_arity + 2 < members <= _MAX_MEMBERS and config.eager and config.rounds


class DirectDelivery(Component):
    """Sends this peer's marked deltas to all members, and repeats those of all owners."""

    def __init__(
        self, context: Context, send_all: Callable[[list[str], list[bytes]], None]
    ) -> None:
        super().__init__(context)
        self._send_all = send_all
        self._has_repeat = False

    @property
    def is_usable(self) -> bool:
        """Whether the mesh is suitable, and no repeat is pending."""
        return suits_direct_delivery(self._config, len(self._table.ring)) and not self._has_repeat

    def deliver(self, rumor: Rumor, now: float) -> None:
        """Do this peer's share for a marked delta."""
        if rumor.received_from != rumor.origin:  # an own change, or one that was lost on its way
            self._send(rumor)
        elif not self._is_deputy(rumor):
            return
        self._has_repeat = True
        delay = _REPEAT_DELAY * self._config.gossip_interval
        self._timers.at(now + delay, partial(self._repeat, rumor))

    def _is_deputy(self, rumor: Rumor) -> bool:
        others = [name for name in self._table.ring if name != rumor.origin]
        place = bisect_left(others, self._me.name)
        return (place - crc32(rumor.payload)) % len(others) < _DEPUTIES

    def _repeat(self, rumor: Rumor, _now: float) -> None:
        self._has_repeat = False
        self._send(rumor)

    def _send(self, rumor: Rumor) -> None:
        holders = self._me.name, rumor.origin, rumor.received_from
        self._send_all([name for name in self._table.ring if name not in holders], [rumor.payload])
