"""An HTTP client for tests: h11's client side over any stream, with real bytes."""

import json
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import h11
import trio
import trio.testing

from gossamer.peers import Peer
from gossamer.peers.fronts.native import NativeLimits, NativeMount
from gossamer.peers.model.api import Catalog
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.http import (
    HttpError,
    HttpFront,
    HttpLimits,
    HttpServer,
    MountedRoutes,
    Remedies,
    RemoteEnd,
    Response,
    Route,
    Site,
    json_response,
)

# The error for an unknown service also has these fields of a lookup.
_LOOKUP = {"service", "degraded", "reasons", "instances"}


@dataclass
class Reply:
    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def error(self) -> str:
        document = self.json
        assert document.keys() - _LOOKUP == {"error", "field"}, document
        assert self.headers["content-type"] == "application/json"
        return str(document["error"])


class Wire:
    """The client's side of one connection."""

    def __init__(self, stream: trio.abc.HalfCloseableStream) -> None:
        self.stream = stream
        self._h11 = h11.Connection(h11.CLIENT, max_incomplete_event_size=1 << 22)

    async def get(self, target: str, **headers: str) -> Reply:
        return await self.ask("GET", target, **headers)

    async def ask(self, method: str, target: str, body: object = None, **headers: str) -> Reply:
        await self.send(method, target, body, **headers)
        return await self.reply()

    async def send(self, method: str, target: str, body: object = None, **headers: str) -> None:
        """Send one request; header names may be written with underscores."""
        if self._h11.our_state is h11.DONE:
            self._h11.start_next_cycle()
        content = body if isinstance(body, bytes) else b""
        if body is not None and not isinstance(body, bytes):
            content = json.dumps(body).encode()
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        lines = [("Host", given.pop("Host", "localhost")), *given.items()]
        if body is not None and "Transfer-Encoding" not in given:
            lines.append(("Content-Length", str(len(content))))
        data = self._h11.send(h11.Request(method=method, target=target, headers=lines))
        if content:
            data += self._h11.send(h11.Data(data=content))
        data += self._h11.send(h11.EndOfMessage())
        await self.stream.send_all(data)

    async def reply(self) -> Reply:
        """Receive one whole response."""
        head = await self.head()
        body = bytearray()
        while not isinstance(event := await self._event(), h11.EndOfMessage):
            assert isinstance(event, h11.Data), event
            body += event.data
        return Reply(head.status_code, _plain(head), bytes(body))

    async def head(self) -> h11.Response:
        """Receive the head of a response, after any `100 Continue`."""
        event = await self._event()
        while isinstance(event, h11.InformationalResponse):
            event = await self._event()
        assert isinstance(event, h11.Response), event
        return event

    async def piece(self) -> bytes:
        """Receive one piece of a streamed body."""
        event = await self._event()
        assert isinstance(event, h11.Data), event
        return bytes(event.data)

    async def _event(self) -> object:
        while (event := self._h11.next_event()) is h11.NEED_DATA:
            self._h11.receive_data(bytes(await self.stream.receive_some(1 << 20)))
        return event

    # Below HTTP: requests that no correct client would send.

    async def raw(self, data: bytes) -> Reply:
        """Send raw bytes and return the first response."""
        await self.stream.send_all(data)
        return await self.raw_reply()

    async def raw_reply(self, method: str = "GET") -> Reply:
        """Return the response to a request that was sent as raw bytes."""
        if self._h11.our_state is h11.DONE:
            self._h11.start_next_cycle()
        self._h11.send(h11.Request(method=method, target="/", headers=[("Host", "x")]))
        self._h11.send(h11.EndOfMessage())
        return await self.reply()

    async def is_closed(self) -> bool:
        """Wait until the server closes the connection; any further data is a failure."""
        rest = self._h11.trailing_data[0] + await self.stream.receive_some(1 << 16)
        assert rest == b"", rest
        return True


def _plain(head: h11.Response) -> dict[str, str]:
    return {name.decode(): value.decode() for name, value in head.headers}


class SomeApi:
    """A mount with any routes; its errors have their own form, or the native API's."""

    def __init__(
        self,
        routes: Sequence[Route],
        *,
        name: str = "some",
        prefixes: Sequence[str] = ("/",),
        remedies: Remedies = Remedies(),
        refuse: Callable[[HttpError], Response] | None = None,
    ) -> None:
        self.name = name
        self.prefixes = prefixes
        self.remedies = remedies
        self._routes = routes
        self._refuse = refuse

    skips_empty = False

    def routes(self, catalog: Catalog) -> Sequence[Route]:
        return self._routes

    def refuse(self, error: HttpError) -> Response:
        if self._refuse is not None:
            return self._refuse(error)
        return json_response({"error": str(error), "field": error.field}, error.status)

    def place(self) -> MountedRoutes:
        return MountedRoutes(self, self._routes)


class HttpLab:
    """A server with in-memory connections."""

    def __init__(self, nursery: trio.Nursery, server: HttpServer) -> None:
        self._nursery = nursery
        self.server = server

    def connect(self, *, lockstep: bool = False, loopback: bool = True, address: str = "") -> Wire:
        """Open a connection; in lockstep, each send waits until the other side reads."""
        pair = trio.testing.lockstep_stream_pair if lockstep else trio.testing.memory_stream_pair
        ours, theirs = pair()
        client = RemoteEnd(address=address, is_here=loopback, loopback=loopback)
        self._nursery.start_soon(self.server.serve, theirs, client)
        return Wire(ours)

    def statistics(self) -> Mapping[str, int]:
        return self.server.statistics()


@asynccontextmanager
async def open_http_lab(
    *places: MountedRoutes, limits: HttpLimits = HttpLimits()
) -> AsyncIterator[HttpLab]:
    """Serve some mounts until the block ends."""
    async with serve_lab(HttpServer(Site(places), limits)) as lab:
        yield lab


@asynccontextmanager
async def serve_lab(server: HttpServer) -> AsyncIterator[HttpLab]:
    """Serve in-memory connections until the block ends."""
    async with trio.open_nursery() as nursery:
        yield HttpLab(nursery, server)
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def open_peer_lab(
    peer: Peer, limits: NativeLimits = NativeLimits(), access: Authenticator | None = None
) -> AsyncIterator[HttpLab]:
    """Serve a peer's native API until the block ends."""
    operator = peer if access is None else access.guard_operator(peer)
    front = HttpFront(
        [NativeMount(operator, limits)], access=access, acknowledge=peer._saving.acknowledge
    )
    async with serve_lab(front.server(peer)) as lab:
        yield lab
