"""The search in all instances: words, filters, orders, pages, and what it costs."""

from urllib.parse import quote

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import Wire, open_peer_lab

from gossamer.peers import Peer
from gossamer.peers.fronts.native import _search

FIND = "/v1/instances?namespace=*&"
SERVICES = "/v1/instances/by-service?namespace=*&"


@pytest.fixture
async def shop(peer: Peer) -> None:
    def add(service: str, id: str, address: str, **more) -> None:
        peer.register(service, id=id, address=address, **{"port": 8080, **more})

    add("web", "w10", "10.0.3.7", tags=["Canary"], metadata={"version": "2"}, zone="z1")
    add("web", "w2", "10.0.3.70", tags=["canary-old"], metadata={"version": "20"}, zone="z10")
    add("web", "w3", "110.0.3.7", metadata={"subversion": "2"}, status="DOWN", zone="z1")
    add("zoo", "z", "fd00::7", ports={"grpc": 9090}, tags=["Größe"], status="DOWN")
    add("api", "a", "10.9.9.9", port=81, namespace="staging")


async def ids(wire: Wire, query: str) -> str:
    reply = await wire.get(FIND + query)
    assert reply.status == 200, reply.body
    return " ".join(each["id"] for each in reply.json["instances"])


async def test_words_find_instances(wire: Wire, shop: None, autojump_clock: MockClock) -> None:
    """All words must be in one instance; a pair or an address does not find a longer number."""
    expected = {
        "DOWN": "w3 z",
        "down WEB": "w3",
        "down canary": "",
        "CANARY": "w2 w10",
        "tag:canary": "w10",
        "tag:": "w3 z a w2 w10",
        "status:down": "w3 z",
        "status:critical": "w3 z",
        "10.0.3.7:8080": "w10",
        "10.0.3.7": "w10",
        "10.0.3.": "w3 w2 w10",
        "[fd00::7]:9090": "z",
        "Version=2": "w10",
        "version=": "w2 w10",
        "GRÖSSE": "z",
        "name:z": "z",
        "zone:z1": "w3 w10",
        ".*": "",
    }
    assert {words: await ids(wire, f"q={quote(words)}") for words in expected} == expected


async def test_filters_and_orders(
    wire: Wire, peer: Peer, shop: None, autojump_clock: MockClock
) -> None:
    """Filters name whole values, and numbers in names are sorted as numbers."""
    expected = {
        "status=failing": "w3 z",
        "status=UP&zone=z1": "w10",
        "tag=canary-old": "w2",
        "within=staging": "a",
        "within=default&status=UP": "w2 w10",
        f"member={peer.name}&service=zoo": "z",
        "member=nobody": "",
        "sort=instance": "a w2 w3 w10 z",
        "sort=-address": "z w3 a w2 w10",
        "sort=instance&limit=2&offset=2": "w3 w10",
        "sort=instance&limit=2&offset=90": "z",
    }
    assert {query: await ids(wire, query) for query in expected} == expected


async def test_a_service_says_why_it_matches(
    wire: Wire, shop: None, autojump_clock: MockClock
) -> None:
    """The numbers of a service are those of all its instances, and the worst service is first."""
    every = (await wire.get(SERVICES)).json
    assert [each["name"] for each in every["services"]] == ["zoo", "web", "staging/api"]
    assert every["choices"]["namespaces"] == ["", "staging"]
    (web,) = (await wire.get(SERVICES + "q=canary+version%3D2")).json["services"]
    assert (web["matching"], web["up"], web["instances"], web["zones"]) == (1, 2, 3, ["z1", "z10"])
    assert web["matches"] == [
        {"field": "tag", "value": "Canary"},
        {"field": "meta", "value": "version=2"},
    ]


async def test_a_bad_search_is_refused(wire: Wire, autojump_clock: MockClock) -> None:
    """The refusal names the parameter."""
    for query in ("sort=colour", "limit=501", "limit=0", "offset=-1", "q=" + "a+" * 17):
        reply = await wire.get(FIND + query)
        assert (reply.status, reply.json["field"]) == (400, query.partition("=")[0])


async def test_only_changed_instances_are_read_again(
    wire: Wire, peer: Peer, shop: None, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    """A search sees a change at once, and pays only for that."""
    await ids(wire, "")
    read, row = [], _search._row
    monkeypatch.setattr(_search, "_row", lambda each: read.append(each.id) or row(each))
    peer.register("web", id="new", port=1, tags=["fresh"])
    assert await ids(wire, "q=fresh") == "new"
    assert read == ["new"]


async def test_long_polls_get_one_state_a_second(peer: Peer, autojump_clock: MockClock) -> None:
    """Changes that follow each other quickly arrive together."""
    async with open_peer_lab(peer) as lab, trio.open_nursery() as nursery:
        wire = lab.connect()
        index = (await wire.get(FIND)).headers["x-gossamer-index"]

        async def change() -> None:
            for number in range(3):
                await trio.sleep(0.2)
                peer.register("web", id=f"w{number}", port=1 + number)

        nursery.start_soon(change)
        assert await ids(wire, f"wait=20&index={index}") == "w0 w1 w2"
