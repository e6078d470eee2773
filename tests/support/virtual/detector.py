"""The member table of one peer, on which a test builds single parts of the failure detector.

Unlike a `Bench`, nothing else runs, so each ping and each timer belongs to the part under test.
A member's zone is its name before a hyphen: `east-1` is in `east`, and `a` has no zone.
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
from virtual.cores import EPOCH, NOW, SEAL, about

OVERLOADED = write_tail(OWN_TAIL, marks=MemberFlags.OVERLOADED)
UNREACHED = write_tail(OWN_TAIL, marks=MemberFlags.UNREACHED)
IPV6_ADDRESS = ("2001:db8::1", 7940)


def zone_of(name: str) -> str:
    return name.rpartition("-")[0]


def members_of(**sizes: int) -> list[str]:
    """Return the names for zones of these sizes."""
    return [f"{zone}-{number}" for zone, size in sizes.items() for number in range(size)]


class Datagram(NamedTuple):
    address: Address
    epoch: int
    message: Any
    updates: Sequence[bytes] = ()


class Rumor(NamedTuple):
    payload: bytes
    urgent: bool
    in_digest: bool


class RecordingBroadcaster:
    """Keeps datagrams and rumors in place of sending them."""

    def __init__(self) -> None:
        self.datagrams: list[Datagram] = []
        self.rumors: dict[object, Rumor] = {}

    def send(
        self, address: Address, epoch: int, messages: list[Message], first: Sequence[bytes] = ()
    ) -> None:
        [message] = messages or [None]
        self.datagrams.append(Datagram(address, epoch, message, tuple(first)))

    def send_alone(self, address: Address, epoch: int, message: Message, *, large: bool) -> None:
        self.send(address, epoch, [message])

    def broadcast(
        self, kind: object, key: object, payload: bytes, *route: object,
        urgent: bool = True, in_digest: bool = True,
    ) -> None:  # fmt: skip
        self.rumors[key] = Rumor(payload, urgent, in_digest)

    def discard(self, key: object) -> None:
        self.rumors.pop(key, None)


class Detector:
    """A peer that lists these members as alive and verified, each on a host of its own."""

    def __init__(self, *names: str, me: str = "me", seed: int = 1, **config: Any) -> None:
        zone, rng = zone_of(me), Random(seed)
        self.now = NOW
        self.me = Identity(me, EPOCH, 1, ("10.1.0.1", 7940), zone)
        settings = GossipConfig(name=me, zone=zone, **config)
        self.context = context = Context.create(settings, self.me, SEAL, rng, NOW)
        self.rows = context.table.rows
        self.broadcaster = RecordingBroadcaster()
        self.sequence = SequenceNumbers(rng)
        self.order = ProbeOrder(rng, zone)
        self.local_member = LocalMember(context, self.broadcaster)
        self.membership = Membership(
            context, self.broadcaster, self.order, self.local_member, left_by=lambda _: -1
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

    def run(self, seconds: float) -> None:
        """Advance the clock, and run each timer at its time."""
        timers, until = self.context.timers, self.now + seconds
        for _ in range(10_000):
            if timers.deadline > until:
                self.now = until
                return
            self.now = max(self.now, timers.deadline)
            assert timers.run(self.now, 1000), "timers keep setting each other for the same time"
        raise AssertionError("the timers never pause")

    def sent(self, kind: type = object) -> list[Datagram]:
        """Drain the datagrams, and return those with this kind of message."""
        datagrams, self.broadcaster.datagrams = self.broadcaster.datagrams, []
        return [datagram for datagram in datagrams if isinstance(datagram.message, kind)]

    def events(self, kind: type) -> list[Any]:
        """Drain the events, and return those of this kind."""
        events = [event for event in self.context.events if isinstance(event, kind)]
        self.context.events.clear()
        return events

    def counts(self, prefix: str) -> dict[str, int]:
        """Return the counters with this prefix that are not zero, by the rest of their names."""
        return {
            name.removeprefix(prefix): count
            for name, count in self.context.counters.items()
            if count and name.startswith(prefix)
        }
