"""Commands accept the names and forms that other commands print or suggest."""

import pytest
from real.command_line import gossamer
from real.ports import free_address
from real.processes import eventually
from virtual.canned_peer import canned_peer

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.model import KV_BATCH

pytestmark = pytest.mark.sockets


@pytest.fixture(scope="module")
def peer():
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as running:
        yield running


@pytest.fixture
def run(peer):
    return lambda command: gossamer(*command.split(), http=peer.info().http_address)


def test_drain_by_address_show_and_undrain(run):
    run("register orders --address 10.0.0.9 --port 8080")
    assert run("drain orders 10.0.0.9:8080 --expires 1h --reason disk").code == 0
    assert "(disk) until" in run("status orders 10.0.0.9:8080").out
    assert run("undrain orders 10.0.0.9:8080").out == "orders 10.0.0.9:8080 is UP.\n"
    assert run("drain orders 10.0.0.9:8081").code == 1
    run("register orders --address 10.0.0.9 --port 8080 --id second")
    assert "give one id" in run("drain orders 10.0.0.9:8080").err
    assert "omit --namespace" in run("lookup orders --namespace default").err
    assert "10.0.0.9:8080" in run("events --since 10m").out


def test_delete_a_prefix(peer, run):
    peer.kv.put_all({f"app/{number}": "1" for number in range(KV_BATCH)})
    peer.kv.put_all({"app/a/b": "1", "apple": "1"})
    assert run("kv delete -r app/").out == f"Deleted {KV_BATCH + 1} keys.\n"
    assert run("kv list").out == "apple\n"
    assert run("kv rm -r app/").code == 1


def test_join_can_wait_for_the_seed(run):
    assert run(f"join {free_address()} --wait 0").code == 1
    with run_in_thread(PeerConfig(name="seed", bind="127.0.0.1:0")) as seed:
        assert "one mesh with seed" in run(f"join {seed.info().address} --wait 30").out


def test_events_since_a_time_begin_after_the_last_older_one(monkeypatch):
    events = [{"id": f"a-{minute}", "at": f"2026-01-31T11:{minute}:00Z"} for minute in (40, 49, 51)]
    recent = {"events": events[2:]}
    canned_peer(monkeypatch, {"/v1/events": {"events": events}, "/v1/events?since=a-49": recent})
    assert gossamer("events", "--since", "10m", "--json").json() == recent


def test_commands_name_a_lost_service_until_it_is_accepted(peer, run):
    with run_in_thread(PeerConfig(name="b", bind="127.0.0.1:0", join=peer.info().address)) as other:
        other.register("db", port=5432)
        peer.wait_for("db", timeout=30)
    eventually(lambda: "b left the mesh" in run("services").err, 30)
    assert ["gone", "db"] in [line.split() for line in run("info").out.splitlines()]
    assert "lost_services" not in run("services --namespace red --json").json()
    assert run("accept-loss db").code == 0
    assert "db" not in run("services").err


def test_list_and_drain_a_host(peer, run, monkeypatch):
    monkeypatch.setattr("gossamer.cli.commands.maintenance._PAGE", 2)
    for address, port in (("10.0.1.7", 1), ("10.0.1.7", 2), ("10.0.1.7", 3), ("10.0.1.70", 1)):
        peer.register("api", namespace="red", address=address, port=port)
    assert "  red/api: 3\n" in run("maintenance on --host 10.0.1.7 --reason kernel").out
    listed = run("instances --host 10.0.1.7 --json").json()["instances"]
    assert [row["status"] for row in listed] == ["OUT_OF_SERVICE"] * 3
    assert "drained host  10.0.1.7" in run("info").out
    assert "maintenance of host 10.0.1.7: kernel" in run("undrain red/api 10.0.1.7:1").out
    assert "--force" in run("maintenance on --host 10.0.1.70").err
    assert "Still drained: host 10.0.1.7" in run("maintenance off").err
    assert run("maintenance off --host 10.0.1.7 --host 10.0.1.8").code == 2
    assert run("maintenance off --host 10.0.1.7").code == 0
    assert run("instances --host 10.0.1.7").out.count(" UP ") == 3
