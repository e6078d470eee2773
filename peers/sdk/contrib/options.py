"""The options that all web helpers share; the HTTP clients have `is_failure` too."""

from collections.abc import Callable, Iterable
from inspect import iscoroutinefunction
from typing import NamedTuple

from gossamer.peers.model import BadInput, check_grace

# In seconds: the shipped configurations of gateways stop calling a drained instance in this time.
_LINGER = 3.0
_SERVER_ERRORS = frozenset(range(500, 600))


class HelperOptions(NamedTuple):
    """The checked options of a helper."""

    grace: float
    linger: float | None = None
    mark_failing: bool = True
    failure_statuses: frozenset[int] = _SERVER_ERRORS
    ignore_paths: tuple[str, ...] = ()

    def linger_after(self, drained_in: float, *, is_interrupt: bool) -> float:
        """Return how long the port stays open after a drain that took these seconds."""
        if self.linger is not None:
            return self.linger
        return 0.0 if is_interrupt else max(0.0, min(_LINGER, self.grace - drained_in))


def read_options(
    grace: float,
    linger: float | None,
    mark_failing: bool,
    is_failure: Callable[[int], bool] | None,
    ignore_paths: Iterable[object],
) -> HelperOptions:
    """Return the options for a helper's arguments; raises `BadInput` that names the argument."""
    if type(mark_failing) is not bool:
        raise BadInput("mark_failing", "mark_failing must be True or False")
    paths = (ignore_paths,) if isinstance(ignore_paths, str) else tuple(map(str, ignore_paths))
    if not all(path.startswith("/") for path in paths):
        raise BadInput("ignore_paths", "ignore_paths must be paths that begin with '/'")
    return HelperOptions(
        grace=check_grace("grace", grace),
        linger=None if linger is None else check_grace("linger", linger),
        mark_failing=mark_failing,
        failure_statuses=read_failure_rule(is_failure, _SERVER_ERRORS),
        ignore_paths=paths,
    )


def read_failure_rule(is_failure: object, default: frozenset[int]) -> frozenset[int]:
    """Return the statuses that a rule counts as failures, by which rules can be compared."""
    if is_failure is None:
        return default
    if not callable(is_failure) or iscoroutinefunction(is_failure):
        raise BadInput("is_failure", "is_failure must be a function that takes a status code")
    return frozenset(filter(is_failure, range(100, 1000)))
