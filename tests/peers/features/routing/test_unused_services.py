"""What reads all services or all members leaves the records of unused services packed."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import open_town, until

from gossamer.peers import Peer
from gossamer.peers.fronts.consul.server import _nodes
from gossamer.peers.fronts.native import _search, _search_routes
from gossamer.peers.model.api import within
from gossamer.peers.state.registry import PackedInstance

pytestmark = pytest.mark.trio

SERVICES, EACH = 4, 6


def register(owner: Peer, number: int, **more: Any) -> None:
    """Register one of the instances."""
    values = {"port": 9000 - number % 7, "tags": [f"t{number % 3}"], "weight": 1 + number % 5}
    owner.register(f"s{number % SERVICES}", id=f"i{number}", **values | more)


@asynccontextmanager
async def two_peers() -> AsyncIterator[tuple[Peer, Peer]]:
    """Yield the owner of some instances, and a peer that has them and never looked them up."""
    async with open_town() as town:
        owner, other = await town.start_many(2)
        for number in range(SERVICES * EACH):
            register(owner, number)
        await until(lambda: other.statistics()["instances"] == SERVICES * EACH, 10)
        yield owner, other


def note_calls(monkeypatch: pytest.MonkeyPatch, method: str) -> list[str]:
    """Return a list that gets the id of each packed instance of which a method is called."""
    noted, real = [], getattr(PackedInstance, method)
    monkeypatch.setattr(PackedInstance, method, lambda each: noted.append(each.id) or real(each))
    return noted


async def test_an_event_is_written_out_when_it_is_read(monkeypatch, autojump_clock) -> None:
    """Readers with other filters pass over it."""
    unpacked = note_calls(monkeypatch, "unpacked")
    async with two_peers() as (_, other):
        assert other.events(kind="member")
        assert not within(other, "staging").watch_events(kind="instance").take()
        assert unpacked == []
        assert len(other.events(service="s1")) == len(unpacked) == EACH


async def test_postponed_events_are_those_of_the_owner(autojump_clock) -> None:
    """They have the same fields, and the same ones are important."""

    def told(peer: Peer, **filters: Any) -> set[str]:
        found = peer.events(kind="instance", **filters)
        return {str({**each.to_json(), "id": "", "at": ""}) for each in found}

    async with two_peers() as (owner, other):
        register(owner, 0, metadata={"build": "2"})
        register(owner, 1, status="DOWN")
        register(owner, 2, status="STARTING")
        owner.deregister("s3", "i3")
        await trio.sleep(2)
        assert len(told(other, important=True)) == 1
        assert told(other, important=True) == told(owner, important=True)
        assert told(other) == told(owner)


async def test_the_dashboard_keeps_no_instance(monkeypatch, autojump_clock) -> None:
    """Neither its first screen nor a search makes lookups."""
    kept = note_calls(monkeypatch, "kept")
    async with two_peers() as (owner, other), open_peer_lab(other) as lab:
        register(owner, 1, status="DOWN")
        await trio.sleep(2)
        wire = lab.connect()
        assert (await wire.get("/v1/overview")).json["problem_count"] == 1
        assert (await wire.get("/v1/instances?q=t1")).json["found"] == 8
        assert (await wire.get("/v1/instances/by-service")).json["found"] == SERVICES
        assert kept == []
        other.lookup("s0")
        assert len(kept) == EACH


@pytest.mark.parametrize("path", ["/by-service?limit=1", "?service=s0", "?limit=2"])
async def test_a_page_reads_only_its_services(path: str, monkeypatch, autojump_clock) -> None:
    """The sample for the choices of filters is left out here."""
    monkeypatch.setattr(_search_routes, "_SAMPLE", 0)
    async with two_peers() as (_, other), open_peer_lab(other) as lab:
        unpacked = note_calls(monkeypatch, "unpacked")
        assert (await lab.connect().get(f"/v1/instances{path}")).status == 200
        assert len(set(unpacked)) == EACH


async def test_rows_that_a_search_reads_later_count_in_its_cache(monkeypatch, autojump_clock):
    """The cache takes the size of a state once, before most services are read."""
    monkeypatch.setattr(_search_routes, "_SAMPLE", 0)
    states, make = [], _search_routes._State
    monkeypatch.setattr(_search_routes, "_State", lambda *x: states.append(make(*x)) or states[-1])
    async with two_peers() as (_, other), open_peer_lab(other) as lab:
        assert (await lab.connect().get("/v1/instances?q=t1")).json["found"] == 8
    (state,) = states
    assert 0 < sum(x.size for each in state.services.values() for x in each.blocks) <= state.size


async def test_a_warning_in_the_last_service_comes_first(monkeypatch, autojump_clock) -> None:
    """The counts of its service do not show it."""
    monkeypatch.setattr(_search_routes, "_SAMPLE", 0)
    async with two_peers() as (owner, other), open_peer_lab(other) as lab:
        register(owner, 7, checks=[{"name": "c", "ttl": 60}])
        owner.report_check("s3", "i7", "c", "warning")
        await trio.sleep(2)
        page = (await lab.connect().get("/v1/instances?limit=2")).json
    assert ([each["id"] for each in page["instances"]], page["found"]) == (["i7", "i0"], 24)


@pytest.mark.long
@pytest.mark.parametrize("order", ["weight", "-weight", "service", "-service"])
async def test_pages_over_many_blocks_are_in_order(order: str, monkeypatch, autojump_clock) -> None:
    """Instances with equal keys are in the order of their services and ids."""
    monkeypatch.setattr(_search, "_BLOCK_ROWS", 4)
    numbers = sorted(range(SERVICES * EACH), key=lambda each: each % SERVICES)
    if order.endswith("weight"):
        numbers.sort(key=lambda each: each % 5, reverse=order[0] == "-")
    elif order[0] == "-":
        numbers.reverse()
    async with two_peers() as (_, other), open_peer_lab(other) as lab:
        found = []
        for offset in range(0, len(numbers), 5):
            page = await lab.connect().get(f"/v1/instances?sort={order}&limit=5&offset={offset}")
            found += [each["id"] for each in page.json["instances"]]
    assert found == [f"i{each}" for each in numbers]


async def test_consuls_nodes_read_only_a_member_that_changed(monkeypatch, autojump_clock) -> None:
    """And no instance that does not name a node."""
    async with two_peers() as (owner, other):
        unpacked, shown, real = note_calls(monkeypatch, "unpacked"), [], _nodes.show_peer
        monkeypatch.setattr(
            _nodes, "show_peer", lambda each, **more: shown.append(each.name) or real(each, **more)
        )
        nodes = _nodes.Nodes(other, other.name)
        assert [len(each.checks) for each in nodes.every("")] == [1, 1]
        assert unpacked == []
        shown.clear()
        owner.begin_maintenance()
        await trio.sleep(2)
        nodes.refresh()
        assert len(nodes.peer(owner.name.upper()).checks) == 2
        assert shown == [owner.name]
