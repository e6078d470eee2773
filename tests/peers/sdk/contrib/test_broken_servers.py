"""Real servers whose application breaks, the handle of their helpers, and their stop."""

import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from urllib.request import urlopen

import pytest

pytest.importorskip("django")

from real.needed import outside_ci, sampled
from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in

pytestmark = [pytest.mark.extras, pytest.mark.processes, pytest.mark.long]

# The file `fault` says how requests fail; no worker loads while it says `import`.
_COMMON = """
import asyncio, os, pathlib, time
from gossamer import PeerConfig, start_peer
from gossamer.balance import Balancer

fault = pathlib.Path("fault").read_text
while fault() == "import":
    time.sleep(0.05)
config = PeerConfig(bind="127.0.0.1:0", join=["{seed}"])

def respond():
    if fault() == "500":
        raise RuntimeError("no database")
    if fault() == "mark":
        peer.mark_failing("shop", "one", "asked for", expires=60)
    with balancer.call() as instance:
        return [os.getpid(), instance.port]

def respond_in_thread():
    while fault() == "hang":
        time.sleep(0.05)
    return respond()
"""
_FASTAPI = """
from fastapi import FastAPI
from gossamer.contrib.asgi import lifespan

live = lifespan(config, "shop", id="one", port={port})
app, peer = FastAPI(lifespan=live), live.peer
balancer = Balancer(peer, "stock")

@app.get("/")
async def index():
    while fault() == "hang":
        await asyncio.sleep(0.05)
    return respond()
"""
_FLASK = """
from flask import Flask
from gossamer.contrib.flask import register

app = Flask(__name__)
peer = register(app, config, "shop", id="one", port={port})
balancer = Balancer(peer, "stock")
assert peer.lookup("stock")
app.get("/")(respond_in_thread)
"""
_FLASK_WITH_PEER = _FLASK.replace("app, config", "app, start_peer(config)").replace(
    'assert peer.lookup("stock")', ""
)
_DJANGO = """
from django.conf import settings
from django.core.{interface} import get_{interface}_application
from django.http import JsonResponse
from django.urls import path
from gossamer.contrib.django import peer, register

balancer = Balancer(peer, "stock")
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="x")
urlpatterns = [path("", lambda _: JsonResponse(respond_in_thread(), safe=False))]
app = register(get_{interface}_application(), config, "shop", id="one", port={port})
"""
SERVERS = {
    "fastapi": (_FASTAPI, "uvicorn"),
    "fastapi workers": (_FASTAPI, "uvicorn --workers 2"),
    "flask preload": (_FLASK, "gunicorn --preload --workers 2"),
    "flask forked peer": (_FLASK_WITH_PEER, "gunicorn --preload --threads 3"),
    "flask": (_FLASK, "gunicorn"),
    "django wsgi": (_DJANGO.replace("{interface}", "wsgi"), "gunicorn --threads 2"),
    "django asgi": (_DJANGO.replace("{interface}", "asgi"), "uvicorn"),
}


class Shop:
    def __init__(self, peer, directory):
        self.peer, self.port = peer, free_port()
        self.set_fault = (directory / "fault").write_text

    def get(self, timeout=30):
        with urlopen(f"http://127.0.0.1:{self.port}/", timeout=timeout) as response:
            return json.load(response)

    def try_get(self, _=None):
        try:
            return self.get(timeout=1)
        except OSError as error:
            getattr(error, "close", lambda: None)()

    @property
    def reason(self):
        (instance,) = self.peer.lookup("shop")
        return instance.failing_reason

    def call_until(self, condition):
        with ThreadPoolExecutor(5) as pool:
            eventually(lambda: list(pool.map(self.try_get, range(5))) and condition(), 30)


@contextmanager
def open_shop(name, peer, directory):
    shop, (program, command) = Shop(peer, directory), SERVERS[name]
    seed = "{}:{}".format(*peer.address)
    (directory / "shop.py").write_text((_COMMON + program).format(seed=seed, port=shop.port))
    shop.set_fault("")
    peer.register("stock", id="stock", port=1)
    bind = f"--port={shop.port}" if "uvicorn" in command else f"--bind=127.0.0.1:{shop.port}"
    with servers_in(directory) as start:
        shop.server = start(*command.split(), bind, "shop:app")
        peer.wait_for("shop", timeout=60)
        yield shop
    eventually(lambda: not peer.lookup("shop", all=True), 30)


@pytest.mark.parametrize("name", sampled(SERVERS, in_ci=["fastapi", "flask preload"]))
def test_the_life_of_a_server_that_breaks(name, peer, tmp_path):
    with open_shop(name, peer, tmp_path) as shop:
        # The handle was made before the fork, and follows a service that moves.
        assert shop.get()[1] == 1
        peer.register("stock", id="stock", port=2)
        eventually(lambda: shop.get()[1] == 2, 30)

        for fault, word in ("hang", "stuck"), ("500", "fail"):
            shop.set_fault(fault)
            shop.call_until(lambda word=word: f"{word}," in shop.reason)
            assert peer.find("shop", "one").failing_tentative
            shop.set_fault("")
            shop.call_until(lambda: not shop.reason)
            for _ in range(20):
                shop.get()

        shop.set_fault("mark")
        shop.get()
        eventually(lambda: shop.reason == "asked for", 30)

        shop.set_fault("")
        shop.server.send_signal(signal.SIGTERM)
        signalled_at = time.monotonic()
        with suppress(OSError):
            while shop.get():
                time.sleep(0.1)
        assert time.monotonic() - signalled_at > 3
        assert not peer.lookup("shop")
        shop.server.wait(30)


@outside_ci
@pytest.mark.parametrize("name", ["fastapi workers", "flask"])
def test_a_server_without_a_loaded_worker_is_failing(name, peer, tmp_path):
    with open_shop(name, peer, tmp_path) as shop:
        workers = set()
        eventually(lambda: workers.add(shop.get()[0]) or len(workers) > ("workers" in name), 60)
        shop.set_fault("import")
        for worker in workers:
            os.kill(worker, signal.SIGKILL)
        eventually(lambda: shop.reason == "no worker has loaded the application", 30)
        assert not peer.find("shop", "one").failing_tentative
        shop.set_fault("")
        eventually(lambda: not shop.reason, 60)


@outside_ci
def test_a_server_whose_worker_is_frozen_is_failing(peer, tmp_path):
    with open_shop("flask", peer, tmp_path) as shop:
        worker = shop.get()[0]
        os.kill(worker, signal.SIGSTOP)
        try:
            eventually(lambda: "stuck" in shop.reason, 20)
        finally:
            os.kill(worker, signal.SIGCONT)
        shop.call_until(lambda: not shop.reason)


@outside_ci
@pytest.mark.parametrize("name", ["fastapi workers", "flask"])
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
def test_only_a_killed_server_is_lost(name, number, peer, tmp_path):
    with open_shop(name, peer, tmp_path) as shop:
        shop.get()
        (os.killpg if number == signal.SIGKILL else os.kill)(shop.server.pid, number)
        eventually(lambda: not peer.knows("shop"), 30)
        assert bool(peer.info().lost_services) is (number == signal.SIGKILL)
