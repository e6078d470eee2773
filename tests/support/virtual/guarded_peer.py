"""A peer in memory with all its ports and a token file, full of things that show who reads them.

Each thing has a name, such as `service red/orders` or `key app/settings`; `/orders` is in the
default namespace. Each has a marker: a text that is in no request, so an answer with it has read.
"""

import json
import re
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import trio
from samples.keys import key, ring

from gossamer.peers import Peer, write_key_file
from gossamer.peers.model import TRAFFIC_KEYS, full_name
from gossamer.peers.runtime.health._response_times import CheckResult
from gossamer.peers.runtime.peer._fronts_and_sources import FRONTS
from gossamer.peers.system.grpc import GrpcCall, GrpcHost, GrpcStream
from gossamer.peers.system.http import HttpError, HttpServer, RemoteEnd
from virtual.whole_peers import open_town

NAMESPACES = ("", "red", "blue")
OWNER = "everything"
"""The token that has made all things."""
ADDRESS = "192.0.2.1"
"""That of the instances which requests name."""
_DAY = 86_400


def secret(token: str) -> str:
    return f"secret-of-the-token-{token}"


def _markers() -> Mapping[str, re.Pattern[bytes]]:
    found = {"peer": r"seen-peer|10\.0\.0\.1:7940|fingerprint", "key app/settings": "seen-key"}
    for number, namespace in enumerate(NAMESPACES):
        word, tenant = namespace or "default", namespace or "public"
        found[f"service {namespace}/orders"] = f'seen-service-{word}|Threshold":0\\.0{number}1'
        # Envoy gets no version, but the time-out: as JSON, or as a number of protobuf.
        timeout = rf'"timeout": ?"7{number}s"|\x42\x02\x08\x{70 + number:x}'
        found[f"rules {namespace}/orders"] = f"seen-rules-{word}|{timeout}"
        found[f"key nacos/{tenant}/DEFAULT_GROUP/app.yaml"] = f"seen-text-{word}"
        # Who listens names the text, and is only told that it exists.
        found[f"key nacos/{tenant}/DEFAULT_GROUP/only-{word}"] = f'only-{word}%02|"only-{word}"'
    return {thing: re.compile(text.encode(), re.IGNORECASE) for thing, text in found.items()}


MARKERS = _markers()


class Answer:
    """All that a client has received for one request, and still receives if it is a stream."""

    def __init__(self) -> None:
        self.data = b""
        self.is_open = True

    def put(self, data: bytes) -> bool:
        self.data += data
        return True

    def end(self) -> None:
        self.is_open = False

    @property
    def status(self) -> int:
        """The status of HTTP."""
        return int(self.data[9:12])

    @property
    def shows(self) -> set[str]:
        """The things whose markers it has."""
        return {thing for thing, marker in MARKERS.items() if marker.search(self.data)}


