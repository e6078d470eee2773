"""Restarts each component of a peer that fails, and logs it; the other components go on.

This is one-for-one supervision, as in Erlang, with backoff: the pause before a restart grows from
one second to a minute. It is one second again after the component has run for a minute.

Two kinds of errors stop more than their component:

- An error before the first start is complete keeps the peer from starting.
- An error that no restart can cure, such as `MemoryError`, ends the whole peer.
"""

import logging
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from math import inf
from pathlib import Path
from traceback import extract_tb
from typing import Protocol

import trio

from gossamer.gossip import Backoff, Metric, counter, describe_error, gauge
from gossamer.peers.model import FailingComponent

from ._installation import installation
from ._refusals import Refusals

_log = logging.getLogger("gossamer")

FAILING = gauge(
    "components_failing",
    "components",
    "Components of this peer that failed within the last minute, do not run, or are in trouble.",
)

# One for each component, with its name as the label.
FAILURES = counter(
    "component_failures",
    "failures",
    "Component errors, after which it continued or restarted.",
    in_info=False,
)

# In seconds.
_FIRST_PAUSE = 1.0
_LONGEST_PAUSE = 60.0
_WELL_AFTER = 60.0

# These are not faults of the component.
_FATAL = (MemoryError, trio.TrioInternalError, trio.RunFinishedError)

# The number of problems of a component that a sentence lists.
_LISTED = 3


class ReportsProblems(Protocol):
    """A component that reports its own problems while it runs."""

    @property
    def trouble(self) -> FailingComponent | None:
        """The present problem; None if there is none. Any thread may read it."""
        ...


class Supervisor:
    """Runs the components of one peer; several tasks may be one component."""

    def __init__(self, peer: str | None = None, wall: Callable[[], float] = time.time) -> None:
        self._extra = {"peer": peer, "event": "Component"}
        self._wall = wall
        self._components: dict[str, _Component] = {}
        self._troubled: list[ReportsProblems] = [installation]
        self.refusals = Refusals(peer, wall)
        """What its fronts have refused."""

    @property
    def failing(self) -> tuple[FailingComponent, ...]:
        """The components that failed within the last minute, do not run, or report a problem.

        Any thread may read it, so it uses the wall clock.
        """
        now = self._wall()
        found = {
            name: FailingComponent(name, not each.stopped, each.failures, each.since, each.reason)
            for name, each in tuple(self._components.items())
            if each.is_failing(now)
        }
        for one in self._troubled:
            if (trouble := one.trouble) is not None:
                found.setdefault(trouble.name, trouble)
        return tuple(found.values())

    def ask(self, one: ReportsProblems) -> None:
        """Include the problems that this component reports in `failing`."""
        self._troubled.append(one)

    def note(self, name: str, error: BaseException) -> None:
        """Note an error after which the component went on without a restart."""
        component = self._components.setdefault(name, _Component(self._wall))
        component.fail(installation.explain(error) or describe_error(error))

    def metrics(self) -> Iterator[Metric]:
        """Return the number of failures of each component."""
        yield Metric(FAILING, len(self.failing))
        for name, each in self._components.items():
            key, labels = f"{FAILURES.key}_{name}", (("component", name),)
            yield Metric(replace(FAILURES, key=key, labels=labels), each.failures)

    async def keep[R](self, name: str, run: Callable[[], Awaitable[R]]) -> R:
        """Run a component until it returns, and restart it after each error; return the result."""

        async def serve(task_status: trio.TaskStatus[None]) -> R:
            task_status.started()
            return await run()

        return await self.serve(name, serve)

    async def serve[T, R](
        self,
        name: str,
        serve: Callable[[trio.TaskStatus[T]], Awaitable[R]],
        *,
        task_status: trio.TaskStatus[T] = trio.TASK_STATUS_IGNORED,
    ) -> R:
        """As `keep`, for a component that reports when it has started.

        Raises the error of a first start that fails.
        """
        component = self._components.setdefault(name, _Component(self._wall))
        start = _Start(task_status, component)
        backoff = Backoff(_FIRST_PAUSE, _LONGEST_PAUSE)
        while True:
            began = trio.current_time()
            try:
                return await serve(start)
            except BaseException as error:
                fault = _fault(error)
                if fault is None or not start.is_reported:
                    raise
            if trio.current_time() - began >= _WELL_AFTER:
                backoff.reset()
            pause = backoff.next_delay()
            component.fail(installation.explain(fault) or describe_fault(fault), start)
            _log.error(
                "%s has failed and restarts in %g s: %s",
                *(name, pause, component.reason),
                extra=self._extra,
            )
            _log.debug("why %s has failed", name, exc_info=fault, extra=self._extra)
            await trio.sleep(pause)


class _Component:
    """The failures of one component."""

    def __init__(self, wall: Callable[[], float]) -> None:
        self._wall = wall
        self.failures = 0
        self.stopped = set[object]()
        """Its tasks that do not run."""
        self.since = 0.0
        self.reason = ""
        self._well_at = -inf

    def is_failing(self, now: float) -> bool:
        """Whether it does not run, or has not run for long enough since it failed."""
        return bool(self.stopped) or now < self._well_at

    def fail(self, reason: str, task: object = None) -> None:
        """Note a failure, and the task that it ended."""
        now = self._wall()
        if not self.is_failing(now):
            self.since = now
        self.failures += 1
        self.reason = reason
        if task is None:
            self._well_at = now + _WELL_AFTER
        else:
            self.stopped.add(task)

    def resume(self, task: object) -> None:
        """Note that a task runs again."""
        if task in self.stopped:
            self.stopped.remove(task)
            self._well_at = self._wall() + _WELL_AFTER


class _Start[T](trio.TaskStatus[T]):
    """Reports the first start of a task to the starter, and later ones to the component."""

    def __init__(self, starter: trio.TaskStatus[T], component: _Component) -> None:
        self.is_reported = False
        self._starter = starter
        self._component = component

    def started(self, value: T | None = None) -> None:
        """Report a start."""
        if self.is_reported:
            self._component.resume(self)
        else:
            self.is_reported = True
            self._starter.started(value)  # type: ignore[arg-type]


def _fault(error: BaseException) -> BaseException | None:
    """Return the error to restart after; None for cancellation, or if the peer must end."""
    found = error.split(trio.Cancelled)[1] if isinstance(error, BaseExceptionGroup) else error
    return None if found is None or ends_peer(found) else found


def name_some(troubles: Sequence[str]) -> str:
    """Return the first of several problems as one text, with the number of the others."""
    more = len(troubles) - _LISTED
    return "; ".join(troubles[:_LISTED]) + (f"; and {more} more" if more > 0 else "")


def ends_peer(error: BaseException) -> bool:
    """Whether an error is no fault of the code that raised it, and must end the peer."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(ends_peer, error.exceptions))
    return isinstance(error, _FATAL) or not isinstance(error, Exception)


def describe_fault(error: BaseException) -> str:
    """Return the type of an error, its text, and the last places in the code."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    places = [
        f"{Path(each.filename).name}:{each.lineno}" for each in extract_tb(error.__traceback__)
    ]
    where = f" (in {', '.join(places[-3:])})" if places else ""
    return describe_error(error) + where
