"""A client of xDS on a virtual clock, which sends the requests of gRPC and Envoy."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import trio

from gossamer.peers import Peer
from gossamer.peers.fronts.xds._messages import (
    DeltaDiscoveryRequest,
    DeltaDiscoveryResponse,
    DiscoveryRequest,
    DiscoveryResponse,
    MessageToDict,
    ParseDict,
)
from gossamer.peers.fronts.xds._push import Discovery
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.grpc import GrpcCall, GrpcStream
from gossamer.peers.system.http import HttpError, RemoteEnd

TYPE = "type.googleapis.com/envoy.config."
LISTENER, ROUTE = TYPE + "listener.v3.Listener", TYPE + "route.v3.RouteConfiguration"
CLUSTER, ENDPOINTS = TYPE + "cluster.v3.Cluster", TYPE + "endpoint.v3.ClusterLoadAssignment"


class _Sent:
    """What arrives at the client."""

    def __init__(self, read: Callable[[bytes], Any]) -> None:
        self._read = read
        self._send, self.messages = trio.open_memory_channel[Any](100)

    def put(self, message: bytes) -> bool:
        self._send.send_nowait(self._read(message))
        return True


class XdsStream:
    """A stream of a client."""

    def __init__(
        self,
        discovery: Discovery,
        nursery: trio.Nursery,
        *,
        delta: bool = False,
        token: str = "",
        only: str = "",
    ) -> None:
        self._request = DeltaDiscoveryRequest if delta else DiscoveryRequest
        self.nonces: dict[str, str] = {}
        """That of the last response of each type."""
        response = DeltaDiscoveryResponse if delta else DiscoveryResponse
        self._sent = _Sent(response.FromString)
        access = Authenticator(discovery._catalog.config)
        headers = [("authorization", f"Bearer {token}")] if token else []
        call = GrpcCall(RemoteEnd(address="192.0.2.10"), "ipv4:192.0.2.10:1", headers, access)
        self._refusal: HttpError | None = None
        self._ended = trio.Event()
        self.discovery = discovery
        self._stream = GrpcStream(call, self._sent)

        async def serve() -> None:
            try:
                await discovery.converse(self._stream, has_changes=delta, only=only)
            except HttpError as error:
                self._refusal = error
            self._stream.finish()
            self._ended.set()

        nursery.start_soon(serve)

    async def say(self, kind: str, *names: str, **fields: Any) -> None:
        """Send a request; the names are those of its resources."""
        if names:
            fields["resource_names"] = list(names)
        message = ParseDict({"type_url": kind, **fields}, self._request())
        await self.send(message.SerializeToString())

    async def send(self, message: bytes) -> None:
        """Send any bytes."""
        await self._stream.give(message)

    async def refusal(self, within: float = 1.0) -> str:
        """Return the status and the sentence with which the stream ends, without a response."""
        with trio.fail_after(within):
            await self._ended.wait()
        assert self._refusal is not None
        assert not self._sent.messages.statistics().current_buffer_used
        return f"{self._refusal.status} {self._refusal}"

    async def hear(self, within: float = 1.0) -> Any:
        """Return the next response."""
        with trio.fail_after(within):
            found = await self._sent.messages.receive()
        self.nonces[found.type_url] = found.nonce
        return found

    async def ask(self, kind: str, *names: str, **fields: Any) -> list[dict[str, Any]]:
        """Return the resources of the next response, and acknowledge it."""
        await self.say(kind, *names, **fields)
        found = await self.hear()
        await self.say(kind, *names, version_info=found.version_info, response_nonce=found.nonce)
        return [read(each) for each in found.resources]

    async def is_quiet(self) -> bool:
        """Whether there is no response within a second."""
        await trio.sleep(1)
        return not self._sent.messages.statistics().current_buffer_used

    def close(self) -> None:
        self._stream.finish()


def read(packed: Any) -> dict[str, Any]:
    """Return a resource as JSON has it."""
    return MessageToDict(packed)


def places(assignment: dict[str, Any]) -> list[tuple[int, str, list[int]]]:
    """Return priority, zone and ports of each locality."""
    return [
        (
            each.get("priority", 0),
            each["locality"].get("zone", ""),
            [
                one["endpoint"]["address"]["socketAddress"]["portValue"]
                for one in each["lbEndpoints"]
            ],
        )
        for each in assignment.get("endpoints", [])
    ]


@asynccontextmanager
async def discovering(peer: Peer) -> AsyncIterator[Callable[..., XdsStream]]:
    """Serve discovery without sockets; yield a function that returns new streams."""
    discovery = Discovery(peer, peer.kv)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(discovery.follow)
        yield partial(XdsStream, discovery, nursery)
        nursery.cancel_scope.cancel()
