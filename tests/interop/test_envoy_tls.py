"""Mutual TLS with real sidecars. The programs are threads of the test, which sees what they get."""

import re
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from urllib.request import urlopen

import pytest
from real.needed import only_all, outside_ci
from real.ports import free_port
from real.processes import GOSSAMER, Peers, eventually
from real.two_regions import start_regions
from samples.certificates import identity
from samples.service_certificates import issue
from vendors.eureka_programs import Program, ends
from vendors.xds_programs import ENVOY

LIMIT = 30.0
AUTHORITY = identity("authority")


class Http(StreamRequestHandler):
    """Answers with the headers of the request."""

    def handle(self) -> None:
        if self.rfile.peek(1).startswith(b"\x16"):  # TLS
            return
        head = b""
        while line := self.rfile.readline().strip():
            head += line + b"\n"
        if head.startswith(b"POST"):
            self.server.got.append(head)
            start = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n"
            self.wfile.write(start % len(head) + head)


class Greeter(StreamRequestHandler):
    """Speaks first, and then repeats each line."""

    def handle(self) -> None:
        with suppress(OSError):
            self.wfile.write(b"hello\n")
            for line in self.rfile:
                self.server.got.append(line)
                self.wfile.write(line)


class Sidecar:
    """A running sidecar, and the lines that its program has got."""

    def __init__(self, mesh: Mesh, service: str, *flags: str, speaks=Http) -> None:
        server = mesh.stack.enter_context(ThreadingTCPServer(("127.0.0.1", 0), speaks))
        server.daemon_threads, server.got = True, []
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        mesh.stack.callback(server.shutdown)
        self.got, self.port = server.got, server.server_address[1]
        self.inbound, self.outbound = free_port(), free_port()
        command = [*GOSSAMER, "sidecar", service, "--port", str(self.port)]
        command += ["--bind", "127.0.0.1:0", "--join", mesh.hub.gossip, "--envoy", str(ENVOY)]
        command += ["--inbound", f"127.0.0.1:{self.inbound}", "--log-level", "info"]
        command += ["--outbound", f"127.0.0.1:{self.outbound}", *flags, "--", "sleep", "600"]
        self.program = ends(mesh.stack, Program(mesh.folder, service, command))

    def call(self, service: str) -> tuple[int, str]:
        return post(HTTPConnection("127.0.0.1", self.outbound, timeout=10), service)

    def renewals(self) -> int:
        return self.program.log.read_text().count("has the new certificates")


