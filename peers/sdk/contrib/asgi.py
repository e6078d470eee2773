"""Registers an ASGI application, such as FastAPI under uvicorn, while a server runs it."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, Unpack

from gossamer.peers.model import ServiceFields, check_grace
from gossamer.peers.runtime.settings import PeerConfig

from .owner_calls import own_drain
from .serving import Attached, Listing
from .signals import SignalDelay

if TYPE_CHECKING:
    from gossamer.peers.sdk.embedding import ThreadedPeer
    from gossamer.peers.sdk.embedding.on_asyncio import AsyncioPeer

# In seconds. uvloop takes signals back when it starts again, as under Granian after the lifespan.
_LOOP_STARTED = 0.2

Lifespan = Callable[[Any], AbstractAsyncContextManager[Any]]
"""The type of the argument `lifespan` of FastAPI and Starlette."""


def lifespan(
    peer: "PeerConfig | AsyncioPeer | ThreadedPeer | Attached",
    service: str,
    *,
    grace: float = 10.0,
    inner: Lifespan | None = None,
    **fields: Unpack[ServiceFields],
) -> Lifespan:
    """Return a lifespan that registers the application as an instance of `service`.

    `fields` are the arguments of `Peer.register`, such as `port`, where your server listens.
    The server is one instance, however many workers it has. `peer` may be the result of `attach`.
    The instance becomes `UP` when this port accepts connections. On SIGTERM or SIGINT, it is
    drained before the server stops, for at most `grace` seconds.
    The peer is `app.state.peer`. `inner` is your application's own lifespan, which may use it.
    Raises `BadInput` for an invalid `grace`; invalid `fields` make the server's start fail.
    """
    grace = check_grace("grace", grace)

    @asynccontextmanager
    async def live(app: Any) -> AsyncIterator[Any]:
        async with _running(peer) as found:
            if hasattr(app, "state"):
                app.state.peer = found
            async with (
                nullcontext() if inner is None else inner(app) as state,
                _registered(found, service, grace, fields),
            ):
                yield state

    return live


def _running(peer: object) -> AbstractAsyncContextManager[Any]:
    if isinstance(peer, PeerConfig):
        from gossamer.peers.sdk.embedding.on_asyncio import open_peer

        return open_peer(peer.beside_others())
    return nullcontext(peer)


@asynccontextmanager
async def _registered(
    peer: Any, service: str, grace: float, fields: ServiceFields
) -> AsyncIterator[None]:
    loop = asyncio.get_running_loop()
    drains: list[asyncio.Task[None]] = []

    async def drain() -> None:
        # Depending on the kind of peer, the call blocks or is awaited.
        rest = await asyncio.to_thread(own_drain(peer), grace=grace)
        if isawaitable(rest):
            await rest

    def prepare(pass_on: Callable[[], None]) -> None:
        def start_drain() -> None:
            drains.append(loop.create_task(drain()))
            drains[0].add_done_callback(lambda _: pass_on())

        if listing.link is None:
            loop.call_soon_threadsafe(start_drain)
        else:
            listing.ask_to_stop(lambda: _call_soon(loop, start_drain))

    listing = Listing(peer, service, grace, fields)
    if listing.link is None:
        listing.register()
    else:
        await asyncio.to_thread(listing.register)
    signals = SignalDelay(prepare)
    signals.is_worker = listing.link is not None
    signals.install_handlers()
    again = loop.call_later(_LOOP_STARTED, signals.install_handlers)
    try:
        yield
    finally:
        again.cancel()
        signals.end()
        listing.close()
        await drain()  # has nothing left to do after a signal


def _call_soon(loop: asyncio.AbstractEventLoop, function: Callable[[], None]) -> None:
    with suppress(RuntimeError):  # the worker has ended meanwhile
        loop.call_soon_threadsafe(function)
