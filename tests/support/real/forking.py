"""For programs that fork: to use `fork`, call `make_hooks_skippable` before loading Gossamer."""

import os
import random
import signal
import subprocess
import sys
from contextlib import suppress
from types import SimpleNamespace

_next_fork = SimpleNamespace(has_hooks=True)


def make_hooks_skippable():
    def register(**hooks):
        hook = hooks.get("after_in_child")
        if (getattr(hook, "__module__", None) or "").startswith("gossamer"):
            hooks["after_in_child"] = lambda: _next_fork.has_hooks and hook()
        register_at_fork(**hooks)

    register_at_fork, os.register_at_fork = os.register_at_fork, register


def fork(*, has_hooks):
    """Fork; as uWSGI does, if Gossamer and `random` are not to be told.

    The interpreter is always told, since its GIL could deadlock by chance.
    """
    _next_fork.has_hooks, state = has_hooks, random.getstate()
    child = os.fork()
    if not has_hooks:
        random.setstate(state)
    return child


def run_program(*arguments):
    """Run Python with the tests' imports, and end all its children; return its output."""
    with subprocess.Popen(
        [sys.executable, *arguments],
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as program:
        try:
            output, _ = program.communicate(timeout=180)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)
    assert program.returncode == 0, output
    return output
