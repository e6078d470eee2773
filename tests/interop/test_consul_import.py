"""`gossamer import` with a real Consul agent, as consul.md describes."""

import json
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from real.command_line import gossamer
from real.importing import await_event, importing
from real.needed import only_all
from real.ports import free_address
from real.processes import Peers, RunningPeer, eventually, meanwhile
from vendors.consul_programs import NODE, Agent, address, agent_in, ask, needs_consul
from vendors.eureka_programs import Program

pytestmark = needs_consul

LIMIT = 30.0


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[Agent]:
    """Yield a Consul agent."""
    with agent_in(tmp_path) as agent:
        yield agent


def put(agent: Agent, path: str, body: object = None) -> None:
    """Change something in Consul; text is sent unchanged."""
    text = body if isinstance(body, str | None) else json.dumps(body)
    answer = ask(agent.http, "PUT", f"/v1/{path}", text)
    assert answer.status == 200, answer


def register(agent: Agent, name: str, **fields: Any) -> None:
    """Register a service with a check that the client reports."""
    body = {"Name": name, "Port": 8080, "Check": {"TTL": "1h", "Status": "passing"}, **fields}
    put(agent, "agent/service/register", body)


def instances(peer: RunningPeer, service: str) -> dict[str, Any]:
    """Return all instances of a service in the mesh, by id."""
    found = peer.ask("GET", f"/v1/services/{service}?all=true")[1].get("instances", ())
    return {each["id"]: each for each in found}


def sources(peer: RunningPeer, service: str) -> list[str]:
    """Return where each instance comes from."""
    return [each["source"] for each in instances(peer, service).values()]


def test_the_catalog_is_followed(agent: Agent, peers: Peers) -> None:
    """Copies have all fields of a service, and the state of its checks."""
    peer = peers.start("mesh", "--consul", "127.0.0.1:0")
    register(agent, "orders", ID="o-1", Tags=["v2"], Meta={"team": "a"}, Weights={"Passing": 3})
    with importing(f"consul://{agent.http}", peer):
        (copy,) = instances(peer, "orders").values()
        fields = ("address", "port", "tags", "metadata", "weight", "status", "source")
        assert [copy[each] for each in fields] == [
            "127.0.0.1", 8080, ["v2"], {"team": "a"}, 3, "UP", "import"
        ]  # fmt: skip

        def passing() -> list[str]:
            found = ask(address(peer, "consul"), "GET", "/v1/health/service/orders?passing").json
            return [each["Service"]["ID"] for each in found]

        assert passing() == ["o-1"]
        put(agent, "agent/check/fail/service:o-1?note=disk")
        eventually(lambda: passing() == [], LIMIT)
        checks = ask(address(peer, "consul"), "GET", "/v1/health/checks/orders").json
        assert [(each["CheckID"], each["Output"]) for each in checks] == [("service:o-1", "disk")]
        put(agent, "agent/check/pass/service:o-1")
        eventually(lambda: passing() == ["o-1"], LIMIT)
        put(agent, "agent/service/maintenance/o-1?enable=true")
        eventually(lambda: passing() == [], LIMIT)
        register(agent, "orders", ID="o-2")
        eventually(lambda: passing() == ["o-2"], LIMIT)
        put(agent, "agent/service/deregister/o-1")
        eventually(lambda: len(instances(peer, "orders")) == 1, LIMIT)