class GuardedPeer:
    """The peer, with the servers that its fronts would have bound to ports."""

    def __init__(self, peer: Peer, nursery: trio.Nursery) -> None:
        self.peer = peer
        self.http: dict[str, HttpServer] = {}
        self.grpc: dict[str, GrpcHost] = {}
        self._clients = nursery
        self._numbers = count(1)

    async def send(
        self,
        port: str,
        method: str,
        target: str,
        token: str | None = OWNER,
        body: bytes = b"",
        headers: Sequence[tuple[str, str]] = (),
    ) -> Answer:
        """Send a request of HTTP; return when the peer has nothing more to do for it."""
        lines = [f"{method} {target} HTTP/1.1", "Host: localhost", "Connection: close"]
        lines += [f"Authorization: Bearer {secret(token)}"] if token else []
        lines += [f"Content-Length: {len(body)}", *map(": ".join, headers), "", ""]
        connection = _Connection("\r\n".join(lines).encode() + body)
        self._clients.start_soon(self.http[port].serve, connection)
        await connection.is_answered.wait()
        return connection.answer

    def connect(self, port: str, token: str | None) -> GrpcCall:
        """Return a new connection of gRPC."""
        metadata = [("authorization", f"Bearer {secret(token)}")] if token else []
        client, name = RemoteEnd(address="192.0.2.10"), f"ipv4:192.0.2.10:{next(self._numbers)}"
        return GrpcCall(client, name, metadata, self.grpc[port].access)

    async def stream(self, port: str, method: str, call: GrpcCall, *messages: bytes) -> Answer:
        """Begin a stream of gRPC, and leave it open."""
        answer = Answer()
        stream = GrpcStream(call, answer)

        async def serve() -> None:
            with suppress(HttpError):
                await self.grpc[port].streams[method](stream)
            stream.finish()
            answer.end()

        async def give() -> None:
            for each in messages:
                await stream.give(each)

        self._clients.start_soon(serve)
        self._clients.start_soon(give)
        await trio.testing.wait_all_tasks_blocked()
        return answer

    @asynccontextmanager
    async def visit(self) -> AsyncIterator[None]:
        """End the connections and streams of this block with it."""
        lasting = self._clients
        async with trio.open_nursery() as self._clients:
            yield
            self._clients.cancel_scope.cancel()
        self._clients = lasting

    def state(self) -> dict[str, object]:
        """Return the state of each thing; a heartbeat changes it too."""
        peer, leases = self.peer, self.peer._registry._own.leases
        members = [(each.name, each.status) for each in peer.members()]
        found: dict[str, object] = {"peer": (peer.condition().leaving, members)}
        for service in peer.services("*"):
            found[_thing("service", service.name)] = [
                (each, leases.renewed_ms((each.service, each.id)))
                for each in peer.lookup(service.name, all=True)
            ]
        for each in peer.kv.each(""):
            name = each.key.removeprefix(TRAFFIC_KEYS)
            if name.startswith("gossamer/nacos/"):  # what operators have set for a service
                found[f"{_thing('service', json.loads(each.value)['service'])} {name}"] = each
                continue
            found[f"key {name}" if name == each.key else _thing("rules", name)] = each
        return found

    async def restore(self, things: Collection[str]) -> None:
        """Make things again as they were at the start, with all others of their namespace."""
        self.peer.end_maintenance()
        for name in self.peer.kv.keys("gossamer/nacos/"):
            self.peer.kv.delete(name)
        for namespace in NAMESPACES:
            if any(each.startswith(f"service {namespace}/") for each in things):
                for service in self.peer.services(namespace):
                    for each in self.peer.lookup(service.name, all=True):
                        self.peer.deregister(each.service, each.id)
                await self._register(namespace)
                self._touch_services(namespace)
        if not all(each.startswith("service") for each in things):
            self._touch_keys()
        await trio.sleep(0.01)  # for the followers

    async def _register(self, namespace: str) -> None:
        """Register `orders` through each interface that has ids of its own."""
        marker = f"seen-service-{namespace or 'default'}"
        marked = {"marker": marker}
        native = {"port": 80, "address": ADDRESS, "zone": marker, "metadata": marked, "ttl": _DAY}
        native |= {"checks": [{"name": "beat", "ttl": _DAY}]}
        checks = [
            {"CheckID": name, "TTL": "24h", "Status": status, "Notes": marker}
            for name, status in (("orders-check", "passing"), ("orders-warns", "warning"))
        ]
        consul = {"Name": "orders", "ID": "orders-2", "Port": 81, "Meta": marked, "Checks": checks}
        lasting = {f"preserved.{each}.timeout": "3600000" for each in ("heart.beat", "ip.delete")}
        nacos = f"serviceName=orders&ip={ADDRESS}&port=82&metadata={json.dumps(marked | lasting)}"
        path, beat = (
            "/v1/services/orders/instances/orders-1",
            {"status": "passing", "output": marker},
        )
        for port, method, target, parameter, body in (
            ("http", "PUT", path, "namespace", json.dumps(native)),
            ("http", "PUT", f"{path}/checks/beat", "namespace", json.dumps(beat)),
            ("http", "PUT", f"{path}/failing", "namespace", '{"reason": "a", "expires": 3600}'),
            ("consul", "PUT", "/v1/agent/service/register", "ns", json.dumps(consul)),
            ("nacos", "POST", "/nacos/v1/ns/instance", "namespaceId", nacos),
        ):
            query = f"?{parameter}={namespace}" if namespace else ""
            answer = await self.send(port, method, target + query, body=body.encode())
            assert answer.status < 300, answer.data
        self.peer.register("orders", namespace=namespace, address=ADDRESS, port=83, permanent=True)
        # The list of instances without calls has only their ids.
        self.peer.register(
            "orders", namespace=namespace, id=marker, address=ADDRESS, port=84, weight=0
        )

    def touch(self) -> None:
        """Change all services and keys, so that open streams tell of them."""
        for namespace in NAMESPACES:
            self._touch_services(namespace)
        self._touch_keys()

    def _touch_services(self, namespace: str) -> None:
        marker, port = f"seen-service-{namespace or 'default'}", next(self._numbers)
        for service in ("orders", marker):  # lists of names have no other marker
            self.peer.register(
                service, namespace=namespace, id="touched", address=ADDRESS, port=port, zone=marker
            )

    def _touch_keys(self) -> None:
        new = next(self._numbers)
        values = {"app/settings": f"seen-key {new}", "app/seen-key": "its name is the marker"}
        for number, namespace in enumerate(NAMESPACES):
            word = namespace or "default"
            rules = f'timeout = "7{number}s"\ncanary = "seen-rules-{word} {new % 99 + 1}%"'
            for service in ("orders", f"seen-rules-{word}"):
                values[TRAFFIC_KEYS + full_name(service, namespace)] = rules
            place = f"{namespace or 'public'}/DEFAULT_GROUP"
            values[f"nacos/{place}/app.yaml"] = f"seen-text-{word} {new}"
            values[f"nacos/{place}/only-{word}"] = f"{new}"
            values[f"nacos-protect/{place}/orders"] = f"0.0{number}1"
        self.peer.kv.put_all(values)


