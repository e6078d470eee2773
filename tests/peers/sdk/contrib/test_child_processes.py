"""A child of `multiprocessing` is not the server, unless it serves; with every start method."""

import json
import os
import signal
from urllib.request import urlopen

import pytest

pytest.importorskip("django")

from real.needed import outside_ci
from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.system.local_ports import is_open

pytestmark = [pytest.mark.extras, pytest.mark.processes, pytest.mark.long]

_LIMIT = 90
_METHODS = ("fork", "forkserver", "spawn")
# `/NAME` runs the function of that name in a pool, which stays open.
_COMMON = """
import json, multiprocessing, os
from concurrent.futures import ProcessPoolExecutor
from gossamer import PeerConfig
import tasks

PORT = int(os.environ["PORT"])
FIELDS = json.loads(os.environ["FIELDS"])
config = PeerConfig(bind="127.0.0.1:0", join=[os.environ["SEED"]], data_dir=os.environ.get("DISK"))
context = multiprocessing.get_context(os.environ["METHOD"])
pools = []

def idle():
    return "idle"

def look_up():
    return len(peer.lookup("shop"))

def in_pool(name):
    pools.append(ProcessPoolExecutor(1, mp_context=context))
    return json.dumps(pools[-1].submit(globals().get(name) or getattr(tasks, name)).result())
"""
_HELPERS = {
    "flask": """
from flask import Flask
from gossamer.contrib.flask import register

def make_app():
    global peer
    app = Flask(__name__)
    app.get("/<name>")(in_pool)
    peer = register(app, config, "shop", port=PORT, linger=0, **FIELDS)
    return app
""",
    "django": """
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from gossamer.contrib.django import peer, register

urlpatterns = [path("<name>", lambda _, name: HttpResponse(in_pool(name)))]
if not settings.configured:
    settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="x", ALLOWED_HOSTS=["*"])

def make_app():
    return register(get_wsgi_application(), config, "shop", port=PORT, linger=0, **FIELDS)
""",
}
_MAIN = """
app = make_app()

def serve():
    from wsgiref.simple_server import make_server
    make_server("127.0.0.1", PORT, app).serve_forever()

def serve_with_gevent():
    from gevent.pywsgi import WSGIServer
    WSGIServer(("127.0.0.1", PORT), app).serve_forever()

def serve_with_uvloop():
    import uvicorn
    uvicorn.run(app, port=PORT, loop="uvloop", interface="wsgi")

if __name__ == "__main__":
    if target := os.environ.get("JOINED_CHILD"):
        child = context.Process(target=globals()[target])
        child.start()
        child.join()
    elif os.environ.get("IN_CHILD"):
        context.Process(target=serve).start()
    else:
        serve()
"""
_TASKS = """
def make_again():
    from shop import make_app
    make_app()
    return "made"

def serve_socket(listener):
    from shop import app
    from werkzeug.serving import make_server
    make_server("127.0.0.1", 0, app, fd=listener.fileno()).serve_forever()
"""
_PREFORK = """
import multiprocessing, os, socket, tasks

if __name__ == "__main__":
    listener = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
    context = multiprocessing.get_context(os.environ["METHOD"])
    context.Process(target=tasks.serve_socket, args=(listener,)).start()
"""
_UVICORN = """
import os, uvicorn
from shop import PORT

if __name__ == "__main__":
    options = dict(interface="wsgi", loop=os.environ["LOOP"], timeout_worker_healthcheck=90)
    uvicorn.run("shop:app", port=PORT, workers=2, **options)
"""


class Shop:
    """A server's files and environment, and the peer that it joins."""

    def __init__(self, seed, directory, start, monkeypatch):
        self.seed, self.port = seed, free_port()
        self._directory, self._start, self._monkeypatch = directory, start, monkeypatch

    def run(self, helper, method, *command, **variables):
        files = {"shop": _COMMON + _HELPERS[helper] + _MAIN, "tasks": _TASKS}
        for name, text in {**files, "prefork": _PREFORK, "launcher": _UVICORN}.items():
            (self._directory / f"{name}.py").write_text(text)
        seed = "{}:{}".format(*self.seed.address)
        defaults = {"PORT": str(self.port), "SEED": seed, "METHOD": method, "FIELDS": "{}"}
        for name, value in {**defaults, **variables}.items():
            self._monkeypatch.setenv(name, value)
        self.server = self._start(*command)
        self.seed.wait_for("shop", timeout=_LIMIT)

    def get(self, name):
        with urlopen(f"http://127.0.0.1:{self.port}/{name}", timeout=_LIMIT) as response:
            return json.load(response)

    def count_members(self):
        return len(self.seed.members()) - 1


