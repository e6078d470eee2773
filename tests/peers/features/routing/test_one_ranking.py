"""All interfaces send calls to the same instances, even those that can show only a status."""

import json

import pytest
import trio
from campaigns.operator_history import request
from vendors import eureka
from virtual.offers import STATUS_ONLY, open_interfaces
from virtual.whole_peers import ids, open_town, status, until, vanish

pytestmark = pytest.mark.long

HOSTS = [f"10.0.0.{number}" for number in range(1, 5)]
CLIENTS = [f"10.0.9.{number}" for number in range(1, 5)]


def document(ip, **fields):
    return eureka.instance(instanceId=ip, hostName=ip, ipAddr=ip, leaseInfo={}, **fields)


async def register(peer, ip, **fields):
    async with eureka.open_clients(peer) as (client, _):
        await client.register(document(ip, **fields))


async def test_instances_behind_a_partition_are_a_last_resort_until_it_heals(autojump_clock):
    async with open_town() as town:
        peers = await town.start_many(4)
        for peer, ip in zip(peers, HOSTS, strict=True):
            await register(peer, ip)
        peers[3].register("reports", port=80)
        await trio.sleep(2)
        async with open_interfaces(peers[0]) as clients:
            await clients.assert_offer("orders", HOSTS)
            town.network.cut(HOSTS[:2], HOSTS[2:])
            await until(lambda: peers[0].info().members["dead"] == 2, 40)
            await clients.assert_offer("orders", HOSTS[:2])
            await clients.assert_offer("reports", HOSTS[3:])
            change = (await clients.eureka.instances("/apps/delta"))[HOSTS[3]]
            assert (change["actionType"], change["status"]) == ("MODIFIED", "UNKNOWN")
            registry = await clients.eureka.read("/apps")
            assert registry["applications"]["apps__hashcode"] == "UNKNOWN_2_UP_3_"
            for ip in HOSTS[:2]:
                peers[0].set_status("orders", ip, "OUT_OF_SERVICE")
            await clients.assert_offer("orders", HOSTS[2:])
            for ip in HOSTS[:2]:
                peers[0].clear_status("orders", ip)
            town.network.heal()
            await trio.sleep(30)
            await clients.assert_offer("orders", HOSTS)


async def test_failing_instances_serve_only_to_fill_half_of_the_weight(autojump_clock):
    async with open_town() as town, open_interfaces(peer := await town.start(1)) as clients:
        for ip in CLIENTS:
            peer.register("orders", id=ip, address=ip, port=80)
        for ip, serving in zip(reversed(CLIENTS), (3, 2, 2, 4), strict=True):
            peer.mark_failing("orders", ip, "broken")
            await trio.sleep(1)
            await clients.assert_offer("orders", CLIENTS[:serving])


@pytest.mark.parametrize("xml", [False, True])
async def test_eureka_does_not_store_a_shown_status(xml, autojump_clock):
    async with open_town() as town, eureka.open_clients(peer := await town.start(1)) as clients:
        client = clients[xml]
        for ip in CLIENTS:
            await client.register(document(ip))
        peer.mark_failing("orders", ip, "broken")
        fetched = (await client.read(f"/apps/ORDERS/{ip}"))["instance"]
        assert fetched["status"] == "UNKNOWN"
        await client.register(fetched)
        stored = peer.find("orders", ip)
        assert (stored.status, stored.metadata) == ("UP", document(ip)["metadata"])
        await client.register(document(ip, status="DOWN"))
        assert peer.find("orders", ip).status == "DOWN"


async def test_nacos_does_not_store_a_shown_status(autojump_clock):
    async with open_town() as town, open_interfaces(peer := await town.start(1)) as clients:
        for ip in CLIENTS:
            await clients.nacos.register("orders", ip)
        peer.mark_failing("orders", f"orders-{ip}-80", "broken")
        host = (await clients.nacos.hosts("orders"))[ip]
        assert not host["healthy"]
        fields = {
            "ip": ip,
            "port": 80,
            "healthy": "false",
            "metadata": json.dumps(host["metadata"]),
        }
        for method in ("POST", "PUT"):
            await clients.nacos.done(method, "v1/ns/instance", serviceName="orders", **fields)
            stored = peer.find("orders", f"orders-{ip}-80")
            assert (stored.status, stored.metadata) == ("UP", {})


async def test_a_better_instance_counts_only_if_the_client_would_call_it(autojump_clock):
    async with open_town() as town, open_interfaces(peer := await town.start(1)) as clients:
        good, bad = CLIENTS[:2]
        await clients.eureka.register(document(good))
        await clients.eureka.register(document(bad, vipAddress="canary"))
        peer.mark_failing("orders", bad, "broken")
        assert (await clients.eureka.instances("/vips/canary"))[bad]["status"] == "UP"

        nacos = clients.nacos
        await nacos.register("cart", good)
        await nacos.register("cart", bad, clusterName="east")
        peer.mark_failing("cart", f"cart-{bad}-80", "broken")
        await nacos.done("PUT", "v1/ns/service", serviceName="cart", protectThreshold=0.9)
        assert not (await nacos.hosts("cart"))[bad]["healthy"]
        assert (await nacos.hosts("cart", clusters="east"))[bad]["healthy"]
        await nacos.register("cart", good, weight=0)
        assert (await nacos.hosts("cart"))[bad]["healthy"]


