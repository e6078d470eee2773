"""What an import meets in weeks: expired logins, odd names, restarts, and failures that last."""

import json
from collections.abc import Iterator
from functools import partial
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos_3_2 import nacos_3_2
from vendors.old_registry import ANSWERS
from vendors.recorded_nacos import TOKEN, recorded_nacos

from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.cli.importing._consul import Answer, ConsulRegistry
from gossamer.cli.importing._consul_keys import ConsulKeys
from gossamer.cli.importing._copy_loop import ImportEvent, ImportFollower, look_up
from gossamer.cli.importing._eureka import ForeignRegistry, RegistryUnavailable
from gossamer.cli.importing._instance_copies import InstanceCopies
from gossamer.cli.importing._key_copies import KeyCopies, follow_keys
from gossamer.cli.importing._nacos import NacosRegistry, NacosServers
from gossamer.cli.importing._nacos_keys import NacosKeys
from gossamer.cli.importing._polling import UntimedCopies
from gossamer.peers.inputs import Credentials, routes
from gossamer.peers.model import KeyValue

# Nacos' answer to a name that its check of parameters refuses.
ILLEGAL = 400, "Param 'dataId' is illegal, illegal characters should not appear in the param.\r\n"


class Mesh:
    """A peer as the import sees it, and the events that the import reports."""

    def __init__(self) -> None:
        self.epoch = 1
        self.keys: dict[str, KeyValue] = {}
        self.instances: dict[str, dict[str, Any]] = {}
        self.refusal: Exception | None = None
        """The answer to each write."""
        self.events: list[ImportEvent] = []

    def told(self, what: str) -> list[str | None]:
        return [each.key or each.service for each in self.events if each.what == what]

    def values(self) -> dict[str, bytes]:
        return {key: each.value for key, each in self.keys.items()}

    def copies(self) -> KeyCopies:
        return KeyCopies(self, self.events.append)

    def follower(self, registry: Any, copies: InstanceCopies) -> ImportFollower:
        return ImportFollower(registry, copies, self, self.events.append, interval=1, patience=900)

    def every_instance(self, service: str) -> list[dict[str, Any]]:
        return [each for path, each in self.instances.items() if f"/services/{service}/" in path]

    def ask(self, line: routes.RequestLine, body: Any = None, **rest: Any) -> Any:
        if line.method == "GET":
            schema = {"schema": {"properties": ["status", "address", "port", "source", "foreign"]}}
            put = {"put": {"requestBody": {"content": {"application/json": schema}}}}
            return {
                "epoch": self.epoch,
                "paths": {"/v1/services/{service}/instances/{id}": put},
                "items": [each.to_json() for each in self.keys.values()],
            }
        if line.method == "DELETE":
            self.instances.pop(line.path, None) or self.keys.pop(line.path.removeprefix("/v1/kv/"))
        elif self.refusal is not None:
            raise self.refusal
        elif isinstance(body, bytes):
            key = line.path.removeprefix("/v1/kv/")
            self.keys[key] = stored(key, body, rest["content_type"])
        elif body is not None:
            name = parse_qs("id=" + line.path.rpartition("/")[2])["id"][0]
            self.instances[line.path] = {**body, "id": name, "stamp": str(body), "owner": "a"}
            return self.instances[line.path]
        return {}


def stored(key: str, value: bytes, content_type: str) -> KeyValue:
    """Return a key as a peer lists it."""
    return KeyValue(key, value, content_type, by="a", written_at=0, expires_at=None, stamp="1")


