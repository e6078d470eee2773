"""Transports for httpx2 that call services by name: `http://orders/`."""

from collections.abc import Callable, Iterable
from typing import Unpack

from gossamer._libraries import needs_extra
from gossamer.peers.balancing.policies import DEFAULT_RETRIES, DEFAULT_SILENCE

from .service_calls import AnyPeer, Balancing
from .silence import SilenceOption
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
    peer: AnyPeer,
    *,
    suffix: str | None = None,
    retries: int = DEFAULT_RETRIES,
    retry_statuses: Iterable[int] = (),
    is_failure: Callable[[int], bool] | None = None,
    silence_limits: SilenceOption = DEFAULT_SILENCE,
    inner: httpx2.BaseTransport | None = None,
    trust_env: bool = True,
    **balancing: Unpack[Balancing],
) -> _SyncTransport:
    """Return a transport for `httpx2.Client` that finds `http://orders/` through a peer.

        with httpx2.Client(transport=transport(peer)) as client:
            client.get("http://orders/42")

    The arguments and rules are those of `gossamer.contrib.httpx.transport`.
    Without an instance, a request raises `httpx2.ConnectError`.
    """
    return _SyncTransport(
        peer,
        suffix,
        retries,
        retry_statuses,
        is_failure,
        silence_limits,
        inner,
        trust_env,
        balancing,
    )


def async_transport(
    peer: AnyPeer,
    *,
    suffix: str | None = None,
    retries: int = DEFAULT_RETRIES,
    retry_statuses: Iterable[int] = (),
    is_failure: Callable[[int], bool] | None = None,
    silence_limits: SilenceOption = DEFAULT_SILENCE,
    inner: httpx2.AsyncBaseTransport | None = None,
    trust_env: bool = True,
    **balancing: Unpack[Balancing],
) -> _AsyncTransport:
    """Return a transport for `httpx2.AsyncClient` that finds `http://orders/` through a peer.

        async with httpx2.AsyncClient(transport=async_transport(peer)) as client:
            await client.get("http://orders/42")

    It works under asyncio and trio, with every kind of peer. The arguments are those of
    `transport`.
    """
    return _AsyncTransport(
        peer,
        suffix,
        retries,
        retry_statuses,
        is_failure,
        silence_limits,
        inner,
        trust_env,
        balancing,
    )
