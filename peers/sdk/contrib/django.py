"""Registers a Django project while a server runs it."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar, Unpack

from gossamer.peers.model import ServiceFields
from gossamer.peers.runtime.settings import PeerConfig

from .handles import Attached
from .serving import ServedApplication, when_serving

if TYPE_CHECKING:
    from gossamer.peers.sdk.embedding import ThreadedPeer

A = TypeVar("A", bound=Callable[..., Any])


def register(
    application: A,
    peer: "PeerConfig | ThreadedPeer | Attached",
    service: str,
    *,
    grace: float = 10.0,
    **fields: Unpack[ServiceFields],
) -> A:
    """Return the application, registered as an instance of `service` while a server runs it.

    Call this in `wsgi.py` or `asgi.py`: servers load them, `manage.py migrate` and the like do not.
    `fields` are the arguments of `Peer.register`, such as `port`, where your server listens.
    The server is one instance, however many workers it has. `peer` may be the result of `attach`.
    The instance becomes `UP` when this port accepts connections. On SIGTERM or SIGINT, it is
    drained before the server stops, for at most `grace` seconds.
    In a view, the peer is `request.META["gossamer.peer"]`, or `request.scope["gossamer.peer"]` with
    ASGI.
    Raises `GossamerError` if the peer cannot start, or a field is invalid.
    """
    served = ServedApplication(peer, service, grace, fields)
    when_serving(served.start)
    return served.wrap(application)  # type: ignore[return-value]  # it is called in the same way