@pytest.fixture
def mesh(monkeypatch: pytest.MonkeyPatch) -> Mesh:
    """Return a peer that answers without threads, which would race with a virtual clock."""

    async def run_sync(call: Any, *arguments: object, **_: object) -> Any:
        await trio.lowlevel.checkpoint()
        return call(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", run_sync)
    return Mesh()


# Nacos


@pytest.mark.sockets
async def test_an_expired_login_is_renewed() -> None:
    """Nacos judges a token that comes with a login, and not the password."""
    valid = [f"Bearer {TOKEN}"]

    def expire(target: str, _: str, token: str | None) -> tuple[int, Any] | None:
        if token is not None and token not in valid:
            return 403, {"message": "Code: 401, Message: token invalid!."}
        if "login" in target:
            valid.append(f"Bearer {TOKEN}")
        return None

    with recorded_nacos("3.0.3 with accounts", first=expire) as old:
        user = {"username": "nacos", "password": "secret12"}
        servers = NacosServers([f"nacos://{old}"], Credentials(), user, "")
        for _ in range(3):
            assert (await servers.ask("v1/ns/instance/list?serviceName=x"))["hosts"] == []
            valid.clear()


@pytest.mark.sockets
@pytest.mark.parametrize("version", ["2.5", "2.0"])
async def test_a_protect_threshold_makes_no_copy_healthy(version: str) -> None:
    """Nor does a service that Nacos refuses to show keep the others away."""

    def answer(target: str, *_: object) -> tuple[int, Any] | None:
        url = urlsplit(target)
        if url.path.endswith("service/list"):
            return 200, {"count": 2, "doms": ["a b", "pt"]}
        if url.path.endswith("ns/instance"):
            return 200, {"healthy": "ip=10.3.2.1" in target}
        if version == "2.0" and "healthyOnly" in target:  # see `ServiceUtil` in its source
            hosts = [{"ip": f"10.3.2.{n}", "port": 80, "clusterName": "DEFAULT"} for n in (1, 2)]
            return 200, {"hosts": hosts, "reachProtectionThreshold": True}
        return ILLEGAL if "a+b" in target else None

    with recorded_nacos("2.5.1 at a threshold", first=answer) as old:
        servers = NacosServers([f"nacos://{old}"], Credentials(), None, "")
        registry = NacosRegistry(servers, ["DEFAULT_GROUP"])
        await registry.fetch_all()
    odd, *hosts = (each for _, each in sorted(registry.listing.entries.items()))
    assert [registry.read(each)[0].status for each in hosts] == ["UP", "DOWN"]
    assert (odd.key[0], "illegal" in odd.problem) == ("a b", True)


@pytest.fixture
def texts() -> Iterator[tuple[dict[str, tuple[int, str]], NacosServers]]:
    """Yield a Nacos, and its answer for each configuration that it lists."""
    answers = {"good": (200, "1")}

    def answer(target: str, form: str, _: object) -> tuple[int, Any] | None:
        if "listener" in target:
            lines = parse_qs(form)["Listening-Configs"][0].split("\x01")
            return (200, "good%02g%01\n") if len(lines) == 2 else ILLEGAL
        if "search=accurate" in target:
            return 200, {"pageItems": [{"dataId": each, "group": "g"} for each in answers]}
        return answers.get(parse_qs(urlsplit(target).query).get("dataId", [""])[0])

    with recorded_nacos("2.5.1", first=answer) as old:
        yield answers, NacosServers([f"nacos://{old}"], Credentials(), None, "")


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("name", "answer"),
    [
        ("订单.yaml", (200, "x")),
        ("other/g/a", (200, "x")),
        ("cipher-a", (200, "x")),
        ("checked", ILLEGAL),
        ("..", (404, "config data not exist\n")),
    ],
)
async def test_an_odd_configuration_is_named_once_and_stops_no_other(
    mesh: Mesh, texts: Any, name: str, answer: tuple[int, str]
) -> None:
    """Later changes of the others arrive too."""
    answers, servers = texts
    answers[name] = answer
    keys = NacosKeys(servers, mesh.copies())
    for text in "123":
        answers["good"] = 200, text
        assert await keys.copy() == 1
        assert mesh.values() == {"nacos/public/g/good": text.encode()}
    assert mesh.told("refused") == [f"nacos/public/g/{name}"]


@pytest.mark.sockets
async def test_an_odd_service_that_is_left_hides_no_end_of_the_others():
    names = ["a b", "pt"]

    def answer(target, *_):
        if "service/list" in target:
            return 200, {"doms": names}
        return ILLEGAL if "a+b" in target else None

    with recorded_nacos("2.5.1 at a threshold", first=answer) as old:
        servers = NacosServers([f"nacos://{old}"], Credentials(), None, "")
        registry = NacosRegistry(servers, ["DEFAULT_GROUP"])
        await registry.fetch_all()
        names.remove("pt")
        await registry.fetch()
    assert len(registry.listing.take_changes().ended) == 2


