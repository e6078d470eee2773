"""The audit log: one JSON line for each change that an API has accepted.

A line is written before the response, without a rate limit. If the file fails, the peer keeps
accepting changes: their lines wait in a bounded buffer, and `info` reports the failure.
"""

import json
import logging
import os
import time
from collections.abc import Mapping
from contextlib import suppress

import trio

from gossamer.peers.model import ConfigError, FailingComponent, show_moment

MAX_BUFFERED_BYTES = 4 << 20
_RETRY_INTERVAL = 1.0

_log = logging.getLogger("gossamer")


class AuditLog:
    """Appends to one file; call `reopen` first."""

    def __init__(self, path: str | os.PathLike[str], peer: str) -> None:
        self._path = path
        self._peer = peer
        self._descriptor: int | None = None
        self._buffer = bytearray()
        self._dropped = 0
        self._failed = trio.Event()
        self.trouble: FailingComponent | None = None
        """Why lines cannot be written; None if they can."""

    def reopen(self) -> None:
        """Open the file by its name; on `ConfigError`, the open file stays in use."""
        # Non-blocking, because the path may be a pipe to a log collector.
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC | os.O_NONBLOCK
        try:
            descriptor = os.open(self._path, flags, 0o600)
        except OSError as error:
            raise ConfigError("audit_log", self._describe(error)) from None
        self.close()
        self._descriptor = descriptor
        self._flush()

    def write(self, fields: Mapping[str, object]) -> None:
        """Append a line."""
        if len(self._buffer) < MAX_BUFFERED_BYTES:
            self._append(fields)
        else:
            self._dropped += 1
        self._flush()

    async def serve(self) -> None:
        """Retry failed writes until cancelled."""
        while True:
            await self._failed.wait()
            await trio.sleep(_RETRY_INTERVAL)
            self._failed = trio.Event()
            self._flush()

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._descriptor is not None:
            self._flush()
            with suppress(OSError):
                os.close(self._descriptor)
            self._descriptor = None

    def _append(self, fields: Mapping[str, object]) -> None:
        line = {"time": show_moment(time.time()), "peer": self._peer, **fields}
        self._buffer += f"{json.dumps(line)}\n".encode()

    def _flush(self) -> None:
        try:
            while self._buffer and self._descriptor is not None:
                del self._buffer[: os.write(self._descriptor, self._buffer)]
                if self._dropped:
                    self._append({"operation": "gap", "dropped": self._dropped})
                    self._dropped = 0
        except OSError as error:
            self._failed.set()
            if self.trouble is None:
                reason = self._describe(error)
                self.trouble = FailingComponent("audit log", True, 1, time.time(), reason)
                _log.error("%s; retrying", reason, extra={"peer": self._peer})
        else:
            self.trouble = None

    def _describe(self, error: OSError) -> str:
        return f"audit_log {self._path} cannot be written ({error.strerror})"
