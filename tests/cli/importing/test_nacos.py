"""`gossamer import nacos://…`, from recorded answers of real servers and from a peer's front."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest
from real.command_line import LIMIT, gossamer
from real.importing import await_event, importing
from real.needed import outside_ci
from real.ports import free_address
from real.processes import Peers, RunningPeer, eventually, meanwhile, peers_in
from vendors.recorded_nacos import recorded_nacos

from gossamer.cli.importing._eureka import RegistryUnavailable
from gossamer.cli.importing._nacos import NacosServers
from gossamer.peers.inputs import Credentials

pytestmark = pytest.mark.processes

# The tests send no beats.
PATIENT = {"preserved.heart.beat.timeout": "900000", "preserved.ip.delete.timeout": "900000"}


@pytest.fixture
def peers(tmp_path: Path) -> Iterator[Peers]:
    """Yield a starter of peers."""
    with peers_in(tmp_path) as starter:
        yield starter


def nacos(peer: RunningPeer) -> str:
    """Return the address for clients of Nacos."""
    found: str = peer.info()["addresses"]["nacos"][0]
    return found


def call(peer: RunningPeer, method: str, path: str, **fields: str) -> str:
    """Send a request as clients of Nacos do, and return the answer."""
    url = f"http://{nacos(peer)}/nacos/v1/{path}?{urlencode(fields)}"
    with urlopen(Request(url, method=method), timeout=LIMIT) as answer:
        text: str = answer.read().decode()
        return text


def hosts(peer: RunningPeer, service: str, namespace: str) -> list[str]:
    """Return the addresses that clients of Nacos find."""
    found = call(peer, "GET", "ns/instance/list", serviceName=service, namespaceId=namespace)
    return [each["ip"] for each in json.loads(found)["hosts"]]


def register(peer: RunningPeer, service: str, ip: str, **fields: str) -> None:
    """Register an instance as a client of Nacos does, but without beats."""
    metadata = json.dumps(PATIENT)
    fields = {"serviceName": service, "ip": ip, "port": "80", "metadata": metadata, **fields}
    call(peer, "POST", "ns/instance", **fields)


def instances(peer: RunningPeer, service: str) -> dict[str, dict[str, Any]]:
    """Return all instances of a service in the mesh, by address."""
    found = peer.ask("GET", f"/v1/services/{service}?all=true")[1].get("instances", ())
    return {each["address"]: each for each in found}


@pytest.mark.parametrize(
    ("server", "options"),
    [pytest.param("3.0.3", (), marks=outside_ci), ("2.5.1", ("--group", "shop"))],
)
def test_copies_have_all_fields_of_an_instance(
    peers: Peers, server: str, options: tuple[str, ...]
) -> None:
    """The group is a part of the service's name, and the cluster is a tag."""
    peer = peers.start("mesh")
    with recorded_nacos(server) as old:
        done = gossamer("import", f"nacos://{old}", *options, "--once", http=peer.http)
    assert done.code == 0, done.err
    found = instances(peer, "shop@@web")
    fields = ("id", "port", "tags", "metadata", "status", "source")
    assert [found["10.3.0.1"][each] for each in fields] == [
        "shop@@web-10.3.0.1-8080", 8080, ["c1"], {"v": "1"}, "UP", "import"
    ]  # fmt: skip
    assert (found["10.3.0.4"]["weight"], found["10.3.0.2"]["status"]) == (0, "DOWN")


async def test_a_user_logs_in_when_a_server_wants_one() -> None:
    """No message contains the password."""
    with recorded_nacos("3.0.3 with accounts") as old:

        async def ask(user: dict[str, str] | None) -> Any:
            servers = NacosServers([f"nacos://{old}"], Credentials(), user, "")
            return await servers.ask("v1/ns/instance/list?serviceName=x")

        with pytest.raises(RegistryUnavailable, match="set NACOS_USERNAME and NACOS_PASSWORD"):
            await ask(None)
        with pytest.raises(RegistryUnavailable, match="rejects NACOS_USERNAME") as refused:
            await ask({"username": "nacos", "password": "wrong"})
        assert "wrong" not in str(refused.value)
        found = await ask({"username": "nacos", "password": "secret12"})
        assert found["name"] == "DEFAULT_GROUP@@x"


