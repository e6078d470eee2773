"""The promises hold in each way of running an application, on separate hosts.

Add a function for each further promise that counts members. The slower variants run on a virtual
clock, in `tests/peers/features/operations/test_siblings.py`.
"""

import json
import os
import signal
import socket
import sys
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection

import pytest
from real.lab import QUICK
from real.namespaces import needs_namespaces
from real.needed import sampled
from real.processes import eventually

from gossamer.peers.sdk.contrib.masters import Process

pytest.importorskip("flask")
pytest.importorskip("gunicorn")

pytestmark = [*needs_namespaces(), pytest.mark.long, pytest.mark.extras]

_APPLICATION = """
import os
from flask import Flask, request
from gossamer import GossamerError, PeerConfig, start_peer
from gossamer.client import attach
from gossamer.contrib.flask import register

app = Flask(__name__)
config = PeerConfig(join={seeds!r}, protocol={protocol!r}, bootstrap_wait=1)
peer = register(app, {peer}, "shop", port=8000, linger=0)
{at_import}

def marks():
    codes = {{reason.code for reason in peer.lookup("db").reasons}}
    return sorted(codes - {{"stalled", "overloaded"}})

@app.post("/")
def evaluate():
    try:
        return [os.getpid(), eval(request.get_data())]
    except GossamerError as error:
        return [os.getpid(), type(error).__name__]
"""
_GUNICORN = ("gunicorn", "shop:app", "-b", "0.0.0.0:8000", "-t", "120", "-w2")
# The command, the helper's argument, and a further line of the module.
_WAYS = {
    "one-process": (("flask", "-A", "shop", "run", "-h", "0.0.0.0", "-p", "8000"), "config", ""),
    "workers": ((*_GUNICORN, "--preload"), "config", ""),
    "attached": ((*_GUNICORN, "--preload"), "attach()", ""),
    "no-preload": (_GUNICORN, "config", ""),
    "peer-in-master": ((*_GUNICORN, "--preload"), "config", "peer.lookup('db')"),
    "given-peers": (_GUNICORN, "start_peer(config.beside_others())", ""),
}


class Server:
    """The application on a host of its own."""

    def __init__(self, lab, way):
        self.lab, self.way, self.host = lab, way, lab.host()
        self.port = 7940 if way == "attached" else 7941
        self.seed = f"{self.host.address}:{self.port}"
        self.workers = 1 if way == "one-process" else 2

    def start(self, *seeds):
        command, peer, at_import = _WAYS[self.way]
        if self.way == "attached":
            self.host.peer("agent", "--join", ",".join(seeds), "--bootstrap-wait", "1")
        program = _APPLICATION.format(seeds=seeds, protocol=QUICK, peer=peer, at_import=at_import)
        (self.host.directory / "shop.py").write_text(program)
        python = ("setsid", "env", "-C", str(self.host.directory), sys.executable, "-m")
        logged = ("sh", "-c", 'exec "$@" 2>"$0"', str(self.host.directory / "shop.log"))
        self.pid = self.lab.stack.enter_context(self.host.start(*logged, *python, *command)).pid
        self.lab.stack.callback(os.killpg, self.pid, signal.SIGKILL)
        self.in_workers("True")

    def reload(self):
        if self.workers > 1:
            old = Process.find(self.pid).children()
            os.kill(self.pid, signal.SIGHUP)
            eventually(lambda: not any(worker.is_alive for worker in old), 60)

    def in_workers(self, expression):
        """Return the first result of an expression in each worker."""
        results = {}

        # An open connection occupies a worker, so that the next one reaches another.
        def post():
            with suppress(OSError), ExitStack() as stack:
                links = [HTTPConnection("127.0.0.1", 8000, 60) for _ in range(self.workers)]
                for link in links:
                    stack.enter_context(closing(link)).request("POST", "/", None, length)
                for link in links:
                    link.send(expression.encode())
                    results.setdefault(*json.load(link.getresponse()))
            return len(results) >= self.workers

        length = {"Content-Length": len(expression)}
        eventually(lambda: self.host.call(post), 60, pause=0.2, what="all workers to respond")
        return list(results.values())

    def check(self, expression):
        assert self.in_workers(expression) == [True] * self.workers, self.in_workers("marks()")

    def until(self, expression):
        expected = [True] * self.workers
        eventually(lambda: self.in_workers(expression) == expected, 60, pause=0.2, what=expression)

    def await_seed_port(self):
        def connects():
            with socket.socket() as probe:
                return probe.connect_ex((self.host.address, self.port)) == 0

        eventually(lambda: self.host.call(connects), 10, pause=0.2, what="the seed's port")


