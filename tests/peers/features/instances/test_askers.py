"""Takeovers, losses, removals and changes of instances through whole peers, in virtual time."""

import random

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import alive, all_see, open_town, status, until

from gossamer.peers import BadInput, Changed, Conflict, IdTaken, Instance, NotFound, Peer


def found(peer: Peer, service: str, id: str) -> Instance | None:
    """Return an instance as a peer lists it, whatever its status."""
    return next((each for each in peer.lookup(service, all=True) if each.id == id), None)


def owners(peers: list[Peer], service: str, id: str) -> set[str | None]:
    """Return the owners that these peers list for an instance."""
    shown = [found(peer, service, id) for peer in peers]
    return {None if each is None else each.owner for each in shown}


@pytest.mark.long
async def test_a_late_goodbye_spares_the_successor(autojump_clock: MockClock) -> None:
    """A replaced job that deregisters late removes only its own instance, not its successor's.

    The error of its heartbeat names the owner that has the id.
    """
    async with open_town() as town:
        old, new, third = peers = await town.start_many(3)
        old.register("jobs", id="nightly", address="10.7.0.1", port=7001, ttl=90)
        await until(lambda: all_see(peers, "jobs", "nightly"), 5)
        new.register("jobs", id="nightly", address="10.7.0.2", port=7001, ttl=90)
        await until(lambda: owners(peers, "jobs", "nightly") == {"p2"}, 5)
        with pytest.raises(NotFound, match="register it again"):
            old.heartbeat("jobs", "nightly")
        old.register("jobs", id="nightly", address="10.7.0.1", port=7001, ttl=90)
        with pytest.raises(IdTaken) as taken:
            old.heartbeat("jobs", "nightly")
        assert (taken.value.owner, taken.value.address) == ("p2", "10.7.0.2:7001")
        assert third.find("jobs", "nightly", owner="p1").address == "10.7.0.1"
        assert old.deregister("jobs", "nightly").owner == "p1"
        await trio.sleep(20)
        assert owners(peers, "jobs", "nightly") == {"p2"}
        with pytest.raises(NotFound):
            third.find("jobs", "nightly", owner="p1")


async def test_a_replaced_service_is_back_when_its_successor_dies(
    autojump_clock: MockClock,
) -> None:
    """Every peer lists the replaced instance again, without a new registration."""
    async with open_town() as town:
        first, second, third = await town.start_many(3)
        first.register("mail", id="relay", address="10.7.0.1", port=25)
        await until(lambda: third.knows("mail"), 5)
        second.register("mail", id="relay", address="10.7.0.2", port=25)
        await until(lambda: owners([first, third], "mail", "relay") == {"p2"}, 5)
        second.abort()
        await until(lambda: owners([first, third], "mail", "relay") == {"p1"}, 30)


@pytest.mark.long
async def test_a_balancer_in_front_of_the_peers(autojump_clock: MockClock) -> None:
    """Heartbeats and registrations sent to random peers keep the owner, and change no index."""
    rng = random.Random(3)
    async with open_town() as town:
        peers = await town.start_many(4)
        for number in range(20):
            peers[0].register(
                "web", id=f"w{number}", address="10.7.1.1", port=8000 + number, ttl=12
            )
        names = [f"w{number}" for number in range(20)]
        await until(lambda: all_see(peers, "web", *names), 10)
        before = [peer.index("web") for peer in peers]
        for _ in range(10):
            await trio.sleep(4)
            for number in range(20):
                peer = rng.choice(peers)
                if number % 2:
                    peer.heartbeat("web", f"w{number}")
                else:
                    port = 8000 + number
                    peer.register("web", id=f"w{number}", address="10.7.1.1", port=port, ttl=12)
        assert all_see(peers, "web", *names)
        assert [peer.index("web") for peer in peers] == before
        await trio.sleep(14)
        assert all_see(peers, "web")


@pytest.mark.long
async def test_a_loss_is_accepted_at_one_peer_for_all(autojump_clock: MockClock) -> None:
    """Two of six hosts are cut off.

    One `accept_loss` removes their instances at all other peers, until the hosts are back.
    """
    async with open_town() as town:
        peers = await town.start_many(6)
        for peer in peers:
            peer.register("db", id=f"at-{peer.name}", port=5432)
        every = [f"at-p{number}" for number in range(1, 7)]
        await until(lambda: all_see(peers, "db", *every), 10)
        town.network.cut(["10.0.0.5", "10.0.0.6"], [f"10.0.0.{n}" for n in range(1, 5)])
        left = peers[:4]
        await until(lambda: all(status(each, "p6") == "dead" for each in left), 60)
        await until(lambda: all(status(each, "p5") == "dead" for each in left), 60)
        assert all_see(left, "db", *every)
        assert peers[2].accept_loss("db") == 2
        await until(lambda: all_see(left, "db", *every[:4]), 5)
        town.network.heal()
        await until(lambda: all_see(peers, "db", *every), 60)


