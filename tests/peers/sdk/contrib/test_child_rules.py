"""Which children repeat their parent; `test_child_processes.py` has real processes."""

import multiprocessing
import os
import socket
from types import SimpleNamespace

import pytest
from real.ports import free_port

from gossamer.peers.sdk.contrib import child_processes, listeners
from gossamer.peers.sdk.contrib.child_processes import repeats_parent, when_bound

PARENT = SimpleNamespace(pid=7)


@pytest.mark.parametrize(
    ("parent", "caller", "facts", "repeats"),
    [
        (None, "__main__", "", False),
        (None, "multiprocessing.spawn", "", True),
        (None, "multiprocessing.forkserver", "", True),
        (PARENT, "multiprocessing.spawn", "", False),  # its target runs, and may serve
        (PARENT, "multiprocessing.queues", "", True),
        (PARENT, "multiprocessing.connection", "", True),
        (PARENT, "tasks", "forked", True),
        (PARENT, "tasks", "parent listens", True),
        (PARENT, "uvicorn.config", "server, parent listens", False),
    ],
)
def test_a_child_that_repeats_its_parent(monkeypatch, parent, caller, facts, repeats):
    def is_left_to(pid, port):
        return "parent listens" in facts and (pid, port) == (PARENT.pid, 8000)

    monkeypatch.setattr(multiprocessing, "parent_process", lambda: parent)
    monkeypatch.setattr(child_processes, "callers", lambda: [(caller, None)])
    monkeypatch.setattr(child_processes, "is_loading_server", lambda: "server" in facts)
    monkeypatch.setattr(child_processes, "is_left_to", is_left_to)
    assert repeats_parent(8000, has_forked_helper="forked" in facts) == repeats


@pytest.mark.parametrize(
    ("parents", "own", "is_left"), [([1], [2], True), ([1], [1], False), ([2], [], False)]
)
def test_a_port_is_left_to_a_parent_that_shares_no_socket_of_it(monkeypatch, parents, own, is_left):
    sockets = [SimpleNamespace(inode=1, port=8000), SimpleNamespace(inode=2, port=9000)]
    monkeypatch.setattr(listeners, "tcp_listeners", lambda: sockets)
    monkeypatch.setattr(listeners, "socket_inodes", {0: parents, os.getpid(): own}.get)
    assert listeners.is_left_to(0, 8000) == is_left


@pytest.mark.sockets
def test_bind_is_wrapped_only_until_the_last_port_is_bound():
    original, ports, started = socket.socket.bind, [free_port(), free_port()], []
    for port in ports:
        when_bound(port, lambda port=port: started.append(port))
    for port in (0, *ports):
        assert socket.socket.bind is not original
        socket.create_server(("127.0.0.1", port)).close()
    assert (started, socket.socket.bind) == (ports, original)


@pytest.fixture
def started(monkeypatch):
    """The starts so far; the test's end restores the methods of sockets."""
    monkeypatch.setattr(child_processes, "_starts", {})
    for name in child_processes._SERVING_METHODS:
        monkeypatch.setattr(socket.socket, name, getattr(socket.socket, name))
    return []


@pytest.mark.sockets
def test_a_child_with_a_port_of_its_own_leaves_the_server_to_its_parent(monkeypatch, started):
    monkeypatch.setattr(child_processes, "callers", lambda: [("multiprocessing.process", None)])
    monkeypatch.setattr("multiprocessing.parent_process", lambda: SimpleNamespace(pid=0))
    monkeypatch.setattr(child_processes, "is_left_to", lambda _, port: port == 80)
    for port in (80, 81):
        when_bound(port, lambda port=port: started.append(port))
    socket.create_server(("127.0.0.1", free_port())).close()
    assert started == [81]


@pytest.mark.sockets
def test_a_child_that_listens_on_its_parents_socket_starts(started):
    original = socket.socket.listen
    with socket.create_server(("127.0.0.1", 0)) as passed:
        when_bound(passed.getsockname()[1], lambda: started.append("shop"))
        passed.listen(8)
    assert (started, socket.socket.listen) == (["shop"], original)


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("stack", "is_fixed", "kind", "starts"),
    [
        ("multiprocessing.process", True, socket.SOCK_STREAM, True),
        ("multiprocessing.process", False, socket.SOCK_STREAM, False),  # it looks for a free port
        ("multiprocessing.process", True, socket.SOCK_DGRAM, False),
        ("multiprocessing.pool multiprocessing.process", True, socket.SOCK_STREAM, False),
        ("concurrent.futures.process multiprocessing.process", True, socket.SOCK_STREAM, False),
        ("threading", True, socket.SOCK_STREAM, False),  # as the peer of a handle
    ],
)
def test_a_child_behind_a_proxy_starts_at_another_port(
    monkeypatch, started, stack, is_fixed, kind, starts
):
    port = free_port() if is_fixed else 0
    monkeypatch.setattr(
        child_processes, "callers", lambda: [(name, None) for name in stack.split()]
    )
    when_bound(80, lambda: started.append("shop"))
    with socket.socket(type=kind) as own:
        own.bind(("127.0.0.1", port))
    assert bool(started) == starts
