"""An instance is `failing` from when its last stream has broken and its port is closed."""

import json
import os
import select
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, suppress

import pytest
from real.ports import free_address, free_port
from real.processes import GOSSAMER, eventually, throughout

from gossamer import PeerConfig, run_in_thread
from gossamer.client import attach
from gossamer.peers.inputs.routes import instance_topic
from gossamer.peers.runtime.peer import _killed_programs

pytestmark = pytest.mark.sockets

LIMIT = 30
# Long enough for several looks at a port.
QUIET = 0.5
SERVER = "import socket, sys; listener = socket.create_server(('127.0.0.1', int(sys.argv[1])))\n"
ATTACHED = """
from gossamer.client import attach
peer = attach(sys.argv[2], first_wait=30)
peer.register("carts", id=sys.argv[1], port=int(sys.argv[1]), ttl=120)
peer.kv.put(f"of/{sys.argv[1]}", "1", instance=f"carts/{sys.argv[1]}")
"""
WAIT = "print('ready', flush=True); sys.stdin.read()"


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def settings():
    return {}


@pytest.fixture
def peer(stack, settings):
    config = PeerConfig(bind="127.0.0.1:0", http=free_address(), profile="local", **settings)
    peer = stack.enter_context(run_in_thread(config))
    peer.joined(LIMIT)
    return peer


@pytest.fixture
def start_server(peer, stack):
    def kill_group(process):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    def start_server(way, port):
        http = "{}:{}".format(*peer.http_address)
        command = [sys.executable, "-c", SERVER + ATTACHED + WAIT, str(port), http]
        if way == "exec":
            command[2] = SERVER + WAIT
            options = f"--id={port}", f"--port={port}", f"--http={http}"
            command = [*GOSSAMER, "exec", "carts", *options, "--", *command]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = stack.enter_context(subprocess.Popen(command, process_group=0, **pipes))
        stack.callback(kill_group, process)
        assert process.stdout.readline() == b"ready\n"
        eventually(lambda: port in chosen_ports(peer), LIMIT)
        return process

    return start_server


def chosen_ports(peer):
    return {peer.choose("carts").port for _ in range(100)} if peer.lookup("carts") else set()


def is_failing(peer):
    return peer.find("carts", "one").failing


def read_until(stream, marker):
    received = b""
    while marker not in received:
        data = stream.recv(65_536)
        assert data
        received += data


def follow(stack, peer, instance):
    """Return the stream of a program that renews an instance."""
    topic = instance_topic(instance.service, instance.id, instance.address, instance.port)
    body = json.dumps({"add": [topic]})
    stream = stack.enter_context(socket.create_connection(peer.http_address, LIMIT))
    stream.sendall(
        "POST /v1/follow HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\n\r\n{body}".encode()
    )
    read_until(stream, b'"synced"')
    return stream


def register(peer, port=None, **fields):
    return peer.register("carts", id="one", port=port or free_port(), **{"ttl": 120, **fields})


@pytest.mark.processes
@pytest.mark.parametrize("way", ["attached", "exec"])
def test_a_killed_server_and_the_next_user_of_its_port_get_no_calls(way, peer, start_server):
    port = free_port()
    peer.register("carts", port=1, weight=1)
    server = start_server(way, port)
    os.killpg(server.pid, signal.SIGKILL)
    eventually(lambda: peer.find("carts", str(port)).failing, LIMIT)
    with socket.create_server(("127.0.0.1", port)):
        throughout(lambda: chosen_ports(peer) == {1}, QUIET)
    assert way == "exec" or peer.kv.get(f"of/{port}")
    start_server(way, port)


class TestTokens:
    TOKEN = "t" * 32

    @pytest.fixture
    def settings(self, tmp_path):
        file = tmp_path / "tokens"
        file.write_text(f"[carts]\ntoken = {self.TOKEN!r}\nscopes = ['register:carts']\n")
        file.chmod(0o600)
        return {"http_token_file": file}

    @pytest.mark.processes
    def test_exec_needs_no_other_scope_for_its_stream(self, peer, start_server, monkeypatch):
        monkeypatch.setenv("GOSSAMER_TOKEN", self.TOKEN)
        port = free_port()
        os.killpg(start_server("exec", port).pid, signal.SIGKILL)
        eventually(lambda: peer.find("carts", str(port)).failing, LIMIT)
        assert not peer.info().refused


@pytest.mark.processes
def test_a_paused_program_keeps_its_calls(peer, start_server):
    port = free_port()
    peer.register("carts", port=1)
    start_server("attached", port).send_signal(signal.SIGSTOP)
    throughout(lambda: port in chosen_ports(peer), QUIET)


def test_killed_programs_get_no_calls_even_if_they_have_most_of_the_weight(peer, stack):
    peer.register("carts", port=1)
    follow(stack, peer, register(peer, weight=9)).close()
    eventually(lambda: chosen_ports(peer) == {1}, LIMIT)


