"""Events of instances, members and keys: each has the change, its cause and its author."""

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import Town, open_town, until

from gossamer import HistoryEvent, Peer


def told(peer: Peer, **filters: str) -> list[tuple[str, str | None, str | None]]:
    return [(each.change, each.why, each.by) for each in peer.events(**filters)]  # type: ignore[arg-type]


def last(peer: Peer) -> HistoryEvent:
    return peer.events(last=1)[0]


async def town_of(town: Town, count: int) -> list[Peer]:
    peers = await town.start_many(count)
    await trio.sleep(20)  # until no peer is degraded by its start
    return peers


@pytest.mark.long
async def test_every_end_of_an_instance_has_its_cause(autojump_clock: MockClock) -> None:
    """The owner and all other peers report the same cause."""
    async with open_town() as town:
        p1, p2, p3, p4, p5 = await town_of(town, 5)
        p2.register("a", port=1, id="plain")
        p2.register("a", port=2, id="leased", ttl=60)
        p2.register("b", port=3, id="silent", ttl=5)
        p3.register("c", port=4, id="elsewhere")
        p3.register("d", port=5, id="with its peer")
        p4.register("e", port=6, id="gone with it")
        p5.register("f", port=7, id="forgotten")
        await trio.sleep(1)
        p2.deregister("a", "plain")
        await trio.sleep(1)
        p2.deregister("a", "leased")
        p1.deregister("c", "elsewhere")
        await trio.sleep(10)
        p3.abort()
        await trio.sleep(20)
        await p4.leave()
        p5.abort()
        await p5.left()
        p5 = await town.start(5)
        await trio.sleep(5)
        for peer in (p1, p2):
            ends = {each.instance: each for each in peer.events() if each.change == "ended"}
            assert {name: (each.why, each.by) for name, each in ends.items()} == {
                "plain": ("deregistered", "p2"),
                "leased": ("deregistered", "p2"),
                "silent": ("lease-over", None),
                "elsewhere": ("deregistered", "p1"),
                "with its peer": ("peer-died", "p3"),
                "gone with it": ("peer-left", "p4"),
                "forgotten": ("peer-restarted", "p5"),
            }
            assert all(each.status is None for each in ends.values())


@pytest.mark.long
async def test_what_changes_is_told_with_its_author(autojump_clock: MockClock) -> None:
    """A third peer reports overrides, status reports, changed fields and a new owner."""
    async with open_town() as town:
        p1, p2, p3 = await town_of(town, 3)
        p1.register("orders", port=1, id="one", tags=["v1"], ttl=60, metadata={"a": "1", "b": "2"})
        await trio.sleep(1)
        begun = last(p3)
        assert (begun.change, begun.member, begun.status) == ("registered", "p1", "UP")
        assert begun.address == "10.0.0.1:1"

        p2.set_status("orders", "one", "DOWN", reason="new disk", by="deploy", expires=10)
        await trio.sleep(1)
        assert (last(p3).why, last(p3).by) == ("overridden", "deploy")
        assert "new disk" in last(p3).text
        assert last(p3).changed["status"] == ("UP", "DOWN")
        await trio.sleep(20)
        assert (last(p3).why, last(p3).status) == ("expired", "UP")
        p2.set_status("orders", "one", "DOWN")
        await trio.sleep(1)
        p2.clear_status("orders", "one")
        await trio.sleep(1)
        assert (last(p3).why, last(p3).status) == ("cleared", "UP")
        p1.report("orders", "one", "STARTING", output="warming up")
        await trio.sleep(1)
        assert (last(p3).why, last(p3).status) == ("reported", "STARTING")
        assert "warming up" in last(p3).text

        p1.register(
            "orders", port=1, id="one", tags=["v2"], ttl=60, metadata={"b": "3"}, status="STARTING"
        )
        await trio.sleep(1)
        changed = last(p3).changed
        assert (changed["tags"], changed["metadata.a"]) == (("v1", "v2"), ("1", ""))
        assert changed["metadata.b"] == ("2", "3")

        p1.abort()
        for _ in range(8):
            p2.heartbeat("orders", "one")
            await trio.sleep(5)
        assert ("changed", "moved", "p2") in told(p3, service="orders")


