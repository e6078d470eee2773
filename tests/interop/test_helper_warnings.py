"""Under each real server, a helper does what it promises, or logs one warning that says why not."""

import time
from contextlib import contextmanager
from urllib.request import urlopen

import httpx
import pytest
from real.needed import outside_ci
from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in

from gossamer import PeerConfig, run_in_thread

pytestmark = [pytest.mark.extras, pytest.mark.processes, pytest.mark.long, outside_ci]

_HEAD = """
from gossamer import PeerConfig
config, port = PeerConfig(bind="127.0.0.1:0", join=["{seed}"]), {port}
"""
_FASTAPI = """
from fastapi import FastAPI, Response
from gossamer.contrib.asgi import lifespan
live = lifespan(config, "orders", port=port)
app = inner = FastAPI(lifespan=live)
app.get("/")(lambda: Response(status_code=500))
"""
_MOUNTED = _FASTAPI + 'app = FastAPI()\napp.mount("/", inner)\n'
_ENTERED = _FASTAPI + 'app = FastAPI(lifespan=lambda _: live(inner))\napp.mount("/", inner)\n'
_LITESTAR = """
from litestar import Litestar, get
from gossamer.contrib.asgi import lifespan

@get("/", status_code=500)
async def index() -> str:
    return ""

live = lifespan(config, "orders", port=port)
app = Litestar([index], lifespan=[live])
"""
_FLASK = """
import os
from flask import Flask
from gossamer.contrib.flask import register
app = Flask(__name__)
register(app, config, "orders", port=port, linger=60)
app.get("/")(lambda: str(os.getpid()))
"""
_BLOCKS_SIGINT = """
import ctypes, signal, time
from flask import Flask
from gossamer.contrib.flask import register
app = Flask(__name__)
register(app, config, "orders", port=port, linger=0)
get_handler = ctypes.pythonapi.PyOS_getsig

def wait_until(condition):
    while not condition():
        time.sleep(0.01)

def is_delayed():  # uWSGI itself has one handler for both
    return get_handler(signal.SIGINT) != get_handler(signal.SIGTERM)

@app.get("/")
def index():
    wait_until(is_delayed)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    yield "blocked"
    wait_until(lambda: not is_delayed() and signal.sigpending())
    yield ", then pending"
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
"""
_RUN = """
if __name__ == "__main__":
    import uvicorn
    uvicorn.run({}, port=port)
"""
_UVICORN = "uvicorn web:app --port PORT"
_UWSGI = "launcher --module web:app --master --enable-threads --die-on-term"
_UNUSED = "has not run its lifespan"
_UNCOUNTED = "responses cannot be counted"


@contextmanager
def serving(directory, program, command):
    """Yield a peer of the server's mesh, the server's process, and a reader of its log."""
    port = free_port()
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as peer, servers_in(directory) as start:
        head = _HEAD.format(seed="{}:{}".format(*peer.address), port=port)
        (directory / "web.py").write_text(head + program)
        (directory / "launcher.py").write_text("from pyuwsgi import run\nrun()")
        server = start(*command.replace("PORT", str(port)).split())
        yield peer, server, (directory / "servers.log").read_text


@pytest.mark.parametrize(
    ("program", "command", "warning"),
    [
        (_FASTAPI, "daphne -p PORT web:app", _UNUSED),
        (_FASTAPI, f"{_UVICORN} --lifespan off", _UNUSED),
        (_MOUNTED, _UVICORN, _UNUSED),
        (_MOUNTED + _RUN.format("app"), "web", _UNUSED),
        (_MOUNTED, "gunicorn web:app -b 127.0.0.1:PORT -k asgi --preload", _UNUSED),
        (_LITESTAR, _UVICORN, _UNCOUNTED),
    ],
    ids=["daphne", "lifespan-off", "mounted", "mounted-script", "mounted-preload", "litestar"],
)
def test_a_broken_promise_has_one_warning(tmp_path, program, command, warning):
    with serving(tmp_path, program, command) as (_, _, log):
        eventually(lambda: warning in log(), 60)
        assert log().count(warning) == 1


@pytest.mark.parametrize(
    ("program", "command"),
    [
        (_ENTERED, _UVICORN),
        (_LITESTAR + "app = live.middleware(app)", _UVICORN),
        (_FASTAPI + _RUN.format('"web:app", workers=2'), "web"),
        (_FASTAPI, "gunicorn web:app -b 127.0.0.1:PORT -k asgi --preload"),
    ],
    ids=["entered", "litestar", "workers", "preload"],
)
def test_a_helper_that_works_marks_its_instance_without_a_warning(tmp_path, program, command):
    with serving(tmp_path, program, command) as (peer, _, log), httpx.Client() as client:
        (instance,) = peer.wait_for("orders", timeout=60)
        warning_is_due = time.monotonic() + 8

        def is_marked():
            assert client.get(instance.url(path="/"), timeout=60).status_code == 500
            return time.monotonic() > warning_is_due and peer.find("orders", instance.id).failing

        eventually(is_marked, 60, pause=0.1)
        assert _UNUSED not in log()
        assert _UNCOUNTED not in log()


@pytest.mark.parametrize("loading", ["", "--lazy-apps"])
def test_pyuwsgi_becomes_up(tmp_path, loading):
    command = f"{_UWSGI} --http-socket 127.0.0.1:PORT {loading}"
    with serving(tmp_path, _FLASK, command) as (peer, _, log):
        assert peer.wait_for("orders", timeout=60)
        assert "--http-socket" not in log()


def test_the_router_of_uwsgi_gets_a_warning_and_its_port_closes_at_once(tmp_path):
    """During `linger`, the port would accept calls that nobody serves."""
    command = f"{_UWSGI} --http 127.0.0.1:PORT --processes 2"
    with serving(tmp_path, _FLASK, command) as (peer, server, log):
        (instance,) = peer.wait_for("orders", timeout=60)
        workers = set()

        def have_both_started():
            with urlopen(instance.url(path="/"), timeout=60) as response:
                workers.add(response.read())
            return len(workers) == 2

        eventually(have_both_started, 60)
        server.terminate()
        server.wait(40)
        assert log().count("use --http-socket") == 1
        eventually(lambda: not peer.lookup("orders"), 10)


@pytest.mark.parametrize("options", ["", "--lazy-apps"])
def test_only_the_main_thread_runs_the_exit_handler_of_uwsgi(tmp_path, options):
    """A signal is blocked while its handler runs; the request prolongs that moment."""
    command = f"{_UWSGI} --http-socket 127.0.0.1:PORT {options}"
    with serving(tmp_path, _BLOCKS_SIGINT, command) as (peer, server, _):
        (instance,) = peer.wait_for("orders", timeout=60)
        with urlopen(instance.url(path="/"), timeout=60) as response:
            server.terminate()
            assert response.read() == b"blocked, then pending"
        server.wait(40)
