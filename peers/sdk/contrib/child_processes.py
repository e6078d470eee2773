"""Keeps the helper from starting again in a child of `multiprocessing`, such as a pool's worker.

Such a child runs the application's `register` once more in these ways:

| the child                                           | which shows in                          |
|-----------------------------------------------------|-----------------------------------------|
| repeats its parent's imports (`spawn`,              | the stack                               |
| `forkserver`), at its start or to unpickle a task   |                                         |
| is forked, and a task makes the application again   | the parent's helper, which it inherited |
| is not forked, and a task imports the application   | the parent's socket at the port         |

It may still be the server, as with `Process(target=app.run)`. Nothing tells that before it binds
the port or listens on it, so its helper starts only then. Behind a proxy it binds another port, so
outside of pools any fixed TCP port counts, unless the parent serves the registered one.
If it binds in another way, as gevent does, the parent's helper lists it (`who_listens`).
A worker that a known server loads is not such a child.
"""

import socket
import sys
from collections.abc import Callable
from typing import Any

from .listeners import is_left_to
from .masters import callers, is_loading_server

_START_METHODS = {"multiprocessing.forkserver", "multiprocessing.spawn"}
_UNPICKLERS = {"multiprocessing.connection", "multiprocessing.queues"}
_POOLS = {"concurrent.futures.process", "multiprocessing.pool"}
# uvloop listens in C, but first makes a socket that it is given non-blocking.
_SERVING_METHODS = ("bind", "listen", "setblocking")

# By port.
_starts: dict[object, list[Callable[[], None]]] = {}
# By name: a method of sockets, and its wrapper.
_wrapped: dict[str, tuple[object, object]] = {}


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
    """Call `start` in the thread that first serves a port, in this process and in its forks."""
    if not _starts:
        for name in _SERVING_METHODS:
            _watch(name)
    _starts.setdefault(port, []).append(start)


# A thread that polls would not survive the fork server's forks, and could set no signal handler.
def _watch(name: str) -> None:
    method = getattr(socket.socket, name)

    def call_and_start(self: socket.socket, /, *args: Any) -> None:
        method(self, *args)
        ports = _served_ports(self, bound_to=args[0] if name == "bind" else None)
        starts = [start for port in ports for start in _starts.pop(port, ())]
        if not _starts:
            _unwatch()
        for start in starts:
            start()

    _wrapped[name] = method, call_and_start
    setattr(socket.socket, name, call_and_start)


def _unwatch() -> None:
    for name, (method, wrapper) in _wrapped.items():
        if getattr(socket.socket, name) is wrapper:
            setattr(socket.socket, name, method)


def _served_ports(sock: socket.socket, bound_to: Any) -> list[object]:
    """Return the registered ports that a socket serves; `bound_to` is the argument of `bind`."""
    if sock.family not in (socket.AF_INET, socket.AF_INET6) or sock.type != socket.SOCK_STREAM:
        return []
    try:
        port = (bound_to or sock.getsockname())[1]
    except OSError:  # on Windows, until it is bound
        return []
    if bound_to and port != 0 and port not in _starts and _runs_own_target():
        return [registered for registered in _starts if not _is_served_by_parent(registered)]
    return [port]


def _is_served_by_parent(port: object) -> bool:
    parent = sys.modules["multiprocessing"].parent_process()
    return parent is not None and is_left_to(parent.pid, port)


def _runs_own_target() -> bool:
    """Return whether this thread runs the target of a `Process`, which is no pool's worker."""
    modules = {module for module, _ in callers()}
    return "multiprocessing.process" in modules and modules.isdisjoint(_POOLS)
