"""Real peers with few file descriptors and far more clients."""

import socket
from contextlib import ExitStack, suppress
from http.client import RemoteDisconnected
from pathlib import Path

import pytest
from real.needed import outside_ci
from real.processes import RunningPeer, eventually

from gossamer.peers import parse_address

pytestmark = [pytest.mark.processes, pytest.mark.long]


def connect(address: str, sent: bytes = b"") -> socket.socket:
    """Open a connection to a peer, and send some bytes."""
    client = socket.create_connection(parse_address(address, "address"), timeout=20)
    client.sendall(sent)
    return client


def ask(peer: RunningPeer, method: str, path: str) -> int:
    """Return the status; retry if the peer closed the connection to free a descriptor."""
    for _ in range(3):
        with suppress(RemoteDisconnected, ConnectionResetError):
            return peer.ask(method, path)[0]
    return 0


@pytest.mark.parametrize(
    ("descriptors", "clients"),
    [pytest.param(64, 200, marks=outside_ci), (40, 90), pytest.param(150, 400, marks=outside_ci)],
)
def test_a_peer_with_few_descriptors_serves_on(
    tmp_path: Path, descriptors: int, clients: int
) -> None:
    """The peer still answers heartbeats, registrations and health checks, and logs little."""
    few = ["sh", "-c", f'ulimit -n {descriptors}; exec "$@"', "sh"]
    with ExitStack() as stack:
        peer = RunningPeer(
            tmp_path, "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", prefix=few
        )
        stack.callback(peer.kill)
        peer.register("orders", "one", ttl=60)
        for number in range(clients):
            http = connect(
                peer.http, b"GET /health/live HTTP/1.1\r\nHost: x\r\n\r\n"[: number % 60]
            )
            stack.enter_context(http)
            stack.enter_context(connect(peer.gossip))

        for _ in range(20):
            assert ask(peer, "PUT", "/v1/services/orders/instances/one/heartbeat") == 204
            assert ask(peer, "GET", "/health/ready") == 200
        peer.register("orders", "two")
        assert peer.lookup("orders") == {"one", "two"}

        other = RunningPeer(
            tmp_path, "b", "--bind", "127.0.0.1:0", "--http", "off", "--join", peer.gossip
        )
        stack.callback(other.kill)
        eventually(lambda: len(peer.members("alive")) == 2, 30)
        counters = peer.info()["counters"]
        assert counters["http_connections_shed"] > 0
        assert counters["http_connections_refused"] == 0
        log = peer.log.read_text()
    assert f"{descriptors} file descriptors" in log
    assert "ulimit -n" in log
    # Two warnings take turns, up to the log's limit of four lines for one topic.
    warnings = log.count("file descriptors")
    assert warnings <= 4, log
    assert len(log.splitlines()) - warnings < 9, log


def test_too_few_descriptors_for_a_peer_end_it_with_the_remedy(tmp_path: Path) -> None:
    """The log is one line, with the number it needs and how to raise the limit."""
    few = ["sh", "-c", 'ulimit -n 15; exec "$@"', "sh"]
    peer = RunningPeer(tmp_path, "a", "--bind", "127.0.0.1:0", prefix=few, serves=False)
    try:
        assert peer.wait() == 2
    finally:
        peer.kill()
    (line,) = peer.log.read_text().splitlines()
    assert "needs 20 file descriptors" in line
    assert "ulimit -n" in line
