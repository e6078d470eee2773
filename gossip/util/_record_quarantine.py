"""Quarantine: a record on which this peer's own code fails is set aside, and the peer runs on.

Each record reaches all peers. If a bug in the code that reads it ended the process, one record
would end all peers at once.
So code that handles data of other peers catches its own errors, record by record: it passes the
error to `Quarantine.set_aside`, skips the record, and continues with the next one.
The next version of the record is read again.
"""

from collections.abc import Callable, Iterable, Iterator

from ._bounded_maps import BoundedMap
from ._dataclasses import frozen
from ._formatting import describe_error
from ._statistics import Metric, counter

SET_ASIDE_LIMIT = 64
"""Limit for the records that are listed by name; all are counted."""


SET_ASIDE = counter(
    "set_aside",
    "errors",
    "Records and events that this peer set aside because it could not read or show them.",
)


@frozen
class SetAside:
    """A record, or an event, on which this peer's code failed."""

    by: str
    """The failing component: a follower of the core, or a front."""
    owner: str
    """The member that published it, or that the event is about; empty if unknown."""
    key: str
    """The record's key in its owner's part; empty for an event."""
    version: int
    """The version of the owner's part at that time."""
    reason: str


class Quarantine:
    """The records and events that were set aside; the latest are listed by name.

    `tell` is called once for each of them, with the error.
    Without `tell`, errors are raised: tests and simulations must not hide a bug.
    Errors of the types in `fatal`, and `MemoryError`, are not about a record, and are always
    raised.
    """

    def __init__(
        self,
        tell: Callable[[SetAside, Exception], None] | None = None,
        *,
        fatal: tuple[type[Exception], ...] = (),
    ) -> None:
        self._tell = tell
        self._fatal: tuple[type[Exception], ...] = (MemoryError, *fatal)
        self._listed = BoundedMap[tuple[str, str, str], SetAside](SET_ASIDE_LIMIT)
        self.count = 0

    @property
    def listed(self) -> tuple[SetAside, ...]:
        """The records and events that are set aside, the latest last."""
        return tuple(self._listed.values())

    def set_aside(
        self, error: Exception, by: str, owner: str = "", key: str = "", version: int = 0
    ) -> None:
        """Set aside the cause of an error; call this in the `except` block.

        Raises the error again if it is fatal, or if there is no `tell`.
        """
        self.check(error)
        self.count += 1
        found = SetAside(by, owner, key, version, describe_error(error))
        before = self._listed.get((by, owner, key))
        self._listed.keep((by, owner, key), found)
        if self._tell is not None and (before is None or before.reason != found.reason):
            self._tell(found, error)

    def check(self, error: Exception) -> None:
        """Raise an error again if it is fatal, or if there is no `tell`."""
        if self._tell is None or self._is_fatal(error):
            raise error

    def attempt[**P](
        self, by: str, call: Callable[P, object], *args: P.args, **named: P.kwargs
    ) -> bool:
        """Call a function on which nothing else depends; return whether it succeeded."""
        try:
            call(*args, **named)
        except Exception as error:  # noqa: BLE001 - see above
            self.set_aside(error, by)
            return False
        return True

    def each[T](
        self, by: str, call: Callable[[T, float], object], items: Iterable[T], now: float
    ) -> None:
        """Call a function with each item; a failure does not affect the other items."""
        for item in items:
            self.attempt(by, call, item, now)

    def clear(self, owner: str, key: str) -> None:
        """Remove a record from the list, because it has changed or is gone."""
        for each in tuple(self._listed):
            if each[1:] in {(owner, key), ("", key)}:
                self._listed.pop(each, None)

    def metrics(self) -> Iterator[Metric]:
        """Yield the counter of records and events that were set aside."""
        yield Metric(SET_ASIDE, self.count)

    def _is_fatal(self, error: BaseException) -> bool:
        if isinstance(error, BaseExceptionGroup):
            return any(map(self._is_fatal, error.exceptions))
        return isinstance(error, self._fatal) or not isinstance(error, Exception)


STRICT = Quarantine()
"""Raises every error; the default where no other `Quarantine` is given."""
