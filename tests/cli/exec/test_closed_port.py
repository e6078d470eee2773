"""`exec` without a check follows the port of a command that outlives its server."""

import socket
import subprocess
import sys
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
import trio
from real.ports import free_port
from real.processes import GOSSAMER, eventually, peers_in, throughout

from gossamer.cli.exec import _server_address

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs sock_diag")

LIMIT = 30
# Each line of its input opens or closes its port.
SERVER = """
import socket, sys
while sys.stdin.readline():
    with socket.create_server(("127.0.0.1", int(sys.argv[1]))):
        sys.stdin.readline()
"""


@pytest.mark.processes
@pytest.mark.parametrize("has_own_peer", [False, True])
def test_an_instance_is_down_while_its_port_is_closed(has_own_peer, tmp_path):
    def statuses():
        found = seed.ask("GET", "/v1/services/web?all=true")[1].get("instances", ())
        return [(instance["status"], instance.get("output") or "") for instance in found]

    port = free_port()
    with peers_in(tmp_path) as peers, ExitStack() as stack:
        seed = peers.start("seed")
        stack.enter_context(socket.create_server(("127.0.0.2", port)))  # another service
        own_peer = [f"--join={seed.gossip}", "--bind=127.0.0.1:0"]
        command = [*GOSSAMER, "exec", "web", f"--port={port}"]
        command += own_peer if has_own_peer else [f"--http={seed.http}"]
        command += ["--", sys.executable, "-c", SERVER, str(port)]
        process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0))
        for _ in range(2):
            process.stdin.write(b"open\n")
            eventually(lambda: statuses() == [("UP", "")], LIMIT)
            throughout(lambda: statuses() == [("UP", "")], 0.5)
            process.stdin.write(b"close\n")
            eventually(lambda: statuses() == [("DOWN", "its port is closed")], LIMIT)


@pytest.mark.sockets
async def test_a_port_that_reopens_at_once_does_not_count_as_closed(monkeypatch):
    address = "127.0.0.1", free_port()
    pauses = []

    # The port is closed at the first look, open at the second, and closed from then on.
    def sleep(seconds):
        pauses.append(seconds)
        stack.close()
        if len(pauses) == 1:
            stack.enter_context(socket.create_server(address))

    monkeypatch.setattr(_server_address, "time", SimpleNamespace(sleep=sleep))
    home = SimpleNamespace(command_address=address[0])
    spec = SimpleNamespace(fields={"port": address[1]})
    with ExitStack() as stack, trio.fail_after(LIMIT):
        await _server_address.wait_for_closed_port(home, spec)
    assert len(pauses) == 3