@only_all
def test_odd_entries_are_copied_or_named(agent: Agent, peers: Peers) -> None:
    """None of them stops the others; a service at `localhost` replaces only its own copy."""
    peer = peers.start("h2", "--consul", "127.0.0.1:0")
    front = address(peer, "consul")
    exporter = {"Address": "localhost", "Port": 9100}
    disk = {"CheckID": "disk", "Name": "disk", "Status": "warning"}
    for node, service in (
        *((node, {"Service": "exporter", **exporter}) for node in ("h1", "h2")),
        *(("h1", {"Service": name, "Port": 80}) for name in ("prod/orders", "..")),
        ("h1", {"Service": "worker"}),
    ):
        entry = {"Node": node, "Address": "192.0.2.7", "Service": service, "Check": disk}
        put(agent, "catalog/register", entry)
    put(agent, "kv/app/", "")
    done = gossamer("import", f"consul://{agent.http}", "--once", "--kv", "--json", http=peer.http)
    told = [json.loads(line) for line in done.out.splitlines()]
    assert {each["service"] for each in told if each["event"] == "refused"} == {"prod/orders", ".."}
    assert done.code == 1
    assert ask(front, "GET", "/v1/kv/?keys").json == ["app/"]
    (worker,) = ask(front, "GET", "/v1/health/service/worker").json
    assert [each["Status"] for each in worker["Checks"] if each["CheckID"] == "disk"] == ["warning"]
    ask(front, "PUT", "/v1/agent/service/register", json.dumps({"Name": "exporter", **exporter}))
    assert {name: each["source"] for name, each in instances(peer, "exporter").items()} == {
        "exporter@localhost": "import",
        "exporter@localhost@h2": "http",
    }


@only_all
def test_another_datacenter_needs_a_region(tmp_path: Path, agent: Agent, peers: Peers) -> None:
    """The command says so, unless the peer has it."""
    agent.kill()
    agent.process = Program(tmp_path, "consul", [*agent.process.args, "-datacenter=eu1"]).process
    agent.await_ready()
    for name, options in (("without", ()), ("with", ("--region", "eu1"))):
        peer = peers.start(name, *options)
        done = gossamer("import", f"consul://{agent.http}", "--once", http=peer.http)
        assert (done.code, "--region eu1" in done.err) == (0, not options)


def test_copies_outlive_a_restart_of_consul(tmp_path: Path, agent: Agent, peers: Peers) -> None:
    """An agent in memory lists nothing at first; only what ends afterwards ends in the mesh."""
    peer = peers.start("mesh")
    for name in ("o-1", "o-2"):
        register(agent, "orders", ID=name)
    both = {"o-1@127.0.0.1", "o-2@127.0.0.1"}
    with importing(f"consul://{agent.http}", peer) as command:
        agent.kill()
        await_event(command, "away")
        agent.process = Program(tmp_path, "consul", agent.process.args).process
        agent.await_ready()
        await_event(command, "back")
        register(agent, "orders", ID="o-1", Port=9090)
        await_event(command, "changed")
        assert peer.lookup("orders") == both
        put(agent, "agent/service/deregister/o-1")
        await_event(command, "withdrawn")
        assert peer.lookup("orders") == {"o-2@127.0.0.1"}


def test_keys_are_followed_with_their_flags(agent: Agent, peers: Peers) -> None:
    """A key that a client of the mesh has written keeps its value."""
    peer = peers.start("mesh", "--consul", "127.0.0.1:0")
    put(agent, "kv/app/host?flags=42", "10.0.0.7")
    put(agent, "kv/app/port", "5432")

    def keys() -> dict[str, tuple[str, int]]:
        found = ask(address(peer, "consul"), "GET", "/v1/kv/app?recurse").json
        return {each["Key"]: (b64decode(each["Value"]).decode(), each["Flags"]) for each in found}

    with importing(f"consul://{agent.http}", peer, "--kv") as command:
        assert keys() == {"app/host": ("10.0.0.7", 42), "app/port": ("5432", 0)}
        put(agent, "kv/app/host?flags=43", "10.0.0.8")
        await_event(command, "changed")
        assert keys()["app/host"] == ("10.0.0.8", 43)
        ask(address(peer, "consul"), "PUT", "/v1/kv/app/host", "of the mesh")
        put(agent, "kv/app/host", "of Consul")
        await_event(command, "moved")
        ask(agent.http, "DELETE", "/v1/kv/app?recurse")
        await_event(command, "withdrawn")
        assert keys() == {"app/host": ("of the mesh", 0)}


def test_services_move_to_the_mesh_without_a_gap(agent: Agent, peers: Peers) -> None:
    """Their own registrations replace the copies; the command ends when Consul has stopped."""
    first, second = peers.mesh(2, "--consul", "127.0.0.1:0")
    names = ("orders", "stock")
    for name in names:
        register(agent, name, Address="192.0.2.7")
    with importing(f"consul://{agent.http}", first, "--keep", "1") as command:
        lookups = {name: partial(second.lookup, name) for name in names}
        eventually(lambda: all(look() for look in lookups.values()), LIMIT)
        with meanwhile(lookups):
            for name in names:
                service = json.dumps({"Name": name, "Port": 8080, "Address": "192.0.2.7"})
                path = "/v1/agent/service/register"
                assert ask(address(second, "consul"), "PUT", path, service).status == 200
                eventually(lambda name=name: sources(first, name) == ["http"], LIMIT)
            agent.kill()
            assert command.wait(LIMIT) == 0


