"""Hosts with a common address, as in Vagrant, find their own, and share no default id."""

import random
from contextlib import suppress

import pytest
import trio
from real.needed import sampled
from virtual.whole_peers import PORT, open_town, schedule_by_seed, until

from gossamer import NotFound
from gossamer.peers.model import HostAddress, IdTaken

pytestmark = pytest.mark.long

COMMON = "10.0.2.15"
SHARED_ID = f"orders-{COMMON}-80"


async def start(town, number, *, default=COMMON, route=None, **settings):
    """Start a peer without seeds on a host whose default route begins at another address."""
    host = town.network.host(f"10.0.0.{number}")
    route = route or host.ip

    async def source_for(target):
        return route if target[0].startswith("10.0.0.") else default

    host.addresses = lambda: [HostAddress("eth0", default), HostAddress("eth1", route)]
    host.source_for = source_for
    return await town.start(number, bind=f"0.0.0.0:{PORT}", join=(), **settings)


def listed(peer):
    return {instance.id: instance.address for instance in peer.lookup("orders", all=True)}


def warnings(caplog):
    return [record.message for record in caplog.records if record.levelname == "WARNING"]


@pytest.mark.parametrize("seed", sampled(range(24), in_ci=[0, 1]))
async def test_hosts_that_meet_in_any_order_list_each_instance_without_a_warning(
    autojump_clock, caplog, monkeypatch, seed
):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_town(seed) as town:
        if seed % 2:  # the common address refuses; otherwise it is silent
            await town.network.host(COMMON).bind(COMMON, 1)
        peers = {}
        for number in (1, 2, 3):
            peers[number] = await start(town, number)
            peers[number].register("orders", port=80, weight=number, ttl=rng.choice([None, 60]))
            await trio.sleep(rng.random())
        target, *others = rng.sample([*peers], 3)
        for number in others:
            await peers[number].join([f"10.0.0.{target}"])
            await trio.sleep(rng.choice([0, 0.05, 3]))
        await trio.sleep(10)
        for peer in peers.values():
            assert {one.id: (one.address, one.weight) for one in peer.lookup("orders")} == {
                SHARED_ID: ("10.0.0.1", 1),
                "orders-10.0.0.2-80": ("10.0.0.2", 2),
                "orders-10.0.0.3-80": ("10.0.0.3", 3),
            }
        assert warnings(caplog) == []


async def test_a_service_goes_on_using_its_former_id(autojump_clock):
    fields = {"port": 80, "ttl": 20, "checks": [{"name": "alive", "ttl": 100}]}
    async with open_town() as town:
        first = await start(town, 1)
        first.register("orders", port=80)
        await town.start(3)
        await until(lambda: listed(first) == {SHARED_ID: "10.0.0.1"}, 3)
        second = await start(town, 2)
        second.register("orders", **fields)
        second.set_status("orders", SHARED_ID, "OUT_OF_SERVICE")
        await second.join(["10.0.0.1"])
        for _ in range(3):
            await trio.sleep(10)
            second.heartbeat("orders", SHARED_ID)
        second.report_check("orders", SHARED_ID, "alive", "passing")
        await trio.sleep(1)
        renamed = first.find("orders", "orders-10.0.0.2-80")
        assert (renamed.own_status, renamed.status) == ("UP", "OUT_OF_SERVICE")
        assert second.register("orders", id=SHARED_ID, **fields).id == renamed.id
        assert second.find("orders", SHARED_ID, owner="p1").address == "10.0.0.1"
        second.deregister("orders", SHARED_ID)
        with pytest.raises(NotFound):
            second.deregister("orders", SHARED_ID)
        await trio.sleep(1)
        assert listed(first) == {SHARED_ID: "10.0.0.1"}


async def test_a_guess_that_works_keeps_its_address_and_a_crash_is_noticed_at_once(autojump_clock):
    async with open_town() as town:
        first = await start(town, 1, default="10.0.0.1", route="10.8.0.1")
        first.register("orders", port=80)
        second = await town.start(2)
        await trio.sleep(10)
        assert listed(second) == {"orders-10.0.0.1-80": "10.0.0.1"}
        first.abort()
        await until(lambda: not listed(second), 1.5)


async def test_a_crash_is_noticed_at_once_on_a_single_host_with_two_addresses(autojump_clock):
    async with open_town() as town:
        first = await start(town, 1, default="10.0.0.1", route="10.0.0.1")
        host = town.network.host("10.0.0.1")
        host.addresses = lambda: [HostAddress("eth0", host.ip), HostAddress("br0", "172.17.0.1")]
        second = await town.start(2, ip=host.ip, bind="0.0.0.0:7941")
        second.register("orders", port=80)
        await until(lambda: listed(first), 2)
        await trio.sleep(0.3)
        second.abort()
        await until(lambda: not listed(first), 1.5)


async def test_a_container_that_advertises_its_host_does_not_move_the_peer_there(autojump_clock):
    async with open_town() as town:
        first = await start(town, 1, default="192.168.1.5")
        first.register("orders", port=80)
        await town.start(2, advertise="192.168.1.5:7950")  # a published port
        await trio.sleep(0.3)
        assert listed(first) == {"orders-192.168.1.5-80": "192.168.1.5"}


async def test_the_lease_that_keeps_the_id_need_not_register_again(autojump_clock):
    async with open_town() as town:
        first = await start(town, 1)
        first.register("orders", port=80, ttl=60)
        await trio.sleep(1)
        second = await start(town, 2)
        second.register("orders", port=80, ttl=60)
        await second.join(["10.0.0.1"])
        for _ in range(50):
            with suppress(IdTaken):  # the lease is renewed all the same
                first.heartbeat("orders", SHARED_ID)
            await trio.sleep(0.1)
        assert listed(second) == {SHARED_ID: "10.0.0.1", "orders-10.0.0.2-80": "10.0.0.2"}