@pytest.mark.long
async def test_dead_members_are_forgotten_with_their_instances(autojump_clock: MockClock) -> None:
    """`forget` also removes instances that self-preservation keeps, at all peers.

    Members that still run come back by themselves.
    """
    async with open_town() as town:
        peers = await town.start_many(6)
        for peer in peers:
            peer.register("db", id=f"at-{peer.name}", port=5432)
        every = [f"at-p{number}" for number in range(1, 7)]
        await until(lambda: all_see(peers, "db", *every), 10)
        town.network.cut(["10.0.0.5", "10.0.0.6"], [f"10.0.0.{n}" for n in range(1, 5)])
        left = peers[:4]
        await until(lambda: all(status(each, "p5") == "dead" for each in left), 60)
        await until(lambda: all(status(each, "p6") == "dead" for each in left), 60)
        assert peers[0].forget("p5") == 1
        await until(lambda: all(status(each, "p5") == "left" for each in left), 5)
        await until(lambda: all_see(left, "db", *every[:4], "at-p6"), 5)
        assert peers[2].forget(dead=True) == 1
        await until(lambda: all_see(left, "db", *every[:4]), 5)
        town.network.heal()
        await until(lambda: all_see(peers, "db", *every), 60)


async def test_who_is_not_gone_is_not_forgotten(autojump_clock: MockClock) -> None:
    """`forget` refuses a member that is alive.

    The error says what to do instead, and suggests a similar name.
    """
    async with open_town() as town:
        first, _ = await town.start_many(2)
        await until(lambda: alive(first) == 2, 10)
        first.forget(never_heard=True)  # p2 has answered
        await trio.sleep(5)
        assert alive(first) == 2
        with pytest.raises(Conflict, match="p2 is alive: let it leave"):
            first.forget("p2")
        with pytest.raises(Conflict, match="this peer itself"):
            first.forget("p1")
        with pytest.raises(NotFound, match="did you mean p2"):
            first.forget("P-2")
        with pytest.raises(NotFound, match="see their names"):
            first.forget("p" * 1000)
        with pytest.raises(BadInput, match="either"):
            first.forget()
        with pytest.raises(BadInput, match="either"):
            first.forget("p2", dead=True)


async def test_an_instance_is_changed_and_put_back(autojump_clock: MockClock) -> None:
    """`register_or_replace` changes one field at any peer.

    It raises an error if the instance has changed since it was read.
    """
    async with open_town() as town:
        first, second = peers = await town.start_many(2)
        first.register("web", id="w", port=80, tags=["v1"], metadata={"team": "a"}, weight=3)
        await until(lambda: all_see(peers, "web", "w"), 5)
        seen = second.find("web", "w")
        changed, is_new = second.register_or_replace(seen.change(tags=["v2"]))
        assert (changed.tags, changed.weight, is_new) == (("v2",), 3, False)
        await until(lambda: first.find("web", "w") == changed, 5)
        with pytest.raises(Changed):
            first.register_or_replace(seen.change(weight=9))
        assert first.register_or_replace(seen.change(weight=9, stamp=None))[0].weight == 9
        first.abort()
        await until(lambda: all_see([second], "web"), 30)


@pytest.mark.long
async def test_maintenance_of_a_host_that_is_down(autojump_clock: MockClock) -> None:
    """A status that was set while the owner was away applies to the instance when it returns."""
    async with open_town() as town:
        peers = await town.start_many(3)
        peers[2].register("cache", id="c3", port=6379)
        await until(lambda: all_see(peers, "cache", "c3"), 5)
        peers[2].abort()
        await until(lambda: all_see(peers[:2], "cache"), 30)
        set_to = peers[0].set_status("cache", "c3", "OUT_OF_SERVICE", reason="new disk")
        assert (set_to.status, set_to.verified) == ("OUT_OF_SERVICE", False)
        back = await town.start(3)
        back.register("cache", id="c3", port=6379)
        await until(lambda: found(peers[1], "cache", "c3") is not None, 30)
        await trio.sleep(15)
        for peer in (peers[0], peers[1], back):
            shown = found(peer, "cache", "c3")
            assert shown is not None
            assert (shown.status, shown.own_status) == ("OUT_OF_SERVICE", "UP")
