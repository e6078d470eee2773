"""An instance or member that this peer fails to show is left out; all others are shown."""

import json
import logging
from unittest.mock import patch

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from virtual.http_wire import Reply, Wire, open_peer_lab
from virtual.whole_peers import Town, alive, until

from gossamer.peers import Peer
from gossamer.peers.model import MemberInfo, MemberJson
from gossamer.peers.state.registry import Registry

ORDERS = "/v1/services/orders"


def plant(peer: Peer) -> None:
    """Register three instances, one of which raises an error when its metadata is read."""
    peer.register("bills", port=1, id="bill")
    peer.register("orders", port=1, id="good", metadata={"team": "a"})
    bad = peer.register("orders", port=2, id="bad", metadata={"team": "a"})
    object.__setattr__(bad, "metadata", None)


def said(document: dict[str, list[dict[str, str]]]) -> tuple[list[str], list[str]]:
    """Return the ids in a lookup, and the codes of its reasons."""
    ids = [each["id"] for each in document["instances"]]
    return ids, [each["code"] for each in document["reasons"]]


async def test_other_instances_are_shown(
    wire: Wire, peer: Peer, caplog: pytest.LogCaptureFixture, autojump_clock: MockClock
) -> None:
    """Lookups leave out a broken instance, with and without filters.

    The log has each error once.
    """
    plant(peer)
    for query in ("", "?all", "?meta.team=a", "?meta.team=!b&near=z1"):
        for _ in range(2):
            reply = await wire.get(ORDERS + query)
            assert (reply.status, said(reply.json)) == (200, (["good"], ["set-aside"])), query
    assert said((await wire.get("/v1/services/bills")).json) == (["bill"], [])
    assert (await wire.get("/v1/services")).status == 200
    assert (await wire.get(f"{ORDERS}/instances/good")).status == 200

    found = (await wire.get("/v1/info")).json["set_aside"]
    assert {(each["by"], each["owner"], each["key"]) for each in found} == {
        ("http", "p1", "i\norders\nbad"),
        ("lookup", "p1", "i\norders\nbad"),
    }
    told = [each for each in caplog.records if getattr(each, "event", "") == "SetAside"]
    assert [each.levelno for each in told] == [logging.ERROR] * 2

    peer.register("orders", port=3, id="bad")
    assert said((await wire.get(ORDERS)).json) == (["bad", "good"], [])
    # The history reads the broken instance once more, as the state before this change.
    assert [entry.by for entry in peer.info().set_aside] == ["historyrecorder"]
    peer.register("orders", port=4, id="bad")
    assert peer.info().set_aside == ()


async def test_watchers_hear_of_other_instances(peer: Peer, autojump_clock: MockClock) -> None:
    """The event stream continues, and long polls are answered."""
    plant(peer)
    replies: list[Reply] = []

    async def poll(wire: Wire) -> None:
        index = peer.lookup("orders").index
        replies.append(await wire.get(f"{ORDERS}?wait=60&index={index}"))

    async def event(wire: Wire) -> tuple[list[str], list[str]]:
        return said(json.loads((await wire.piece()).split(b"data: ")[1]))

    async with open_peer_lab(peer) as lab, trio.open_nursery() as nursery:
        stream = lab.connect()
        await stream.send("GET", "/v1/watch?service=orders")
        assert (await stream.head()).status_code == 200
        assert await event(stream) == (["good"], ["set-aside"])
        nursery.start_soon(poll, lab.connect())
        await wait_all_tasks_blocked()
        assert not replies

        peer.register("orders", port=3, id="new")
        assert await event(stream) == (["good", "new"], ["set-aside"])
    assert [(each.status, said(each.json)) for each in replies] == [
        (200, (["good", "new"], ["set-aside"]))
    ]


async def test_other_members_are_shown(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """A member is left out if describing it or encoding it raises an error."""
    for number in (2, 3):
        await town.start(number)
    await until(lambda: alive(peer) == 3, 5)
    to_json, instances_of = MemberInfo.to_json, Registry.instances_of

    def write(member: MemberInfo) -> MemberJson:
        assert member.name != "p2", "planted"
        return to_json(member)

    def describe(registry: Registry, name: str) -> int:
        assert name != "p2", "planted"
        return instances_of(registry, name)

    for place, name, planted in (
        (MemberInfo, "to_json", write),
        (Registry, "instances_of", describe),
    ):
        with patch.object(place, name, planted):
            reply = await wire.get("/v1/members")
        assert reply.status == 200
        assert [each["name"] for each in reply.json["members"]] == ["p1", "p3"]
    set_aside = peer.info().set_aside
    assert [(each.by, each.owner) for each in set_aside] == [
        ("http", "p2"),
        ("members", "p2"),
    ]
