"""A change in DNS while nginx waits for an instance neither loses a request nor repeats a POST."""

import socket
import threading
from base64 import b64encode
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psutil
import pytest
from real.needed import only_all
from real.processes import eventually
from vendors.gateway_programs import LIMIT, Site

HEADERS = {"Host": "shop.test:81", "Authorization": f"Basic {b64encode(b'shop:secret').decode()}"}
TARGET = "a%2Fb?c=%20"
# Too large for nginx's buffer, so a retry reads it from a file.
BODY = b"0123456789" * 10_000


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("X-Port", self.server.server_port)
        self.end_headers()

    def do_PUT(self):
        service = self.server.service
        body = self.rfile.read(int(self.headers["Content-Length"]))
        service.received.append((self.command, self.path, self.headers["Host"], body))
        match next(service.changes, None):
            case "add":
                service.add_instance()
            case "remove":
                service.remove_instance(self.server)
            case None:
                self.send_response(201)
                self.end_headers()

    def do_POST(self):
        self.do_PUT()


class Service:
    """Instances behind nginx. An attempt that makes one of the `changes` gets no response."""

    def __init__(self, name, site, stack):
        self._name, self._site, self._stack = name, site, stack
        self.path = f"/{name}/{TARGET}"
        self.instances, self.received, self.changes = [], [], iter(())

    def add_instance(self):
        """Return once nginx uses the new instance."""
        server = self._stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        server.service, port = self, server.server_port
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        self._stack.callback(server.shutdown)
        self.instances.append(server)
        self._site.peers[0].register(self._name, str(port), address="127.0.0.1", port=port)
        eventually(lambda: self._responding_port() == str(port), LIMIT, pause=0.1)

    def remove_instance(self, server):
        """Return once a whole round of requests has skipped the instance."""
        port = str(server.server_port)
        self._site.peers[0].ask("DELETE", f"/v1/services/{self._name}/instances/{port}")
        probes = range(2 * len(self.instances))
        eventually(lambda: all(self._responding_port() != port for _ in probes), LIMIT, pause=0.3)

    def silence(self, server):
        """With a full backlog, the kernel ignores connections, as a host without power does."""
        server.shutdown()
        server.socket.listen(0)
        self._stack.enter_context(socket.create_connection(server.server_address, LIMIT))

    def has_pending_connection(self):
        addresses = {server.server_address for server in self.instances}
        return any(
            connection.status == psutil.CONN_SYN_SENT and connection.raddr in addresses
            for connection in psutil.net_connections("tcp4")
        )

    def send(self, method, body=None, timeout=LIMIT):
        connection = HTTPConnection("127.0.0.1", self._site.port, timeout)
        connection.request(method, self.path, body, HEADERS)
        return closing(connection)

    def _responding_port(self):
        with suppress(OSError), self.send("GET", timeout=0.5) as connection:
            return connection.getresponse().headers["X-Port"]
        return None


@pytest.fixture(
    params=[
        ("nginx-resolve", "orders"),
        pytest.param(("nginx-edge", "orders"), marks=only_all),
        pytest.param(("nginx-edge", "payments"), marks=only_all),
    ],
    ids="-".join,
)
def service(request, peers, tmp_path):
    kind, name = request.param
    peer = peers.start("peer", "--dns", "127.0.0.1:0")
    with ExitStack() as stack:
        site = Site(tmp_path, [peer, peer], stack)
        proxy_pass = f"proxy_pass http://{name};"
        site.edits = {
            # The test decides when an attempt ends.
            "proxy_connect_timeout 1s": "proxy_connect_timeout 60s",
            proxy_pass: f"{proxy_pass} add_header X-Edited yes;",
        }
        site.open_gateway(kind)
        service = Service(name, site, stack)
        service.add_instance()
        service.add_instance()
        yield service


@pytest.mark.parametrize(
    ("method", "changes", "status", "attempts"),
    [
        ("POST", "add", 502, 1),
        ("PUT", "remove", 201, 2),
        pytest.param("POST", "remove", 502, 1, marks=only_all),
        pytest.param("PUT", "add", 201, 2, marks=only_all),
        pytest.param("PUT", "add remove", 201, 3, marks=only_all),
        pytest.param("PUT", "add add add", 502, 3, marks=only_all),
    ],
)
def test_instances_crash_after_a_change(service, method, changes, status, attempts):
    service.changes = iter(changes.split())
    with service.send(method, BODY) as connection:
        assert connection.getresponse().status == status
    assert service.received == [(method, service.path, HEADERS["Host"], BODY)] * attempts


def test_a_post_that_waits_for_a_silent_host_reaches_another(service):
    silent = list(service.instances)
    for server in silent:
        service.silence(server)
    with service.send("POST", BODY) as connection:
        eventually(service.has_pending_connection, LIMIT)
        service.add_instance()
        for server in silent:
            server.server_close()
        response = connection.getresponse()
        assert response.status == 201
        assert response.headers["X-Edited"] == "yes", "a retry keeps the user's settings"
    assert service.received == [("POST", service.path, HEADERS["Host"], BODY)]


def test_a_service_without_instances_gets_502(service):
    """A loop of retries would end with 500."""
    for server in service.instances:
        service.remove_instance(server)
    with service.send("GET") as connection:
        assert connection.getresponse().status == 502