def test_a_program_can_be_killed_between_two_streams(peer, stack):
    stream = follow(stack, peer, register(peer))
    stream.sendall(b"\r\n")
    read_until(stream, b"0\r\n\r\n")
    throughout(lambda: not is_failing(peer), QUIET)
    stream.close()
    eventually(lambda: is_failing(peer), LIMIT)


@pytest.mark.skipif(sys.platform != "linux", reason="needs sock_diag")
@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
def test_a_server_that_outlives_its_only_worker_is_marked_only_when_it_ends(kind, peer, stack):
    with socket.socket(type=kind) as server:
        server.bind(("127.0.0.1", 0))
        if kind == socket.SOCK_STREAM:
            server.listen()
        follow(stack, peer, register(peer, server.getsockname()[1])).close()
        throughout(lambda: not is_failing(peer), QUIET)
        assert not select.select([server], [], [], 0)[0]
    eventually(lambda: is_failing(peer), LIMIT)


def test_a_port_behind_a_nat_rule_counts_as_open(peer, stack, monkeypatch):
    monkeypatch.setattr(_killed_programs, "has_listener", lambda *_: False)
    with socket.create_server(("127.0.0.1", 0)) as server:
        follow(stack, peer, register(peer, server.getsockname()[1])).close()
        assert select.select([server], [], [], LIMIT)[0]
        throughout(lambda: not is_failing(peer), QUIET)


def test_only_the_last_stream_counts(peer, stack):
    instance = register(peer)
    first, second = follow(stack, peer, instance), follow(stack, peer, instance)
    first.close()
    throughout(lambda: not is_failing(peer), QUIET)
    second.close()
    eventually(lambda: is_failing(peer), LIMIT)


def test_a_program_that_returns_after_a_reset_is_not_marked_when_its_port_closes(peer, stack):
    program = stack.enter_context(attach("{}:{}".format(*peer.http_address), first_wait=LIMIT))
    with socket.create_server(("127.0.0.1", 0)) as server:
        register(program, server.getsockname()[1])
        program.kv.put("followed", "1")
        link = program._attachment.link
        broken = link._connection
        broken.socket.shutdown(socket.SHUT_RDWR)
        eventually(lambda: link._connection is not broken and link.peer, LIMIT)
        program.kv.put("followed", "2")
    throughout(lambda: not is_failing(peer), 2 * QUIET)


def test_a_return_clears_only_the_mark_of_the_kill(peer, stack):
    instance = register(peer)
    follow(stack, peer, instance).close()
    eventually(lambda: is_failing(peer), LIMIT)
    follow(stack, peer, instance)
    assert not is_failing(peer)
    peer.mark_failing("carts", "one", "no database", expires=LIMIT)
    follow(stack, peer, instance)
    assert is_failing(peer)


@pytest.mark.parametrize("is_at_owner", [True, False])
@pytest.mark.parametrize("way", ["registration", "heartbeat"])
def test_a_program_that_returns_without_a_stream_to_the_owner_loses_the_mark(
    way, is_at_owner, peer, stack
):
    instance, home = register(peer), peer
    if not is_at_owner:
        config = PeerConfig(
            bind="127.0.0.1:0", join=["{}:{}".format(*peer.address)], profile="local"
        )
        home = stack.enter_context(run_in_thread(config))
        home.joined(LIMIT)
    follow(stack, peer, instance).close()
    eventually(lambda: home.lookup("carts") and is_failing(home), LIMIT)
    if way == "registration":
        register(home, instance.port)
    else:
        home.heartbeat("carts", "one")
    eventually(lambda: not is_failing(home), LIMIT)


def test_a_heartbeat_clears_no_other_mark(peer):
    register(peer)
    peer.mark_failing("carts", "one", "no database", expires=LIMIT)
    peer.heartbeat("carts", "one")
    throughout(lambda: is_failing(peer), QUIET)


def test_the_mark_lasts_until_the_lease_ends(peer, stack):
    follow(stack, peer, register(peer, ttl=2)).close()
    eventually(lambda: is_failing(peer), LIMIT)
    with peer.watch("carts") as watch:
        while found := next(watch):
            assert found[0].failing


@pytest.mark.parametrize("fields", [{"address": "127.0.0.2"}, {"ttl": None}])
def test_another_loopback_address_and_one_without_a_lease_are_left_alone(fields, peer, stack):
    follow(stack, peer, register(peer, **fields)).close()
    throughout(lambda: not is_failing(peer), QUIET)


@pytest.mark.parametrize("is_before_the_break", [True, False])
def test_a_successor_at_another_port_is_left_alone(is_before_the_break, peer, stack):
    with socket.create_server(("127.0.0.1", 0)) as server:
        stream = follow(stack, peer, register(peer, server.getsockname()[1]))
        if not is_before_the_break:
            stream.close()
        register(peer)
        if is_before_the_break:
            read_until(stream, b'"instance"')
            stream.close()
    throughout(lambda: not is_failing(peer), QUIET)
