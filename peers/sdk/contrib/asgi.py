"""Registers an ASGI application, such as FastAPI under uvicorn, while a server runs it."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Unpack

from gossamer.peers.model import ServiceFields, check_grace
from gossamer.peers.runtime.settings import PeerConfig
from gossamer.peers.sdk.loops import in_thread

from .desired_state import Spec
from .handles import Attached, start_own_peer
from .listing import Listing
from .masters import Role, find_role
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
        role = find_role()
        async with _running(peer, role) as handle:
            if hasattr(app, "state"):
                app.state.peer = handle
            listing = Listing(handle, peer, role, Spec(service, fields), grace)
            await in_thread(listing.await_registry)
            async with (
                nullcontext() if inner is None else inner(app) as state,
                _registered(listing),
            ):
                yield state

    return live


@asynccontextmanager
async def _running(peer: object, role: Role) -> AsyncIterator[Any]:
    if not isinstance(peer, PeerConfig):
        yield peer
        return
    from gossamer.peers.sdk.embedding.on_asyncio import AsyncioPeer

    own = await in_thread(partial(start_own_peer, peer, role))
    try:
        yield AsyncioPeer(own._target, own._bridge)
    finally:
        await in_thread(own.close)


@asynccontextmanager
async def _registered(listing: Listing) -> AsyncIterator[None]:
    await in_thread(listing.register)
    signals = SignalDelay(listing.prepare_stop)
    signals.is_worker = listing.link is not None
    signals.install_handlers()
    again = None
    with suppress(RuntimeError):  # on trio
        again = asyncio.get_running_loop().call_later(_LOOP_STARTED, signals.install_handlers)
    try:
        yield
    finally:
        if again is not None:
            again.cancel()
        signals.end()
        await in_thread(listing.close)
