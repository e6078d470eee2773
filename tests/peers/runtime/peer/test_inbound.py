"""Places for incoming streams: silent ones leave room for members and for active hosts."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio
from real.needed import outside_ci
from trio.testing import MockClock
from virtual.whole_peers import PORT, Town, alive, open_town, schedule_by_seed, until

from gossamer.gossip import Exchange, Member, Status
from gossamer.peers.runtime.peer._driver import HOSTS_LIMIT, HURRY, INBOUND_LIMIT, InboundStreams

STRANGERS = INBOUND_LIMIT - INBOUND_LIMIT // 4
PATIENCE = 2.0
# The attributes that an exchange reads when it begins.
_ENDPOINT = SimpleNamespace(me=SimpleNamespace(splits=0))


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


@asynccontextmanager
async def attacked(town: Town, addresses: int, wire: bytes) -> AsyncIterator[None]:
    """Hosts that each open a stream to the first peer, and a new one whenever it is closed."""

    async def insist(host: str) -> None:
        endpoint = await town.network.host(host).bind(host, 0)
        while True:
            try:
                stream = await endpoint.connect(("10.0.0.1", PORT))
                async with stream:
                    if wire:
                        await stream.send_all(wire)
                    while await stream.receive_some():
                        pass
            except OSError, trio.BrokenResourceError:
                pass
            await trio.sleep(0.2)

    async with trio.open_nursery() as nursery:
        for number in range(addresses):
            nursery.start_soon(insist, f"10.9.{number // 250}.{number % 250 + 1}")
        await trio.sleep(0.1)
        yield
        nursery.cancel_scope.cancel()


@pytest.mark.long
@pytest.mark.parametrize(
    ("addresses", "wire"),
    [
        (64, b""),
        (64, b"\0\0\1\0abc"),  # a frame that never ends
        (64, b"\0\0\0\4abcd"),  # not a valid frame
        pytest.param(200, b"", marks=outside_ci),
    ],
)
async def test_silent_streams_from_many_hosts_keep_nobody_from_joining(
    autojump_clock: MockClock, addresses: int, wire: bytes
) -> None:
    """New peers can join through the attacked peer itself."""
    async with open_town() as town:
        first = await town.start(1)
        async with attacked(town, addresses, wire):
            for number in (2, 3, 4):
                await town.start(number)
                await until(lambda count=number: alive(first) == count, 10)  # type: ignore[misc]
        assert first.statistics()["streams_silent"] > 0


class Core:
    """A core that accepts streams, and has members at some hosts."""

    def __init__(self, *hosts: str) -> None:
        self.members = {
            host: Member(host, 1, 0, Status.ALIVE, (host, PORT), "", 1, 0.0) for host in hosts
        }

    def accept(self, sender: tuple[str, int], now: float) -> Exchange:
        """Return an exchange like the core's, but without its frames."""
        return Exchange(_ENDPOINT, sender, "inbound", now + PATIENCE)  # type: ignore[arg-type]


def host(number: int) -> tuple[str, int]:
    return f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}", 5000


def test_strangers_leave_places_to_members_and_to_those_who_have_spoken() -> None:
    """Silent unknown hosts get three quarters of the places.

    A host that sends something no longer counts as silent.
    """
    inbound = InboundStreams(Core("192.0.2.1"), INBOUND_LIMIT)
    silent = [inbound.accept(host(number), 0.0) for number in range(STRANGERS + 1)]
    assert silent[-1] is None
    assert None not in silent[:-1]
    assert inbound.accept(("192.0.2.1", 1), 0.0) is not None
    assert silent[0] is not None
    silent[0].has_spoken = True
    assert inbound.accept(host(900), 0.0) is not None
    assert inbound.accept(host(901), 0.0) is None
    assert inbound.accept(host(0), 0.0) is not None


def test_who_is_silent_is_asked_to_speak_sooner_when_places_are_short() -> None:
    """Silent unknown hosts get less time when half of their places are taken.

    Members have the usual time.
    """
    inbound = InboundStreams(Core("192.0.2.1"), INBOUND_LIMIT)
    deadlines = []
    for number in range(STRANGERS):
        exchange = inbound.accept(host(number), 0.0)
        assert exchange is not None
        deadlines.append(exchange.deadline)
    half = STRANGERS // 2
    assert deadlines == [PATIENCE] * half + [HURRY] * half
    member = inbound.accept(("192.0.2.1", 1), 0.0)
    assert member is not None
    assert member.deadline == PATIENCE


def test_hosts_that_were_silent_leave_half_of_the_places_to_others() -> None:
    """Hosts that were silent before get at most half of the places, until they send something."""
    inbound = InboundStreams(Core(), INBOUND_LIMIT)
    for number in range(100):
        exchange = inbound.accept(host(number), 0.0)
        assert exchange is not None
        exchange.failed = True
        assert not inbound.end(exchange)
    assert len(inbound) == 0
    again = [inbound.accept(host(number), 0.0) for number in range(100)]
    assert sum(each is not None for each in again) == STRANGERS // 2
    assert inbound.accept(host(200), 0.0) is not None
    assert again[0] is not None
    again[0].has_spoken = True
    assert inbound.end(again[0])
    assert inbound.accept(host(0), 0.0) is not None


def test_the_addresses_of_one_host_share_its_places() -> None:
    """An IPv6 host has a whole /64 network. Members in that network have places of their own."""
    inbound = InboundStreams(Core("2001:db8::1"), INBOUND_LIMIT)
    taken = [inbound.accept((f"2001:db8::{number + 2:x}", 1), 0.0) for number in range(64)]
    assert sum(each is not None for each in taken) == STRANGERS // 2
    assert inbound.accept(("2001:db8:0:1::1", 1), 0.0) is not None
    assert inbound.accept(("2001:db8::1", 1), 0.0) is not None


def test_what_is_remembered_of_hosts_is_bounded() -> None:
    """The oldest host is dropped, and then treated like any unknown one."""
    inbound = InboundStreams(Core(), INBOUND_LIMIT)
    for number in range(HOSTS_LIMIT + 1):
        exchange = inbound.accept(host(number), 0.0)
        assert exchange is not None
        exchange.failed = True
        inbound.end(exchange)
    for number in range(STRANGERS // 2):
        assert inbound.accept(host(5000 + number), 0.0) is not None
    assert inbound.accept(host(1), 0.0) is None
    assert inbound.accept(host(0), 0.0) is not None


def test_established_lifelines_take_no_places() -> None:
    """A host keeps its whole share for syncs and questions, even if there are few places."""
    inbound, sender = InboundStreams(Core("192.0.2.1"), 4), ("192.0.2.1", 1)
    lifelines = []
    for _ in range(3):
        lifelines.append(inbound.accept(sender, 0.0))
        lifelines[-1].purpose, lifelines[-1].has_spoken = "lifeline", True
    opening, sync = inbound.accept(sender, 0.0), inbound.accept(sender, 0.0)
    opening.purpose = "lifeline"
    assert sync is not None
    assert inbound.accept(sender, 0.0) is None
    assert all(map(inbound.end, lifelines))
    assert len(inbound) == 2
