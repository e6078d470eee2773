"""What balancers take from a peer besides its lookups; a user's fake may have only `lookup`."""

from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple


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


def hooks_of(peer: Any) -> Hooks:
    """Return the hooks of a peer or a handle; any other object keeps its own results."""
    # Not `isinstance`, which a mock with a `spec` passes.
    if issubclass(type(peer), HasHooks):
        hooks: Hooks = peer._balancer_hooks
        return hooks
    return Hooks(peer)
