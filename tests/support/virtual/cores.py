"""Protocol cores for tests: one core against a scripted mesh, or several on a fake link."""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Any

from gossamer.gossip import (
    Address,
    EarlierMesh,
    Event,
    Exchange,
    Gossip,
    GossipConfig,
    KeyRefused,
    Observer,
    Output,
    Runner,
    Seal,
    Status,
    VersionRefused,
    encode,
)
from gossamer.gossip.context import Context, Identity
from gossamer.gossip.envelope import ChecksumSeal
from gossamer.gossip.messages import (
    Ask,
    DatagramBody,
    Message,
    Open,
    decode_body,
    encode_body,
    encode_delta,
)
from gossamer.gossip.state import OWN_TAIL, MemberUpdate, Operation

EPOCH = 1_700_000_000_000
NOW = 1000.0
ROOT = bytes(16)
SEAL = ChecksumSeal("default")


def address_of(name: str) -> Address:
    """Return the address that tests give to the member `name`."""
    return f"10.0.{sum(name.encode()) % 256}.{len(name)}", 7940


def about(name: str, status: Status = Status.ALIVE, **changes: Any) -> MemberUpdate:
    """Return an update about a member in its first incarnation; any accuser is `judge`.

    The member has the capabilities of this version.
    """
    values: dict[str, Any] = {
        "epoch": EPOCH,
        "incarnation": 0,
        "status": status,
        "address": address_of(name),
        "zone": "",
        "nonce": sum(name.encode()),
        "accuser": "judge" if status in (Status.SUSPECT, Status.DEAD) else "",
        "tail": OWN_TAIL,
        **changes,
    }
    return MemberUpdate(name, **values)


def datagram(
    source: str,
    messages: Iterable[Message] = (),
    updates: Iterable[bytes] = (),
    *,
    epoch: int = EPOCH,
    to_epoch: int = EPOCH,
    cluster: str = "default",
) -> bytes:
    """Return a datagram from `source`."""
    body = encode_body(source, epoch, list(messages), list(updates))
    return ChecksumSeal(cluster).seal(body, to_epoch)


def delta(owner: str, since: int, *operations: Operation, epoch: int = EPOCH) -> bytes:
    """Return the update that carries an owner's operations."""
    return encode_delta(owner, epoch, since, list(operations))


def gossip(
    name: str,
    *,
    seed: int = 1,
    epoch: int = EPOCH,
    nonce: int = 0,
    seal: Seal | None = None,
    earlier_mesh: Sequence[int] | EarlierMesh | None = None,
    **config: Any,
) -> Gossip:
    """Return a new core; `earlier_mesh` may be only the ids of that mesh."""
    if isinstance(earlier_mesh, Sequence):
        earlier_mesh = EarlierMesh(earlier_mesh)
    return Gossip(
        GossipConfig(name=name, **config),
        epoch=epoch,
        nonce=nonce or sum(name.encode()),
        advertise=address_of(name),
        rng=random.Random(seed),
        now=NOW,
        seal=seal,
        earlier_mesh=earlier_mesh,
    )


def context(name: str = "me", *, wall_ms: int | None = None, **config: Any) -> Context:
    """Return the context that one part of the protocol needs, to build that part alone."""
    me = Identity(name, EPOCH, sum(name.encode()), address_of(name), "")
    settings = GossipConfig(name=name, **config)
    return Context.create(settings, me, SEAL, random.Random(1), NOW, wall_ms=wall_ms)


@dataclass
class Sent:
    """A datagram that a core sent, decoded."""

    address: Address
    to_epoch: int
    packet: DatagramBody
    size: int

    def kinds(self) -> list[type[Message]]:
        """Return the kinds of its messages."""
        return [type(message) for message in self.packet.messages]

    def told[T](self, kind: type[T]) -> T:
        """Return its first message of this kind."""
        return next(message for message in self.packet.messages if isinstance(message, kind))


