"""A client of Nacos for tests."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import urlencode

import trio
from virtual.http_wire import HttpLab, Reply, Wire, serve_lab

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.nacos.server import NacosFront
from gossamer.peers.runtime.access import Authenticator


class Client:
    """Sends requests to one peer, over one connection."""

    def __init__(self, lab: HttpLab, address: str) -> None:
        self.wire: Wire = lab.connect(address=address)
        self._lab = lab
        self._address = address

    def reconnected(self) -> Client:
        """Return a client with a new connection; the peer closes idle ones."""
        return Client(self._lab, self._address)

    async def ask(
        self, method: str, path: str, form: str | None = None, /, **fields: object
    ) -> Reply:
        """Send a request below `/nacos`; the fields go into the query, as clients send them."""
        query = f"?{urlencode(fields)}" if fields else ""
        body = None if form is None else form.encode()
        return await self.wire.ask(method, f"/nacos/{path}{query}", body)

    async def read(self, path: str, /, **fields: object) -> Any:
        """Return the document of a successful answer."""
        reply = await self.ask("GET", path, **fields)
        assert reply.status == 200, reply
        return reply.json

    async def done(self, method: str, path: str, /, **fields: object) -> None:
        """Change something."""
        reply = await self.ask(method, path, **fields)
        assert (reply.status, reply.body) in {(200, b"ok"), (200, b"true")}, reply

    async def register(self, service: str, ip: str, /, port: int = 80, **fields: object) -> None:
        await self.done("POST", "v1/ns/instance", serviceName=service, ip=ip, port=port, **fields)

    async def beat(self, service: str, ip: str, /, port: int = 80, **fields: object) -> Any:
        """Send a beat, and return the answer."""
        sent = {"serviceName": service, "ip": ip, "port": port, **fields}
        reply = await self.ask("PUT", "v1/ns/instance/beat", **sent)
        assert reply.status == 200, reply
        return reply.json

    async def listen(self, form: str, wait: int = 30_000) -> Reply:
        """Wait until a configuration differs from what the form says."""
        path = "/nacos/v1/cs/configs/listener"
        return await self.wire.ask("POST", path, form.encode(), Long_Pulling_Timeout=str(wait))

    async def hosts(self, service: str, /, **fields: object) -> dict[str, Any]:
        """Return the hosts of a service by their address."""
        found = await self.read("v1/ns/instance/list", serviceName=service, **fields)
        return {each["ip"]: each for each in found["hosts"]}


@asynccontextmanager
async def open_client(
    peer: Peer, config: PeerConfig | None = None, *, address: str = ""
) -> AsyncIterator[Client]:
    """Serve Nacos' interface of a peer, and return a client of it."""
    access = Authenticator(config or peer.config)
    front = NacosFront(
        peer,
        peer.kv,
        guarded_kv=access.guard_keys(peer.kv),
        access=access,
        supervisor=peer.supervisor,
    )
    async with serve_lab(front.http.server(peer)) as lab, trio.open_nursery() as nursery:
        nursery.start_soon(front.mount.follow)  # as the real server does while it listens
        yield Client(lab, address)
        nursery.cancel_scope.cancel()
