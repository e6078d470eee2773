"""Calls reach a healthy instance whenever there is one: faults against the ways to find one."""

from contextlib import asynccontextmanager
from itertools import product
from math import inf
from random import Random

import pytest
import trio
from campaigns.gray_matrix import CALLER, LARGE_METADATA, RULES, SCENARIOS, Call, outages, region_of
from real.needed import sampled
from vendors.consul import open_client
from virtual.resolvers import open_resolver
from virtual.whole_peers import until, vanish
from virtual.whole_regions import open_regions

from gossamer.balance import Balancer
from gossamer.cli.commands.lookup import choose
from gossamer.cli.gateways._pools import Pools
from gossamer.peers.model import FAILOVER, Lookup
from gossamer.simulations.network import DROP, PacketKind, Rule
from gossamer.testing import memory_mesh

pytestmark = [pytest.mark.extras, pytest.mark.long]

RULE = "gossamer/failover/db", 'failover = "nearest"'


def ip(peer):
    return peer.address[0]


def suspects(peer, **filters):
    return [instance.owner for instance in peer.lookup("db", **filters) if instance.suspect]


def balanced(balancer):
    with balancer.call() as instance:
        return instance.address


@asynccontextmanager
async def open_callers(peer):
    """Yield a function that returns the addresses which each kind of caller would call now."""
    pytest.importorskip("google.protobuf")
    from vendors.xds_streams import ENDPOINTS, discovering

    resolver, balancer = open_resolver(peer), Balancer(peer, "db", policy="round-robin")

    async def destinations():
        document = peer.lookup("db", region=FAILOVER).to_json()
        pools = Pools()
        pools.store_lookup(Lookup.from_json(document))
        (records,) = (await resolver.ask("db.service.gossamer")).answer
        stream = connect()
        (assignment,) = await stream.ask(ENDPOINTS, "db", node={"id": "caller"})
        stream.close()
        query = await consul.read("query/db/execute")
        passing = await consul.read("health/service/db?passing")
        return {
            "choose": {peer.choose("db").address for _ in range(40)},
            "balancer": {balanced(balancer) for _ in range(40)},
            "command": {choose(document["instances"], None)[0]["address"] for _ in range(40)},
            "gateway": {instance.address for instance in pools.lookup("db")},
            "dns": set(map(str, records)),
            "query": {entry["Service"]["Address"] for entry in query["Nodes"]},
            "passing": {entry["Service"]["Address"] for entry in passing},
            "xds": {
                endpoint["endpoint"]["address"]["socketAddress"]["address"]
                for locality in assignment["endpoints"]
                for endpoint in locality["lbEndpoints"]
                if not locality.get("priority")
            },
        }

    async with open_client(peer) as consul, discovering(peer) as connect:
        yield destinations


def all_go_to(destinations, *peers):
    assert destinations == dict.fromkeys(destinations, frozenset(map(ip, peers)))


class VirtualSite(Rule):
    """A `Site` on the in-memory network, where a call fails if it could lose a packet."""

    def __init__(self, world, peers, seed):
        self._world, self._peers, self._rng = world, peers, Random(seed)
        self._names = {ip(peer): name for name, peer in peers.items()}
        self._losses, self._mtus, self._stopped = {}, {}, set()
        world.network.fabric.add(self)

    def kill(self, host):
        self._world.crash(self._peers[host])
        self._stopped.add(host)

    def drop(self, source, target, share=1.0):
        self._losses[source, target] = share

    def throttle(self, one, other, mtu):
        self._mtus[one, other] = self._mtus[other, one] = mtu

    def retire(self, host):
        self._peers[host].register("large", port=80, metadata=LARGE_METADATA)
        self._peers[host].deregister("db", host)
        self._stopped.add(host)

    def _loss(self, source, target):
        return max(self._losses.get(path, 0) for path in product([source, None], [target, None]))

    def judge(self, packet, fabric):
        path = self._names.get(packet.source[0]), self._names.get(packet.destination[0])
        mtu = self._mtus.get(path, inf)
        is_blocked = packet.size > mtu if mtu else packet.kind is PacketKind.STREAM
        return DROP if is_blocked or self._rng.random() < self._loss(*path) else None

    def call(self, address):
        host = self._names.get(address)
        fails = host in self._stopped or self._loss(CALLER, host) or self._loss(host, CALLER)
        return None if fails else host


