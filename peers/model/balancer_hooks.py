"""What balancers take from a peer besides its lookups; a user's fake may have only `lookup`."""

from collections.abc import Callable
from functools import cached_property
from random import Random
from typing import Any, NamedTuple, cast

from .own_namespace import OwnNamespace


class Hooks(NamedTuple):
    """The same for all handles of one peer."""

    table_owner: object
    """The object that keeps the results of calls."""
    clock: Callable[[], float] | None = None
    """The peer's clock, which a test mesh makes virtual; None for `time.monotonic`."""
    new_rng: Callable[[], Random] = Random
    """Returns a generator for a balancer, which a test mesh makes repeatable."""


class HasHooks:
    """A base class of our peers and handles; not a `Protocol`, which any mock would satisfy."""

    @property
    def _balancer_hooks(self) -> Hooks:
        raise NotImplementedError

    # Not in `Hooks`: in tests, several programs have handles of one peer.
    @cached_property
    def _own_namespace(self) -> OwnNamespace:
        return OwnNamespace()

    @property
    def _literal(self) -> Any:
        """An object whose `lookup`, `traffic` and `knows` take names literally."""
        return self


def hooks_of(peer: Any) -> Hooks:
    """Return the hooks of a peer or a handle; any other object keeps its own results."""
    # Not `isinstance`, which a mock with a `spec` passes.
    if issubclass(type(peer), HasHooks):
        hooks: Hooks = peer._balancer_hooks
        return hooks
    return Hooks(peer)


def literal[Handle](peer: Handle) -> Handle:
    """Return the form of a handle for names that are full already; any other object as it is.

    That of a `Peer` has all its methods. Others have only those that balancers call.
    """
    found: Handle = cast(HasHooks, peer)._literal if issubclass(type(peer), HasHooks) else peer
    return found


def own_namespace_of(peer: Any) -> OwnNamespace:
    """Return the namespace of a handle's program; other objects have no helper."""
    own: OwnNamespace = peer._own_namespace if issubclass(type(peer), HasHooks) else OwnNamespace()
    return own
