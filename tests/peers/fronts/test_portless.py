"""Instances without a port: who can show them does, and nobody gets one to call."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from trio.testing import MockClock
from vendors import consul, eureka, nacos
from virtual.http_wire import Wire, serve_lab
from virtual.resolvers import open_resolver
from virtual.whole_peers import Town, open_town, until

from gossamer.balance import Balancer
from gossamer.peers import BadInput, NoInstanceError, Peer
from gossamer.peers.fronts.eureka.server import EurekaMount
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.runtime.sources.files import read_services
from gossamer.peers.system.http import HttpFront


@pytest.fixture
async def town() -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


@pytest.fixture
async def peer(town: Town) -> Peer:
    """Return a peer with one instance of `jobs` that can be called, and one that cannot."""
    peer = await town.start(1)
    peer.register("jobs", id="api", address="10.1.0.1", port=80)
    peer.register("jobs", id="worker", address="10.1.0.2", port="none")
    return peer


@pytest.fixture
async def wire(peer: Peer) -> AsyncIterator[Wire]:
    front = HttpFront([NativeMount(peer), EurekaMount(), PrometheusMount()])
    async with serve_lab(front.server(peer)) as lab:
        yield lab.connect()


async def test_only_a_lookup_that_asks_for_them_shows_them(
    town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    """Gateways and attached programs of all versions follow all instances, and call those `UP`."""
    other = await town.start(2)
    await until(lambda: len(other.lookup("jobs", portless=True)) == 2, 10)
    for each in (peer, other):
        assert [one.port for one in each.lookup("jobs", portless=True, tag="!x")] == [80, 0]
        for found in (each.lookup("jobs", all=True), each.lookup("jobs", tag="!x")):
            assert [one.id for one in found] == ["api"]
        assert list(each.services()) == [("jobs", 2, 2)]


async def test_they_are_never_chosen(peer: Peer, autojump_clock: MockClock) -> None:
    """Also not as the last instance."""
    peer.deregister("jobs", "api")
    with pytest.raises(NoInstanceError):
        peer.choose("jobs")
    with pytest.raises(NoInstanceError), Balancer(peer, "jobs").call():
        pass
    with pytest.raises(BadInput, match="has no port"):
        peer.find("jobs", "worker").url()


async def test_an_instance_can_lose_its_port_and_get_one(
    town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    """Its record changes its family."""
    other = await town.start(2)
    peer.register_or_replace(peer.find("jobs", "api").change(port="none"))
    peer.register_or_replace(peer.find("jobs", "api").change(tags=["idle"]))
    peer.register_or_replace(peer.find("jobs", "worker").change(port=81))
    await until(lambda: [each.port for each in other.lookup("jobs", portless=True)] == [0, 81], 10)
    assert [each.id for each in other.lookup("jobs")] == ["worker"]


async def test_http_shows_them_on_request(wire: Wire, autojump_clock: MockClock) -> None:
    """The answers are cached apart."""
    for query, ports in (("", [80]), ("?portless", [80, 0]), ("?all", [80])):
        found = (await wire.get(f"/v1/services/jobs{query}")).json
        assert [each["port"] for each in found["instances"]] == ports


async def test_http_takes_none_but_no_other_missing_port(
    wire: Wire, autojump_clock: MockClock
) -> None:
    """The document of such an instance can be sent back, although it has port 0."""
    path = "/v1/services/jobs/instances/new"
    for body in ({}, {"port": 0}, {"port": None}):
        assert (await wire.ask("PUT", path, body)).status == 400
    shown = (await wire.ask("PUT", path, {"port": "none"})).json
    changed = (await wire.ask("PUT", path, {**shown, "weight": 2})).json
    assert (changed["port"], changed["weight"]) == (0, 2)


async def test_eureka_and_prometheus_leave_them_out(wire: Wire, autojump_clock: MockClock) -> None:
    """Their clients would connect to port 0."""
    assert list(await eureka.Client(wire).instances()) == ["api"]
    assert (await wire.get("/eureka/apps/JOBS/worker")).status == 404
    targets = (await wire.get("/v1/sd/prometheus?all")).json
    assert [each["targets"] for each in targets] == [["10.1.0.1:80"]]


async def test_an_instance_without_a_host_is_not_called_either(
    peer: Peer, wire: Wire, autojump_clock: MockClock
) -> None:
    """Nacos accepts `0.0.0.0`, which names no host."""
    async with nacos.open_client(peer) as client:
        await client.register("web", "0.0.0.0")
        with pytest.raises(NoInstanceError):
            peer.choose("web")
        assert list(await eureka.Client(wire).instances()) == ["api"]
        assert (await wire.get("/eureka/apps/WEB/web-0.0.0.0-80")).status == 404
        targets = (await wire.get("/v1/sd/prometheus?all")).json
        assert [each["targets"] for each in targets] == [["10.1.0.1:80"]]


async def test_dns_shows_them_as_consul_does(peer: Peer, autojump_clock: MockClock) -> None:
    """They have an address, and an SRV record with port 0."""
    resolver = open_resolver(peer)
    assert sorted(await resolver.records("jobs.service.gossamer")) == ["10.1.0.1", "10.1.0.2"]
    found = await resolver.records("jobs.service.gossamer", "SRV")
    assert sorted(each.split()[2] for each in found) == ["0", "80"]


@pytest.mark.parametrize("fields", [{}, {"Port": 0}, {"Port": None}])
async def test_consul_registers_and_lists_them(
    fields: dict[str, object], peer: Peer, autojump_clock: MockClock
) -> None:
    """The agent's own list has them too."""
    async with consul.open_client(peer) as client:
        await client.done("agent/service/register", {"Name": "mail", **fields})
        (entry,) = await client.read("health/service/MAIL?passing")
        assert (
            entry["Service"]["Port"] == (await client.read("agent/services"))["mail"]["Port"] == 0
        )
        assert "mail" in await client.read("catalog/services")
        assert not peer.lookup("mail")
        await client.done("agent/service/deregister/mail")
        assert not peer.knows("mail")


async def test_consuls_default_port_of_several_is_the_port(
    peer: Peer, autojump_clock: MockClock
) -> None:
    """Since Consul 1.22, a service may have `Ports` in place of `Port`."""
    ports = [{"Name": "admin", "Port": 81}, {"Name": "http", "Port": 80, "Default": True}]
    async with consul.open_client(peer) as client:
        await client.done("agent/service/register", {"Name": "mail", "Ports": ports})
    assert [each.port for each in peer.lookup("mail")] == [80]


async def test_nacos_registers_and_lists_port_0(peer: Peer, autojump_clock: MockClock) -> None:
    """Dubbo registers its consumers so."""
    async with nacos.open_client(peer) as client:
        await client.register("mail", "10.1.0.3", port=0)
        await client.beat("mail", "10.1.0.3", port=0)
        assert [each["port"] for each in (await client.hosts("mail")).values()] == [0]
        assert not peer.lookup("mail")
        await client.done("DELETE", "v1/ns/instance", serviceName="mail", ip="10.1.0.3", port=0)
        assert not peer.knows("mail")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.json", '{"service": {"name": "mail"}}'),
        ("a.json", '{"service": {"name": "mail", "port": 0}}'),
        ("a.toml", '[[service]]\nname = "mail"\nport = "none"'),
    ],
)
def test_service_files_have_them(name: str, text: str, tmp_path: Path) -> None:
    """Only Consul's files may leave the port out."""
    (tmp_path / name).write_text(text)
    assert [each.port for each in read_services(tmp_path / name)] == ["none"]
