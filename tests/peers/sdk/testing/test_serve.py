"""Applications in a test mesh, called through the real httpx transports."""

import asyncio
import random
import signal
import socket
import ssl
import threading
import time
from contextlib import asynccontextmanager
from functools import cache
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace
from wsgiref.validate import validator

import httpx
import pytest
import trio
from real.needed import sampled

from gossamer import BadInput, GossamerError
from gossamer.contrib import django
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.httpx import async_transport, transport
from gossamer.simulations import Loss
from gossamer.testing import asyncio_mesh, memory_mesh

# In seconds. Tests stop waiting as soon as the condition is true.
LIMIT = 60.0


@pytest.fixture(autouse=True)
def no_real_sockets(request, monkeypatch):
    """Fail each test that makes an IP socket or resolves a name, unless it is marked `sockets`."""
    if request.node.get_closest_marker("sockets"):
        yield
        return
    used, create = [], socket.socket.__init__

    def watched(self, *args, **kwargs):
        create(self, *args, **kwargs)
        if self.family != socket.AF_UNIX:
            used.append(repr(self))

    monkeypatch.setattr(socket.socket, "__init__", watched)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *args, **_: used.append(args) or [])
    yield
    assert used == []


@cache
def tls():
    """The default context takes longer to load than most of these tests run."""
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def async_client(peer, timeout=1, **options):
    inner = httpx.AsyncHTTPTransport(verify=tls())
    return httpx.AsyncClient(
        transport=async_transport(peer, inner=inner, **options), timeout=timeout
    )


def blocking_client(peer, timeout=LIMIT):
    inner = httpx.HTTPTransport(verify=tls())
    return httpx.Client(transport=transport(peer, inner=inner), timeout=timeout)


def asgi(status=200, before=None, life=None):
    """Return an application that echoes the body, after `before(scope)`, with a lifespan."""

    async def app(scope, receive, send):
        if scope["type"] == "lifespan":
            assert life is not None, "no lifespan"
            await receive()
            async with life(SimpleNamespace()):
                await send({"type": "lifespan.startup.complete"})
                await receive()
            await send({"type": "lifespan.shutdown.complete"})
            return
        if before is not None:
            await before(scope)
        await send({"type": "http.response.start", "status": status})
        await send({"type": "http.response.body", "body": (await receive())["body"]})

    return app


def wsgi(environ, start_response):
    body = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))
    start_response("200 OK", [("Content-Type", "text/plain"), ("Content-Length", str(len(body)))])
    return [body]


async def outcome(client, url):
    try:
        return (await client.get(url)).status_code
    except httpx.TimeoutException:
        return "timeout"
    except httpx.TransportError:
        return "error"


class World:
    """Random faults, and a model of which calls they break."""

    def __init__(self, mesh, rng):
        self.mesh, self.rng = mesh, rng
        self.ips = [peer.address[0] for peer in mesh.peers]
        self.cuts, self.crashed, self.paused, self.loss = [], set(), set(), None
        self.violations = []
        # Servers whose restart the present client may have missed, since its reset was lost.
        self.half_open = set()

    def is_cut(self, one, other):
        return any((one in side) != (other in side) for side in self.cuts)

    def expected(self, caller, server):
        if self.is_cut(caller, server) or server in self.paused:
            return {"timeout"}
        if server in self.half_open:
            return {200, "error", "timeout"}
        result = "error" if server in self.crashed else 200
        return {result} if self.loss is None else {result, "timeout"}

    async def serve(self, index):
        async def note(scope):
            caller = self.ips.index(scope["client"][0])
            if self.is_cut(caller, index) or index in self.crashed | self.paused:
                self.violations.append((caller, index))

        await self.mesh.serve(index, asgi(before=note), "orders")

    async def change(self):
        mesh, index = self.mesh, self.rng.randrange(len(self.ips))
        match self.rng.choice(["cut", "heal", "crash", "restart", "pause", "resume", "loss"]):
            case "cut":
                self.cuts.append(set(self.rng.sample(range(len(self.ips)), 1 + index % 2)))
                mesh.cut(self.cuts[-1])
            case "heal":
                mesh.heal()
                self.cuts.clear()
            case "crash":
                mesh.crash(index)
                self.crashed.add(index)
                self.paused.discard(index)
            case "restart":
                await mesh.restart(index)
                self.crashed.discard(index)
                self.paused.discard(index)
                if self.loss is not None:
                    self.half_open.add(index)
                await self.serve(index)
            case "pause" if index not in self.crashed:
                mesh.pause(index)
                self.paused.add(index)
            case "resume":
                mesh.resume(index)
                self.paused.discard(index)
                # It now handles old requests, which may have arrived before a cut.
                await trio.sleep(0.01)
                self.violations = [pair for pair in self.violations if pair[1] != index]
            case "loss" if self.loss is None:
                self.loss = mesh.network.fabric.add(Loss(0.3))
            case "loss":
                self.loss.remove()
                self.loss = None