@pytest.fixture
def shop(tmp_path, monkeypatch):
    config = PeerConfig(bind="127.0.0.1:0", protocol={"left_for": 600})
    with run_in_thread(config) as seed, servers_in(tmp_path) as start:
        yield Shop(seed, tmp_path, start, monkeypatch)


def cases(*in_ci):
    """Return each helper with each start method."""
    return [
        pytest.param(helper, method, marks=() if (helper, method) in in_ci else outside_ci)
        for helper in _HELPERS
        for method in _METHODS
    ]


@pytest.mark.parametrize(("helper", "method"), cases(("django", "forkserver")))
def test_a_pool_under_gunicorn_starts_a_peer_only_to_use_the_handle(shop, helper, method):
    shop.run(helper, method, "gunicorn", "shop:app", "-b", f"127.0.0.1:{shop.port}", DISK="state")
    assert (shop.get("idle"), shop.get("make_again")) == ("idle", "made")
    assert shop.count_members() == 2  # the worker and the keeper
    assert shop.get("look_up") == 1
    eventually(lambda: shop.count_members() == 3, _LIMIT)


@pytest.mark.parametrize(("helper", "method"), cases(("flask", "fork"), ("flask", "spawn")))
def test_a_pool_that_outlives_its_server_does_not_list_it(shop, helper, method):
    shop.run(helper, method, "shop")
    assert (shop.get("idle"), shop.get("make_again")) == ("idle", "made")
    assert shop.count_members() == 1
    shop.server.terminate()
    eventually(lambda: not shop.seed.lookup("shop", all=True), _LIMIT)


@outside_ci
@pytest.mark.parametrize("method", _METHODS)
def test_a_given_status_registers_no_pool(shop, method):
    shop.run("flask", method, "shop", FIELDS='{"status": "UP"}')
    eventually(lambda: is_open("127.0.0.1", shop.port), _LIMIT)
    assert (shop.get("idle"), shop.get("make_again")) == ("idle", "made")
    assert shop.count_members() == 1


@pytest.mark.parametrize("method", ["forkserver", pytest.param("spawn", marks=outside_ci)])
def test_a_child_that_serves_is_listed_although_its_parent_is_exiting(shop, method):
    shop.run("flask", method, "shop", IN_CHILD="1", DISK="state")
    eventually(lambda: "left" in [member.status for member in shop.seed.members()], _LIMIT)
    shop.seed.wait_for("shop", timeout=_LIMIT)
    os.killpg(shop.server.pid, signal.SIGTERM)
    eventually(lambda: [member.status for member in shop.seed.members()].count("left") == 2, _LIMIT)
    assert not shop.seed.lookup("shop", all=True)


@outside_ci
@pytest.mark.parametrize("method", ["forkserver", "spawn"])
@pytest.mark.parametrize("library", ["gevent", "uvloop"])
def test_a_child_that_serves_with_other_sockets_is_listed(shop, method, library):
    pytest.importorskip(library)
    shop.run("flask", method, "shop", JOINED_CHILD=f"serve_with_{library}")
    assert is_open("127.0.0.1", shop.port)


@outside_ci
@pytest.mark.parametrize("method", _METHODS)
def test_a_child_that_serves_its_parents_socket_is_listed(shop, method):
    shop.run("flask", method, "prefork")
    assert shop.get("idle") == "idle"


@outside_ci
@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_workers_whose_main_module_imports_the_application_start_their_helpers(shop, loop):
    pytest.importorskip(loop)
    shop.run("flask", "spawn", "launcher", LOOP=loop)
    eventually(lambda: shop.count_members() >= 3, _LIMIT)  # the master and both workers
    assert shop.get("look_up") == 1
