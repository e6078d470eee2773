"""Eureka clients that have two peers of one mesh in their list of servers."""

import pytest
import trio
from trio.testing import MockClock
from vendors.eureka import instance, open_clients

from gossamer.peers import Peer
from gossamer.testing import memory_mesh

ONE = "/apps/ORDERS/orders-1.example:orders:8080"
BEAT = f"{ONE}?status=UP&lastDirtyTimestamp=1769860800000"


@pytest.mark.long
async def test_a_client_carries_on_at_another_peer_and_consumers_never_lose_it(
    autojump_clock: MockClock,
) -> None:
    """When its peer crashes, a client renews at the next one, and consumers see no change."""
    async with memory_mesh(2) as mesh, open_clients(mesh.peers[1]) as (client, _):
        async with open_clients(mesh.peers[0]) as (first, _):
            await first.register(instance())
            await mesh.agreed()
            before = await client.read("/apps")
            mesh.crash(0)
        assert before["applications"]["apps__hashcode"] == "UP_1_"
        for second in range(200):
            if second % 10 == 5:
                assert (await client.ask("PUT", BEAT)).status == 200
            assert await client.read("/apps") == before
            await trio.sleep(1)
        assert mesh.peers[1].find("orders", instance()["instanceId"]).owner == "peer-1"


@pytest.mark.long
async def test_a_change_at_one_peer_is_in_the_delta_of_the_other(
    autojump_clock: MockClock,
) -> None:
    """A change stays in the delta for 3 minutes, even a deletion.

    Each peer has its own versions.
    """
    async with (
        memory_mesh(2) as mesh,
        open_clients(mesh.peers[0]) as (one, _),
        open_clients(mesh.peers[1]) as (other, _),
    ):
        await one.register(instance())
        await trio.sleep(1)
        ((_, shown),) = (await other.instances("/apps/delta")).items()
        assert shown["actionType"] == "ADDED"
        assert (await one.ask("PUT", f"{ONE}/status?value=OUT_OF_SERVICE")).status == 200
        await trio.sleep(1)
        ((_, shown),) = (await other.instances("/apps/delta")).items()
        assert (shown["actionType"], shown["status"]) == ("MODIFIED", "OUT_OF_SERVICE")
        assert (await other.ask("DELETE", ONE)).status == 200
        await trio.sleep(1)
        for client in (one, other):
            ((_, shown),) = (await client.instances("/apps/delta")).items()
            assert shown["actionType"] == "DELETED"
        versions = {
            (await each.read("/apps"))["applications"]["versions__delta"] for each in (one, other)
        }
        assert len(versions) == 2
        told = []
        for _ in range(8):
            told.append(len(await other.instances("/apps/delta")))
            await trio.sleep(30)
        assert (told[:6], told[-1]) == ([1] * 6, 0)


@pytest.mark.long
async def test_the_first_delta_of_a_peer_has_earlier_deletions(autojump_clock: MockClock) -> None:
    """A peer follows changes from its first request on, and a client may come from another peer."""
    async with memory_mesh(2) as mesh:
        for name in ("early", "late", "here"):
            mesh.peers[0].register("stock", id=name, port=80)
        await trio.sleep(1)
        mesh.peers[0].deregister("stock", "early")
        await trio.sleep(100)
        mesh.peers[0].deregister("stock", "late")
        await trio.sleep(100)
        async with open_clients(mesh.peers[1]) as (client, _):
            found = await client.instances("/apps/delta")
        actions = {name: each["actionType"] for name, each in found.items()}
        assert actions == {"late": "DELETED", "here": "ADDED"}


async def test_a_version_fits_into_32_bits(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    """After the largest number, versions continue with 1. Each state has a new one."""
    monkeypatch.setattr("secrets.randbelow", lambda most: most - 2)
    async with open_clients(peer) as (client, _):
        versions = []
        for number in range(5):
            versions.append(int((await client.read("/apps"))["applications"]["versions__delta"]))
            await client.register(instance(number))
    assert versions == [(1 << 31) - 2, (1 << 31) - 1, 1, 2, 3]


@pytest.mark.long
async def test_a_peer_that_has_not_joined_hides_nothing_from_its_clients(
    autojump_clock: MockClock,
) -> None:
    """Clients would trust an empty list, so they get 503.

    They can register, and are listed later.
    """
    async with memory_mesh(1) as mesh:
        for number in range(500):
            mesh.peers[0].register("stock", id=str(number), port=80)
        mesh.network.cut(["10.0.0.1"], ["10.0.0.9"])
        async with open_clients(await mesh.start(ip="10.0.0.9")) as (client, _):
            await client.register(instance())
            assert (await client.ask("PUT", BEAT)).status == 200
            mesh.heal()
            statuses: list[int] = []
            while not statuses or statuses[-1] != 200:
                replies = [
                    await client.ask("GET", path)
                    for path in ("/apps", "/apps/delta", "/apps/ORDERS", "/vips/orders")
                ]
                statuses += [reply.status for reply in replies]
                await trio.sleep(0.001)
            assert set(statuses) == {503, 200}
            assert len(await client.instances()) == 501
