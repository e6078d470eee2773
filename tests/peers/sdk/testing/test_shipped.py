"""`mesh.serve` runs an application as it is shipped: with a `PeerConfig`, at module level."""

import socket
import ssl
import threading
from contextlib import asynccontextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace
from wsgiref.simple_server import make_server

import httpx
import pytest
import trio

pytest.importorskip("fastapi")

from fastapi import FastAPI, Request, Response
from flask import Flask, jsonify, request
from real.ports import free_port
from real.processes import eventually
from werkzeug.middleware.proxy_fix import ProxyFix

from gossamer import BadInput, PeerConfig, Unavailable, as_async
from gossamer.contrib import django, flask
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.httpx import async_transport, transport
from gossamer.peers.sdk.contrib import held_starts, server_peer
from gossamer.peers.sdk.contrib.django_project import _UnconfiguredPeers
from gossamer.testing import memory_mesh

pytestmark = [pytest.mark.extras, pytest.mark.long]

CONFIG = PeerConfig(bind="127.0.0.1:0")
# The default context takes longer to load than these tests run.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


@pytest.fixture(autouse=True)
def real_peers(monkeypatch):
    """The real peers that helpers have started; a test that expects one removes it."""
    peers, start = [], server_peer.start_own_peer
    monkeypatch.setattr(
        server_peer, "start_own_peer", lambda *args: peers.append(start(*args)) or peers[-1]
    )
    monkeypatch.setattr("gossamer.pytest_plugin._run.expects_mesh", True)
    monkeypatch.setattr(django.peer, "_peers", _UnconfiguredPeers())
    yield peers
    for held in list(held_starts._held):
        held.cancel()
    assert peers == []


def async_client(peer, timeout=60):
    inner = httpx.AsyncHTTPTransport(verify=TLS)
    return httpx.AsyncClient(transport=async_transport(peer, inner=inner), timeout=timeout)


def blocking_client(peer, timeout=60):
    inner = httpx.HTTPTransport(verify=TLS)
    return httpx.Client(transport=transport(peer, inner=inner), timeout=timeout)


def echo_caller(environ, start_response):
    start_response("200 OK", [])
    return [environ["REMOTE_ADDR"].encode()]


def fastapi_shop():
    live = lifespan(CONFIG, "shop", port=81, address="127.0.0.1", tags=["shipped"])
    app, client, view = FastAPI(lifespan=live), async_client(live.peer, 2), as_async(live.peer)

    @app.get("/")
    async def index(request: Request):
        try:
            caller = (await client.get("http://orders/")).text
        except httpx.TransportError:
            caller = None
        return [request.app.state.peer.name, (await view.info()).name, caller]

    return app, live.peer


def wsgi_shop(peer, own_peer):
    try:
        caller = peer.client.get("http://orders/").text
    except httpx.TransportError:
        caller = None
    return [own_peer.name, peer.handle.name, caller]


def flask_shop():
    app = Flask(__name__)
    peer = flask.register(app, CONFIG, "shop", port=81, tags=["shipped"])
    module = SimpleNamespace(handle=peer, client=blocking_client(peer, 2))
    app.get("/")(lambda: jsonify(wsgi_shop(module, request.environ["gossamer.peer"])))
    app.wsgi_app = ProxyFix(app.wsgi_app)
    return app, peer


def django_shop():
    app = Flask(__name__)
    module = SimpleNamespace(handle=django.peer, client=blocking_client(django.peer, 2))
    app.get("/")(lambda: jsonify(wsgi_shop(module, request.environ["gossamer.peer"])))
    return ProxyFix(django.register(app, CONFIG, "shop", port=81, tags=["shipped"])), django.peer


@pytest.mark.parametrize("make_shop", [fastapi_shop, flask_shop, django_shop])
async def test_each_instance_of_one_module_calls_from_its_own_peer(autojump_clock, make_shop):
    """Its one client also serves the next test, with no connection or result from this one."""
    app, handle = make_shop()
    for service in (None, "shop"):
        async with memory_mesh(4) as mesh, async_client(mesh.peers[0]) as client:

            async def ask(number):
                return (await client.get(f"http://10.0.0.{number + 1}:81/")).json()

            await mesh.serve(3, echo_caller, "orders")
            await mesh.serve(1, app, service)
            assert handle.name == "peer-1"
            await mesh.serve(2, app, service)
            shops = mesh.peers[0].lookup("shop", tag="shipped")
            assert sorted(shop.netloc for shop in shops) == ["10.0.0.2:81", "10.0.0.3:81"]
            for _ in range(2):
                assert await ask(1) == ["peer-1", "peer-1", "10.0.0.2"]
                assert await ask(2) == ["peer-2", "peer-2", "10.0.0.3"]
            with pytest.raises(Unavailable, match=r"runs at peer-1 and peer-2.*mesh\.peers"):
                handle.lookup("orders")

            mesh.cut([1], [3])
            assert [(await ask(number))[2] for number in (2, 1, 2)] == [
                "10.0.0.3",
                None,
                "10.0.0.3",
            ]


