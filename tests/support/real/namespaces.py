"""Linux network namespaces, which are the hosts of a laboratory."""

import ctypes
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Final

import pytest

from real.needed import missing

_CLONE_NEWNET: Final = 0x40000000
_RUN = Path("/run/netns")


@cache
def unavailable() -> str | None:
    """Return why this machine cannot make namespaces, or None if it can."""
    if os.geteuid() != 0:
        return "making network namespaces needs root"
    if reason := missing("ip", "nft"):
        return reason
    try:
        with namespace(f"gossamer-probe-{os.getpid()}") as probe:
            ip("netns", "exec", probe, "nft", "list", "ruleset")
    except AssertionError:
        # Leave out the error, which names this process: all workers must give the same reason.
        return "this machine does not let tests make network namespaces with nftables"
    return None


def needs_namespaces() -> list[pytest.MarkDecorator]:
    """Return the marks for tests whose peers run in namespaces."""
    reason = unavailable()
    return [
        pytest.mark.namespaces,
        pytest.mark.processes,
        pytest.mark.skipif(reason is not None, reason=str(reason)),
    ]


def ip(*words: str) -> None:
    """Run one command of iproute2."""
    done = subprocess.run(["ip", *words], check=False, capture_output=True, text=True)
    assert done.returncode == 0, f"ip {' '.join(words)}: {done.stderr}"


@contextmanager
def namespace(name: str) -> Iterator[str]:
    """Make a namespace that exists until the block ends."""
    ip("netns", "add", name)
    try:
        yield name
    finally:
        ip("netns", "del", name)


def inside[T](name: str, call: Callable[[], T]) -> T:
    """Run `call` in a thread inside the namespace, and return its result."""
    outcome: list[T] = []
    failure: list[BaseException] = []

    def enter_and_call() -> None:
        try:
            libc = ctypes.CDLL(None, use_errno=True)
            with (_RUN / name).open() as handle:
                # A namespace belongs to the thread; this one ends with the call.
                if libc.setns(handle.fileno(), _CLONE_NEWNET) != 0:
                    raise OSError(ctypes.get_errno(), "setns")
            outcome.append(call())
        except BaseException as error:  # noqa: BLE001 - raised again by the calling thread
            failure.append(error)

    thread = threading.Thread(target=enter_and_call)
    thread.start()
    thread.join()
    if failure:
        raise failure[0]
    return outcome[0]
