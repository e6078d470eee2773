"""Transports for httpx2 that call services by name: `http://orders/`."""

from typing import Unpack

from gossamer.peers.balancing.balancer import Finder

from .service_calls import Balancing, ServiceCalls, needs_extra
from .transports import AsyncTransport, SyncTransport

with needs_extra("gossamer.contrib.httpx2", "httpx2"):
    import httpx2


class _SyncTransport(SyncTransport, httpx2.BaseTransport):
    library = httpx2

    class Body(SyncTransport.Body, httpx2.SyncByteStream):
        pass


class _AsyncTransport(AsyncTransport, httpx2.AsyncBaseTransport):
    library = httpx2

    class Body(AsyncTransport.Body, httpx2.AsyncByteStream):
        pass


def transport(
    peer: Finder,
    *,
    suffix: str | None = None,
    retries: int = 3,
    inner: httpx2.BaseTransport | None = None,
    **balancing: Unpack[Balancing],
) -> httpx2.BaseTransport:
    """Return a transport for `httpx2.Client` that finds `http://orders/` through a peer.

        with httpx2.Client(transport=transport(peer)) as client:
            client.get("http://orders/42")

    The arguments and rules are those of `gossamer.contrib.httpx.transport`.
    Without an instance, a request raises `httpx2.ConnectError`.
    """
    services = ServiceCalls(peer, suffix=suffix, retries=retries, **balancing)
    return _SyncTransport(services, inner or httpx2.HTTPTransport())


def async_transport(
    peer: Finder,
    *,
    suffix: str | None = None,
    retries: int = 3,
    inner: httpx2.AsyncBaseTransport | None = None,
    **balancing: Unpack[Balancing],
) -> httpx2.AsyncBaseTransport:
    """Return a transport for `httpx2.AsyncClient` that finds `http://orders/` through a peer.

        async with httpx2.AsyncClient(transport=async_transport(peer)) as client:
            await client.get("http://orders/42")

    It works under asyncio and trio, with every kind of peer. The arguments are those of
    `transport`.
    """
    services = ServiceCalls(peer, suffix=suffix, retries=retries, **balancing)
    return _AsyncTransport(services, inner or httpx2.AsyncHTTPTransport())
