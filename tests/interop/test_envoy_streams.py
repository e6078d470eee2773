"""A gRPC stream, a WebSocket, Redis and a large download pass two sidecars while these change.

Of each kind, one conversation lasts through the whole test, and short ones follow each other.
"""

import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from queue import SimpleQueue
from random import Random
from sys import executable

import grpc
import pytest
from real.needed import needs, only_all
from real.ports import free_address, free_port
from real.processes import GOSSAMER, Peers, eventually
from samples.certificates import Identity, identity
from samples.service_certificates import issue
from vendors.eureka_programs import CLIENTS, Program, ends
from vendors.xds_programs import ENVOY, LIMIT

SERVICES = ("web", "feed", "cache")
Ask = Callable[[], str]
"""Takes one step of a conversation, and returns the name of the instance that answers."""
Conversation = Callable[[], AbstractContextManager[Ask]]


@contextmanager
def grpc_stream(outbound: int) -> Iterator[Ask]:
    asked = SimpleQueue[bytes | None]()
    with grpc.insecure_channel("feed", [("grpc.http_proxy", f"http://127.0.0.1:{outbound}")]) as to:
        answers = to.stream_stream("/names/all")(iter(asked.get, None), timeout=10 * LIMIT)
        try:
            yield lambda: asked.put(b"") or next(answers).decode()
        finally:
            asked.put(None)
        assert not list(answers)


@contextmanager
def websocket(outbound: int) -> Iterator[Ask]:
    key = "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="
    upgrade = f"GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n{key}"
    with socket.create_connection(("127.0.0.1", outbound), LIMIT) as to, to.makefile("rb") as got:
        for head, status in (("CONNECT web:80 HTTP/1.1", b"200"), (upgrade, b"101")):
            to.sendall(f"{head}\r\nHost: web:80\r\n\r\n".encode())
            lines = list(iter(lambda: got.readline().strip(), b""))
            assert lines[0].split()[1] == status, lines
        yield lambda: to.sendall(b"\x81\x80mask") or got.read(got.read(2)[1]).decode()


@contextmanager
def redis(upstream: int) -> Iterator[Ask]:
    with socket.create_connection(("127.0.0.1", upstream), LIMIT) as to, to.makefile("rb") as got:

        def ask() -> str:
            to.sendall(b"CONFIG GET dbfilename\r\n")
            return [got.readline() for _ in range(5)][-1].decode().split()[0]

        yield ask


@contextmanager
def download(outbound: int, mebibytes: int) -> Iterator[Ask]:
    """Each step reads a little, so that all buffers are full; the end reads the rest."""
    with closing(HTTPConnection("127.0.0.1", outbound, timeout=LIMIT)) as connection:
        connection.request("GET", f"http://web/{mebibytes}")
        answer, got = connection.getresponse(), bytearray()
        assert answer.status == 200, answer.read()
        yield lambda: got.extend(answer.read(4096)) or answer.headers["Name"]
        got += answer.read()
    is_whole = got == b"".join(Random(each).randbytes(1 << 20) for each in range(mebibytes))
    assert is_whole, f"{len(got)} bytes"


@contextmanager
def post(outbound: int) -> Iterator[Ask]:
    """Envoy repeats no POST that may have arrived, so it cannot hide a failure."""
    with closing(HTTPConnection("127.0.0.1", outbound, timeout=LIMIT)) as connection:
        yield (
            lambda: (
                connection.request("POST", "http://web/")
                or connection.getresponse().read().decode()
            )
        )


def once(conversation: Conversation) -> str:
    with conversation() as ask:
        return ask()


class Talk:
    """A thread that asks again and again; its first failure fails the test."""

    def __init__(self, stack: ExitStack, ask: Ask) -> None:
        self.heard: list[str] = []
        self._ends = threading.Event()
        self._work = stack.enter_context(ThreadPoolExecutor(1)).submit(self._talk, ask)
        stack.callback(self._work.result)
        stack.callback(self._ends.set)

    def _talk(self, ask: Ask) -> None:
        while not self._ends.wait(0.03):
            self.heard.append(ask())
            assert self.heard[-1] in {"old", "new"}

    def hears(self, names: set[str], since: int) -> bool:
        """Whether ten further answers came, and from exactly these instances."""
        if self._work.done():
            self._work.result()
        return len(self.heard) >= since + 10 and set(self.heard[-10:]) == names


def all_hear(*wanted: tuple[list[Talk], set[str]]) -> None:
    checks = [partial(e.hears, names, len(e.heard)) for talks, names in wanted for e in talks]
    for each in checks:
        eventually(each, LIMIT)


