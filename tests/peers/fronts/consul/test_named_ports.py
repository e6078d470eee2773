"""`Ports` of Consul 1.22, in requests and in files."""

import json

import pytest
import trio
from vendors.consul import open_client
from virtual.resolvers import open_resolver
from virtual.whole_peers import until
from virtual.whole_regions import open_regions

from gossamer import ConfigError
from gossamer.cli.importing._consul import _read_registration
from gossamer.peers.model import RECORD_BYTES
from gossamer.peers.runtime.sources.files._reading import parse_file

HTTP = {"Name": "http", "Port": 8080, "Default": True}
GRPC = {"Name": "grpc", "Port": 9090, "Default": False}
MANY = [GRPC | {"Name": f"p{number}"} for number in range(20)]


def other(name, port):
    return {"Name": name, "Port": port, "Default": False}


@pytest.fixture(params=["agent", "catalog", "file"])
def register(request, town, tmp_path):
    """Return a function that starts a peer with a definition of `api`."""

    async def register(**fields):
        service = {"Name": "api", "Address": "10.1.0.1", **fields}
        if request.param == "file":
            (tmp_path / "api.json").write_text(json.dumps({"service": service}))
        peer = await town.start(1, services_dir=tmp_path)
        async with open_client(peer) as client:
            if request.param == "agent":
                await client.register(**service)
            elif request.param == "catalog":
                service["Service"] = service.pop("Name")
                node = {"Node": "n", "Address": "10.1.0.1"}
                await client.done("catalog/register", node | {"Service": service})
        await trio.sleep(4)
        return peer

    return register


async def shown_service(peer):
    async with open_client(peer) as client:
        [entry] = await client.read("health/service/api")
    return entry["Service"]


async def test_lookups_and_dns_have_them(autojump_clock, register):
    peer = await register(Ports=[GRPC, HTTP])
    [instance] = peer.lookup("api")
    assert (instance.port, dict(instance.ports)) == (8080, {"grpc": 9090, "http": 8080})
    [record] = await open_resolver(peer).records("_grpc._tcp.api.service.consul", "SRV")
    assert record.split()[2] == "9090"


@pytest.mark.long
@pytest.mark.parametrize(
    ("others", "named"),
    [
        ([other("metrics", 8080)], {"metrics": 8080}),
        ([other("http", 81)], {}),
        ([other(name, 81) for name in ("", "8081", "a.b", "é", "x" * 64)], {}),
        ([other("none", 0), other("high", 65_536), GRPC], {"grpc": 9090}),
        (MANY, {each["Name"]: 9090 for each in MANY[:15]}),
    ],
)
async def test_ports_that_the_registry_refuses_are_only_returned(
    autojump_clock, register, others, named
):
    peer = await register(Ports=[HTTP, *others])
    assert dict(peer.lookup("api")[0].ports) == {"http": 8080, **named}
    service = await shown_service(peer)
    assert (service["Port"], service["Ports"]) == (8080, [HTTP, *others])
    assert set(service["TaggedAddresses"]) == {"lan_ipv4", "wan_ipv4"}


async def test_a_port_from_another_interface_is_a_tagged_address(autojump_clock, peer, client):
    await client.register(Name="api", Address="10.1.0.1", Ports=[HTTP, GRPC])
    [instance] = peer.lookup("api")
    peer.register_or_replace(instance.change(ports={"http": 8080, "grpc": 9091}))
    tagged = (await shown_service(peer))["TaggedAddresses"]
    assert ("http" in tagged, tagged["grpc"]["Port"]) == (False, 9091)


@pytest.mark.long
async def test_another_region_shows_only_the_tagged_addresses_that_were_sent(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        (eu,), (us,) = world["eu"], world["us"]
        wan = {"wan": {"Address": "192.0.2.1", "Port": 443}}
        async with open_client(us) as there, open_client(eu) as here:
            await there.register(Name="api", Ports=[HTTP, GRPC], TaggedAddresses=wan)
            await until(lambda: eu.lookup("api", region="us"), 60)
            assert dict(eu.lookup("api", region="us")[0].ports) == {"http": 443}
            [entry] = await here.read("health/service/api?dc=us")
    assert "http" not in entry["Service"]["TaggedAddresses"]


@pytest.mark.parametrize("empty", [None, [], {}, ""])
async def test_an_empty_value_means_no_ports(autojump_clock, peer, client, empty):
    await client.register(Name="api", Port=80, Ports=empty)
    assert not peer.lookup("api")[0].ports


async def test_they_do_not_make_a_service_too_large(autojump_clock, peer, client):
    ports = [HTTP, *(other(f"p{number:062}", 81) for number in range(15))]
    meta = {f"k{number}": "v" * 500 for number in range(64)}
    room = RECORD_BYTES - len(json.dumps([ports, meta], separators=(",", ":"))) - 300
    await client.register(Name="api", Ports=ports, Meta=meta, Tags=["t" * room])
    assert (await shown_service(peer))["Ports"] == ports


def test_a_file_with_another_form_names_the_right_one(tmp_path):
    data = json.dumps({"service": {"name": "api", "ports": {"grpc": 9090}}}).encode()
    with pytest.raises(ConfigError, match=r'names and whole numbers, as \[\{"name": "grpc"'):
        parse_file(tmp_path / "api.json", data, alone=True)


def test_an_import_copies_them():
    entry = {"Node": "n", "Address": "10.1.0.1", "ServiceName": "api", "ServicePort": 8080}
    registration = _read_registration(entry | {"ServicePorts": [HTTP, GRPC]})
    assert registration.ports == {"http": 8080, "grpc": 9090}
