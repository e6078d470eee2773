"""Coordinates, and lists that `near` sorts."""

from math import dist
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import Peer
from gossamer.simulations.network import Carrier, Packet, Rule

SORTED = ("catalog/nodes", "catalog/service/web", "health/service/web", "health/checks/web")


class OnALine(Rule):
    """Puts the hosts at these milliseconds of a line."""

    def __init__(self, *places: int) -> None:
        self.places = {f"10.0.0.{number}": each for number, each in enumerate(places, 1)}

    def judge(self, packet: Packet, fabric: Carrier) -> float:
        return abs(self.places[packet.source[0]] - self.places[packet.destination[0]]) / 1000


async def nodes(client: Client, path: str) -> list[str]:
    """Return the nodes of a list in their order, without those that follow themselves."""
    found: Any = await client.read(path)
    entries = found["Nodes"] if isinstance(found, dict) else found
    names = [x if isinstance(x := each["Node"], str) else x["Node"] for each in entries]
    return [name for at, name in enumerate(names) if not at or names[at - 1] != name]


@pytest.mark.long
async def test_near_sorts_by_the_present_distances_from_any_node(
    town: Town, autojump_clock: MockClock
) -> None:
    line = OnALine(0, 40, 10)
    town.network.fabric.add(line)
    peers = await town.start_many(3)
    for each in peers:
        each.register("web", port=80)
    async with open_client(peers[0]) as client:
        host = {"Node": "host", "Address": "10.9.0.1", "Service": {"Service": "web", "Port": 1}}
        await client.done("catalog/register", host)
        await trio.sleep(60)
        for path in (*SORTED, "health/state/any", "query/web/execute"):
            assert await nodes(client, f"{path}?near=_agent") == ["p1", "p3", "p2", "host"]
            assert await nodes(client, f"{path}?near=P2") == ["p2", "p3", "p1", "host"]
        for path in SORTED:
            assert await nodes(client, f"{path}?near=nobody") == await nodes(client, path)
        assert await nodes(client, "query/web/execute?near=p2&limit=1") == ["p2"]

        line.places["10.0.0.3"] = -40  # no list of the registry changes
        await trio.sleep(120)
        for path in SORTED:
            assert await nodes(client.another(), f"{path}?near=P2") == ["p2", "p1", "p3", "host"]


async def test_consuls_formula_gives_the_estimate_of_the_peer(
    town: Town, autojump_clock: MockClock
) -> None:
    town.network.fabric.add(OnALine(0, 10))
    peer, _ = await town.start_many(2)
    await trio.sleep(10)
    async with open_client(peer) as client:
        found = await client.read("coordinate/nodes")
        a, b = (each["Coord"] for each in found)
        more = sum(each["Height"] + each["Adjustment"] for each in (a, b))
        assert dist(a["Vec"], b["Vec"]) + more == pytest.approx(peer.rtt("p1", "p2"))
        assert (await client.read("agent/self"))["Coord"] == a
        assert await client.read("coordinate/node/P2") == found[1:]
        assert (await client.get("coordinate/node/p3")).status == 404


async def test_a_client_that_follows_coordinates_gets_them_every_five_seconds(
    client: Client, autojump_clock: MockClock
) -> None:
    index, times = "0", []
    for _ in range(4):
        index = (await client.get(f"coordinate/nodes?index={index}")).headers["x-consul-index"]
        times.append(trio.current_time())
    assert times[3] - times[1] == pytest.approx(10, abs=0.01)


async def test_a_peer_that_has_measured_nothing_is_left_out(
    peer: Peer, client: Client, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    new = peer.coordinates()["p1"]
    monkeypatch.setattr(peer, "coordinates", lambda: {"p1": new, "p2": new._replace(error=1.0)})
    assert await nodes(client, "coordinate/nodes") == ["p2"]