@pytest.mark.parametrize("end", ["leaves", "is killed", "falls silent"])
async def test_leases_on_other_hosts_outlast_their_peer(end, autojump_clock):
    async with open_town() as town:
        first, _, central = await town.start_many(3)
        for ip in (*CLIENTS, HOSTS[2]):
            await register(central, ip)
        central.register("orders", address="10.0.8.1", port=80, ttl=90)  # ends with its process
        await trio.sleep(2)
        if end == "leaves":
            central.request_leave()
        elif end == "is killed":
            central.abort()
        else:
            vanish(town.network, central)
        await until(lambda: status(first, central.name) in {"dead", "left"}, 30)
        fetched = first.find("orders", CLIENTS[0]).to_json()
        first.heartbeat("orders", CLIENTS[0])
        await trio.sleep(1)
        async with open_interfaces(first) as clients:
            for name, ips in (await clients.offers("orders")).items():
                if end == "falls silent":  # the clients may be cut off with it
                    expected = CLIENTS if name in STATUS_ONLY else CLIENTS[:1]
                else:  # its host has outlived it
                    expected = [*CLIENTS, HOSTS[2]] if name in STATUS_ONLY else CLIENTS
                assert ips == set(expected), name
            for _ in range(3):
                await trio.sleep(30)
                first.heartbeat("orders", CLIENTS[0])
            await clients.assert_offer("orders", CLIENTS[:1])
        del fetched["stamp"]
        stored = await request(first, "PUT", f"/v1/services/orders/instances/{CLIENTS[0]}", fetched)
        assert "handover" in fetched.keys() - stored.json.keys()


@pytest.mark.parametrize("end", ["request_leave", "abort"])
async def test_a_restart_never_shows_the_clients_of_its_host_as_down(end, autojump_clock):
    async with open_town() as town:
        peers = await town.start_many(2)
        for peer, ip in zip(peers, HOSTS, strict=False):
            await register(peer, ip)
        await trio.sleep(2)
        async with open_interfaces(peers[0]) as clients:
            getattr(peers[1], end)()
            for step in range(60):
                if step == 36:
                    await town.start(2)
                await trio.sleep(0.25)
                offers = await clients.offers("orders")
                assert offers["eureka"] == offers["nacos"] == set(HOSTS[:2]), step


async def test_a_suspect_peer_hides_only_the_leases_of_its_own_host(autojump_clock):
    async with open_town() as town:
        first, _, central = await town.start_many(3)
        for ip in (HOSTS[2], *CLIENTS):
            await register(central, ip)
        await trio.sleep(2)
        async with open_interfaces(first) as clients:
            vanish(town.network, central)
            await until(lambda: any(instance.suspect for instance in first.lookup("orders")), 30)
            offers = await clients.offers("orders")
            assert offers["eureka"] == offers["nacos"] == set(CLIENTS)


async def test_a_last_resort_does_not_hide_a_better_instance_at_its_address(autojump_clock):
    async with open_town() as town, open_interfaces(peer := await town.start(1)) as clients:
        for name in ("old", "new"):
            peer.register("orders", id=name, port=80)
        peer.mark_failing("orders", "old", "broken")
        await clients.assert_offer("orders", HOSTS[:1])


async def test_a_disk_offers_no_instance_whose_address_another_peer_has(autojump_clock, tmp_path):
    async with open_town() as town:
        peers = [await town.start(number, data_dir=tmp_path / str(number)) for number in (1, 2)]
        await request(
            peers[1], "PUT", "/v1/services/orders/instances/own", {"port": 80, "address": HOSTS[1]}
        )
        await register(peers[1], CLIENTS[0])
        await trio.sleep(70)
        for peer in peers:
            peer.abort()
            await peer.left()
        await trio.sleep(1)
        first = await town.start(1, data_dir=tmp_path / "1")
        await until(lambda: ids(first, "orders") == [CLIENTS[0], "own"], 15)
        third = await town.start(3, ip=HOSTS[1])
        await until(lambda: ids(first, "orders") == CLIENTS[:1], 15)
        await trio.sleep(3)
        for peer in (first, third):
            peer.abort()
            await peer.left()
        await trio.sleep(1)
        first = await town.start(1, data_dir=tmp_path / "1")
        await until(lambda: first.knows("orders"), 15)
        assert ids(first, "orders") == CLIENTS[:1], "the instance returned from the disk"
        await town.start(2, ip=HOSTS[2], data_dir=tmp_path / "2")
        await until(lambda: "own" in ids(first, "orders"), 15)
