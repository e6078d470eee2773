"""Explains why a plain name misses a service that only the default namespace has.

The cause is logged once for each service, and added to the error of each call that fails.
`service` is always the full name that the plain one has meant.
"""

import logging
from collections.abc import Awaitable, Callable
from inspect import isawaitable, iscoroutinefunction
from typing import Any

from gossamer.gossip import compose, move_parts
from gossamer.peers.model import AccessDenied, GossamerError, NotFound, WaitTimeout, split_name

# They may never end, so they cannot leave the explanation to their error.
_WAITING = frozenset({"watch", "wait_for"})
# The most services that a handle explains.
_LIMIT = 256


def explaining(handle: Any, operation: str, service: str, proceed: Callable[[str], Any]) -> Any:
    """Return the result of `proceed(service)`, which may have to be awaited."""
    is_async_wait = operation == "wait_for" and iscoroutinefunction(handle.wait_for)
    if is_async_wait or getattr(handle, "_awaits_lookups", False):  # `AsyncClient`
        result = proceed(service)
        is_awaited = isawaitable(result)
        return _later(handle, operation, service, result) if is_awaited else result
    if operation in _WAITING and service not in handle._own_namespace.explained:
        _find_cause(handle, service)
    try:
        result = proceed(service)
    except (NotFound, WaitTimeout) as error:
        _add_cause(error, _find_cause(handle, service))
        raise
    if operation == "lookup":
        if not result and service not in handle._own_namespace.explained:
            _find_cause(handle, service)
    elif operation == "wait_for" and isawaitable(result):
        return _later(handle, operation, service, result)
    return result


async def _later(handle: Any, operation: str, service: str, pending: Awaitable[Any]) -> Any:
    if operation in _WAITING and service not in handle._own_namespace.explained:
        await _await_cause(handle, service)
    try:
        result = await pending
    except (NotFound, WaitTimeout) as error:
        _add_cause(error, await _await_cause(handle, service))
        raise
    if operation == "lookup" and not result and service not in handle._own_namespace.explained:
        await _await_cause(handle, service)
    return result


def _find_cause(handle: Any, service: str) -> str | None:
    try:
        if not handle._own_namespace.may_read_default or handle.knows(service):
            return None
        is_in_default = handle.knows(split_name(service)[1], namespace="")
    except GossamerError as error:
        handle._own_namespace.may_read_default = not isinstance(error, AccessDenied)
        return None
    return _note_cause(handle._own_namespace.explained, service) if is_in_default else None


async def _await_cause(handle: Any, service: str) -> str | None:
    # A handle has this attribute if it must ask another process.
    if (knows := getattr(handle, "_awaited_knows", None)) is None:
        return _find_cause(handle, service)
    try:
        if not handle._own_namespace.may_read_default or await knows(service):
            return None
        is_in_default = await knows(split_name(service)[1], namespace="")
    except GossamerError as error:
        handle._own_namespace.may_read_default = not isinstance(error, AccessDenied)
        return None
    return _note_cause(handle._own_namespace.explained, service) if is_in_default else None


def _note_cause(explained: set[str], service: str) -> str:
    namespace, name = split_name(service)
    cause = (
        f"this program runs in the namespace {namespace!r}, and only the default one has"
        f" {name!r}: to use it there, pass namespace=''"
    )
    if service not in explained and len(explained) < _LIMIT:
        explained.add(service)
        # Not from `system.log`, which would load trio in an attached program.
        logging.getLogger("gossamer").warning("there is no service %s: %s", service, cause)
    return cause


def _add_cause(error: GossamerError, cause: str | None) -> None:
    if cause is not None:
        error.args = (move_parts(compose(error, "; ", cause), error),)
