"""The check of a registered port; tests/lab has its results on real interfaces."""

import select
import socket
import subprocess
import sys
from unittest.mock import Mock

import pytest

from gossamer.peers.system import local_ports
from gossamer.peers.system.local_ports import ListenerTable, ServerAddress, misplaced_warning

only_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs the socket table")


def listen(host):
    if ":" not in host:
        return socket.create_server((host, 0))
    if not socket.has_dualstack_ipv6():
        pytest.skip("needs IPv6")
    return socket.create_server((host, 0), family=socket.AF_INET6, dualstack_ipv6=True)


@only_linux
@pytest.mark.sockets
@pytest.mark.parametrize(
    ("bound", "registered", "chosen", "connects"),
    [
        ("127.0.0.1", "127.0.0.1", None, False),
        ("0.0.0.0", "127.0.0.1", None, False),
        ("::1", "::1", None, False),
        ("::", "::1", None, False),
        pytest.param("::ffff:127.0.0.1", "127.0.0.1", None, False, id="as Java binds"),
        ("::1", "127.0.0.1", "::1", False),
        ("0.0.0.0", "::1", "127.0.0.1", False),
        pytest.param("::", "127.0.0.1", None, True, id="the table omits IPV6_V6ONLY"),
    ],
)
def test_a_listener_in_the_table_gets_no_connection(bound, registered, chosen, connects):
    with listen(bound) as server:
        port = server.getsockname()[1]
        address = ServerAddress()
        address.update(registered, port)
        warning = misplaced_warning("orders", registered, port)

        assert (address.is_settled, address.other) == (True, chosen)
        assert (warning is None) == (chosen is None)
        assert bool(select.select([server], [], [], 0)[0]) is connects


@pytest.mark.sockets
def test_a_port_that_the_table_does_not_show_is_found_by_connecting(monkeypatch):
    """As for a container's port that only a NAT rule publishes."""
    monkeypatch.setattr(local_ports, "tcp_listeners", list)
    with listen("::1") as server:
        port = server.getsockname()[1]
        assert misplaced_warning("orders", "::1", port) is None
        assert "only at ::1" in misplaced_warning("orders", "127.0.0.1", port)


@pytest.mark.sockets
@pytest.mark.parametrize(("address", "reads"), [("127.0.0.1", 1), ("orders.example", 0)])
def test_the_table_is_read_once_and_only_for_this_host(monkeypatch, address, reads):
    tcp_listeners = Mock(wraps=local_ports.tcp_listeners)
    monkeypatch.setattr(local_ports, "tcp_listeners", tcp_listeners)
    with listen("127.0.0.1") as first, listen("127.0.0.1") as second:
        table = ListenerTable()
        for server in (first, second):
            assert misplaced_warning("orders", address, server.getsockname()[1], table) is None
    assert tcp_listeners.call_count == reads


@pytest.mark.processes
def test_a_port_that_accepts_connections_needs_no_list_of_interfaces():
    with socket.create_server(("127.0.0.1", 0)) as server:
        script = (
            "import sys\n"
            "from gossamer.peers.system.local_ports import misplaced_warning\n"
            f"print(misplaced_warning('orders', *{server.getsockname()}), 'ifaddr' in sys.modules)"
        )
        assert subprocess.check_output([sys.executable, "-c", script], text=True) == "None False\n"
