"""Holds a signal to stop back from a web server, which would close its port at once.

| the server handles it   | as                          | so this file                            |
|-------------------------|-----------------------------|-----------------------------------------|
| in a function of Python | Gunicorn, uvicorn           | replaces the function                   |
| on an event loop        | Granian with ASGI           | puts a pipe before the loop's own       |
| in a function of C      | uWSGI, with SIGINT          | has Python write it to a pipe, and puts |
|                         |                             | the function back afterwards            |
"""

import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import FrameType
from typing import Any

from .masters import uwsgi

_STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)
# These event loops receive signals through a file descriptor, not through their handler.
_LOOPS = ("asyncio", "uvloop")

# In seconds: between two looks at the handlers of a server that sets them late, and for all looks.
_PAUSE = 0.05
_PATIENCE = 600.0


class SignalDelay:
    """Delays a signal to stop (SIGTERM, SIGINT) until the service is ready for it.

    At the first signal, it calls `prepare` with a function that passes the signal on to the server,
    and with whether the signal may be a user's Ctrl-C.
    A second signal reaches the server immediately.
    """

    def __init__(self, prepare: Callable[[Callable[[], None], bool], object]) -> None:
        self.is_worker = False
        """Whether a second SIGTERM waits too: a worker may get one from systemd and its master."""
        self.is_fatal = False
        """Whether the delayed signal has no handler, and so will kill the process."""
        self._prepare = prepare
        self._pid = os.getpid()
        self._theirs: dict[int, Any] = {}
        self._is_preparing = False
        self._is_ready = False
        self._is_passed_on = False
        # For an event loop: the descriptor to which Python writes signals now, and the loop's own.
        self._pipe: int | None = None
        self._loop = -1
        # Puts a handler in C back.
        self._restore: Callable[[], object] | None = None

    def install_handlers(self) -> None:
        """Replace the server's signal handlers; does nothing outside the main thread.

        Call it again after the server has set its handlers, if it does so late.
        """
        if threading.current_thread() is not threading.main_thread() or uwsgi() is not None:
            return
        for number in _STOP_SIGNALS:
            theirs = signal.getsignal(number)
            if _is_of_loop(theirs):
                self._intercept()
            elif theirs not in {None, signal.SIG_IGN, self._receive}:
                self._theirs[number] = signal.signal(number, self._receive)

    def begin_again_later(self) -> None:
        """Follow a server that sets its handlers later, and calls no more code in this thread."""
        if threading.current_thread() is not threading.main_thread() or os.name != "posix":
            return
        if uwsgi() is not None:
            with suppress(ValueError, ImportError):  # in a further interpreter, or without ctypes
                self._follow_uwsgi()
        elif "granian" in sys.modules:
            # Only the main thread can set handlers, and only a signal makes it do something.
            earlier = signal.getsignal(signal.SIGURG)

            def reinstall_handlers(number: int, frame: FrameType | None) -> None:
                if callable(earlier):
                    earlier(number, frame)
                self.install_handlers()

            signal.signal(signal.SIGURG, reinstall_handlers)
            _after_change(
                partial(signal.getsignal, signal.SIGTERM),
                partial(os.kill, os.getpid(), signal.SIGURG),
            )

    def _follow_uwsgi(self) -> None:
        import ctypes

        number = signal.SIGINT
        address = ctypes.c_void_p
        get = ctypes.PYFUNCTYPE(address, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))
        put = ctypes.PYFUNCTYPE(address, ctypes.c_int, address)(("PyOS_setsig", ctypes.pythonapi))
        if signal.getsignal(number) is _ignore:
            return  # another helper of this process delays it
        before = get(number)
        signal.signal(number, _ignore)
        pythons = get(number)
        put(number, before)
        self._intercept()

        def replace() -> None:
            self._restore = partial(put, number, put(number, pythons))

        _after_change(partial(get, number), replace)

    def end(self) -> None:
        """Restore the server's signal handlers."""
        for number, theirs in self._theirs.items():
            if signal.getsignal(number) == self._receive:
                signal.signal(number, theirs)
        if self._pipe is not None:
            present = signal.set_wakeup_fd(self._loop)
            if present != self._pipe:
                signal.set_wakeup_fd(present)
            os.close(self._pipe)
            self._pipe = None

    def _receive(self, number: int, frame: FrameType | None) -> None:
        if self._holds(number):
            return
        theirs = self._theirs[number]
        if callable(theirs):
            theirs(number, frame)
        else:
            signal.signal(number, theirs)
            signal.raise_signal(number)

    def _holds(self, number: int) -> bool:
        if os.getpid() != self._pid:
            return False  # a forked child does not speak for the server
        if not self._is_preparing:
            self.is_fatal = self._theirs.get(number) == signal.SIG_DFL
            self._is_preparing = True
            # uWSGI stops its workers with SIGINT, whichever signal it got.
            self._prepare(partial(self._repeat, number), number == signal.SIGINT and not uwsgi())
            return True
        if self.is_worker and number == signal.SIGTERM and not self._is_ready:
            return True
        self._is_passed_on = True
        return False

    def _intercept(self) -> None:
        if os.name != "posix":
            return
        if self._pipe is None:
            reader, self._pipe = os.pipe()
            os.set_blocking(self._pipe, False)
            threading.Thread(target=self._forward, args=(reader,), daemon=True).start()
            os.register_at_fork(after_in_child=self._after_fork)
        present = signal.set_wakeup_fd(self._pipe)
        if present != self._pipe:
            self._loop = present

    # The child's signals would reach the parent through the pipe.
    def _after_fork(self) -> None:
        if self._pipe is not None:
            signal.set_wakeup_fd(-1)
            self._pipe = None
        if self._restore is not None:
            self._restore()

    def _forward(self, reader: int) -> None:
        while found := os.read(reader, 1):
            handler = signal.getsignal(found[0]) if found[0] in _STOP_SIGNALS else None
            if (_is_of_loop(handler) or handler is _ignore) and self._holds(found[0]):
                continue
            if handler is _ignore and self._restore is not None:
                self._restore()
                os.kill(os.getpid(), found[0])
            else:
                with suppress(OSError):  # the loop has ended
                    os.write(self._loop, found)
        os.close(reader)

    # Sending the signal again reaches the main thread from any other, and wakes it. The server may
    # have ended by another signal: at Ctrl-C, Gunicorn sends SIGQUIT to its workers.
    def _repeat(self, number: int) -> None:
        self._is_ready = True
        if not self._is_passed_on and threading.main_thread().is_alive():
            os.kill(os.getpid(), number)


def _is_of_loop(handler: object) -> bool:
    # The handler of `asyncio.run` for SIGINT is a `partial`, and an ordinary handler.
    return (getattr(handler, "__module__", None) or "").startswith(_LOOPS)


def _ignore(number: int, frame: FrameType | None) -> None:
    """Do nothing: Python has written the signal to the pipe."""


def _after_change(read: Callable[[], object], then: Callable[[], None]) -> None:
    before, deadline = read(), time.monotonic() + _PATIENCE

    def watch() -> None:
        while time.monotonic() < deadline:
            time.sleep(_PAUSE)
            if read() != before:
                then()
                return

    threading.Thread(target=watch, name="gossamer waits for handlers", daemon=True).start()