@pytest.fixture(params=[404, 410, 501])
def without_version_1(request):
    """Yield a Nacos 3.2 with this status for a missing path, and a client of it."""
    with nacos_3_2(request.param) as (server, address):
        user = {"username": "nacos", "password": "secret12"}
        yield server, NacosServers([f"nacos://{address}"], Credentials(), user, "")


@pytest.mark.sockets
@pytest.mark.parametrize("groups", [[], ["shop"]])
async def test_version_3_2_gives_all_clusters_with_their_true_health(without_version_1, groups):
    server, servers = without_version_1
    server.add("shop", "web", "10.0.0.1")
    server.add("shop", "web", "10.0.0.2", clusterName="east")
    server.add("shop", "web", "10.0.0.3", healthy=False)
    server.add("shop", "web", "10.0.0.4", enabled=False)
    server.add("workshop", "web", "10.0.0.5")
    server.services["shop", "empty"] = []
    registry = NacosRegistry(servers, groups)

    async def statuses():
        await registry.fetch()
        return {each.document["ip"]: each.status for each in registry.listing.entries.values()}

    others = {} if groups else {"10.0.0.5": "UP"}
    assert await statuses() == {"10.0.0.1": "UP", "10.0.0.2": "UP", "10.0.0.3": "DOWN", **others}
    server.services["shop", "web"].clear()
    server.asked.clear()
    assert await statuses() == others
    assert "v1/ns/instance/list" not in server.asked


@pytest.mark.sockets
async def test_version_3_2_is_polled_for_changed_configurations(mesh, without_version_1):
    server, servers = without_version_1
    keys = NacosKeys(servers, mesh.copies())
    for texts, reads in [
        ({"a": "x: ä", "b": "1"}, 2),
        ({"a": "x: ä", "b": "1"}, 0),
        ({"a": "x: 2", "b": "1"}, 1),
        ({"a": "x: 2"}, 1),
    ]:
        server.texts = {("g", name): text for name, text in texts.items()}
        server.asked.clear()
        assert await keys.copy() == len(texts)
        assert mesh.values() == {f"nacos/public/g/{x}": text.encode() for x, text in texts.items()}
        assert server.asked.count("v3/client/cs/config") == reads
    assert "yaml" in mesh.keys["nacos/public/g/a"].content_type


@pytest.mark.sockets
async def test_a_server_that_gives_only_names_is_no_success(mesh, without_version_1):
    server, servers = without_version_1
    server.add("shop", "web", "10.0.0.1")
    server.texts["g", "a"] = "1"
    server.removed = {"v3/admin/ns/instance/list", "v3/client/ns/instance/list"}
    server.removed.add("v3/client/cs/config")
    with pytest.raises(RegistryUnavailable, match="lists services, but no instances"):
        await NacosRegistry(servers, []).fetch_all()
    with pytest.raises(RegistryUnavailable, match="gives no configuration"):
        await NacosKeys(servers, mesh.copies()).copy()


# Eureka


async def test_an_application_with_a_slash_stays_out_of_other_namespaces(mesh: Mesh) -> None:
    """It would be the service `orders` of the namespace `prod`."""

    class Servers:
        url, ahead, is_peer = "http://192.0.2.1:8761/eureka", 0.0, True

        def ask(self, _: str) -> Any:
            return json.loads(json.dumps(ANSWERS[0]["apps"]).replace("PAYMENTS", "PROD/ORDERS"))

    await mesh.follower(ForeignRegistry(Servers(), 900), InstanceCopies()).copy()
    assert mesh.told("refused") == ["prod/orders"]
    assert set(mesh.told("copied")) == {"orders"}


# Consul


