"""How a check changes its instance, as the peers of a mesh see it."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import open_town, until

from gossamer.peers import BadInput, Instance, Peer
from gossamer.peers.runtime.health import ServiceFields


class Service:
    """A service that is healthy or not, and counts its checks."""

    def __init__(self, *, well: bool = True) -> None:
        self.well = well
        self.asked = 0

    async def check(self) -> str:
        self.asked += 1
        if not self.well:
            raise ConnectionError("the database is gone")
        return "all is well"

    def plain(self) -> bool:
        self.asked += 1
        return self.well


def own_status(peer: Peer, id: str = "orders-1") -> str:
    return peer.find("orders", id).own_status


@pytest.mark.long
async def test_an_instance_is_starting_until_its_check_passes(autojump_clock: MockClock) -> None:
    """Callers get no service that is not ready, and other peers see the check's output."""
    async with open_town() as town:
        here, there = await town.start_many(2)
        service = Service(well=False)

        instance = here.register("orders", port=8080, id="orders-1", check=service.check)

        assert instance.status == "STARTING"
        await until(lambda: there.lookup("orders", all=True)[:1], 5)
        await until(lambda: there.find("orders", "orders-1").output, 5)
        assert there.find("orders", "orders-1").output == "the database is gone"
        await trio.sleep(60)
        assert own_status(here) == "STARTING"
        service.well = True
        await until(lambda: there.lookup("orders"), 6)
        assert there.find("orders", "orders-1").output == "all is well"


@pytest.mark.long
@pytest.mark.parametrize("kind", ["check", "plain"])
async def test_a_service_that_fails_is_down_until_it_is_well_again(
    autojump_clock: MockClock, kind: str
) -> None:
    """Checks on the event loop and in threads change the status in the same way."""
    async with open_town() as town:
        peer = await town.start(1)
        service = Service()
        check: Callable[[], object] = getattr(service, kind)
        peer.register("orders", port=8080, id="orders-1", check=check)
        await until(lambda: own_status(peer) == "UP", 1)

        service.well = False
        assert await until(lambda: own_status(peer) == "DOWN", 20) < 8
        assert not peer.lookup("orders")

        service.well = True
        assert await until(lambda: own_status(peer) == "UP", 20) < 6


async def test_a_check_ends_with_its_instance_and_with_its_peer(autojump_clock: MockClock) -> None:
    """The program's function is not called after its service has ended."""
    async with open_town() as town:
        here, there = await town.start_many(2)
        first, second, third = Service(), Service(), Service()
        here.register("orders", port=1, id="orders-1", check=first.check)
        here.register("orders", port=2, id="orders-2", check=second.check)
        here.register("orders", port=3, id="orders-3", check=third.check)
        await until(lambda: len(there.lookup("orders")) == 3, 5)

        here.deregister("orders", "orders-1")
        there.deregister("orders", "orders-2")
        asked = first.asked
        await trio.sleep(10)
        assert first.asked == asked
        ended = second.asked
        assert here.statistics()["checks"] == 1

        await here.leave()
        asked = third.asked
        await trio.sleep(60)
        assert (second.asked, third.asked) == (ended, asked)


async def test_what_is_no_check_is_refused_and_nothing_is_registered(
    autojump_clock: MockClock,
) -> None:
    """Each error names the argument and the remedy."""
    async with open_town() as town:
        peer = await town.start(1)
        well = Service().plain
        for field, wrong in (
            ("check", {"check": "GET /health"}),
            ("every", {"check": well, "every": 0}),
            ("every", {"every": 5}),
            ("timeout", {"check": well, "timeout": float("nan")}),
            ("rise", {"check": well, "rise": 0}),
            ("fall", {"check": well, "fall": 1.5}),
        ):
            with pytest.raises(BadInput) as caught:
                peer.register("orders", port=1, **wrong)
            assert caught.value.field == field
        assert not peer.knows("orders")


async def test_services_that_start_together_are_not_checked_together(
    autojump_clock: MockClock,
) -> None:
    """Checks are spread over their interval, so that a thousand do not run at the same time."""
    moments = list[float]()

    async def check() -> None:
        moments.append(trio.current_time())

    async with open_town() as town:
        peer = await town.start(1)
        for number in range(50):
            peer.register("orders", port=1, id=str(number), check=check, every=10)
        await until(lambda: len(peer.lookup("orders")) == 50, 1)
        moments.clear()
        await trio.sleep(20)
    assert len(moments) == 100
    seconds = Counter(int(each) % 10 for each in moments)
    assert max(seconds.values()) <= 25
    assert len(seconds) >= 8


async def test_a_service_that_registers_again_keeps_its_status(autojump_clock: MockClock) -> None:
    """A service may register again instead of sending heartbeats, and must not lose its callers."""
    async with open_town() as town:
        peer = await town.start(1)
        service = Service()
        peer.register("orders", port=1, check=service.check)
        await until(lambda: peer.lookup("orders"), 1)

        again = peer.register("orders", port=1, check=service.plain, tags=["v2"])
        assert again.status == "UP"
        other = peer.register("orders", port=1, address="10.9.9.9", check=service.check)
        assert other.status == "STARTING"
        peer.deregister("orders", other.id)
        assert peer.register("orders", port=1).status == "UP"
        assert peer.statistics()["checks"] == 0
        # Without an earlier check, its health is unknown.
        assert peer.register("orders", port=1, check=service.check).status == "STARTING"


