"""Puts the program's namespace, as `OwnNamespace` decides it, in front of a handle's methods.

The methods of peers, attached programs and clients take names literally. Programs get them through
the wrappers here. Fronts, balancers and helpers have full names already, and call them directly.
A method that takes a service must be in `_OPERATIONS`; a test names those that are not.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import wraps
from inspect import getattr_static, getdoc, iscoroutinefunction, isfunction, markcoroutinefunction
from types import MethodType
from typing import Any

from gossamer.peers.model import Registration
from gossamer.peers.model.own_namespace import OwnNamespace

from .namespace_misses import explaining

_REGISTERING = frozenset({"register", "register_or_replace"})
# Their first argument is a namespace.
_LISTING = frozenset({"services", "each_service", "emptied", "ended"})
# Without a service, they cover a namespace.
_FOLLOWING = frozenset({"watch", "index", "changed"})
_OPERATIONS = _REGISTERING | _LISTING | _FOLLOWING | {
    "lookup", "choose", "knows", "traffic", "find", "peek", "ejected", "silence", "check_runs",
    "events", "watch_events", "heartbeat", "report", "report_check", "set_status", "clear_status",
    "mark_failing", "clear_failing", "deregister", "accept_loss", "query", "wait_for",
}  # fmt: skip

type _Method = Callable[..., Any]


def follows_own_namespace[Handle: type](
    target: Callable[[Any], object] | None = None,
) -> Callable[[Handle], Handle]:
    """Return a class decorator that applies the rule to functions, including inherited ones.

    `target` returns the object on which they run, if that is not the handle.
    """

    def decorate(kind: Handle) -> Handle:
        for operation in _OPERATIONS:
            if isfunction(function := getattr_static(kind, operation, None)):
                setattr(kind, operation, _following(operation, function, target))
        return kind

    return decorate


def _following(
    operation: str, function: _Method, target: Callable[[Any], object] | None
) -> _Method:
    @wraps(function)
    def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        behind = self if target is None else target(self)
        if self._own_namespace.name == "":
            return function(behind, *args, **kwargs)
        return _call(self, operation, MethodType(function, behind), args, kwargs)

    return markcoroutinefunction(call) if iscoroutinefunction(function) else call


def in_own_namespace(handle: Any, operation: str, method: _Method) -> _Method:
    """Apply the rule to a bound method that a descriptor has made, if it takes a service."""
    if operation not in _OPERATIONS:
        return method

    @wraps(method)
    def call(*args: Any, **kwargs: Any) -> Any:
        if handle._own_namespace.name == "":
            return method(*args, **kwargs)
        return _call(handle, operation, method, args, kwargs)

    call.__doc__ = getdoc(method)  # also if the method inherits it
    if isinstance(method, MethodType):  # `wraps` has copied a signature with `self`
        vars(call).pop("__signature__", None)
    return call


def _call(
    handle: Any, operation: str, method: _Method, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    """Call a method that takes names literally, with the names that the program means."""
    if kwargs.get("namespace") is not None:
        return method(*args, **kwargs)
    own: OwnNamespace = handle._own_namespace
    if operation in _LISTING:
        if not args or args[0] is None:
            args, kwargs = args[1:], kwargs | {"namespace": own.read()}
        return method(*args, **kwargs)
    is_first = bool(args) and operation != "query"
    keyword = "wanted" if "wanted" in kwargs and operation in _REGISTERING else "service"
    given = args[0] if is_first else kwargs.get(keyword)

    def with_subject(meant: object) -> Any:
        if is_first:
            return method(meant, *args[1:], **kwargs)
        return method(*args, **kwargs | {keyword: meant})

    match given:
        # A change comes from an instance, whose name is full.
        case Registration(namespace=None, is_change=False) if "/" not in str(given.service):
            return with_subject(replace(given, namespace=own.read()))
        case None | "":
            if operation in _FOLLOWING:
                kwargs["namespace"] = own.read()
        case str() if "/" not in given:
            if operation not in _REGISTERING:
                service = own.full_name(given)
                return explaining(handle, operation, service, with_subject)
            kwargs["namespace"] = own.read()
    return method(*args, **kwargs)
