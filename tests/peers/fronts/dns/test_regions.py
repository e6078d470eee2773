"""Names of services in other regions, and the fail-over."""

from collections.abc import AsyncIterator

import pytest
from dns.message import make_query
from trio.testing import MockClock
from vendors.consul import open_client
from virtual.resolvers import open_resolver
from virtual.whole_peers import until
from virtual.whole_regions import Regions, open_regions

from gossamer.peers import Peer


@pytest.fixture
async def world(autojump_clock: MockClock) -> AsyncIterator[Regions]:
    async with open_regions(eu=1, us=1, settings={"zone": "z1"}) as world:
        (eu,), (us,) = world["eu"], world["us"]
        eu.register("orders", id="a", address="10.1.9.1", port=80)
        us.register("orders", id="a", address="10.2.9.1", port=80, tags=["v2"])
        us.register("orders", id="b", address="10.2.9.2", port=80, zone="z2")
        us.register("Mail.Box", namespace="red", port=25, region_address="192.0.2.3:2525")
        await until(lambda: len(eu.lookup("orders", region="us")) == 2, 5)
        await until(lambda: eu.lookup("red/Mail.Box", region="us"), 5)
        yield world


async def answers(peer: Peer, *names: str) -> list[str]:
    """Return the ends of the addresses of each name, or its code."""
    found, resolver = [], open_resolver(peer)
    for name in names:
        records = (await resolver.ask(name)).answer
        ends = sorted(str(each).split(".", 1)[1] for rrset in records for each in rrset)
        found.append(" ".join(ends) or await resolver.code(name))
    return found


def fail_over(peer: Peer, service: str = "orders") -> None:
    peer.kv.put(f"gossamer/failover/{service}", 'failover = "nearest"')


async def test_an_alias_means_the_name_in_its_own_region(
    autojump_clock: MockClock, world: Regions
) -> None:
    (eu,), (us,) = world["eu"], world["us"]
    us.register("shop", address="orders.service.consul", port=80)
    eu.register("far", address="v2.orders.service.us.consul", port=80)
    await until(lambda: eu.lookup("shop", region="us"), 5)
    found = await answers(eu, "shop.service.us.consul", "far.service.consul")
    assert found == ["2.9.1 2.9.2", "2.9.1"]


async def test_a_name_may_have_a_region(autojump_clock: MockClock, world: Regions) -> None:
    """The answers below `consul` are those of Consul 1.7.3, except where it has no such name."""
    expected = {
        "orders.service.gossamer": "1.9.1",
        "orders.service.eu.region.gossamer": "1.9.1",
        "orders.service.US.region.gossamer": "2.9.1 2.9.2",
        "v2.orders.service.us.region.gossamer": "2.9.1",
        "_orders._v2.us.region.gossamer": "2.9.1",
        "orders.service.z2.us.region.gossamer": "2.9.2",
        "mail.box.service.red.ns.us.region.gossamer": "0.2.3",
        "mail.box.service.us.region.red.ns.gossamer": "0.2.3",
        "orders.service.us.gossamer": "NXDOMAIN",
        "orders.service.mars.region.gossamer": "NXDOMAIN",
        "orders.service.*.region.gossamer": "NXDOMAIN",
        "orders.service.us.consul": "2.9.1 2.9.2",
        "_orders._tcp.us.consul": "2.9.1 2.9.2",
        "orders.service.eu.consul": "1.9.1",
        "orders.service.dc1.consul": "1.9.1",
        "orders.query.consul": "1.9.1",
        "orders.query.us.consul": "2.9.1 2.9.2",
        "v3.orders.service.us.consul": "NXDOMAIN",
        "other.service.z1.consul": "NXDOMAIN",
        "orders.service.mars.consul": "SERVFAIL",
        "_orders._tcp.query.consul": "1.9.1",
        "_orders._tcp.query.us.consul": "2.9.1 2.9.2",
        "orders.query.mars.consul": "SERVFAIL",
        "us-1.node.us.consul": "2.9.1",
        "US-1.node.us.region.gossamer": "2.9.1",
        "eu-1.node.eu.region.gossamer": "1.0.1",
        "eu-1.node.us.consul": "NXDOMAIN",
        "us-1.node.consul": "NXDOMAIN",
        "eu-1.node.mars.consul": "SERVFAIL",
        "eu-1.node.mars.region.gossamer": "NXDOMAIN",
        # Resolvers may ask for the shorter names first.
        **dict.fromkeys(("region.gossamer", "us.region.gossamer", "query.consul"), "NODATA"),
        **dict.fromkeys(("service.us.region.gossamer", "us.consul", "query.us.consul"), "NODATA"),
        **dict.fromkeys(("node.us.region.gossamer", "node.us.consul"), "NODATA"),
    }
    assert dict(zip(expected, await answers(world["eu"][0], *expected), strict=True)) == expected


async def test_the_target_of_srv_is_the_region_address(
    autojump_clock: MockClock, world: Regions
) -> None:
    resolver = open_resolver(world["eu"][0])
    (record,) = await resolver.records("mail.box.service.red.ns.us.region.gossamer", "SRV")
    *_, port, target = record.split()
    assert (await resolver.records(target), port) == (["192.0.2.3"], "2525")


async def test_a_host_of_another_catalog_has_its_name(
    autojump_clock: MockClock, world: Regions
) -> None:
    (eu,), (us,) = world["eu"], world["us"]
    async with open_client(us) as client:
        service = {"Service": "db", "Address": "10.2.7.8", "Port": 5432}
        host = {"Node": "Db-1", "Address": "10.2.7.7", "Service": service}
        assert (await client.put("catalog/register", host)).status == 200
        await until(lambda: eu.lookup("db", region="us"), 5)
        assert await answers(eu, "db-1.node.us.consul", "us-1.node.us.consul") == ["2.7.7", "2.9.1"]