class Consul:
    """The agents of a Consul cluster."""

    url = "consul://192.0.2.1:8500"

    def __init__(self) -> None:
        self.index = 10
        self.nodes = {"n1": "192.0.2.1"}
        """The address of the service `shop` at each node."""
        self.node_address = "192.0.2.9"
        self.checks: list[dict[str, str]] = []
        self.keys = {"a": (3, "MQ=="), "b": (4, "MQ==")}
        self.failure: RegistryUnavailable | None = None

    def check(self, status: str, output: str = "", service: str = "shop") -> None:
        names = {"Node": "n1", "CheckID": "c", "Name": "c", "Notes": "", "ServiceID": service}
        self.checks = [{**names, "Status": status, "Output": output}]

    async def ask(self, path: str, **_: object) -> Answer:
        if self.failure is not None:
            raise self.failure
        service = {"ServiceID": "shop", "ServiceName": "shop", "ModifyIndex": 5}
        answers = {
            "catalog/nodes": [{"ID": "", "Node": each} for each in self.nodes],
            "catalog/services": {"consul": [], "shop": []},
            "catalog/service/shop": [
                {**service, "Node": node, "Address": self.node_address, "ServiceAddress": address}
                | {"ServicePort": 80 if address == "localhost" else 80 + int(node[1:])}
                for node, address in self.nodes.items()
            ],
            "health/state/any": self.checks,
            "kv/": [
                {"Key": key, "ModifyIndex": index, "Flags": 0, "Value": value}
                for key, (index, value) in self.keys.items()
            ],
        }
        return Answer(self.index, answers.get(path))


@pytest.mark.parametrize(("address", "end"), [("localhost", "n2"), ("172.17.0.2", "82")])
async def test_two_nodes_with_one_id_and_address_are_two_copies(
    mesh: Mesh, address: str, end: str
) -> None:
    """The later one keeps its id when the first ends, also after a restart of the command."""
    consul = Consul()
    consul.nodes = {"n1": address, "n2": address}

    def start() -> ImportFollower:
        registry = ConsulRegistry(consul, [], partial(look_up, mesh))
        return mesh.follower(registry, UntimedCopies())

    await start().copy()
    ids = sorted(each["id"] for each in mesh.instances.values())
    assert ids == [f"shop@{address}", f"shop@{address}@{end}"]
    del consul.nodes["n1"]
    follower = start()
    await follower.copy()
    assert follower.copies.copied.keys() == {("shop", ids[1])}


async def test_a_service_that_has_moved_does_not_stand_for_that_of_another_node(mesh: Mesh) -> None:
    """Both say `localhost`."""
    consul = Consul()
    consul.nodes = {"n2": "localhost"}
    own = {"id": "shop@localhost", "address": "localhost", "port": 80, "owner": "n1"}
    mesh.instances["/v1/services/shop/instances/own"] = own
    registry = ConsulRegistry(consul, ["n1", "n2"], partial(look_up, mesh))
    await mesh.follower(registry, UntimedCopies()).copy()
    assert [(each.what, each.id) for each in mesh.events] == [("copied", "shop@localhost@n2")]


@pytest.mark.parametrize("node_address", ["127.0.0.1", "192.0.2.9"])
@pytest.mark.parametrize("peer", ["n1", "N1"])
async def test_a_service_without_an_address_replaces_its_copy(mesh, node_address, peer):
    """Its peer has another address than its node; the copy from another node stays."""
    consul = Consul()
    consul.nodes, consul.node_address = {"n1": "", "n2": ""}, node_address
    registry = ConsulRegistry(consul, [peer, "n2"], partial(look_up, mesh))
    follower = mesh.follower(registry, UntimedCopies())
    await follower.copy()
    own = {"id": f"shop@{peer}", "address": "198.51.100.1", "port": 81, "owner": peer}
    mesh.instances["/v1/services/shop/instances/own"] = own
    consul.check("warning")  # a change, so that the import does not wait for the next renewal
    await follower.copy()
    ids = {instance["id"] for instance in mesh.instances.values()}
    assert ids == {own["id"], f"shop@{node_address}@n2"}
    assert mesh.told("moved") == ["shop"]


async def test_a_refused_instance_is_named_once(mesh: Mesh) -> None:
    """The output of its check may change for weeks."""
    consul, mesh.refusal = Consul(), UserError("too large")
    follower = mesh.follower(ConsulRegistry(consul, []), UntimedCopies())
    for output in "abc":
        consul.check("critical", output)
        await follower.copy()
    assert mesh.told("refused") == ["shop"]