async def test_only_the_instance_that_fails_is_marked(autojump_clock):
    live = lifespan(CONFIG, "shop", port=81)
    app = FastAPI(lifespan=live)

    @app.get("/")
    async def index():
        return Response(status_code=500 if live.peer.name == "peer-1" else 200)

    async with memory_mesh(3) as mesh, async_client(mesh.peers[0]) as client:
        await mesh.serve(1, app)
        await mesh.serve(2, app)
        for _ in range(20):
            for address in ("10.0.0.2", "10.0.0.3"):
                await client.get(f"http://{address}:81/")
            await trio.sleep(0.25)
        marks = {shop.owner: shop.failing for shop in mesh.peers[0].lookup("shop")}
        assert marks == {"peer-1": True, "peer-2": False}


def test_a_blocking_test_serves_both_kinds():
    (shop, _), (other, _) = fastapi_shop(), flask_shop()
    with memory_mesh(3) as mesh, blocking_client(mesh.peers[0]) as client:
        mesh.serve(0, echo_caller, "orders")
        mesh.serve(1, shop)
        mesh.serve(2, other)
        assert client.get("http://10.0.0.2:81/").json() == ["peer-1", "peer-1", "10.0.0.2"]
        assert client.get("http://10.0.0.3:81/").json() == ["peer-2", "peer-2", "10.0.0.3"]


async def test_a_paused_application_makes_no_call(autojump_clock):
    calls = []

    async def call_often():
        while True:
            await client.get("http://orders/")
            await trio.sleep(0.2)

    @asynccontextmanager
    async def background(_):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(call_often)
            yield
            nursery.cancel_scope.cancel()

    orders = FastAPI()
    orders.get("/")(lambda: calls.append(None))
    live = lifespan(CONFIG, "shop", port=81, inner=background)
    client = async_client(live.peer)
    async with memory_mesh(2) as mesh:
        await mesh.serve(0, orders, "orders")
        await mesh.serve(1, FastAPI(lifespan=live))
        with mesh.pause(1):
            await trio.sleep(0.1)  # a call may be on its way
            calls.clear()
            await trio.sleep(4)
            assert not calls
        await trio.sleep(1)
        assert calls
        mesh.crash(1)


@pytest.mark.sockets
@pytest.mark.parametrize("need", ["handle", "port"])
def test_a_held_helper_starts_when_the_test_needs_its_real_peer(real_peers, need):
    app, port = Flask(__name__), free_port()
    peer = flask.register(app, CONFIG, "shop", port=port, status="UP", linger=0)
    app.test_client().get("/")
    assert not real_peers
    if need == "handle":
        assert peer.lookup("shop")
    else:
        with make_server("127.0.0.1", port, app):
            eventually(lambda: real_peers and real_peers[0].lookup("shop"), 60)
    real_peers.pop().close()


class Stub(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(204)
        self.end_headers()


@pytest.mark.sockets
@pytest.mark.parametrize("real", ["172.17.0.2", "172.17.0.0/16", "0.0.0.0/0"])
def test_a_stub_outside_loopback_is_refused_until_its_address_is_real(monkeypatch, real):
    import requests

    from gossamer.contrib.requests import session

    resolve = socket.getaddrinfo

    def to_loopback(host, *args, **kwargs):
        assert host == "172.17.0.2"
        return resolve("127.0.0.1", *args, **kwargs)

    with HTTPServer(("127.0.0.1", 0), Stub) as stub, memory_mesh(1) as mesh:
        threading.Thread(target=stub.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setattr(socket, "getaddrinfo", to_loopback)
        (peer,) = mesh.peers
        peer.register("db", address="172.17.0.2", port=stub.server_port)
        mesh.serve(0, echo_caller, "orders")
        hint = r"mesh\.add_real_addresses\('172\.17\.0\.2'\)"
        try:
            with blocking_client(peer) as client, session(peer) as other:
                for refused in (client, other):
                    with pytest.raises((httpx.ConnectError, requests.ConnectionError), match=hint):
                        refused.get("http://db/")
                mesh.add_real_addresses(real)
                assert client.get("http://db/").status_code == 204
                assert other.get("http://db/").status_code == 204
                assert client.get("http://orders/").text == "10.0.0.1"
        finally:
            stub.shutdown()


@pytest.mark.parametrize("wrong", ["172.17.0.2:80", "172.17.0", "", ["172.17.0.2"], 1])
async def test_a_real_address_is_an_address_a_network_or_a_name(autojump_clock, wrong):
    async with memory_mesh(0) as mesh:
        mesh.add_real_addresses("db.internal", "fd00::/8")
        with pytest.raises(BadInput, match="without a port"):
            mesh.add_real_addresses(wrong)
