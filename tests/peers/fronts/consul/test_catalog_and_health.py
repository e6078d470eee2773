"""The catalog and the health endpoints list the same instances."""

from random import Random

import pytest
import trio
from real.needed import outside_ci, sampled
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town, until

from gossamer.peers import Peer

SERVICES = ("web", "db", "exporter")


async def check_agreement(client: Client) -> int:
    """Compare all lists of instances, and return the number of those on dead hosts."""
    everywhere, on_dead_hosts = set(), 0
    for name in SERVICES:
        health = await client.read(f"health/service/{name}")
        listed = {(entry["Node"]["Node"], entry["Service"]["ID"]) for entry in health}
        catalog = await client.read(f"catalog/service/{name}")
        assert {(entry["Node"], entry["ServiceID"]) for entry in catalog} == listed
        tags = {tag for entry in health for tag in entry["Service"]["Tags"]}
        summary = (await client.read("catalog/services")).get(name)
        assert (summary is not None, set(summary or ())) == (bool(health), tags)
        everywhere |= listed
        first_checks = [entry["Checks"][0] for entry in health]
        on_dead_hosts += sum(
            (check["CheckID"], check["Status"]) == ("serfHealth", "critical")
            for check in first_checks
        )
    for node in (entry["Node"] for entry in await client.read("catalog/nodes")):
        expected = {name for host, name in everywhere if host == node}
        checks = await client.read(f"health/node/{node}")
        assert {check["ServiceID"] for check in checks} - {""} == expected
        assert set((await client.read(f"catalog/node/{node}"))["Services"]) == expected
        services = (await client.read(f"catalog/node-services/{node}"))["Services"]
        assert {service["ID"] for service in services} == expected
    return on_dead_hosts


async def act(rng: Random, town: Town, running: dict[int, Peer], reader: Client) -> None:
    number, name = rng.randrange(2, 5), rng.choice(SERVICES)
    if number not in running:
        if rng.random() < 0.3:
            running[number] = await town.start(number)
        else:
            await reader.put("catalog/deregister", {"Node": f"p{number}", "ServiceID": name})
        return
    async with open_client(running[number]) as client:
        match rng.choice(["register", "register", "fail", "maintain", "remove", "native", "crash"]):
            case "register":
                check = {"TTL": "1h", "Status": "passing"}
                await client.register(Name=name, Port=80, Tags=[f"t{number}"], Check=check)
            case "fail":
                await client.put(f"agent/check/fail/service:{name}")
            case "maintain":
                await client.put(f"agent/maintenance?enable={rng.random() < 0.5}")
            case "remove":
                await client.put(f"agent/service/deregister/{name}")
            case "native":
                running[number].register(name, port=81, ttl=rng.choice([None, 20]))
            case "crash":
                running.pop(number).abort()


@pytest.mark.long
@pytest.mark.parametrize("seed", sampled(range(3), in_ci=[2]))
async def test_they_agree_in_every_state_of_a_history(
    seed: int, town: Town, client: Client, autojump_clock: MockClock
) -> None:
    rng, on_dead_hosts = Random(seed), 0
    running = {number: await town.start(number) for number in range(2, 5)}
    for number, peer in running.items():
        async with open_client(peer) as owner:
            await owner.register(Name=SERVICES[number % 3], Port=80)
    for _ in range(25):
        await act(rng, town, running, client)
        await trio.sleep(rng.choice([0.3, 2, 10]))
        on_dead_hosts += await check_agreement(client)
    assert on_dead_hosts, "the history has not reached the states that matter"


@pytest.mark.long
@pytest.mark.parametrize("others", [0, pytest.param(150, marks=outside_ci)])
async def test_a_watch_of_the_catalog_sees_a_dead_hosts_service_end(
    others: int, town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    host = await town.start(2)
    async with open_client(host) as owner:
        await owner.register(Name="exporter", Port=9187, Tags=["metrics"])
        for number in range(others):
            await owner.register(Name="web", ID=f"web-{number}", Port=number + 1)
    await trio.sleep(5)
    host.abort()
    await until(lambda: not peer.knows("exporter"), 60)
    before = await client.get("catalog/services")
    assert before.json["exporter"] == ["metrics"]
    assert await check_agreement(client) == others + 1
    assert await client.read("health/service/exporter")

    async def deregister() -> None:
        await trio.sleep(1)
        await client.another().done("catalog/deregister", {"Node": "p2", "ServiceID": "exporter"})

    async with trio.open_nursery() as nursery:
        nursery.start_soon(deregister)
        with trio.fail_after(5):
            index = before.headers["x-consul-index"]
            assert "exporter" not in await client.read(f"catalog/services?index={index}")
    assert await client.read("health/service/exporter") == []


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 150])
async def test_a_peer_that_joins_later_lists_a_dead_hosts_services(
    count: int, town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    """Otherwise a restart of the peer that Prometheus reads would end the alert."""
    host = await town.start(2)
    async with open_client(host) as owner:
        for port in range(1, count + 1):
            await owner.register(Name="exporter", ID=f"exporter-{port}", Port=port)
    await trio.sleep(3)
    host.abort()
    await until(lambda: not peer.knows("exporter"), 60)
    later = await town.start(3)
    async with open_client(later) as client:
        assert not later.info().joined
        await client.get("agent/services")  # reads the nodes while there are no others
        await later.joined()
        await trio.sleep(3)
        assert await check_agreement(client) == count


async def test_the_catalog_has_the_locality_and_the_socket_path(client, autojump_clock):
    locality = {"Region": "eu", "Zone": "a"}
    await client.register(Name="web", Locality=locality, SocketPath="/run/web.sock")
    (entry,) = await client.read("catalog/service/web")
    assert (entry["ServiceLocality"], entry["ServiceSocketPath"]) == (locality, "/run/web.sock")