@pytest.mark.long
async def test_many_instances_that_come_together_are_one_event(autojump_clock: MockClock) -> None:
    """The event has their number, and each service has its own event."""
    async with open_town() as town:
        p1 = await town.start(1)
        for number in range(200):
            p1.register("many", port=1 + number, id=f"{number}")
        p1.register("few", port=1)
        await trio.sleep(30)
        p2 = await town.start(2)
        await until(lambda: len(p2.lookup("many")) == 200, 30)
        await trio.sleep(1)
        found = {each.service: each for each in p2.events(kind="instance")}
        assert {name: each.count for name, each in found.items()} == {"many": 200, "few": 1}
        assert found["many"].change == found["few"].change == "found"
        assert found["many"].instance is None
        p1.abort()
        await until(lambda: not p2.lookup("many"), 600)
        await trio.sleep(1)
        ended = [each for each in p2.events(service="many") if each.change == "ended"]
        assert [(each.why, each.count) for each in ended] == [("peer-died", 200)]


async def test_two_services_with_one_id_are_a_conflict(autojump_clock: MockClock) -> None:
    """Both owners of the id report the conflict, each with the other's address."""
    async with open_town() as town:
        p1, p2 = await town_of(town, 2)
        p1.register("orders", port=1, id="one")
        await trio.sleep(1)
        p2.register("orders", port=2, id="one")
        await trio.sleep(1)
        for peer, other in ((p1, "10.0.0.2:2"), (p2, "10.0.0.1:1")):
            (conflict,) = [each for each in peer.events() if each.change == "conflict"]
            assert (conflict.service, conflict.instance) == ("orders", "one")
            assert other in conflict.text
            assert conflict.level == "warning"


@pytest.mark.long
async def test_members_keys_and_doubts_are_told(autojump_clock: MockClock) -> None:
    """Events are in the order in which they happened, and have the mesh's time."""
    async with open_town() as town:
        p1, p2, p3 = await town_of(town, 3)
        assert told(p1, kind="member")[:2] == [("joined", None, None)] * 2
        p2.kv.put("app/a", "12345", by="deploy")
        p2.kv.put("app/b", "1", ttl=5)
        await trio.sleep(1)
        p2.kv.delete("app/a")
        await trio.sleep(10)
        assert told(p1, key="app/") == [
            ("written", None, "deploy"),
            ("written", None, "p2"),
            ("deleted", None, "p2"),
            ("expired", None, None),
        ]
        assert "12345" not in str(p1.events())
        now = last(p1).at
        with town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"]):
            await trio.sleep(20)
        await trio.sleep(40)
        p3.abort()
        await trio.sleep(30)
        doubts = [each for each in p1.events(kind="peer") if each.at > now]
        came = {each.why for each in doubts if each.change == "degraded"}
        assert came
        assert came == {each.why for each in doubts if each.change == "recovered"}
        *_, died = [each for each in p1.events(member="p3") if each.change == "died"]
        assert died.why == "evidence"
        assert died.address == "10.0.0.3:7940"
        assert 60 < died.at - now < 90


@pytest.mark.long
async def test_a_running_lease_ends_with_a_member_that_is_removed(
    autojump_clock: MockClock,
) -> None:
    """Its service has missed no heartbeat."""
    async with open_town() as town:
        p1, p2, p3 = await town_of(town, 3)
        p3.register("a", port=1, ttl=600)
        await trio.sleep(1)
        await p3.leave()
        await trio.sleep(5)
        p1.forget("p3")
        await until(lambda: not p1.lookup("a") and not p2.lookup("a"), 90)
        for peer in (p1, p2):
            assert told(peer, service="a")[-1] == ("ended", "peer-left", "p3")


@pytest.mark.long
async def test_an_instance_that_is_preserved_after_its_end_is_not_new(
    autojump_clock: MockClock,
) -> None:
    """One silent peer is no mass loss; with the second one, its instances are listed again."""
    async with open_town() as town:
        p1, *_, p6 = await town_of(town, 6)
        p6.register("web", port=1)
        await trio.sleep(1)
        hosts = [f"10.0.0.{number}" for number in range(1, 7)]
        with town.network.cut(hosts[:5], hosts[5:]):
            await until(lambda: not p1.lookup("web"), 60)
            with town.network.cut(hosts[:4], hosts[4:]):
                await until(lambda: bool(p1.lookup("web")), 60)
                await trio.sleep(1)
                assert told(p1, service="web")[-2:] == [
                    ("ended", "peer-died", "p6"),
                    ("found", "unverified", None),
                ]


@pytest.mark.long
async def test_the_plural_leaves_a_name_alone(autojump_clock):
    async with open_town() as town:
        observer = await town.start(1)
        owner = await town.start(2, name="credits-hash")
        for port in range(1, 21):
            owner.register("orders", port=port)
        await until(lambda: len(observer.lookup("orders")) == 20, 30)
        owner.abort()
        await until(lambda: not observer.lookup("orders"), 3600)
        await trio.sleep(1)
        assert observer.events(kind="instance")[-1].text == (
            "20 instances of orders were removed with their peer credits-hash, which was declared"
            " dead"
        )
