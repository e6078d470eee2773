"""Transports for httpx that call services by name: `http://orders/`."""

from typing import Unpack

from gossamer.peers.balancing.balancer import Finder

from .service_calls import Balancing, ServiceCalls, needs_extra
from .transports import AsyncTransport, SyncTransport

with needs_extra("gossamer.contrib.httpx", "httpx"):
    import httpx


class _SyncTransport(SyncTransport, httpx.BaseTransport):
    library = httpx

    class Body(SyncTransport.Body, httpx.SyncByteStream):
        pass


class _AsyncTransport(AsyncTransport, httpx.AsyncBaseTransport):
    library = httpx

    class Body(AsyncTransport.Body, httpx.AsyncByteStream):
        pass


def transport(
    peer: Finder,
    *,
    suffix: str | None = None,
    retries: int = 3,
    inner: httpx.BaseTransport | None = None,
    **balancing: Unpack[Balancing],
) -> httpx.BaseTransport:
    """Return a transport for `httpx.Client` that finds `http://orders/` through a peer.

        with httpx.Client(transport=transport(peer)) as client:
            client.get("http://orders/42")

    A host without a dot, in a URL without a port, is a service; all others are called as usual.
    With `suffix="mesh"`, only hosts such as `http://orders.mesh/` are services.
    If a connection fails, or breaks during a request that changes nothing, the transport tries up
    to `retries` other instances. Without an instance, a request raises `httpx.ConnectError`.

    `inner` sends the requests, with your own certificates and limits; closing this transport closes
    it too. Further arguments are passed to `gossamer.balance.Balancer`.
    Raises `BadInput` that names the argument.
    """
    services = ServiceCalls(peer, suffix=suffix, retries=retries, **balancing)
    return _SyncTransport(services, inner or httpx.HTTPTransport())


def async_transport(
    peer: Finder,
    *,
    suffix: str | None = None,
    retries: int = 3,
    inner: httpx.AsyncBaseTransport | None = None,
    **balancing: Unpack[Balancing],
) -> httpx.AsyncBaseTransport:
    """Return a transport for `httpx.AsyncClient` that finds `http://orders/` through a peer.

        async with httpx.AsyncClient(transport=async_transport(peer)) as client:
            await client.get("http://orders/42")

    It works under asyncio and trio, with every kind of peer. The arguments are those of
    `transport`.
    """
    services = ServiceCalls(peer, suffix=suffix, retries=retries, **balancing)
    return _AsyncTransport(services, inner or httpx.AsyncHTTPTransport())
