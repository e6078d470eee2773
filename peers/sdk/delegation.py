"""The hook through which a web helper takes part in the calls of a user's handle.

A server's instance may belong to another process, so calls such as `drain` cannot act on it alone.
"""

from collections.abc import Callable
from functools import partial, wraps
from typing import Any, Protocol, cast

WITH_ID = frozenset(
    {"find", "report", "heartbeat", "report_check", "check_runs"}
    | {"set_status", "clear_status", "mark_failing", "clear_failing", "deregister"}
)
"""The operations whose first arguments are a service and an id."""
DELEGATED = WITH_ID | {"drain", "register_or_replace", "begin_maintenance", "end_maintenance"}
"""All operations that a handle may pass to a delegate."""


class Delegate(Protocol):
    """Handles the calls that concern one server."""

    @property
    def is_listed(self) -> bool:
        """Whether callers in the mesh find the server."""

    def call(
        self, operation: str, proceed: Callable[..., Any], /, *args: Any, **kwargs: Any
    ) -> Any:
        """Return the result of a call; `proceed` is the method as it is without this delegate."""


class Delegation:
    """The delegates of a handle: one for each helper that was given it."""

    def __init__(self) -> None:
        self.delegates: list[Delegate] = []

    @property
    def is_listed(self) -> bool:
        """Whether the handle has helpers, and the server of each is listed."""
        return {delegate.is_listed for delegate in tuple(self.delegates)} == {True}

    def route(self, operation: str, method: Callable[..., Any]) -> Callable[..., Any]:
        """Return what to call in place of a bound method."""
        for delegate in tuple(self.delegates):
            method = partial(delegate.call, operation, method)
        return method


def delegated[Method: Callable[..., Any]](method: Method) -> Method:
    """Declare that the calls of a method go through the `_delegation` of its handle."""

    @wraps(method)
    def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        return self._delegation.route(method.__name__, partial(method, self))(*args, **kwargs)

    return cast(Method, call)
