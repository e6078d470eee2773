"""The life of a sidecar with the real Envoy: when it is UP, what it shows, and how it ends."""

import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest
from real.needed import needs, only_all
from real.ports import free_address, free_port
from real.processes import GOSSAMER, Peers, RunningPeer, eventually, throughout
from samples.certificates import identity
from samples.service_certificates import issue
from vendors.eureka_programs import CLIENTS
from vendors.xds_programs import ENVOY

LIMIT = 60.0
BIG = 30_000_000


class Sidecar:
    """`orders` under a sidecar."""

    def __init__(self, hub: RunningPeer, folder: Path, *flags: str, protocol: str = "http") -> None:
        self.hub, self.outbound, self.said = hub, free_port(), folder / "said"
        port = str(free_port())
        command = [*GOSSAMER, "sidecar", "orders", "--port", port, "--join", hub.gossip]
        command += ["--bind", "127.0.0.1:0", "--outbound", f"127.0.0.1:{self.outbound}"]
        command += ["--envoy", str(ENVOY), "--every", "0.2", *flags, "--"]
        command += [sys.executable, str(CLIENTS / "finishing_server.py"), port, protocol]
        with self.said.open("w") as said:
            self.process = subprocess.Popen(command, stderr=said, cwd=folder)

    def instance(self) -> Any:
        """Return the instance as the hub lists it, whatever its status."""
        found = self.hub.ask("GET", "/v1/services/orders?all=true")[1].get("instances")
        return found[0] if found else {}

    def await_status(self, status: str) -> None:
        eventually(lambda: self.instance().get("status") == status, LIMIT, what=status)

    def await_output(self, text: str) -> None:
        """If the program was late for the first check, the next output comes a minute later."""
        eventually(lambda: text in json.dumps(self.instance().get("checks")), 60 + LIMIT, what=text)

    def connect(self) -> socket.socket:
        """Return a connection to the published address, whose buffer holds little."""
        self.await_status("UP")
        found = socket.create_connection((self.instance()["address"], self.instance()["port"]))
        found.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
        found.settimeout(LIMIT)
        return found

    def call(self, path: str, service: str = "orders") -> bool:
        """Call it through both directions of its Envoy."""
        url = f"http://127.0.0.1:{self.outbound}{path}"
        with suppress(OSError):
            try:
                return get(urllib.request.Request(url, headers={"Host": service})) == "ok"
            except HTTPError as response:
                response.close()  # or its socket's warning fails a later test
        return False

    @property
    def companion(self) -> int:
        return children(self.process.pid)[0]

    @property
    def envoy(self) -> int:
        return children(self.companion)[0]


