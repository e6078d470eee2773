"""A stage for one component of the protocol: its context, a clock, and a record of its output."""

from collections.abc import Sequence
from typing import Any, NamedTuple, TypeVar

from gossamer.gossip import Address, Event, Status
from gossamer.gossip.messages import Message
from gossamer.gossip.state import Member
from virtual.cores import NOW, about, context

T = TypeVar("T")


class Datagram(NamedTuple):
    address: Address
    to_epoch: int
    messages: list[Message]
    updates: list[bytes]


class Rumor(NamedTuple):
    payload: bytes
    origin: str
    source: str
    urgent: bool = True
    in_digest: bool = True
    is_direct: bool = False


def drain(items: list[T]) -> list[T]:
    """Return the items of a list, and empty it."""
    taken = items.copy()
    items.clear()
    return taken


class RecordingBroadcaster:
    """Stands for `Broadcaster`, and sends nothing."""

    def __init__(self) -> None:
        self.datagrams: list[Datagram] = []
        self.rumors: list[Rumor] = []
        self.is_direct = False

    def send(
        self, address: Address, to_epoch: int, messages: list[Message], first: Sequence[bytes] = ()
    ) -> None:
        self.datagrams.append(Datagram(address, to_epoch, messages, list(first)))

    def broadcast(self, _kind, _key, payload, origin, source, _now, **options: bool) -> None:
        self.rumors.append(Rumor(payload, origin, source, **options))

    def may_send_directly(self, _now: float) -> bool:
        return self.is_direct

    def discard(self, _key: object) -> None:
        pass


class Stage:
    """Unlike on a `Bench`, no other component runs, so all output is that of the tested one."""

    def __init__(self, **config: Any) -> None:
        self.context = context(**config)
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

    def sent(self) -> list[Datagram]:
        return drain(self.broadcaster.datagrams)

    def rumors(self) -> list[Rumor]:
        return drain(self.broadcaster.rumors)

    def events(self) -> list[Event]:
        return drain(self.context.events)
