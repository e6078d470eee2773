"""A client of Nacos over gRPC, on a virtual clock: it sends the messages of real clients."""

import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import trio

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.nacos.server import NacosFront
from gossamer.peers.fronts.nacos.server._grpc_payload import read_payload
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.grpc import GrpcCall, GrpcStream
from gossamer.peers.system.http import HttpError, RemoteEnd


class Said(NamedTuple):
    """A message of the peer."""

    type: str
    body: Any


def encode(type_: str, body: bytes, headers: dict[str, str]) -> bytes:
    """Return a message as the library of protobuf writes it."""

    def field(number: int, value: bytes) -> bytes:
        length, size = len(value), []
        while length >= 128:
            size.append(length & 127 | 128)
            length >>= 7
        return bytes([number << 3 | 2, *size, length]) + value

    found = field(3, type_.encode())
    for name, value in headers.items():
        found += field(7, field(1, name.encode()) + field(2, value.encode()))
    return field(2, found + field(8, b"192.0.2.10")) + field(3, field(2, body))


def decode(message: bytes) -> Said:
    found = read_payload(message)
    return Said(found.type, dict(found.fields))


class _Sent:
    """What arrives at the client."""

    def __init__(self) -> None:
        self._send, self.messages = trio.open_memory_channel[Said](100)

    def put(self, message: bytes) -> bool:
        self._send.send_nowait(decode(message))
        return True

    def end(self) -> None:
        self._send.close()


class GrpcClient:
    """A client with a connection of its own."""

    def __init__(self, front: NacosFront, nursery: trio.Nursery, port: int) -> None:
        self._front = front
        self._nursery = nursery
        self._call = GrpcCall(
            RemoteEnd(address="192.0.2.10"),
            f"ipv4:192.0.2.10:{port}",
            access=front.grpc.access,
            on_refusal=front.grpc.on_refusal,
        )
        self._sent = _Sent()
        self._stream = GrpcStream(self._call, self._sent)
        self.headers: dict[str, str] = {}
        self.last_headers: dict[str, str] = {}
        """Those of the last answer."""
        self.refusal = ""
        """The sentence with which the peer has ended the stream."""

    async def ask(self, type_: str, body: bytes | None = None, /, **fields: Any) -> Said:
        """Send a request, and return the answer."""
        message = encode(type_, body or json.dumps(fields).encode(), self.headers)
        call = self._front.grpc.calls["/Request/request"]
        answer = await call(self._call, message)
        self.last_headers = dict(read_payload(answer).headers)
        return decode(answer)

    async def connect(self, **fields: Any) -> None:
        """Begin the stream."""
        serve = self._front.grpc.streams["/BiRequestStream/requestBiStream"]

        async def converse() -> None:
            try:
                await serve(self._stream)
            except HttpError as error:
                self.refusal = str(error)

        self._nursery.start_soon(converse)
        said = {"clientVersion": "Nacos-Java-Client:v3.2.1", "labels": {"module": "naming"}}
        await self.say("ConnectionSetupRequest", **said, **fields)

    async def say(self, type_: str, **fields: Any) -> None:
        """Send a message in the stream."""
        await self._stream.give(encode(type_, json.dumps(fields).encode(), self.headers))

    async def hear(self, within: float = 1.0, *, answer: bool = True) -> Said:
        """Return the next message in the stream, and answer it."""
        with trio.fail_after(within):
            found = await self._sent.messages.receive()
        if answer and "requestId" in found.body:
            number = found.body["requestId"]
            await self.say(found.type.replace("Request", "Response"), requestId=number)
        return found

    def heard(self) -> list[Said]:
        """Return the messages that nobody has read."""
        found = []
        while self._sent.messages.statistics().current_buffer_used:
            found.append(self._sent.messages.receive_nowait())
        return found

    async def register(self, service: str, ip: str, port: int = 80, **fields: Any) -> Said:
        """Register an instance that lives with this connection."""
        return await self.ask(
            "InstanceRequest",
            namespace="public",
            serviceName=service,
            groupName="DEFAULT_GROUP",
            type="registerInstance",
            instance={"ip": ip, "port": port, **fields},
        )

    async def subscribe(self, service: str, subscribe: bool = True) -> Said:
        return await self.ask(
            "SubscribeServiceRequest",
            namespace="public",
            serviceName=service,
            groupName="DEFAULT_GROUP",
            subscribe=subscribe,
            clusters="",
        )

    def close(self) -> None:
        """End the connection."""
        self._stream.finish()


def hosts(said: Said) -> list[str]:
    """Return the addresses in a list or a push."""
    return [each["ip"] for each in said.body["serviceInfo"]["hosts"]]


@asynccontextmanager
async def serving(
    peer: Peer, config: PeerConfig | None = None
) -> AsyncIterator[Callable[[], GrpcClient]]:
    """Run the interface of a peer without sockets; yield a function that returns new clients."""
    access = Authenticator(config or peer.config)
    kv = access.guard_keys(peer.kv)
    front = NacosFront(peer, peer.kv, guarded_kv=kv, access=access, supervisor=peer.supervisor)
    ports = iter(range(40_000, 50_000))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(front.mount.follow)
        nursery.start_soon(front.clients.follow)
        yield lambda: GrpcClient(front, nursery, next(ports))
        nursery.cancel_scope.cancel()