def test_configurations_are_copied_on_request(peers: Peers) -> None:
    """A client of Nacos finds them at a peer, with their text and type."""
    peer = peers.start("mesh")
    with recorded_nacos("2.5.1") as old:
        done = gossamer(
            "import", f"nacos://{old}", "--group", "shop", "--kv", "--once", http=peer.http
        )
    assert done.code == 0, done.err
    assert "1 key" in done.out
    read = gossamer("kv", "get", "nacos/public/shop/a.yaml", http=peer.http)
    assert read.out == "x: 2 ä\n"


@outside_ci
def test_a_server_is_followed(peers: Peers) -> None:
    """What changes or ends at the server does so in the mesh; what the mesh has written stays."""
    old, new = peers.start("old", "--nacos", "127.0.0.1:0"), peers.start("new")
    for ip in ("10.0.0.1", "10.0.0.2"):
        register(old, "orders", ip)
    for name in ("a", "b"):
        call(old, "POST", "cs/configs", dataId=name, group="shop", content="1")
    with importing(f"nacos://{nacos(old)}", new, "--group", "DEFAULT_GROUP", "--kv") as command:
        register(old, "orders", "10.0.0.1", weight="7")
        eventually(lambda: instances(new, "orders")["10.0.0.1"]["weight"] == 7, LIMIT)
        call(old, "DELETE", "ns/instance", serviceName="orders", ip="10.0.0.2", port="80")
        eventually(lambda: instances(new, "orders").keys() == {"10.0.0.1"}, LIMIT)

        def read(name: str) -> str:
            return gossamer("kv", "get", f"nacos/public/shop/{name}", http=new.http).out

        call(old, "POST", "cs/configs", dataId="a", group="shop", content="2")
        eventually(lambda: read("a") == "2", LIMIT)
        gossamer("kv", "put", "nacos/public/shop/a", "of the mesh", http=new.http)
        call(old, "POST", "cs/configs", dataId="a", group="shop", content="3")
        await_event(command, "moved")
        call(old, "DELETE", "cs/configs", dataId="b", group="shop")
        eventually(lambda: read("b") == "", LIMIT)
        assert read("a") == "of the mesh"


@pytest.mark.parametrize("namespace", [pytest.param("", marks=outside_ci), "imp2"])
def test_a_service_with_a_slash_stays_in_its_namespace(peers: Peers, namespace: str) -> None:
    """It must not become the service `web` of the namespace `prod`."""
    peer = peers.start("mesh", "--nacos", "127.0.0.1:0")
    with recorded_nacos("2.5.1", renamed={"shop@@web": "DEFAULT_GROUP@@prod/web"}) as old:
        options = ("--group", "shop", "--once", "--namespace", namespace)
        gossamer("import", f"nacos://{old}", *options, http=peer.http)
    assert "10.3.0.1" in hosts(peer, "prod/web", namespace)
    assert hosts(peer, "web", "prod") == []


@outside_ci
def test_a_namespace_is_copied_into_the_same_one(peers: Peers) -> None:
    """Its clients find their services at a peer, and those of others do not."""
    old = peers.start("old", "--nacos", "127.0.0.1:0")
    new = peers.start("new", "--nacos", "127.0.0.1:0")
    register(old, "orders", "10.0.0.1", namespaceId="staging")
    call(old, "POST", "cs/configs", dataId="a", group="shop", tenant="staging", content="1")
    options = ("--namespace", "staging", "--group", "DEFAULT_GROUP", "--kv")
    with importing(f"nacos://{nacos(old)}", new, *options):
        assert hosts(new, "orders", "staging") == ["10.0.0.1"]
        assert hosts(new, "orders", "public") == []
        assert gossamer("kv", "get", "nacos/staging/shop/a", http=new.http).out == "1"
        call(
            old,
            "DELETE",
            "ns/instance",
            serviceName="orders",
            ip="10.0.0.1",
            port="80",
            namespaceId="staging",
        )
        eventually(lambda: hosts(new, "orders", "staging") == [], LIMIT)


