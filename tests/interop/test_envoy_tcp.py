"""Plain TCP and named ports with real sidecars, and with Redis."""

import shutil
import signal
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer

import pytest
from real.needed import only_all
from real.ports import free_port
from real.processes import GOSSAMER, Peers, eventually
from real.silent_hosts import Server, can_vanish
from samples.certificates import identity
from samples.service_certificates import issue
from vendors.eureka_programs import Program, ends
from vendors.xds_programs import ENVOY, LIMIT, bootstrap

from gossamer.peers.fronts.xds._clusters import has_max_rto

HOME = "127.0.0.1"
AUTHORITY = identity("authority")


class Http(StreamRequestHandler):
    """Answers with its port."""

    def handle(self) -> None:
        with suppress(OSError):
            while self.rfile.readline().strip():
                pass
            port = self.server.server_address[1]
            self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n%d" % port)


class Greeter(StreamRequestHandler):
    """Says its port first, and then repeats each line."""

    def handle(self) -> None:
        with suppress(OSError):
            self.wfile.write(b"%d\n" % self.server.server_address[1])
            for line in self.rfile:
                self.wfile.write(line)


class Mesh:
    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder, self.stack, self.xds = folder, stack, f"{HOME}:{free_port()}"
        self.hub = Peers(folder, stack).start("hub", "--xds", self.xds)

    def serve(self, speaks: type[StreamRequestHandler]) -> int:
        server = self.stack.enter_context(ThreadingTCPServer((HOME, 0), speaks))
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.stack.callback(server.shutdown)
        return server.server_address[1]

    def sidecar(
        self, service: str, flags: str, runs: str = "sleep 600", *, tls: bool = False
    ) -> tuple[Program, int]:
        """Return the process and its outbound port."""
        outbound = free_port()
        command = [*GOSSAMER, "sidecar", service, *flags.split(), "--envoy", str(ENVOY)]
        command += ["--bind", f"{HOME}:0", "--join", self.hub.gossip, "--every", "0.5"]
        if tls:
            command += issue(self.folder / str(outbound), f"{service}.service.gossamer", AUTHORITY)
        command += ["--outbound", f"{HOME}:{outbound}", "--", *runs.split()]
        return ends(self.stack, Program(self.folder, f"{service}{outbound}", command)), outbound

    def envoy(self, *flags: str) -> None:
        own = "--peer", self.xds, "--listen", f"{HOME}:{free_port()}"
        quiet = "-l", "error", "--use-dynamic-base-id", "--concurrency", "1"
        command = [str(ENVOY), "--config-yaml", bootstrap("envoy", *own, *flags), *quiet]
        ends(self.stack, Program(self.folder, "envoy", command))

    def connect(self, port: int) -> socket.socket:
        return self.stack.enter_context(socket.create_connection((HOME, port), 10))


@pytest.fixture
def mesh(tmp_path: Path) -> Iterator[Mesh]:
    with ExitStack() as stack:
        yield Mesh(tmp_path, stack)


def get(port: int, host: str) -> str:
    with closing(HTTPConnection(HOME, port, timeout=10)) as connection, suppress(OSError):
        connection.request("GET", "/", headers={"Host": host})
        return connection.getresponse().read().decode()
    return ""


def greeting(port: int) -> int | None:
    """Return the port of the `Greeter` that answers; None if Envoy does not listen, else 0."""
    try:
        with socket.create_connection((HOME, port), 10) as connection:
            return int(connection.recv(99) or 0)
    except ConnectionRefusedError:
        return None
    except OSError:
        return 0


def say(connection: socket.socket, line: str) -> str:
    connection.sendall(f"{line}\r\n".encode())
    return connection.recv(999).decode().strip()


@pytest.mark.parametrize("tls", [False, pytest.param(True, marks=only_all)])
def test_each_port_of_a_program_is_reached_through_its_envoy(mesh: Mesh, tls: bool) -> None:
    main, admin, page, feed = (mesh.serve(each) for each in (Http, Http, Http, Greeter))
    to_admin, to_feed, of_stranger, fixed = (free_port() for _ in range(4))
    named = f"admin={admin} http-page={page} feed={feed} web={main}".replace(" ", " --named-port ")
    flags = f"--port {main} --named-port {named} --inbound-port feed={fixed}"
    _, own = mesh.sidecar(
        "orders", f"{flags} --upstream orders:feed={of_stranger}" + " --allow web" * tls, tls=tls
    )
    flags = f"--port {main} --upstream orders:feed={to_feed} --upstream orders:{admin}={to_admin}"
    _, outbound = mesh.sidecar("web", flags, tls=tls)
    wanted = {f"orders:{each}": str(each) for each in (main, admin, page)}
    wanted |= dict.fromkeys(("orders", "orders:80"), str(main))
    eventually(lambda: {each: get(outbound, each) for each in wanted} == wanted, LIMIT)
    eventually(lambda: (greeting(to_feed), get(to_admin, "any")) == (feed, str(admin)), LIMIT)
    if not tls:
        assert greeting(fixed) == feed
        return
    eventually(lambda: "denied" in get(own, f"orders:{page}"), LIMIT)
    assert "connect error" in get(own, f"orders:{admin}")
    assert greeting(of_stranger) == 0
    assert get(fixed, "orders") == ""


