"""Eureka's server waits for two leases, so its users set leases that end before a heartbeat."""

from itertools import product

import pytest
import trio
from hypothesis import example, given, strategies as st
from vendors.eureka import instance, open_clients

from gossamer.peers.fronts.eureka.codec import read_instance

ID = "orders-1.example:orders:8080"


def lease(duration, interval):
    return {"durationInSecs": duration, "renewalIntervalInSecs": interval}


@given(st.integers(1, 200), st.integers(1, 200), st.sampled_from([int, str]))
@example(5, 5, int)
@example(6, 5, int)
def test_a_lease_outlasts_the_stated_interval(duration, interval, form):
    document = instance(leaseInfo=lease(form(duration), form(interval)))
    ttl = read_instance(document, "orders").registration.ttl
    assert ttl == (duration if duration > interval else 2 * interval)


@pytest.mark.parametrize("interval", [None, 0, -1, "soon"])
def test_a_lease_without_an_interval_keeps_its_length(interval):
    assert read_instance(instance(leaseInfo=lease(5, interval)), "orders").registration.ttl == 5


async def test_a_lease_is_shown_as_sent_even_after_a_round_trip(client, peer, autojump_clock):
    for duration, interval in product([5, 10, 30, 60, 90, 120, 180, 240], repeat=2):
        document = instance(leaseInfo=lease(duration, interval))
        for _ in range(2):
            await client.register(document)
            document = (await client.instances())[ID]
            assert document["leaseInfo"].items() >= lease(duration, interval).items()
            assert peer.choose("orders").ttl == (duration if duration > interval else 2 * interval)


@pytest.mark.parametrize(("duration", "interval"), [(5, 5), (20, 30)])
async def test_a_drain_and_an_edit_last_until_the_client_stops(
    client, peer, duration, interval, autojump_clock
):
    await client.register(instance(leaseInfo=lease(duration, interval)))
    await client.ask("PUT", f"/apps/ORDERS/{ID}/status?value=OUT_OF_SERVICE")
    await client.ask("PUT", f"/apps/ORDERS/{ID}/metadata?team=x")
    for _ in range(3):
        await trio.sleep(interval + 0.5)
        assert (await client.ask("PUT", f"/apps/ORDERS/{ID}")).status == 200
    shown = (await client.instances())[ID]
    assert (shown["status"], shown["metadata"]["team"]) == ("OUT_OF_SERVICE", "x")
    assert shown["leaseInfo"].items() >= lease(duration, interval).items()
    await trio.sleep(2 * interval + 1)
    assert not await client.instances()


async def test_a_fetched_document_keeps_its_ttl_at_any_peer(town, autojump_clock):
    first, second = await town.start_many(2)
    first.register("orders", id="native", port=80, ttl=20)
    async with open_clients(first) as (client, _):
        await client.register(instance(instanceId="stated", leaseInfo=lease(20, 30)))
        await client.register(instance(2, instanceId="unstated", leaseInfo={"durationInSecs": 20}))
    await trio.sleep(2)
    async with open_clients(second) as clients:
        for client in clients:
            for document in (await client.instances()).values():
                assert document["leaseInfo"]["durationInSecs"] == 20
                await client.register(document)
            ttls = {listed.id: listed.ttl for listed in second.lookup("orders")}
            assert ttls == {"native": 20, "stated": 60, "unstated": 20}
