"""The audit log: one JSON line for each change that an API has accepted.

A thread writes the lines. While the disk is quick, the caller waits for it, so a line precedes its
response. If the disk is slow, hangs or fails, the peer keeps accepting changes: their lines wait in
a bounded buffer, and `info` reports the failure.

A `gap` line stands where lines are missing. Its `dropped` counts those that overflowed the buffer,
or still waited at a stop. After a kill the number is unknown, and `dropped` is null. The same
holds if another program deletes or truncates the file; a deleted one is created again.
"""

import json
import logging
import os
import threading
import time
from collections import deque
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import trio

from gossamer.peers.model import ConfigError, FailingComponent, show_moment

from ._audit_files import LineFile, StateFile

MAX_BUFFERED_BYTES = 4 << 20
# In seconds. A caller waits at most `_WAIT`, and only if the last write took less than `_QUICK`.
_WAIT = 0.05
_QUICK = 0.005
# In seconds: after this time a disk is reported, and a stop no longer waits for it.
_HANGING = 2.0
_RETRY_INTERVAL = 1.0

_log = logging.getLogger("gossamer")


class _Line(NamedTuple):
    data: bytes
    changes: int | None
    """The number of changes that it accounts for; None if unknown."""


class AuditLog:
    """Appends to one file; call `reopen` first."""

    def __init__(self, path: str | os.PathLike[str], peer: str) -> None:
        self._path = Path(path).absolute()
        self._peer = peer
        self._state = StateFile(self._path)
        self._thread: threading.Thread | None = None
        self._needs_retry = trio.Event()
        # It guards the following fields, and is never held during I/O.
        self._changed = threading.Condition()
        self._lines = deque[_Line]()
        self._size = 0
        self._dropped = 0
        self._has_work = self._must_reopen = self._must_close = False
        self._busy_since: float | None = None
        self._is_quick = True
        self._failure: FailingComponent | None = None
        self._is_abandoned = False

    @property
    def trouble(self) -> FailingComponent | None:
        """Why lines cannot be written; None if they can."""
        since = self._busy_since
        if since is None or (busy := time.monotonic() - since) < _HANGING:
            return self._failure
        reason = self._describe("its disk does not respond")
        return FailingComponent("audit log", True, 1, time.time() - busy, reason)

    def reopen(self) -> None:
        """Open the file by its name.

        The first call raises `ConfigError`; after later failures, the open file stays in use.
        """
        if self._thread is None:
            self._start()
        else:
            self._must_reopen = True
        self._flush()

    def write(self, fields: Mapping[str, object]) -> None:
        """Append a line."""
        with self._changed:
            if self._size < MAX_BUFFERED_BYTES:
                self._append(fields, 1)
            else:
                self._dropped += 1
        self._flush()

    async def serve(self) -> None:
        """Retry failed writes, and log a failure once, until cancelled."""
        while True:
            await self._needs_retry.wait()
            is_reported = False
            while self._lines or self._failure is not None:
                if not is_reported and (trouble := self.trouble) is not None:
                    is_reported = True
                    self._log_error(f"{trouble.reason}; retrying")
                await trio.sleep(_RETRY_INTERVAL)
                self._flush()
            self._needs_retry = trio.Event()

    async def aclose(self) -> None:
        """Close the log without blocking the event loop."""
        if not self._finish(_WAIT):
            await trio.to_thread.run_sync(self.close)

    def close(self) -> None:
        """Write the waiting lines if the disk takes them, and close the log. Idempotent."""
        if not self._finish(_HANGING) and not self._is_abandoned:
            self._is_abandoned = True
            with self._changed:
                self._report_loss(self._describe("its disk does not respond"))

    def _finish(self, timeout: float) -> bool:
        if self._thread is None:
            return True
        with self._changed:
            self._must_close = self._has_work = True
            self._changed.notify_all()
        self._thread.join(timeout)
        return not self._thread.is_alive()

    def _start(self) -> None:
        try:
            file = LineFile(self._path)
        except OSError as error:
            raise ConfigError("audit_log", self._describe(error.strerror)) from None
        lost = self._state.begin()
        if file.repair() and not lost:
            lost = None
        if lost != 0:
            self._append_gap(lost)
        # A daemon, so that a hanging disk cannot keep the process alive.
        self._thread = threading.Thread(
            target=self._run, args=(file,), name="gossamer audit log", daemon=True
        )
        self._thread.start()

    def _flush(self) -> None:
        """Wake the thread, and wait for it if the disk is quick."""
        with self._changed:
            may_wait = self._is_quick and not self._has_work and self._busy_since is None
            self._has_work = True
            self._changed.notify_all()
            if may_wait:
                self._changed.wait_for(
                    lambda: not self._has_work and self._busy_since is None, _WAIT
                )
        if self._lines or self._failure is not None:
            self._needs_retry.set()

    def _append(self, fields: Mapping[str, object], changes: int | None) -> None:
        line = {"time": show_moment(time.time()), "peer": self._peer, **fields}
        self._lines.append(_Line(f"{json.dumps(line)}\n".encode(), changes))
        self._size += len(self._lines[-1].data)

    def _prepend_gap(self, cause: str) -> None:
        """Put a gap before the waiting lines, for those that the file has lost."""
        message = f"lines may be missing here: the log was {cause}"
        with self._changed:
            self._append({"operation": "gap", "dropped": None, "message": message}, None)
            self._lines.rotate()

    def _append_gap(self, dropped: int | None) -> None:
        message = f"the lines of {dropped} changes are missing here"
        if dropped is None:
            message = "lines may be missing here: the log was not closed cleanly"
        self._append({"operation": "gap", "dropped": dropped, "message": message}, dropped)

    def _report_loss(self, reason: str) -> None:
        if count := self._count_waiting():
            lost = f"the lines of {count} changes are lost, and the next start writes a gap"
            self._log_error(f"{reason}; {lost}")

    def _count_waiting(self) -> int:
        return self._dropped + sum(line.changes or 0 for line in self._lines)

    def _describe(self, cause: str | None) -> str:
        return f"audit_log {self._path} cannot be written ({cause})"

    def _log_error(self, message: str) -> None:
        _log.error("%s", message, extra={"peer": self._peer})

    # The thread

    def _run(self, file: LineFile) -> None:
        must_close = False
        while not must_close:
            with self._changed:
                self._changed.wait_for(lambda: self._has_work)
                must_close, self._has_work = self._must_close, False
                began = self._busy_since = time.monotonic()
            if not self._state.is_marked:
                self._state.mark()
            file = self._write_waiting(file)
            with self._changed:
                self._is_quick, self._busy_since = time.monotonic() - began < _QUICK, None
                self._changed.notify_all()
        self._end(file)

    def _write_waiting(self, file: LineFile) -> LineFile:
        """Write until no line waits or the disk fails; return the file that is open then."""
        while True:
            batch = self._next_batch(file.batch_bytes)
            # After the batch is taken, so that no line follows a reload into the old file.
            if self._must_reopen or file.is_deleted():
                file = self._reopened(file)
                if file.is_deleted():
                    return file  # the lines wait for the next attempt
            elif file.has_shrunk():
                self._prepend_gap("truncated")
            elif not batch:
                self._failure = None
                return file
            elif not self._write_batch(file, batch):
                return file

    def _next_batch(self, max_bytes: int) -> list[bytes]:
        batch, size = list[bytes](), 0
        with self._changed:
            self._busy_since = time.monotonic()
            for line in self._lines:
                size += len(line.data)
                if batch and size > max_bytes:
                    break
                batch.append(line.data)
        return batch

    def _write_batch(self, file: LineFile, batch: list[bytes]) -> bool:
        try:
            written = file.append(batch)
        except OSError as error:
            self._note_failure(error)
            return False
        with self._changed:
            for _ in range(written):
                self._size -= len(self._lines.popleft().data)
            if self._dropped and self._size < MAX_BUFFERED_BYTES:
                self._append_gap(self._dropped)
                self._dropped = 0
        return True

    def _note_failure(self, error: OSError) -> None:
        since = time.time() if self._failure is None else self._failure.since
        reason = self._describe(error.strerror)
        self._failure = FailingComponent("audit log", True, 1, since, reason)

    def _reopened(self, file: LineFile) -> LineFile:
        self._must_reopen = False
        try:
            new = LineFile(self._path)
        except OSError as error:
            if file.is_deleted():
                self._note_failure(error)
            else:
                self._log_error(f"{self._describe(error.strerror)}; the open file stays in use")
            return file
        if new.is_same(file):
            new.close()
            return file
        new.repair()
        if file.is_deleted():
            self._prepend_gap("deleted")
            self._state.mark()  # it may have gone with the log's directory
        if not file.close():
            with self._changed:
                self._append_gap(None)
        return new

    def _end(self, file: LineFile) -> None:
        is_deleted = file.is_deleted()
        is_synced = file.close() and not is_deleted
        if self._is_abandoned:
            return  # another peer may have opened the log since
        if self._failure is not None:
            self._report_loss(self._failure.reason)
        is_known = is_synced and all(line.changes is not None for line in self._lines)
        self._state.end(self._count_waiting() if is_known else None)
