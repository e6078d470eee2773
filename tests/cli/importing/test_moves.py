"""Services move from Consul to real peers; the peer `old` plays Consul's servers."""

import json

import pytest
from real.command_line import gossamer
from real.importing import importing
from real.processes import eventually, peers_in
from vendors.consul_programs import address, ask

pytestmark = pytest.mark.processes

LIMIT = 15.0  # shorter than the time between two renewals of a copy
DEFINITIONS = [
    {"name": "web", "port": 80},
    {"name": "exp", "id": "nx", "port": 9100},
    {"name": "noport"},
    {"name": "loc", "address": "localhost", "port": 82},
    {"name": "db", "address": "192.0.2.7"},
]


@pytest.fixture
def peers(tmp_path):
    with peers_in(tmp_path) as peers:
        yield peers


def put(front, path, body):
    response = ask(front, "PUT", f"/v1/{path}", json.dumps(body))
    assert response.status == 200, response


def statuses(peer, service):
    instances = peer.ask("GET", f"/v1/services/{service}?all=true&portless=true")[1].get(
        "instances", ()
    )
    return sorted((row["source"], row["owner"], row["status"]) for row in instances)


@pytest.mark.parametrize("source", ["file", "http"])
def test_a_move_keeps_maintenance_and_leaves_no_copy(peers, tmp_path, source):
    """The nodes have other addresses than their peers, so the import must find the successors."""
    (files := tmp_path / "services").mkdir()
    consul = address(peers.start("old", "--cluster", "old", "--consul", "127.0.0.1:0"), "consul")
    mesh = peers.mesh(2, "--consul", "127.0.0.1:0", "--services-dir", str(files))
    drained, serving = (peer.name for peer in mesh)
    for number, node in enumerate((drained, serving), 1):
        for definition in DEFINITIONS:
            service = {"service": definition["name"], **definition}
            entry = {"Node": node, "Address": f"192.0.2.{number}", "Service": service}
            if node == drained:
                entry["Check"] = {"CheckID": "_node_maintenance", "Status": "critical"}
            put(consul, "catalog/register", entry)
    names = ("web", "exp", "noport", "loc")
    expected = [(source, drained, "OUT_OF_SERVICE"), (source, serving, "UP")]
    with importing(f"consul://{consul}", mesh[0]):
        eventually(lambda: len(statuses(mesh[1], "loc")) == 2, LIMIT)
        if source == "file":
            (files / "a.json").write_text(json.dumps({"services": DEFINITIONS}))
        for peer in mesh if source == "http" else ():
            for definition in DEFINITIONS[:-1]:
                put(address(peer, "consul"), "agent/service/register", definition)
        eventually(lambda: all({*expected} <= {*statuses(mesh[0], name)} for name in names), LIMIT)
    once = gossamer("import", f"consul://{consul}", "--once", http=mesh[0].http)
    assert f"nx on {drained}" in once.err
    assert f"on {serving}" not in once.err
    assert [statuses(mesh[0], name) for name in names] == [expected] * len(names)
    if source == "file":
        # It is one instance, to which Consul still routed through the second node.
        assert [row[::2] for row in statuses(mesh[0], "db")] == [("file", "UP")]
        result = gossamer("drain", "exp", "nx", http=mesh[0].http)
        assert (result.code, "other hosts have nx@" in result.err) == (0, True)


def test_a_copy_has_the_named_ports_and_the_region_address(peers):
    consul = address(peers.start("old", "--cluster", "old", "--consul", "127.0.0.1:0"), "consul")
    ports = [{"Name": "http", "Port": 8080, "Default": True}, {"Name": "grpc", "Port": 9090}]
    tagged = {"wan": {"Address": "203.0.113.7", "Port": 443}}
    service = {"Service": "api", "Ports": ports, "TaggedAddresses": tagged}
    put(consul, "catalog/register", {"Node": "n", "Address": "192.0.2.1", "Service": service})
    peer = peers.start("mesh")
    gossamer("import", f"consul://{consul}", "--once", http=peer.http)
    (copy,) = peer.ask("GET", "/v1/services/api")[1]["instances"]
    assert (copy["port"], copy["ports"]) == (8080, {"http": 8080, "grpc": 9090})
    assert copy["region_address"] == "203.0.113.7:443"


def test_consuls_port_accepts_the_id_that_register_prints_for_a_file(peers, tmp_path):
    peer, path = peers.start("a", "--consul", "127.0.0.1:0"), tmp_path / "a.json"
    path.write_text(json.dumps({"service": {"name": "job", "port": 82, "check": {"ttl": "1h"}}}))
    printed = gossamer("register", "--file", str(path), http=peer.http).out.strip()
    put(address(peer, "consul"), f"agent/check/pass/{printed}:check", None)
    put(address(peer, "consul"), f"agent/service/deregister/{printed}", None)
    assert statuses(peer, "job") == []
