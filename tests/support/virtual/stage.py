"""A stage for one component of the protocol: its context, a clock, and a record of its output.

Unlike on a `Bench`, nothing else runs, so each datagram and each timer is that of the component.
"""

from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Any, NamedTuple

from gossamer.gossip import Address, GossipConfig, Member, Status
from gossamer.gossip.context import Context, Identity, SequenceNumbers
from gossamer.gossip.membership import LocalMember, Membership, ProbeOrder
from gossamer.gossip.messages import Message
from gossamer.gossip.state import OWN_TAIL, MemberFlags, MemberUpdate, update_about, write_tail
from virtual.cores import EPOCH, NOW, SEAL, about, context

OVERLOADED = write_tail(OWN_TAIL, marks=MemberFlags.OVERLOADED)
UNREACHED = write_tail(OWN_TAIL, marks=MemberFlags.UNREACHED)
IPV6_ADDRESS = ("2001:db8::1", 7940)


def zone_of(name: str) -> str:
    """Return the name before its hyphen: `east-1` is in `east`, and `a` has no zone."""
    return name.rpartition("-")[0]


def members_of(**sizes: int) -> list[str]:
    """Return the names for zones of these sizes."""
    return [f"{zone}-{number}" for zone, size in sizes.items() for number in range(size)]


def drain[T](items: list[T]) -> list[T]:
    """Return the items of a list, and empty it."""
    taken = items.copy()
    items.clear()
    return taken


class Datagram(NamedTuple):
    address: Address
    epoch: int
    message: Message | None
    updates: tuple[bytes, ...] = ()


class Rumor(NamedTuple):
    payload: bytes
    origin: str
    source: str
    urgent: bool = True
    in_digest: bool = True
    is_direct: bool = False


class RecordingBroadcaster:
    """Stands for `Broadcaster`, and sends nothing."""

    def __init__(self) -> None:
        self.datagrams: list[Datagram] = []
        self.rumors: list[Rumor] = []
        self.queued: dict[object, Rumor] = {}
        """The latest rumor of each key, unless it was discarded."""
        self.is_direct = False

    def send(
        self, address: Address, epoch: int, messages: list[Message], first: Sequence[bytes] = ()
    ) -> None:
        [message] = messages or [None]
        self.datagrams.append(Datagram(address, epoch, message, tuple(first)))

    def send_alone(self, address: Address, epoch: int, message: Message, *, large: bool) -> None:
        self.send(address, epoch, [message])

    def broadcast(self, _kind, key, payload, origin, source, _now, **options: bool) -> None:
        self.queued[key] = Rumor(payload, origin, source, **options)
        self.rumors.append(self.queued[key])

    def may_send_directly(self, _now: float) -> bool:
        return self.is_direct

    def discard(self, key: object) -> None:
        self.queued.pop(key, None)


class Stage:
    """The peer `me` with these settings and no members, or the peer of a given context."""

    def __init__(self, given: Context | None = None, **config: Any) -> None:
        self.context = given or context(**config)
        self.me, self.table, self.store = self.context.me, self.context.table, self.context.store
        self.signals, self.counters = self.context.signals, self.context.counters
        self.broadcaster = RecordingBroadcaster()
        self.now = NOW

    def put(self, name: str, status: Status = Status.ALIVE, **changes: Any) -> Member:
        """Write a row of the member table."""
        return self.table.put(about(name, status, **changes), self.now)

    def record(self, signal: str) -> list[tuple[Any, ...]]:
        """Return a list that collects the arguments of a signal from now on."""
        calls: list[tuple[Any, ...]] = []
        getattr(self.signals, signal).listen(lambda *arguments: calls.append(arguments))
        return calls

    def run(self, seconds: float) -> None:
        """Advance the clock, and run each timer at its time."""
        timers, until = self.context.timers, self.now + seconds
        for _ in range(10_000):
            if timers.deadline > until:
                self.now = until
                return
            self.now = max(self.now, timers.deadline)
            timers.run(self.now, most=1)
        raise AssertionError("the timers do not come to rest")

    def sent(self, kind: type = object) -> list[Datagram]:
        """Drain the datagrams, and return those with this kind of message."""
        datagrams = drain(self.broadcaster.datagrams)
        return [datagram for datagram in datagrams if isinstance(datagram.message, kind)]

    def rumors(self) -> list[Rumor]:
        return drain(self.broadcaster.rumors)

    def events(self, kind: type = object) -> list[Any]:
        """Drain the events, and return those of this kind."""
        return [event for event in drain(self.context.events) if isinstance(event, kind)]

    def counts(self, prefix: str) -> dict[str, int]:
        """Return the counters with this prefix that are not zero, by the rest of their names."""
        return {
            name.removeprefix(prefix): count
            for name, count in self.context.counters.items()
            if count and name.startswith(prefix)
        }


class Detector(Stage):
    """A stage with a `Membership`, which lists these members as alive and verified.

    Each has a host of its own, and the zone that its name gives.
    """

    def __init__(self, *names: str, me: str = "me", **config: Any) -> None:
        zone, rng = zone_of(me), Random(1)
        identity = Identity(me, EPOCH, 1, ("10.1.0.1", 7940), zone)
        settings = GossipConfig(name=me, zone=zone, **config)
        super().__init__(Context.create(settings, identity, SEAL, rng, NOW))
        self.rows = self.table.rows
        self.sequence = SequenceNumbers(rng)
        self.order = ProbeOrder(rng, zone)
        self.local_member = LocalMember(self.context, self.broadcaster)
        self.membership = Membership(
            self.context, self.broadcaster, self.order, self.local_member, left_by=lambda _: -1
        )
        for name in names:
            self.add(name)

    def add(self, name: str, **changes: Any) -> Member:
        """List a new member."""
        address = "10.0.{}.{}".format(*divmod(len(self.rows) + 1, 256)), 7940
        self._merge(about(name, **{"zone": zone_of(name), "address": address, **changes}), "met")
        return self.rows[name]

    def tell(self, name: str, status: Status, accuser: str = "judge", **changes: Any) -> None:
        """Deliver a rumor about a member; one that says alive has the next incarnation."""
        row = self.rows[name]
        if status is Status.ALIVE:
            changes.setdefault("incarnation", row.incarnation + 1)
        accuser = accuser if status in (Status.SUSPECT, Status.DEAD) else ""
        self._merge(replace(update_about(row, accuser), status=status, **changes), "rumor")

    def _merge(self, update: MemberUpdate, channel: Any) -> None:
        self.membership.merge(update, update.encode(), "teller", channel, self.now)

    def forget(self, name: str) -> None:
        """Remove a member from the table."""
        self.order.remove(name)
        self.context.table.remove(name)

    def measure(self, name: str, round_trip: float) -> None:
        """Note an earlier answer; the first one from a named zone counts for all its members."""
        self.membership.round_trips.note(self.rows[name], self.now - round_trip, self.now)

    def miss(self, count: int, *, answered: int = 0) -> None:
        """Make the sample of the mesh show this many silent and answering members."""
        for number in range(count + answered):
            self.context.answers.note(f"sampled {number}", number >= count, self.now)

    def isolate(self) -> None:
        self.context.isolation.note_silence(self.now)
