"""Instances that live with a connection, as those of gRPC's clients do."""

from contextlib import AsyncExitStack
from itertools import permutations

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos_grpc import hosts, serving
from virtual.whole_peers import Town, all_see, open_town, until

from gossamer.peers import Peer
from gossamer.peers.fronts.nacos.server import Naming, Service

WEB = Service("", "DEFAULT_GROUP", "web")
ONE = {"ip": "10.0.0.9", "port": 80}
TWO = {"ip": "10.0.0.8", "port": 80}
ID = "web-10.0.0.9-80"


def addresses(naming: Naming) -> list[str]:
    """Return the addresses that clients see."""
    listed = naming.show(WEB)["hosts"]
    assert isinstance(listed, list)
    return [each["ip"] for each in listed]


async def test_an_instance_ends_with_its_connection(peer: Peer, autojump_clock: MockClock) -> None:
    naming = Naming(peer)
    naming.register(WEB, ONE, holder="c1")
    naming.register(WEB, TWO, holder="c2")
    naming.release("c1")
    assert addresses(naming) == ["10.0.0.8"]
    naming.release("c2")
    assert [loss.why for loss in peer.info().lost_services] == ["failed"]


async def test_a_connection_has_one_instance_of_a_service(
    peer: Peer, autojump_clock: MockClock
) -> None:
    naming = Naming(peer)
    naming.register(WEB, ONE, holder="c1")
    naming.register(WEB, TWO, holder="c1")
    assert addresses(naming) == ["10.0.0.8"]
    naming.replace(WEB, [ONE, TWO], holder="c1")
    assert addresses(naming) == ["10.0.0.8", "10.0.0.9"]
    naming.replace(WEB, [ONE], holder="c1")
    assert addresses(naming) == ["10.0.0.9"]


async def test_only_its_own_connection_ends_an_instance(
    peer: Peer, autojump_clock: MockClock
) -> None:
    naming = Naming(peer)
    naming.register(WEB, ONE, holder="c1")
    naming.deregister(WEB, ONE, holder="c2")
    naming.deregister(WEB, ONE, holder=None)
    assert addresses(naming) == ["10.0.0.9"]
    naming.deregister(WEB, TWO, holder="c1")  # whatever address it names
    assert addresses(naming) == []


async def test_the_last_connection_has_an_instance(peer: Peer, autojump_clock: MockClock) -> None:
    """A client that connects anew registers before the old connection has ended."""
    naming = Naming(peer)
    naming.register(WEB, ONE, holder="c1")
    naming.register(WEB, ONE, holder="c2")
    naming.release("c1")
    assert addresses(naming) == ["10.0.0.9"]
    naming.release("c2")
    assert addresses(naming) == []


async def test_an_instance_lives_as_long_as_its_connection(
    peer: Peer, autojump_clock: MockClock
) -> None:
    naming = Naming(peer)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(naming.follow)
        naming.register(WEB, ONE, holder="c1")
        await trio.sleep(100)
        assert naming.show(WEB, healthy_only=True)["hosts"]
        peer.deregister("web", ID)  # its client does not notice that
        await until(lambda: addresses(naming) == ["10.0.0.9"], 10)
        nursery.cancel_scope.cancel()


async def test_the_instances_of_a_dead_peer_stay_for_a_minute(
    town: Town, autojump_clock: MockClock
) -> None:
    """Clients in Python need up to 40 seconds to register at another peer."""
    dying, other = await town.start_many(2)
    Naming(dying).register(WEB, ONE, holder="c1")
    await until(lambda: all_see([other], "web", ID), 1)
    dying.crash()
    await trio.sleep(55)
    assert all_see([other], "web", ID)
    await until(lambda: all_see([other], "web"), 15)


@pytest.mark.long
async def test_a_late_end_removes_nothing_that_was_registered_elsewhere(
    town: Town, autojump_clock: MockClock
) -> None:
    """A peer that was stopped, or cut off, notices the end of a connection after others."""
    peers = [first, second] = await town.start_many(2)
    before, after = Naming(first), Naming(second)
    async with trio.open_nursery() as nursery:
        for each in (before, after):
            nursery.start_soon(each.follow)
        before.register(WEB, ONE, holder="c1")
        await until(lambda: all_see(peers, "web", ID), 1)
        after.register(WEB, ONE, holder="c1")
        await until(lambda: first.find("web", ID).owner == second.name, 1)
        before.release("c1")
        await trio.sleep(60)
        assert all_see(peers, "web", ID)
        after.release("c1")
        await until(lambda: all_see(peers, "web"), 1)
        nursery.cancel_scope.cancel()


async def test_subscribers_learn_of_changes_at_other_peers(
    town: Town, autojump_clock: MockClock
) -> None:
    here, there = await town.start_many(2)
    naming, times = Naming(here), list[object]()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(naming.follow)
        end = naming.subscribe(WEB, lambda: times.append(naming.show(WEB)["lastRefTime"]))
        await trio.sleep(1)
        for one in (ONE, TWO):
            Naming(there).register(WEB, one, holder="c1")
            await trio.sleep(1)
        assert len(times) >= 2
        assert times == sorted(set(times))
        end()
        seen = len(times)
        there.register("web", port=81)
        await trio.sleep(1)
        assert len(times) == seen
        nursery.cancel_scope.cancel()


