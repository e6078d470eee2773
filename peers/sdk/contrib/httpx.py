"""Transports for httpx that call services by name: `http://orders/`."""

from collections.abc import Callable
from typing import Unpack

from gossamer.peers.balancing.policies import DEFAULT_RETRIES

from .service_calls import AnyPeer, Balancing, needs_extra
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
    peer: AnyPeer,
    *,
    suffix: str | None = None,
    retries: int = DEFAULT_RETRIES,
    is_failure: Callable[[int], bool] | None = None,
    inner: httpx.BaseTransport | None = None,
    trust_env: bool = True,
    **balancing: Unpack[Balancing],
) -> _SyncTransport:
    """Return a transport for `httpx.Client` that finds `http://orders/` through a peer.

        with httpx.Client(transport=transport(peer)) as client:
            client.get("http://orders/42")

    A host without a dot, in a URL without a port, is a service; all others are called as usual.
    With `suffix="mesh"`, only hosts such as `http://orders.mesh/` are services.
    If a connection fails, or breaks during a request that changes nothing, the transport tries up
    to `retries` other instances. Without an instance, a request raises `httpx.ConnectError`.
    `is_failure(status)` says which responses count against an instance; by default 5xx and 429.
    Deadlines such as `asyncio.timeout` count too; waiting for the connection pool does not.
    The peer keeps these results for 1,000 services. Clients share them if they have the same
    `is_failure`, `eject_after` and TLS settings; with `inner`, the same `SSLContext`.

    `inner` sends the requests, with your own certificates and limits; closing this transport closes
    it too. Without `inner`, other hosts follow the environment's proxies, unless `trust_env` is
    false. Further arguments are passed to `gossamer.balance.Balancer`.
    Raises `BadInput` that names the argument.
    """
    return _SyncTransport(
        peer, inner, trust_env, suffix=suffix, retries=retries, is_failure=is_failure, **balancing
    )


def async_transport(
    peer: AnyPeer,
    *,
    suffix: str | None = None,
    retries: int = DEFAULT_RETRIES,
    is_failure: Callable[[int], bool] | None = None,
    inner: httpx.AsyncBaseTransport | None = None,
    trust_env: bool = True,
    **balancing: Unpack[Balancing],
) -> _AsyncTransport:
    """Return a transport for `httpx.AsyncClient` that finds `http://orders/` through a peer.

        async with httpx.AsyncClient(transport=async_transport(peer)) as client:
            await client.get("http://orders/42")

    It works under asyncio and trio, with every embedded or attached peer. The arguments are those
    of `transport`.
    """
    return _AsyncTransport(
        peer, inner, trust_env, suffix=suffix, retries=retries, is_failure=is_failure, **balancing
    )
