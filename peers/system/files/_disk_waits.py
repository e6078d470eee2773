"""Tells a watchdog that a thread waits for a slow disk, and is not stuck."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

# The ids of the waiting threads, once for each nested block.
_waiting: list[int] = []


@contextmanager
def waiting_for_disk() -> Iterator[None]:
    """Mark a block that writes to a disk, and that may run on an event loop."""
    thread = threading.get_ident()
    _waiting.append(thread)
    try:
        yield
    finally:
        _waiting.remove(thread)


def waits_for_disk(thread: threading.Thread) -> bool:
    """Return whether a thread is in such a block; any thread may call it."""
    return thread.ident in _waiting
