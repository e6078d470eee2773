"""A running peer whose host gets other addresses, on a network in memory."""

import logging
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import PORT, Town, alive, open_town, schedule_by_seed, until

from gossamer.peers import ConfigError, Peer
from gossamer.peers.model import HostAddress


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


def _where(peer: Peer, name: str) -> str:
    return next((str(each.address[0]) for each in peer.members() if each.name == name), "")


async def _town(town: Town, count: int, **settings: Any) -> list[Peer]:
    peers = [await town.start(number, bind=f"0.0.0.0:{PORT}") for number in range(1, count)]
    peers.append(await town.start(count, **{"bind": f"0.0.0.0:{PORT}", **settings}))
    await until(lambda: all(alive(peer) == count for peer in peers), 10)
    return peers


@pytest.mark.long
async def test_a_new_address_is_told_with_the_instances(autojump_clock: MockClock) -> None:
    """All peers list the new address and the moved instance within a second.

    No peer is suspected.
    """
    async with open_town() as town:
        *others, mover = await _town(town, 4)
        mover.register("orders", id="follows", port=1)
        mover.register("orders", id="stays", port=1, address="192.0.2.1")
        await until(lambda: all(len(peer.lookup("orders")) == 2 for peer in others), 5)
        town.network.host("10.0.0.4").move("10.0.7.7")

        took = await until(lambda: all(_where(peer, "p4") == "10.0.7.7" for peer in others), 5)
        assert took < 1
        assert mover.address == ("10.0.7.7", PORT)
        await trio.sleep(0.1)
        for peer in others:
            found = {each.id: each.address for each in peer.lookup("orders")}
            assert found == {"follows": "10.0.7.7", "stays": "192.0.2.1"}
        await trio.sleep(30)
        assert mover.info().incarnation == 1
        assert all(alive(peer) == 4 and not peer.info().degraded for peer in (*others, mover))


@pytest.mark.long
@pytest.mark.parametrize("setting", ["advertise", "bind"])
async def test_an_address_that_was_given_stays_and_is_complained_of(
    setting: str, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The warning names the host's present address, and the setting."""
    async with open_town() as town:
        *others, mover = await _town(town, 3, **{setting: f"10.0.0.3:{PORT}"})
        with caplog.at_level(logging.WARNING, "gossamer"):
            town.network.host("10.0.0.3").move("10.0.7.7")
            await until(lambda: mover.info().degraded, 2)
        assert mover.address == ("10.0.0.3", PORT)
        [reason] = mover.condition().reasons
        assert reason.code == "unreachable"
        assert "at 10.0.0.3:7940: this host has 10.0.7.7:7940 now" in reason.text
        assert "with the setting advertise" in caplog.text
        await trio.sleep(30)
        for peer in others:
            [shown] = [each for each in peer.members() if each.name == "p3"]
            assert (shown.status, shown.path) == ("alive", "unreachable")


async def test_a_name_that_is_advertised_is_looked_up_again(autojump_clock: MockClock) -> None:
    """The name may resolve to another address when the host has moved."""
    async with open_town() as town:
        town.network.name("three.example", "10.0.0.3")
        *others, mover = await _town(town, 3, advertise=f"three.example:{PORT}")
        assert mover.address == ("10.0.0.3", PORT)
        town.network.name("three.example", "10.0.7.7")
        town.network.host("10.0.0.3").move("10.0.7.7")
        await until(lambda: all(_where(peer, "p3") == "10.0.7.7" for peer in others), 5)


async def test_a_system_that_tells_nothing_is_asked_when_others_fail(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Other peers report the address that they see, so the peer checks its host again."""
    async with open_town() as town:
        host = town.network.host("10.0.0.3")

        async def tell_nothing(_: object) -> None:
            await trio.lowlevel.checkpoint()

        monkeypatch.setattr(host, "watch", tell_nothing)
        *others, _ = await _town(town, 3)
        await trio.sleep(5)
        host.move("10.0.7.7")
        took = await until(lambda: all(_where(peer, "p3") == "10.0.7.7" for peer in others), 10)
        assert took < 3


async def test_a_peer_on_loopback_takes_no_seed_of_another_host(autojump_clock: MockClock) -> None:
    """A peer that advertises loopback refuses seeds on other hosts, which could not answer it."""
    async with open_town() as town:
        peer = await town.start(1, advertise=f"127.0.0.1:{PORT}")
        with pytest.raises(ConfigError, match="which is loopback"):
            await peer.join(["10.0.0.9:7940"])
        with pytest.raises(ConfigError, match="which is loopback"):
            await town.start(2, advertise=f"127.0.0.1:{PORT}")


async def _no_reports(_changed):
    """Return at once, as on a system without netlink."""


async def test_a_lone_peer_follows_its_host_without_netlink(autojump_clock):
    async with open_town() as town:
        host = town.network.host("10.0.0.1")
        host.watch = _no_reports
        peer = await town.start(1, bind=f"0.0.0.0:{PORT}")
        peer.register("orders", port=1)
        await trio.sleep(12)
        host.move("192.168.1.9")
        await until(lambda: peer.choose("orders").address == "192.168.1.9", 5.2)


@pytest.mark.long
@pytest.mark.parametrize(("has_joined", "expected"), [(False, "10.8.0.2"), (True, "10.0.0.2")])
async def test_a_new_route_to_the_seed_counts_only_before_the_join(
    autojump_clock, has_joined, expected
):
    async def through_tunnel(_target):
        return "10.8.0.2"

    async with open_town() as town:
        if has_joined:
            await town.start(1)
        host = town.network.host("10.0.0.2")
        host.watch = _no_reports
        peer = await town.start(2, bind=f"0.0.0.0:{PORT}")
        await trio.sleep(3)
        addresses = [*host.addresses(), HostAddress("wg0", "10.8.0.2")]
        host.addresses = lambda: addresses
        host.source_for = through_tunnel
        await trio.sleep(6)
        assert peer.address[0] == expected