async def measure(scenario, seed):
    async with open_regions(seed=seed) as world:
        peers = {
            host: await world.start(
                region_of(host), is_bridge=host in scenario.bridges, zone=scenario.zones.get(host)
            )
            for host in scenario.hosts
        }
        for host in scenario.servers:
            peers[host].register("db", id=host, port=80)
        for key, rule in RULES.items():
            peers[CALLER].kv.put(key, rule)
        await trio.sleep(10)
        site, calls = VirtualSite(world, peers, seed), []
        async with open_callers(peers[CALLER]) as destinations:

            async def call_all():
                return [
                    Call(caller, trio.current_time(), site.call(address))
                    for caller, addresses in (await destinations()).items()
                    for address in addresses or [None]
                    if not (scenario.bridges and caller == "passing")  # it never fails over
                ]

            before = await call_all()
            for caller in {call.caller for call in before}:
                servers = {call.server for call in before if call.caller == caller}
                assert servers == scenario.preferred, caller
            fault_at = trio.current_time()
            scenario.inject(site)
            for pause in [0.5] * 20 + [5] * 5:
                calls += await call_all()
                await trio.sleep(pause)
        assert not all(call.server for call in calls)
        return outages(calls, fault_at, trio.current_time())


@pytest.mark.parametrize("fault", sampled(SCENARIOS, in_ci=["one-way-loss", "partial-partition"]))
async def test_calls_stop_failing_within_seconds(autojump_clock, fault):
    seconds = await measure(SCENARIOS[fault], seed=1)
    assert max(seconds.values()) < {"killed-process": 1.5, "silent-host": 3}.get(fault, 10), seconds


def test_only_calls_that_succeed_end_an_outage():
    calls = [Call("flaps", second, None if second in {1, 4} else "a") for second in range(12)]
    calls += [Call("fails", second, "a" if second % 2 else None) for second in range(12)]
    calls += [Call("hangs", 0, "a")]
    assert outages(calls, 1, 12) == {"flaps": 3, "fails": inf, "hangs": inf}


async def test_a_dead_zone_does_not_block_the_failover(autojump_clock):
    async with open_regions(eu=2, us=1, settings={"zone": "a"}) as world:
        caller, abroad = world["eu"][1], world["us"][0]
        zone = [await world.start("eu", zone="b") for _ in range(2)]
        for owner in *zone, abroad:
            owner.register("db", port=80)
        caller.kv.put(*RULE)
        await trio.sleep(70)
        async with open_callers(caller) as destinations:
            all_go_to(await destinations(), *zone)
            for owner in zone:
                vanish(world.network, owner)
            # Only half can be suspect, so the failover waits for a death.
            await trio.sleep(10)
            now = await destinations()
            assert now.pop("passing") <= set(map(ip, zone))
            all_go_to(now, abroad)
            assert [instance.owner for instance in await caller.wait_for("db")] == [abroad.name]
            await until(lambda: [db.verified for db in caller.lookup("db")] == [False] * 2, 30)
        async with open_client(caller) as consul:
            assert "alive and reachable" not in str(await consul.read("health/service/db"))


async def test_a_suspect_instance_is_listed_last_and_returns(autojump_clock, caplog):
    caplog.set_level("INFO", "gossamer")
    async with memory_mesh(5, seed=1) as mesh:
        caller, far, near, bystander, _ = mesh.peers
        far.register("db", id="a", port=80)
        near.register("db", id="b", port=80)
        mesh.cut([0], [1])
        await until(lambda: suspects(caller), 10)
        listed = [(db.id, db.verified, db.suspect) for db in await caller.wait_for("db", 2)]
        assert listed == [("b", True, False), ("a", True, True)]
        assert caller.find("db", "a").to_json()["suspect"] is True
        assert not suspects(bystander)
        near.deregister("db", "b")
        await until(lambda: len(caller.lookup("db")) == 1, 5)
        assert caller.choose("db").id == "a"
        mesh.heal()
        assert await until(lambda: not suspects(caller), 15) > 2
        assert [line for line in caplog.messages if f"avoid {far.name}" in line] == [
            f"calls avoid {far.name}: this peer cannot reach it directly",
            f"calls no longer avoid {far.name}",
        ]


