"""Lookups by the native routes: filters, errors and cached answers."""

import pytest
from trio.testing import MockClock
from virtual.http_wire import Wire

from gossamer.peers import Peer

ORDERS = "/v1/services/orders"
ONE = ORDERS + "/instances/one"


async def test_a_lookup_is_filtered(wire: Wire, peer: Peer, autojump_clock: MockClock) -> None:
    """You can filter by tag and zone; `all` includes the instances that are not UP."""
    peer.register("orders", port=1, id="one", tags=["v1"], zone="z1")
    peer.register("orders", port=2, id="two", tags=["v2", "schön"], zone="z2")
    peer.register("orders", port=3, id="down", tags=["v2"], zone="z1", status="DOWN")

    async def found(query: str) -> list[str]:
        reply = await wire.get(ORDERS + query)
        assert reply.status == 200
        assert reply.headers["x-gossamer-index"] == str(peer.lookup("orders").index)
        assert reply.json.keys() == {"service", "degraded", "reasons", "instances"}
        return [each["id"] for each in reply.json["instances"]]

    assert await found("") == await found("?tag=&zone=") == ["one", "two"]
    assert await found("?tag=v2") == ["two"]
    assert await found("?tag=sch%C3%B6n") == ["two"]
    assert await found("?zone=z1") == ["one"]
    assert await found("?tag=v1&zone=z2") == []
    for yes in ("all", "all=", "all=true", "all=1", "all=True"):
        assert await found(f"?{yes}&tag=v2") == ["down", "two"]
    for no in ("all=false", "all=0"):
        assert await found(f"?{no}&zone=z1") == ["one"]


async def test_a_lookup_takes_several_conditions(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """You can require and exclude tags and metadata, and prefer a zone."""
    peer.register("orders", port=1, id="a", tags=["v2"], metadata={"team": "a"}, zone="z2")
    peer.register("orders", port=2, id="b", tags=["v2", "canary"], metadata={"team": "a"})
    peer.register("orders", port=3, id="c", tags=["v2", "eu"], metadata={"team": ""}, zone="z1")
    peer.register("orders", port=4, id="d", tags=["eu"], metadata={"yaml": "a:\n- b"})

    async def found(query: str) -> str:
        reply = await wire.get(f"{ORDERS}?{query}")
        assert reply.status == 200
        assert (await wire.get(f"{ORDERS}?{query}")).body == reply.body  # from the cache
        return "".join(each["id"] for each in reply.json["instances"])

    assert await found("tag=v2&tag=!canary&meta.team=a") == "a"
    assert await found("tag=v2&tag=eu") == "c"
    assert await found("tag=%21v2") == "d"
    assert await found("meta.team=a") == "ab"
    assert await found("meta.team=!a") == "cd"
    assert await found("meta.team=") == "c"
    assert await found("meta.yaml=a:%0A-%20b") == "d"
    assert await found("near=z1") == "cabd"
    assert await found("near=z2&tag=v2") == "abc"
    assert await found("near=z9") == await found("near=&tag=&zone=") == "abcd"


async def test_an_answer_is_never_older_than_the_registry(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """A cached answer is used only until its service changes."""
    for port in range(1, 20):
        peer.register("orders", port=port, id="one", tags=[f"t{port % 2}"])
        for query in ("", "?tag=t1", "?all"):
            reply = await wire.get(ORDERS + query)
            expected = peer.lookup("orders", tag="t1" if "tag" in query else None)
            assert reply.json == expected.to_json()
            assert (await wire.get(ORDERS + query)).body == reply.body


async def test_an_unknown_service_is_404_and_one_without_instances_up_is_not(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """An unknown name is probably a typing error; a service that is down is a valid answer."""
    unknown = await wire.get(ORDERS)
    assert (unknown.status, unknown.json["field"]) == (404, "service")
    assert "'orders'" in unknown.error
    assert "x-gossamer-index" in unknown.headers
    peer.register("Orders", port=1)
    assert (await wire.get(ORDERS)).error.endswith("did you mean Orders?")
    peer.register("orders", port=1, status="DOWN")
    assert (await wire.get(ORDERS)).json["instances"] == []


@pytest.mark.long
@pytest.mark.parametrize(
    ("query", "field"),
    [
        ("tga=v2", "tga"),
        ("zone=a&zone=b", "zone"),
        ("meta.team=a&meta.team=b", "meta.team"),
        ("meta=a", "meta"),
        ("meta.=a", "meta."),
        ("meta.a=1&meta.team=!", "meta.team"),
        ("tag=!", "tag"),
        ("tag=v2&tag=!&wait=5", "tag"),
        ("tag=" + "x" * 1025, "tag"),
        ("near=" + "z" * 65, "near"),
        ("near=a%0Ab", "near"),
        ("all=maybe", "all"),
        ("wait=-1", "wait"),
        ("wait=301", "wait"),
        ("wait=300.1", "wait"),
        ("wait=1e1", "wait"),
        ("wait=nan", "wait"),
        ("wait=%D9%A3", "wait"),  # a digit, but not in ASCII
        ("wait=", "wait"),
        ("index=-1", "index"),
        ("index=1.5", "index"),
        ("index=x", "index"),
        ("tag=%ff", None),
        ("&".join(f"a{n}=1" for n in range(40)), None),
    ],
)
async def test_what_is_wrong_with_a_query_is_named(
    wire: Wire, query: str, field: str | None, autojump_clock: MockClock
) -> None:
    """A typing error must not silently mean "all of them"."""
    reply = await wire.get(f"{ORDERS}?{query}")
    assert (reply.status, reply.json["field"]) == (400, field)


async def test_one_instance_is_shown(wire: Wire, peer: Peer, autojump_clock: MockClock) -> None:
    """An instance is shown whatever its status.

    A 404 names the service or the id that is missing.
    """
    instance = peer.register("orders", port=1, id="one", status="DOWN")
    assert (await wire.get(ONE)).json == instance.to_json()
    missing = await wire.get(ORDERS + "/instances/two")
    assert (missing.status, missing.json["field"]) == (404, "id")
    unknown = await wire.get("/v1/services/bills/instances/one")
    assert (unknown.status, unknown.json["field"]) == (404, "service")
