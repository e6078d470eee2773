"""`Peer` implements the protocols that fronts use."""

import inspect
from collections.abc import Callable
from typing import get_overloads

import pytest

from gossamer.peers import Peer
from gossamer.peers.model.api import Catalog, Operator

# mypy compares the types; these tests compare names, arguments and defaults.
PROMISED = [
    (protocol, name)
    for protocol in (Catalog, Operator)
    for name in sorted(vars(protocol))
    if not name.startswith("_")
]


@pytest.mark.parametrize(("protocol", "name"), PROMISED)
def test_a_peer_offers_what_fronts_are_promised(protocol: type, name: str) -> None:
    """Arguments and defaults are the same too, so that a front needs no adapter."""
    promised, offered = getattr(protocol, name), getattr(Peer, name)
    if isinstance(promised, property):
        assert isinstance(offered, property)
        return
    assert inspect.iscoroutinefunction(promised) == inspect.iscoroutinefunction(offered)
    # A peer may accept other arguments too, in an overload.
    forms = [_arguments(each) for each in (offered, *get_overloads(offered))]
    assert _arguments(promised) in forms


def _arguments(function: Callable[..., object]) -> list[tuple[str, object, object]]:
    """Return the name, default and kind of each parameter."""
    parameters = inspect.signature(function).parameters.values()
    return [(each.name, each.default, each.kind) for each in parameters]


def test_the_two_protocols_share_nothing() -> None:
    """Eureka's API, for example, gets only the catalog, so it cannot make a peer leave."""
    names = {
        protocol: {n for p, n in PROMISED if p is protocol} for protocol in (Catalog, Operator)
    }
    assert not names[Catalog] & names[Operator]
    assert {"join", "request_leave", "accept_loss", "keys"} <= names[Operator]


def peer_as_catalog(peer: Peer) -> tuple[Catalog, Operator]:
    """Return a peer as both protocols; mypy reports an error here if a type differs."""
    return peer, peer