async def test_an_operators_word_stands_whatever_a_check_says(autojump_clock: MockClock) -> None:
    """A check sets the service's own status, and an override the status that callers see."""
    async with open_town() as town:
        peer = await town.start(1)
        service = Service()
        peer.register("orders", port=1, id="orders-1", check=service.check)
        await until(lambda: peer.lookup("orders"), 1)
        peer.set_status("orders", "orders-1", "UP", reason="we know")
        service.well = False
        await until(lambda: own_status(peer) == "DOWN", 20)
        assert peer.lookup("orders")[0].status == "UP"

        peer.clear_status("orders", "orders-1")
        peer.report("orders", "orders-1", "OUT_OF_SERVICE")
        service.well = True
        await trio.sleep(60)
        assert own_status(peer) == "OUT_OF_SERVICE"


def put_back(peer: Peer, early: Instance) -> None:
    peer.register_or_replace(replace(early.change(), stamp=None))


def put_back_changed(peer: Peer, early: Instance) -> None:
    peer.register_or_replace(replace(early.change(tags=["v2"]), stamp=None))


def register_without_checks(peer: Peer, early: Instance) -> None:
    peer.register("orders", port=early.port, id=early.id, address=early.address, status="UP")


def report(peer: Peer, early: Instance) -> None:
    peer.report("orders", early.id, "UP")


@pytest.mark.long
@pytest.mark.parametrize(
    ("say", "elsewhere"),
    [
        (put_back, False),
        (put_back, True),
        (put_back_changed, False),
        (put_back_changed, True),
        (report, False),
        (report, True),
        (register_without_checks, True),
    ],
)
async def test_nobody_says_that_a_failing_service_is_up(
    autojump_clock: MockClock, say: Callable[[Peer, Instance], None], elsewhere: bool
) -> None:
    """Only a passing check makes a failing service UP, not a report or a registration."""
    async with open_town() as town:
        here, there = await town.start_many(2)
        service = Service()
        here.register("orders", port=8080, id="orders-1", check=service.check)
        await until(lambda: there.lookup("orders"), 5)
        early = there.find("orders", "orders-1")
        service.well = False
        await until(lambda: own_status(there) == "DOWN", 20)

        teller = there if elsewhere else here
        for _ in range(2):
            say(teller, early)
            found = teller.find("orders", "orders-1")
            assert (found.own_status, found.output) == ("DOWN", "the database is gone")

        service.well = True
        await until(lambda: there.lookup("orders") and here.lookup("orders"), 10)


async def test_a_registration_that_is_repeated_wakes_nobody(autojump_clock: MockClock) -> None:
    """Some services register every few seconds with `UP`, whether they are healthy or not."""
    async with open_town() as town:
        peer = await town.start(1)
        service = Service(well=False)
        fields: ServiceFields = {"port": 8080, "check": service.check, "status": "UP"}
        name = peer.register("orders", **fields).id
        await until(lambda: own_status(peer, name) == "DOWN", 20)

        index = peer.index("orders")
        assert peer.register("orders", **fields).status == "DOWN"
        assert peer.index("orders") == index
        # A new check has to pass before the service is UP.
        other: ServiceFields = {**fields, "check": None, "checks": [{"name": "new", "ttl": 60}]}
        for _ in range(2):
            assert peer.register("orders", **other).status == "DOWN"
        peer.report_check("orders", name, "new", "passing")
        await until(lambda: peer.lookup("orders"), 1)


async def test_a_drained_instance_that_returns_has_no_checks(autojump_clock: MockClock) -> None:
    """Checks of a drained instance have ended, so their last results must not decide for ever."""
    async with open_town() as town:
        peer = await town.start(1)
        service = Service()
        peer.register("orders", port=8080, id="orders-1", check=service.check)
        await until(lambda: peer.lookup("orders"), 1)
        service.well = False
        await until(lambda: own_status(peer) == "DOWN", 20)

        peer.deregister("orders", "orders-1", drain=5)
        peer.register("orders", port=8080, id="orders-1")
        assert peer.report("orders", "orders-1", "UP").status == "UP"
        await trio.sleep(10)
        assert peer.lookup("orders")


@pytest.mark.long
async def test_checks_wake_together_and_keep_their_mean_interval(autojump_clock):
    runs = {port: [] for port in range(1, 41)}
    async with open_town() as town:
        peer = await town.start(1)
        for port, times in runs.items():

            async def check(times=times):
                times.append(trio.current_time())

            peer.register("orders", port=port, check=check, every=0.51)
        await trio.sleep(12)
    for times in runs.values():
        assert (times[22] - times[2]) / 20 == pytest.approx(0.51, abs=0.003)
    assert len({at for times in runs.values() for at in times if 5 < at <= 6}) <= 20