@outside_ci
def test_copies_outlive_a_restart_of_the_server(peers: Peers) -> None:
    """A server lists nothing at first, until its clients have registered again."""
    new, place = peers.start("new"), free_address()
    old = peers.start("old", "--nacos", place)
    for ip in ("10.0.0.1", "10.0.0.2"):
        register(old, "orders", ip)
    with importing(f"nacos://{place}", new, "--group", "DEFAULT_GROUP") as command:
        old.kill()
        await_event(command, "away")
        old = peers.start("again", "--nacos", place)
        await_event(command, "back")
        register(old, "orders", "10.0.0.1", weight="7")
        await_event(command, "changed")
        assert instances(new, "orders").keys() == {"10.0.0.1", "10.0.0.2"}


@outside_ci
def test_services_move_to_the_mesh_without_a_gap(peers: Peers) -> None:
    """Callers see one instance all the time; the command ends when the old servers have stopped."""
    old = peers.start("old", "--nacos", "127.0.0.1:0")
    first, second = peers.mesh(2, "--nacos", "127.0.0.1:0")
    names = ("orders", "stock")
    for name in names:
        register(old, name, "10.0.0.1")
    address = f"nacos://{nacos(old)}"
    with importing(address, first, "--group", "DEFAULT_GROUP", "--keep", "1") as command:

        def is_there_once(name: str) -> bool:
            return len(second.ask("GET", f"/v1/services/{name}")[1]["instances"]) == 1

        eventually(lambda: all(instances(second, name) for name in names), LIMIT)
        with meanwhile({name: partial(is_there_once, name) for name in names}):
            for name in names:
                register(second, name, "10.0.0.1")
                sources = partial(instances, first, name)
                eventually(lambda look=sources: look()["10.0.0.1"]["source"] == "nacos", LIMIT)
                call(old, "DELETE", "ns/instance", serviceName=name, ip="10.0.0.1", port="80")
            old.kill()
            assert command.wait(LIMIT) == 0


@outside_ci
def test_a_service_can_go_back(peers: Peers) -> None:
    """Its new registration at the server counts when the one in the mesh has ended."""
    old = peers.start("old", "--nacos", "127.0.0.1:0")
    new = peers.start("new", "--nacos", "127.0.0.1:0")
    one = {"serviceName": "orders", "ip": "10.0.0.1", "port": "80"}
    register(new, "orders", "10.0.0.1")
    with importing(f"nacos://{nacos(old)}", new, "--group", "DEFAULT_GROUP") as command:
        for source in ("import", "nacos", "import"):
            if source == "import":
                call(new, "DELETE", "ns/instance", **one)
                register(old, "orders", "10.0.0.1")
                await_event(command, "copied", "orders-10.0.0.1-80")
            else:
                register(new, "orders", "10.0.0.1")
                call(old, "DELETE", "ns/instance", **one)
                # The command has seen what the server listed meanwhile.
                register(old, "stock", "10.0.0.1")
                await_event(command, "copied", "stock-10.0.0.1-80")
            assert instances(new, "orders")["10.0.0.1"]["source"] == source


def test_a_peer_of_the_mesh_itself_is_not_copied(peers: Peers) -> None:
    """Clients' lists of servers may have peers in them during a move."""
    peer = peers.start("mesh", "--nacos", "127.0.0.1:0")
    refused = gossamer("import", f"nacos://{nacos(peer)}", "--once", http=peer.http)
    assert refused.code == 3
    assert "a peer of this mesh" in refused.err


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["nacos://nacos:secret@10.0.0.5:8848"], "not the address of a Nacos server"),
        (["nacos://10.0.0.5:8848", "--datacenter", "a"], "--datacenter is for Consul"),
        (["consul://10.0.0.5:8500", "--group", "a"], "--group is for Nacos"),
        (["eureka://10.0.0.5:8761", "--kv"], "Eureka has no keys"),
    ],
)
def test_what_does_not_fit_is_refused(arguments: list[str], said: str) -> None:
    """The error shows an address without its password."""
    refused = gossamer("import", *arguments)
    assert (refused.code, said in refused.err, "secret" in refused.err) == (2, True, False)
