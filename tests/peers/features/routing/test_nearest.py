"""Lookups and balancers that go by estimated round trips."""

from collections import Counter
from contextlib import ExitStack, asynccontextmanager
from random import Random
from types import SimpleNamespace

import pytest
import trio
from real.processes import eventually
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town, until
from virtual.whole_regions import open_regions

from gossamer import Distances, Lookup, PeerConfig, run_in_thread
from gossamer.balance import Balancer
from gossamer.client import Client, attach
from gossamer.peers.runtime.peer._fronts_and_sources import http_front
from gossamer.simulations.network import Rule
from gossamer.testing import make_instance

HOSTS = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.2"}


def ids(found):
    return [each.id for each in found]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"owner": "a", "address": "10.0.0.1"}, 0.0),
        ({"owner": "b", "address": "10.0.0.2"}, 0.02),  # it shares its host with c
        ({"owner": "b", "address": "10.0.0.1"}, 0.0),
        ({"owner": "b", "address": "10.9.9.9"}, 0.02),
        ({"owner": "b", "address": "db.example"}, 0.02),
        ({"owner": "gone", "address": "10.9.9.9"}, None),
        ({"owner": "a", "address": "10.0.0.1", "region": "eu"}, 0.0),
        ({"owner": "a", "address": "10.0.0.1", "region": "us"}, 0.08),
        ({"owner": "a", "address": "10.0.0.1", "region": "new"}, None),
    ],
)
def test_an_instance_is_as_far_as_its_host_its_owner_or_its_region(fields, expected):
    distances = Distances("a", {"a": 0.0, "b": 0.02, "c": 0.03}.get, HOSTS, "eu", {"us": 0.08}.copy)
    assert distances.to([make_instance(**fields)]) == [expected]


def test_the_verified_come_first_and_those_without_an_estimate_last():
    distances = Distances("a", {"1": 0.0, "3": 0.05, "4": 0.01}.get, {}, None, dict)
    found = Lookup("orders", [make_instance(id=x, owner=x, verified=x != "1") for x in "1234"])
    assert ids(distances.order(found)) == ["4", "3", "2", "1"]


class Placed:
    """A peer with one instance at each member, whose round trips and clock a test sets."""

    def __init__(self, **rtts):
        self.rtts, self.now = rtts, 0.0
        self._found = Lookup("orders", [make_instance(id=each, owner=each) for each in rtts])
        self.orders = Balancer(
            self, "orders", policy="nearest", clock=lambda: self.now, rng=Random(1), slow_start=0
        )

    def lookup(self, service):
        return self._found

    def distances(self):
        return Distances("me", self.rtts.get, {}, None, dict)

    def call(self, failing="", exclude=()):
        called = Counter()
        for _ in range(200):
            with (call := self.orders.call(exclude=exclude)) as instance:
                called[instance.id] += 1
                if instance.id in failing:
                    call.fail()
        return called


def test_instances_of_one_lan_share_the_calls():
    called = Placed(a=0.0, b=0.0004, c=0.004, d=0.008, e=None).call()
    assert set(called) == set("abc")
    assert min(called.values()) > 40


def test_without_estimates_all_instances_get_calls():
    assert set(Placed(a=None, b=None).call()) == set("ab")


def test_calls_go_further_when_most_instances_are_near_and_all_these_fail():
    peer = Placed(a=0.001, b=0.001, c=0.001, d=0.001, e=0.02, f=0.1)
    assert peer.call(failing="abcd") == {"a": 5, "b": 5, "c": 5, "d": 5, "e": 180}
    peer.now += 5
    assert set(peer.call()) == set("abcd")


def test_a_retry_goes_to_the_next_nearest():
    peer = Placed(a=0.001, b=0.02, c=0.1)
    assert set(peer.call(exclude=peer.lookup("orders")[0])) == {"b"}


def test_a_balancer_follows_the_estimates():
    peer = Placed(a=0.001, b=0.02)
    assert set(peer.call()) == {"a"}
    peer.rtts["a"] = 0.1
    peer.now += 1
    assert set(peer.call()) == {"b"}


class Far(Rule):
    """Delays the packets of one host by 30 ms."""

    def __init__(self, host):
        self.host = host

    def judge(self, packet, fabric):
        return 0.03 if self.host in (packet.source[0], packet.destination[0]) else 0.0005


@asynccontextmanager
async def one_far_peer():
    """`p2` is far and `p3` is near; each has an instance. The requests go to `p1`."""
    async with open_town() as town:
        town.network.fabric.add(far := Far("10.0.0.2"))
        peer, *others = await town.start_many(3)
        for each in others:
            each.register("orders", id=each.name, port=1)
        await trio.sleep(40)
        async with serve_lab(http_front(peer).server(peer)) as lab:
            yield SimpleNamespace(peer=peer, far=far, get=lambda target: lab.connect().get(target))


@pytest.mark.long
async def test_lookups_and_choices_follow_a_change_of_the_network(autojump_clock):
    async with one_far_peer() as at:
        for order in ["p3", "p2"], ["p2", "p3"]:
            answer = await at.get("/v1/services/orders?nearest")
            assert [each["id"] for each in answer.json["instances"]] == order
            assert answer.json["instances"][1]["rtt"] == pytest.approx(0.06, rel=0.25)
            assert ids(at.peer.lookup("orders", nearest=True)) == order
            assert {at.peer.choose("orders", "nearest").id for _ in range(20)} == {order[0]}
            plain = (await at.get("/v1/services/orders")).json["instances"]
            assert [(each["id"], "rtt" in each) for each in plain] == [("p2", False), ("p3", False)]
            if at.far.host != "10.0.0.3":
                at.far.host = "10.0.0.3"
                await trio.sleep(150)


@pytest.mark.long
async def test_a_peer_estimates_a_pair_of_other_members(autojump_clock):
    async with one_far_peer() as at:
        found = (await at.get("/v1/rtt?from=p2&to=p3")).json
        assert found == {"from": "p2", "to": "p3", "rtt": pytest.approx(0.06, rel=0.25)}
        refused = await at.get("/v1/rtt?from=p2&to=p9")
        assert (refused.status, refused.json["field"]) == (404, "to")


@pytest.mark.long
async def test_an_instance_of_another_region_has_the_round_trip_of_the_bridges(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        eu = world["eu"][0]
        world["us"][0].register("orders", id="far", port=1)
        eu.register("orders", id="near", port=1)
        await until(lambda: len(eu.lookup("orders", region="*")) == 2 and eu.regions()[1].rtt, 30)
        found = eu.lookup("orders", region="*", nearest=True)
        assert eu.distances().to(found) == [0, eu.regions()[1].rtt]


@pytest.mark.sockets
def test_clients_and_attached_programs_have_the_estimates_of_their_peer():
    with ExitStack() as stack:
        usual = {"bind": "127.0.0.1:0", "http": "127.0.0.1:0", "profile": "local"}
        a = stack.enter_context(run_in_thread(PeerConfig(name="a", **usual)))
        seeds = [f"127.0.0.1:{a.address[1]}"]
        b = stack.enter_context(run_in_thread(PeerConfig(name="b", join=seeds, **usual)))
        b.register("orders", id="1", port=1)
        a.register("orders", id="2", port=2)
        eventually(lambda: a.rtt("b") and len(a.lookup("orders")) == 2, 20)
        for make in Client, attach:
            program = stack.enter_context(make("{}:{}".format(*a.http_address)))
            eventually(lambda at=program: ids(at.lookup("orders", nearest=True)) == ["2", "1"], 20)
            assert (program.rtt("a"), program.rtt("b") > 0, program.rtt("c")) == (0, True, None)
