"""One ordinary application behind all gateways of `deploy/` at once, and clients for them."""

import signal
import socket
import sys
from contextlib import ExitStack, contextmanager, suppress
from ipaddress import ip_network

import httpx
from real.ports import free_address, free_port
from real.processes import Peers, eventually

from vendors.eureka_programs import CLIENTS, Program, ends
from vendors.gateway_programs import DEPLOY, LIMIT, ROUTE_TAGS, Site

_FIRST, _SECOND = "127.0.0.11", "127.0.0.12"
_INSTANCES = {_FIRST: "orders", _SECOND: "orders", "127.0.0.21": "payments"}
# The partner `mall` has the password of `shop`.
_SECOND_PARTNER = {
    "userlist partners\n": "userlist partners\n    user mall insecure-password secret\n",
    "shop:$apr1": (DEPLOY / "nginx/partners").read_text().replace("shop", "mall") + "shop:$apr1",
}
_client_addresses = ip_network("127.1.0.0/16").hosts()


class Client(httpx.Client):
    """The partner `shop` at a gateway. Each client has its own address and rate limit."""

    def __init__(self, port, kind=None):
        self.host = "orders" if kind == "envoy" else "127.0.0.1"
        self.address = str(next(_client_addresses))
        # Without TLS, loading the trusted certificates would only cost time.
        transport = httpx.HTTPTransport(local_address=self.address, verify=False)
        url = f"http://127.0.0.1:{port}"
        super().__init__(base_url=url, auth=("shop", "secret"), transport=transport, timeout=15)
        if kind == "envoy":
            self.headers["Host"] = self.host


class Shop:
    """The application, the two peers that gateways use, and a third that owns the instances."""

    def __init__(self, directory, stack):
        self._directory, self._stack = directory, stack
        self._port = free_port()
        self._spare_ports = [free_port() for _ in range(5)]
        self.instances = [f"{host}:{self._port}" for host in (_FIRST, _SECOND)]
        """Those of `orders`, as HOST:PORT."""
        addresses = [f"{host}:{self._port}" for host in _INSTANCES]
        addresses += [f"{_FIRST}:{port}" for port in self._spare_ports]
        self._command = [sys.executable, str(CLIENTS / "web_shop.py"), *addresses]
        self._application = ends(stack, Program(directory, "shop", self._command))
        self.log = directory / "gateway.log"
        """The output of all gateways."""
        self._starter = Peers(directory, stack)
        self._owner = self._starter.start("owner")
        for address, service in _INSTANCES.items():
            self._register(service, address, address, self._port)
        self._addresses = [[free_address() for _ in range(5)] for _ in range(2)]
        self._peers = [self._start_peer(number) for number in range(2)]
        self._gateway_ports = {}
        self._await_application()

    def client(self, kind, edits=()):
        """Return a new client of a gateway that serves; `edits` has pairs of old and new text."""
        if (kind, edits) not in self._gateway_ports:
            site = Site(self._directory, self._peers, self._stack)
            site.instance_port, site.edits = self._port, _SECOND_PARTNER | dict(edits)
            site.open_gateway(kind)
            self._gateway_ports[kind, edits] = site.port
        port = self._gateway_ports[kind, edits]
        urls = [f"http://127.0.0.1:{port}/{service}/1" for service in ("orders", "payments")]
        eventually(
            lambda: all(_responds(url, kind) for url in urls), LIMIT, what=f"a response of {kind}"
        )
        return Client(port, kind)

    @contextmanager
    def application_killed(self):
        """Kill the process of all instances, which stay registered."""
        self._application.kill()
        try:
            yield
        finally:
            self._application = ends(self._stack, Program(self._directory, "shop", self._command))
            self._await_application()

    @contextmanager
    def hosts_silent(self):
        """With a full backlog, the kernel ignores connections, as a host without power does."""
        with self.application_killed(), ExitStack() as stack:
            for host in _INSTANCES:
                stack.enter_context(socket.create_server((host, self._port), backlog=0))
                filler = stack.enter_context(socket.socket())
                filler.setblocking(False)  # a gateway's check may have taken the only place
                filler.connect_ex((host, self._port))
            yield

    @contextmanager
    def one_marked(self):
        """Mark the first instance as failing; yield those that should get calls."""
        path = f"/v1/services/orders/instances/{_FIRST}/failing"
        assert self._owner.ask("PUT", path, {"expires": 3600})[0] == 200
        try:
            yield self.instances[1:]
        finally:
            self._owner.ask("DELETE", path)

    @contextmanager
    def six_on_one_host(self):
        """Add five instances to the first host; yield those that should get calls."""
        for port in self._spare_ports:
            self._register("orders", str(port), _FIRST, port)
        try:
            yield self.instances + [f"{_FIRST}:{port}" for port in self._spare_ports]
        finally:
            for port in self._spare_ports:
                self._owner.ask("DELETE", f"/v1/services/orders/instances/{port}")

    @contextmanager
    def peers_killed(self, numbers):
        for number in numbers:
            self._peers[number].kill()
        try:
            yield
        finally:
            for number in numbers:
                self._peers[number] = self._start_peer(number)

    @contextmanager
    def peers_frozen(self, numbers):
        for number in numbers:
            self._peers[number].signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for number in numbers:
                self._peers[number].signal(signal.SIGCONT)

    def _await_application(self):
        eventually(lambda: _responds(f"http://{_FIRST}:{self._port}/echo"), LIMIT)

    def _register(self, service, id, address, port):
        tags = ROUTE_TAGS if service == "orders" else []
        self._owner.register(service, id, address=address, port=port, tags=tags, ttl=3600)

    def _start_peer(self, number):
        gossip, http, dns, consul, xds = self._addresses[number]
        flags = "--join", self._owner.gossip, "--dns", dns, "--consul", consul, "--xds", xds
        peer = self._starter.start(f"peer-{number}", *flags, bind=gossip, http=http)
        eventually(lambda: peer.lookup("orders") | peer.lookup("payments") == {*_INSTANCES}, LIMIT)
        return peer


def _responds(url, kind=None):
    with Client(httpx.URL(url).port, kind) as client, suppress(httpx.TransportError):
        return client.get(url).is_success
    return False
