"""Transports for httpx that call services by name: `http://orders/`."""

from collections.abc import Callable, Iterable
from typing import Unpack

from gossamer._libraries import needs_extra
from gossamer.peers.balancing.policies import DEFAULT_RETRIES, DEFAULT_SILENCE

from .service_calls import AnyPeer, Balancing
from .silence import SilenceOption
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
    retry_statuses: Iterable[int] = (),
    is_failure: Callable[[int], bool] | None = None,
    silence_limits: SilenceOption = DEFAULT_SILENCE,
    inner: httpx.BaseTransport | None = None,
    trust_env: bool = True,
    **balancing: Unpack[Balancing],
) -> _SyncTransport:
    """Return a transport for `httpx.Client` that finds `http://orders/` through a peer.

        with httpx.Client(transport=transport(peer)) as client:
            client.get("http://orders/42")

    A host without a dot, in a URL without a port, is a service; all others are called as usual.
    Without an instance, a request raises `httpx.ConnectError`.
    Errors, timeouts and deadlines such as `asyncio.timeout` count against an instance; waiting for
    the connection pool does not. The peer keeps these results for 1,000 services. Clients share
    them if they have the same `is_failure`, `eject_after` and TLS settings; with `inner`, the same
    `SSLContext`.

    Arguments:
      peer: Any embedded or attached peer, or the handle of a web helper.
      suffix: With `"mesh"`, only hosts such as `http://orders.mesh/` are services.
      retries: How many other instances to try if a connection fails, or breaks during a request
        that changes nothing.
      retry_statuses: The statuses with which your servers decline a request without processing
        it, such as `(429,)`. Any request whose body is no stream then moves to another instance,
        within `retries` and the retry budget. If no later attempt sends anything, you get the
        declined response.
      is_failure: Takes a status, and returns whether it counts against the instance; by default
        5xx and 429 do.
      silence_limits: Two limits for a host that acknowledges nothing, in whole seconds from 2.
        After the first, a connect or a safe request moves to another instance. After the second,
        any other request fails, unless it has a timeout. None turns off one of them, or both.
        A waiting safe request sends a probe each second, and other connections without a timeout
        one every 10 s. Under heavy packet loss, a slow `GET` may be repeated although its host is
        alive; if all hosts are silent, a call fails a little sooner. aiohttp, and blocking clients
        with TLS, may take a body that a limit ends for complete, if it has no length or chunks.
      inner: The transport that sends the requests, with your own certificates and limits. Closing
        this transport closes it too.
      trust_env: Whether to use the environment's certificates, and for other hosts its proxies.
        It has no effect with `inner`.
      namespace: The namespace of the services; `""` is the default one. Without it, that of your
        web helper, or else `GOSSAMER_NAMESPACE`.
      region: The only region to call, or `*` for all.
      policy: The name of a balancing policy, or your own `Policy`.
      zone: Your own zone, whose instances come first.
      subset: The largest number of instances of a zone that this client calls.
      tag: Selects instances by one tag or several.
      metadata: Selects instances by their metadata.
      eject_after: The consecutive failures that eject an instance, as in `Balancer`.
      slow_start: The seconds in which the calls of a new instance grow to its full share.

    Raises `BadInput` that names the argument.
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
