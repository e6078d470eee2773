"""`gossamer exec` needs no recipe: not for a release, a server of UDP, or a boot."""

import socket
import sys
import time
from contextlib import ExitStack
from urllib.request import ProxyHandler, build_opener

import pytest
from real.command_line import gossamer, spawn
from real.needed import outside_ci
from real.ports import free_address, free_port
from real.processes import eventually, meanwhile, peers_in

pytestmark = [pytest.mark.processes, pytest.mark.sockets, pytest.mark.long]

LIMIT = 60


@pytest.fixture
def peers(tmp_path):
    with peers_in(tmp_path) as peers:
        yield peers


@pytest.fixture
def start(peers, tmp_path):
    """Yield a function that starts `gossamer exec web`; its processes end before the peers."""

    def start(port, *words, **options):
        options = {"stdout": None, "stderr": None, "cwd": tmp_path, **options}
        process = stack.enter_context(spawn("exec", "web", f"--port={port}", *words, **options))
        stack.callback(process.kill)
        return process

    with ExitStack() as stack:
        yield start


def web_server(port):
    return "--", sys.executable, "-m", "http.server", "--bind", "127.0.0.1", str(port)


class Caller:
    """Keeps each lookup for a second, and does not retry."""

    def __init__(self, peer):
        self.calls, self.failures = 0, []
        self._peer, self._ports, self._expires_at = peer, [], 0
        self._opener = build_opener(ProxyHandler({}))

    def call(self):
        if time.monotonic() >= self._expires_at:
            self._expires_at = time.monotonic() + 1
            self._ports = listed_ports(self._peer)
        for port in self._ports:
            self.calls += 1
            try:
                self._opener.open(f"http://127.0.0.1:{port}/", timeout=LIMIT).close()
            except OSError as error:
                self.failures.append(error)
        return self._ports


def listed_ports(peer):
    document = peer.ask("GET", "/v1/services/web")[1]
    return sorted(instance["port"] for instance in document.get("instances", ()))


@pytest.mark.parametrize(
    ("has_own_peer", "releases"),
    [
        (False, 1),
        pytest.param(False, 10, marks=outside_ci),
        pytest.param(True, 10, marks=outside_ci),
    ],
)
def test_a_plain_stop_and_start_fails_no_call(has_own_peer, releases, peers, start):
    seed, ports = peers.start("seed"), sorted([free_port(), free_port()])
    home = (
        [f"--join={seed.gossip}", "--bind=127.0.0.1:0"] if has_own_peer else ["--http", seed.http]
    )
    running = {port: start(port, *home, *web_server(port)) for port in ports}
    eventually(lambda: listed_ports(seed) == ports, LIMIT)
    caller = Caller(seed)
    with meanwhile({"the service has an instance": caller.call}):
        for number in range(releases):
            port = ports[number % 2]
            running[port].terminate()
            running[port].wait(LIMIT)
            running[port] = start(port, *home, *web_server(port))
            eventually(lambda: listed_ports(seed) == ports, LIMIT)
    assert caller.failures == []
    assert caller.calls > releases


def test_a_program_starts_before_its_peer(peers, start):
    port, http = free_port(), free_address()
    start(port, "--http", http, *web_server(port))

    def is_open():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    eventually(is_open, LIMIT)
    peers.start("late", http=http)
    assert gossamer("lookup", "web", "--one", "--wait=60s", http=http).out == f"127.0.0.1:{port}\n"


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_udp_port_counts_as_open(peers, start):
    peer, port = peers.start("seed"), free_port()
    start(port, "--http", peer.http, "--", "sleep", "600")
    eventually(lambda: peer.ask("GET", "/v1/services/web?all=true")[0] == 200, LIMIT)
    assert gossamer("lookup", "web", "--wait=0.5s", http=peer.http).code == 1
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", port))
        assert gossamer("lookup", "web", "--wait=60s", http=peer.http).code == 0