async def test_a_copy_that_cannot_be_marked_down_ends(mesh: Mesh) -> None:
    """It would get calls for two more minutes."""
    consul = Consul()
    follower = mesh.follower(ConsulRegistry(consul, []), UntimedCopies())
    await follower.copy()
    assert mesh.instances
    consul.check("critical")
    mesh.refusal = UserError("too large")
    await follower.copy()
    assert not mesh.instances


async def test_a_change_outlives_a_failure_of_the_peer(mesh: Mesh) -> None:
    """It does not wait for the next renewal."""
    consul = Consul()
    follower = mesh.follower(ConsulRegistry(consul, []), UntimedCopies())
    await follower.copy()
    consul.check("critical")
    mesh.refusal = NoPeer("away")
    with pytest.raises(ExceptionGroup):
        await follower.copy()
    mesh.refusal = None
    await follower.copy()
    assert [each["status"] for each in mesh.instances.values()] == ["DOWN"]


async def test_copies_come_back_at_once_after_a_restart_of_the_peer(mesh: Mesh) -> None:
    """They do not wait for their next renewal."""
    follower = mesh.follower(ConsulRegistry(Consul(), []), UntimedCopies())
    await follower.copy()
    mesh.epoch, mesh.instances = 2, {}
    await follower.copy()
    assert len(mesh.instances) == 1


@pytest.mark.parametrize("is_denied", [True, False])
async def test_a_registry_that_refuses_the_login_is_not_gone(
    mesh: Mesh, autojump_clock: MockClock, is_denied: bool
) -> None:
    """The command must not say that all is done."""
    consul = Consul()
    consul.failure = RegistryUnavailable("no", is_denied=is_denied)
    denial = await mesh.follower(ConsulRegistry(consul, []), UntimedCopies()).follow()
    assert (denial is not None, len(mesh.told("away"))) == (is_denied, 1)


async def test_keys_come_back_after_a_restart_of_the_peer(mesh: Mesh) -> None:
    """It may have no disk."""
    keys = ConsulKeys(Consul(), mesh.copies())
    await keys.copy()
    mesh.epoch, mesh.keys = 2, {}
    await keys.copy()
    assert mesh.values() == {"a": b"1", "b": b"1"}


async def test_a_key_is_copied_when_the_store_has_room_again(mesh: Mesh) -> None:
    """Until then it is named once."""
    keys, mesh.refusal = ConsulKeys(Consul(), mesh.copies()), NegativeAnswer("full")
    assert [await keys.copy(), await keys.copy()] == [0, 0]
    mesh.refusal = None
    assert (await keys.copy(), mesh.told("refused")) == (2, ["a", "b"])


@pytest.mark.parametrize(
    ("index", "now", "left"),
    [
        (11, {"a": (3, "MQ==")}, {"a": b"1"}),
        (11, {"a": (3, "Mg==")}, {"a": b"2", "b": b"1"}),
        (3, {"a": (3, "MQ==")}, {"a": b"1", "b": b"1"}),
    ],
    ids=["the same Consul", "a new one with the same indexes", "an earlier state"],
)
async def test_after_an_outage_only_deleted_keys_end(
    mesh: Mesh, index: int, now: dict[str, tuple[int, str]], left: dict[str, bytes]
) -> None:
    """Those that Consul may have lost stay, and are named."""
    consul = Consul()
    keys = ConsulKeys(consul, mesh.copies())
    await keys.copy()
    consul.failure = RegistryUnavailable("away")
    with pytest.raises(RegistryUnavailable):
        await keys.copy()
    consul.failure, consul.index, consul.keys = None, index, now
    await keys.copy()
    assert (mesh.values(), mesh.told("kept")) == (left, ["b"] if "b" in left else [])


async def test_keys_that_cannot_be_read_are_reported_once(
    mesh: Mesh, autojump_clock: MockClock
) -> None:
    """The instances may still be readable, so nothing else would say it."""
    consul = Consul()
    consul.failure = RegistryUnavailable("403")
    with trio.move_on_after(100):
        await follow_keys(ConsulKeys(consul, mesh.copies()), 1, mesh.events.append)
    assert mesh.events == [ImportEvent("keys-away", said="403")]
