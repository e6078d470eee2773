"""When `--wait-for-calls` ends: real sockets and processes, on a virtual clock."""

import io
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import product

import pytest
from real.ports import free_port

from gossamer.cli.exec._call_wait import CallWait

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(sys.platform != "linux", reason="needs the socket table"),
]

HOST = "127.0.0.1"
SECONDS = 0.5


def ends_early(ports, address=HOST, command=None):
    wait, now = CallWait(ports, SECONDS), 0
    while (next_poll := wait.poll(command or os.getpid(), address, now)) is not None:
        now = next_poll
    assert now <= SECONDS
    return now < SECONDS


def listen(host, port=0):
    """Listen at an address; `*` is `::` for both IP versions."""
    if host != "*" and ":" not in host:
        return socket.create_server((host, port))
    if not socket.has_dualstack_ipv6():
        pytest.skip("needs IPv6")
    at = host.replace("*", "::"), port
    return socket.create_server(at, family=socket.AF_INET6, dualstack_ipv6=host != "::")


def command_with(listener):
    """Start a process that owns the listener until its stdin is closed."""
    return subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[listener.fileno()])


@pytest.mark.parametrize(
    ("bound", "address"),
    [
        *product([HOST, "0.0.0.0", "*", f"::ffff:{HOST}"], [HOST, "localhost"]),
        *product(["::1", "::", "*"], ["::1"]),
    ],
)
def test_a_call_counts_from_the_backlog_until_the_server_closes_it(bound, address):
    with listen(bound) as listener:
        port = listener.getsockname()[1]
        assert ends_early([port], address)
        with socket.create_connection((address, port)) as caller:
            assert not ends_early([port], address)
            with listener.accept()[0]:
                caller.shutdown(socket.SHUT_WR)
                assert not ends_early([port], address)
            assert ends_early([port], address)


def test_a_response_counts_until_it_is_delivered():
    with listen(HOST) as listener, socket.create_connection(listener.getsockname()) as caller:
        ports = [listener.getsockname()[1]]
        with listener.accept()[0] as connection:
            connection.send(bytes(10_000_000), socket.MSG_DONTWAIT)
        assert not ends_early(ports)
        while caller.recv(1_000_000):
            pass
        caller.close()
        assert ends_early(ports)


@pytest.mark.parametrize(
    ("bound", "address", "other_bound", "other_address"),
    [
        (HOST, HOST, "127.0.0.2", "127.0.0.2"),
        ("0.0.0.0", HOST, "::", "::1"),
        ("::", "::1", HOST, HOST),
    ],
)
def test_another_server_may_have_the_same_port(bound, address, other_bound, other_address):
    port = free_port()
    with listen(bound, port) as own, listen(other_bound, port), command_with(own) as command:
        with socket.create_connection((other_address, port)):
            assert ends_early([port], address, command.pid)
        # As with Docker's proxy, the instance's listener is not the command's, or may not be.
        assert not ends_early([port], other_address, command.pid)
        assert not ends_early([port], "", command.pid)


def test_the_listener_may_belong_to_the_child_of_any_thread(monkeypatch):
    def open_without_children(path, *arguments, **options):
        """As on a kernel that was built without CONFIG_PROC_CHILDREN."""
        if str(path).endswith("/children"):
            raise FileNotFoundError(path)
        return real_open(path, *arguments, **options)

    real_open = io.open
    monkeypatch.setattr(io, "open", open_without_children)
    with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        with listen(HOST) as listener:
            ports = [listener.getsockname()[1]]
            stack.enter_context(pool.submit(command_with, listener).result())
        assert ends_early(ports)


def test_each_port_counts_and_the_log_says_what_is_awaited(capsys):
    with listen(HOST) as main, listen(HOST) as named:
        ports = [main.getsockname()[1], named.getsockname()[1]]
        closed = free_port()
        assert ends_early(ports)
        assert not ends_early([])
        assert not ends_early([*ports, closed])
        with socket.create_connection(named.getsockname()):
            assert not ends_early(ports)
    whole = "Waiting the whole 0.5 s for calls, because"
    assert [line.partition(";")[0] for line in capsys.readouterr().err.splitlines()] == [
        f"{whole} the instance has no port",
        f"{whole} port {closed} has no TCP listener at the instance's address",
        f"Waiting up to 0.5 s for 1 connection at port {ports[1]}",
        f"Stopping the command despite 1 connection at port {ports[1]}: the wait is over.",
    ]
