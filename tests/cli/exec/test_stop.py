"""The end of a command: `--wait-for-calls`, and SIGKILL to `gossamer exec`."""

import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, suppress

import pytest
from real.needed import outside_ci
from real.ports import free_port
from real.processes import GOSSAMER, GOSSAMER_ON_MACOS, eventually, peers_in

from gossamer.peers.inputs.stop_signals import REPEAT_WINDOW
from gossamer.peers.sdk.contrib.masters import Process

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and prctl"),
]

LIMIT = 30
# It echoes one byte on each connection, and dies at SIGTERM.
ECHO = """
import socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print("listening", flush=True)
while True:
    with listener.accept()[0] as connection:
        connection.send(connection.recv(1))
"""


@pytest.fixture(scope="module")
def seed(tmp_path_factory):
    with peers_in(tmp_path_factory.mktemp("peers")) as peers:
        yield peers.start("seed", "--profile", "local")


@pytest.fixture
def start(seed):
    """Yield a function that starts `gossamer exec`, and returns once the instance is listed."""

    def kill_group(process):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    def start(port, *words, program=GOSSAMER):
        service = f"at-{port}"
        command = [*program, "exec", service, f"--port={port}", f"--http={seed.http}", *words]
        process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, process_group=0
        )
        stack.enter_context(process)
        stack.callback(kill_group, process)
        eventually(lambda: seed.lookup(service), LIMIT)
        return process

    with ExitStack() as stack:
        yield start


def start_echo(start, *flags, **options):
    port = free_port()
    process = start(port, *flags, "--", sys.executable, "-c", ECHO, str(port), **options)
    assert process.stdout.readline() == "listening\n"
    return process, port


def test_a_call_outlasts_the_grace_and_its_end_stops_the_command(start, seed):
    process, port = start_echo(start, "--wait-for-calls=10m", "--grace=0.2")
    # Another server has the same port at another address.
    with socket.create_server(("127.0.0.2", port)), socket.create_connection(("127.0.0.2", port)):
        with socket.create_connection(("127.0.0.1", port)) as call:
            process.terminate()
            assert f"up to 600 s for 1 connection at port {port}" in process.stderr.readline()
            eventually(lambda: not seed.lookup(f"at-{port}"), LIMIT)
            with pytest.raises(subprocess.TimeoutExpired):
                process.wait(1.5)
            call.send(b"x")
            assert call.recv(1) == b"x"
        assert process.wait(LIMIT) == 128 + signal.SIGTERM


def test_a_second_signal_ends_the_wait(start):
    process, port = start_echo(start, "--wait-for-calls=10m")
    with socket.create_connection(("127.0.0.1", port)):
        process.terminate()
        assert "a second signal" in process.stderr.readline()
        time.sleep(REPEAT_WINDOW)
        process.send_signal(signal.SIGINT)
        assert process.wait(LIMIT) == 128 + signal.SIGINT


def test_without_the_option_a_connection_delays_nothing(start):
    process, port = start_echo(start, "--grace=10m")
    with socket.create_connection(("127.0.0.1", port)):
        process.terminate()
        assert process.communicate(timeout=LIMIT) == ("", "")


@outside_ci
def test_macos_waits_the_whole_time(start):
    process, _ = start_echo(start, "--wait-for-calls=2", program=GOSSAMER_ON_MACOS)
    signalled_at = time.monotonic()
    process.terminate()
    assert "does not list connections" in process.communicate(timeout=LIMIT)[1]
    assert time.monotonic() - signalled_at > 2


@pytest.mark.parametrize(
    ("handler", "output"),
    [
        pytest.param("kill $!; echo stopped", "stopped\n", id="it stops its worker"),
        pytest.param("", "", id="it ignores SIGTERM"),
    ],
)
def test_a_killed_exec_ends_a_master_with_its_worker(start, handler, output):
    script = f"sleep 600 & trap '{handler}' TERM; echo $$ $!; wait"
    process = start(free_port(), "--check-cmd=true", "--", "sh", "-c", script)
    pids = [int(pid) for pid in process.stdout.readline().split()]
    assert [bool(Process.find(pid)) for pid in pids] == [True, True]
    process.kill()
    eventually(lambda: not any(map(Process.find, pids)), 10)
    assert process.stdout.read() == output
