"""Lists of keys that many clients request at the same time."""

import json
from collections.abc import AsyncIterator

import pytest
import trio
from virtual.whole_peers import open_town

from gossamer.peers import Peer
from gossamer.peers.fronts.kv._json_cache import SLICE_BYTES, EncodedList, ListCache, ListQuery


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    async with open_town() as town:
        yield await town.start(1)


async def test_all_who_ask_the_same_get_the_same_bytes(peer: Peer) -> None:
    """A list is encoded again only after a change."""
    lists = ListCache(peer.kv)
    peer.kv.put("app/1", "one")
    first = lists.at_once(ListQuery("app/"))
    assert first is not None
    assert lists.at_once(ListQuery("app/")) is first
    assert await lists.wait(ListQuery("app/")) is first
    peer.kv.put("app/1", "two")
    second = await lists.wait(ListQuery("app/"))
    assert json.loads(second.body)["items"][0]["value"] == "two"


async def test_a_long_list_shows_one_moment(peer: Peer) -> None:
    """Other tasks run while a list is encoded, but their changes are not in it."""
    keys = [f"app/{number}" for number in range(10)]
    value = "x" * SLICE_BYTES
    for key in keys:
        peer.kv.put(key, value)
    lists, found = ListCache(peer.kv), list[EncodedList]()
    assert lists.at_once(ListQuery("")) is None

    async def ask() -> None:
        found.append(await lists.wait(ListQuery("")))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        nursery.start_soon(ask)
        # Both have begun, and neither can have ended: a slice has one value.
        await trio.lowlevel.checkpoint()
        await trio.lowlevel.checkpoint()
        peer.kv.put_all(dict.fromkeys(keys))
        assert not found
    first, second = found
    assert first is second
    assert [each["value"] for each in json.loads(first.body)["items"]] == [value] * 10
    assert json.loads((await lists.wait(ListQuery(""))).body) == {"items": []}
