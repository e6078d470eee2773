"""A service's unit tests. `test_offline.py` runs them in order, in a process with the switch."""

import asyncio
import os
import signal
import threading
from contextlib import asynccontextmanager

import aiohttp
import httpx
import psutil
import pytest
import requests
import requests_mock
import responses
import respx
import trio
import vcr
from fastapi import FastAPI
from fastapi.testclient import TestClient
from flask import Flask, request

from gossamer import PeerConfig, as_async, open_peer, run_in_thread
from gossamer.client import AttachedPeer, attach
from gossamer.contrib import django, flask
from gossamer.contrib.aiohttp import connector
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.httpx import transport
from gossamer.contrib.requests import session

CONFIG = PeerConfig(join=[os.environ["SEED"]], key_file="absent", data_dir="state", zone="a")
URL = "http://stock/items/1"
CASSETTE = f"""
version: 1
interactions:
- request: {{method: GET, uri: "{URL}", body: null, headers: {{}}}}
  response: {{status: {{code: 200, message: OK}}, headers: {{}}, body: {{string: mocked}}}}
"""
os.environ.clear()


@asynccontextmanager
async def own_lifespan(app):
    yield {"database": "open"}


live = lifespan(CONFIG, "orders", port=8000, inner=own_lifespan)
api = FastAPI(lifespan=live)


def create_app():
    app = Flask("shop")
    peer = flask.register(app, CONFIG, "shop", port=8000)
    client = httpx.Client(transport=transport(peer))
    app.add_url_rule("/", "stock", lambda: client.get(URL).text)
    app.add_url_rule("/zone", "zone", lambda: request.environ["gossamer.peer"].config.zone)
    return app, peer


def test_helpers_start_nothing():
    app, peer = create_app()
    flask.register(app, peer, "shop-admin", port=8000)
    django.register(app, attach(), "site", port=8000)
    with TestClient(api) as client:
        assert client.app_state == {"database": "open"}
    with respx.mock:
        respx.get(URL).respond(text="mocked")
        assert app.test_client().get("/").text == "mocked"
    assert threading.enumerate() == [threading.main_thread()]
    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def test_all_handles_share_one_peer_without_a_port():
    app, peer = create_app()
    assert app.test_client().get("/zone").text == "a"
    with TestClient(api):
        api.state.peer.kv.put("mode", "test")
    live.peer.register("stock", port=1)
    os.environ["GOSSAMER_TOKEN_FILE"] = "absent"
    for handle in (peer, django.peer, AttachedPeer.from_env(), lifespan(attach(), "x").peer):
        handle.joined(30)
        assert handle.wait_for("stock", timeout=30)[0].port == 1
        assert handle.kv.get("mode").value == b"test"
        handle.close()
    assert [service.name for service in peer.services()] == ["stock"]
    assert psutil.Process().net_connections() == []


def test_an_attachment_has_its_usual_methods():
    async def read():
        async with attach() as peer:
            return await peer.wait_for("stock"), await as_async(peer).lookup("stock")

    with attach() as peer:
        names = [name for name in dir(AttachedPeer) if not name.startswith("_")]
        names.remove("keys")  # it raises at a peer without keys
        assert [name for name in names if not hasattr(peer, name)] == ["from_env"]
        assert list(next(peer.watch_regions())) == list(peer.regions())
        assert peer.reasons_of(None) == ()
    assert [len(lookup) for lookup in (*asyncio.run(read()), *trio.run(read))] == [1] * 4


def test_mocks_respond_although_an_instance_is_registered(tmp_path):
    async def get_with_aiohttp():
        async with aiohttp.ClientSession(connector=connector(live.peer)) as client:
            return await (await client.get(URL)).text()

    with_httpx = httpx.Client(transport=transport(live.peer))
    with_requests = session(live.peer)
    with respx.mock:
        respx.get(URL).respond(text="mocked")
        assert with_httpx.get(URL).text == "mocked"
    with responses.RequestsMock() as mock:
        mock.get(URL, body="mocked")
        mock.post(URL, body=requests.Timeout())
        assert with_requests.get(URL).text == "mocked"
        with pytest.raises(requests.Timeout):
            with_requests.post(URL)
    with requests_mock.Mocker() as mock:
        mock.get(URL, text="mocked")
        assert with_requests.get(URL).text == "mocked"
    cassette = tmp_path / "stock.yaml"
    cassette.write_text(CASSETTE)
    with vcr.use_cassette(cassette, record_mode="none", allow_playback_repeats=True):
        assert with_httpx.get(URL).text == "mocked"
        assert with_requests.get(URL).text == "mocked"
        assert asyncio.run(get_with_aiohttp()) == "mocked"


def test_a_test_mesh_still_serves(gossamer_mesh):
    stock = Flask("stock")
    stock.get("/items/1")(lambda: "served")
    gossamer_mesh.serve(1, create_app()[0])
    gossamer_mesh.serve(2, stock, "stock")
    with httpx.Client(transport=transport(gossamer_mesh.peers[0])) as customer:
        assert customer.get("http://shop/").text == "served"


def test_a_handle_is_offline_again_after_its_test_mesh():
    from gossamer.testing import asyncio_mesh

    async def serve():
        async with asyncio_mesh(1) as mesh:
            await mesh.serve(0, api)
            assert live.peer.lookup("orders")

    asyncio.run(serve())
    assert live.peer.kv.get("mode").value == b"test"


def test_peers_without_a_helper_are_alone():
    async def members():
        async with open_peer(CONFIG) as peer:
            await peer.joined()
            return peer.members()

    with run_in_thread(CONFIG) as peer:
        assert len(trio.run(members)) == len(peer.members()) == 1
        assert psutil.Process().net_connections() == []


def test_a_peer_that_has_left_is_replaced():
    _, peer = create_app()
    peer.leave()
    assert not live.peer.lookup("stock")
    assert peer.kv.put("mode", "new").value == b"new"
