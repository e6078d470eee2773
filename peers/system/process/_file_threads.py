"""Keeps a file that hangs, as on a file server that is down, from stopping the event loop.

- Each access runs in a daemon thread, and its caller waits for a limited time. Nothing can
  interrupt the access, so it continues after a timeout.
- A file has one access at a time. So a file that hangs holds one thread, and further accesses to it
  fail at once.
- A caller that cannot await first probes the file, to tell a slow one from one that hangs.
- On a virtual clock, accesses run in place, so that simulated peers stay deterministic. So do
  those from outside the loop, as while a peer loads its data directory.
"""

import errno
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from math import inf
from pathlib import Path
from time import monotonic, time
from typing import Any

import trio

from gossamer.peers.inputs.trio_tasks import in_trio_task
from gossamer.peers.inputs.watched_files import name_files
from gossamer.peers.model import FailingComponent

from ._clocks import is_virtual_clock

MAX_THREADS = 32
# In seconds. After this time, a file counts as hanging.
_TIMEOUT = 5.0
# Shorter, since a probe blocks the loop.
_PROBE_TIMEOUT = 1.0
BRIEF_BLOCK = 0.1
"""For a request; also how long files wait behind a slow one until they get another thread."""
# A local file responds within this time, and blocking costs less than another pass of the loop.
_QUICK = 0.002
_CHECK_INTERVAL = 0.01


class FileTimeout(OSError):
    """A file has not responded in time."""

    def __init__(self, file: str, reason: str = "it does not respond") -> None:
        super().__init__(errno.ETIMEDOUT, reason, file)

    def __str__(self) -> str:
        return f"{self.filename} cannot be read: {self.strerror}"


class _Access[T]:
    """One call of a function that uses a file."""

    _value: T

    def __init__(self, file: str, function: Callable[[], T]) -> None:
        self.file = file
        self._function = function
        self._error: BaseException | None = None
        self.started_at = monotonic()
        self.is_done = False
        self.is_hanging = False
        """Whether a caller has waited for it in vain."""
        # Cheaper than an event, for a directory with a thousand files.
        self._running = threading.Lock()
        self._running.acquire()

    def run(self) -> None:
        self.started_at = monotonic()
        try:
            self._value = self._function()
        except BaseException as error:  # noqa: BLE001 - `result` raises it
            self.end(error)
        else:
            self.end(None)

    def end(self, error: BaseException | None) -> None:
        self._error, self.is_done = error, True
        self._running.release()

    def block(self, max_age: float) -> None:
        while not self.is_done and (remaining := self.started_at + max_age - monotonic()) > 0:
            started_at = self.started_at
            self._running.acquire(timeout=remaining)
            if self.started_at == started_at:  # else it has made progress
                return

    async def wait(self, deadline: float = inf) -> None:
        self.block(_QUICK)
        while not (self.is_done or self.is_hanging) and monotonic() < deadline:
            if monotonic() - self.started_at < _TIMEOUT:
                await trio.sleep(_CHECK_INTERVAL)
            else:
                await trio.sleep(BRIEF_BLOCK)  # the whole process may have been suspended
                self.is_hanging = not self.is_done

    def result(self) -> T:
        if not self.is_done:
            raise FileTimeout(self.file)
        if self._error is not None:
            raise self._error
        return self._value


class _Probe(_Access[None]):
    """Touches files that are read together; each response restarts the timeout."""

    def __init__(self, paths: Sequence[Path]) -> None:
        super().__init__(name_files(paths), self._touch)
        self._paths = paths

    def _touch(self) -> None:
        for path in self._paths:
            is_file = path.is_file()  # a cache may have this response
            self.started_at = monotonic()
            if is_file:
                with path.open("rb", buffering=0) as file:
                    file.read(1)
                self.started_at = monotonic()


