"""Lets a peer leave the mesh in a worker process, which ends without running `atexit`.

RQ, Celery and `multiprocessing` end their forked workers with `os._exit`, and a `Pool` ends idle
ones with SIGTERM. Other peers would see a crash in each of these ordinary exits.
"""

import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from functools import wraps
from types import FrameType
from typing import NoReturn

from gossamer.peers.inputs.windows import WINDOWS

# In seconds: how long SIGTERM waits for a main thread that is busy outside Python.
_MAX_SIGNAL_DELAY = 1.0
# In seconds. A watchdog may call `os._exit` because threads hang, even in the peer's own.
_MAX_EXIT_DELAY = 5.0


def leave_before_exit(leave: Callable[[], None]) -> None:
    """Call `leave` before this process ends in one of these ways.

    Several ways can coincide, so each call of `leave` must wait until the peer has left.
    """
    exit_now, pid = os._exit, os.getpid()

    # Python has no hook for it.
    @wraps(exit_now)
    def leave_and_exit(status: int) -> NoReturn:
        try:
            if os.getpid() == pid:
                _leave_in_time(leave)
        finally:
            exit_now(status)

    os._exit = leave_and_exit
    if (celery := sys.modules.get("celery.signals")) is not None:
        celery.worker_process_shutdown.connect(_survive_second_sigterm)
    if not WINDOWS and _is_terminated_by_parent():  # there `terminate` sends no signal
        _leave_on_sigterm(leave)


def _survive_second_sigterm(**_: object) -> None:
    """Let a child of Celery reach `os._exit`.

    Its first SIGTERM removes its handler. It then reports its end, and its parent sends another.
    """
    if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())


def _leave_in_time(leave: Callable[[], None]) -> None:
    leaving = threading.Thread(target=leave, name="gossamer leaves", daemon=True)
    leaving.start()
    leaving.join(_MAX_EXIT_DELAY)


def _is_terminated_by_parent() -> bool:
    """Return whether this is the main thread of a `multiprocessing` worker without a handler."""
    processes = sys.modules.get("multiprocessing")
    if processes is None or processes.parent_process() is None:
        return False
    is_main_thread = threading.current_thread() is threading.main_thread()
    return is_main_thread and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def _leave_on_sigterm(leave: Callable[[], None]) -> None:
    def leave_and_terminate(number: int, _frame: FrameType | None) -> None:
        try:
            _leave_in_time(leave)
        finally:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    # Handlers run only between bytecodes, but `terminate` must also end a call into C that hangs.
    def kill_if_stuck() -> None:
        while received := os.read(reader, 1):
            is_ours = signal.getsignal(signal.SIGTERM) is leave_and_terminate
            if received[0] == signal.SIGTERM and is_ours:
                time.sleep(_MAX_SIGNAL_DELAY)
                try:
                    _leave_in_time(leave)
                finally:
                    os.kill(os.getpid(), signal.SIGKILL)

    def restore_in_child() -> None:
        if signal.getsignal(signal.SIGTERM) is leave_and_terminate:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if (present := signal.set_wakeup_fd(-1)) != writer:
            signal.set_wakeup_fd(present)

    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    if (theirs := signal.set_wakeup_fd(writer)) != -1:
        signal.set_wakeup_fd(theirs)  # an event loop needs it
        os.close(reader)
        os.close(writer)
        return
    signal.signal(signal.SIGTERM, leave_and_terminate)
    os.register_at_fork(after_in_child=restore_in_child)
    threading.Thread(target=kill_if_stuck, name="gossamer awaits SIGTERM", daemon=True).start()
