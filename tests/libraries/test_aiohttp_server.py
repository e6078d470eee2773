"""The manual's recipe for aiohttp's server."""

import subprocess
import sys
from contextlib import ExitStack

import httpx
import pytest
from manual import code_blocks, manual_page
from real.ports import free_port
from real.processes import eventually

from gossamer import PeerConfig, run_in_thread
from gossamer.contrib.httpx import transport

pytestmark = [pytest.mark.processes, pytest.mark.extras]


def test_a_server_stops_without_a_failed_call():
    [recipe] = [
        text for text in code_blocks(manual_page("python.md"), "python") if "run_app" in text
    ]
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as peer, ExitStack() as stack:
        config = f'PeerConfig(bind="127.0.0.1:0", join=["{peer.info().address}"])'
        servers = {}
        for port in free_port(), free_port():
            program = recipe.replace("PeerConfig.local()", config).replace("8000", str(port))
            program = program.replace("run_app(app,", 'run_app(app, host="127.0.0.1",')
            servers[port] = stack.enter_context(subprocess.Popen([sys.executable, "-c", program]))
            stack.callback(servers[port].kill)
        eventually(lambda: len(peer.lookup("orders")) == 2, 60)
        client = stack.enter_context(httpx.Client(transport=transport(peer, retries=0)))
        port, server = servers.popitem()

        def call():
            assert client.get("http://orders/").text == "ok"
            return True

        server.terminate()
        eventually(lambda: call() and len(peer.lookup("orders")) == 1, 30, pause=0)
        assert client.get(f"http://127.0.0.1:{port}/").text == "ok"  # drained, and still open
        eventually(lambda: call() and server.poll() is not None, 30)
        assert server.returncode == 0
        assert [instance.port for instance in peer.lookup("orders", all=True)] == [*servers]