def children(pid: int) -> list[int]:
    return [int(each) for each in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def get(request: str | urllib.request.Request) -> str:
    with urllib.request.urlopen(request, timeout=LIMIT) as answer:
        return str(answer.read().decode())


def is_free(port: int) -> bool:
    with suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False


def lines(log: Path) -> list[Any]:
    return [json.loads(each) for each in log.read_bytes().split(b"\n")[:-1]]


Start = Callable[..., Sidecar]


@pytest.fixture
def start(peers: Peers, tmp_path: Path) -> Iterator[Start]:
    hub = peers.start("hub")
    with ExitStack() as stack:

        def begin(*flags: str, protocol: str = "http") -> Sidecar:
            found = Sidecar(hub, tmp_path, *flags, protocol=protocol)
            stack.callback(found.process.wait, LIMIT)
            stack.callback(found.process.terminate)
            return found

        yield begin


def read_until_the_program_ends(sidecar: Sidecar, caller: socket.socket) -> bytes:
    """Ask for the large answer, stop the sidecar, and read no more than the program needs."""
    caller.sendall(b"GET /big HTTP/1.1\r\nHost: orders\r\nConnection: close\r\n\r\n")
    pieces = [caller.recv(65_536)]
    sidecar.process.terminate()
    eventually(lambda: not sidecar.instance(), LIMIT)
    while len(children(sidecar.process.pid)) == 2:
        pieces.append(caller.recv(65_536))
        with suppress(subprocess.TimeoutExpired):
            sidecar.process.wait(0.002)
    return b"".join(pieces)


@pytest.mark.parametrize("protocol", ["http", pytest.param("tcp", marks=only_all)])
def test_an_answer_under_way_is_finished(start: Start, protocol: str) -> None:
    sidecar = start("--scheme", protocol, protocol=protocol)
    with sidecar.connect() as caller, sidecar.connect() as idle:
        if protocol == "tcp":
            idle.sendall(b"small\n")  # else this program would wait for it
        received = read_until_the_program_ends(sidecar, caller)
        throughout(lambda: sidecar.process.poll() is None, 0.5)
        with caller.makefile("rb") as rest:
            assert (received + rest.read()).count(0) == BIG
        assert sidecar.process.wait(10) == 0
    assert "aborted" not in sidecar.said.read_text()


@only_all
def test_a_caller_that_does_not_read_cannot_hold_the_sidecar(start: Start) -> None:
    sidecar = start("--drain-timeout", "1")
    with sidecar.connect() as caller:
        read_until_the_program_ends(sidecar, caller)
        assert sidecar.process.wait(10) == 0
    assert "still in flight after 1 s are aborted" in sidecar.said.read_text()


@only_all
@pytest.mark.parametrize("check", [("--check-http", "/"), ("--check-cmd", "true")], ids=str)
def test_an_instance_is_down_while_its_envoy_is_frozen(start: Start, check: list[str]) -> None:
    sidecar = start(*check)
    sidecar.await_status("UP")
    os.kill(sidecar.envoy, signal.SIGSTOP)
    sidecar.await_status("DOWN")
    sidecar.await_output("Envoy does not respond at 127.0.0.1:")
    os.kill(sidecar.envoy, signal.SIGCONT)
    sidecar.await_status("UP")


@only_all
def test_a_sidecar_with_a_frozen_envoy_still_stops(start: Start) -> None:
    sidecar = start()
    sidecar.await_status("UP")
    envoy = sidecar.envoy
    os.kill(envoy, signal.SIGSTOP)
    sidecar.process.terminate()
    assert sidecar.process.wait(20) == 0
    assert not Path(f"/proc/{envoy}").exists()


@only_all
def test_a_program_that_ends_by_itself_is_deregistered_without_a_warning(start: Start) -> None:
    sidecar = start()
    sidecar.await_status("UP")
    os.kill(children(sidecar.process.pid)[1], signal.SIGTERM)
    assert sidecar.process.wait(10) == 0
    eventually(lambda: not sidecar.instance(), LIMIT)
    assert "not all peers" not in sidecar.said.read_text()


@only_all
def test_a_killed_envoy_comes_back(start: Start) -> None:
    sidecar = start()
    sidecar.await_status("UP")
    os.kill(sidecar.envoy, signal.SIGKILL)
    eventually(lambda: "exited (signal 9), and is restarting" in sidecar.said.read_text(), LIMIT)
    eventually(lambda: sidecar.call("/"), LIMIT)


@only_all
def test_an_address_at_which_envoy_does_not_listen_is_never_up(start: Start) -> None:
    sidecar = start("--address", "127.0.0.2")
    sidecar.await_output("does not respond at 127.0.0.2:")
    assert sidecar.instance()["status"] == "STARTING"


@only_all
def test_a_program_without_http_needs_its_scheme(start: Start) -> None:
    sidecar = start(protocol="tcp")
    sidecar.await_output("give --scheme tcp")
    assert sidecar.instance()["status"] == "STARTING"


@needs("promtool")
def test_a_sidecar_shows_its_calls_and_ends_without_its_peer(start: Start, tmp_path: Path) -> None:
    """Three behaviours share one sidecar, since its start is what takes the time."""
    metrics, log = free_address(), tmp_path / "calls.log"
    sidecar = start("--metrics", metrics, "--access-log", log.name)
    eventually(lambda: sidecar.call('/a"b\\'), LIMIT)

    text = get(f"http://{metrics}/metrics")
    assert 'envoy_cluster_upstream_rq_total{envoy_cluster_name="orders"} 1\n' in text
    assert "\ngossamer_xds_rejected_total" in text
    assert "\ngossamer_envoy_up 1\n" in text
    command = ["promtool", "check", "metrics"]
    linted = subprocess.run(command, input=text, text=True, capture_output=True, check=False)
    assert linted.returncode in {0, 3}, linted.stderr  # 3 is for the style of Envoy's names
    for path in ("/config_dump", "/v1/services", "/v1/sd/prometheus"):
        with pytest.raises(HTTPError, match="404") as refused:
            get(f"http://{metrics}{path}")
        refused.value.close()

    eventually(lambda: sum(each["status"] == 200 for each in lines(log)) == 2, LIMIT)
    assert {each["path"] for each in lines(log)} == {'/a"b\\'}  # and none of a check
    log.rename(tmp_path / "calls.log.1")
    eventually(lambda: sidecar.call("/new") and log.exists() and len(lines(log)) > 1, LIMIT)
    assert {each["direction"] for each in lines(log)} == {"inbound", "outbound"}

    sidecar.hub.register("orders.v2", "a", address="127.0.0.1", port=sidecar.instance()["port"])
    eventually(lambda: sidecar.call("/", "orders.v2"), LIMIT)
    dotted = 'envoy_cluster_upstream_rq_total{envoy_cluster_name="orders.v2"} 1\n'
    assert dotted in get(f"http://{metrics}/metrics")

    companion, program = children(sidecar.process.pid)
    os.kill(companion, signal.SIGKILL)
    assert sidecar.process.wait(LIMIT) == 1
    assert not Path(f"/proc/{program}").exists()
    eventually(lambda: is_free(sidecar.outbound), LIMIT, what="the end of Envoy")


@only_all
@pytest.mark.parametrize("protocol", ["http", "tcp"])
@pytest.mark.parametrize("mode", [("--allow", "web"), ("--tls", "optional")], ids=str)
def test_with_tls_the_log_has_a_failed_handshake_and_no_check(
    start: Start, tmp_path: Path, protocol: str, mode: list[str]
) -> None:
    name, log = "orders.service.gossamer", tmp_path / "calls.log"
    files = issue(tmp_path / "tls", name, identity("authority"))
    sidecar = start(
        *files, *mode, "--scheme", protocol, "--access-log", log.name, protocol=protocol
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(tmp_path / "tls" / "ca")
    with (
        suppress(OSError),
        sidecar.connect() as plain,
        context.wrap_socket(plain, server_hostname=name) as stranger,
    ):
        stranger.recv(1)
    eventually(lambda: lines(log), LIMIT)
    throughout(lambda: len(lines(log)) == 1, 1)
    assert "PEER_DID_NOT_RETURN_A_CERTIFICATE" in lines(log)[0]["caller_tls_error"]


@only_all
def test_a_program_without_a_port_calls_others(start: Start) -> None:
    orders, outbound = start(), free_port()
    orders.await_status("UP")
    call = "import urllib.request as u; print(u.urlopen('http://orders/').status)"
    command = [*GOSSAMER, "sidecar", "job", "--port", "none", "--join", orders.hub.gossip]
    command += ["--bind", "127.0.0.1:0", "--outbound", f"127.0.0.1:{outbound}"]
    command += ["--envoy", str(ENVOY), "--", sys.executable, "-c", call]
    done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, check=False)
    assert (done.returncode, done.stdout) == (0, "200\n"), done.stderr
    assert "inbound port" not in done.stderr
