"""`region=` at whole peers; tests/peers/state/regions/test_directory.py has the rules."""

import subprocess
import sys

import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town, until
from virtual.whole_regions import open_regions

from gossamer import PeerConfig, run_in_thread
from gossamer.peers import BadInput, Conflict, NoInstanceError, NotFound
from gossamer.peers.model.api import within
from gossamer.peers.runtime.peer._fronts_and_sources import http_front


def places(found):
    return [(each.region, each.id) for each in found]


def codes(found):
    return [each.code for each in found.reasons]


async def test_lookups_name_a_region_or_all(autojump_clock):
    async with open_regions(eu=2, us=1) as world:
        here, there = world["eu"][1], world["us"][0]
        here.register("orders", id="a", port=80)
        there.register("orders", id="a", port=80, tags=["v2"])
        there.register("orders", id="down", port=81, status="DOWN")
        there.register("orders", id="job", port="none")
        there.register("orders", id="test", port=80, namespace="staging")
        await here.wait_for("orders", namespace="staging", region="us")

        assert here.region == "eu"
        assert places(here.lookup("orders")) == [("eu", "a")]
        assert places(here.lookup("orders", region="eu")) == [("eu", "a")]
        assert places(here.lookup("orders", region="US")) == [("us", "a")]
        assert places(here.lookup("orders", region="*")) == [("eu", "a"), ("us", "a")]
        assert places(here.lookup("orders", region="*", tag="v2")) == [("us", "a")]
        assert [x.id for x in here.lookup("orders", region="us", all=True)] == ["a", "down"]
        assert [x.id for x in here.lookup("orders", region="us", portless=True)] == ["a", "job"]
        assert [x.id for x in here.peek("orders", region="us")] == ["a", "down", "job"]
        assert places(within(here, "staging").lookup("orders", region="*")) == [("us", "test")]
        assert [(x.name, x.instances, x.up) for x in here.services(region="*")] == [
            ("orders", 4, 3)
        ]
        assert [(x.name, x.own, x.instances) for x in here.regions()] == [
            ("eu", True, 1),
            ("us", False, 4),
        ]
        assert here.info().counters["unknown_records"] == 0


@pytest.mark.parametrize("count", [2, pytest.param(700, marks=pytest.mark.long)])
async def test_instances_get_the_name_that_their_peer_learns(count, autojump_clock):
    """Also those that are still packed, in slices; for the history it is no change."""
    async with open_regions() as world:
        one, two = await world.start("eu"), await world.start("eu")
        for number in range(count):
            one.register(("used", "packed")[number % 2], id=f"i{number}", port=80)
        await until(lambda: sum(each.up for each in two.services()) == count, 5)
        assert two.choose("used").region is None
        before = two.events(kind="instance")
        await world.start("eu", is_bridge=True)
        await trio.sleep(5)
        for peer in one, two:
            found = [*peer.lookup("used"), *peer.lookup("packed"), peer.choose("used")]
            assert [each.region for each in found] == ["eu"] * (count + 1)
        assert two.events(kind="instance") == before
        assert one.register("new", port=80) == one.lookup("new")[0]


