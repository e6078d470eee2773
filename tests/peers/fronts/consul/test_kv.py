"""Consul's key-value store."""

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from vendors.consul import Client

from gossamer.peers import Peer


async def test_a_value_is_given_back_with_its_flags(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.done("kv/a/b%20c%2Fd?flags=42", b"hello")
    (found,) = await client.read("kv/a/b%20c%2Fd")
    del found["CreateIndex"], found["ModifyIndex"]
    assert found == {"LockIndex": 0, "Key": "a/b c/d", "Flags": 42, "Value": "aGVsbG8="}
    assert (await client.get("kv/a/b%20c/d?raw")).body == b"hello"
    assert peer.kv.get("a/b c/d").text == "hello"
    await client.done("kv/empty", b"")
    assert (await client.read("kv/empty"))[0]["Value"] is None


async def test_keys_are_listed_by_the_beginning_of_their_text(
    client: Client, autojump_clock: MockClock
) -> None:
    for key in ("a/b", "a/c/d", "a/c/e", "ab"):
        await client.done(f"kv/{key}", b"x")
    assert await client.read("kv/a?keys=True") == ["a/b", "a/c/d", "a/c/e", "ab"]
    assert await client.read("kv/a/?keys&separator=/") == ["a/b", "a/c/"]
    assert [each["Key"] for each in await client.read("kv/a/c?recurse")] == ["a/c/d", "a/c/e"]
    assert (await client.wire.ask("DELETE", "/v1/kv/a/?recurse")).json is True
    assert await client.read("kv/?keys") == ["ab"]


async def test_a_missing_key_gets_404_with_an_index(
    client: Client, autojump_clock: MockClock
) -> None:
    for path in ("kv/none", "kv/none?recurse", "kv/none?keys"):
        reply = await client.get(path)
        assert (reply.status, reply.body) == (404, b"")
        assert int(reply.headers["x-consul-index"]) > 0


@pytest.mark.parametrize("query", ["", "recurse&"])
async def test_a_query_waits_for_its_own_key(
    query: str, client: Client, autojump_clock: MockClock
) -> None:
    await client.done("kv/other", b"1")
    index = (await client.get(f"kv/a?{query}")).headers["x-consul-index"]
    answered = []
    watcher = client.another()

    async def ask() -> None:
        answered.append(await watcher.get(f"kv/a?{query}index={index}&wait=5m"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        await client.done("kv/other", b"2")
        await trio.sleep(1)
        assert not answered
        await client.done("kv/a", b"new")
        await trio.sleep(1)
        assert answered[0].status == 200


@pytest.mark.parametrize("query", ["cas=0&acquire=x", "acquire=x", "release=x"])
async def test_locks_are_refused_with_the_reason(
    query: str, client: Client, autojump_clock: MockClock
) -> None:
    reply = await client.put(f"kv/a?{query}", b"x")
    assert reply.status == 501
    assert b"would give a lock to both sides" in reply.body
    assert (await client.get("kv/a")).status == 404
    assert (await client.put("session/create")).status == 501


async def test_a_folder_is_a_key_that_comes_before_its_content(
    client: Client, autojump_clock: MockClock
) -> None:
    for key in ("a/-b", "a/", "a/c/"):
        await client.done(f"kv/{key}?flags=3")
    assert await client.read("kv/a?keys") == ["a/", "a/-b", "a/c/"]
    (found,) = await client.read("kv/a/")
    assert (found["Key"], found["Value"], found["Flags"]) == ("a/", None, 3)
    assert (await client.get("kv/a/.?keys")).status == 404
    await client.wire.ask("DELETE", "/v1/kv/a/c/")
    assert await client.read("kv/a?keys") == ["a/", "a/-b"]
    await client.wire.ask("DELETE", "/v1/kv/a/?recurse")
    assert (await client.get("kv/?keys")).status == 404


async def test_a_key_keeps_its_create_index_until_it_is_deleted(
    client: Client, autojump_clock: MockClock
) -> None:
    found = []
    for value in (b"1", b"2", b"3"):
        if value == b"3":
            await client.wire.ask("DELETE", "/v1/kv/a")
        await client.done("kv/a", value)
        found += await client.read("kv/a")
    first, second, third = found
    assert first["CreateIndex"] == second["CreateIndex"] < second["ModifyIndex"]
    assert second["ModifyIndex"] < third["CreateIndex"] == third["ModifyIndex"] < 2**53


async def test_cas_changes_only_the_value_with_that_index(
    client: Client, autojump_clock: MockClock
) -> None:
    async def change(method: str, query: str) -> bool:
        return (await client.wire.ask(method, f"/v1/kv/a/?{query}", b"x")).json

    async def index() -> int:
        return (await client.read("kv/a/"))[0]["ModifyIndex"]

    assert [await change("PUT", f"cas={each}") for each in (50, 0, 0)] == [False, True, False]
    first = await index()
    assert not await change("PUT", f"cas={first + 1}")
    assert await change("PUT", f"cas={first}&flags=7")
    assert (await client.read("kv/a/"))[0]["Flags"] == 7
    assert [await change("DELETE", f"cas={each}") for each in (0, first)] == [False, False]
    assert await change("DELETE", f"cas={await index()}")
    assert (await client.get("kv/a/")).status == 404
    assert await change("DELETE", f"cas={first}"), "as in Consul, a missing key is no failure"
    for query in ("cas=soon", "cas=", "cas=1&recurse"):
        assert (await client.wire.ask("DELETE", f"/v1/kv/a?{query}")).status == 400
