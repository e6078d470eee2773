"""Streams between real peers on a network in memory, and the clock that moves their packets."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from operator import index

import trio

from ._clock import VirtualClock
from ._pulses import PulseLink
from ._stream import StreamEnd

# The sender waits when this many bytes are in flight or unread.
WINDOW = 65_536
# Larger writes travel in pieces of this size.
PIECE = 16_384
_READ = 65_536


class MemoryStream(trio.abc.HalfCloseableStream):
    """One end of a stream over a simulated network; behaves like `trio.SocketStream`.

    Across a partition its methods wait, so use a timeout.
    """

    end: StreamEnd

    def __init__(self) -> None:
        self._accepted = trio.Event()
        self._unread = bytearray()
        self._unacknowledged = 0
        self._ended = False
        self._closed = False
        self._failure: str | None = None
        self._sending = False
        self._reading = False
        self._changed = trio.lowlevel.ParkingLot()

    async def wait_accepted(self) -> None:
        """Wait until the other side accepts; raises ConnectionError if it refuses."""
        await self._accepted.wait()
        if self._failure == "refused":
            raise ConnectionRefusedError(111, "Connection refused")
        if self._failure is not None:
            raise ConnectionResetError(104, "Connection reset by peer")

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send all of `data`; waits if the other side does not read."""
        with self._exclusive("_sending"):
            await trio.lowlevel.checkpoint()
            self._check_sendable()
            view = memoryview(data)
            for start in range(0, len(view), PIECE):
                await self._wait_for_window()
                piece = bytes(view[start : start + PIECE])
                self._unacknowledged += len(piece)
                self.end.send(piece)

    async def wait_send_all_might_not_block(self) -> None:
        """Wait until there is room for at least one byte."""
        with self._exclusive("_sending"):
            await trio.lowlevel.checkpoint()
            self._check_open()
            if not self.end.finished and self._failure is None:
                await self._wait_for_window()

    async def send_eof(self) -> None:
        """Finish sending; you can still receive."""
        with self._exclusive("_sending"):
            await trio.lowlevel.checkpoint()
            self._check_open()
            self.end.finish()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Wait for data and return at most `max_bytes` of it; empty bytes mean the end."""
        if max_bytes is not None and index(max_bytes) < 1:
            raise ValueError("max_bytes must be at least 1")
        with self._exclusive("_reading"):
            await trio.lowlevel.checkpoint()
            while True:
                self._check_open()
                if self._failure is not None:
                    raise trio.BrokenResourceError(f"the stream is {self._failure}")
                if self._unread or self._ended:
                    return self._read(max_bytes or _READ)
                await self._changed.park()

    @property
    def is_readable(self) -> bool:
        """Whether `receive_some` would return or raise without waiting."""
        return bool(self._unread) or self._ended or self._closed or self._failure is not None

    async def aclose(self) -> None:
        """Close; data that was sent still arrives, unless this end has unread data."""
        self.close()
        await trio.lowlevel.checkpoint()

    def close(self) -> None:
        """Do the same as `aclose`, without a checkpoint."""
        if not self._closed:
            self._closed = True
            if self._unread:
                self.end.reset()
            else:
                self.end.leave()
            self._changed.unpark_all()

    def link(self, drain: Callable[[], None]) -> PulseLink:
        """Return the kernel's side of this stream, for the pulses of a lifeline."""
        return PulseLink(self.end, drain)

    # StreamHandler: called by the simulated stream

    def opened(self) -> None:
        self._accepted.set()

    def received(self, data: bytes) -> None:
        self._unread += data
        self._changed.unpark_all()

    def ended(self) -> None:
        self._ended = True
        self._changed.unpark_all()

    def broken(self, reason: str) -> None:
        self._failure = reason
        self._accepted.set()
        self._changed.unpark_all()

    def _read(self, limit: int) -> bytes:
        data = bytes(self._unread[:limit])
        del self._unread[:limit]
        sender = self.end.other.handler
        if isinstance(sender, MemoryStream):
            sender._acknowledged(len(data))
        return data

    def _acknowledged(self, size: int) -> None:
        self._unacknowledged -= size
        self._changed.unpark_all()

    async def _wait_for_window(self) -> None:
        while self._unacknowledged >= WINDOW:
            await self._changed.park()
            self._check_sendable()

    def _check_sendable(self) -> None:
        self._check_open()
        if self._failure is not None:
            raise trio.BrokenResourceError(f"the stream is {self._failure}")
        if self.end.finished:
            raise trio.ClosedResourceError("send_eof was called already")

    def _check_open(self) -> None:
        if self._closed:
            raise trio.ClosedResourceError("this end of the stream was closed")

    @contextmanager
    def _exclusive(self, activity: str) -> Iterator[None]:
        if getattr(self, activity):
            raise trio.BusyResourceError("another task is using this end of the stream")
        setattr(self, activity, True)
        try:
            yield
        finally:
            setattr(self, activity, False)


# The clock of a fabric that runs on trio. Entries wait in the heap of a virtual clock,
# and one task runs them when trio's clock, which can be a MockClock, reaches their time.


class TrioClock:
    """A clock in trio's time for a fabric; its entries run only while `serve` runs."""

    __slots__ = ("_entries", "_next_at", "_sooner")

    def __init__(self) -> None:
        self._entries = VirtualClock()
        self._sooner = trio.Event()
        self._next_at = 0.0

    @property
    def now(self) -> float:
        """trio's time, in seconds."""
        return trio.current_time()

    def call_at[T](self, time: float, action: Callable[[T], None], argument: T) -> None:
        """Call `action(argument)` at `time`, from the serving task."""
        self._entries.call_at(time, action, argument)
        if time < self._next_at:
            self._sooner.set()

    async def serve(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run entries when they are due, until cancelled."""
        task_status.started()
        while True:
            self._entries.run_until(max(self._entries.now, trio.current_time()))
            self._sooner = trio.Event()
            self._next_at = self._entries.next_at
            with trio.move_on_at(self._next_at):
                await self._sooner.wait()
