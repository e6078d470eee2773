"""Each kind of HTTP passes two Envoys, and a request is carried out once.

One peer and one calling Envoy serve all tests. Each program is registered twice: as `bare-NAME`
with its own port, and as `NAME` with the inbound port of an Envoy.
"""

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import grpc
import httpx
import pytest
from real.needed import only_all
from real.ports import free_port
from real.processes import Peers, eventually
from real.silent_hosts import Server, can_vanish
from vendors.eureka_programs import CLIENTS, Program, ends
from vendors.xds_programs import ENVOY, bootstrap
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request, TextMessage

from gossamer.cli.envoy.inbound import inbound_section
from gossamer.peers.fronts.xds._clusters import has_max_rto

LIMIT = 60.0
MARK = "x-gossamer-silent"
HOME = "127.0.0.1"


class Site:
    """The peer, the calling Envoy, and the programs, which start when a test needs them."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder, self._stack = folder, stack
        self.xds, self.outbound = f"{HOME}:{free_port()}", free_port()
        self.peer = Peers(folder, stack).start("peer", "--xds", self.xds)
        self.ports: dict[str, int] = {}
        flags = "--peer", self.xds, "--listen", f"{HOME}:{self.outbound}"
        self._envoy(self.outbound, bootstrap("envoy", *flags))

    def _start(self, port: int, *command: str) -> None:
        program = ends(self._stack, Program(self.folder, str(port), command))

        def listens() -> bool:
            assert program.process.poll() is None, program.log.read_text()
            with suppress(OSError), socket.create_connection((HOME, port)):
                return True
            return False

        eventually(listens, LIMIT)

    def _envoy(self, port: int, document: str) -> None:
        quiet = "-l", "error", "--use-dynamic-base-id", "--concurrency", "1"
        self._start(port, str(ENVOY), "--config-yaml", document, *quiet)

    def inbound(self, port: int, scheme: str | None = None, *, old: bool = False) -> int:
        """Start an Envoy in front of a port; an old one leaves the mark in answers."""
        at = free_port()
        text = json.dumps({"static_resources": inbound_section((HOME, at), port, scheme)._asdict()})
        if old:
            assert f'["{MARK}"]' in text
            text = text.replace(f'["{MARK}"]', "[]")
        self._envoy(at, text)
        return at

    def add(self, service: str, *ports: int, **fields: Any) -> None:
        """Register instances, and wait until the calling Envoy has them."""
        for port in ports:
            self.peer.register(service, str(port), address=HOME, port=port, ttl=600, **fields)
        self.ports[service] = ports[0]
        kind = {"content-type": "application/grpc"} if service.endswith("grpc") else {}

        def arrives() -> bool:
            answer = self.call(service, headers=kind, http2=bool(kind))
            return "x-envoy-upstream-service-time" in answer.headers

        eventually(arrives, LIMIT)

    def need(self, service: str) -> str:
        """Start the program of a service, which is named by its scheme."""
        scheme = service.removeprefix("bare-")
        if f"bare-{scheme}" not in self.ports:
            port, pem = free_port(), str(self.folder / "own.pem")
            if scheme == "https":
                make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
                files = "-subj", "/CN=any", "-keyout", pem, "-out", pem
                subprocess.run([*make.split(), *files], check=True, capture_output=True)
            self._start(port, sys.executable, str(CLIENTS / "any_http.py"), str(port), scheme, pem)
            self.add(f"bare-{scheme}", port, scheme=scheme if scheme == "https" else None)
        if service not in self.ports:
            said = None if scheme == "grpc" else scheme
            self.add(service, self.inbound(self.ports[f"bare-{scheme}"], said))
        return service

    def call(
        self, service: str, path: str = "/", *, headers: Any = (), http2: bool = False
    ) -> httpx.Response:
        """Send a POST through the calling Envoy."""
        with httpx.Client(http1=not http2, http2=http2, trust_env=False, verify=False) as client:
            url = f"http://{HOME}:{self.outbound}{path}"
            return client.post(url, headers={"host": service, **dict(headers)}, timeout=LIMIT)

    def connect(self, port: int | None = None) -> socket.socket:
        """Connect to the calling Envoy, or to another port."""
        return socket.create_connection((HOME, port or self.outbound), LIMIT)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("site"), stack)


both_ways = pytest.mark.parametrize("service", ["http", "bare-http"])


@pytest.mark.parametrize("service", ["http", "bare-http", "https", "bare-https"])
@pytest.mark.parametrize("http2", [False, True])
def test_a_program_with_only_http1_answers_all(site: Site, service: str, http2: bool) -> None:
    assert site.call(site.need(service), http2=http2).json()["http"] == "1.1"


@only_all
@pytest.mark.parametrize("http2", [False, True])
def test_a_program_with_h2c_gets_http2(site: Site, http2: bool) -> None:
    assert site.call(site.need("h2c"), http2=http2).json()["http"] == "2"


@pytest.mark.parametrize(
    ("straight", "request_head"),
    [
        (False, b"GET / HTTP/1.0\r\nHost: http"),
        (False, b"GET http://http/ HTTP/1.0"),
        (True, b"GET / HTTP/1.0"),
        (False, b"GET / HTTP/1.1\r\nHost: http\r\nConnection: Upgrade\r\nUpgrade: TLS/1.2"),
        (True, b"GET / HTTP/1.1\r\nHost: http\r\nConnection: Upgrade\r\nUpgrade: TLS/1.2"),
    ],
)
def test_old_forms_pass(site: Site, straight: bool, request_head: bytes) -> None:
    site.need("http")
    with site.connect(site.ports["http"] if straight else None) as connection:
        connection.sendall(request_head + b"\r\n\r\n")
        assert connection.recv(12).endswith(b" 200")


@pytest.mark.parametrize("service", ["http", "bare-http", "https"])
def test_a_websocket_passes(site: Site, service: str) -> None:
    client = WSConnection(ConnectionType.CLIENT)
    with site.connect() as connection:

        def exchange(event: Any) -> Any:
            connection.sendall(client.send(event))
            client.receive_data(connection.recv(4096))
            return next(client.events())

        assert isinstance(exchange(Request(site.need(service), "/")), AcceptConnection)
        assert exchange(TextMessage("hello")).data == "hello"


@pytest.mark.parametrize("service", ["grpc", "bare-grpc", "outside"])
def test_a_grpc_stream_passes_in_both_directions(site: Site, service: str) -> None:
    outside = f"{HOME}:{site.ports[site.need('bare-grpc')]}"
    options = [("grpc.default_authority", outside if service == "outside" else site.need(service))]
    with grpc.insecure_channel(f"{HOME}:{site.outbound}", options) as channel:
        requests: SimpleQueue[bytes | None] = SimpleQueue()
        answers = channel.stream_stream("/test/Echo")(iter(requests.get, None), timeout=LIMIT)
        for each in (b"one", b"two" * 100_000):
            requests.put(each)
            assert next(answers) == each
        requests.put(None)
        assert answers.code() == grpc.StatusCode.OK


def test_grpc_with_xds_calls_an_inbound_port(site: Site) -> None:
    code = (
        f"import grpc; channel = grpc.insecure_channel('xds:///{site.need('grpc')}');"
        "assert list(channel.stream_stream('/test/Echo')(iter([b'a', b'b']))) == [b'a', b'b']"
    )
    variables = {"GRPC_XDS_BOOTSTRAP_CONFIG": bootstrap("grpc", "--peer", site.xds)}
    subprocess.run([sys.executable, "-c", code], env=os.environ | variables, check=True)


@both_ways
@pytest.mark.parametrize("http2", [False, True])
def test_large_and_many_headers_pass(site: Site, service: str, http2: bool) -> None:
    headers = {f"give-{number}": "x" * 100 for number in range(300)} | {"large": "x" * 60_000}
    answer = site.call(site.need(service), headers=headers, http2=http2)
    assert answer.json()["headers"].items() >= headers.items()
    assert answer.headers["299"] == "x" * 100


@pytest.mark.parametrize("old", [False, True])
def test_a_mark_that_a_program_passes_on_repeats_nothing(site: Site, old: bool) -> None:
    service = f"pay-{old}".lower()
    site.add(service, site.inbound(site.ports[site.need("bare-http")], old=old))
    headers = {f"give-{MARK}": "unreached", "status": "503"}
    answer = site.call(service, f"/{service}", headers=headers)
    assert answer.json()["calls"] == 1
    assert MARK not in answer.headers


def test_a_sidecar_removes_the_mark_for_old_callers(site: Site) -> None:
    url = f"http://{HOME}:{site.ports[site.need('http')]}/"
    answer = httpx.post(url, headers={f"give-{MARK}": "unreached"}, trust_env=False)
    assert answer.status_code == 200
    assert MARK not in answer.headers


def test_a_post_that_never_arrived_goes_to_another_instance(site: Site) -> None:
    site.add("half", site.inbound(free_port()), site.ports[site.need("http")])
    assert [site.call("half", "/half").json()["calls"] for _ in range(4)] == [1, 2, 3, 4]


@both_ways
@pytest.mark.parametrize("http2", [False, True])
def test_callers_cannot_switch_on_retries(site: Site, service: str, http2: bool) -> None:
    headers = {
        "status": "500",
        "x-forwarded-for": "10.0.0.1",
        "x-envoy-internal": "true",
        "x-envoy-retry-on": "5xx",
        "x-envoy-max-retries": "5",
        "x-envoy-retriable-header-names": "date",
    }
    answer = site.call(site.need(service), f"/{service}/{http2}", headers=headers, http2=http2)
    assert answer.json()["calls"] == 1


@pytest.mark.parametrize(
    ("sent", "wanted"),
    [
        ("accept", ["127.0.0.7", "127.0.0.7", None, None]),
        ("x-forwarded-for", ["10.9.9.9,127.0.0.7", None, None, "10.9.9.9"]),
        ("x-real-ip", ["127.0.0.7", "10.9.9.9", None, None]),
        ("forwarded", ["127.0.0.7", None, "10.9.9.9", None]),
    ],
)
def test_the_program_gets_its_caller_after_what_a_gateway_says(
    site: Site, sent: str, wanted: list[str | None]
) -> None:
    names = "x-forwarded-for", "x-real-ip", "forwarded", "x-original-forwarded-for"
    with httpx.Client(transport=httpx.HTTPTransport(local_address="127.0.0.7")) as client:
        url = f"http://{HOME}:{site.ports[site.need('http')]}/"
        got = client.get(url, headers={sent: "10.9.9.9"}).json()["headers"]
    assert [got.get(each) for each in names] == wanted


@only_all
def test_a_call_passes_beside_many_open_streams(site: Site) -> None:
    site.need("http")
    with ExitStack() as stack:
        for _ in range(1100):
            connection = stack.enter_context(site.connect())
            connection.sendall(b"GET /silent HTTP/1.1\r\nHost: http\r\n\r\n")
            assert connection.recv(12).endswith(b" 200")
        assert site.call("http").status_code == 200


@only_all
@both_ways
def test_no_post_meets_the_end_of_an_idle_connection(site: Site, service: str) -> None:
    site.need(service)
    for step in range(12):
        time.sleep(0.99 + step / 1000)  # the program's own time-out is the subject
        assert site.call(service).status_code == 200


def test_an_envoy_that_asks_by_rest_gets_the_transports(site: Site) -> None:
    node = {"user_agent_name": "envoy", "metadata": {"features": [7, "http2"]}}
    asked = {"node": node, "resource_names": [site.need("bare-https")]}
    text = json.dumps(site.peer.ask("POST", "/v3/discovery:clusters", asked))
    assert "transportSocketMatches" in text
    assert "useDownstreamProtocolConfig" in text


@pytest.mark.skipif(not has_max_rto(), reason="needs Linux 6.15")
def test_an_upload_waits_for_a_slow_reader(site: Site) -> None:
    with ThreadPoolExecutor() as threads, closing(Server("read")) as server:
        site.add("slow", server.port)
        server.holds = "upload"
        post = partial(httpx.post, headers={"host": "slow"}, timeout=LIMIT, trust_env=False)
        upload = threads.submit(post, f"http://{HOME}:{site.outbound}", content=bytes(12_000_000))
        server.wait_until_held()
        wait([upload], 40)
        server.resume.set()
        assert upload.result().text == "read"


@pytest.mark.skipif(not can_vanish(), reason="needs the right to filter TCP sockets")
def test_a_request_on_an_idle_connection_to_a_dead_host_ends(site: Site) -> None:
    with closing(Server("dead")) as server:
        site.add("dead", server.port)
        server.vanish()
        began = time.monotonic()
        assert site.call("dead").status_code == 503
        assert time.monotonic() - began < 25
