"""Services of Flask and Django under their usual servers."""

import json
import os
import signal
from functools import partial
from inspect import iscoroutinefunction
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from urllib.request import urlopen

import pytest

pytest.importorskip("django")

import click
import flask
import flask.cli
from real.ports import free_port
from real.processes import eventually
from real.web_servers import documented, servers_in

from gossamer import PeerConfig, ThreadedPeer
from gossamer.contrib.django import register as django_register
from gossamer.contrib.flask import register
from gossamer.peers.sdk.contrib.keeper_protocol import NoKeeper, keeper_settings
from gossamer.peers.sdk.embedding import _thread, close_when_reloading

pytestmark = [pytest.mark.extras, pytest.mark.sockets]

_SETTINGS = """
ROOT_URLCONF = "shop.urls"
ALLOWED_HOSTS = ["*"]
SECRET_KEY = "x"
"""

# Workers load it only while the file `may-load` exists; its check follows the file `sick`.
_SLOW = """
import os, sys, time
while not os.path.exists("may-load"):
    time.sleep(0.01)

from flask import Flask, request
from gossamer import PeerConfig
from gossamer.contrib.flask import register

app = Flask(__name__)
config = PeerConfig(bind="127.0.0.1:0", join=["{seed}"])
check = lambda: not os.path.exists("sick")
register(app, config, "slow", port={port}, check=check, every=0.05, fall=1)

class SlowExit:  # longer than the check's timeout, while no other thread runs
    def __del__(self, sleep=time.sleep):
        sleep(2.5)

sys.slow_exit = SlowExit()

@app.get("/")
def answer():
    return [os.getpid(), request.environ["gossamer.peer"].name]
"""


@pytest.mark.long
@pytest.mark.processes
def test_a_server_without_a_worker_stays_listed(peer: ThreadedPeer, tmp_path: Path) -> None:
    """Its only worker ends before the next has loaded; it is failing meanwhile."""
    port, seed = free_port(), "{}:{}".format(*peer.address)
    (tmp_path / "shop.py").write_text(_SLOW.format(seed=seed, port=port))
    gate = tmp_path / "may-load"
    gate.touch()
    with servers_in(tmp_path) as start:
        server = start("gunicorn", "shop:app", "--bind", f"127.0.0.1:{port}")
        (first,) = peer.wait_for("slow", timeout=60)
        assert first.id == f"slow-127.0.0.1-{port}"
        for reloads in (True, False):
            gate.touch()
            with urlopen(first.url(path="/"), timeout=60) as answer:
                worker, name = json.load(answer)
            gate.unlink()
            os.kill(*((server.pid, signal.SIGHUP) if reloads else (worker, signal.SIGKILL)))
            eventually(partial(_has_ended, peer, name), 30)
            eventually(lambda pid=worker: not Path(f"/proc/{pid}").exists(), 30)
            eventually(lambda: peer.find("slow", first.id).failing, 30)
            assert [(one.id, one.stamp) for one in peer.lookup("slow")] == [(first.id, first.stamp)]

        (tmp_path / "sick").touch()
        gate.touch()
        eventually(lambda: peer.find("slow", first.id).status == "DOWN", 60)
        server.kill()
        eventually(lambda: not peer.lookup("slow", all=True), 30)


# Its route `/do` runs a statement. Each worker drains at its own end, as some programs do.
_ACTING = """
import atexit, os
from flask import Flask, request
from gossamer import PeerConfig, start_peer
from gossamer.contrib.flask import register

app = Flask(__name__)
peer = start_peer(PeerConfig(bind="127.0.0.1:0", join=["{seed}"]))
register(app, peer, "acting", port={port})
atexit.register(peer.drain)

def own_id():
    return peer.lookup("acting", all=True)[0].id

@app.post("/do")
def do():
    exec(request.get_data())
    return [peer.name, [[e.status, e.weight] for e in peer.lookup("acting", all=True)]]
"""


@pytest.mark.long
@pytest.mark.processes
def test_a_worker_acts_on_the_instance_of_its_server(peer: ThreadedPeer, tmp_path: Path) -> None:
    """What it does shows in its next lookup, and outlasts it; its own end drains nothing."""
    port, seed = free_port(), "{}:{}".format(*peer.address)
    (tmp_path / "shop.py").write_text(_ACTING.format(seed=seed, port=port))

    def do(statement: str) -> Any:
        with urlopen(f"http://127.0.0.1:{port}/do", statement.encode(), timeout=60) as answer:
            return json.load(answer)

    with servers_in(tmp_path) as start:
        start("gunicorn", "shop:app", "--bind", f"127.0.0.1:{port}", "--max-requests", "4")
        peer.wait_for("acting", timeout=60)
        change = "peer.register_or_replace(peer.find('acting', own_id()).change(weight=5))"
        first, _ = do("peer.wait_for('acting')")
        assert do(change) == [first, [["UP", 5]]]
        assert do("peer.begin_maintenance()") == [first, [["OUT_OF_SERVICE", 5]]]
        do("")
        second, shown = do("")
        assert (second != first, shown) == (True, [["OUT_OF_SERVICE", 5]])
        assert do("peer.end_maintenance()") == [second, [["UP", 5]]]
        assert do("peer.report('acting', own_id(), 'DOWN')") == [second, [["DOWN", 5]]]
        assert do("peer.drain()") == [second, []]
        third, shown = do("peer.joined()")
        assert (third != second, shown) == (True, [])
        assert not peer.lookup("acting", all=True)


def test_a_peer_with_one_port_gets_no_keeper() -> None:
    """A firewall may block every other port."""
    with pytest.raises(NoKeeper, match="one port"):
        keeper_settings(PeerConfig(bind="0.0.0.0:7941"))


