"""The command and the processes that it has started; only Linux shows them."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

import trio

from gossamer.peers.sdk.contrib.masters import Process

# In seconds.
_KILL_AFTER = 2.0
_POLL_INTERVAL = 0.05


def with_descendants(pid: int) -> list[int]:
    """Return a process and its descendants, each parent before its children."""
    pids = [pid]
    with suppress(OSError):  # processes and threads end at any moment
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):
                for child in (thread / "children").read_text().split():
                    pids += with_descendants(int(child))
    return pids


async def kill_orphan(command: Process, supervisor: int) -> None:
    """Kill the command of a killed supervisor, with its workers, if it outlasts Linux's SIGTERM."""
    with trio.move_on_after(_KILL_AFTER):
        while command.is_alive:  # noqa: ASYNC110 - only its parent can wait for it
            await trio.sleep(_POLL_INTERVAL)
    if command.is_alive and os.getppid() != supervisor:
        for pid in with_descendants(command.pid):
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