async def test_at_most_half_are_demoted_the_worst_first(autojump_clock):
    async with memory_mesh(8, seed=1) as mesh:
        caller, owners = mesh.peers[0], mesh.peers[1:4]
        for owner in owners:
            owner.register("db", port=80)
        mesh.cut([0], [1, 2, 3])
        await trio.sleep(30)
        (spared,) = [owner for owner in owners if owner.name not in suspects(caller)]
        vanish(mesh.network, spared)
        await until(lambda: spared.name in suspects(caller), 5)
        assert len(suspects(caller)) == 2


async def test_a_bridge_exports_suspicions_but_not_its_own_bad_paths(autojump_clock):
    async with open_regions(eu=4, us=1) as world:
        (bridge, owner, *_), (abroad,) = world["eu"], world["us"]
        owner.register("db", port=80)
        world.mesh.cut([0], [1])
        await trio.sleep(12)
        assert suspects(bridge) == [owner.name]
        assert [db.suspect for db in abroad.lookup("db", region="eu")] == [False]
        vanish(world.network, owner)
        await until(lambda: suspects(abroad, region="eu"), 5)


async def test_weight_zero_is_a_last_resort_across_regions(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        (eu,), (us,) = world["eu"], world["us"]
        eu.register("db", port=80, weight=0)
        us.register("db", id="a", port=80)
        eu.kv.put(*RULE)
        await until(lambda: eu.choose("db").region == "us", 5)
        us.register("db", id="a", port=80, weight=0)
        await until(lambda: eu.choose("db").region == "eu", 10)


async def test_a_tag_fails_over_on_its_own(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        (eu,), (us,) = world["eu"], world["us"]
        eu.register("db", port=80, tags=["replica"])
        eu.kv.put(*RULE)
        resolver, balancer = open_resolver(eu), Balancer(eu, "db", tag="primary")
        for owner, address in (us, "10.2.9.1"), (us, "10.2.9.2"), (eu, "10.1.9.1"):
            index = eu.lookup("db", tag="primary", region=FAILOVER).index
            owner.register("db", id="primary", address=address, port=80, tags=["primary"])
            await trio.sleep(3)
            assert eu.index("db", region=FAILOVER) > index
            assert eu.choose("db", tag="primary").address == balanced(balancer) == address
            for name in "primary.db.query.consul", "_db._primary.service.gossamer":
                assert list(map(str, (await resolver.ask(name)).answer[0])) == [address]
            assert eu.choose("db").region == "eu"


async def test_retries_and_tags_prefer_a_region_with_a_direct_path(autojump_clock):
    async with open_regions(eu=1, us=1, ap=1) as world:
        (eu,) = world["eu"]
        eu.register("db", port=80)
        for region in "us", "ap":
            world[region][0].register("db", port=80, tags=["primary"])
        eu.kv.put(RULE[0], 'failover = "us,ap"')
        for expected in "us", "ap":
            await trio.sleep(8)
            with Balancer(eu, "db").call(exclude=eu.lookup("db")) as retried:
                assert retried.region == expected
            assert balanced(Balancer(eu, "db", tag="primary")) == ip(world[expected][0])
            assert eu.choose("db", tag="primary").region == expected
            world.cut("eu", "us")


async def test_all_callers_leave_failing_instances_but_keep_half_of_the_weight(autojump_clock):
    async with open_regions(eu=4, us=1) as world:
        (caller, *owners), (abroad,) = world["eu"], world["us"]
        for number, owner in enumerate((*owners, abroad)):
            owner.register("db", id=str(number), port=80)
        caller.kv.put(*RULE)
        await trio.sleep(10)

        async def mark(number, **options):
            owners[number].mark_failing("db", str(number), expires=600, **options)
            await trio.sleep(3)
            return await destinations()

        async with open_callers(caller) as destinations:
            all_go_to(await mark(0, tentative=True), *owners[1:])
            await mark(1, requests="most")
            all_go_to(await mark(2, requests="most"), *owners[1:])
            all_go_to(await mark(0, tentative=True, requests="all"), *owners)
            marked = [instance.failing_requests for instance in abroad.lookup("db", region="eu")]
            assert marked == ["most", "most", "all"]
            owners[2].clear_failing("db", "2")
            all_go_to(await mark(1, tentative=True), owners[0], owners[2])
            all_go_to(await mark(2, tentative=True), *owners)

            for number in range(3):
                now = await mark(number)
            assert now.pop("passing") == set(map(ip, owners))
            all_go_to(now, abroad)
            marked = [instance.failing for instance in abroad.lookup("db", region="eu")]
            assert marked == [True] * 3