class Bench:
    """One real core; the test plays all other members and reads what the core sends.

    The core receives plain text. Its own datagrams are opened with `opener`.
    """

    def __init__(self, name: str = "me", *, opener: Seal = SEAL, **options: Any) -> None:
        self.core = gossip(name, **options)
        self._opener = opener
        self.inside = self.core.inside
        self.context = self.inside.context
        self.now = NOW
        # Output that was taken from the core, and that the test has not read yet.
        self._datagrams: list[tuple[Address, bytes]] = []
        self._events: list[Event] = []
        self._calls: list[Exchange] = []

    def _collect(self) -> float:
        """Take the core's output, as a driver does after each input; return the deadline."""
        output = self.core.take_output(self.now)
        self._datagrams += output.datagrams
        self._events += output.events
        self._calls += output.calls
        return output.deadline

    def meet(self, *names: str) -> None:
        """Introduce live members, and discard the core's reaction."""
        for name in names:
            self.hear(name, updates=[about(name).encode()])
        self.run(0.05)
        self.sent()
        self.events()

    def hear(
        self,
        source: str,
        *messages: Message,
        updates: Iterable[bytes] = (),
        sender: Address | None = None,
        epoch: int = EPOCH,
        to_epoch: int = EPOCH,
    ) -> None:
        """Deliver a datagram from `source` to the core."""
        data = datagram(source, messages, updates, epoch=epoch, to_epoch=to_epoch)
        self._collect()
        self.core.receive(data, sender or address_of(source), self.now)
        self._collect()

    def run(self, seconds: float) -> None:
        """Advance the clock, and tick the core at each of its deadlines."""
        until = self.now + seconds
        while (deadline := self._collect()) <= until:
            self.now = max(self.now, deadline)
            self.core.tick(self.now)
        self.now = until

    def sent(self, *kinds: type[Message]) -> list[Sent]:
        """Return and drain the datagrams sent, or only those with messages of all these kinds."""
        self._collect()
        opened = []
        for address, data in self._datagrams:
            to_epoch, body = self._opener.open(data)
            opened.append(Sent(address, to_epoch, decode_body(body), len(data)))
        self._datagrams.clear()
        return [item for item in opened if not kinds or set(kinds) & set(item.kinds())]

    def updates(self) -> list[bytes]:
        """Return and drain the updates sent, without duplicates."""
        return list(dict.fromkeys(u for item in self.sent() for u in item.packet.updates))

    def events[T](self, kind: type[T] | None = None) -> list[Any]:
        """Return and drain the events, or only the events of this kind."""
        self._collect()
        taken = [event for event in self._events if kind is None or isinstance(event, kind)]
        self._events.clear()
        return taken

    def calls(self, *purposes: str) -> list[Exchange]:
        """Return and drain the streams that the core wants, or only those with these purposes."""
        self._collect()
        taken = [call for call in self._calls if not purposes or call.purpose in purposes]
        self._calls.clear()
        return taken

    def counts(self, *names: str) -> tuple[int, ...]:
        """Return the values of these counters."""
        return tuple(self.core.statistics()[name] for name in names)


class Link:
    """Cores on a fake link, which delivers everything at once.

    `passes` decides whether a datagram or a stream gets through.
    """

    def __init__(self, *cores: Gossip) -> None:
        self.cores = {core.address: core for core in cores}
        self.now = NOW
        self.events: dict[str, list[Event]] = {core.name: [] for core in cores}
        self.passes: Callable[[Address, Address], bool] = lambda source, target: True
        self.datagrams: list[tuple[Address, Address, bytes]] = []
        self.streams: list[tuple[str, int]] = []
        self._runners: dict[Gossip, Runner] = {}

    def settle(self) -> None:
        """Deliver everything until no core has anything left to send."""
        while any(core.has_output(self.now) for core in self.cores.values()):
            for core in list(self.cores.values()):
                if core not in self._runners:
                    self._runners[core] = self._runner(core)
                self._runners[core].drain()

    def _runner(self, core: Gossip) -> Runner:
        def hear(events: Sequence[Event], _: float) -> None:
            self.events[core.name] += events

        return Runner(
            core,
            [Observer(hear)],
            send=partial(self._deliver, core.address),
            call=partial(self._carry, core.address),
            clock=lambda: self.now,
        )

    def _deliver(self, source: Address, target: Address, data: bytes) -> None:
        self.datagrams.append((source, target, data))
        if target in self.cores and self.passes(source, target):
            self.cores[target].receive(data, source, self.now)

    def _carry(self, source: Address, call: Exchange) -> None:
        other = self.cores.get(call.address)
        if other is None or not self.passes(source, call.address):
            call.fail("refused", self.now)
            return
        self.streams.append(
            (call.purpose, converse(call, other.accept(source, self.now), self.now))
        )

    def run(self, seconds: float) -> None:
        """Advance the clock, with ticks and deliveries."""
        until = self.now + seconds
        self.settle()
        while (due := min(core.deadline for core in self.cores.values())) <= until:
            self.now = max(self.now, due)
            for core in self.cores.values():
                if core.deadline <= self.now:
                    core.tick(self.now)
            self.settle()
        self.now = until

    def join(self) -> None:
        """Have all cores join through the first one, and wait until each lists all others."""
        first = next(iter(self.cores))
        for address, core in self.cores.items():
            if address != first:
                core.join([first], self.now)
                self.run(0.3)
        self.run(3.0)
        assert all(len(core.members) == len(self.cores) - 1 for core in self.cores.values())