def test_connections_outlast_changes_and_pass_dead_instances(mesh: Mesh) -> None:
    at, first, second = free_port(), mesh.serve(Greeter), mesh.serve(Greeter)
    mesh.envoy("--zone", "east", "--upstream", f"feed={at}")
    eventually(lambda: greeting(at) == 0, LIMIT)
    fields: dict = {"address": HOME, "scheme": "tcp", "ttl": 600}
    mesh.hub.register("feed", "first", port=first, **fields)
    eventually(lambda: greeting(at) == first, LIMIT)
    lasting = mesh.connect(at)
    assert int(lasting.recv(99)) == first

    mesh.hub.register("feed", "dead", port=free_port(), zone="east", **fields)
    mesh.hub.register("feed", "second", port=second, **fields)
    seen = set()
    eventually(lambda: seen.add(greeting(at)) or second in seen, LIMIT)
    assert seen <= {first, second}
    for each in ("first", "second", "dead"):
        assert mesh.hub.ask("DELETE", f"/v1/services/feed/instances/{each}")[0] < 300
    eventually(lambda: greeting(at) == 0, LIMIT)
    assert say(lasting, "still") == "still"


@only_all
def test_a_server_may_read_nothing_for_a_while(mesh: Mesh) -> None:
    """Envoy gives up on a server of HTTP after 10 s."""

    class Busy(StreamRequestHandler):
        def handle(self) -> None:
            self.wfile.write(b"1\n")
            if self.rfile.peek(1):
                time.sleep(15)
                self.wfile.write(b"%d" % len(self.rfile.read()))

    at = free_port()
    mesh.hub.register("db", "a", address=HOME, port=mesh.serve(Busy), scheme="tcp", ttl=600)
    mesh.envoy("--upstream", f"db={at}")
    eventually(lambda: greeting(at) == 1, LIMIT)
    connection = mesh.connect(at)
    connection.settimeout(LIMIT)
    assert connection.recv(99) == b"1\n"
    connection.sendall(bytes(30_000_000))
    connection.shutdown(socket.SHUT_WR)
    assert connection.recv(99) == b"30000000"


@pytest.mark.skipif(not has_max_rto(), reason="needs Linux 6.15")
@pytest.mark.skipif(not can_vanish(), reason="needs the right to filter TCP sockets")
def test_only_connections_to_a_vanished_host_end(mesh: Mesh) -> None:
    """An idle connection and a slow reader at another host wait twice as long, and survive."""
    dead, alive = (mesh.stack.enter_context(closing(Server(name))) for name in ("dead", "alive"))
    ports = {dead: free_port(), alive: free_port()}
    for server in ports:
        mesh.hub.register(server.name, "a", address=HOME, port=server.port, scheme="tcp", ttl=600)
    mesh.sidecar("web", f"--port 1 --upstream dead={ports[dead]} --upstream alive={ports[alive]}")
    eventually(lambda: [get(port, "any") for port in ports.values()] == ["dead", "alive"], LIMIT)

    def send(connection: HTTPConnection, size: int = 1) -> str:
        connection.request("POST", "/", bytes(size))
        return connection.getresponse().read().decode()

    def connect(server: Server) -> HTTPConnection:
        connection = HTTPConnection(HOME, ports[server], timeout=LIMIT)
        mesh.stack.callback(connection.close)
        assert send(connection) == server.name
        return connection

    writing, waiting, idle, uploading = map(connect, (dead, dead, alive, alive))
    alive.holds = "upload"
    with ThreadPoolExecutor() as threads:
        upload = threads.submit(send, uploading, 30_000_000)
        alive.wait_until_held()
        dead.vanish()
        began = time.monotonic()
        with pytest.raises(ConnectionError):
            send(writing)
        assert waiting.sock.recv(1) == b""
        assert time.monotonic() - began < 25
        wait([upload], 20)
        alive.resume.set()
        assert upload.result() == send(idle) == "alive"


@only_all
@pytest.mark.skipif(not shutil.which("redis-server"), reason="needs redis-server")
def test_redis_passes_two_sidecars_in_a_namespace(mesh: Mesh) -> None:
    def redis() -> tuple[Program, int]:
        port = free_port()
        runs = f"redis-server --port {port} --bind {HOME} --dir {mesh.folder}"
        sidecar, _ = mesh.sidecar("cache", f"--port {port} --scheme tcp --namespace qa", runs)
        mesh.stack.callback(sidecar.stop)  # Redis would survive a SIGKILL to its sidecar
        return sidecar, port

    def answering() -> str:
        with suppress(OSError), socket.create_connection((HOME, at), 10) as connection:
            return say(connection, "CONFIG GET port").rpartition("\n")[2]
        return ""

    at = free_port()
    _, outbound = mesh.sidecar("web", f"--port 1 --namespace qa --upstream cache={at}")
    old, first = redis()
    eventually(lambda: answering() == str(first), LIMIT)
    assert "reach it with --upstream" in get(outbound, "cache")
    lasting = mesh.connect(at)
    assert say(lasting, "INCR n") == ":1"
    _, second = redis()
    eventually(lambda: answering() == str(second), LIMIT)
    assert say(lasting, "INCR n") == ":2"
    old.process.send_signal(signal.SIGTERM)
    assert old.process.wait(LIMIT) == 0
    assert {answering() for _ in range(10)} == {str(second)}
