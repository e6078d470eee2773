"""Clients with narrow numbers: Lua prints 14 digits, and an int of Java has 31 bits."""

from collections.abc import Iterator
from random import Random

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import Peer

WATCHED = ["kv/a/b?", "kv/a?recurse&", "health/service/web?", "catalog/services?"]


async def watch(client: Client, path: str, index: str) -> tuple[int, float]:
    """Return the index of a response, and the seconds that it took."""
    began = trio.current_time()
    reply = await client.get(f"{path}index={index}&wait=5s")
    assert reply.status in (200, 404), reply
    return int(reply.headers["x-consul-index"]), round(trio.current_time() - began)


def as_lua(index: int) -> str:
    return f"{index:.14g}"


def numbers_in(document: object, name: str = "") -> Iterator[tuple[str, int]]:
    if isinstance(document, dict):
        for key, value in document.items():
            yield from numbers_in(value, key)
    elif isinstance(document, list):
        for value in document:
            yield from numbers_in(value, name)
    elif isinstance(document, int):
        yield name, document


@pytest.mark.long
@pytest.mark.parametrize("path", WATCHED)
async def test_a_rounded_watch_waits_and_sees_each_change_at_any_peer(
    path: str, town: Town, autojump_clock: MockClock
) -> None:
    rng = Random(path)
    first, second = await town.start_many(2)
    async with open_client(first) as one, open_client(second) as other:
        index, _ = await watch(one, path, "0")
        for number in range(6):
            await one.done("kv/a/b", b"%d" % number)
            await one.register(Name="web", Port=80, Tags=[f"v{number}"])
            await trio.sleep(1)
            text = as_lua(index).replace("+", rng.choice(["+", "%2B"]))
            changed, seconds = await watch(rng.choice([one, other]), path, text)
            assert (changed > index, seconds) == (True, 0)
            index, seconds = await watch(rng.choice([one, other]), path, as_lua(changed))
            assert (index >= changed, seconds) == (True, 5)


@pytest.mark.parametrize("path", WATCHED)
async def test_a_rounded_watch_gets_its_exact_index_at_the_timeout(
    path: str, client: Client, autojump_clock: MockClock
) -> None:
    await client.done("kv/a/b", b"1")
    index, _ = await watch(client, path, "0")
    assert "e+15" in as_lua(index)
    assert await watch(client, path, as_lua(index)) == (index, 5)


async def test_a_rounded_watch_sees_that_a_key_has_expired(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.kv.put("a/b", "0")  # a key that only ever had a TTL leaves no history
    peer.kv.put("a/b", "1", ttl=5)
    written, _ = await watch(client, "kv/a/b?", "0")
    await trio.sleep(10)
    expired, seconds = await watch(client, "kv/a/b?", as_lua(written))
    assert (expired > written, seconds) == (True, 0)
    assert await watch(client, "kv/a/b?", as_lua(expired)) == (expired, 5)
    # Other clients get the index that earlier versions give, so they can use any peer.
    assert await watch(client, "kv/a/b?", str(written)) == (written + 1, 0)


@pytest.mark.parametrize("index", ["1e400", "nan", "-2.4e15", "2.5", "2.4e15x", "9" * 5000])
async def test_other_forms_of_an_index_are_refused(
    index: str, client: Client, autojump_clock: MockClock
) -> None:
    assert (await client.get(f"kv/a?index={index}")).status == 400


@pytest.mark.parametrize("is_small", [False, True])
async def test_the_numbers_in_bodies_fit_31_bits(
    town: Town, autojump_clock: MockClock, *, is_small: bool
) -> None:
    async with open_client(await town.start(1, consul_small_indexes=is_small)) as client:
        await client.register(Name="web", Port=80, Check={"TTL": "1h"})
        host = {"Node": "db", "Address": "10.9.0.1", "Check": {"Name": "ping"}}
        await client.done("catalog/register", {**host, "Service": {"Service": "web", "Port": 1}})
        await client.done("agent/maintenance?enable=true")
        await client.done("kv/a", b"1")
        await client.put("event/fire/deploy")
        paths = ["catalog/nodes", "catalog/service/web", "catalog/node/db", "health/service/web"]
        paths += ["health/state/any", "agent/checks", "agent/self", "query/web/execute"]
        paths += ["kv/a", "kv/?recurse", "event/list"]
        large = {
            (path.partition("/")[0], name)
            for path in paths
            for name, number in numbers_in(await client.read(path))
            if number >= 2**31
        }
    by_default = {("kv", "CreateIndex"), ("kv", "ModifyIndex"), ("event", "LTime")}
    assert large == (set() if is_small else by_default)


async def test_the_index_of_a_service_grows_with_its_changes(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80)
    (before,) = await client.read("catalog/service/web")
    await trio.sleep(1)
    await client.register(Name="web", Port=80, Tags=["new"])
    (after,) = await client.read("catalog/service/web")
    assert after["ModifyIndex"] > before["ModifyIndex"] > 1


async def test_a_small_index_works_at_a_peer_that_does_not_show_it(
    town: Town, autojump_clock: MockClock
) -> None:
    first, second = await town.start(1, consul_small_indexes=True), await town.start(2)
    await trio.sleep(2)
    async with open_client(first) as small, open_client(second) as usual:
        await small.done("kv/a", b"1")
        reply = await small.get("kv/a")
        index, header = reply.json[0]["ModifyIndex"], int(reply.headers["x-consul-index"])
        await trio.sleep(1)
        assert await watch(usual, "kv/a?", str(index)) == (header, 5)
        assert (await usual.put(f"kv/a?cas={index}", b"2")).json is True
        for client in (small, usual):
            assert (await client.put(f"kv/a?cas={index}", b"3")).json is False
        header, _ = await watch(small, "kv/a?", str(index))
        assert (await small.put(f"kv/a?cas={as_lua(header)}", b"4")).status == 400
        assert (await small.put(f"kv/a?cas={header}", b"4")).json is True