def _thing(kind: str, service: str) -> str:
    return f"{kind} {service}" if "/" in service else f"{kind} /{service}"


class _Connection(trio.abc.HalfCloseableStream):
    """Has one request, and keeps the answer: a whole client would cost more than the server."""

    def __init__(self, request: bytes) -> None:
        self._request = request
        self.answer = Answer()
        self.is_answered = trio.Event()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        if not self._request and self.answer.is_open:
            await trio.sleep_forever()
        request, self._request = self._request, b""
        return request

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        self.answer.put(bytes(data))
        self.is_answered.set()

    async def wait_send_all_might_not_block(self) -> None:
        pass

    async def send_eof(self) -> None:
        self.answer.end()
        self.is_answered.set()

    aclose = send_eof


@asynccontextmanager
async def open_guarded_peer(
    scopes: Mapping[str, Sequence[str]], directory: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[GuardedPeer]:
    """Start a peer with these tokens, and all fronts of `FRONTS` that take tokens."""
    file = directory / "tokens.toml"
    entries = (
        f'[{name}]\ntoken = "{secret(name)}"\nscopes = {json.dumps(each)}\n'
        for name, each in scopes.items()
    )
    file.write_text("".join(entries))
    file.chmod(0o600)
    write_key_file(key_file := directory / "keys.toml", ring(key(1)))
    async with open_town() as town, trio.open_nursery() as nursery:
        peer = await town.start(
            1,
            name="seen-peer",
            http_token_file=file,
            key_file=key_file,
            audit_log=directory / "audit.jsonl",
        )
        guarded = GuardedPeer(peer, nursery)
        for name in sorted(FRONTS.keys() - {"dns", "probes"}):
            _without_sockets(monkeypatch, guarded, name)
            await nursery.start(FRONTS[name](peer).serve, peer, ("127.0.0.1", 1))
        await guarded.restore(MARKERS)
        yield guarded
        nursery.cancel_scope.cancel()


def _without_sockets(monkeypatch: pytest.MonkeyPatch, guarded: GuardedPeer, front: str) -> None:
    """Give the servers of the next front to `guarded`; nothing binds, connects or has a thread."""

    async def listen(server: HttpServer, *at: object, task_status: Any) -> None:
        guarded.http[front] = server
        task_status.started(at)
        await server._follow()
        await trio.sleep_forever()

    async def serve(host: GrpcHost, at: object, *, task_status: Any) -> None:
        guarded.grpc[front] = host
        task_status.started(at)
        await trio.sleep_forever()

    async def find_ports(*at: object) -> object:
        return at

    async def passes(*_: object) -> CheckResult:
        return CheckResult("passing", "")

    async def run_here(function: Any, *arguments: object, **_: object) -> object:
        return function(*arguments)

    monkeypatch.setattr(HttpServer, "listen", listen)
    monkeypatch.setattr(GrpcHost, "serve", serve)
    monkeypatch.setattr("gossamer.peers.fronts.nacos.server._front._find_ports", find_ports)
    monkeypatch.setattr("gossamer.peers.runtime.health._prober.Prober.run", passes)
    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)  # the virtual clock would not wait
