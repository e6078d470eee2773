"""Each kind of caller, a row, follows each decision of an operator, a column."""

import random
from collections import Counter

import httpx
import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.resolvers import open_resolver
from virtual.whole_peers import open_town

from gossamer.balance import Balancer
from gossamer.cli.commands.lookup import choose
from gossamer.cli.gateways._haproxy import answer, servers_of
from gossamer.cli.gateways._pools import Pools
from gossamer.client import Client
from gossamer.peers.runtime.peer import http_front

pytestmark = [pytest.mark.long, pytest.mark.extras]

OLD, NEW = ("10.0.1.1", "10.0.1.2"), ("10.0.2.1", "10.0.2.2")
DRAWS = 4000


class Callers:
    """Each row returns the calls or the weight of each address, for a caller in the zone `near`."""

    def __init__(self, peer, lab):
        self._peer, self._wire = peer, lab.connect()
        self._resolver = open_resolver(peer)

    async def _get(self):
        return (await self._wire.get("/v1/services/orders?near=near")).json

    async def choose(self):
        return Counter(self._peer.choose("orders", near="near").ip for _ in range(DRAWS))

    async def client(self):
        document = await self._get()

        class Replayed(Client):
            def _new_pool(self, _):
                return httpx.MockTransport(lambda _: httpx.Response(200, json=document))

        with Replayed("127.0.0.1:8761") as client:
            client._chooser._rng.seed(1)
            return Counter(client.choose("orders", near="near").ip for _ in range(DRAWS // 8))

    async def one_and_exec(self):
        found = await self._get()
        random.seed(1)
        draws = (
            choose(found["instances"], "near", canary=found.get("canary")) for _ in range(1000)
        )
        return Counter(instance["address"] for [instance] in draws)

    async def balancer(self):
        options = {"policy": "weighted", "slow_start": 0, "rng": random.Random(1)}
        balancer, calls = Balancer(self._peer, "orders", **options), Counter()
        for _ in range(DRAWS):
            with balancer.call() as instance:
                calls[instance.ip] += 1
        return calls

    async def srv(self):
        message = await self._resolver.ask("orders.service.gossamer", "SRV", host=None)
        addresses = {records.name: str(records[0]) for records in message.additional}
        return {addresses[record.target]: record.weight for record in message.answer[0]}

    async def address_records(self):
        return Counter(await self._resolver.records("orders.service.gossamer"))

    def _pools(self):
        pools, found = Pools(trusting=True), self._peer.lookup("orders", all=True)
        pools.store_rules(found, self._peer.traffic("orders"))
        pools.store_lookup(found)
        return pools

    async def render(self):
        return {instance.ip: instance.weight for instance in self._pools().lookup("orders")}

    async def sync(self):
        pools = self._pools()
        servers = servers_of(pools.lookup("orders", all=True), pools.lookup("orders"))
        ready = {name: weight for name, (state, weight) in servers.items() if state == "ready"}
        return {name.removesuffix(":80"): weight for name, weight in ready.items()}

    async def agent(self):
        replies = {ip: answer(self._pools(), "orders", ip).split() for ip in OLD + NEW}
        return {ip: int(words[-1][:-1]) for ip, words in replies.items() if "ready" in words}

    async def _xds(self, kind, name):
        from vendors import xds_streams

        node = {"id": "shop", "user_agent_name": "envoy", "locality": {"zone": "near"}}
        async with xds_streams.discovering(self._peer) as connect:
            [resource] = await connect().ask(getattr(xds_streams, kind), name, node=node)
        return resource

    async def xds_tcp(self, cluster="orders//tcp"):
        weights = {}
        for locality in (await self._xds("ENDPOINTS", cluster))["endpoints"]:
            for each in () if locality.get("priority") else locality["lbEndpoints"]:
                address = each["endpoint"]["address"]["socketAddress"]["address"]
                weights[address] = each["loadBalancingWeight"]
        return weights

    async def xds_http(self):
        [host] = (await self._xds("ROUTE", "orders"))["virtualHosts"]
        route, shares = host["routes"][-1]["route"], Counter()
        only = {"clusters": [{"name": route.get("cluster"), "weight": 1}]}
        for cluster in route.get("weightedClusters", only)["clusters"]:
            weights = await self.xds_tcp(cluster["name"])
            for address, weight in weights.items():
                shares[address] += cluster["weight"] * weight / sum(weights.values())
        return shares


ROWS = [
    *("choose", "client", "one_and_exec", "balancer", "srv", "address_records"),
    *("render", "sync", "agent", "xds_tcp", "xds_http"),
]
# The canary's rule, the fields of the old and of the new instances, and the share of the new ones.
# The columns follow each other at one peer, so a cache that keeps an outdated rule fails too.
COLUMNS = {
    "no rule": (None, {}, {}, 0.5),
    "5 %": (5, {}, {}, 0.05),
    "0 %": (0, {}, {}, 0),
    "100 %": (100, {}, {}, 1),
    "the rule has ended": (None, {}, {}, 0.5),
    "weights": (None, {"weight": 600}, {"weight": 200}, 0.25),
    "weights count within a version": (5, {}, {"weight": 900}, 0.05),
    "5 %, only canaries in the zone": (5, {"zone": "far"}, {}, 0.05),
    "0 %, only canaries in the zone": (0, {"zone": "far"}, {}, 0),
    "5 %, no canary in the zone": (5, {}, {"zone": "far"}, 0.05),
    "100 %, no canary in the zone": (100, {}, {"zone": "far"}, 1),
    "100 %, the canary is down": (100, {}, {"status": "DOWN"}, 0),
    "0 %, the others are drained": (0, {"status": "OUT_OF_SERVICE"}, {}, 1),
    "100 %, the canary has weight 0": (100, {}, {"weight": 0}, 0),
    "100 %, the canary is failing": (100, {}, {}, 0),
}


@pytest.mark.parametrize("row", ROWS)
async def test_each_caller_follows_each_decision(row, autojump_clock):
    if row.startswith("xds"):
        pytest.importorskip("google.protobuf")
    async with open_town() as town:
        peer = await town.start(1, zone="near")
        async with serve_lab(http_front(peer).server(peer)) as lab:
            ask, wrong, before = getattr(Callers(peer, lab), row), {}, None
            for column, (percent, old, new, expected) in COLUMNS.items():
                for ip in () if (old, new) == before else OLD + NEW:
                    fields = old if ip in OLD else {"tags": ["v2"], **new}
                    peer.register("orders", id=ip, address=ip, port=80, **fields)
                before = old, new
                for ip in NEW if column.endswith("failing") else ():
                    peer.mark_failing("orders", ip, "broken")
                rule = "none" if percent is None else f'canary = "v2 {percent}%"'
                peer.kv.put("gossamer/traffic/orders", rule)
                await trio.sleep(1)
                calls = await ask()
                share = sum(calls.get(ip, 0) for ip in NEW) / sum(calls.values())
                if expected in (0, 1):
                    is_right = share == expected
                elif row == "address_records":  # they have no weights
                    is_right = share <= 0.5
                else:
                    is_right = abs(share - expected) <= (0.02 if expected == 0.05 else 0.05)
                if not is_right:
                    wrong[column] = share
            assert not wrong


async def test_lookups_keep_the_registered_weights(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", id="old", port=80, weight=3)
        peer.register("orders", id="new", port=81, weight=3, tags=["v2"])
        peer.kv.put("gossamer/traffic/orders", 'canary = "v2 0%"')
        async with serve_lab(http_front(peer).server(peer)) as lab:
            found = (await lab.connect().get("/v1/services/orders")).json
        assert found["canary"] == "v2 0%"
        assert [instance["weight"] for instance in found["instances"]] == [3, 3]
        assert [instance.weight for instance in peer.lookup("orders")] == [3, 3]
