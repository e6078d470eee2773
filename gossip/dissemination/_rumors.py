"""Rumors: the updates that a peer still passes on, and how often it sends each of them.

This is rumor mongering with a counter (Demers and others 1987).
It can miss a peer, so anti-entropy backs it (sync/_anti_entropy.py).

Each peer sends a rumor at most `multiplier * ceil(log10(n + 1))` times, as memberlist does (SWIM,
section 4.1, has lambda * log n).
Rumors with the fewest sends go first; among these, the newest.
A newer update about the same subject replaces the older one.
When the queue is full, the rumor with the most sends is dropped.
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import ceil, inf, log10

from gossamer.gossip.util import GossipConfig, Kind, counter, family, slotted

# Below ten members, the tree alone would use up all sends. During a new partition all of these can
# be lost, and digests do not show an accusation that only one peer knows.
_LEAST_FACTOR = 2
# Stop filling a datagram after this many rumors in a row did not fit.
_MISFITS = 8


def transmissions(multiplier: int, members: int) -> int:
    """Return how often to send a rumor in a mesh of `members` living members."""
    return multiplier * max(_LEAST_FACTOR, ceil(log10(members + 1)))


@slotted
class Rumor:
    """An update that this peer passes on."""

    key: object
    payload: bytes
    origin: str
    """The peer at the root of this rumor's tree."""
    received_from: str
    """The peer that sent it to us, and so does not need it."""
    in_digest_since: float = inf
    """When the digest began to cover it; infinity if the digest does not."""
    sends: int = 0
    rounds: int = 0
    """How many rounds chose their members for this rumor."""
    at_gateway: bool = False
    """Whether it begins to spread in this zone at this peer."""