def test_other_servers_are_refused(agent: Agent, peers: Peers) -> None:
    """The command names the reason, and copies nothing."""
    peer = peers.start("mesh", "--consul", "127.0.0.1:0")
    for address_, options, said in (
        (peer.http, (), "not a Consul agent"),
        (address(peer, "consul"), (), "a peer of this mesh"),
        (agent.http, ("--datacenter", "dc7"), "No path to datacenter"),
        (free_address(), (), "(Connection refused)"),
    ):
        refused = gossamer("import", f"consul://{address_}", "--once", *options, http=peer.http)
        assert refused.code == 3
        assert said in refused.err
    # This edition has no namespaces: its services must not be copied as those of one.
    arguments = "import", f"consul://{agent.http}", "--once"
    refused = gossamer(*arguments, http=peer.http, CONSUL_NAMESPACE="staging")
    assert (refused.code, "Namespaces is a Consul Enterprise" in refused.err) == (3, True)
    assert gossamer(*arguments, "--kv", http=peer.http, CONSUL_NAMESPACE="staging").code == 2


def test_what_peers_lack_is_named_before_anyone_moves(agent: Agent, peers: Peers) -> None:
    peer = peers.start("mesh")

    def notices() -> list[str]:
        command = ["import", f"consul://{agent.http}", "--once", "--json", "--http", peer.http]
        result = gossamer(*command)
        assert result.code == 0, result
        events = map(json.loads, result.out.splitlines())
        return [json.dumps(event) for event in events if event["event"] == "notice"]

    assert notices() == []
    put(agent, "session/create", {"Name": "rabbitmq"})
    put(agent, "config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
    query = json.dumps({"Name": "nearest-db", "Service": {"Service": "db"}})
    assert ask(agent.http, "POST", "/v1/query", query).status == 200
    sessions, queries, entries = notices()
    assert "live sessions: rabbitmq on node-1" in sessions
    assert "prepared queries: nearest-db" in queries
    assert "config entries: service-defaults web" in entries


def test_a_caller_that_selects_by_node_metadata_fails_no_lookup(tmp_path, peers):
    """The printed request runs as it is, and its metadata outlasts the import and a restart."""
    metadata = {"rack": "r1", "owner": "Zoë's $team"}
    settings = [f"-node-meta={key}:{value}" for key, value in metadata.items()]
    front = free_address()
    options = "--consul", front, "--data-dir", str(tmp_path / "state")
    peer = peers.start(NODE, *options)

    def selected(server):
        found = ask(server, "GET", "/v1/health/service/web?passing&node-meta=rack:r1").json
        return [each["Service"]["Port"] for each in found]

    with agent_in(tmp_path, *settings) as agent:
        register(agent, "web")
        eventually(lambda: selected(agent.http) == [8080], LIMIT)
        trial = gossamer("import", f"consul://{agent.http}", "--once", http=peer.http)
        (request,) = (line for line in trial.err.splitlines() if line.startswith("curl "))
        assert subprocess.check_output(["sh", "-c", request], timeout=LIMIT) == b"true"
        with (
            importing(f"consul://{agent.http}", peer, "--keep", "1") as command,
            meanwhile({"web": partial(selected, front)}),
        ):
            service = json.dumps({"Name": "web", "Port": 8080})
            assert ask(front, "PUT", "/v1/agent/service/register", service).status == 200
            put(agent, "agent/service/deregister/web")
            eventually(lambda: sources(peer, "web") == ["http"], LIMIT)
            agent.kill()
            assert command.wait(LIMIT) == 0
    peer.kill()
    peers.start(NODE, *options)
    assert selected(front) == [8080]
    assert ask(front, "GET", "/v1/agent/self").json["Meta"] == metadata
