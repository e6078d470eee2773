"""A drain or removal that a peer has seen takes exactly that instance out of a kept pool."""

import random
from contextlib import asynccontextmanager

import pytest

pytest.importorskip("google.protobuf")

import trio
from real.needed import sampled
from vendors.xds_streams import discovering
from virtual.http_wire import serve_lab
from virtual.pools import Gateway, XdsCaller
from virtual.whole_peers import open_town, until, vanish

from gossamer.peers.fronts.xds import XdsMount
from gossamer.peers.model import RESTART_GRACE
from gossamer.peers.system.http import HttpFront

pytestmark = [pytest.mark.extras, pytest.mark.long]

FORMS = ("delta", "whole", "rest")
CLUSTERS = ("orders", "orders//port:admin")
FACTS = ("drain", "removal", "drain and expiry")


@asynccontextmanager
async def serve_xds(peer):
    front = HttpFront([XdsMount(peer.kv)])
    async with discovering(peer) as open_stream, serve_lab(front.server(peer)) as lab:
        yield open_stream, lab


def register(peer, ip, **fields):
    peer.register("orders", id=ip, address=ip, port=80, ports={"admin": 81}, **fields)


async def connect(callers, fronts):
    for caller in callers.values():
        await caller.connect(*fronts)


async def assert_pools(callers, expected):
    for form, caller in callers.items():
        for cluster in CLUSTERS:
            assert await caller.pool(cluster) == expected, (form, cluster)


async def callers_of(peer, expected, zone=""):
    """Return xDS clients that got their pools from a peer, and have lost their connections."""
    callers = {form: XdsCaller(form, *CLUSTERS, zone=zone) for form in FORMS}
    async with serve_xds(peer) as fronts:
        await connect(callers, fronts)
        await assert_pools(callers, expected)
    return callers


async def degrade(town, peer, other):
    vanish(town.network, other)
    await until(lambda: peer.info().members["dead"] and peer.condition().degraded, 60)


async def end(peer, ip, how):
    if "expiry" in how:
        register(peer, ip, status="DOWN", ttl=1)
    if "drain" in how:
        peer.set_status("orders", ip, "OUT_OF_SERVICE")
    if how == "removal":
        peer.deregister("orders", ip)
    await trio.sleep(3)


@pytest.mark.parametrize("seed", sampled(range(30), in_ci=[0, 1, 11]))
async def test_only_the_ended_instances_leave(autojump_clock, seed):
    rng = random.Random(seed)
    is_early, is_degraded = [(False, True), (True, True), (True, False)][seed % 3]
    near = [f"10.0.8.{number}" for number in range(rng.randint(1, 4))]
    far = {f"10.0.9.{number}" for number in range(seed % 2 * rng.randint(1, 50))}
    expected = {*near, *far}
    async with open_town() as town:
        peer, other = await town.start_many(2)
        far_peer = await town.start(3, join=())
        for ip in sorted(expected):
            register(far_peer, ip, zone=rng.choice("ab"))
        callers = await callers_of(far_peer, expected)
        gateway = Gateway()
        assert gateway.pool(far_peer, "orders") == expected
        far_peer.abort()
        if is_degraded:
            await degrade(town, peer, other)
        async with serve_xds(peer) as fronts:
            await trio.sleep(0 if is_early else RESTART_GRACE)
            for ip in near:
                register(peer, ip, status="DOWN")
            await trio.sleep(1)
            for ip in near:
                # A peer that is not degraded trusts a service whose instances are all drained.
                how = rng.choice([*FACTS, "expiry"] if is_degraded else ["removal", "expiry"])
                await end(peer, ip, how)
                if how in FACTS:
                    expected.remove(ip)
                if ip == near[0] or rng.random() < 0.5:
                    await connect(callers, fronts)
                await assert_pools(callers, expected)
                if is_degraded:
                    assert gateway.pool(peer, "orders") == expected
                    is_certain = expected.isdisjoint(near)
                    assert Gateway().pool(peer, "orders") == (set() if is_certain else None)


async def test_the_second_priority_becomes_the_first_when_that_has_ended(autojump_clock):
    """Clients refuse priorities with a gap."""
    async with open_town() as town:
        peer, far_peer = await town.start(1), await town.start(2, join=())
        register(far_peer, "10.0.8.1", zone="own")
        register(far_peer, "10.0.9.1", zone="other")
        callers = await callers_of(far_peer, {"10.0.8.1"}, zone="own")
        async with serve_xds(peer) as fronts:
            register(peer, "10.0.8.1", status="DOWN")
            await trio.sleep(1)
            await end(peer, "10.0.8.1", "removal")
            await connect(callers, fronts)
            await assert_pools(callers, {"10.0.9.1"})


async def test_a_new_gateway_waits_at_a_peer_that_never_saw_the_other_side(autojump_clock):
    async with open_town() as town:
        peer, other = await town.start_many(2)
        await degrade(town, peer, other)
        latecomer = await town.start(3, join=["10.0.0.2:7940"])
        register(latecomer, "10.0.8.2")
        await end(latecomer, "10.0.8.2", "drain")
        assert Gateway().pool(latecomer, "orders") is None


@pytest.mark.parametrize("delay", [0, pytest.param(1000, marks=pytest.mark.outside_ci)])
async def test_an_accepted_loss_empties_the_pools_of_its_service(autojump_clock, delay):
    """During self-preservation, and after it."""
    pool = {"10.0.0.2"}
    async with open_town() as town:
        peer, other = await town.start_many(2)
        register(other, *pool)
        other.register("bills", port=82)
        await trio.sleep(2)
        callers = await callers_of(other, pool)
        gateway = Gateway()
        assert gateway.pool(peer, "orders") == gateway.pool(peer, "bills") == pool
        async with serve_xds(peer) as fronts:
            await degrade(town, peer, other)
            await trio.sleep(delay)
            await connect(callers, fronts)
            await assert_pools(callers, pool)
            peer.accept_loss("orders")
            await trio.sleep(1)
            assert peer.condition().degraded
            await assert_pools(callers, set())
            assert gateway.pool(peer, "orders") == Gateway().pool(peer, "orders") == set()
            assert gateway.pool(peer, "bills") == pool
            # The acceptance says nothing about instances that come later.
            far_peer = await town.start(3, join=())
            register(far_peer, "10.0.9.1")
            callers = await callers_of(far_peer, {"10.0.9.1"})
            register(peer, "10.0.8.1", ttl=1)
            await trio.sleep(3)
            await connect(callers, fronts)
            await assert_pools(callers, {"10.0.9.1"})


async def test_two_registrations_of_one_address_both_leave(autojump_clock):
    async with open_town() as town:
        peer, other = await town.start_many(2)
        await degrade(town, peer, other)
        gateway = Gateway()
        for name in "ab":
            peer.register("orders", id=name, address="10.0.8.1", port=80)
        await trio.sleep(1)
        assert gateway.pool(peer, "orders") == {"10.0.8.1"}
        for name in "ab":
            await end(peer, name, "removal")
        assert gateway.pool(peer, "orders") == set()
