"""The laboratory changes packets, names and clocks as its tests ask."""

import os
import signal
import socket
import subprocess
import sys
import time
from datetime import datetime
from functools import partial
from pathlib import Path

import pytest
from real import lab as lab_module
from real.lab import Host, NetworkLab, open_network_lab
from real.namespaces import needs_namespaces
from real.processes import eventually
from real.relay import Shape

pytestmark = needs_namespaces()

_PORT = 9000


def send(source: Host, target: Host, size: int = 100) -> list[str]:
    """Send a datagram, and return the sources of all that arrive within 0.2 s."""
    with (
        target.call(lambda: socket.socket(type=socket.SOCK_DGRAM)) as inbound,
        source.call(lambda: socket.socket(type=socket.SOCK_DGRAM)) as outbound,
    ):
        inbound.bind((target.address, _PORT))
        inbound.settimeout(0.2)
        outbound.sendto(b"x" * size, (target.address, _PORT))
        found = []
        try:
            while True:
                found.append(inbound.recvfrom(2000)[1][0])
        except TimeoutError:
            return found


@pytest.mark.parametrize("switched", [True, False])
def test_faults_drop_by_direction_pair_transport_and_size(lab: NetworkLab, switched: bool) -> None:
    """A rule affects only the packets that it describes, on one switch and between networks."""
    network = lab.network() if switched else None
    one, two, three = lab.hosts(3, network)
    assert send(one, two) == [one.address]
    with lab.drop(one, two):
        assert send(one, two) == []
        assert send(two, one) == [two.address]
        assert send(one, three) == [one.address]
    with lab.drop(one, two, above=1000):
        assert send(one, two, 1001) == []
        assert send(one, two, 100) == [one.address]
    with lab.drop(transport="tcp"):
        assert send(one, two) == [one.address]
    with lab.drop(transport="udp"):
        assert send(one, two) == []
    lab.cut([one], [two, three])
    assert send(one, two) == send(three, one) == []
    assert send(two, three) == [two.address]
    lab.heal()
    assert send(one, two) == [one.address]


def test_a_changed_address_is_the_one_that_rules_mean(lab: NetworkLab) -> None:
    """A host can get another address, also in another network, and its rules still apply."""
    one, two = lab.host(ipv6=True), lab.host()
    lab.drop(two, one)
    before = one.address
    assert one.change_address() != before
    assert send(one, two) == [one.address]
    assert send(two, one) == []
    one.change_address(lab.network())
    assert send(two, one) == []
    lab.heal()
    assert send(two, one) == [two.address]


def test_a_relay_delays_doubles_and_loses(lab: NetworkLab) -> None:
    """Each direction of a host's cable can have its own faults, and they affect TCP too."""
    one, two = lab.host(relay=True), lab.host()
    assert one.relay is not None
    assert send(one, two, 1400) == [one.address]
    one.relay.shape(outbound=Shape(duplicate=1.0))
    assert send(one, two) == [one.address] * 2
    assert send(two, one) == [two.address]
    one.relay.shape(inbound=Shape(loss=1.0))
    assert send(two, one) == []
    one.relay.shape(outbound=Shape(delay=0.2))
    with two.call(lambda: socket.create_server((two.address, _PORT))):
        began = time.monotonic()
        one.call(partial(socket.create_connection, (two.address, _PORT), 10)).close()
        assert 0.2 <= time.monotonic() - began < 5


def test_a_translated_host_is_seen_and_reached_at_its_public_address(lab: NetworkLab) -> None:
    """Others see the public address of the NAT, and reach only the forwarded port there."""
    one, two = lab.hosts(2)
    public = lab.translate(one, {7940: 7940})
    assert send(one, two) == [public]
    assert send(two, one) == []
    with one.call(lambda: socket.create_server((one.address, 7940))):
        two.call(partial(socket.create_connection, (public, 7940), 10)).close()
        with pytest.raises(TimeoutError):
            two.call(partial(socket.create_connection, (one.address, 7940), 0.3))


def test_names_can_change_while_programs_run(lab: NetworkLab) -> None:
    """A running process uses the host's own files and the laboratory's DNS server."""
    host = lab.host(hostname="web-1")
    host.use_dns()
    code = """
import socket, sys
print(socket.gethostname(), flush=True)
for line in sys.stdin:
    try:
        print(*sorted({found[4][0] for found in socket.getaddrinfo(line.strip(), 1)}), flush=True)
    except OSError:
        print("none", flush=True)
"""
    with host.start(sys.executable, "-c", code) as program:

        def ask(name: str) -> str:
            assert program.stdin is not None
            assert program.stdout is not None
            print(name, file=program.stdin, flush=True)
            return program.stdout.readline().strip()

        assert program.stdout is not None
        assert program.stdout.readline().strip() == "web-1"
        assert ask("seed") == "none"
        host.set_names({"seed": "10.0.9.1"})
        assert ask("seed") == "10.0.9.1"
        lab.dns.set("db.example", "10.0.9.2", "fd00::2")
        assert ask("db.example") == "10.0.9.2 fd00::2"
        lab.dns.set("db.example")
        assert ask("db.example") == "none"


def test_a_clock_can_be_stepped_while_a_peer_runs(lab: NetworkLab) -> None:
    """A peer's epoch and the times of its updates follow the clock that the test sets."""
    host = lab.host()
    peer = host.peer("a", clock=-3 * 86400)
    behind = time.time() - peer.info()["epoch"] / 1000
    assert 3 * 86400 <= behind < 3 * 86400 + 60
    peer.clock.set(86400)

    def tomorrow() -> bool:
        # Repeating the same registration would change nothing.
        peer.ask("DELETE", "/v1/services/orders/instances/orders-1")
        peer.register("orders", "orders-1")
        found = peer.ask("GET", "/v1/services/orders")[1]["instances"][0]
        ahead = datetime.fromisoformat(found["updated_at"]).timestamp() - time.time()
        return abs(ahead - 86400) < 60

    eventually(tomorrow, 10)


_KILLED = """
import os, pathlib, signal, sys
from real.lab import open_network_lab
with open_network_lab(pathlib.Path(sys.argv[1])) as lab:
    host = lab.host()
    print(host.namespace, host.peer("left").process.pid, flush=True)
    os.kill(os.getpid(), signal.SIGKILL)
"""


def test_what_a_killed_test_left_is_removed_by_the_next(tmp_path: Path) -> None:
    """Opening another laboratory ends the hosts and peers of a killed test."""
    path = os.pathsep.join([str(Path(lab_module.__file__).parents[1]), *sys.path])
    killed = subprocess.run(
        [sys.executable, "-c", _KILLED, str(tmp_path)],
        capture_output=True,
        text=True,
        check=False,
        env={**os.environ, "PYTHONPATH": path},
    )
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    namespace, pid = killed.stdout.split()
    assert (Path("/run/netns") / namespace).exists()
    (tmp_path / "next").mkdir()
    with open_network_lab(tmp_path / "next"):
        assert not (Path("/run/netns") / namespace).exists()
        eventually(lambda: _has_ended(int(pid)), 10)


def _has_ended(pid: int) -> bool:
    """Return whether a process has ended, even if its parent has not read the exit code."""
    try:
        return ") Z " in (Path("/proc") / str(pid) / "stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return True
