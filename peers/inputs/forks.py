"""The rule for forks: a process uses no connection, lock or thread that it has inherited.

Whatever owns one registers an action with `when_forked`. Python's fork hook runs the actions, and
so does that of uWSGI, which forks without Python's. A program may replace uWSGI's hook, as
`uwsgidecorators` does, so an owner also calls `notice_fork` before each use.
"""

import os
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any
from weakref import WeakKeyDictionary

# Functions registered with `os.register_at_fork` stay for ever, so a single one calls all these.
_actions: WeakKeyDictionary[Any, Callable[[Any], object]] = WeakKeyDictionary()
# The last processes in which the actions have begun, and ended.
_begun_in = _ended_in = os.getpid()
# By process, since a thread of the parent may have held its own at the fork.
_locks: dict[int, Any] = {}
_inherited: list[object] = []


def when_forked[Owner](owner: Owner, action: Callable[[Owner], object]) -> Owner:
    """Call `action(owner)` in each process that is forked while `owner` exists; return `owner`.

    The forked process has only the thread that forked it, and must not use the event loop.
    """
    notice_fork()  # or a late notice would take the new owner for an inherited one
    _actions[owner] = action
    return owner


def notice_fork() -> None:
    """Run the actions if this process is new; other threads wait for them."""
    if _ended_in != os.getpid():
        _run_actions(os.getpid())


def keep_inherited(connections: object) -> None:
    """Keep the parent's connections from the garbage collector.

    uvloop would remove them from the epoll set that both processes share, and the parent would
    miss its responses.
    """
    _inherited.append(connections)


def _run_actions(process: int) -> None:
    global _begun_in, _ended_in  # noqa: PLW0603 - they describe the process
    with _locks.setdefault(process, threading.RLock()):
        if _begun_in == process:  # an action calls this, or another thread was faster
            return
        _begun_in = process
        try:
            with ExitStack() as stack:  # runs all of them, even if one raises
                for owner, action in reversed(list(_actions.items())):
                    stack.callback(action, owner)
        finally:
            _ended_in = process


def _install_hooks() -> None:
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=notice_fork)
    if (uwsgi := sys.modules.get("uwsgi")) is not None:
        previous = getattr(uwsgi, "post_fork_hook", lambda: None)

        def hook() -> None:
            notice_fork()
            previous()

        vars(uwsgi)["post_fork_hook"] = hook


_install_hooks()
