"""What a peer returns, it accepts back, and that changes no value.

Each document is made with a random choice of its optional fields, and once with all of them.
"""

import json
import random
from base64 import b64decode
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio
from real.command_line import gossamer
from real.processes import peers_in
from vendors import consul, eureka, nacos
from virtual.http_wire import serve_lab
from virtual.seeds import trial_seeds
from virtual.whole_peers import alive, open_town, until

from gossamer.peers.fronts.native._instance_routes import RegistrationJson
from gossamer.peers.model import InstanceJson
from gossamer.peers.runtime.peer import http_front

pytestmark = pytest.mark.long

PATH = "/v1/services/orders/instances/one"
METADATA = {"version": "2", "owner": "é & <b>"}


class Chooser(random.Random):
    """Seed 0 takes all optional fields."""

    def __init__(self, seed):
        super().__init__(seed)
        self.share = 1 if seed == 0 else 0.5

    def some(self, **fields):
        return {name: value for name, value in fields.items() if self.random() < self.share}


@asynccontextmanager
async def open_apis(rng):
    """Yield clients of all APIs of a peer, and `other`: the native API of a second one."""
    async with open_town() as town:
        town.network.name("orders.internal", "10.1.0.1")
        peer = await town.start(1, **rng.some(zone="z1", region="eu"))
        second = await town.start(2, **rng.some(zone="z2"))
        await until(lambda: alive(peer) == alive(second) == 2, 30)
        async with (
            serve_lab(http_front(peer).server(peer)) as lab,
            serve_lab(http_front(second).server(second)) as other,
            consul.open_client(peer) as consul_client,
            nacos.open_client(peer) as nacos_client,
            eureka.open_clients(peer) as eureka_clients,
        ):
            yield SimpleNamespace(
                peer=peer,
                native=lab.connect(),
                other=other.connect(),
                consul=consul_client,
                nacos=nacos_client,
                eureka=rng.choice(eureka_clients),
            )


async def send(wire, method, path, body=None, **headers):
    reply = await wire.ask(method, path, body, **headers)
    assert reply.status < 300, (reply.body, body)
    return reply


def without(document, *names):
    """Return a document without these fields, at any depth."""
    if isinstance(document, list):
        return [without(item, *names) for item in document]
    if not isinstance(document, dict):
        return document
    return {name: without(value, *names) for name, value in document.items() if name not in names}


def leaves(document, path=""):
    """Yield each value with its path, so that a failure names the field."""
    if isinstance(document, dict):
        for name, value in document.items():
            yield from leaves(value, f"{path}.{name}")
    else:
        yield f"{path} = {document}"


# Each of these registers an instance, and returns functions that read it and write it back.


async def native(apis, rng):
    values = rng.some(
        address="orders.internal",
        ports={"grpc": 9090},
        scheme="https",
        tags=["v2"],
        metadata=METADATA,
        weight=0,
        region_address="192.0.2.1:443",
    )
    lifetime = rng.choice([{}, {"ttl": 600}, {"permanent": True}, {"checks": [{"ttl": 600}]}])
    zone = {} if rng.share == 1 else rng.some(zone="given")
    port = 80 if "ports" in values or "scheme" in values else rng.choice([80, "none"])
    await send(apis.native, "PUT", PATH, {"port": port, **values, **lifetime, **zone})
    for path, body in rng.some(
        report={"status": "DOWN", "output": "no database"},
        status={"status": "OUT_OF_SERVICE", "reason": "repair", "expires": 600},
        failing={"reason": "stuck", "expires": 30, "tentative": True, "requests": "all"},
    ).items():
        await send(apis.native, "PUT", f"{PATH}/{path}", body)
    if rng.some(drain=True):
        await send(apis.native, "PUT", "/v1/drains?member=p1&force=true", {})

    async def read():
        [document] = (await send(apis.native, "GET", "/v1/services/orders?all&nearest")).json[
            "instances"
        ]
        return document

    return read, lambda document: send(apis.native, "PUT", PATH, document)


def consul_service(rng):
    return {"ID": "one", "Port": 80} | rng.some(
        Address="10.1.0.1",
        Tags=["v2"],
        Meta=METADATA,
        Weights={"Passing": 3, "Warning": 2},
        EnableTagOverride=True,
        TaggedAddresses={"wan": {"Address": "192.0.2.1", "Port": 443}},
    )


async def consul_agent(apis, rng):
    await apis.consul.register(Name="orders", **consul_service(rng))

    async def write(document):
        # Consul itself returns the name as `Service`, and takes it as `Name`.
        await apis.consul.register(Name=document["Service"], **without(document, "Service"))

    return lambda: apis.consul.read("agent/service/one"), write


async def consul_catalog(apis, rng):
    node = {"Node": "db-host", "Address": "10.1.0.2", **rng.some(NodeMeta={"rack": "4"})}
    service = {"Service": "orders", **consul_service(rng)}
    await apis.consul.done("catalog/register", {**node, "Service": service})

    async def read():
        [document] = await apis.consul.read("health/service/orders")
        return without(document, "CreateIndex", "ModifyIndex")

    async def write(document):
        node = {**without(document["Node"], "Meta"), "NodeMeta": document["Node"]["Meta"]}
        body = {**node, "Service": document["Service"], "Checks": document["Checks"]}
        await apis.consul.done("catalog/register", body)

    return read, write