def test_a_keeper_gets_the_certificate_of_checks_only_if_there_is_one() -> None:
    assert keeper_settings(PeerConfig(check_ca="/ca.pem"))["check_ca"] == "/ca.pem"
    assert "check_ca" not in keeper_settings(PeerConfig())


def _has_ended(peer: ThreadedPeer, name: str) -> bool:
    return any(each.name == name and each.status in {"left", "dead"} for each in peer.members())


@pytest.mark.sockets
def test_a_command_of_flask_registers_nothing(peer: ThreadedPeer) -> None:
    """`flask shell` loads the application too, but serves no requests."""
    info = flask.cli.ScriptInfo()
    with click.Context(click.Command("shell"), info_name="shell", obj=info):
        register(flask.Flask("shop"), peer, "orders", port=1)
    assert not peer.knows("orders")


# A program that starts its peer itself, without `gossamer.contrib.flask`.
_PLAIN = """
from flask import Flask
from gossamer import PeerConfig, start_peer

app = Flask(__name__)
own = start_peer(PeerConfig(bind="127.0.0.1:0", join=["{seed}"]))
own.register("{service}", port={port})

@app.get("/")
def answer():
    return own.name
"""


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("is_plain", [True, False])
@pytest.mark.parametrize(
    "run", ["app.run(debug=True, port={})", "run_simple('127.0.0.1', {}, app, use_reloader=True)"]
)
def test_a_server_that_reloads_has_one_peer(
    peer: ThreadedPeer, tmp_path: Path, run: str, is_plain: bool
) -> None:
    """The server starts the program twice, and only the second process serves requests."""
    port = str(free_port())
    service = f"reloads-{port}"  # processes of the other case may still be listed
    seed = "{}:{}".format(*peer.address)
    program = documented("flask", service, port, seed)
    if is_plain:
        program = _PLAIN.format(seed=seed, service=service, port=port)
    program = program.replace("PeerConfig(bind", f"PeerConfig(zone={service!r}, bind")
    program += f"\nfrom werkzeug.serving import run_simple\n{run.format(port)}\n"
    (tmp_path / "shop.py").write_text(program)

    def is_alone() -> bool:
        found = peer.lookup(service, all=True)
        peers = [each for each in peer.members() if (each.zone, each.status) == (service, "alive")]
        if len(found) != 1 or found[0].status != "UP" or len(peers) != 1:
            return False
        try:
            with urlopen(found[0].url(path="/"), timeout=60) as answer:
                owner: str = answer.read().decode()
        except OSError:
            return False  # the port is not open yet
        return owner == found[0].owner

    with servers_in(tmp_path) as start:
        start("shop")
        eventually(is_alone, 60)


def test_the_reloader_closes_a_helper_before_its_peer(monkeypatch) -> None:
    """A helper that outlives its peer warns that it cannot update its registration."""

    class Loop:
        restart_with_reloader = Mock()

    monkeypatch.setattr("werkzeug._reloader.ReloaderLoop", Loop)
    monkeypatch.setattr(_thread, "_open", type(_thread._open)())  # spares the peers of fixtures
    closed = []
    opened = [Mock(close=partial(closed.append, index)) for index in range(20)]
    for closable in opened:
        close_when_reloading(closable)
    Loop().restart_with_reloader()
    assert closed == list(reversed(range(20)))


_ASYNC_URLS = """
from django.http import HttpResponse
from django.urls import path

async def answer(request):
    return HttpResponse(request.scope["gossamer.peer"].name)

urlpatterns = [path("", answer)]
"""


@pytest.mark.processes
@pytest.mark.parametrize(
    "server", [("uvicorn", "--port"), ("hypercorn", "--bind"), ("gunicorn", "-k", "asgi", "--bind")]
)
def test_django_serves_asgi(peer: ThreadedPeer, tmp_path: Path, server: tuple[str, ...]) -> None:
    """The peer is in the scope of each request, and leaves with the server."""
    port = free_port()
    program = documented("django", "async", str(port), "{}:{}".format(*peer.address))
    files = {
        "__init__": "",
        "settings": _SETTINGS,
        "urls": _ASYNC_URLS,
        "asgi": program.replace("wsgi", "asgi"),
    }
    (tmp_path / "shop").mkdir()
    for name, text in files.items():
        (tmp_path / "shop" / f"{name}.py").write_text(text)
    *words, bound = server
    where = str(port) if bound == "--port" else f"127.0.0.1:{port}"
    with servers_in(tmp_path) as start:
        process = start(*words, "shop.asgi:application", bound, where)
        (instance,) = peer.wait_for("async", timeout=60)
        with urlopen(instance.url(path="/")) as answer:
            name = answer.read().decode()
        process.terminate()
        process.wait(60)
        eventually(lambda: not peer.lookup("async", all=True), 10)
        members = {each.name: each.status for each in peer.members()}
        assert members[name] == "left"


class _Wrapped:
    """A wrapper as some tools make: it returns a coroutine, but is no coroutine function."""

    def __init__(self, application: Any) -> None:
        self._application = application

    def __call__(self, scope: Any, receive: Any, send: Any) -> Any:
        return self._application(scope, receive, send)


async def test_an_application_of_asgi_is_known_by_its_call(peer: ThreadedPeer) -> None:
    """An ASGI application is recognised as a function, and behind a wrapper that is no function."""
    seen = []

    async def application(scope: Any, receive: Any, send: Any) -> None:
        seen.append(scope["gossamer.peer"])

    for each in (application, _Wrapped(application)):
        registered = django_register(each, peer, "orders", port=1, status="UP")
        assert iscoroutinefunction(registered)  # as servers look
        await registered({"type": "http"}, None, None)
    assert seen == [peer, peer]
    peer.deregister("orders", peer.lookup("orders")[0].id)