class Mesh:
    """Sidecars around one peer; those of a service share their certificate."""

    def __init__(self, peers: Peers, folder: Path, stack: ExitStack) -> None:
        self.hub, self._folder, self._stack = peers.start("hub"), folder, stack
        self.sidecars: list[Program] = []
        self._tls: dict[str, list[str]] = {}

    def certify(self, issuer: Identity, *trusted: Identity) -> None:
        """Write new certificates for all, and wait until all that run have them."""
        before = self._renewals()
        for each in ("shop", *SERVICES):
            files = issue(self._folder / each, f"{each}.service.gossamer", issuer, *trusted)
            self._tls[each] = [*files, "--allow", "shop"]
        eventually(lambda: all(map(int.__gt__, self._renewals(), before)), LIMIT)

    def _renewals(self) -> list[int]:
        return [each.log.read_text().count("has the new certificates") for each in self.sidecars]

    def sidecar(self, service: str, *words: str) -> Program:
        flags = ["--bind", "127.0.0.1:0", "--join", self.hub.gossip, "--envoy", str(ENVOY)]
        flags += ["--log-level", "info", *self._tls.get(service, ())]
        found = Program(self._folder, service, [*GOSSAMER, "sidecar", service, *flags, *words])
        self.sidecars.append(ends(self._stack, found))
        return found

    def instance(self, service: str, name: str) -> Program:
        port = str(free_port())
        flags = ["--id", name, "--port", port, "--outbound", free_address()]
        flags += ["--every", "0.5"]
        if service == "cache":
            server = ["redis-server", "--port", port, "--bind", "127.0.0.1", "--save", ""]
            server += ["--dir", str(self._folder), "--dbfilename", name]
            return self.sidecar(service, *flags, "--scheme", "tcp", "--", *server)
        server = [executable, str(CLIENTS / "stream_server.py"), name, port]
        return self.sidecar(service, *flags, "--", *server, "http" if service == "web" else "grpc")


def answers(conversation: Conversation) -> bool:
    try:
        return once(conversation) == "old"
    except OSError, AssertionError, IndexError, grpc.RpcError:
        return False


@needs("redis-server")
@pytest.mark.parametrize("tls", [True, pytest.param(False, marks=only_all)], ids=["tls", "plain"])
def test_nothing_fails_through_an_add_new_certificates_and_a_drain(
    peers: Peers, tmp_path: Path, tls: bool
) -> None:
    with ExitStack() as stack:
        mesh, first, second = Mesh(peers, tmp_path, stack), identity("first"), identity("second")
        if tls:
            mesh.certify(first, first, second)
        outbound, upstream = free_port(), free_port()
        flags = ["--port", str(free_port()), "--outbound", f"127.0.0.1:{outbound}"]
        mesh.sidecar("shop", *flags, "--upstream", f"cache={upstream}", "--", "sleep", "600")
        web, feed, cache = (mesh.instance(each, "old") for each in SERVICES)
        streams = [partial(grpc_stream, outbound), partial(websocket, outbound)]
        kinds = [*streams, partial(redis, upstream), partial(post, outbound)]
        for each in kinds:
            eventually(partial(answers, each), LIMIT)
        # They end before all sidecars, also before those that start later.
        with ExitStack() as talks, ExitStack() as until_end, ExitStack() as until_stop:
            short = [Talk(talks, partial(once, each)) for each in kinds]
            lasting = [*streams, partial(download, outbound, 64)]
            long = [Talk(until_end, until_end.enter_context(each())) for each in lasting]
            # Redis itself closes its connections on SIGTERM.
            to_redis = Talk(until_stop, until_stop.enter_context(redis(upstream)))

            for each in SERVICES:
                mesh.instance(each, "new")
            all_hear((short, {"old", "new"}), ([*long, to_redis], {"old"}))

            if tls:
                mesh.certify(second, first, second)
                mesh.certify(second)  # from now on, an old certificate would fail
                all_hear((short, {"old", "new"}), ([*long, to_redis], {"old"}))

            drained = {"status": "OUT_OF_SERVICE"}
            mesh.hub.ask("PUT", "/v1/services/cache/instances/old/status", drained)
            for each in (web, feed):
                each.process.terminate()
            eventually(lambda: web.output.read_text() and feed.output.read_text(), LIMIT)
            all_hear((short, {"new"}), ([*long, to_redis], {"old"}))
            until_stop.close()
            cache.process.terminate()
            until_end.close()
            assert [each.process.wait(LIMIT) for each in (web, feed, cache)] == [0, 0, 0]
            all_hear((short, {"new"}))
        # SIGKILL would leave their programs running.
        for each in mesh.sidecars:
            each.process.terminate()
        for each in mesh.sidecars:
            each.process.wait(LIMIT)
