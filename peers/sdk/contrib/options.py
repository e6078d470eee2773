"""The options that all web helpers share."""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from gossamer.peers.model import BadInput, check_grace

# In seconds: the shipped configurations of gateways stop calling a drained instance in this time.
_LINGER = 3.0


class HelperOptions(NamedTuple):
    """The checked options of a helper."""

    grace: float
    linger: float | None = None
    mark_failing: bool = True
    failure_statuses: frozenset[int] = frozenset(range(500, 600))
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
    options = HelperOptions(
        grace=check_grace("grace", grace),
        linger=None if linger is None else check_grace("linger", linger),
        mark_failing=mark_failing,
        ignore_paths=paths,
    )
    if is_failure is None:
        return options
    if not callable(is_failure):
        raise BadInput("is_failure", "is_failure must be a function that takes an HTTP status")
    return options._replace(failure_statuses=frozenset(filter(is_failure, range(100, 600))))
