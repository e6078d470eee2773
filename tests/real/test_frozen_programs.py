"""The peers of `run` and `exec` mark a program of their host that takes no connections."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest
from real.ports import free_port
from real.processes import GOSSAMER, Peers, eventually, throughout

from gossamer.peers.model.failing import STALLED

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(sys.platform != "linux", reason="needs sock_diag"),
]

LIMIT = 30
SERVER = """
import os, socket, sys
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print(os.getpid(), flush=True)
while True:
    server.accept()[0].close()
"""


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def hub(tmp_path, stack):
    return Peers(tmp_path, stack).start("hub")


def marks(hub):
    instances = hub.ask("GET", "/v1/services/orders?all=true")[1]["instances"]
    return {each["id"]: each["failing_reason"] for each in instances if each.get("failing")}


def test_exec_marks_its_stopped_command_until_that_continues(hub, stack):
    port = free_port()
    command = [*GOSSAMER, "exec", "orders", "--id=one", f"--port={port}", "--bind=127.0.0.1:0"]
    command += ["--join", hub.gossip, "--", sys.executable, "-c", SERVER, str(port)]
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
    stack.callback(process.terminate)
    server = int(process.stdout.readline())
    stack.callback(os.kill, server, signal.SIGCONT)
    eventually(lambda: hub.lookup("orders"), LIMIT)
    os.kill(server, signal.SIGSTOP)
    for _ in range(2):  # the server may take the first before it stops
        socket.create_connection(("127.0.0.1", port)).close()
    eventually(lambda: marks(hub) == {"one": STALLED.reason}, LIMIT)
    os.kill(server, signal.SIGCONT)
    eventually(lambda: not marks(hub), LIMIT)


def test_run_marks_only_the_instances_at_the_stalled_listener_that_allow_it(hub, stack):
    server = stack.enter_context(socket.create_server(("0.0.0.0", 0)))
    port = server.getsockname()[1]
    hub.register("orders", "plain", port=port)
    hub.register("orders", "helper", port=port, metadata={"gossamer-marks": "helper"})
    hub.register("orders", "off", port=port, metadata={"gossamer-marks": "off"})
    hub.register("orders", "loading", port=port, status="STARTING")
    hub.register("orders", "elsewhere", port=port, address="192.0.2.1")
    hub.register("orders", "other-port", port=free_port())
    socket.create_connection(("127.0.0.1", port)).close()
    eventually(lambda: marks(hub).keys() == {"plain", "helper"}, LIMIT)

    path = "/v1/services/orders/instances/plain/failing"
    hub.ask("PUT", path, {"reason": "no database", "expires": 600})
    hub.ask("DELETE", path.replace("plain", "helper"))
    throughout(lambda: marks(hub) == {"plain": "no database", "helper": STALLED.reason}, 0.5)
    server.accept()[0].close()
    eventually(lambda: marks(hub) == {"plain": "no database"}, LIMIT)
