"""Broadcast: updates spread at once along a tree, then in gossip rounds and by piggybacking.

Piggybacking is SWIM's (section 4.1), and the rounds are memberlist's; neither has a tree.
Plumtree (Leitao, Pereira, Rodrigues 2007) also backs a tree with gossip, but builds it with
messages. Here each peer computes an update's tree from its list of members.

A peer that learns of an update sends it to its children in the update's tree.
It does so with its next output, or, if it has just sent others, after a pause of `gather` seconds.
The pause grows while updates keep arriving, unless it gathers only a few changes of records.

A burst of updates would need a datagram per update and child.
So the peer sends the whole burst to a few random members instead, in full datagrams.
A steady stream of changes is no burst.

Each update is sent a limited number of times (_rumors.py).
The remaining sends happen in rounds, every `gossip_interval`, and in the free space of pings and
acks.

An occasional change of records in a small mesh needs neither tree nor rounds (_direct.py).

In a mesh with zones, all of this stays inside the zone for the changes of records, and gateways
carry them to the other zones (_gateways.py).
This needs that no member has `MemberFlags.PATH_FAULT`.
Updates about members ignore zones: they are rare, and a refutation must take every path.

Example: docs/explanation/rules-by-example.md#a-registration-spreads
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from math import gcd, inf
from zlib import crc32

from gossamer.gossip.context import Component, Context, Outcome
from gossamer.gossip.messages import (
    Ack,
    LaterUpdate,
    Message,
    Ping,
    ReceiptRequest,
    encode_body,
    messages_size,
    update_cost,
)
from gossamer.gossip.state import Address, Member, MemberFlags, read_tail
from gossamer.gossip.util import PACKET_LEAST, BoundedMap, GossipConfig, Metric, measured

from ._direct import DirectDelivery
from ._gateways import Gateways
from ._rumors import (
    CLASSES,
    MEMBERSHIP,
    REGISTRY,
    RUMORS,
    UNKNOWN,
    Lane,
    Rumor,
    RumorClass,
    RumorQueue,
    share_space,
)

# The tree reaches all members in a few hops, without any coordination.
#
# Each peer computes it from the sorted names of the living members, and from the update itself.
# The origin has position 0, and the peer at position p sends to the positions arity * p + 1 to
# arity * p + arity.
# To get positions, count the members from the origin in steps of a size that depends on the update.
# So each update has its own tree, and no peer is always an inner node.
#
# If a datagram is lost, or peers disagree about who is alive, the tree misses some members. Rounds
# and anti-entropy reach them.


def children(
    ring: Sequence[str], own_name: str, origin: str, payload: bytes, arity: int
) -> list[str]:
    """Return the members to which `own_name` sends an update that began at `origin`.

    `ring` contains the sorted names of the living members, including `own_name`.
    """
    n = len(ring)
    if n < 2:
        return []
    # An origin that is not in the ring gets the position where it would be.
    start = bisect_left(ring, origin) % n
    place = (bisect_left(ring, own_name) - start) % n
    step = _step(payload, n)
    position = place * pow(step, -1, n) % n
    first = arity * position + 1
    return [ring[(start + child * step) % n] for child in range(first, min(first + arity, n))]


def children_in_zone(
    near: Sequence[str], own_name: str, payload: bytes, arity: int, *, gateway: bool
) -> list[str]:
    """Return the members of its zone, `near`, to which `own_name` sends a change.

    A change can enter a zone at any member, so this tree has no root: each gateway takes its place.
    """
    n = len(near)
    start, step = crc32(payload, n), _step(payload, n)
    position = (bisect_left(near, own_name) - start) * pow(step, -1, n) % n
    first = arity * (position + 1)
    positions = [*range(arity if gateway else 0), *range(first, first + arity)]
    return [near[(start + each * step) % n] for each in positions if each < n and each != position]


def _step(payload: bytes, n: int) -> int:
    """Return a step size for this update that is coprime to `n`, so that it visits all members."""
    step = 1 + crc32(payload) % (n - 1) if n > 2 else 1
    while gcd(step, n) != 1:
        step = step % (n - 1) + 1
    return step


# Updates that one flush can send; the rest spreads in rounds, or by anti-entropy.
_FRESH_LIMIT = 256
# How many of these may be of kinds that this version does not understand.
_FRESH_UNKNOWN = 16
# From this many updates on, send them together. Each tree would use datagrams of its own, and all
# trees together would reach nearly every member: after a partition, with ten times the datagrams.
BURST = 8
# The same for updates about members, while they keep arriving.
_POURING = 2
# The same in a steady stream of changes, which must stay on its trees: random members leave some
# out, and so does a tree that only some peers follow.
_STEADY_BURST = 64
# If each peer sends a burst to four members, it reaches 98 % of the mesh without rounds; with two
# members, 80 %: the missed share s solves s = e^-2(1-s). The number of datagrams in a storm grows
# with the square of the mesh, so a large mesh uses two, and leaves the rest to rounds.
_SMALL_MESH = 128
_LARGE_FANOUT = 2
# This many waiting rumors are a storm. Each rumor then gets only as many sends as its first flush
# has: with memberlist's limit, most datagrams would carry what all members know already.
# Anti-entropy reaches the members that were missed.
STORM = 128
# The longest pause between flushes, as a multiple of `gather`.
LONGEST_PAUSE = 8
# As a multiple of `gather`. Changes that are further apart on average seldom share a datagram, so a
# longer pause would only delay them.
_SPARSE = 1.5
# Datagrams to one member per flush.
_FLUSH_DATAGRAMS = 8
# In bytes. Smaller updates fit into the smallest datagram of a peer with the longest name.
_SURELY_FITS = 900
# From this length on, CBOR needs two more bytes for the length of a byte string, as it does for
# 1,400.
_LEAST_PADDING = 256
# The most bytes that a datagram needs for an update beside the update itself (`update_cost`).
_OVERHEAD = 3


def burst_fanout(config: GossipConfig, members: int) -> int:
    """Return how many random members get a burst directly."""
    return config.tree_arity + 1 if members <= _SMALL_MESH else _LARGE_FANOUT


class Activity:
    """Whether a peer has updates to pass on only occasionally, or in every `interval`."""

    def __init__(self, interval: float) -> None:
        self._interval = interval
        self._began_at = self._updated_at = -inf

    def note(self, now: float) -> None:
        """Note an update."""
        if self.is_idle(now):
            self._began_at = now
        self._updated_at = now

    def is_idle(self, now: float) -> bool:
        """Whether there was no update for an interval."""
        return now >= self._updated_at + self._interval

    @property
    def is_steady(self) -> bool:
        """Whether the latest updates have gone on for longer than an interval."""
        return self._updated_at > self._began_at + self._interval


class Pause:
    """The least time between two flushes; each `gap` is the time since the last one."""

    def __init__(self, gather: float) -> None:
        self._shortest, self._longest = gather, LONGEST_PAUSE * gather
        self._has_flood = False
        self.seconds = gather

    @property
    def is_longest(self) -> bool:
        """Whether it cannot grow further."""
        return self.seconds >= self._longest

    def is_flooded(self, gap: float) -> bool:
        """Whether updates have made it the longest, and have left no gap of that length since."""
        return self._has_flood and gap <= 2 * self._longest

    def note_update(self, gap: float, *, waits: bool) -> None:
        """Double it if the first update of a flush has to wait; a quiet moment resets it."""
        self.seconds = min(2 * self.seconds, self._longest) if waits else self._shortest
        self._has_flood = self.is_longest or (self._has_flood and gap < self._longest)

    def note_changes(self, count: int, gap: float) -> None:
        """Reset it if the changes of one flush were sparse."""
        if gap > _SPARSE * self._shortest * count:
            self.seconds = self._shortest


class Broadcaster(Component):
    """Sends datagrams, fills them with rumors, and passes on updates that are new to this peer."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._seal = context.seal
        self._outbox = context.outbox
        limit = context.config.queue_limit
        self._lanes = tuple(Lane(kind, limit) for kind in CLASSES)
        self._lane = {lane.kind: lane for lane in self._lanes}
        self._membership = self._lane[MEMBERSHIP]
        self._registry = self._lane[REGISTRY]
        # The lanes whose rumors ignore zones.
        self._far_lanes = tuple(lane for lane in self._lanes if lane is not self._registry)
        self._zones = context.table.zones
        self._gateways = Gateways(context, self.send, self._split)
        self._direct = DirectDelivery(context, self._send_all)
        # Accusations from a burst. They only get the space that the classes leave.
        self.accusations = RumorQueue(limit)
        self._queues = (*(lane.queue for lane in self._lanes), self.accusations)
        # Set while a newcomer merges the state of the mesh, which all others have already.
        self.muted = False
        self._fresh: dict[object, tuple[Lane, Rumor]] = {}
        self._fresh_unknown = 0
        self.flush_at = inf
        """From when on `Gossip.take_output` sends the new updates; infinity if there are none."""
        self.flushed_at = float("-inf")
        """When new updates were last sent."""
        self._activity = Activity(context.config.gossip_interval)
        self._pause = Pause(context.config.gather)
        # The number of living members to which the limits of the lanes belong.
        self._adapted_to = 0
        self.narrow: frozenset[Address] = frozenset()
        """Addresses of members that large datagrams do not reach; they get smaller ones."""
        # The epoch, and the space for updates in a datagram without messages.
        self._space_for: tuple[int, int] = (-1, 0)
        self._round_waits = False

    @property
    def by_zones(self) -> bool:
        """Whether the changes of records stay in their zone, except at its gateways."""
        return self._zones.have_tree and self._config.eager and self._reaches_all

    @property
    def _reaches_all(self) -> bool:
        """Whether this peer shares a version of IP with all members, and has no path fault."""
        marks = read_tail(self._me.tail).marks
        return not self._table.foreign and MemberFlags.PATH_FAULT not in marks

    def may_send_directly(self, now: float) -> bool:
        """Whether an own change can go to all members; frequent ones are cheaper in batches."""
        is_occasional = self._activity.is_idle(now)
        has_zones = self._zones.have_tree
        return is_occasional and self._direct.is_usable and not has_zones and self._reaches_all

    @property
    def has_storm(self) -> bool:
        """Whether the waiting updates about members are a storm."""
        return len(self._membership.queue) >= STORM

    def is_flooded(self, now: float) -> bool:
        """Whether updates keep arriving, after a time in which they were very frequent."""
        return self._pause.is_flooded(now - self.flushed_at)

    def queue(self, kind: RumorClass) -> RumorQueue:
        """Return the waiting rumors of a class."""
        return self._lane[kind].queue

    def sends(self, kind: RumorClass) -> int:
        """Return how often a rumor of a class is sent in total, under present conditions."""
        self._adapt()
        lane = self._lane[kind]
        return lane.limit_in_storm if self.has_storm else lane.limit

    def metrics(self) -> Iterator[Metric]:
        """Return the number of waiting rumors by class, and of dropped ones."""
        waiting = {f"rumors_{lane.kind.name}": len(lane.queue) for lane in self._lanes}
        waiting[f"rumors_{MEMBERSHIP.name}"] += len(self.accusations)
        dropped = sum(queue.dropped for queue in self._queues) + self._gateways.dropped
        return measured(RUMORS, {**waiting, "rumors_dropped": dropped})

    def broadcast(
        self,
        kind: RumorClass,
        key: object,
        payload: bytes,
        origin: str,
        received_from: str,
        now: float,
        *,
        urgent: bool = True,
        in_digest: bool = True,
        is_direct: bool = False,
    ) -> None:
        """Pass on an update that is new to this peer.

        If it is not `urgent`, it spreads only in rounds, to one member each, and on other
        datagrams.
        `in_digest` says whether the digest covers it, and `is_direct` whether it is a delta that
        its owner sends to all members.
        """
        if self._table.living < 2:
            return  # no other member; exchanges will bring the state later
        if len(payload) > _SURELY_FITS and update_cost(payload) > self._free_space([]):
            # It fitted only into the datagrams of a peer with a shorter name, so this peer can
            # never send it.
            self._counters.add("rumors_too_large")
            return
        if self.muted and origin != self._me.name:
            return
        rumor = Rumor(key, payload, origin, received_from, now if in_digest else inf)
        self._activity.note(now)
        lane = self._lane[kind]
        if is_direct and self._direct.is_usable:
            self._direct.deliver(rumor, now)
            # It starts no round, but is still piggybacked: on a leave notice, for example.
            lane.queue.add(rumor)
            lane.queue.sent(rumor, self._config.tree_arity, self.sends(kind))
            return
        self._schedule_round(now)
        if not urgent:
            lane.queue.discard(key)
            self._fresh.pop(key, None)
            self.accusations.add(rumor)
            return
        self.accusations.discard(key)
        lane.queue.add(rumor)
        if not self._config.eager:
            return
        if kind is REGISTRY and self.by_zones:
            rumor.at_gateway = self._gateways.take(rumor)
        if kind is UNKNOWN and key not in self._fresh:
            if self._fresh_unknown >= _FRESH_UNKNOWN:
                return
            self._fresh_unknown += 1
        if len(self._fresh) < _FRESH_LIMIT or key in self._fresh:
            self._fresh[key] = (lane, rumor)
        if self.flush_at == inf:
            self._schedule_flush(now)

    def _schedule_flush(self, now: float) -> None:
        self.flush_at = max(now, self.flushed_at + self._pause.seconds)
        self._pause.note_update(now - self.flushed_at, waits=self.flush_at > now)
        if self.flush_at > now:
            self._timers.at(self.flush_at, self.flush)

    def flush(self, now: float) -> None:
        """Send all new updates: each along its tree, or a burst together."""
        if self.flush_at == inf:
            return
        self.flush_at = inf
        fresh = list(self._fresh.values())
        if all(lane is self._registry for lane, _ in fresh):
            self._pause.note_changes(len(fresh), now - self.flushed_at)
        self.flushed_at = now
        self._fresh.clear()
        self._fresh_unknown = 0
        if self.by_zones:
            self._flush([each for each in fresh if each[0] is not self._registry], in_zone=False)
            self._flush([each for each in fresh if each[0] is self._registry], in_zone=True)
        else:
            self._flush(fresh, in_zone=False)
        self._gateways.flush(now)

    def _flush(self, fresh: list[tuple[Lane, Rumor]], *, in_zone: bool) -> None:
        if not fresh:
            return
        if self.has_storm or self._is_burst(fresh):
            self._flush_together(fresh, self._zones.near if in_zone else self._table.ring)
        else:
            self._flush_apart(fresh, self._targets_in_zone if in_zone else self._targets)

    def _is_burst(self, fresh: list[tuple[Lane, Rumor]]) -> bool:
        about_members = sum(lane is self._membership for lane, _ in fresh)
        if about_members >= (_POURING if self._pause.is_longest else BURST):
            return True
        return len(fresh) >= (_STEADY_BURST if self._activity.is_steady else BURST)

    def _flush_apart(
        self, fresh: list[tuple[Lane, Rumor]], targets: Callable[[Rumor], list[str]]
    ) -> None:
        """Send each rumor to its children in its tree."""
        self._adapt()
        storm = self.has_storm
        by_target: dict[str, list[bytes]] = {}
        for lane, rumor in fresh:
            for name in targets(rumor):
                by_target.setdefault(name, []).append(rumor.payload)
            limit = lane.limit_in_storm if storm else lane.limit
            # Peers at the edge of the tree have no children, but need no more rounds than others.
            lane.queue.sent(rumor, self._config.tree_arity, limit)
        for name, payloads in by_target.items():
            self._send_all([name], payloads)

    def _flush_together(self, fresh: list[tuple[Lane, Rumor]], ring: list[str]) -> None:
        """Send a burst to a few random members of `ring`."""
        self._adapt()
        storm = self.has_storm
        names = self._at_random(ring)
        if self._lane[UNKNOWN].queue:
            # The flush has a limit, so the updates that this version understands come first.
            fresh = sorted(fresh, key=lambda each: each[0].kind is UNKNOWN)
        for lane, rumor in fresh:
            limit = lane.limit_in_storm if storm else lane.limit
            lane.queue.sent(rumor, len(names), limit)
        self._send_all(names, [rumor.payload for _, rumor in fresh])

    def quench(self, known_at: float) -> None:
        """Drop rumors that the digest covered at that time, because the others have them too."""
        for queue in self._queues:
            queue.quench(known_at)

    def discard(self, key: object) -> None:
        """Drop a membership rumor."""
        self._membership.queue.discard(key)
        self.accusations.discard(key)

    def send(
        self,
        address: Address,
        to_epoch: int,
        messages: list[Message],
        first: Sequence[bytes] = (),
    ) -> None:
        """Send messages, then the updates in `first`, then as many rumors as fit.

        If `first` is too large, the rest of it goes ahead in separate datagrams.
        """
        updates: list[bytes] = []
        if not (first or self._waiting):  # the usual case; measuring the messages encodes them
            self._outbox.send(address, to_epoch, messages, updates)
            return
        space = self._free_space(messages) - self._excess(address)
        for update in first:
            cost = update_cost(update)
            if cost <= space:
                updates.append(update)
                space -= cost
            else:
                self._outbox.send(address, to_epoch, [], [update])
        # Add rumors only if the address belongs to a member. Otherwise a ping with a forged source
        # address would make this peer send many times its size to a third party. Without an epoch,
        # the receiver would ignore them anyway.
        if to_epoch and self._table.lives_at(address):
            lanes = self._lanes
            # The request for a write ack brings the change along, or it would have to be repeated.
            if (
                self.by_zones
                and self._zones.is_far(address)
                and not any(isinstance(message, ReceiptRequest) for message in messages)
            ):
                lanes = self._far_lanes
            updates += self._piggyback(lanes, space)
        self._outbox.send(address, to_epoch, messages, updates)

    def send_alone(
        self, address: Address, to_epoch: int, message: Ping | Ack, *, large: bool
    ) -> None:
        """Send a message without updates; `large` pads it to the largest datagram."""
        if large:
            message.padding = bytes(_LEAST_PADDING)
            message.padding = bytes(_LEAST_PADDING + self._free_space([message]))
        self._outbox.send(address, to_epoch, [message], [])

    def _excess(self, *addresses: Address) -> int:
        """Return how much smaller than usual a datagram to these addresses has to be."""
        if self.narrow and not self.narrow.isdisjoint(addresses):
            return self._config.packet_limit - PACKET_LEAST
        return 0

    def _targets(self, rumor: Rumor) -> list[str]:
        table, own = self._table, self._me.name
        ring = table.ring
        arity = self._config.tree_arity
        if len(ring) <= arity + 2:
            return [name for name in ring if name not in (own, rumor.received_from)]
        targets = children(ring, own, rumor.origin, rumor.payload, arity)
        return [name for name in targets if name != rumor.received_from]

    def _targets_in_zone(self, rumor: Rumor) -> list[str]:
        near, arity = self._zones.near, self._config.tree_arity
        own = self._me.name
        targets = children_in_zone(near, own, rumor.payload, arity, gateway=rumor.at_gateway)
        return [name for name in targets if name != rumor.received_from]

    def _at_random(self, ring: list[str]) -> list[str]:
        """Return the few random members that get a burst directly."""
        wanted = burst_fanout(self._config, len(ring))
        chosen = self._rng.sample(ring, min(wanted + 1, len(ring)))
        return [name for name in chosen if name != self._me.name][:wanted]

    def _adapt(self) -> None:
        """Update the limits of all lanes if the number of living members has changed."""
        living = self._table.living
        if self._adapted_to != living:
            self._adapted_to = living
            for lane in self._lanes:
                lane.adapt(self._config, living)

    def _free_space(self, messages: list[Message]) -> int:
        """Return how many bytes of updates fit beside these messages."""
        me = self._me
        if self._space_for[0] != me.epoch:
            body = len(encode_body(me.name, me.epoch, [], [])) + 2
            self._space_for = me.epoch, self._config.packet_limit - self._seal.overhead - body
        space = self._space_for[1]
        return space - messages_size(messages) + 1 if messages else space

    def _piggyback(
        self, lanes: tuple[Lane, ...], space: int, *, accusations: bool = True
    ) -> list[bytes]:
        """Take rumors for `space` bytes; accusations only get the space that the classes leave."""
        self._adapt()
        storm = self.has_storm
        taken = share_space(lanes, space, _OVERHEAD, storm=storm)
        if accusations and self.accusations:
            space -= sum(map(len, taken)) + _OVERHEAD * len(taken)
            lane = self._membership
            limit = lane.limit_in_storm if storm else lane.limit
            taken += self.accusations.fill_datagram(space, limit, _OVERHEAD)
        return taken

    def _send_all(self, names: list[str], payloads: list[bytes]) -> None:
        """Send the same updates to several members, in as few datagrams as possible."""
        members = [self._table.rows[name] for name in names]
        for batch in islice(self._split(payloads, [], members), _FLUSH_DATAGRAMS):
            self._outbox.send_to_all(members, batch)

    def _split(
        self, payloads: list[bytes], messages: list[Message], members: list[Member]
    ) -> Iterator[list[bytes]]:
        """Divide updates into those of single datagrams, each with these messages."""
        excess = self._excess(*(member.address for member in members))
        space = full = self._free_space(messages) - excess
        batch: list[bytes] = []
        for payload in payloads:
            cost = update_cost(payload)
            if cost > space and batch:
                yield batch
                batch, space = [], full
            batch.append(payload)
            space -= cost
        yield batch

    def _schedule_round(self, now: float) -> None:
        if not self._round_waits and self._config.rounds:
            self._round_waits = True
            # Soon, because some members wait for it: the tree has missed them. A random phase,
            # because many peers received the same update at the same time.
            wait = self._config.gossip_interval * (0.2 + self._rng.random() / 5)
            self._timers.at(now + wait, self._round)

    def _round(self, now: float) -> None:
        self._round_waits = False
        if len(self._table.ring) < 2:
            for queue in self._queues:
                queue.clear()
            return
        if self.by_zones:
            self._send_round(self._far_lanes, self._table.ring, accusations=True)
            if len(self._zones.near) > 1:
                self._send_round((self._registry,), self._zones.near, accusations=False)
            else:
                self._registry.queue.clear()
        else:
            self._send_round(self._lanes, self._table.ring, accusations=True)
        if self._waiting:
            self._round_waits = True
            self._timers.at(now + self._config.gossip_interval, self._round)

    def _send_round(self, lanes: tuple[Lane, ...], ring: list[str], *, accusations: bool) -> None:
        """Send the rumors of some lanes to a few members of `ring`."""
        queues = [lane.queue for lane in lanes] + ([self.accusations] if accusations else [])
        waiting = [rumor for queue in queues if (rumor := queue.first) is not None]
        if not waiting:
            return
        newest = min(waiting, key=lambda rumor: rumor.sends)
        for number, name in enumerate(self._partners(newest, ring)):
            member = self._table.rows[name]
            space = self._free_space([]) - self._excess(member.address)
            updates = self._piggyback(lanes, space, accusations=accusations and number == 0)
            if updates:
                self._outbox.send(member.address, member.epoch, [], updates)

    def _partners(self, rumor: Rumor, ring: list[str]) -> list[str]:
        """Return the members to which a round sends.

        For the same rumor, all peers choose members at the same distances in the ring.
        So each member gets it from equally many others; random choices would leave some out.
        """
        nodes = self._config.gossip_nodes
        n, place = len(ring), bisect_left(ring, self._me.name)
        most = n - 1  # distances
        step = _step(rumor.payload, most) if most > 1 else 1
        earlier = crc32(rumor.payload, n) + rumor.rounds * nodes
        rumor.rounds += 1
        turns = range(earlier, earlier + min(nodes, most))
        return [ring[(place + 1 + turn * step % most) % n] for turn in turns]

    @property
    def _waiting(self) -> bool:
        return any(self._queues)