class RumorQueue:
    """The rumors of one class, in the order in which they will be sent."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._slots: dict[object, Rumor] = {}
        # One level for each number of sends; within a level, the newest rumor is last.
        self._levels: list[dict[object, Rumor]] = [{}]
        self.dropped = 0

    def __len__(self) -> int:
        return len(self._slots)

    @property
    def first(self) -> Rumor | None:
        """The rumor that is sent next; None if there is none."""
        level = next(filter(None, self._levels), None)
        return next(reversed(level.values())) if level else None

    def add(self, rumor: Rumor) -> None:
        """Add a rumor; it replaces one with the same key."""
        key = rumor.key
        before = self._slots.pop(key, None)
        if before is not None:
            del self._levels[before.sends][key]
        elif len(self._slots) >= self._limit:
            self._evict()
        self._slots[key] = rumor
        self._levels[0][key] = rumor

    def discard(self, key: object) -> None:
        """Drop the rumor of `key`, if there is one."""
        rumor = self._slots.pop(key, None)
        if rumor is not None:
            del self._levels[rumor.sends][key]

    def quench(self, known_at: float) -> None:
        """Drop the rumors that the digest covered at that time: the others have them too."""
        for key, rumor in list(self._slots.items()):
            if rumor.in_digest_since < known_at:
                self.discard(key)

    def clear(self) -> None:
        """Drop everything, because no other member is left."""
        self._slots.clear()
        self._levels = [{}]

    def fill_datagram(self, space: int, limit: int, overhead: int) -> list[bytes]:
        """Return payloads that fit into `space` bytes, and count them as sent.

        Each one costs its length plus `overhead`; a rumor is dropped after `limit` sends.
        """
        chosen: list[Rumor] = []
        misfits = 0
        for level in self._levels:
            if not level:
                continue
            for rumor in reversed(level.values()):
                size = len(rumor.payload) + overhead
                if size <= space:
                    space -= size
                    chosen.append(rumor)
                    misfits = 0
                else:
                    misfits += 1
                    if misfits == _MISFITS:
                        break
            if misfits == _MISFITS:
                break
        # Inlined, because rounds in a large mesh spend most of their time here.
        levels = self._levels
        for rumor in chosen:
            key, sends = rumor.key, rumor.sends
            del levels[sends][key]
            rumor.sends = sends = sends + 1
            if sends >= limit:
                del self._slots[key]
            else:
                if len(levels) == sends:
                    levels.append({})
                levels[sends][key] = rumor
        return [rumor.payload for rumor in chosen]

    def sent(self, rumor: Rumor, times: int, limit: int) -> None:
        """Count further sends of a rumor."""
        if self._slots.get(rumor.key) is not rumor:
            return
        del self._levels[rumor.sends][rumor.key]
        rumor.sends += times
        if rumor.sends >= limit:
            del self._slots[rumor.key]
        else:
            self._place(rumor)

    def _place(self, rumor: Rumor) -> None:
        while len(self._levels) <= rumor.sends:
            self._levels.append({})
        self._levels[rumor.sends][rumor.key] = rumor

    def _evict(self) -> None:
        for level in reversed(self._levels):
            if level:
                key = next(iter(level))
                del level[key]
                del self._slots[key]
                self.dropped += 1
                return


# Compared by identity, because each rumor looks up its class in a dict.
@dataclass(frozen=True, slots=True, eq=False)
class RumorClass:
    """A class of rumors: its share of each datagram, and how often its rumors are sent.

    A storm in one class must not starve the others.
    So each class with waiting rumors is guaranteed its share of every datagram, and can use what
    the others leave.
    To add a class, add a row to `CLASSES`.
    """

    name: str
    """Its queue length is reported as `rumors_` and this name."""
    share: int
    """Its weight against the other classes that have waiting rumors."""
    sends: Callable[[GossipConfig, int, bool], int]
    """The total sends of one rumor, by configuration, number of living members, and storm."""


def _as_membership(config: GossipConfig, living: int, storm: bool) -> int:
    """As memberlist; in a storm only the first sends, because anti-entropy does the rest."""
    if storm:
        return config.tree_arity
    return transmissions(config.retransmit_multiplier, living)


def _as_registry(config: GossipConfig, living: int, storm: bool) -> int:
    """The first sends, and a few more in whole rounds, because the tree may miss members."""
    rounds = transmissions(config.registry_multiplier, living) // config.gossip_nodes + 1
    return config.tree_arity + rounds * config.gossip_nodes


def _as_unknown(config: GossipConfig, living: int, storm: bool) -> int:
    """As memberlist, even in a storm, because anti-entropy does not deliver them."""
    return config.tree_arity + transmissions(config.retransmit_multiplier, living)


MEMBERSHIP = RumorClass("membership", share=2, sends=_as_membership)
REGISTRY = RumorClass("registry", share=2, sends=_as_registry)
UNKNOWN = RumorClass("unknown", share=1, sends=_as_unknown)
"""Updates of kinds that only later versions understand."""

# A class without waiting rumors does not change the datagrams.
CLASSES = (MEMBERSHIP, REGISTRY, UNKNOWN)


class Lane:
    """The waiting rumors of one class, with the present limits of their sends."""

    __slots__ = ("kind", "limit", "limit_in_storm", "queue")

    def __init__(self, kind: RumorClass, queue_limit: int) -> None:
        self.kind = kind
        self.queue = RumorQueue(queue_limit)
        self.limit = 0
        self.limit_in_storm = 0

    def adapt(self, config: GossipConfig, living: int) -> None:
        """Adjust the limits to the number of living members."""
        self.limit = self.kind.sends(config, living, False)
        self.limit_in_storm = self.kind.sends(config, living, True)


def share_space(lanes: tuple[Lane, ...], space: int, overhead: int, *, storm: bool) -> list[bytes]:
    """Take rumors for `space` bytes, at least its share from each class; count them as sent.

    Each one costs its length plus `overhead`.
    """
    waiting = [lane for lane in lanes if lane.queue]
    shares = 0
    for lane in waiting:
        shares += lane.kind.share
    taken: list[bytes] = []
    for lane in waiting:
        share = lane.kind.share
        limit = lane.limit_in_storm if storm else lane.limit
        payloads = lane.queue.fill_datagram(space * share // shares, limit, overhead)
        space -= sum(map(len, payloads)) + overhead * len(payloads)
        shares -= share
        taken += payloads
    return taken


RUMORS = (
    *family(
        "gossamer_rumors",
        Kind.GAUGE,
        "rumors",
        "Updates queued for gossip, by class.",
        "class",
        {f"rumors_{kind.name}": kind.name for kind in CLASSES},
    ),
    counter(
        "rumors_dropped",
        "rumors",
        "Updates that were dropped from a full queue; anti-entropy delivers them.",
    ),
)
