"""Answers with the whole registry: large ones, and ones without a broken instance."""

import gzip
import json

import pytest
import trio
from trio.testing import MockClock
from vendors.eureka import Client, instance

from gossamer.peers import Peer
from gossamer.peers.model import KnownStatus

JSON = {"Accept": "application/json"}


async def test_one_instance_that_cannot_be_shown_hides_no_other(
    both: tuple[Client, Client], peer: Peer, autojump_clock: MockClock
) -> None:
    """The hash leaves out the broken instance too.

    Otherwise every client would fetch the whole registry each time.
    """
    peer.register("orders", port=1, id="good")
    bad = peer.register("orders", port=2, id="bad")
    object.__setattr__(bad, "metadata", None)
    for client in both:
        for path in ("/apps", "/apps/delta", "/apps/orders", "/vips/orders"):
            found = await client.read(path)
            if path != "/apps/orders":
                assert found["applications"]["apps__hashcode"] == "UP_1_"
                (found,) = found["applications"]["application"]
            else:
                found = found["application"]
            assert [each["instanceId"] for each in found["instance"]] == ["good"]
        assert (await client.ask("GET", "/apps/orders/bad")).status == 500
    (aside,) = peer.info().set_aside
    assert (aside.by, aside.key) == ("eureka", "i\norders\nbad")
    peer.register("orders", port=3, id="bad")
    assert set(await both[0].instances()) == {"good", "bad"}


@pytest.mark.long
async def test_others_have_their_turn_while_a_large_answer_is_made(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """Writing a large registry takes a second, and the peer must respond to others meanwhile."""
    for number in range(1200):
        peer.register(f"service-{number % 7}", port=8080, id=f"i{number}")
    turns = 0

    async def count() -> None:
        nonlocal turns
        while True:
            turns += 1
            await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(count)
        assert len(await client.instances()) == 1200
        nursery.cancel_scope.cancel()
    assert turns >= 1200 / 60


@pytest.mark.long
async def test_clients_get_what_is_compressed_if_they_read_it(
    both: tuple[Client, Client], peer: Peer, autojump_clock: MockClock
) -> None:
    """A compressed answer has the same content as a plain one, whether it is new or cached."""
    for number in range(400):
        peer.register("orders", port=8080, id=f"i{number}")
    wire = both[0].wire
    for path in ("/eureka/apps", "/eureka/apps/ORDERS", "/eureka/apps/ORDERS/i7"):
        plain = await wire.get(path, **JSON)
        for _ in range(2):
            reply = await wire.get(path, **JSON, Accept_Encoding="gzip, deflate")
            assert reply.headers["content-encoding"] == "gzip"
            assert json.loads(gzip.decompress(reply.body)) == plain.json


async def test_the_hash_code_counts_each_status_in_their_order(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """Clients compute the same hash from their copy, and fetch the whole registry if it differs."""
    statuses: list[KnownStatus] = ["UP", "STARTING", "DOWN", "UP"]
    for number, status in enumerate(statuses, 1):
        peer.register("orders", port=number, status=status)
    for path in ("/apps", "/apps/delta", "/vips/orders"):
        found = await client.read(path)
        assert found["applications"]["apps__hashcode"] == "DOWN_1_STARTING_1_UP_2_"


async def test_a_peer_tells_what_a_server_tells_of_itself(
    both: tuple[Client, Client], autojump_clock: MockClock
) -> None:
    """A peer has the counters of a Eureka server, and its last registrations and cancellations."""
    client = both[0]
    for number in (1, 2):
        await client.register(instance(number))
        await client.read("/apps")
    one, two = (f"ORDERS({instance(number)['instanceId']})" for number in (1, 2))
    assert (await client.ask("PUT", f"/apps/ORDERS/{instance(2)['instanceId']}")).status == 200
    assert (await client.ask("DELETE", f"/apps/ORDERS/{instance(1)['instanceId']}")).status == 200
    last = await client.read("/lastn")
    assert [each["id"] for each in last["lastNRegistered"]] == [two, one]
    assert [each["id"] for each in last["lastNCanceled"]] == [one]
    counted = (await client.read("/status"))["generalStats"]
    assert counted == {"applications": "1", "instances": "1", "changes": "3", "renewals": "1"}
    assert (await both[1].read("/status"))["status"]["generalStats"] == counted


async def test_the_replication_of_a_server_is_refused(client: Client) -> None:
    """A Eureka server that replicates to a peer gets 403, with a hint to `gossamer import`."""
    reply = await client.ask("POST", "/peerreplication/batch/", b"{}")
    assert (reply.status, b"gossamer import" in reply.body) == (403, True)
