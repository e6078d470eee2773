"""The cost of the check of a registered port; tests/lab has its results on real interfaces."""

import socket
import subprocess
import sys

import pytest


@pytest.mark.processes
def test_a_port_that_accepts_connections_needs_no_list_of_interfaces():
    with socket.create_server(("127.0.0.1", 0)) as server:
        script = (
            "import sys\n"
            "from gossamer.peers.system.local_ports import misplaced_warning\n"
            f"print(misplaced_warning('orders', *{server.getsockname()}), 'ifaddr' in sys.modules)"
        )
        assert subprocess.check_output([sys.executable, "-c", script], text=True) == "None False\n"
