"""Instances with a host name as address: their owner resolves it for all peers."""

import logging
import socket
from collections.abc import AsyncIterator, Callable, Sequence

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import Town, open_town, until

from gossamer.peers import Peer
from gossamer.peers.runtime.health import CheckTarget
from gossamer.peers.runtime.peer._instance_dns_refresh import choose_ip

MINUTE = 60.0


@pytest.fixture
async def town() -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


def ip_at(peer: Peer) -> Callable[[], str | None]:
    """Return a function that looks up the address of the only database at a peer."""
    return lambda: peer.lookup("db")[0].ip


@pytest.mark.long
async def test_all_peers_have_the_address_that_the_owner_finds(
    town: Town, autojump_clock: MockClock
) -> None:
    """The instance keeps its host name. Peers have a changed address within half a minute."""
    one, two = await town.start_many(2)
    town.network.name("db.internal", "10.7.0.5")
    one.register("db", port=5432, address="db.internal")
    await until(lambda: two.lookup("db") and ip_at(two)() == "10.7.0.5", 2)
    assert two.lookup("db")[0].netloc == "db.internal:5432"
    town.network.name("db.internal", "10.7.0.6")
    await until(lambda: ip_at(two)() == "10.7.0.6", 35)


async def test_the_host_may_know_names_that_its_recursor_has_not(
    town: Town, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The host may resolve a name from `/etc/hosts` that the recursor does not have.

    If the recursor fails, the name may exist there, so the host's answer does not count.
    """
    codes = {"db.internal": socket.EAI_NONAME, "db.example": socket.EAI_AGAIN}

    async def fail(name: str, _: object) -> list[str]:
        raise socket.gaierror(codes[name], "no address")

    monkeypatch.setattr("gossamer.peers.runtime.peer._build.find_addresses", fail)
    peer = await town.start(1, dns_recursor=("10.0.0.53",))
    for name in codes:
        town.network.name(name, "10.7.0.5")
        peer.register("db", id=name, port=5432, address=name)
    await until(lambda: peer.find("db", "db.internal").ip == "10.7.0.5", 2)
    await trio.sleep(MINUTE)
    assert peer.find("db", "db.example").ip is None


async def test_checks_go_where_the_name_leads(town: Town, autojump_clock: MockClock) -> None:
    """The peer's own host is checked by name, since it may not reach its own public address."""

    class Recorder:
        async def run(self, target: CheckTarget) -> str:
            asked.append((target.address, target.ip))
            return ""

    peer = await town.start(1)
    for ip, expected in (("10.7.0.5", "10.7.0.5"), (peer.address[0], None)):
        asked: list[tuple[str, str | None]] = []
        town.network.name("db.internal", ip)
        peer.register("db", port=5432, address="db.internal", check=Recorder(), every=5)
        await trio.sleep(MINUTE)
        assert asked[-1] == ("db.internal", expected)


async def test_addresses_in_turn_change_nothing(town: Town, autojump_clock: MockClock) -> None:
    """A name server may rotate its addresses.

    The peer keeps the first one, and lookups do not change.
    """
    peer = await town.start(1)
    town.network.name("db.internal", "10.7.0.5", "10.7.0.6")
    peer.register("db", port=5432, address="db.internal")
    await until(ip_at(peer), 2)
    before = peer.lookup("db")
    for _ in range(4):
        town.network.name("db.internal", "10.7.0.6", "10.7.0.5")
        await trio.sleep(40)
    assert peer.lookup("db") is before


@pytest.mark.long
async def test_a_result_stays_while_the_name_server_fails(
    town: Town, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An instance keeps its address during an outage of the name server."""
    peer = await town.start(1)
    town.network.name("db.internal", "10.7.0.5")
    peer.register("db", port=5432, address="db.internal")
    await until(ip_at(peer), 2)

    def fail(_: str) -> list[str]:
        raise socket.gaierror(socket.EAI_AGAIN, "no name server answers")

    with monkeypatch.context() as patch:
        patch.setattr(town.network, "lookup", fail)
        await trio.sleep(10 * MINUTE)
    assert ip_at(peer)() == "10.7.0.5"


async def test_instances_without_an_address_are_named(
    town: Town, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The log names an instance without an address once, and reports when the name resolves."""
    caplog.set_level(logging.INFO)
    peer = await town.start(1)
    peer.register("db", id="one", port=5432, address="db.internal")
    await trio.sleep(MINUTE)
    said = [each.getMessage() for each in caplog.records if "db.internal" in each.getMessage()]
    assert len(said) == 1
    assert "one of db" in said[0]
    town.network.name("db.internal", "10.7.0.5")
    await until(lambda: ip_at(peer)() == "10.7.0.5", 6)
    assert "db.internal resolves again, to 10.7.0.5" in caplog.text


async def test_what_a_host_calls_itself_is_the_address_of_its_peer(
    town: Town, autojump_clock: MockClock
) -> None:
    """A host's own name, which Debian maps to 127.0.1.1, resolves to the address of its peer."""
    one, two = await town.start_many(2)
    town.network.name("host-1", "127.0.1.1")
    one.register("db", port=5432, address="host-1")
    await until(lambda: two.lookup("db") and ip_at(two)() == "10.0.0.1", 2)


@pytest.mark.parametrize(
    ("answers", "present", "home", "chosen"),
    [
        (["127.0.0.1", "10.0.0.9"], None, "10.0.0.1", "10.0.0.9"),
        (["::1", "127.0.0.1"], None, "10.0.0.1", "10.0.0.1"),
        (["127.0.1.1"], None, "127.0.0.1", "127.0.1.1"),
        (["fd00::9", "10.0.0.9"], None, "10.0.0.1", "10.0.0.9"),
        (["10.0.0.9", "fd00::9"], None, "fd00::1", "fd00::9"),
        (["fd00::9", "10.0.0.9"], "fd00::9", "10.0.0.1", "fd00::9"),
        (["fe80::1%eth0", "0.0.0.0"], "10.0.0.9", "10.0.0.1", None),
        ([], "10.0.0.9", "10.0.0.1", None),
    ],
)
def test_one_address_is_chosen(
    answers: Sequence[str], present: str | None, home: str, chosen: str | None
) -> None:
    """Prefer addresses that other hosts can reach, then the present one, then the peer's family."""
    assert choose_ip(answers, present, home) == chosen
