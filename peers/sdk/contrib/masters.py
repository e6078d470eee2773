"""Finds the master of a web server's worker, and reads its state from `/proc`.

Servers tell an application nothing about their processes, so the stack of calls has to say it.
"""

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from types import FrameType
from typing import Any, NamedTuple

# The functions in which servers run a worker that `multiprocessing` has started.
_WORKERS = {
    ("uvicorn._subprocess", "subprocess_started"),
    ("granian.server.mp", "wrapped"),
    ("hypercorn.asyncio.run", "asyncio_worker"),
    ("hypercorn.asyncio.run", "uvloop_worker"),
    ("hypercorn.trio.run", "trio_worker"),
}


class Process(NamedTuple):
    """A process; its start tells it from a later one with the same id."""

    pid: int
    started: int
    """In ticks since the start of the system."""

    @classmethod
    def find(cls, pid: int) -> "Process | None":
        """Return a process that runs; None also on a system without `/proc`."""
        try:
            state, *fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()
        except (OSError, ValueError):
            return None
        return None if state in b"ZX" else cls(pid, int(fields[18]))

    @property
    def is_alive(self) -> bool:
        """Whether it still runs."""
        return self.find(self.pid) == self

    def children(self) -> list["Process"]:
        """Return the running processes that its main thread has started."""
        try:
            pids = Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split()
        except OSError:
            return []
        return [child for pid in pids if (child := self.find(int(pid)))]


class Master(NamedTuple):
    """The process that starts and replaces the workers of a server."""

    process: Process
    listener: tuple[int, str] | None = None
    """Of Gunicorn: the descriptor of its listening socket, and the name of that in `/proc`."""
    reloads: bool = False
    """Whether it replaces its worker when a file changes."""

    @property
    def is_listening(self) -> bool | None:
        """Whether it still has its socket; None if that says nothing about its end."""
        if self.listener is None:
            return None
        try:
            return _descriptor(self.process.pid, self.listener[0]) == self.listener[1]
        except (FileNotFoundError, ProcessLookupError, PermissionError):
            return False


def find_master() -> Master | None:
    """Return the master if this process is a worker; call it in the server's own thread."""
    if (server := uwsgi()) is not None:
        pid = server.masterpid()
        process = Process.find(pid) if pid not in {0, os.getpid()} else None
        return process and Master(process)
    parent = Process.find(os.getppid())
    if parent is None:
        return None
    for module, frame in _callers():
        name = frame.f_code.co_name
        if (module, name) == ("gunicorn.workers.base", "init_process"):
            return Master(parent, _listener(parent, frame.f_locals["self"].sockets))
        if (module, name) in _WORKERS:
            config = frame.f_locals.get("config")
            return Master(parent, reloads=getattr(config, "should_reload", False))
    return None


def uwsgi() -> Any:
    """Return the module that uWSGI gives to its applications; None under other servers."""
    module = sys.modules.get("uwsgi")
    return module if hasattr(module, "masterpid") else None


def preloading() -> Any:
    """Return Gunicorn's application if this is called while the master loads it."""
    for module, frame in _callers():
        if module.startswith("gunicorn.workers"):
            return None
        if module == "gunicorn.arbiter":
            return frame.f_locals["self"].app
    return None


def is_exiting() -> bool:
    """Return whether the caller is an exit function, a hook of the exit, or handles a stop."""
    if not threading.main_thread().is_alive() or isinstance(sys.exception(), SystemExit):
        return True
    handlers = map(signal.getsignal, (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT))
    codes = [getattr(each, "__code__", None) for each in handlers]
    return any(frame.f_code in codes for _, frame in _callers())


def _callers() -> Iterator[tuple[str, FrameType]]:
    frame = sys._getframe()
    while frame.f_back is not None:
        frame = frame.f_back
        yield frame.f_globals.get("__name__", ""), frame


# With `--reuse-port` the master has no socket, and with `--user` a worker may not see it.
def _listener(master: Process, sockets: list[Any]) -> tuple[int, str] | None:
    with suppress(OSError, IndexError):
        number = sockets[0].fileno()
        name = _descriptor(os.getpid(), number)
        if _descriptor(master.pid, number) == name:
            return number, name
    return None


def _descriptor(pid: int, number: int) -> str:
    return str(Path(f"/proc/{pid}/fd/{number}").readlink())
