"""Queries that wait for a change (`index` and `wait`)."""

import random

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import Peer


async def index_of(client: Client, path: str) -> int:
    return int((await client.get(path)).headers["x-consul-index"])


@pytest.mark.parametrize(
    "path", ["health/service/web", "catalog/service/web", "catalog/services", "health/state/any"]
)
async def test_a_query_waits_for_a_change_of_its_own_list(
    path: str, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.register("web", port=80, id="1")
    peer.register("other", port=80, id="1", tags=["a"])
    index, answered = await index_of(client, path), []

    async def ask() -> None:
        answered.append(await client.get(f"{path}?index={index}&wait=5m"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        if path != "catalog/services":  # its index follows all instances
            peer.register("other", port=81, id="1", tags=["a"])
        await trio.sleep(1)
        assert not answered
        peer.register("web", port=80, id="2", tags=["new"])
        await trio.sleep(1)
        (reply,) = answered
        assert b"new" in reply.body
        assert int(reply.headers["x-consul-index"]) > index


async def test_the_index_of_the_services_follows_registrations_as_in_consul(client, autojump_clock):
    async def wakes(path, body=b""):
        index = await index_of(client, "catalog/services")
        watch = client.another().wire
        await watch.send("GET", f"/v1/catalog/services?index={index}&wait=3s")
        await trio.sleep(1)
        await client.done(f"agent/{path}", body)
        return int((await watch.reply()).headers["x-consul-index"]) > index

    await client.register(Name="shop", ID="1", Port=80)
    second = {"Name": "shop", "ID": "2", "Port": 81, "Check": {"TTL": "10m"}}
    for change in {}, {"Port": 82}, {"Address": "10.1.0.1"}, {"Meta": {"a": "b"}}:
        second |= change
        assert await wakes("service/register", second)
        assert not await wakes("service/register", second)
    for status in "pass", "pass", "fail":
        assert not await wakes(f"check/{status}/service:2")
    assert await wakes("service/deregister/1")


@pytest.mark.long
async def test_a_list_from_kept_sections_equals_a_new_one(town, autojump_clock):
    rng, (first, second, _) = random.Random(1), await town.start_many(3)
    paths = "catalog/services", "catalog/services?node-meta=rack:1", "health/state/critical"
    async with open_client(first) as watcher, open_client(second) as other:
        for step in range(30):
            service = {"ID": rng.choice("123"), "Port": 80, "Tags": [rng.choice("xy")]}
            name, client = rng.choice("abc"), rng.choice([watcher, other][: 1 + (step < 20)])
            if step == 20:
                second.abort()
            elif step % 3:
                await client.register(Name=name, Check={"TTL": "1h"}, **service)
            else:
                node = {"Node": "db", "Address": "10.1.0.1", "NodeMeta": {"rack": str(step % 2)}}
                await client.done(
                    "catalog/register", node | {"Service": service | {"Service": name}}
                )
            await trio.sleep(0.5)
            async with open_client(first) as fresh:
                for path in paths:
                    assert await watcher.read(path) == await fresh.read(path), (step, path)


async def test_a_change_that_the_answer_does_not_show_wakes_no_client(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.register("web", port=80, id="1")
    path, began = "health/service/web?passing", trio.current_time()
    index = await index_of(client, path)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(index_of, client, f"{path}&index={index}&wait=10s")
        await trio.sleep(1)
        peer.register("web", port=81, id="2", status="DOWN")
    assert trio.current_time() - began > 9


async def test_an_unchanged_list_has_the_same_index_after_the_wait(
    client: Client, autojump_clock: MockClock
) -> None:
    index, began = await index_of(client, "health/service/web"), trio.current_time()
    assert await index_of(client, f"health/service/web?index={index}&wait=10s") == index
    assert trio.current_time() - began == pytest.approx(10, abs=1)


async def test_a_query_with_an_index_of_another_peer_does_not_wait(
    client: Client, autojump_clock: MockClock
) -> None:
    """Otherwise a client would be blind for minutes after a restart."""
    began = trio.current_time()
    await index_of(client, f"health/service/web?index={1 << 62}&wait=10m")
    assert trio.current_time() - began < 1


async def test_the_index_grows_over_a_restart(town: Town, autojump_clock: MockClock) -> None:
    peer = await town.start(1)
    peer.register("web", port=80)
    async with open_client(peer) as client:
        index = await index_of(client, "health/service/web")
    peer.abort()
    await peer.left()
    await trio.sleep(5)
    again = await town.start(1)
    again.register("web", port=80)
    async with open_client(again) as client:
        assert await index_of(client, "health/service/web") > index


async def test_a_client_that_goes_away_frees_its_waiter(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    index = await index_of(client, "catalog/services")
    before = trio.lowlevel.current_statistics().tasks_living
    others = [client.another() for _ in range(20)]
    for each in others:
        await each.wire.send("GET", f"/v1/catalog/services?index={index}")
    await wait_all_tasks_blocked()
    assert trio.lowlevel.current_statistics().tasks_living > before
    for each in others:
        await each.wire.stream.aclose()
    await trio.sleep(1)
    assert trio.lowlevel.current_statistics().tasks_living == before
