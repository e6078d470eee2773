"""The rule of all generated tests: no internal error is swallowed, and CPU time is limited.

A peer survives its own bugs: it sets the record aside, restarts the component, or responds with
500. A test that only compares results would pass, or hang in a loop that catches the error.

Campaigns run each seed in `strictly`. As a plugin of pytest, this module does the same for each
test that has a parameter `seed`, loops over seeds, makes a `Random`, or uses Hypothesis.
"""

import logging
import signal
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

import pytest
from virtual.seeds import SOAK

from gossamer.gossip import Quarantine

# In seconds, for one seed; the load of the machine does not count.
MAX_CPU_TIME = 60.0
# For a test, which may run many seeds, and for the campaigns that simulate weeks.
MAX_TEST_CPU_TIME = 180.0
MAX_SOAK_CPU_TIME = 4 * 3600.0

_SOURCES_OF_CASES = frozenset({"Random", "SEED", "SEEDS", "trial_seeds"})


class NotContained(AssertionError):
    """A peer has swallowed an internal error, or has not finished in time."""


class _OutOfTime(BaseException):
    """No `Exception`, so that the code under test cannot catch it."""


class _SwallowedErrors(logging.Handler):
    """Keeps the first error that a peer has caught."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.first = ""

    def note(self, what: str, error: BaseException | None) -> None:
        if not self.first:
            self.first = "".join(
                [what, "\n", *(traceback.format_exception(error) if error else ())]
            )

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info or getattr(record, "event", None) == "Component":
            self.note(record.getMessage(), record.exc_info[1] if record.exc_info else None)


@contextmanager
def _collecting_errors() -> Iterator[_SwallowedErrors]:
    errors, set_aside = _SwallowedErrors(), Quarantine.set_aside

    def note(quarantine, error, by, owner="", key="", version=0):
        set_aside(quarantine, error, by, owner, key, version)
        errors.note(f"{by} has set aside {key or 'an event'} of {owner or 'no owner'}", error)

    logger = logging.getLogger("gossamer")
    logger.addHandler(errors)
    try:
        with patch.object(Quarantine, "set_aside", note):
            yield errors
    finally:
        logger.removeHandler(errors)


@contextmanager
def _limiting_cpu_time(seconds: float) -> Iterator[list[str]]:
    """Interrupt the block after its time; the yielded list then has the stack."""
    stacks: list[str] = []

    def interrupt(_number, frame):
        stacks.append("".join(traceback.format_stack(frame, limit=12)))
        raise _OutOfTime

    handler = signal.signal(signal.SIGVTALRM, interrupt)
    # It repeats, since the cleanup may loop too. `capped.py` uses the other timer.
    outer_timer = signal.setitimer(signal.ITIMER_VIRTUAL, seconds, 5.0)
    try:
        yield stacks
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, *outer_timer)
        signal.signal(signal.SIGVTALRM, handler)


@contextmanager
def strictly(cpu_time: float = MAX_CPU_TIME) -> Iterator[None]:
    """Raise `NotContained` if a peer swallows an error in the block, or the block takes too long.

    Call it in the main thread.
    """
    with _collecting_errors() as errors, _limiting_cpu_time(cpu_time) as stacks:
        try:
            yield
        except BaseException as error:
            if stacks:  # trio may have wrapped the interruption
                where = f"still running after {cpu_time:g} s of CPU time, in:\n{stacks[0]}"
                raise NotContained(f"{where}{errors.first}") from None
            if errors.first:
                error.add_note(f"Before that, a peer swallowed an error: {errors.first}")
            raise
    if errors.first:
        raise NotContained(f"a peer swallowed an error: {errors.first}")


def _is_generated(item: pytest.Item) -> bool:
    function = getattr(item, "function", None)
    if getattr(function, "is_hypothesis_test", False):
        return True
    if hasattr(item, "callspec") and "seed" in item.callspec.params:
        return True
    code = getattr(function, "__code__", None)
    if code is None:
        return False
    loops_over_seeds = "seed" in code.co_varnames and "range" in code.co_names
    return loops_over_seeds or not _SOURCES_OF_CASES.isdisjoint(code.co_names)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    if not _is_generated(item):
        return (yield)
    is_soak = SOAK or item.get_closest_marker("outside_ci") is not None
    with strictly(MAX_SOAK_CPU_TIME if is_soak else MAX_TEST_CPU_TIME):
        return (yield)