async def eureka_instance(apis, rng):
    values = rng.some(
        status="DOWN",
        securePort={"$": 443, "@enabled": "true"},
        appGroupName="SHOP",
        asgName="orders-v2",
        vipAddress="orders,shop",
        secureHealthCheckUrl="https://orders-1.example/health",
    )
    await apis.eureka.register(eureka.instance(instanceId="one", **values))
    if rng.some(override=True):
        await apis.eureka.ask("PUT", "/apps/ORDERS/one/status?value=OUT_OF_SERVICE")

    async def read():
        return (await apis.eureka.read("/apps/ORDERS/one"))["instance"]

    return read, apis.eureka.register


async def nacos_instance(apis, rng):
    values = rng.some(
        weight=2.5, clusterName="east", enabled="false", metadata=json.dumps(METADATA)
    ) | {"ephemeral": rng.choice(["true", "false"])}
    await apis.nacos.register("orders", "10.1.0.1", **values)

    async def read():
        place = {"ip": "10.1.0.1", "port": 80, "clusterName": values.get("clusterName", "DEFAULT")}
        return await apis.nacos.read("v1/ns/instance", serviceName="orders", **place)

    async def write(document):
        fields = {
            name: value if isinstance(value, str) else json.dumps(value)
            for name, value in document.items()
        }
        fields = {**values, **fields, "serviceName": "orders"}
        await apis.nacos.done("POST", "v1/ns/instance", **fields)

    return read, write


# An edit gets a new stamp, and a registration renews the lease.
CHANGING = (
    "stamp", "updated_at", "rtt", "lastUpdatedTimestamp", "lastRenewalTimestamp", "actionType",
)  # fmt: skip


@pytest.mark.parametrize("seed", trial_seeds(100, quick=3))
@pytest.mark.parametrize(
    "register", [native, consul_agent, consul_catalog, eureka_instance, nacos_instance]
)
async def test_an_instance_is_accepted_back(autojump_clock, register, seed):
    rng = Chooser(seed)
    async with open_apis(rng) as apis:
        read, write = await register(apis, rng)
        await trio.sleep(8)  # until checks have decided
        [service] = apis.peer.services()
        [instance] = apis.peer.lookup(service.name, all=True)
        path = f"/v1/services/{service.name}/instances/{instance.id}".replace("#", "%23")

        async def state():
            await trio.sleep(0.5)
            shown = (await send(apis.native, "GET", path)).json
            return {*leaves(without({"own": await read(), "native": shown}, *CHANGING))}

        before = await state()
        for wire in (apis.native, apis.other):
            await send(wire, "PUT", path, (await send(wire, "GET", path)).json)
            assert sorted(await state() ^ before) == []
        await write(await read())
        assert sorted(await state() ^ before) == []


def test_a_registration_takes_every_field_of_an_instance():
    assert InstanceJson.__annotations__.keys() <= RegistrationJson.__annotations__.keys()


@pytest.mark.parametrize("seed", trial_seeds(20))
async def test_a_key_is_accepted_back(autojump_clock, seed):
    rng = Chooser(seed)
    async with open_apis(rng) as apis:
        kv, values = apis.peer.kv, (b"", "größe".encode(), rng.randbytes(9), rng.randbytes(9000))

        def state():
            return [(entry.key, entry.value, entry.content_type) for entry in kv.items("")]

        for number, value in enumerate(values):
            kv.put(f"app/{number}", value, **rng.some(content_type="text/csv; charset=utf-8"))
            await apis.consul.done(f"kv/consul/{number}?flags={rng.choice([0, 42])}", value)
        config = {"dataId": "app.yaml", "group": "SHOP"}
        await apis.nacos.done(
            "POST", "v1/cs/configs", content="a: é", **config, **rng.some(type="yaml")
        )
        before = state()

        for key in kv.keys():  # noqa: SIM118 - not a dict
            reply = await send(apis.native, "GET", f"/v1/kv/{key}")
            headers = {
                "Content_Type": reply.headers["content-type"],
                "If_Match": reply.headers["etag"],
            }
            await send(apis.native, "PUT", f"/v1/kv/{key}", reply.body, **headers)
        for entry in await apis.consul.read("kv/consul/?recurse"):
            query = f"flags={entry['Flags']}&cas={entry['ModifyIndex']}"
            await apis.consul.done(f"kv/{entry['Key']}?{query}", b64decode(entry["Value"] or ""))
        reply = await apis.nacos.ask("GET", "v1/cs/configs", **config)
        read = {"content": reply.body.decode(), "type": reply.headers["config-type"]}
        await apis.nacos.done("POST", "v1/cs/configs", **config, **read)

        assert state() == before


@pytest.mark.processes
def test_exports_and_traffic_rules_are_accepted_back(tmp_path):
    rules = ("--timeout", "1500ms", "--retries", "0", "--failover", "us,ap")
    with peers_in(tmp_path) as peers:
        peer, file = peers.start("a"), tmp_path / "export.json"

        def run(*words):
            result = gossamer(*words, http=peer.http)
            assert result.code == 0, result.err
            return result.out

        def state():
            items = json.loads(run("kv", "export"))["items"]
            fields = "key", "value", "encoding", "content_type"
            return [[*map(item.get, fields), bool(item.get("expires_at"))] for item in items]

        file.write_bytes(bytes(range(256)) * 40)
        run("kv", "put", "binary", "--file", str(file))
        run("kv", "put", "app/größe", "a,b", "--ttl", "1h", "--type", "text/csv")
        run("traffic", "orders", *rules)
        run("canary", "orders", "v2", "0.5%")
        run("traffic", "shop", "--retries", "2", "--namespace", "staging")
        before = state()
        for command in (("kv", "export"), ("traffic", "--json", "--namespace", "*")):
            file.write_text(run(*command))
            run("kv", "import", str(file))
            assert state() == before
