"""Keeps the helper from starting again in a child of `multiprocessing`, such as a pool's worker.

Such a child runs the application's `register` once more in these ways:

| the child                                           | which shows in                          |
|-----------------------------------------------------|-----------------------------------------|
| repeats its parent's imports (`spawn`,              | the stack                               |
| `forkserver`), at its start or to unpickle a task   |                                         |
| is forked, and a task makes the application again   | the parent's helper, which it inherited |
| is not forked, and a task imports the application   | the parent's socket at the port         |

It may still be the server, as with `Process(target=app.run)`. Nothing tells that before it binds
the port, so its helper starts only then. A worker that a known server loads is not such a child.
If it binds in another way, as gevent does, the parent's helper lists it (`who_listens`).
"""

import socket
import sys
from collections.abc import Callable
from typing import Any

from .listeners import is_left_to
from .masters import callers, is_loading_server

_START_METHODS = {"multiprocessing.forkserver", "multiprocessing.spawn"}
_UNPICKLERS = {"multiprocessing.connection", "multiprocessing.queues"}

# By port.
_starts: dict[object, list[Callable[[], None]]] = {}


def repeats_parent(port: object, *, has_forked_helper: bool) -> bool:
    """Return whether this is a child that has got an application of its parent."""
    processes = sys.modules.get("multiprocessing")
    if processes is None or is_loading_server():
        return False
    modules = {module for module, _ in callers()}
    # A child learns its parent only when its first imports are over.
    if (parent := processes.parent_process()) is None:
        return not modules.isdisjoint(_START_METHODS)
    return has_forked_helper or not modules.isdisjoint(_UNPICKLERS) or is_left_to(parent.pid, port)


def when_bound(port: object, start: Callable[[], None]) -> None:
    """Call `start` in the thread that first binds a port, in this process and in its forks."""
    if not _starts:
        _watch_binds()
    _starts.setdefault(port, []).append(start)


# A thread that polls would not survive the fork server's forks, and could set no signal handler.
def _watch_binds() -> None:
    bind = socket.socket.bind

    def bind_and_start(self: socket.socket, address: Any, /) -> None:
        bind(self, address)
        if self.family not in (socket.AF_INET, socket.AF_INET6):
            return
        starts = _starts.pop(address[1], ())
        if not _starts and socket.socket.bind is bind_and_start:
            socket.socket.bind = bind  # type: ignore[method-assign]
        for start in starts:
            start()

    socket.socket.bind = bind_and_start  # type: ignore[assignment]
