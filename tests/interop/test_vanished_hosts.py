"""Netflix's and Nacos' Java clients, when three of six hosts are cut off, and when they vanish."""

import threading
import time
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

import pytest
from real.lab import open_network_lab
from real.processes import eventually
from vendors import nacos_programs
from vendors.eureka_programs import QUICK, START_LIMIT, Programs, ends

pytestmark = [pytest.mark.namespaces, pytest.mark.outside_ci]

_PORT = 8080
# In seconds: a fetch and Spring's cache take 3 s; the rest is for a busy machine.
_NEXT_FETCH = 15


class SaysAddress(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.server_address[0].encode())

    def log_message(self, *_):
        pass


def serve(lab, host, address, port):
    server = host.call(partial(ThreadingHTTPServer, (address, port), SaysAddress))
    lab.stack.enter_context(server)
    threading.Thread(target=server.serve_forever).start()
    lab.stack.callback(server.shutdown)


def serve_orders(lab, peer, ttl):
    host = peer.host
    serve(lab, host, host.address, _PORT)
    body = {"address": host.address, "port": _PORT, "ttl": ttl}
    assert peer.ask("POST", "/v1/services/orders/instances", body)[0] == 201


def call_orders(spring, count):
    """Return the hosts that served the calls; None as soon as one fails."""
    hosts = set()
    for _ in range(count):
        try:
            with urlopen(f"http://127.0.0.1:{spring.port}/call/orders", timeout=1) as response:
                hosts.add(response.read().decode())
        except OSError:
            return None
    return hosts


def test_calls_leave_silent_hosts_and_return_after_a_partition(tmp_path, record_property):
    with open_network_lab(tmp_path) as lab:
        peers = lab.mesh(6, "--nacos", "127.0.0.1:8848")
        hosts = [peer.host for peer in peers]
        for number, peer in enumerate(peers[1:]):
            serve_orders(lab, peer, ttl=3600 if number % 2 else None)
        caller = hosts[0]
        programs = Programs(tmp_path, lab.stack)
        spring = caller.call(
            partial(programs.service, "shop", ["http://127.0.0.1:8761/eureka"], QUICK)
        )
        start_nacos = partial(nacos_programs.spring_service, tmp_path, "mall", ["127.0.0.1:8848"])
        clients = {"Nacos": ends(lab.stack, caller.call(start_nacos)), "Eureka": spring}

        def is_served_by(client, serving, calls=10):
            addresses = {host.address for host in serving}
            return caller.call(partial(call_orders, client, calls)) == addresses

        def await_calls(phase, serving, limit):
            began = time.monotonic()
            for name, client in clients.items():
                eventually(partial(is_served_by, client, serving), limit)
                record_property(f"{phase}, {name}", round(time.monotonic() - began, 1))

        await_calls("start", hosts[1:], 2 * START_LIMIT)
        lab.cut(hosts[:3], hosts[3:])
        eventually(lambda: len(peers[0].members("dead")) == 3, 90)
        await_calls("cut off", hosts[1:3], _NEXT_FETCH)

        lab.heal()
        eventually(lambda: len(peers[0].members("alive")) == 6, 90)
        await_calls("healed", hosts[1:], 2 * _NEXT_FETCH)

        lab.cut(hosts[:3], hosts[3:])
        for peer in peers[3:]:
            peer.kill()
        eventually(lambda: len(peers[0].members("dead")) == 3, 90)
        await_calls("vanished", hosts[1:3], _NEXT_FETCH)
        for client in clients.values():
            assert is_served_by(client, hosts[1:3], calls=100)
        assert len(peers[0].ask("GET", "/v1/services/orders")[1]["instances"]) == 5
