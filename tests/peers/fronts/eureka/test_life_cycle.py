"""The requests of a Eureka client from its start to its end, in JSON and in XML."""

from dataclasses import replace

import pytest
import trio
from trio.testing import MockClock
from vendors.eureka import Client, instance

from gossamer.peers import Peer

ONE = "/apps/ORDERS/orders-1.example:orders:8080"


async def test_an_instance_is_given_back_as_it_was_registered(
    both: tuple[Client, Client], autojump_clock: MockClock
) -> None:
    """No field is lost, whether the writer and the reader use JSON or XML."""
    for writer in both:
        said = instance(app="orders" if writer.xml else "ORDERS")
        await writer.register(said)
        for reader in both:
            (shown,) = (await reader.instances()).values()
            server_says = ("lastUpdatedTimestamp", "actionType", "leaseInfo", "app")
            assert {name: value for name, value in shown.items() if name not in server_says} == {
                name: value for name, value in said.items() if name not in server_says
            }
            assert shown["app"] == "ORDERS"
            assert shown["leaseInfo"].items() >= said["leaseInfo"].items()
            assert (await reader.read(ONE))["instance"] == shown
            assert (await reader.read("/instances/orders-1.example%3Aorders:8080"))[
                "instance"
            ] == shown
        assert (await writer.ask("DELETE", ONE)).status == 200


async def test_a_heartbeat_completes_what_an_earlier_version_has_taken_in(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """Peers of f97a7a7 store the IP address only for Eureka clients.

    Clients do not send it again, so their next heartbeat completes the record.
    """
    await client.register(instance())
    known = peer.lookup("orders")[0]
    assert known.ip == "10.0.0.1"
    peer.deregister("orders", known.id)
    peer.register_or_replace(
        replace(known.change(), foreign=known.foreign, is_change=False, stamp=None)
    )
    assert peer.lookup("orders")[0].ip is None
    assert (await client.ask("PUT", ONE)).status == 200
    completed = peer.lookup("orders")[0]
    assert (completed.ip, completed.foreign, completed.ttl) == ("10.0.0.1", known.foreign, 30)


@pytest.mark.long
async def test_a_lease_ends_when_no_heartbeat_renews_it(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """A lease ends after its duration, not after twice that.

    The next heartbeat gets 404, so that the client registers again.
    """
    await client.register(instance())
    for _ in range(6):
        await trio.sleep(20)
        reply = await client.ask("PUT", f"{ONE}?status=UP&lastDirtyTimestamp=1769860800000")
        assert (reply.status, reply.body) == (200, b"")
    await trio.sleep(29)
    assert len(await client.instances()) == 1
    await trio.sleep(2)
    assert await client.instances() == {}
    reply = await client.ask("PUT", ONE)
    assert (reply.status, reply.body) == (404, b"")
    assert (await client.instances("/apps/delta")).popitem()[1]["actionType"] == "DELETED"
