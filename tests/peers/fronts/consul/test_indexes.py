"""Indexes of one peer in requests to another one."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import cycle

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

KEYS = ["kv/a/b", "kv/a?recurse", "kv/a?keys", "kv/a/missing"]
LISTS = ["health/service/web", "catalog/services", "catalog/node/p1", "health/state/any"]


@asynccontextmanager
async def two_clients(town: Town) -> AsyncIterator[tuple[Client, Client]]:
    first = await town.start(1)
    await trio.sleep(1)
    second = await town.start(2)
    async with open_client(first) as one, open_client(second) as other:
        await one.done("kv/a/b", b"1")
        await one.register(Name="web", Port=80, Check={"TTL": "1h", "Status": "passing"})
        await one.done("agent/check/pass/service:web?note=only+here")
        await trio.sleep(2)
        yield one, other


async def ask(client: Client, path: str, index: int = 0, wait: str = "2s") -> int:
    reply = await client.get(f"{path}{'&' if '?' in path else '?'}index={index}&wait={wait}")
    return int(reply.headers["x-consul-index"])


@pytest.mark.long
@pytest.mark.parametrize("path", KEYS + LISTS)
async def test_a_client_that_alternates_between_peers_waits_at_each(
    path: str, town: Town, autojump_clock: MockClock
) -> None:
    async with two_clients(town) as (one, other):
        index, began = await ask(one, path), trio.current_time()
        for client in (other, one, other):
            index = await ask(client, path, index)
        assert trio.current_time() - began == pytest.approx(6, abs=0.1)


@pytest.mark.long
@pytest.mark.parametrize("path", KEYS + LISTS)
async def test_a_changed_answer_comes_at_once_with_a_higher_index_at_another_peer(
    path: str, town: Town, autojump_clock: MockClock
) -> None:
    async with two_clients(town) as (one, other):
        index = await ask(one, path)
        await trio.sleep(0.1)
        await one.done("kv/a/b", b"2")
        await one.done("kv/a/missing", b"2")
        await one.register(Name="web", Port=81, Tags=["new"])
        await trio.sleep(1)
        began = trio.current_time()
        assert index < await ask(other, path, index) < 2**53
        assert trio.current_time() - began < 0.1


async def test_the_modify_index_of_a_key_is_its_index_at_all_peers(
    town: Town, autojump_clock: MockClock
) -> None:
    async with two_clients(town) as (one, other):
        (found,) = await one.read("kv/a/b")
        assert await ask(other, "kv/a/b") == found["ModifyIndex"]


@pytest.mark.parametrize("path", ["kv/a/b", "kv/a?recurse", *LISTS[:1]])
async def test_a_loop_with_an_index_of_no_peer_does_not_spin(
    path: str, client: Client, autojump_clock: MockClock
) -> None:
    await client.done("kv/a/b", b"1")
    began = trio.current_time()
    for _, index in zip(range(6), cycle([1_700_000_000_000, 1 << 62])):
        await ask(client, path, index)
    assert trio.current_time() - began == pytest.approx(4, abs=0.1)


async def test_a_wait_of_zero_is_the_default_one(client: Client, autojump_clock: MockClock) -> None:
    index = await ask(client, "kv/a")
    with trio.move_on_after(10) as waiting:
        await ask(client, "kv/a", index, "0s")
    assert waiting.cancelled_caught