@pytest.mark.long
@pytest.mark.parametrize("seed", sampled(range(12), in_ci=range(3)))
async def test_no_call_crosses_a_fault(autojump_clock, seed):
    """Also on a connection that was open before. Without a fault in its way, a call succeeds."""
    async with memory_mesh(4, seed=seed) as mesh:
        world = World(mesh, random.Random(seed))
        for index in range(4):
            await world.serve(index)
        for _ in range(8):
            caller = world.rng.randrange(4)
            world.half_open.clear()
            async with async_client(mesh.peers[caller], timeout=0.5) as client:
                for _ in range(2):
                    for server, ip in enumerate(world.ips):
                        result = await outcome(client, f"http://{ip}:8000/")
                        assert result in world.expected(caller, server)
                    if await outcome(client, "http://orders/") == 200:
                        assert any(200 in world.expected(caller, server) for server in range(4))
                    assert world.violations == []
                    await world.change()


async def test_a_crash_breaks_open_calls_and_a_pause_delays_them(autojump_clock):
    async with memory_mesh(2) as mesh, async_client(mesh.peers[0], timeout=9, retries=0) as client:

        async def pause_briefly(_):
            mesh.pause(1)
            await trio.sleep(0.1)
            nursery.start_soon(resume_later)

        async def resume_later():
            await trio.sleep(0.5)
            mesh.resume(1)

        async def crash(_):
            mesh.crash(1)

        async with trio.open_nursery() as nursery:
            await mesh.serve(1, asgi(before=pause_briefly), "orders")
            began = trio.current_time()
            assert await outcome(client, "http://orders/") == 200
            assert trio.current_time() - began > 0.6
        await mesh.serve(1, asgi(before=crash), "orders")
        with pytest.raises(httpx.ReadError):
            await client.get("http://orders/")


async def test_loss_delays_calls_until_some_time_out(autojump_clock):
    async with memory_mesh(2) as mesh, async_client(mesh.peers[0], timeout=0.1) as client:
        await mesh.serve(1, asgi(), "orders")
        with mesh.network.fabric.add(Loss(0.2)):
            results = {await outcome(client, "http://10.0.0.2:8000/") for _ in range(30)}
        assert results == {200, "timeout"}


@pytest.mark.long
@pytest.mark.parametrize("fault", ["500", "raises", "hangs"])
async def test_a_broken_release_is_marked_and_the_next_one_is_not(autojump_clock, fault):
    async def misbehave(_):
        if fault == "raises":
            raise ZeroDivisionError
        if fault == "hangs":
            await trio.sleep_forever()

    async with memory_mesh(2) as mesh, async_client(mesh.peers[0], timeout=2) as client:
        await mesh.serve(1, asgi(500, misbehave), "orders")
        async with trio.open_nursery() as nursery:
            for _ in range(15):
                nursery.start_soon(outcome, client, "http://orders/")
                await trio.sleep(0.25)
        assert [instance.failing for instance in mesh.peers[0].lookup("orders")] == [True]
        await mesh.serve(1, asgi(), "orders")
        assert [instance.failing for instance in mesh.peers[0].lookup("orders")] == [False]
        assert await outcome(client, "http://orders/") == 200


@pytest.mark.long
async def test_the_last_to_recover_from_a_short_outage_gets_calls_within_5_s(autojump_clock):
    def broken_until(end):
        async def misbehave(_):
            if trio.current_time() < end:
                raise ZeroDivisionError

        return asgi(200, misbehave)

    async def call_often(client):
        while True:
            await outcome(client, "http://orders/")
            await trio.sleep(0.05)

    async with memory_mesh(3) as mesh, async_client(mesh.peers[0], eject_after=0) as client:
        began = trio.current_time()
        for number, seconds in ((1, 2), (2, 13)):
            await mesh.serve(number, broken_until(began + seconds), "orders")
        with trio.move_on_at(began + 13 + 5):
            await call_often(client)
        assert [instance.failing for instance in mesh.peers[0].lookup("orders")] == [False] * 2


@pytest.mark.long
async def test_a_seed_repeats_the_choices_of_clients(autojump_clock):
    async def statuses(seed):
        async with memory_mesh(2, seed=seed) as mesh, async_client(mesh.peers[0]) as client:
            await mesh.serve(0, asgi(200), "orders")
            await mesh.serve(1, asgi(500), "orders")
            return [await outcome(client, "http://orders/") for _ in range(15)]

    assert await statuses(1) == await statuses(1) != await statuses(2)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
