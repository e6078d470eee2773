"""The limits of an HTTP server, and how its clients share it."""

from collections import Counter, OrderedDict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import fields
from itertools import islice
from math import isfinite
from typing import Protocol, Self

import trio

from gossamer.gossip import late_dataclass
from gossamer.peers.inputs.descriptors import descriptor_limit
from gossamer.peers.system.process import RAISE, spare_descriptors, warn

from ._messages import HttpError

_FEWEST = 4


@late_dataclass(frozen=True, slots=True, kw_only=True)
class HttpLimits:
    """The limits of one HTTP server; sizes in bytes, times in seconds."""

    connections: int = 4096
    """Open connections; one more replaces a connection that is not in use.
    An idle one takes 20 KiB.  For more clients, use several peers."""

    waiting: int = 2048
    """Long polls and event streams that wait for a change; one more is answered 503.
    Much less than the connections: the rest is for writes, lookups and health checks."""

    acting: int = 256
    """Actions that take time and go on without their client, such as joins; one more is answered
    503."""

    head_bytes: int = 16 * 1024
    """Request line and headers together, the blank line included; more is answered 431."""

    body_bytes: int = 64 * 1024
    """A request's body; more is answered 413, with or without a Content-Length."""

    large_bodies: int = 128
    """Bodies above `body_bytes` that arrive at the same time, for an API that accepts them; one
    more is answered 503. Otherwise slow clients could fill the memory."""

    head_time: float = 10.0
    """From the first byte of a request to the end of its headers; later is answered 408.
    A connection that sends nothing for this time is closed."""

    body_time: float = 10.0
    """From the end of the headers to the end of the body; later is answered 408."""

    idle_time: float = 75.0
    """Between two requests; then the connection is closed."""

    write_time: float = 20.0
    """For a client to read an answer; then the connection is closed."""

    linger_time: float = 1.0
    """After a refusal: how long the server reads and discards further input, so that the client
    gets the refusal rather than a reset."""

    linger_bytes: int = 1024 * 1024
    """After a refusal: how much further input the server reads at most."""

    ahead_bytes: int = 64 * 1024
    """How much a client may send while it waits for an earlier answer."""

    @classmethod
    def of_process(cls) -> Self:
        """Return limits that fit the file descriptors of this process.

        At most half of them are for connections: gossip, the disk, and a program that embeds the
        peer need some too.
        """
        most = cls()
        connections = min(most.connections, max(spare_descriptors() // 2, _FEWEST))
        acting = min(most.acting, connections // 4)
        return cls(connections=connections, waiting=connections // 2, acting=acting)

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            if not isfinite(value) or value <= 0:
                raise ValueError(f"{field.name} must be a number above 0, not {value!r}")


# Clients take turns.
#
# When a service changes, the requests of all its followers wake in the same pass of the event loop.
# If 500 answers were sent in that pass, the peer would answer no ping meanwhile, and other peers
# would declare it dead. So each pass sends one answer, and a large answer is sent in pieces.
#
# Requests that arrive together by the hundreds are spread over several passes too. Each part of a
# large one takes a turn: 8 KiB can be thousands of headers or chunks, which take 30 ms.

# The kernel copies this much in less than 0.1 ms.
PIECE_BYTES = 128 * 1024
# Requests that are processed in one pass, which takes 2 to 4 ms.
REQUESTS = 32
# Requests that change something take up to ten times as long.
CHANGES = 8
# A larger request takes turns; nearly all lookups and heartbeats are smaller.
SMALL_BYTES = 1024
# Parts shorter than this are sent together.
_SHORT = 4096


class FairScheduler:
    """Fair scheduling: tasks that are ready at the same time proceed in turn (round robin)."""

    def __init__(self, requests: int = REQUESTS) -> None:
        """`requests` is the number that one pass of the event loop processes."""
        self._requests = requests
        self._lock = trio.StrictFIFOLock()
        # Requests that began since `_go_on` last ran.
        self._begun = 0
        self._later = trio.lowlevel.ParkingLot()

    async def admit_request(self) -> None:
        """Return when a request may be processed: immediately, unless many arrive together."""
        self._count(1)
        if self._begun > self._requests:
            await self._later.park()

    def _count(self, requests: int) -> None:
        self._begun += requests
        if self._begun == self._requests:
            # This calls the function in one of the next passes.
            trio.lowlevel.current_trio_token().run_sync_soon(self._go_on)

    def _go_on(self) -> None:
        self._begun = 0
        self._count(len(self._later.unpark(count=self._requests)))

    async def take_turn(self) -> None:
        """Return when it is this task's turn; there is one turn in each pass of the event loop."""
        # The release of the lock wakes the next task, which runs in the next pass.
        async with self._lock:
            pass

    async def take_for(self, received: int) -> None:
        """Return when more of a request may be read; `received` is its size so far."""
        if received > SMALL_BYTES:
            await self.take_turn()

    async def send(self, stream: trio.abc.SendStream, parts: Sequence[bytes]) -> None:
        """Send all parts, and long ones uncopied; each piece after the first takes a turn."""
        if sum(map(len, parts)) <= PIECE_BYTES:
            await stream.send_all(b"".join(parts))
            return
        for number, piece in enumerate(_pieces(parts)):
            if number:
                # Wait for a slow client before the turn, so as not to delay the others.
                await stream.wait_send_all_might_not_block()
                await self.take_turn()
            await stream.send_all(piece)


def _pieces(parts: Sequence[bytes]) -> Iterator[bytes | memoryview]:
    short = b""
    for part in parts:
        if len(part) < _SHORT:
            short += part
            continue
        whole = memoryview(part)
        for begin in range(0, len(part), PIECE_BYTES):
            piece = whole[begin : begin + PIECE_BYTES]
            yield b"".join((short, piece)) if short else piece
            short = b""
    if short:
        yield short


# The choice of a connection to close when there is no room for another client
#
# Heartbeats and health checks must be answered even while clients keep hundreds of connections open
# without using them. So at the limit, or if the process has no descriptor left, an old connection
# is closed for each new one (nginx does the same if `worker_connections` are used up):
#
# 1. The connection that has been idle for longest, if that is over a second. Its client has all
#    answers, and must expect this at any time (RFC 9112, section 9.5).
# 2. Otherwise the one that has kept the server waiting for longest: its client sends a request
#    slowly, does not read the answer, or has been idle for less than a second.
#
# Why a second: a client that has just connected, or read an answer, is about to send its request.
# Without this rule, health checks would be closed for clients that send slowly, and that connect
# again whenever they are closed.
#
# A connection stays open while the server works on its answer. Long polls and event streams have a
# limit of their own, and so have actions that take time, such as a join that looks up names. So
# they never use all connections, and some are left for writes, lookups and health checks.

_IDLE_AFTER = 1.0
# How many idle connections are checked for a request that has just arrived.
_EXAMINED = 16


class Sheddable(Protocol):
    """A connection that can be closed to make room for another."""

    since: float
    """When its present phase began."""

    def has_input(self) -> bool:
        """Whether bytes have arrived that were not read yet."""
        ...

    def shed(self) -> None:
        """Close it immediately."""
        ...


class OpenConnections:
    """The open connections of one server."""

    def __init__(self, limits: HttpLimits, counters: Counter[str]) -> None:
        self._limits = limits
        self._counters = counters
        # Each in the order in which it became idle, or busy with reading or writing.
        self._idle: OrderedDict[Sheddable, None] = OrderedDict()
        self._busy: OrderedDict[Sheddable, None] = OrderedDict()
        self._answering = 0
        self._large_bodies = 0
        self.turns = FairScheduler()
        """The turns of all connections."""
        self.changes = FairScheduler(CHANGES)
        """The turns of the requests that change something."""

    def admit(self, connection: Sheddable) -> bool:
        """Accept a connection, and if necessary close another; False if all others are in use."""
        if self._is_full:
            if not self.shed():
                return False
            warn(self._explain())
        self._idle[connection] = None
        return True

    def remove(self, connection: Sheddable) -> None:
        """Remove a connection, unless it was shed before."""
        self._idle.pop(connection, None)
        self._busy.pop(connection, None)

    def renew(self, connection: Sheddable, *, idle: bool) -> None:
        """Note that a connection begins a phase, in which it is idle or not."""
        before, after = (self._busy, self._idle) if idle else (self._idle, self._busy)
        if connection in before:
            del before[connection]
            after[connection] = None
        elif connection in after:
            after.move_to_end(connection)

    def shed(self) -> bool:
        """Close the connection that is needed least; False if the server works on all answers."""
        chosen = self._choose()
        if chosen is None:
            return False
        self.remove(chosen)
        self._counters["connections_shed"] += 1
        chosen.shed()
        return True

    def check_capacity(self, *, waits: bool) -> None:
        """Raise 503 if no further long poll or event stream may wait, or no action may begin."""
        waiting = self._counters["waiting"]
        if waits:
            number, most, field = waiting, self._limits.waiting, "waiting"
            what = f"{most} long polls and event streams may wait at this peer"
            remedy = "ask without waiting, or use another peer"
        else:
            number, most, field = self._answering - waiting, self._limits.acting, "acting"
            what = f"{most} long-running operations, such as joins, may run at this peer"
            remedy = "try again later"
        if number >= most:
            self._counters["waits_refused"] += 1
            raise _full(what, remedy, field)

    @contextmanager
    def receiving_large(self) -> Iterator[None]:
        """Reserve room for a large body; raises 503 if there is none."""
        most = self._limits.large_bodies
        if self._large_bodies >= most:
            what = f"{most} bodies above {self._limits.body_bytes} bytes may arrive at one time"
            raise _full(what, "send it again later", "large_bodies")
        self._large_bodies += 1
        try:
            yield
        finally:
            self._large_bodies -= 1

    @contextmanager
    def answering(self, connection: Sheddable, *, waits: bool) -> Iterator[None]:
        """Keep a connection open while the server works on its answer.

        `waits` is true of long polls and event streams.
        """
        self.remove(connection)
        self._answering += 1
        self._counters["waiting"] += waits
        try:
            yield
        finally:
            self._counters["waiting"] -= waits
            self._answering -= 1
            self._busy[connection] = None

    @property
    def _is_full(self) -> bool:
        return len(self._idle) + len(self._busy) + self._answering >= self._limits.connections

    def _explain(self) -> str:
        most = self._limits.connections
        if spare_descriptors() // 2 <= most:
            why = f" that {descriptor_limit()} file descriptors allow"
            remedy = RAISE
        else:
            why, remedy = "", "spread the clients over several peers"
        return (
            f"all {most} HTTP connections{why} are in use, so this peer closes idle ones for new"
            f" clients: {remedy}"
        )

    def _choose(self) -> Sheddable | None:
        oldest = islice(self._idle, _EXAMINED)
        idle = next((each for each in oldest if not each.has_input()), None)
        busy = next(iter(self._busy), None)
        if idle is None or busy is None:
            return idle or busy or next(iter(self._idle), None)
        long_idle = trio.current_time() - idle.since > _IDLE_AFTER
        return idle if long_idle or idle.since < busy.since else busy


def _full(what: str, remedy: str, field: str) -> HttpError:
    sentence = f"At most {what}, and the limit is reached; {remedy}."
    return HttpError(503, sentence, field, headers=((b"Retry-After", b"5"),))
