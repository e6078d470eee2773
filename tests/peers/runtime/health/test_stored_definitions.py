"""Stored checks keep running after a rollback, or fail: their status never freezes."""

import json
import socket

import pytest
from real.ports import free_address
from real.processes import RunningPeer, eventually, peers_in
from releases.versions import earlier_version

from gossamer.peers.runtime.health import read_checks
from gossamer.peers.runtime.health._consul_kinds import BrokenCheck
from gossamer.peers.runtime.health._stored_definitions import read_stored, write_stored


@pytest.mark.parametrize(
    "exact",
    [
        {"tcp": 80, "interval": 1e9},
        {"http": "/", "redirects": "any"},
        {"http": "https://10.0.0.1/", "server_name": "a"},
        {"alias": "", "consul_node": "n"},
        {"alias": "db/1", "consul_id": "1"},
        {"tcp": "no port"},
    ],
)
def test_a_definition_is_stored_as_it_is(exact):
    definitions = [{**exact, "name": "c", "consul": True}]
    document = write_stored(definitions, read_checks(definitions))
    assert json.loads(document) == read_stored(document, ["c"])[0] == definitions


def test_the_exact_check_is_read_from_beside_a_simpler_one():
    exact = {"http": "/", "redirects": "any", "name": "c", "consul": True}
    stored = [{"http": "/", "name": "c", f"exact={json.dumps(exact)}": None}]
    assert read_stored(json.dumps(stored).encode(), ["c"])[0] == [exact]


def test_an_unreadable_check_fails_and_the_others_run():
    plans = read_stored(b'[{"name": "new", "quic": 1}, {"tcp": 80}]', ["new", "tcp"]).plans
    broken = {plan.name: isinstance(plan.check, BrokenCheck) for plan in plans}
    assert broken == {"new": True, "tcp": False}


@pytest.mark.processes
def test_a_consul_check_runs_after_a_rollback(tmp_path):
    program = earlier_version(tmp_path / "old")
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
