"""Stored checks keep running after a rollback, or fail: their status never freezes."""

import json
import socket
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest
from real.ports import free_address
from real.processes import RunningPeer, eventually, peers_in
from releases.versions import earlier_version

from gossamer.peers.runtime.health import read_checks
from gossamer.peers.runtime.health._consul_kinds import BrokenCheck
from gossamer.peers.runtime.health._stored_definitions import read_stored, write_stored


@pytest.mark.parametrize(
    ("exact", "fallback"),
    [
        ({"tcp": 80, "interval": "1s"}, {"tcp": 80, "interval": "1s"}),
        ({"tcp": 80, "interval": 1e9}, {"tcp": 80}),
        ({"http": "/", "redirects": "any"}, {"http": "/"}),
        ({"alias": "db/1", "consul_id": "1"}, {"alias": "db/1"}),
        ({"tcp": "no port"}, {"ttl": 1}),
    ],
)
def test_old_releases_read_a_fallback_and_this_one_the_exact_check(exact, fallback):
    definitions = [{**exact, "name": "c", "consul": True}]
    document = write_stored(definitions, read_checks(definitions))
    (entry,) = json.loads(document)
    assert {key: value for key, value in entry.items() if value} == {**fallback, "name": "c"}
    assert read_stored(document, ["c"])[0] == definitions


@pytest.mark.parametrize(
    "exact",
    [
        {"http": "https://10.0.0.1/", "server_name": "a"},
        {"alias": "", "consul_node": "n"},
        {"alias": "db-1", "consul_id": "db-1"},
    ],
)
def test_no_fallback_is_stored_that_could_fail_a_healthy_service(exact):
    assert json.loads(write_stored([exact], read_checks([exact]))) == [exact]


def test_an_unreadable_check_fails_and_the_others_run():
    plans = read_stored(b'[{"name": "new", "quic": 1}, {"tcp": 80}]', ["new", "tcp"]).plans
    broken = {plan.name: isinstance(plan.check, BrokenCheck) for plan in plans}
    assert broken == {"new": True, "tcp": False}


@pytest.mark.processes
def test_a_consul_check_runs_after_a_rollback(tmp_path):
    program = earlier_version(tmp_path / "old", "b654ab5f")
    flags = ("--data-dir", str(tmp_path / "data"))
    with socket.create_server(("127.0.0.1", 0)) as server, peers_in(tmp_path) as peers:
        new = peers.start("a", *flags)
        check = {"tcp": True, "interval": "1s", "fall": 1, "consul": True}
        new.register("db", "db-1", port=server.getsockname()[1], checks=[check])
        eventually(lambda: new.lookup("db"), 30)
        new.process.terminate()
        new.wait()
        ports = ("--bind", new.gossip, "--http", free_address())
        old = RunningPeer(tmp_path, "a", *flags, *ports, program=program)
        try:
            eventually(lambda: old.lookup("db"), 30)
            server.close()
            eventually(lambda: not old.lookup("db"), 30)
        finally:
            old.kill()


@pytest.mark.processes
def test_a_check_follows_its_redirect_after_a_rollback(tmp_path):
    paths = []

    class Redirecting(BaseHTTPRequestHandler):
        def do_GET(self):
            paths.append(self.path)
            self.send_response(200 if self.path == "/moved" else 302)
            self.send_header("Location", "/moved")
            self.end_headers()

    program = earlier_version(tmp_path / "old", "6fc8d742")
    flags = ("--data-dir", str(tmp_path / "data"))
    with HTTPServer(("127.0.0.1", 0), Redirecting) as server, ExitStack() as stack:
        Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        new = stack.enter_context(peers_in(tmp_path)).start("a", *flags)
        check = {"http": "/", "interval": "1s", "fall": 1, "redirects": "host", "consul": True}
        new.register("db", "db-1", port=server.server_port, checks=[check])
        eventually(lambda: new.lookup("db"), 30)
        new.process.terminate()
        new.wait()
        paths.clear()
        ports = ("--bind", new.gossip, "--http", free_address())
        old = RunningPeer(tmp_path, "a", *flags, *ports, program=program)
        stack.callback(old.kill)
        eventually(lambda: paths.count("/moved") > 1 and old.lookup("db"), 30)
