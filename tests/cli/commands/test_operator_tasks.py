"""Commands accept the names and forms that other commands print or suggest."""

from contextlib import suppress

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
        running.abort()  # a test joins it to a mesh that has ended, so its keys are lost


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
    config = PeerConfig(name="b", bind="127.0.0.1:0", join=peer.info().address)
    with suppress(SystemExit), run_in_thread(config) as other:
        other.register("db", port=5432)
        peer.wait_for("db", timeout=30)
        raise SystemExit(1)
    eventually(lambda: "failed at b" in run("services").err, 30)
    assert "failed at b" in run("lookup db").err
    assert ["lost", "db"] in [line.split() for line in run("info").out.splitlines()]
    assert "lost_services" not in run("services --namespace red --json").json()
    assert run("accept-loss db").code == 0
    assert "db" not in run("services").err


def test_list_and_drain_a_host(peer, run, monkeypatch):
    monkeypatch.setattr("gossamer.cli.commands.selectors._PAGE", 2)
    for address, port in (("10.0.1.7", 1), ("10.0.1.7", 2), ("10.0.1.7", 3), ("10.0.1.70", 1)):
        peer.register("api", namespace="red", address=address, port=port)
    assert "  red/api: 3\n" in run("maintenance on --host 10.0.1.7 --reason kernel").out
    listed = run("instances --host 10.0.1.7 --json").json()["instances"]
    assert [row["status"] for row in listed] == ["OUT_OF_SERVICE"] * 3
    assert "drained host  10.0.1.7" in run("info").out
    undrained = run("undrain red/api 10.0.1.7:1")
    assert "maintenance of host 10.0.1.7: kernel" in undrained.out
    assert "still holds; to end it, run: gossamer maintenance off --host 10.0.1.7" in undrained.err
    assert "--force" in run("maintenance on --host 10.0.1.70").err
    assert "Still drained: host 10.0.1.7" in run("maintenance off").err
    assert run("maintenance off --host 10.0.1.7 --host 10.0.1.8").code == 2
    assert run("maintenance off --host 10.0.1.7").code == 0
    assert run("instances --host 10.0.1.7").out.count(" UP ") == 3


def test_a_drain_says_what_it_covers_and_what_was_meant():
    config = PeerConfig(name="web-3", zone="eu-1a", bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as peer:

        def run(command):
            return gossamer(*command.split(), http=peer.info().http_address)

        peer.register("db", address="10.0.0.9", port=1, id="d")
        peer.register("web", address="10.0.0.10", port=1, id="w")
        peer.register("mail", address="10.0.0.11", port=1, permanent=True)
        refused = run("maintenance on --host WEB-3")
        assert (refused.code, peer.info().drains) == (2, ())
        assert "--host 10.0.0.9 or --host 10.0.0.10 or --member web-3" in refused.err
        for selector, meant in {
            "--host web-3 --force": "--member web-3",
            "--host 10.0.0.99": "--host 10.0.0.9",
            "--host 127.0.0.1": "--member web-3",
            "--host web-3.eu.example.com": "--member web-3",
            "--zone eu1a": "--zone eu-1a",
            "--member web-4": "--member web-3",
        }.items():
            in_advance = run(f"maintenance on {selector}")
            assert (in_advance.code, f"Did you mean {meant}?" in in_advance.err) == (0, True)
        assert "drained" not in run("members").out

        run("maintenance on --host 10.0.0.9 --force --reason kernel")
        assert "1 of 3 instances drained with host 10.0.0.9" in run("members").out
        assert "web is left with nothing UP." in run("drain web w").out
        rows = [line.split() for line in run("maintenance list").out.splitlines()]
        assert [row[:3] + row[6:] for row in (rows[1], rows[2], rows[-1])] == [
            ["host", "10.0.0.9", "1", "kernel"],
            ["host", "10.0.0.99", "0", "matches", "nothing"],
            ["instance", "web/w", "1", "-"],
        ]
        assert "10.0.0.99 (matches nothing)" in run("info").out

        peer.set_status("web", "w", "OUT_OF_SERVICE", reason="maintenance of the disk")
        assert "maintenance of the disk" in run("maintenance list").out

        for selector in ("--member web-3 --force", ""):
            run(f"maintenance on {selector}")
            drains = run("maintenance list --json").json()["drains"]
            own = [(row["name"], row["reason"]) for row in drains if row["kind"] == "instance"]
            assert own == [("web/w", "maintenance of the disk")]
        run("maintenance off")
        run("maintenance off --member web-3")

        run("undrain web w")
        begun = run("maintenance on")
        assert (begun.code, "  web: 1, nothing is left UP\n" in begun.out) == (0, True)
        taken_out = {service.name for service in peer.services() if not service.up}
        assert taken_out == {line.split()[0][:-1] for line in begun.out.splitlines()[1:]}
        assert "maintenance of web-3 still holds" in run("undrain web w").err
        assert run("maintenance list --json").json()["drains"][-1]["kind"] == "peer"
