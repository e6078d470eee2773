"""A peer that has ended repeats its last answers, and every form of the API marks them as old."""

import asyncio
from collections.abc import Callable
from typing import Protocol

import httpx
import pytest
import trio
from real.http_services import http_services
from real.processes import eventually
from trio.testing import MockClock
from virtual.planted import PlantedError
from virtual.whole_peers import open_town, until

import gossamer.asyncio
from gossamer import (
    NotFound,
    Peer,
    PeerConfig,
    Reason,
    ThreadedPeer,
    open_peer,
    run_in_thread,
    start_peer,
)
from gossamer.balance import Balancer
from gossamer.contrib.httpx import transport
from gossamer.gossip import Gossip

pytestmark = pytest.mark.sockets

SETTINGS = PeerConfig(name="a", bind="127.0.0.1:0")


class Answer(Protocol):
    """An answer with the reasons why it may be wrong."""

    @property
    def reasons(self) -> tuple[Reason, ...]: ...


def codes(found: Answer) -> list[str]:
    """The codes of the reasons for which an answer is degraded."""
    return [each.code for each in found.reasons]


def register(peer: Peer | ThreadedPeer | gossamer.asyncio.AsyncioPeer) -> None:
    """Register the instances and write the key that the tests look up."""
    peer.kv.put("color", "blue")
    peer.register("orders", port=1, tags=["v2"])
    peer.register("orders", port=2, status="DOWN")


def check_last_answers(peer: Peer | ThreadedPeer | gossamer.asyncio.AsyncioPeer) -> None:
    """Check that every way to ask returns the last answer, and marks it as unverified."""
    for found in (
        peer.lookup("orders"),
        peer.lookup("orders", tag="v2"),
        peer.lookup("orders", near="z1"),
    ):
        assert [each.port for each in found] == [1]
        assert codes(found) == ["stopped"]
        assert not any(each.verified for each in found)
    assert [each.verified for each in peer.lookup("orders", all=True)] == [False, False]
    assert codes(peer.lookup("payments")) == ["stopped"]
    assert [each.code for each in peer.condition().reasons] == ["stopped"]
    assert not peer.choose("orders").verified
    with Balancer(peer, "orders").call() as instance:
        assert not instance.verified
    assert [(each.name, each.up, each.unverified) for each in peer.services()] == [("orders", 1, 1)]
    assert codes(peer.kv) == ["stopped"]
    value = peer.kv.get("color")
    assert value is not None
    assert codes(value) == ["stopped"]
    assert [codes(each) for each in peer.kv.items()] == [["stopped"]]
    assert codes(peer.info()) == codes(peer.members()) == ["stopped"]
    assert [each.status for each in peer.members()] == ["left"]
    [instance] = peer.lookup("orders")
    assert not peer.find("orders", instance.id).verified
    with pytest.raises(NotFound):
        peer.find("orders", "another")
    # Balancers and caches compare answers by identity.
    assert peer.lookup("orders") is peer.lookup("orders")


async def test_a_peer_on_trio_has_left() -> None:
    """A program can still look up services after its `open_peer` block."""
    async with open_peer(SETTINGS) as peer:
        register(peer)
        assert codes(peer.lookup("orders")) == []
    check_last_answers(peer)
    [instance] = peer.lookup("orders")
    assert not peer.find("orders", instance.id, owner="a").verified


def test_a_peer_in_a_thread_has_left() -> None:
    """Lookups work although the peer's thread has ended."""
    with run_in_thread(SETTINGS) as peer:
        register(peer)
    check_last_answers(peer)


def test_a_peer_on_asyncio_has_left() -> None:
    async def main() -> gossamer.asyncio.AsyncioPeer:
        async with gossamer.asyncio.open_peer(SETTINGS) as peer:
            register(peer)
        return peer

    check_last_answers(asyncio.run(main()))


def test_a_balancer_keeps_what_it_knows_of_instances() -> None:
    """A balancer goes on with the same instances, which are unverified after the peer's end."""
    with run_in_thread(SETTINGS) as peer:
        peer.register("orders", port=1)
        balancer = Balancer(peer, "orders")
        with balancer.call() as instance:
            assert instance.verified
    with balancer.call() as instance:
        assert not instance.verified
    assert balancer.statistics()["calls"] == 2


def test_an_http_client_shows_that_nobody_vouches_for_the_instance() -> None:
    """The client still calls an unverified instance, since the service may still run."""
    with http_services("o1") as [service]:
        with run_in_thread(SETTINGS) as peer:
            peer.register("orders", port=service.port, address="127.0.0.1")
        with httpx.Client(transport=transport(peer)) as client:
            answer = client.get("http://orders/")
    assert answer.status_code == 200
    assert not answer.extensions["instance"].verified


@pytest.mark.parametrize("end", [Peer.abort, Peer.request_leave])
async def test_a_peer_ends_while_the_program_goes_on(
    autojump_clock: MockClock, end: Callable[[Peer], None]
) -> None:
    """Lookups repeat the last answer, as after `gossamer leave`.

    Later changes in the mesh do not arrive.
    """
    async with open_town() as town:
        first, second = await town.start_many(2)
        instance = first.register("orders", port=1)
        await until(lambda: second.lookup("orders"), 5)
        watch = second.watch("orders")
        end(second)
        await second.left()
        first.deregister("orders", instance.id)
        await trio.sleep(1)
        assert codes(second.lookup("orders")) == ["stopped"]
        assert [each.port for each in second.lookup("orders")] == [1]
        assert [found async for found in watch] == []
        assert codes(first.lookup("orders")) == []


def test_a_peer_that_an_error_has_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    """Answers are marked as degraded at once. Closing the peer raises the error."""

    def fail(*_: object) -> None:
        raise PlantedError("planted")

    peer = start_peer(SETTINGS)
    peer.register("orders", port=1)
    monkeypatch.setattr(Gossip, "tick", fail)
    eventually(lambda: codes(peer.lookup("orders")) == ["stopped"], 30)
    assert not peer.choose("orders").verified
    with pytest.raises(BaseExceptionGroup) as caught:
        peer.close()
    assert caught.group_contains(PlantedError)