def converse(
    caller: Exchange,
    callee: Exchange,
    now: float,
    *,
    spoil: Callable[[int, bytes], bytes | None] = lambda number, frame: frame,
) -> int:
    """Run one conversation to its end, and return the number of bytes carried.

    `spoil` gets each frame and its number. It returns the frame to deliver, or None to break the
    stream.
    """
    number = total = 0
    while caller.outbox or callee.outbox:
        for sender, receiver in ((caller, callee), (callee, caller)):
            frames = list(sender.outbox)
            sender.outbox.clear()
            for frame in frames:
                carried = spoil(number, frame)
                number += 1
                if carried is None:
                    caller.fail("broken", now)
                    callee.fail("broken", now)
                    return total
                total += len(carried)
                receiver.receive(carried, now)
    for side in (caller, callee):
        side.fail("closed early", now)
    return total


def open_exchange(
    core: Gossip, name: str, sender: Address, *, owners: list[str] | None = None
) -> Exchange:
    """Return an exchange in which `name`, a peer without records, has sent its first request."""
    called = core.accept(sender, NOW)
    opening = [Open.KIND, about(name).encode()]
    for message in (opening, [Ask.KIND, 1, ROOT, owners, [], None]):
        called.receive(SEAL.seal(encode(message), EPOCH), NOW)
    return called


def last_call(core: Gossip) -> Exchange:
    """Take the newest call out of a core's output, and leave the rest there."""
    return core.inside.context.calls.pop()


def exchange(caller: Gossip, callee: Gossip, now: float, purpose: Any = "heal") -> int:
    """Have one core exchange state with another; return the number of bytes carried."""
    assert caller.inside.exchanges.start_sync(purpose, callee.address, now)
    return converse(last_call(caller), callee.accept(caller.address, now), now)


class ScriptedCore:
    """Stands for a core in tests of drivers: the test sets its output."""

    def __init__(self) -> None:
        self.datagrams: list[tuple[Address, bytes]] = []
        self.events: list[Event] = []
        self.calls: list[Any] = []
        self.deadline = inf

    def has_output(self, now: float) -> bool:
        return bool(self.datagrams or self.events or self.calls)

    def take_output(self, now: float) -> Output:
        output = Output()
        output.datagrams, output.events, output.calls = self.datagrams, self.events, self.calls
        output.deadline = self.deadline
        self.datagrams, self.events, self.calls = [], [], []
        return output


def declare_dead(bench: Bench, names: list[str]) -> None:
    """Have the member `a` report these members as dead, and discard the core's reaction."""
    for name in names:
        bench.hear("a", updates=[about(name, Status.DEAD).encode()])
    bench.sent()
    bench.calls()


def without_notices(core: Gossip, now: float) -> list[object]:
    """Take a core's datagrams, events and calls, without notices of refused keys or versions.

    A damaged datagram can look like one that is sealed with another key, or by another version.
    """
    output = core.take_output(now)
    events = [each for each in output.events if not isinstance(each, KeyRefused | VersionRefused)]
    return [*output.datagrams, *events, *output.calls]


def held(core: Gossip) -> dict[str, tuple[int, int, dict[str, bytes]]]:
    """Return all registry records of a core, by their owner."""
    return {
        owner: (part.epoch, part.version, dict(part.records))
        for owner, part in core.parts.items()
        if part.version
    }
