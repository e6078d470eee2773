"""A program finds its sidecar by `http_proxy`, and still reaches all that it reached without one.

Outside hosts and the company's proxy are servers of these tests. Only that proxy knows `*.test`.
"""

import json
import os
import socket
import socketserver
import subprocess
import sys
import threading
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from real.ports import free_address, free_port
from real.processes import GOSSAMER, Peers, eventually
from vendors.eureka_programs import CLIENTS
from vendors.xds_programs import ENVOY, Instance, Shop, bootstrap

LIMIT = 60.0
# Loopback too, but not in the `no_proxy` that a sidecar sets.
OUTSIDE = "127.0.0.2"


class Program:
    """A program under a sidecar, which calls what it is told."""

    def __init__(
        self, stack: ExitStack, seed: str, variables: Mapping[str, str] | None = None
    ) -> None:
        self.inbound, self.outbound = (free_address() for _ in range(2))
        port = str(free_port())
        flags = ["--port", port, "--bind", "127.0.0.1:0", "--join", seed, "--envoy", str(ENVOY)]
        flags += ["--inbound", self.inbound, "--outbound", self.outbound]
        program = [sys.executable, str(CLIENTS / "proxy_client.py"), port]
        own = {name: each for name, each in os.environ.items() if "_proxy" not in name.lower()}
        self._process = stack.enter_context(
            subprocess.Popen(
                [*GOSSAMER, "sidecar", "shop", *flags, "--", *program],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                env={**own, **(variables or {})},
            )
        )
        stack.callback(self._process.terminate)

    def call(self, how: str, target: str) -> str:
        """Return the answer to a call: `get`, `grpc`, or `envoy`, which ignores `no_proxy`."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{how} {target}\n")
        self._process.stdin.flush()
        return str(json.loads(self._process.stdout.readline()))


class CompanyProxy(socketserver.ThreadingTCPServer):
    """Wants a password, answers requests itself, and leads each tunnel to one server."""

    daemon_threads = True

    def __init__(self, target: Instance) -> None:
        super().__init__(("127.0.0.1", 0), _Proxying)
        self.target = target.address, target.port
        self.asked: list[str] = []


class _Proxying(socketserver.StreamRequestHandler):
    rbufsize = 0
    server: CompanyProxy

    def handle(self) -> None:
        first, *headers = iter(lambda: self.rfile.readline().strip(), b"")
        method, target, _ = first.decode().split()
        self.server.asked.append(f"{method} {target}")
        if b"proxy-authorization: Basic " + b64encode(b"me:p@ss") not in headers:
            self.wfile.write(b"HTTP/1.1 407 No\r\nContent-Length: 0\r\n\r\n")
        elif method == "CONNECT":
            with socket.create_connection(self.server.target) as other:
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                threading.Thread(target=_copy, args=(other, self.request), daemon=True).start()
                _copy(self.request, other)
        else:
            host = urlsplit(target).netloc.encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nproxy for " + host)


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65_536):
            sink.sendall(data)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Yield what ends the programs of a test."""
    with ExitStack() as found:
        yield found


def serve(stack: ExitStack, folder: Path, protocol: str, address: str, name: str) -> Instance:
    """Start a server that answers with its name."""
    command = [sys.executable, str(CLIENTS / "xds_instance.py"), name, address, protocol]
    found = Instance(folder, name, command)
    stack.callback(found.kill)
    found.await_start()
    return found


def test_a_sidecar_serves_before_it_has_joined(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    """Only services wait for the seed; then gRPC finds them by name, and through its own xDS."""
    seed, xds = (f"{host}:{free_port()}" for host in ("127.0.0.1", OUTSIDE))
    (tmp_path / "grpc.json").write_text(bootstrap("grpc", "--peer", xds))
    program = Program(stack, seed, {"GRPC_XDS_BOOTSTRAP": str(tmp_path / "grpc.json")})
    web = serve(stack, tmp_path, "http", OUTSIDE, "web")
    far = serve(stack, tmp_path, "grpc", OUTSIDE, "far")
    (near,) = Shop("grpcio", tmp_path, stack).instances("near")
    assert program.call("get", "orders").startswith("503 This sidecar has not joined")
    assert program.call("get", f"{OUTSIDE}:{web.port}") == "web"
    assert program.call("get", program.inbound) == "shop"
    assert program.call("envoy", program.inbound) == "shop"
    assert program.call("grpc", f"127.0.0.1:{near.port}") == "near"
    assert program.call("grpc", f"{OUTSIDE}:{far.port}") == "far"
    assert program.call("grpc", "orders").startswith("UNAVAILABLE This sidecar has not joined")
    hub = peers.start("hub", "--xds", xds, bind=seed)
    hub.register("orders", "near", address=near.address, port=near.port, ttl=600)
    eventually(lambda: program.call("grpc", "orders") == "near", LIMIT)
    assert program.call("grpc", "xds:///orders") == "near"
    assert program.call("grpc", f"{OUTSIDE}:{far.port}") == "far"


def test_outside_hosts_go_through_the_proxy_of_a_company(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    """It gets its password, and no call for a service, for loopback or for its exceptions."""
    hub = peers.start("hub")
    (a,) = Shop("grpcio", tmp_path, stack).instances("a")
    hub.register("orders.v2", "a", address=a.address, port=a.port, ttl=600)
    proxy = stack.enter_context(CompanyProxy(a))
    threading.Thread(target=proxy.serve_forever, args=(0.02,), daemon=True).start()
    stack.callback(proxy.shutdown)
    url = f"http://me:p%40ss@127.0.0.1:{proxy.server_address[1]}"
    given = {"HTTP_PROXY": url, "https_proxy": url, "no_proxy": f".{'long.' * 40}test"}
    program = Program(stack, hub.gossip, given)
    web = serve(stack, tmp_path, "http", OUTSIDE, "web")
    assert program.call("grpc", "orders.v2") == "a"
    assert program.call("envoy", f"{OUTSIDE}:{web.port}") == "web"
    assert program.call("get", "www.example.test:81") == "proxy for www.example.test:81"
    assert program.call("grpc", "api.example.test:50051") == "a"
    assert proxy.asked == ["GET http://www.example.test:81/", "CONNECT api.example.test:50051"]