async def test_watches_follow_their_region_alone(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        here, there = world["eu"][0], world["us"][0]
        watches = {each: here.watch("orders", region=each) for each in (None, "eu", "us", "*")}
        names, index = here.watch_names(region="us"), here.index("orders", region="us")
        for each in watches.values():
            each.skip()

        there.register("orders", port=80)
        assert await here.changed("orders", index, region="us") > index
        assert [name for name, each in watches.items() if each.take() is not None] == ["us", "*"]
        assert names.take() == "orders"

        here.register("orders", port=80)
        assert [x for x, each in watches.items() if each.take() is not None] == [None, "eu", "*"]
        assert names.take() is None


async def test_a_running_peer_learns_the_name_of_its_region(autojump_clock):
    async with open_regions(us=1) as world:
        here = await world.start("eu")
        here.register("orders", id="a", port=80)
        watch, regions = here.watch("orders", region="eu"), here.watch_regions()
        before = watch.take()
        assert (here.region, regions.take(), codes(before)) == (None, [], ["region-unknown"])

        await world.start("eu", is_bridge=True)
        await until(lambda: len(here.regions()) == 2, 30)

        after = watch.take()
        assert places(after) == [("eu", "a")]
        assert after.index > before.index
        assert [each.name for each in regions.take()] == ["eu", "us"]


async def test_a_peer_says_that_its_setting_differs_from_its_bridges(autojump_clock, caplog):
    async with open_regions(eu=1) as world:
        peer = await world.start("eu", region="asia")
        await until(lambda: peer.region == "eu", 5)
        assert codes(peer.regions()[0]) == ["region-differs"]
        assert "has the setting region asia, but the bridges of its mesh say eu" in caplog.text
        assert not peer.lookup("orders").degraded


async def test_a_refused_bridge_does_not_count_as_one(autojump_clock):
    async with open_regions(eu=1) as world:
        refused = await world.start("us", is_bridge=True, region="eu")
        await until(lambda: codes(refused.regions()[0]) == ["region-conflict"], 10)
        assert refused.regions()[0].bridges == ()
        assert codes(refused.info().regions[0]) == ["region-conflict"]


async def test_a_peer_says_that_its_own_bridges_are_why_regions_are_lost(autojump_clock):
    async with open_regions(eu=2, us=1) as world:
        bridge, peer = world["eu"]
        await until(lambda: len(peer.regions()) == 2, 10)
        assert codes(peer.regions()[0]) == []
        await bridge.leave()
        await until(lambda: peer.regions()[1].status == "lost", 10)
        assert codes(peer.regions()[0]) == ["no-bridge"]


async def test_a_region_that_was_given_up_is_called_so(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        peer = world["eu"][0]
        await until(lambda: len(peer.regions()) == 2, 10)
        world.cut("us")
        await until(lambda: peer.regions()[1].status == "lost", 60)
        peer.accept_loss(region="us")
        await until(lambda: len(peer.regions()) == 1, 5)
        assert "given up" in peer.lookup("orders", region="us").reasons[-1].text
        assert "given up" not in peer.lookup("orders", region="ap").reasons[-1].text
        async with serve_lab(http_front(peer).server(peer)) as lab:
            assert (await lab.connect().get("/v1/regions")).json["given_up"] == ["us"]


async def test_keys_of_another_region_are_read_apart_from_the_own_ones(autojump_clock):
    exports = {"us": {"export_keys": ["app/"]}}
    async with open_regions(eu=1, us=1, bridge_settings=exports) as world:
        here, there = world["eu"][0].kv, world["us"][0].kv
        there.put_all({"app/a": "us", "app/b": "us", "secret": "us"})
        await until(lambda: here.get("app/b", region="us"), 5)
        assert here.keys() == []
        assert not here.delete("app/b")
        here.put("app/a", "eu")
        await trio.sleep(1)

        assert here.keys(region="us") == ["app/a", "app/b"]
        assert [each.text for each in here.items("app/", region="*")] == ["eu", "us"]
        assert [here.get("app/a", region=x).text for x in ("eu", "us", "*")] == ["eu", "us", "eu"]
        assert here.get("app/a", region="asia") is None
        assert there.get("app/a").text == "us"


async def test_an_instance_that_is_not_routed_is_listed_and_never_chosen(autojump_clock):
    async with open_regions(eu=1, us=1, bridge_settings={"us": {"routed": False}}) as world:
        here = world["eu"][0]
        world["us"][0].register("orders", port=80)
        assert not (await here.wait_for("orders", region="us"))[0].routed
        for region in ("us", "*"):
            with pytest.raises(NoInstanceError, match="routed"):
                here.choose("orders", region=region)


@pytest.mark.long
async def test_a_region_is_lost_given_up_and_returns(autojump_clock):
    async with open_regions(eu=2, us=1) as world:
        bridge, here = world["eu"]
        world["us"][0].register("orders", port=80)
        await here.wait_for("orders", region="us")
        with pytest.raises(Conflict, match="not lost"):
            here.accept_loss(region="us")
        with pytest.raises(NotFound, match="it knows eu, us"):
            here.accept_loss(region="asia")

        world.cut("us")
        await until(lambda: here.regions()[1].status == "lost", 30)
        assert codes(here.lookup("orders", region="*")) == ["region-lost"]
        assert not here.condition().degraded
        assert not here.lookup("orders", region="eu").degraded

        assert here.accept_loss(region="us") == 1
        await until(lambda: len(bridge.regions()) == 1, 1)
        assert codes(here.lookup("orders", region="us")) == ["region-unknown"]

        world.heal()
        await here.wait_for("orders", region="us")
        changes = [each.change for each in here.events(kind="region") if each.region == "us"]
        assert changes == ["appeared", "lost", "given-up", "returned"]


async def test_a_stopped_peer_keeps_its_answers_about_other_regions(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        here = world["eu"][0]
        world["us"][0].register("orders", port=80)
        await here.wait_for("orders", region="us")
        here.abort()
        await here.left()
        for region in ("us", "*"):
            found = here.lookup("orders", region=region)
            assert ([each.verified for each in found], codes(found)) == ([False], ["stopped"])


async def test_a_mesh_without_bridges_has_only_its_own_region(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1, region="eu")
        peer.register("orders", id="a", port=80)
        assert [(each.name, each.instances) for each in peer.regions()] == [("eu", 1)]
        assert places(peer.lookup("orders", region="*")) == [("eu", "a")]
        assert codes(peer.lookup("orders", region="us")) == ["region-unknown"]
        with pytest.raises(BadInput, match="region must be a name"):
            peer.lookup("orders", region="u s")


async def test_a_restart_with_a_disk_reports_no_region_as_lost(autojump_clock, tmp_path):
    async with open_regions(eu=1, us=1) as world:
        world["us"][0].register("orders", port=80)
        peer = await world.start("eu", data_dir=tmp_path)
        await peer.wait_for("orders", region="us")
        await peer.leave()

        peer = await world.restart(peer)
        assert [each.verified for each in peer.lookup("orders", region="us")] == [False]
        await until(lambda: not peer.lookup("orders", region="us").degraded, 5)
        assert [each.change for each in peer.events(kind="region")] == ["named", "appeared"]
        assert [*peer.own()] == []


WITHOUT_BRIDGES = """
import sys, gossamer
from gossamer.peers.model import FAILOVER

with gossamer.run_in_thread(gossamer.PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
    peer.register("orders", port=80)
    peer.kv.put("a", "b")
    peer.choose("orders"), peer.lookup("orders", region=FAILOVER), peer.info(), peer.metrics()
    peer.watch(region=FAILOVER), peer.regions(), peer.kv.get("a")
    peer.abort()
print(*(each for each in sys.modules if ".regions" in each))
"""


@pytest.mark.processes
def test_a_peer_without_bridges_loads_no_code_of_regions():
    command = [sys.executable, "-c", WITHOUT_BRIDGES]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout.split() == []


@pytest.mark.processes
def test_a_peer_in_a_thread_takes_regions():
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", region="eu")) as peer:
        with peer.watch("orders", region="*") as watch:
            assert not next(watch)
            peer.register("orders", id="a", port=80)
            assert places(next(watch)) == [("eu", "a")]
        assert places(peer.wait_for("orders", 1, 5, region="eu")) == [("eu", "a")]
        assert (peer.region, peer.regions()[0].name) == ("eu", "eu")
        assert peer.changed("orders", 0, 5, region="us") == peer.index("orders", region="us")
        peer.abort()


async def test_the_default_failover_rule_covers_services_without_their_own(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        (eu,), (us,) = world["eu"], world["us"]

        def served():
            names = ("early", "late", "exempt", "staging/early")
            return [name for name in names if eu.lookup(name, region="@failover")]

        us.register("early", port=1)
        us.register("early", namespace="staging", port=2)
        us.register("exempt", port=3)
        await until(lambda: eu.lookup("exempt", region="us"), 5)
        eu.kv.put("gossamer/failover/exempt", "none")
        eu.kv.put("gossamer/failover/*", 'failover = "nearest"')
        us.register("late", port=4)
        await until(lambda: served() == ["early", "late"], 5)
        assert eu.choose("late").region == "us"
        assert eu.traffic("exempt").failover is None
        eu.kv.delete("gossamer/failover/*")
        eu.kv.put("gossamer/failover/staging/*", 'failover = "us"')
        await until(lambda: served() == ["staging/early"], 5)