def seeds_are_down(server, other):
    seed = other.peer("seed")
    seed.gossamer("kv", "put", "mode", "off")
    server.lab.cut([server.host], [other], refuse=True)
    server.start(other.seed)
    server.check("bool({'not-joined', 'alone', 'detached'} & {*marks()})")
    default = "peer.kv.put('mode', 'on', cas=0).text"
    assert {*server.in_workers(default)} <= {"Unavailable", "Unreachable"}
    if server.way not in ("one-process", "attached"):
        server.check("peer.joined(timeout=10) or bool(peer.kv.put(f'w/{os.getpid()}', ''))")
        server.until("len(peer.kv.items('w/')) == 2 and len(peer.lookup('shop')) == 1")
    server.lab.heal()
    server.until("not marks()")
    assert {*server.in_workers(default)} == {"Changed"}
    server.check("peer.kv.get('mode').text == 'off'")


def host_is_cut_off(server, other):
    other.peer("seed").register("db", "db-1")
    # A given peer meets its seeds before it knows its siblings.
    own_seed = [] if server.way == "given-peers" else [server.seed]
    server.start(other.seed, *own_seed)
    server.until("len(peer.lookup('db')) == len(peer.lookup('shop')) == 1")
    server.lab.cut([server.host], [other])
    server.until("('seed', 'dead') in [(row.name, row.status) for row in peer.members()]")
    is_marked = "bool({'loss', 'isolated'} & {*marks()}) and len(peer.lookup('db')) == 1"
    server.until(is_marked)
    for _ in range(2):  # the second generation joins through the keeper that has moved
        server.reload()
        if own_seed:
            server.await_seed_port()
        server.check(is_marked)
    server.lab.heal()
    server.until("not marks() and len(peer.lookup('db')) == 1")


def seed_is_reloaded(server, other):
    server.start(server.seed)
    server.until("len(peer.lookup('shop')) == 1 and not marks()")
    shop = "peer.lookup('shop', all=True)[0]"
    server.check(f"bool(peer.kv.put('mode', 'on') and peer.kv.put('tied', '', instance={shop}))")
    server.check(f"bool(peer.set_status('shop', {shop}.id, 'OUT_OF_SERVICE'))")
    server.reload()
    is_unchanged = f"{shop}.status == 'OUT_OF_SERVICE' and len(peer.kv.items()) == 2"
    server.check(f"{is_unchanged} and not marks()")
    server.await_seed_port()
    late = other.peer("late", "--join", server.seed)
    eventually(lambda: len(late.members("alive")) > 1, 30)
    server.until("sum('keeper' in row.name and row.status != 'left' for row in peer.members()) < 2")
    server.check(is_unchanged)
    server.check("bool(peer.kv.put(os.urandom(8).hex(), '', cas=0))")
    server.check("peer.secure(replicas=1) is None")


@pytest.mark.parametrize("way", sampled(_WAYS, in_ci=["one-process", "workers", "attached"]))
@pytest.mark.parametrize("promise", [seeds_are_down, host_is_cut_off, seed_is_reloaded])
def test_a_promise_holds_in_every_way(quick_lab, promise, way):
    promise(Server(quick_lab, way), quick_lab.host())
