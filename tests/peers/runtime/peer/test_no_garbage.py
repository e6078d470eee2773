"""What has ended in a peer is freed at once, since `gossamer run` hardly ever collects cycles.

When you add something that lives for minutes, add a function that begins and ends it to `KINDS`.
"""

import gc
import json
import signal
import socket
import sys
from collections import Counter
from functools import partial
from itertools import count
from pathlib import Path

import pytest
import trio
from real.ports import free_address, free_port
from real.processes import eventually, peers_in
from vendors.consul_programs import ask

from gossamer import PeerConfig, open_peer
from gossamer.peers.inputs.routes import instance_topic
from gossamer.peers.runtime.peer import mark_stalled_programs

pytestmark = [pytest.mark.processes, pytest.mark.sockets]

LIMIT = 60


class FromThread:
    def __init__(self, peer):
        self._peer = peer
        self.address, self.http_address = peer.address, peer.http_address

    def __getattr__(self, name):
        method = getattr(self._peer, name)
        return lambda *args, **fields: trio.from_thread.run_sync(partial(method, *args, **fields))


class Site:
    """A central peer with real sockets, as another thread uses it."""

    def __init__(self, peer, neighbors):
        self.peer, self.neighbors = FromThread(peer), neighbors
        self.consul, self.log = peer.config.fronts["consul"][0], Path(peer.config.gateway_log)
        self.names = (f"n{number}" for number in count())

    def register(self, port, **fields):
        return self.peer.register("web", id=next(self.names), port=port, **fields)

    def wait_for(self, instance, condition):
        eventually(lambda: condition(self.peer.find("web", instance.id)), LIMIT)

    def shows_member(self, name, status):
        return any((each.name, each.status) == (name, status) for each in self.peer.members())

    def deregister_all(self):
        for instance in self.peer.lookup("web", all=True):
            self.peer.deregister("web", instance.id)

    def open_stream(self, method, path, body, marker):
        stream = socket.create_connection(self.peer.http_address, LIMIT)
        head = "Host: localhost\r\nContent-Type: application/json\r\nContent-Length"
        stream.sendall(f"{method} {path} HTTP/1.1\r\n{head}: {len(body)}\r\n\r\n{body}".encode())
        received = b""
        while marker not in received:
            received += (data := stream.recv(65_536))
            assert data
        return stream


def checks(site):
    """Of each kind, one that passes; and each way to fail."""
    port, closed = site.peer.http_address[1], free_port()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        no_response = "{}:{}".format(*silent.getsockname())
        definitions = [
            {"http": f"http://{site.consul}/v1/status/leader", "redirects": "any"},
            {"http": "/missing"},
            {"http": f"http://127.0.0.1:{closed}/"},
            {"http": f"http://localhost:{closed}/"},
            {"http": f"http://{no_response}/", "timeout": "0.1s"},
            {"http": f"https://{no_response}/", "timeout": "0.1s", "verify": False},
            {"tcp": no_response, "tls": True, "timeout": "0.1s", "verify": False},
            {"tcp": True},
            {"tcp": closed},
            {"udp": closed, "timeout": "0.1s"},
            {"h2ping": closed},
            {"script": "exit 2"},
            {"alias": "missing"},
            {"ttl": "1s"},
        ]
        for instance in [site.register(port, checks=[each]) for each in definitions]:
            site.wait_for(instance, lambda shown: site.peer.check_runs("web", shown.id)[0].ago)
        site.deregister_all()
    site.register(closed, checks=[{"tcp": True, "fall": 1, "deregister_after": "1s"}])
    eventually(lambda: not site.peer.lookup("web", all=True), LIMIT)


def consul_clients(site):
    service = {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}}
    for path, body in [
        ("service/register", json.dumps(service)),
        ("check/pass/service:web", None),
        ("service/deregister/web", None),
    ]:
        assert ask(site.consul, "PUT", f"/v1/agent/{path}", body).status == 200
        for watched in ("health/service/web", "health/state/any"):
            index = ask(site.consul, "GET", f"/v1/{watched}").headers["X-Consul-Index"]
            assert ask(site.consul, "GET", f"/v1/{watched}?index={index}&wait=50ms").status == 200


def watches(site):
    with site.open_stream("GET", "/v1/watch", "", b"\r\n\r\n"):
        site.register(80)
    site.deregister_all()


def killed_programs(site):
    instance = site.register(free_port(), ttl=120)
    topic = instance_topic("web", instance.id, instance.address, instance.port)
    site.open_stream("POST", "/v1/follow", json.dumps({"add": [topic]}), b'"synced"').close()
    site.wait_for(instance, lambda shown: shown.failing)
    site.deregister_all()


def accept_queues(site):
    if sys.platform != "linux":
        pytest.skip("only Linux shows accept queues")
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        instance = site.register(frozen.getsockname()[1])
        with socket.create_connection(frozen.getsockname()):
            site.wait_for(instance, lambda shown: shown.failing)
    site.deregister_all()


def gateway_logs(site):
    broken, healthy = site.register(8001), site.register(8002)

    def is_marked(shown):
        with site.log.open("a") as log:
            for client in range(4):
                for instance, status in ((broken, 500), (healthy, 200)):
                    line = {"ServiceAddr": instance.netloc, "OriginStatus": status}
                    line |= {"ClientHost": f"192.0.2.{client}", "RequestMethod": "GET"}
                    print(json.dumps({**line, "RequestPath": "/orders"}), file=log)
        return shown.failing

    site.wait_for(broken, is_marked)
    site.log.replace(site.log.with_suffix(".old"))
    site.log.touch()
    site.deregister_all()


def neighbors(site):
    """Each has a lifeline with pulses; one leaves, and one is killed."""
    for number, status in ((signal.SIGTERM, "left"), (signal.SIGKILL, "dead")):
        name = next(site.names)
        neighbor = site.neighbors.start(name, "--join", "{}:{}".format(*site.peer.address))
        neighbor.register("web", name, port=80)
        eventually(lambda: site.peer.lookup("web"), LIMIT)
        neighbor.signal(number)
        neighbor.wait()
        eventually(partial(site.shows_member, name, status), LIMIT)
        site.peer.forget(name)
        eventually(lambda: not site.peer.lookup("web", all=True), LIMIT)


KINDS = checks, consul_clients, watches, killed_programs, accept_queues, gateway_logs, neighbors


def garbage_of(begin_and_end, site):
    """Return how many objects of each type only the collector would free."""
    begin_and_end(site)  # the first one imports modules, which leaves some
    gc.collect()
    gc.disable()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        begin_and_end(site)
        watches(site)  # meanwhile the cancelled tasks end
        gc.collect()
        return Counter(getattr(each, "__qualname__", type(each).__name__) for each in gc.garbage)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()


@pytest.mark.parametrize("begin_and_end", KINDS)
async def test_what_has_ended_leaves_no_garbage(begin_and_end, tmp_path):
    config = PeerConfig(
        bind=free_address(),
        http=free_address(),
        consul=free_address(),
        consul_central=True,
        data_dir=tmp_path / "state",
        gateway_log=tmp_path / "access.log",
        allow_scripts=True,
    )
    (tmp_path / "access.log").touch()
    with peers_in(tmp_path) as others:
        async with open_peer(config) as peer, trio.open_nursery() as nursery:
            nursery.start_soon(mark_stalled_programs, peer)  # as `gossamer run` does
            await peer.joined()
            garbage = await trio.to_thread.run_sync(garbage_of, begin_and_end, Site(peer, others))
            nursery.cancel_scope.cancel()
    assert not garbage