def post(connection: HTTPConnection, host: str) -> tuple[int, str]:
    """Return the status and the answer; 0 if there is none."""
    with closing(connection), suppress(OSError, HTTPException):
        headers = {"Host": host, "X-Forwarded-Client-Cert": "DNS=forged"}
        connection.request("POST", "/", headers=headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    return 0, ""


def converse(port: int) -> bytes:
    """Return what a `Greeter` says."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), 10) as connection:
        greeting = connection.recv(99)
        connection.sendall(b"ping\n")
        return greeting + connection.recv(99)
    return b""


class Mesh:
    def __init__(self, peers: Peers, folder: Path, stack: ExitStack) -> None:
        self.hub, self.folder, self.stack = peers.start("hub"), folder, stack

    def files(self, service: str, issuer=AUTHORITY, *trusted) -> list[str]:
        return issue(self.folder / service, f"{service}.service.gossamer", issuer, *trusted)

    def secure(self, service: str, *flags: str, speaks=Http) -> Sidecar:
        return Sidecar(self, service, *self.files(service), *flags, speaks=speaks)

    def pretend(self, service: str, port: int) -> None:
        self.hub.register(service, "false", address="127.0.0.1", port=port)


@pytest.fixture
def mesh(peers: Peers, tmp_path: Path) -> Iterator[Mesh]:
    with ExitStack() as stack:
        yield Mesh(peers, tmp_path, stack)


def test_only_the_right_caller_reaches_only_the_right_service(mesh: Mesh) -> None:
    orders, web = mesh.secure("orders", "--allow", "web"), mesh.secure("web")
    mesh.pretend("plain", orders.port)
    mesh.pretend("bills", orders.inbound)
    eventually(lambda: web.call("orders")[0] == 200, LIMIT)
    said = web.call("orders")[1]
    assert "DNS=web.service.gossamer" in said
    assert "forged" not in said
    orders.got.clear()

    eventually(lambda: orders.call("orders")[0] == 403, LIMIT)
    assert post(HTTPConnection("127.0.0.1", orders.inbound), "orders")[0] == 0
    nameless = ssl.create_default_context(cadata=AUTHORITY.public.decode())
    nameless.check_hostname, nameless.verify_flags = False, ssl.VERIFY_DEFAULT
    connection = HTTPConnection("127.0.0.1", orders.inbound)
    connection.sock = nameless.wrap_socket(socket.create_connection(("127.0.0.1", orders.inbound)))
    assert post(connection, "orders")[0] == 0
    eventually(lambda: "TLS with the instance failed" in web.call("bills")[1], LIMIT)
    eventually(lambda: "connect error" in web.call("plain")[1], LIMIT)
    for kind in ("service", "query"):
        assert "by its plain name" in web.call(f"plain.{kind}.gossamer:{orders.port}")[1]
    assert not orders.got


@only_all
def test_tcp_obeys_allow_and_outlives_a_new_authority(mesh: Mesh) -> None:
    good, bad = free_port(), free_port()
    cache = mesh.secure("cache", "--scheme", "tcp", "--allow", "web", speaks=Greeter)
    web = mesh.secure("web", "--upstream", f"cache={good}")
    other = mesh.secure("other", "--upstream", f"cache={bad}")
    eventually(lambda: converse(good) == b"hello\nping\n", LIMIT)
    eventually(lambda: other.call("web")[0] == 200, LIMIT)
    cache.got.clear()
    assert (converse(bad), cache.got) == (b"", [])
    mesh.files("*")
    star = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    star.check_hostname, star.verify_mode = False, ssl.CERT_NONE
    star.load_cert_chain(mesh.folder / "*/cert", mesh.folder / "*/key")
    plain = socket.create_connection(("127.0.0.1", cache.inbound), 10)
    with star.wrap_socket(plain) as connection, pytest.raises((ssl.SSLError, ConnectionError)):
        connection.recv(99)
    # The end of what the caller sends may arrive before the program is connected.
    for text in (b"x", b"x" * 200_000):
        with socket.create_connection(("127.0.0.1", good), 10) as one, one.makefile("rb") as said:
            one.sendall(text)
            one.shutdown(socket.SHUT_WR)
            assert said.read() == b"hello\n" + text

    new = identity("new authority")
    with socket.create_connection(("127.0.0.1", good), 10) as lasting:
        assert lasting.recv(99) == b"hello\n"
        steps = (AUTHORITY, AUTHORITY, new), (new, AUTHORITY, new), (new, new)
        for count, step in enumerate(steps, 1):
            for service in ("cache", "web"):
                mesh.files(service, *step)

            def is_done(count: int = count) -> bool:
                assert converse(good) == b"hello\nping\n"
                return cache.renewals() == web.renewals() == count

            eventually(is_done, LIMIT)
        lasting.sendall(b"still\n")
        assert lasting.recv(99) == b"still\n"
    eventually(lambda: other.call("web")[0] == 503, LIMIT)
    assert converse(good) == b"hello\nping\n"


@only_all
def test_optional_accepts_and_calls_both_kinds(mesh: Mesh) -> None:
    ports = free_port(), free_port()
    mesh.secure("cache", "--scheme", "tcp", "--tls", "optional", speaks=Greeter)
    old = Sidecar(mesh, "old", "--upstream", f"cache={ports[0]}")
    both = mesh.secure("both", "--tls", "optional", "--upstream", f"cache={ports[1]}")
    strict = mesh.secure("strict")
    for caller, service, has_tls in (
        (old, "both", False),
        (both, "old", False),
        (both, "strict", True),
        (strict, "both", True),
    ):
        eventually(lambda c=caller, s=service: c.call(s)[0] == 200, LIMIT)
        assert ("DNS=" in caller.call(service)[1]) is has_tls
    for port in ports:
        eventually(lambda at=port: converse(at) == b"hello\nping\n", LIMIT)


@only_all
@pytest.mark.parametrize("mode", ["required", "optional"])
def test_a_call_fails_over_to_a_region_address(peers: Peers, mesh: Mesh, mode: str) -> None:
    """Only the region address is routed, and it is a host name."""
    eu, mesh.hub = start_regions(peers, mesh.folder)
    port = free_port()
    there = "--region-address", f"localhost:{port}"
    mesh.secure("orders", "--tls", mode, *there, "--inbound", f"127.0.0.1:{port}")
    mesh.hub = eu
    web = mesh.secure("web", "--tls", mode)
    eu.ask("POST", "/v1/kv", {"values": {"gossamer/failover/orders": 'failover = "us"'}})
    eventually(lambda: "DNS=web.service.gossamer" in web.call("orders")[1], LIMIT)


def test_an_https_instance_is_verified_against_a_ca_and_a_name(mesh: Mesh) -> None:
    folder = mesh.folder
    (folder / "server").write_bytes(identity("pay.example", AUTHORITY).pem)
    (folder / "ca").write_bytes(AUTHORITY.public)
    (folder / "other").write_bytes(identity("other").public)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(folder / "server")
    server = mesh.stack.enter_context(ThreadingTCPServer(("127.0.0.1", 0), Http))
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.daemon_threads, server.got = True, []
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    mesh.stack.callback(server.shutdown)
    expected = {
        "pay": f"pay.example:{folder}/ca",
        "wrong-name": f"other.example:{folder}/ca",
        "wrong-ca": f"pay.example:{folder}/other",
    }
    for service in expected:
        mesh.pretend(service, server.server_address[1])
    web = mesh.secure("web", *(f"--verify-https={name}={rest}" for name, rest in expected.items()))
    eventually(lambda: web.call("pay")[0] == 200, LIMIT)
    for service in ("wrong-name", "wrong-ca"):
        assert "TLS with the instance failed" in web.call(service)[1]


@outside_ci
def test_an_optional_sidecar_serves_plain_calls_while_its_issuer_is_expired(mesh: Mesh) -> None:
    metrics = f"127.0.0.1:{free_port()}"
    orders = mesh.secure("orders", "--tls", "optional", "--metrics", metrics)
    web = mesh.secure("web", "--tls", "optional")
    eventually(lambda: "DNS=web" in web.call("orders")[1], LIMIT)
    issuer = identity("issuer", AUTHORITY, seconds=6)
    mesh.files("orders", issuer, AUTHORITY)
    with (mesh.folder / "orders" / "cert").open("ab") as chain:
        chain.write(issuer.public)

    def is_plain() -> bool:
        time.sleep(1)  # until Envoy closes its idle connection, which would keep working
        status, headers = web.call("orders")
        return status == 200 and "DNS=web" not in headers

    eventually(is_plain, LIMIT)
    with urlopen(f"http://{metrics}/metrics") as response:
        assert b"gossamer_tls_expiring 1" in response.read()
    assert "TLS" in orders.call("web")[1]
    mesh.files("orders")
    eventually(lambda: not is_plain() and web.call("orders")[0] == 200, LIMIT)


@outside_ci
def test_a_required_caller_avoids_an_optional_instance_that_has_expired(mesh: Mesh) -> None:
    files = issue(mesh.folder / "valid", "orders.service.gossamer", AUTHORITY)
    valid = Sidecar(mesh, "orders", *files)
    expiring = mesh.secure("orders", "--tls", "optional")
    metrics = f"127.0.0.1:{free_port()}"
    web = mesh.secure("web", "--metrics", metrics)

    def endpoint_updates():
        with urlopen(f"http://{metrics}/metrics") as response:
            return re.findall(rb"envoy_cluster_update_success.*orders.*", response.read())

    mesh.hub.ask("POST", "/v1/kv", {"values": {"gossamer/traffic/orders": "retries = 0"}})
    eventually(lambda: web.call("orders") and valid.got and expiring.got, LIMIT)
    issuer = identity("issuer", AUTHORITY, seconds=6)
    mesh.files("orders", issuer, AUTHORITY)
    with (mesh.folder / "orders" / "cert").open("ab") as chain:
        chain.write(issuer.public)
    before = endpoint_updates()
    eventually(lambda: "optional" not in str(mesh.hub.ask("GET", "/v1/services/orders")), LIMIT)
    # Trial calls would trigger outlier detection, which also avoids the instance.
    eventually(lambda: endpoint_updates() != before, LIMIT)
    assert {web.call("orders")[0] for _ in range(20)} == {200}
