"""`gossamer exec` without seeds warns of a peer on its host."""

import socket
import subprocess
import sys

import pytest
from real.needed import outside_ci

# The command in a process of its own, with the test's ports in place of the default ones.
SCRIPT = """
import sys
from gossamer.cli import main
from gossamer.cli.exec import _local_peer
_local_peer.DEFAULT_HTTP, _local_peer._DEFAULT_GOSSIP = sys.argv[1:3]
main(["exec", "orders", "--port", "80", "--bind", "127.0.0.1:0", *sys.argv[3:], "--", "true"])
"""
# The thread that writes the log gets its first turn after the fork, and the child logs too.
LATE_WRITER = """
import os, threading
from gossamer.cli.common.standard_streams import NonBlockingStream
forked = threading.Semaphore(0)
serve = NonBlockingStream._serve
parent = os.getpid()
NonBlockingStream._serve = lambda self: (os.getpid() != parent or forked.acquire()) and serve(self)
os.register_at_fork(after_in_parent=forked.release)
os.environ["GOSSAMER_LOG_LEVEL"] = "info"
"""


@pytest.mark.processes
@pytest.mark.parametrize(
    ("listens", "has_seed"),
    [
        (True, False),
        pytest.param(True, True, marks=outside_ci),
        pytest.param(False, False, marks=outside_ci),
    ],
)
def test_it_warns_only_of_a_peer_that_it_does_not_join(listens, has_seed):
    with socket.socket() as http, socket.socket() as gossip:
        for port in (http, gossip):
            port.bind(("127.0.0.1", 0))
        if listens:
            http.listen()
        addresses = [f"127.0.0.1:{port.getsockname()[1]}" for port in (http, gossip)]
        seeds = ["--join", addresses[1]] if has_seed else []
        command = [sys.executable, "-c", LATE_WRITER + SCRIPT, *addresses, *seeds]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert done.stderr.count(f"add --http {addresses[0]}\n") == (listens and not has_seed)
