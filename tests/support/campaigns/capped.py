"""Caps on the processor time and the memory of one input of a fuzzer."""

import gc
import signal
import time
import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager

# The longest that one request may stop the loop.
SECONDS = 0.1
# An input that takes this long is interrupted, since it may never end.
_HANGS = 5.0


class TooCostly(BaseException):
    """No `Exception`, so that the code under test cannot catch it."""


@contextmanager
def time_capped(seconds: float = SECONDS) -> Iterator[None]:
    """Fail if the block takes more processor time; the load of the machine does not count."""

    def stop(*_: object) -> None:
        raise TooCostly(f"it still runs after {_HANGS} s")

    before = signal.signal(signal.SIGPROF, stop)
    signal.setitimer(signal.ITIMER_PROF, _HANGS)
    was_collecting = gc.isenabled()
    gc.disable()  # a collection would search the objects of all earlier tests
    began = time.thread_time()
    try:
        yield
        taken = time.thread_time() - began
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, before)
        if was_collecting:
            gc.enable()
    if taken > seconds:
        raise TooCostly(f"it took {taken:.3f} s of processor time")


@contextmanager
def memory_capped(most: int) -> Iterator[None]:
    """Fail if Python's objects in the block ever have more bytes; it makes the block slow."""
    was_tracing = tracemalloc.is_tracing()
    tracemalloc.start()
    tracemalloc.reset_peak()
    before, _ = tracemalloc.get_traced_memory()
    try:
        yield
        taken = tracemalloc.get_traced_memory()[1] - before
    finally:
        if not was_tracing:
            tracemalloc.stop()
    if taken > most:
        raise TooCostly(f"it took {taken} bytes")
