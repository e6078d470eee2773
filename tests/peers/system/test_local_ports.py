"""The cost of the check of a registered port; tests/lab has its results on real interfaces."""

import select
import socket
import subprocess
import sys

import pytest
from real.ports import free_port

from gossamer.peers.system.local_ports import ServerAddress, misplaced_warning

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


@pytest.mark.processes
@pytest.mark.parametrize("is_open", [True, pytest.param(False, marks=only_linux)])
def test_a_port_that_is_not_misplaced_needs_no_list_of_interfaces(is_open):
    with listen("127.0.0.1") as server:
        port = server.getsockname()[1] if is_open else free_port()
        script = (
            "import sys\n"
            "from gossamer.peers.system.local_ports import misplaced_warning\n"
            f"print(misplaced_warning('orders', '127.0.0.1', {port}), 'ifaddr' in sys.modules)"
        )
        assert subprocess.check_output([sys.executable, "-c", script], text=True) == "None False\n"