async def test_only_names_without_a_place_fail_over(
    autojump_clock: MockClock, world: Regions
) -> None:
    """The zone z1 of the other region is neither preferred, nor found by its name."""
    (eu,) = world["eu"]
    eu.deregister("orders", "a")
    fail_over(eu)
    plain = "orders.service.gossamer", "orders.service.consul", "orders.query.eu.consul"
    assert await answers(eu, *plain) == ["2.9.1 2.9.2"] * 3
    assert await open_resolver(eu, own_zone=1).records(plain[0]) == ["10.2.9.1", "10.2.9.2"]
    own = "z1.gossamer", "eu.region.gossamer", "eu.consul", "dc1.consul"
    assert await answers(eu, *(f"orders.service.{each}" for each in own)) == ["NXDOMAIN"] * 4


async def test_a_service_of_another_region_is_found_without_its_capitals(
    autojump_clock: MockClock, world: Regions
) -> None:
    (eu,), name = world["eu"], "mail.box.service.red.ns.gossamer"
    assert await answers(eu, name) == ["NXDOMAIN"]
    fail_over(eu, "red/Mail.Box")
    assert await answers(eu, name) == ["0.2.3"]


@pytest.mark.long
async def test_kept_replies_follow_the_fail_over_and_the_other_region(
    autojump_clock: MockClock, world: Regions
) -> None:
    (eu,), (us,) = world["eu"], world["us"]
    resolver = open_resolver(eu)

    async def ask() -> list[list[str]]:
        places = "gossamer", "us.region.gossamer", "us.consul"
        return [await resolver.records(f"orders.service.{each}") for each in places]

    fail_over(eu)
    both = ["10.2.9.1", "10.2.9.2"]
    assert await ask() == [["10.1.9.1"], both, both]
    eu.deregister("orders", "a")
    assert await ask() == [both] * 3
    us.deregister("orders", "b")
    await until(lambda: len(eu.lookup("orders", region="us")) == 1, 5)
    assert await ask() == [["10.2.9.1"]] * 3
    eu.register("orders", id="a", address="10.1.9.1", port=80)
    await until(lambda: eu.choose("orders").address == "10.1.9.1", 60)
    assert await ask() == [["10.1.9.1"], ["10.2.9.1"], ["10.2.9.1"]]


async def test_a_peer_learns_the_names_of_regions_while_it_runs(autojump_clock: MockClock) -> None:
    """From then on `dc1` is the region of this name, also in a reply that was kept."""
    async with open_regions() as world:
        peer = await world.start("eu")
        peer.register("orders", address="10.1.9.1", port=80)
        resolver = open_resolver(peer)
        assert await resolver.code("orders.service.eu.consul") == "NXDOMAIN"
        await world.start("eu", is_bridge=True)
        await until(lambda: peer.region == "eu", 5)
        for name in ("eu.consul", "eu.region.gossamer", "dc1.consul"):
            assert await resolver.records(f"orders.service.{name}") == ["10.1.9.1"]
        other = await world.start("dc1", is_bridge=True)
        other.register("orders", address="10.2.9.1", port=80)
        await until(lambda: peer.lookup("orders", region="dc1"), 30)
        assert await resolver.records("orders.service.dc1.consul") == ["10.2.9.1"]


async def test_a_reply_is_ready_again_after_the_regions_have_changed(
    autojump_clock: MockClock, world: Regions
) -> None:
    """Else each question would encode it anew, in all orders of its records."""
    (eu,), name = world["eu"], "orders.service.dc1.consul"
    resolver = open_resolver(eu)
    await resolver.ask(name)
    await world.start("ap", is_bridge=True)
    await until(lambda: len(eu.regions()) == 3, 30)
    await resolver.ask(name)
    assert resolver.responder._ready.find(make_query(name, "A").to_wire()) is not None


async def test_an_instance_that_is_not_routed_is_in_no_answer(autojump_clock: MockClock) -> None:
    async with open_regions(eu=1, us=1, bridge_settings={"us": {"routed": False}}) as world:
        (eu,), (us,) = world["eu"], world["us"]
        us.register("orders", id="a", port=80)
        fail_over(eu)
        await until(lambda: eu.lookup("orders", region="us"), 5)
        names = "orders.service.us.region.gossamer", "orders.query.us.consul", "orders.query.consul"
        assert await answers(eu, *names, "us-1.node.us.consul") == ["NXDOMAIN"] * 4
        us.register("orders", id="b", port=80, region_address="192.0.2.3:81")
        await until(lambda: len(eu.lookup("orders", region="us")) == 2, 5)
        assert await answers(eu, *names, "us-1.node.us.consul") == ["0.2.3"] * 4


@pytest.mark.long
async def test_a_lost_region_denies_no_service(autojump_clock: MockClock, world: Regions) -> None:
    (eu,) = world["eu"]
    world.cut("us")
    await until(lambda: eu.regions()[1].status == "lost", 120)
    names = "orders.service.us.consul", "new.service.us.region.gossamer", "new.service.gossamer"
    assert await answers(eu, *names) == ["2.9.1 2.9.2", "SERVFAIL", "NXDOMAIN"]
    assert await answers(eu, "us-1.node.us.consul", "new.node.us.consul") == ["2.9.1", "SERVFAIL"]
