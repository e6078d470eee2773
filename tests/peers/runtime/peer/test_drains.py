import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import all_see, ids, open_town, until

from gossamer.gossip import Gossip, RecordTooLarge
from gossamer.peers import BadInput, Changed, NotFound, Unavailable


async def test_a_drain_hides_the_instances_first_and_ends_them_when_all_know(
    autojump_clock: MockClock,
) -> None:
    """When `drain` returns, no peer lists the instances.

    This takes much less than the grace period.
    """
    async with open_town() as town:
        peers = await town.start_many(4)
        first = peers[0]
        first.register("orders", port=1, id="a", ttl=60)
        first.register("orders", port=2, id="b")
        peers[1].register("orders", port=3, id="c")
        await until(lambda: all_see(peers, "orders", "a", "b", "c"), 5)
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lambda: first.drain(grace=30))
            await trio.testing.wait_all_tasks_blocked()
            assert first.find("orders", "a").own_status == "OUT_OF_SERVICE"
            assert ids(first, "orders") == ["c"]
        assert all_see(peers, "orders", "c")
        assert trio.current_time() - began < 3
        with pytest.raises(NotFound):
            first.find("orders", "a")
        await until(lambda: all(len(each.lookup("orders", all=True)) == 1 for each in peers), 5)


async def test_a_drain_waits_for_a_silent_member_no_longer_than_its_grace(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The drain waits for an unreachable peer until its grace period ends, and the log says so."""
    async with open_town() as town:
        first, second = await town.start_many(2)
        first.register("orders", port=1, id="a")
        await until(lambda: all_see([second], "orders", "a"), 5)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        began = trio.current_time()
        await first.drain(grace=0.5)
        assert trio.current_time() - began == pytest.approx(0.5)
        assert not first.knows("orders")
        assert "a of orders is out of service" in caplog.text


async def test_deregister_with_a_drain_ends_the_instance_later_by_itself(
    autojump_clock: MockClock,
) -> None:
    """The call returns at once, also for an instance of another peer."""
    async with open_town() as town:
        peers = await town.start_many(3)
        for number, peer in enumerate(peers):
            peer.register("orders", port=1, id=f"i{number}", ttl=60)
        await until(lambda: all_see(peers, "orders", "i0", "i1", "i2"), 5)
        for name in ("i0", "i1"):
            assert peers[0].deregister("orders", name, drain=5).status == "OUT_OF_SERVICE"
        assert ids(peers[0], "orders") == ["i2"]
        assert len(peers[0].lookup("orders", all=True)) == 3
        await until(lambda: all(len(each.lookup("orders", all=True)) == 1 for each in peers), 5)


async def test_an_instance_that_is_registered_again_outlives_its_drain(
    autojump_clock: MockClock,
) -> None:
    """A service that restarts while its earlier process is drained must not disappear."""
    async with open_town() as town:
        peers = await town.start_many(2)
        peers[0].register("orders", port=1, id="a")
        peers[0].deregister("orders", "a", drain=5)
        peers[0].register("orders", port=1, id="a")
        await trio.sleep(10)
        assert all_see(peers, "orders", "a")


async def test_a_peer_that_leaves_ends_what_it_drains(autojump_clock: MockClock) -> None:
    """Leased instances, which would outlive their peer, end as well."""
    async with open_town() as town:
        first, second = await town.start_many(2)
        first.register("orders", port=1, id="a", ttl=600)
        await until(lambda: all_see([second], "orders", "a"), 5)
        first.deregister("orders", "a", drain=60)
        await first.leave()
        await until(lambda: not second.knows("orders"), 2)
        await first.drain()  # nothing is left to do
        with pytest.raises(Unavailable):
            first.deregister("orders", "a", drain=1)


async def test_a_cancelled_drain_ends_the_instances_at_once(autojump_clock: MockClock) -> None:
    """A program that has no time left still leaves no instance behind."""
    async with open_town() as town:
        first, _ = await town.start_many(2)
        first.register("orders", port=1, id="a", ttl=60)
        with trio.move_on_after(0):
            await first.drain()
        assert not first.knows("orders")


async def test_an_override_does_not_keep_a_drained_instance_in_service(
    autojump_clock: MockClock,
) -> None:
    """A drain also takes an instance out of service whose status an operator has set to UP."""
    async with open_town() as town:
        (peer,) = await town.start_many(1)
        peer.register("orders", port=1, id="a")
        peer.set_status("orders", "a", "UP")
        peer.deregister("orders", "a", drain=5)
        assert not peer.lookup("orders")


async def test_a_wrong_drain_changes_nothing(autojump_clock: MockClock) -> None:
    """Invalid times, an old stamp and an unknown instance are refused."""
    async with open_town() as town:
        (peer,) = await town.start_many(1)
        peer.register("orders", port=1, id="a")
        for wrong in (-1, 3601, float("nan"), "soon"):
            with pytest.raises(BadInput, match="drain"):
                peer.deregister("orders", "a", drain=wrong)  # type: ignore[arg-type]
            with pytest.raises(BadInput, match="grace"):
                await peer.drain(grace=wrong)  # type: ignore[arg-type]
        with pytest.raises(Changed):
            peer.deregister("orders", "a", stamp="1", drain=5)
        with pytest.raises(NotFound):
            peer.deregister("orders", "b", drain=5)
        assert ids(peer, "orders") == ["a"]


async def test_a_service_is_starting_until_it_reports_up(autojump_clock: MockClock) -> None:
    """A service that registers before it can answer gets no calls."""
    async with open_town() as town:
        peers = await town.start_many(2)
        peers[0].register("orders", port=1, id="a", status="STARTING")
        await until(lambda: peers[1].knows("orders"), 5)
        assert all_see(peers, "orders")
        peers[0].report("orders", "a", "UP")
        await until(lambda: all_see(peers, "orders", "a"), 5)


async def test_a_drain_leaves_an_instance_to_the_others_that_serve_it(
    autojump_clock: MockClock,
) -> None:
    """Workers of one server may register the same id.

    The first worker that stops must not end it for all.
    """
    async with open_town() as town:
        peers = await town.start_many(3)
        for peer in peers[:2]:
            peer.register("orders", port=1, id="a", address="10.0.0.9")
            await until(lambda: all_see(peers, "orders", "a"), 5)
        await trio.sleep(1)  # until the first has the record of the second
        for peer in peers[:2]:
            await peer.drain()
            assert all_see(peers, "orders", "a") is (peer is peers[0])
            await peer.leave()
        await until(lambda: not peers[2].knows("orders"), 5)


async def test_a_drain_ends_a_service_that_has_lost_its_id(autojump_clock: MockClock) -> None:
    """The other service, which has the id, is not affected."""
    async with open_town() as town:
        peers = await town.start_many(2)
        peers[0].register("orders", port=1, id="a")
        await until(lambda: all_see(peers, "orders", "a"), 5)
        peers[1].register("orders", port=2, id="a")
        await until(lambda: peers[0].find("orders", "a").port == 2, 5)
        await peers[0].drain()
        with pytest.raises(NotFound):
            peers[0].find("orders", "a", owner="p1")
        assert [each.port for each in peers[1].lookup("orders")] == [2]


async def test_an_instance_that_cannot_be_drained_does_not_keep_the_others(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """If a full peer cannot change an instance, the log names it and the others are drained."""
    async with open_town() as town:
        (peer,) = await town.start_many(1)
        for name in ("a", "b"):
            peer.register("orders", port=1, id=name, ttl=60)
        publish = Gossip.publish

        def refuse(gossip: Gossip, key: str, value: bytes, now: float) -> int:
            if key.endswith("\na"):
                raise RecordTooLarge("no room", "records")
            return publish(gossip, key, value, now)

        monkeypatch.setattr(Gossip, "publish", refuse)
        await peer.drain()
        assert ids(peer, "orders") == ["a"]
        assert "a of orders could not be deregistered" in caplog.text