class FileThreads:
    """The accesses of one component to its files; `file` is always the name for messages."""

    def __init__(self, component: str = "files", *, in_place: bool = False) -> None:
        """`in_place` is for a program that has nothing else to do, and waits for its files."""
        self._component = component
        self._in_place = in_place
        self._accesses: dict[str, _Access[Any]] = {}
        self._free_threads = threading.Semaphore(MAX_THREADS)

    @property
    def trouble(self) -> FailingComponent | None:
        """The files that hang now; any thread may read it."""
        now = monotonic()
        ages = {
            file: now - access.started_at
            for file, access in self._accesses.copy().items()
            if access.is_hanging and not access.is_done
        }
        if not ages:
            return None
        reason = "; ".join(str(FileTimeout(file)) for file in ages)
        reason += "; the content that was read before stays in use"
        since = time() - max(ages.values())
        return FailingComponent(self._component, True, len(ages), since, reason)

    async def run[T](self, file: str, function: Callable[[], T]) -> T:
        """Return the result of a function that uses a file; raises its error, or `FileTimeout`."""
        while earlier := self._unfinished(file):
            await earlier.wait()
            if not earlier.is_done:
                raise FileTimeout(file)
        access = self._start(_Access(file, function))
        await access.wait()
        return access.result()

    async def run_all[T](self, functions: Mapping[str, Callable[[], T]]) -> list[Callable[[], T]]:
        """As `run` for many files, which share a thread while they respond.

        For each file, return a function that returns its result, or raises its error.
        """
        accesses = [_Access(file, function) for file, function in functions.items()]
        started = [access for access in accesses if not self._unfinished(access.file)]
        self._track(started)
        queue = deque(started)
        while queue:
            self._add_thread(queue)
            started[-1].started_at = monotonic()  # its timeout must not run out in the queue
            await started[-1].wait(monotonic() + BRIEF_BLOCK)
        for access in started:
            if not access.is_done:
                await access.wait()
        return [access.result for access in accesses]

    def probe(self, groups: Iterable[Sequence[Path]]) -> None:
        """Block briefly for groups of files; `call` then fails at once for those that hang."""
        probes = [
            self._unfinished(probe.file) or self._start(probe) for probe in map(_Probe, groups)
        ]
        for probe in probes:
            probe.block(_PROBE_TIMEOUT)

    def call[T](self, file: str, function: Callable[[], T], timeout: float = _TIMEOUT) -> T:
        """As `run`, but it blocks the loop: call `probe` first, or give a short timeout."""
        if earlier := self._unfinished(file):
            earlier.block(BRIEF_BLOCK)
            if not earlier.is_done:
                raise FileTimeout(file)
        access = self._start(_Access(file, function))
        access.block(timeout)
        return access.result()

    def _unfinished(self, file: str) -> _Access[Any] | None:
        access = self._accesses.get(file)
        return None if access is None or access.is_done else access

    def _track[T](self, started: list[_Access[T]]) -> None:
        accesses = (*self._accesses.values(), *started)
        self._accesses = {access.file: access for access in accesses if not access.is_done}

    def _start[T](self, access: _Access[T]) -> _Access[T]:
        self._track([access])
        self._add_thread(deque([access]))
        return access

    def _add_thread[T](self, queue: deque[_Access[T]]) -> None:
        def work() -> None:
            for access in _drain(queue):
                access.run()

        if self._in_place or not in_trio_task() or is_virtual_clock():
            work()
        elif self._free_threads.acquire(blocking=False):
            try:
                trio.lowlevel.start_thread_soon(work, lambda _: self._free_threads.release())
            except RuntimeError:  # the process may start no thread, but must still revoke tokens
                self._free_threads.release()
                work()
        else:
            for access in _drain(queue):
                access.end(FileTimeout(access.file, f"{MAX_THREADS} other files do not respond"))


def _drain[T](queue: deque[T]) -> Iterator[T]:
    """Yield the items that no other thread takes first."""
    with suppress(IndexError):
        while True:
            yield queue.popleft()