# About 200 bytes each. If an entry is dropped, its update can spread a second time, until each peer
# has sent it often enough again.
_ORIGINS_LIMIT = 16_384


class UnknownUpdates(Component):
    """Passes on updates of kinds that only later versions understand.

    Every such update begins with [kind, origin, epoch, number, ...].
    The origin numbers its updates, and each peer passes on only those with a higher (epoch, number)
    than the last one of the same kind.

    Two updates in quick succession take different trees, and the second may overtake the first,
    which then stops spreading.
    So each update must contain everything that its origin has to say about its kind.

    An epoch that the origin's member row does not have is ignored.
    Otherwise a forged update with a future epoch would block all real ones until the origin's clock
    gets there.
    """

    def __init__(self, context: Context, broadcaster: Broadcaster) -> None:
        super().__init__(context)
        self._epochs = context.epochs
        self._broadcaster = broadcaster
        # By origin and kind: the last epoch and number. The latest change is at the end.
        self._last = BoundedMap[tuple[str, int], tuple[int, int]](_ORIGINS_LIMIT)

    def __len__(self) -> int:
        return len(self._last)

    def on_update(self, update: LaterUpdate, payload: bytes, source: str, now: float) -> Outcome:
        """Pass on an update if it is newer than the last one of the same origin and kind."""
        self._counters.add("unknown")
        if not self._epochs.plausible(update.epoch, now):
            self._counters.add("refused_epoch_ahead")
            return Outcome.DECLINED
        if update.origin == self._me.name:
            return Outcome.UNCHANGED  # an earlier process of ours ran a later version
        row = self._table.get(update.origin)
        if row is not None and row.epoch != update.epoch:
            # The announcement of a new epoch may still be on its way. Declined updates are accepted
            # later.
            return Outcome.DECLINED if update.epoch > row.epoch else Outcome.UNCHANGED
        key = update.origin, update.kind
        standing = update.epoch, update.number
        if standing <= self._last.get(key, (-1, -1)):
            return Outcome.UNCHANGED
        self._last.keep(key, standing)
        self._broadcaster.broadcast(
            UNKNOWN, key, payload, update.origin, source, now, in_digest=False
        )
        return Outcome.CHANGED
