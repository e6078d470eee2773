"""A client of Consul for tests."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib import import_module
from typing import Any

import trio
from virtual.http_wire import HttpLab, Reply, Wire, serve_lab

from gossamer.peers import Peer
from gossamer.peers.runtime.access import Authenticator


class Client:
    """Sends requests to one peer, over one connection."""

    def __init__(self, lab: HttpLab, address: str = "") -> None:
        self._lab = lab
        self.wire: Wire = lab.connect(address=address)

    def another(self, address: str = "") -> Client:
        """Return a client with a connection of its own, which comes from `address`."""
        return Client(self._lab, address)

    async def get(self, path: str, **headers: str) -> Reply:
        return await self.wire.get(f"/v1/{path}", **headers)

    async def put(self, path: str, body: object = b"", **headers: str) -> Reply:
        return await self.wire.ask("PUT", f"/v1/{path}", body, **headers)

    async def read(self, path: str) -> Any:
        """Return the document of a successful answer."""
        reply = await self.get(path)
        assert reply.status == 200, reply
        return reply.json

    async def done(self, path: str, body: object = b"") -> None:
        """Change something; the answer has no body, or is `true`."""
        reply = await self.put(path, body)
        # The client for Node.js parses each body that is declared as JSON.
        is_json = reply.headers["content-type"] == "application/json"
        assert (reply.status, reply.body) == (200, b"true" if is_json else b""), reply

    async def register(self, **fields: Any) -> None:
        await self.done("agent/service/register", fields)

    async def passing(self, service: str) -> list[str]:
        """Return the ids of the healthy instances of a service."""
        found = await self.read(f"health/service/{service}?passing")
        return sorted(each["Service"]["ID"] for each in found)


@asynccontextmanager
async def open_client(
    peer: Peer, access: Authenticator | None = None, *, package: str = "gossamer"
) -> AsyncIterator[Client]:
    """Serve a peer's Consul API, and return a client of it; `package` has the peer's release."""

    def module(name: str) -> Any:
        return import_module(f"{package}.peers{name}")

    config = module("").PeerConfig(name=peer.name)
    access = access or module(".runtime.access").Authenticator(config)
    kv, operator = access.guard_keys(peer.kv), access.guard_operator(peer)
    mount = module(".fronts.consul.server").ConsulMount(
        kv,
        operator,
        peer=peer.name,
        registry=peer,
        delete_unseen=peer.kv._delete_unseen,
        small_indexes=peer.config.consul_small_indexes,
        is_central=peer.config.consul_central,
    )
    front = module(".system.http").HttpFront([mount], name="consul", access=access)
    async with serve_lab(front.server(peer)) as lab, trio.open_nursery() as nursery:
        nursery.start_soon(mount.follow)  # as the real server does while it listens
        yield Client(lab)
        nursery.cancel_scope.cancel()
