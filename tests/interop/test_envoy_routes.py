"""What the real Envoy answers for names without instances, and how it gets new routes."""

import json
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import grpc
import pytest
from real.needed import only_all
from real.ports import free_address
from real.processes import Peers, eventually, meanwhile
from vendors.eureka_programs import Program, ends
from vendors.xds_programs import ENVOY, bootstrap

LIMIT = 60.0
SERVED, DOWN, UNKNOWN = (200, None), (503, "service-down"), (503, "unknown-service")


class Answers(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def port() -> Iterator[int]:
    """Yield the port of a server that answers each POST."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield server.server_port
        server.shutdown()


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as found:
        yield found


class Envoy:
    """An Envoy with the printed bootstrap, but with any form of the protocol."""

    def __init__(self, directory: Path, stack: ExitStack, xds: str, form: str) -> None:
        self.at = free_address()
        document = json.loads(bootstrap("envoy", "--peer", xds, "--listen", self.at))
        document["dynamic_resources"]["ads_config"]["api_type"] = form
        file = directory / "envoy.json"
        file.write_text(json.dumps(document))
        quiet = ["-l", "warn", "--use-dynamic-base-id", "--concurrency", "1"]
        command = [str(ENVOY), "-c", str(file), *quiet]
        self.program = ends(stack, Program(directory, "envoy", command))

    def call(self, host: str) -> tuple[int, str | None] | None:
        """Return the status and the reason in the header; None if Envoy does not listen."""
        connection = HTTPConnection(self.at, timeout=LIMIT)
        try:
            # With this header, no fault leads a name of these tests to the machine's DNS.
            stop = {"x-gossamer-passed": "1"} if ".test" in host else {}
            connection.request("POST", "/", headers={"Host": host, **stop})
            answer = connection.getresponse()
            return answer.status, answer.getheader("x-gossamer-error")
        except ConnectionRefusedError:
            return None
        finally:
            connection.close()

    def awaits(self, host: str, answer: tuple[int, str | None]) -> None:
        eventually(lambda: self.call(host) == answer, LIMIT, what=f"{answer} from {host}")

    def message(self, host: str) -> str:
        """Return the message with which a call of gRPC fails."""
        options = [("grpc.default_authority", host), ("grpc.enable_http_proxy", 0)]
        with grpc.insecure_channel(self.at, options) as channel:
            with pytest.raises(grpc.RpcError) as failed:
                channel.unary_unary("/shop.Orders/Get")(b"", timeout=LIMIT)
            assert failed.value.code() is grpc.StatusCode.UNAVAILABLE
            return str(failed.value.details())


@pytest.mark.parametrize("form", ["DELTA_GRPC", pytest.param("GRPC", marks=only_all)])
def test_a_name_without_instances_gets_its_answer(
    peers: Peers, tmp_path: Path, stack: ExitStack, port: int, form: str
) -> None:
    """Also from an Envoy that starts after the last instance has gone."""
    xds = free_address()
    peer = peers.start("peer", "--xds", xds)
    register = partial(peer.register, address="127.0.0.1", port=port, ttl=600)
    for service in ("gone", "gone.test", "orders"):
        register(service, "a")
    register("ill", "a", status="DOWN")
    for service in ("gone", "gone.test"):
        peer.ask("DELETE", f"/v1/services/{service}/instances/a")
    envoy = Envoy(tmp_path, stack, xds, form)
    eventually(lambda: envoy.call("orders"), LIMIT)
    wanted = {
        **dict.fromkeys(["orders", "ORDERS:80", f"localhost:{port}", f"127.0.0.1:{port}"], SERVED),
        **dict.fromkeys(["gone", "gone.test", "Gone.test:8080", "ill"], DOWN),
        **dict.fromkeys(["ordres", "ordres:8080", "localhost2"], UNKNOWN),
    }
    assert {host: envoy.call(host) for host in wanted} == wanted
    assert envoy.message("ordres").startswith("unknown service")
    assert envoy.message("gone") == envoy.message("ill")
    assert "no instance that is UP" in envoy.message("ill")
    register("ordres", "a")
    register("gone.test", "a")
    peer.ask("DELETE", "/v1/services/orders/instances/a")
    for host, answer in (("ordres", SERVED), ("gone.test", SERVED), ("orders", DOWN)):
        envoy.awaits(host, answer)
    assert not peer.info()["counters"]["xds_rejected"]


def test_hosts_come_after_a_restart_of_the_peer(
    peers: Peers, tmp_path: Path, stack: ExitStack, port: int
) -> None:
    """Envoy starts at once without services, and calls go on while the peer is away."""
    xds = free_address()
    start = partial(peers.start, "peer", "--xds", xds)
    known = {"address": "127.0.0.1", "port": port, "ttl": 600}
    peer = start()
    envoy = Envoy(tmp_path, stack, xds, "DELTA_GRPC")
    envoy.awaits("orders", UNKNOWN)
    for service in ("orders", "gone.test"):
        peer.register(service, "a", **known)
    envoy.awaits("orders", SERVED)
    peer.ask("DELETE", "/v1/services/gone.test/instances/a")
    envoy.awaits("gone.test", DOWN)
    peer.kill()
    with meanwhile({"orders answers": lambda: envoy.call("orders") == SERVED}):
        peer = start()
        peer.register("bills", "a", **known)
        envoy.awaits("bills", SERVED)
    assert envoy.call("gone.test") == DOWN
    assert "timed out" not in envoy.program.log.read_text()
    assert not peer.info()["counters"]["xds_rejected"]