async def test_an_application_is_up_at_whatever_moment_of_a_join_it_starts(autojump_clock, seed):
    async with memory_mesh(3, seed=seed) as mesh:
        for delay in (step * 0.0005 for step in range(12)):
            await mesh.restart(1)
            await trio.sleep(delay)
            await mesh.serve(1, asgi(), "orders")
            assert [len(peer.lookup("orders")) for peer in mesh.peers] == [1, 1, 1], delay


async def test_health_checks_reach_the_application(autojump_clock):
    async with memory_mesh(1) as mesh:
        (peer,) = mesh.peers
        await mesh.serve(0, asgi(), "orders", checks=[{"http": "/"}])
        await mesh.serve(0, asgi(500), "stock", port=81, checks=[{"http": "/"}])
        peer.register("absent", port=82, checks=[{"http": "/"}])
        await trio.sleep(30)
        assert [bool(peer.lookup(name)) for name in ("orders", "stock", "absent")] == [1, 0, 0]


@pytest.mark.long
async def test_threads_call_other_services_on_a_virtual_clock(autojump_clock):
    """The clock waits for a thread that works, but not for one that waits for the network."""
    async with memory_mesh(3) as mesh, async_client(mesh.peers[0], timeout=LIMIT) as client:

        def front(environ, start_response):
            time.sleep(0.01)
            try:
                with blocking_client(mesh.peers[1], timeout=20) as inner:
                    return wsgi(environ, start_response) if inner.get("http://stock/") else []
            except httpx.TimeoutException:
                start_response("504 Gateway Timeout", [])
                return []

        await mesh.serve(2, validator(wsgi), "stock")
        await mesh.serve(1, front, "orders")
        for size in (0, 1, 200_000):
            response = await client.post("http://orders/", content=b"x" * size)
            assert response.content == b"x" * size
        mesh.cut([1], [2])
        began = time.monotonic()
        assert await outcome(client, "http://orders/") == 504
        assert time.monotonic() - began < 20
    assert (autojump_clock.rate, autojump_clock.autojump_threshold) == (0, 0)


async def test_a_connection_is_reused_while_the_application_ends_its_response(autojump_clock):
    async def app(scope, receive, send):
        headers = [(b"content-length", b"2")]
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": b"ok", "more_body": True})
        await trio.sleep(0.1)
        await send({"type": "http.response.body"})

    async with memory_mesh(2) as mesh, async_client(mesh.peers[0], retries=0) as client:
        await mesh.serve(1, app, "orders")
        for method, body in [("GET", "ok"), ("HEAD", ""), ("POST", "ok")]:
            assert (await client.request(method, "http://orders/")).text == body


async def test_a_wrapped_transport_and_an_unknown_address_stay_in_memory(autojump_clock):
    class Logging(httpx.AsyncBaseTransport):
        def __init__(self):
            self.inner = httpx.AsyncHTTPTransport(verify=tls())

        async def handle_async_request(self, request):
            return await self.inner.handle_async_request(request)

    async with memory_mesh(1) as mesh:
        await mesh.serve(0, asgi(), "orders", scheme="https")
        mesh.peers[0].register("elsewhere", address="192.0.2.1", port=80)
        client = httpx.AsyncClient(transport=async_transport(mesh.peers[0], inner=Logging()))
        assert await outcome(client, "http://orders/") == 200
        assert await outcome(client, "http://elsewhere/") == "error"


async def test_mistakes_name_their_cause(autojump_clock):
    @asynccontextmanager
    async def broken(_):
        raise ZeroDivisionError
        yield

    async with memory_mesh(2) as mesh:
        with pytest.raises(ZeroDivisionError):
            await mesh.serve(0, asgi(life=broken), "orders")
        with pytest.raises(BadInput, match="ASGI or WSGI application, not str"):
            await mesh.serve(0, "main:app")
        with pytest.raises(BadInput, match="name the service"):
            await mesh.serve(0, wsgi, weight=2)
        helper_of_another_peer = lifespan(mesh.peers[1], "billing", port=8000)
        for unregistered in (wsgi, asgi(life=helper_of_another_peer)):
            with pytest.raises(BadInput, match="registers nothing at peer-0"):
                await mesh.serve(0, unregistered)
        with pytest.raises(BadInput, match="is taken"):
            await mesh.serve(0, wsgi, "orders", port=mesh.peers[0].address[1])
        assert not mesh.peers[0].lookup("orders")
        await mesh.serve(0, wsgi, "orders")
        with pytest.raises(GossamerError, match="AsyncClient with async_transport"):
            blocking_client(mesh.peers[0]).get("http://orders/")
        mesh.crash(1)
        with pytest.raises(BadInput, match="restart it first"):
            await mesh.serve(1, wsgi)