async def test_the_end_of_one_connection_leaves_the_instance_to_the_other(
    peer: Peer, autojump_clock: MockClock
) -> None:
    naming = Naming(peer)
    naming.register(WEB, {**ONE, "weight": 2}, holder="c1")
    naming.register(WEB, {**ONE, "weight": 3}, holder="c2")
    naming.release("c2")
    (host,) = naming.hosts(WEB)
    assert host["weight"] == 2.0
    naming.release("c1")
    assert addresses(naming) == []


async def test_a_peer_that_stops_leaves_the_instances_for_their_lease(
    town: Town, autojump_clock: MockClock
) -> None:
    leaving, other = await town.start_many(2)
    naming = Naming(leaving)
    naming.register(WEB, ONE, holder="c1")
    naming.abandon("c1")
    await leaving.leave()
    await trio.sleep(45)
    assert all_see([other], "web", ID)
    await until(lambda: all_see([other], "web"), 20)


@pytest.mark.long
async def test_an_end_in_a_cut_removes_nothing_that_was_registered_on_the_other_side(
    town: Town, autojump_clock: MockClock
) -> None:
    """A peer that was cut off, or stopped, does not know yet that the client has moved."""
    first, second = await town.start_many(2)
    before, after = Naming(first), Naming(second)
    before.register(WEB, ONE, holder="c1")
    await until(lambda: all_see([first, second], "web", ID), 1)
    town.network.cut(("10.0.0.1",), ("10.0.0.2",))
    await trio.sleep(10)
    after.register(WEB, ONE, holder="c1")
    await trio.sleep(10)
    before.release("c1")
    assert all_see([first], "web")
    town.network.heal()
    for _ in range(100):
        assert all_see([second], "web", ID)
        await trio.sleep(0.2)
    assert all_see([first], "web", ID)
    after.release("c1")
    await until(lambda: all_see([first, second], "web"), 1)


@pytest.mark.long
@pytest.mark.parametrize("age", [31, 35.9, 42])
async def test_an_old_instance_outlives_its_peer_by_the_longest_move(town, age, autojump_clock):
    """The peer may stop at any time between two renewals."""
    leaving, other = await town.start_many(2)
    naming = Naming(leaving)
    naming.register(WEB, ONE, holder="c1")
    with trio.move_on_after(age):
        await naming.follow()
    naming.abandon("c1")
    await leaving.leave()
    await trio.sleep(45)
    assert addresses(Naming(other)) == ["10.0.0.9"]


@pytest.mark.long
@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
async def test_a_shared_address_stays_until_its_last_connection_ends(town, order, autojump_clock):
    """The workers of one server register at different peers; subscribers get no list without it."""
    peers = await town.start_many(3)
    async with AsyncExitStack() as stack:
        connects = [await stack.enter_async_context(serving(peer)) for peer in peers]
        workers, subscribers = ([connect() for connect in connects] for _ in range(2))
        for client in workers + subscribers:
            await client.connect()
        for worker, subscriber in zip(workers, subscribers, strict=True):
            await worker.register("web", "10.0.0.9")
            await trio.sleep(0.5)
            await subscriber.subscribe("web")
        for number in order:
            pushes = [push for each in subscribers for push in each.heard()]
            assert all(hosts(push) == ["10.0.0.9"] for push in pushes)
            assert all_see(peers, "web", ID)
            workers[number].close()
            await trio.sleep(2)
        assert all_see(peers, "web")
        assert [hosts(each.heard()[-1]) for each in subscribers] == [[]] * 3


async def test_all_instances_of_a_large_batch_are_restored(peer, autojump_clock):
    naming = Naming(peer)
    naming.replace(WEB, [{**ONE, "port": port} for port in range(1, 121)], holder="c1")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(naming.follow)
        await trio.sleep(1)
        for instance in peer.lookup("web"):
            peer.deregister("web", instance.id)
        await until(lambda: len(peer.lookup("web")) == 120, 0.5)
        nursery.cancel_scope.cancel()


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
async def test_a_restored_instance_stays_drained(seed, autojump_clock):
    async with open_town(seed) as town:
        peers = await town.start_many(2)
        async with serving(peers[0]) as first, serving(peers[1]) as second:
            workers = [first(), second()]
            for worker in workers:
                await worker.connect()
                await worker.register("web", "10.0.0.9")
                await trio.sleep(0.5)
            peers[1].set_status("web", ID, "OUT_OF_SERVICE")
            await trio.sleep(1)
            workers[1].close()
            for _ in range(130):
                await trio.sleep(0.1)
                assert all_see(peers, "web")
            assert peers[1].find("web", ID).status == "OUT_OF_SERVICE"