async def test_a_crash_ends_an_application_that_still_starts(autojump_clock):
    @asynccontextmanager
    async def slow(_):
        mesh.crash(0)
        await trio.sleep_forever()
        yield

    async with memory_mesh(1) as mesh:
        with pytest.raises(GossamerError, match="stopped while the application started"):
            await mesh.serve(0, asgi(life=slow))


def recorded(events):
    @asynccontextmanager
    async def life(_):
        events.append(asyncio.get_running_loop())
        yield
        events.append("shutdown")

    return life


def test_a_blocking_test_serves_and_loses_packets():
    events, handler = [], signal.getsignal(signal.SIGTERM)
    with memory_mesh(3, profile="local") as mesh, blocking_client(mesh.peers[0]) as client:
        helper = lifespan(mesh.peers[1], "orders", port=81, inner=recorded(events))
        mesh.serve(1, asgi(life=helper))
        mesh.serve(2, django.register(wsgi, mesh.peers[2], "stock", port=82))
        assert signal.getsignal(signal.SIGTERM) is handler
        for service in ("orders", "stock"):
            assert client.post(f"http://{service}/", content="hello").text == "hello"
        with mesh.network.fabric.add(Loss(1.0)), pytest.raises(httpx.TimeoutException):
            client.get("http://10.0.0.2:81/", timeout=0.05)
        assert client.get("http://10.0.0.2:81/").status_code == 200
        mesh.crash(2)
        with pytest.raises(httpx.NetworkError):
            client.get("http://stock/")
    assert events[1:] == ["shutdown"]
    assert events[0].is_closed()


def test_an_asyncio_test_shares_its_loop_with_the_application():
    events = []

    async def main():
        async with asyncio_mesh(2) as mesh, async_client(mesh.peers[0], LIMIT) as client:
            await mesh.serve(1, asgi(life=recorded(events)), "orders")
            assert (await client.post("http://orders/", content="hello")).text == "hello"
            mesh.cut([0])
            with pytest.raises(httpx.TimeoutException):
                await client.get("http://orders/", timeout=0.05)
        assert events == [asyncio.get_running_loop(), "shutdown"]

    asyncio.run(main())


@pytest.mark.extras
@pytest.mark.long
async def test_frameworks_become_up_and_count_their_responses(autojump_clock):
    from fastapi import FastAPI, Response
    from flask import Flask

    from gossamer.contrib.flask import register

    async with memory_mesh(3) as mesh, async_client(mesh.peers[0], LIMIT) as client:
        flask = Flask(__name__)
        flask.get("/")(lambda: ("", 500))
        register(flask, mesh.peers[1], "stock", port=81)
        assert await mesh.peers[0].wait_for("stock")
        fastapi = FastAPI(lifespan=lifespan(mesh.peers[2], "orders", port=82))
        fastapi.get("/")(lambda: Response(status_code=500))
        await mesh.serve(1, flask)
        await mesh.serve(2, fastapi)
        for _ in range(12):
            for service in ("orders", "stock"):
                assert await outcome(client, f"http://{service}/") == 500
            await trio.sleep(0.25)
        assert all(mesh.peers[0].lookup(service)[0].failing for service in ("orders", "stock"))


@pytest.mark.extras
@pytest.mark.long
@pytest.mark.sockets  # urllib3 binds one when it is imported
def test_other_clients_connect_in_memory_or_refuse():
    import aiohttp
    import httpx2
    import requests

    from gossamer.contrib import aiohttp as for_aiohttp, httpx2 as for_httpx2
    from gossamer.contrib.requests import session

    async def call_with_aiohttp(peer):
        async with aiohttp.ClientSession(connector=for_aiohttp.connector(peer)) as client:
            await client.get("http://orders/")

    with memory_mesh(1) as mesh:
        (peer,) = mesh.peers
        mesh.serve(0, wsgi, "orders")
        with httpx2.Client(transport=for_httpx2.transport(peer)) as client:
            assert client.get("http://orders/").status_code == 200
        with pytest.raises(requests.ConnectionError, match="is in a test mesh"):
            session(peer).get("http://orders/")
        with pytest.raises(aiohttp.ClientConnectionError, match="is in a test mesh"):
            asyncio.run(call_with_aiohttp(peer))


@pytest.mark.sockets
def test_a_stub_on_loopback_gets_real_connections():
    class Stub(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response_only(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Stub) as stub, memory_mesh(1) as mesh:
        threading.Thread(target=stub.serve_forever, args=(0.01,), daemon=True).start()
        try:
            mesh.peers[0].register("orders", address="127.0.0.1", port=stub.server_port)
            with blocking_client(mesh.peers[0]) as client:
                for host in ("orders", f"localhost:{stub.server_port}"):
                    assert client.get(f"http://{host}/").status_code == 204
        finally:
            stub.shutdown()
