"""Permanent instances at whole peers: their checks, their disks, and the interfaces that make them.

No check opens a socket here: `servers` takes the place of the connections.
"""

import shutil
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock, memory_stream_pair
from vendors import consul, nacos
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import PORT, Town, alive, open_town, schedule_by_seed

from gossamer.peers import BadInput, Peer
from gossamer.peers.model import Registration
from gossamer.peers.runtime.health import CheckFailed, HttpCheck, TcpCheck

HOUR = 3600.0
DB = {"port": 5432, "address": "10.7.0.5", "id": "one", "permanent": True}


class Servers:
    """Accepts the connections of all checks, unless it `is_down`, and records their addresses."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, int]] = []
        self.is_down = False

    async def connect(self, address: str, port: int) -> trio.abc.Stream:
        self.asked.append((address, port))
        if self.is_down:
            raise CheckFailed("refused")
        near, far = memory_stream_pair()
        await far.send_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        return near


@pytest.fixture(autouse=True)
def servers(monkeypatch: pytest.MonkeyPatch) -> Servers:
    schedule_by_seed(monkeypatch, 1)
    servers = Servers()
    monkeypatch.setattr("gossamer.peers.runtime.health._kinds.connect", servers.connect)
    return servers


@pytest.fixture
async def town() -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


async def until(condition: Callable[[], object], within: float) -> None:
    """Wait for a condition; it is looked at seldom, since checks take many virtual seconds."""
    with trio.fail_after(within):
        while not condition():  # noqa: ASYNC110 - there is no event for it
            await trio.sleep(within / 100)


def status(peer: Peer) -> str | None:
    return next((each.status for each in peer.lookup("db", all=True)), None)


def checks(*peers: Peer) -> list[int]:
    return [peer.info().counters["checks"] for peer in peers]


async def hand_over(first: Peer, second: Peer, service: str = "db") -> None:
    """Let a peer leave, and return when the other one has taken its instance over."""
    await first.leave()
    await until(lambda: second.lookup(service, all=True)[0].owner == second.name, 5)


# Checks


@pytest.mark.parametrize(
    "given",
    [
        {"checks": [{"tcp": 81}]},
        {"checks": [{"http": "http://10.7.0.5:81/health", "method": "HEAD"}]},
        {"check": HttpCheck("/health", port=81), "every": 0.5},
    ],
)
async def test_its_checks_go_on_at_the_next_peer(
    town: Town, autojump_clock: MockClock, servers: Servers, given: dict
) -> None:
    one, two = await town.start_many(2)
    one.register("db", **DB, **given)
    await until(lambda: status(two) == "UP", 2)
    await hand_over(one, two)
    assert status(two) == "UP"
    servers.is_down = True
    await until(lambda: status(two) == "DOWN", 10)
    servers.is_down = False
    await until(lambda: status(two) == "UP", 10)
    assert set(servers.asked) == {("10.7.0.5", 81)}


@pytest.mark.parametrize(
    ("check", "why"),
    [
        ({"udp": True}, "not a TCP"),
        ({"ttl": 30}, "not a TCP"),
        ({"alias": "other"}, "not a TCP"),
        ({"script": "true"}, "not a TCP"),
        ({"process": 1}, "not a TCP"),
        ({"tcp": "10.7.0.6:80"}, "not the address of the instance"),
        ({"grpc": "10.7.0.6:80/db"}, "not the address of the instance"),
        ({"http": "http://me:secret@10.7.0.5/"}, "password or headers"),
        ({"http": "/", "headers": {"X-Token": "secret"}}, "password or headers"),
        ({"http": "/", "method": "POST"}, "POST"),
        ({"http": "/", "body": "secret"}, "a body"),
    ],
)
async def test_a_check_that_cannot_move_is_refused_by_name(
    town: Town, autojump_clock: MockClock, check: dict, why: str
) -> None:
    peer = await town.start(1, allow_scripts="udp" in check)
    with pytest.raises(BadInput, match=f"'mine' cannot move.*{why}") as refusal:
        peer.register("db", **DB, checks=[{"tcp": True}, {"name": "mine", **check}])
    assert "secret" not in str(refusal.value)
    assert status(peer) is None


@pytest.mark.parametrize(
    "address", ["169.254.7.7", "fe80::7", "::ffff:169.254.7.7", "127.0.0.7", "::1", "localhost"]
)
async def test_a_check_of_a_local_address_is_refused(
    town: Town, autojump_clock: MockClock, address: str
) -> None:
    peer = await town.start(1)
    with pytest.raises(BadInput, match=r"link-local|loopback"):
        peer.register("db", **{**DB, "address": address}, check=TcpCheck())


@pytest.mark.long
@pytest.mark.parametrize("ip", ["169.254.7.7", "fe80::7", "127.0.0.7"])
async def test_the_next_peer_contacts_no_local_address_that_a_name_leads_to(
    town: Town, autojump_clock: MockClock, servers: Servers, ip: str
) -> None:
    one, two = await town.start_many(2)
    town.network.name("db.internal", "10.7.0.5")
    one.register("db", **{**DB, "address": "db.internal"}, check=TcpCheck())
    await until(lambda: status(two) == "UP", 2)
    await hand_over(one, two)
    town.network.name("db.internal", ip)
    servers.asked.clear()
    await until(lambda: status(two) == "DOWN", 90)
    assert "does not contact db.internal" in two.find("db", "one").output
    assert set(servers.asked) <= {("10.7.0.5", 5432)}


@pytest.mark.long
@pytest.mark.parametrize(
    ("address", "written"),
    [
        ("169.254.7.7", '[["tcp",{},{}]]'),
        ("127.0.0.7", '[["http",{},{}]]'),
        ("10.7.0.5", '[["tcp",{"address":"10.7.0.6"},{}]]'),
        ("10.7.0.5", '[["http",{"method":"DELETE"},{}]]'),
        ("10.7.0.5", '[["http",{"headers":{"Host":"admin"}},{}]]'),
        ("10.7.0.5", '[["script",{"command":["true"]},{}]]'),
        ("10.7.0.5", '{"later": "version"}'),
    ],
)
async def test_the_next_peer_does_not_trust_the_checks_in_a_record(
    town: Town, autojump_clock: MockClock, servers: Servers, address: str, written: str
) -> None:
    one, two = await town.start_many(2)
    wanted = Registration(service="db", **{**DB, "address": address})
    one._registry.register(wanted, trio.current_time(), written)
    await hand_over(one, two)
    await trio.sleep(8)
    assert not servers.asked
    assert not two.info().failing


async def test_a_mesh_on_loopback_checks_loopback(
    town: Town, autojump_clock: MockClock, servers: Servers
) -> None:
    one = await town.start(1, ip="127.0.0.1")
    two = await town.start(2, ip="127.0.0.2", join=[f"127.0.0.1:{PORT}"])
    await two.joined()
    one.register("db", **{**DB, "address": "127.0.0.7"}, check=TcpCheck())
    await hand_over(one, two)
    servers.asked.clear()
    await until(lambda: servers.asked, 6)
    assert servers.asked == [("127.0.0.7", 5432)]


async def test_a_peer_where_it_was_registered_again_has_its_status_and_then_checks_it(
    town: Town,
    autojump_clock: MockClock,
) -> None:
    one, two = await town.start_many(2)
    one.register("db", **DB, checks=[{"tcp": True, "rise": 3}])
    await until(lambda: status(two) == "STARTING", 1)
    two.register("db", **DB, checks=[{"tcp": True, "rise": 3}])
    await until(lambda: status(two) == "UP", 10)
    assert checks(one, two) == [1, 0]
    await hand_over(one, two)
    assert status(two) == "UP"
    await until(lambda: checks(two) == [1], 1)


@pytest.mark.long
async def test_a_peer_that_was_cut_off_neither_ends_it_nor_takes_it_down(
    town: Town, autojump_clock: MockClock, servers: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the peer that took it over has checks by the resolved address, and these fail."""

    async def fail(*_: object) -> str:
        raise CheckFailed("no route")

    monkeypatch.setattr("gossamer.peers.runtime.health._portable_check_rules._Confined.run", fail)
    one, two, three = await town.start_many(3)
    one.register("db", **DB, checks=[{"tcp": True, "deregister_after": 5}])
    await until(lambda: status(three) == "UP", 2)
    town.network.cut(["10.0.0.3"], ["10.0.0.1", "10.0.0.2"])
    await until(lambda: status(three) == "DOWN", 120)
    await trio.sleep(15)
    town.network.heal()
    await until(lambda: status(one) != "UP" or status(two) != "UP" or status(three) == "UP", 30)
    await until(lambda: status(one) != "UP" or not three.info().counters["instances_owned"], 30)
    assert [status(peer) for peer in (one, two, three)] == ["UP"] * 3
    assert checks(one, two, three) == [1, 0, 0]


async def test_a_check_ends_it_at_the_next_peer_too(
    town: Town, autojump_clock: MockClock, servers: Servers
) -> None:
    one, two = await town.start_many(2)
    one.register("db", **DB, checks=[{"tcp": True, "deregister_after": 5}])
    await until(lambda: status(two) == "UP", 2)
    await hand_over(one, two)
    servers.is_down = True
    await until(lambda: status(two) is None, 20)


async def test_an_edit_at_another_peer_takes_the_checks_along(
    town: Town, autojump_clock: MockClock, servers: Servers
) -> None:
    one, two = await town.start_many(2)
    one.register("db", **DB, check=TcpCheck())
    await until(lambda: status(two) == "UP", 2)
    two.register_or_replace(two.find("db", "one").change(address="10.7.0.6"))
    await until(lambda: checks(one, two) == [0, 1], 1)
    await until(lambda: ("10.7.0.6", 5432) in servers.asked, 6)
    assert status(one) == "UP"


async def test_it_stays_when_its_program_drains(town: Town, autojump_clock: MockClock) -> None:
    peer = await town.start(1)
    peer.register("db", **DB)
    await peer.drain()
    assert status(peer) == "UP"


# Disks


async def start_all(town: Town, place: Path, *numbers: int) -> list[Peer]:
    """Start peers with disks, which join through each other."""
    seeds = [f"10.0.0.{each}:{PORT}" for each in (1, 2, 3)]
    peers = [await town.start(n, data_dir=place / str(n), join=seeds) for n in numbers]
    await until(lambda: all(peer.condition().joined for peer in peers), 30)
    return peers


async def stop_all(peers: list[Peer]) -> None:
    for peer in peers:
        peer.request_leave()
    for peer in peers:
        await peer.left()


@pytest.mark.long
@pytest.mark.parametrize(
    ("away", "returning"), [(5, (1, 2, 3)), (2 * HOUR, (2, 3)), (100 * HOUR, (1, 2, 3))]
)
async def test_it_outlives_a_restart_of_the_mesh_without_the_disk_of_its_owner(
    town: Town, autojump_clock: MockClock, tmp_path: Path, away: float, returning: tuple[int, ...]
) -> None:
    peers = await start_all(town, tmp_path, 1, 2, 3)
    peers[0].register("db", **DB, check=TcpCheck())
    peers[0].register("ended", **DB)
    await until(lambda: all(status(peer) == "UP" for peer in peers), 10)
    peers[0].deregister("ended", "one")
    await until(lambda: not any(peer.lookup("ended") for peer in peers), 2)
    await stop_all(peers)
    shutil.rmtree(tmp_path / "1")
    await trio.sleep(away)
    peers = await start_all(town, tmp_path, *returning)
    assert status(peers[-1]) == "UP"
    await until(lambda: all([e.verified for e in peer.lookup("db")] == [True] for peer in peers), 9)
    await until(lambda: sum(checks(*peers)) == 1, 5)
    assert not any(peer.lookup("ended") for peer in peers)


@pytest.mark.long
@pytest.mark.parametrize("has_disk", [True, False])
async def test_a_deregistration_holds_when_the_owner_returns_to_peers_that_have_restarted(
    town: Town, autojump_clock: MockClock, tmp_path: Path, has_disk: bool
) -> None:
    one, two, three = await start_all(town, tmp_path, 1, 2, 3)
    await until(lambda: alive(one) == 3, 10)
    one.register("db", **DB)
    await one.leave()
    two.deregister("db", "one")
    await trio.sleep(12)
    await stop_all([two, three])
    if not has_disk:
        shutil.rmtree(tmp_path / "1")
    await trio.sleep(2 * HOUR)
    others = await start_all(town, tmp_path, 2, 3)
    [one] = await start_all(town, tmp_path, 1)
    assert not any(map(status, others))
    await until(lambda: not one.info().counters["instances_owned"], 2)
    assert not any(map(status, [one, *others]))


@pytest.mark.long
@pytest.mark.parametrize("exists", [True, False])
async def test_a_disk_older_than_any_removal_brings_nothing_back_to_a_mesh_that_ran_on(
    town: Town,
    autojump_clock: MockClock,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    exists: bool,
) -> None:
    """Removals stay for 5 s here, and a peer that is 5 s older has run on."""
    monkeypatch.setattr("gossamer.peers.state.records._absence._TOGETHER", 5)
    settings = {"registry": {"override_kept_for": 5.0}, "protocol": {"part_for": 5.0}}
    two = await town.start(2, join=(), **settings)
    settings |= {"join": [f"10.0.0.2:{PORT}"]}
    one = await town.start(1, data_dir=tmp_path, **settings)
    await one.joined()
    one.register("db", **DB)
    await hand_over(one, two)
    if not exists:
        two.deregister("db", "one")
    await trio.sleep(30)
    # A peer that has never heard of a removal takes the place of the other one.
    three = await town.start(3, **settings)
    await trio.sleep(6)
    await two.leave()
    settings |= {"join": [f"10.0.0.3:{PORT}"]}
    one = await town.start(1, data_dir=tmp_path, **settings)
    await one.joined()
    await trio.sleep(2)
    assert [status(one), status(three)] == ["UP" if exists else None] * 2


# Interfaces


async def test_over_http_it_is_permanent_in_both_directions(
    town: Town, autojump_clock: MockClock
) -> None:
    async with open_peer_lab(await town.start(1)) as lab:
        wire, path = lab.connect(), "/v1/services/db/instances/one"
        shown = (await wire.ask("PUT", path, {"port": 1, "permanent": True})).json
        assert shown["permanent"] is True
        assert (await wire.ask("PUT", path, {**shown, "weight": 5})).json["permanent"] is True
        refusal = await wire.ask("PUT", path, {"port": 1, "permanent": True, "ttl": 30})
        assert (refusal.status, refusal.json["field"]) == (400, "permanent")
        assert "permanent" not in (await wire.ask("PUT", path, {"port": 1})).json


async def test_a_service_in_consuls_catalog_outlives_the_peer_with_its_checks(
    town: Town, autojump_clock: MockClock
) -> None:
    one, two, three = await town.start_many(3)
    entry = {"Node": "rds", "Address": "10.7.0.5", "Service": {"Service": "db", "Port": 5432}}
    async with consul.open_client(one) as client:
        critical = {"CheckID": "a", "ServiceID": "db"}
        await client.done("catalog/register", {**entry, "Check": critical})
    await one.leave()
    await until(lambda: two.lookup("db", all=True)[0].verified, 5)
    other = two if two.lookup("db", all=True)[0].owner == "p3" else three
    async with consul.open_client(other) as client:
        passing = {"CheckID": "b", "ServiceID": "db", "Status": "passing"}
        await client.done("catalog/register", {**entry, "Check": passing})
        [found] = await client.read("health/service/db")
        assert found["Node"]["Node"] == "rds"
        assert [each["Status"] for each in found["Checks"]] == ["critical", "passing"]
        assert await client.read("agent/services") == {}
        await client.done("catalog/deregister", {"Node": "rds"})
    await until(lambda: not (status(two) or status(three)), 1)


async def test_a_service_in_consuls_catalog_for_a_peer_is_not_permanent(
    town: Town, autojump_clock: MockClock
) -> None:
    peer = await town.start(1)
    entry = {"Node": "p1", "Address": "10.0.0.1", "Service": {"Service": "db", "Port": 5432}}
    async with consul.open_client(peer) as client:
        await client.done("catalog/register", entry)
    assert not peer.lookup("db")[0].permanent


async def test_a_persistent_instance_of_nacos_outlives_the_peer_and_a_change(
    town: Town, autojump_clock: MockClock, servers: Servers
) -> None:
    one, two = await town.start_many(2)
    fields = {"serviceName": "db", "ip": "10.7.0.5", "port": 80, "ephemeral": "false"}
    async with nacos.open_client(one) as client:
        await client.done("POST", "v1/ns/instance", **fields)
        await client.done("PUT", "v1/ns/instance", **fields, weight=3)
    await hand_over(one, two)
    async with nacos.open_client(two) as client:
        found = (await client.hosts("db"))["10.7.0.5"]
        assert (found["healthy"], found["ephemeral"], found["weight"]) == (True, False, 3)
        servers.is_down = True
        await until(lambda: status(two) == "DOWN", 10)
        await client.done("DELETE", "v1/ns/instance", **fields)
    assert status(two) is None


async def test_a_persistent_instance_that_cannot_move_is_removed_while_its_peer_is_away(
    town: Town, autojump_clock: MockClock, tmp_path: Path
) -> None:
    two = await town.start(2, join=())
    settings = {"data_dir": tmp_path, "join": [f"10.0.0.2:{PORT}"]}
    one = await town.start(1, **settings)
    await one.joined()
    fields = {"serviceName": "db", "ip": "127.0.0.7", "port": 80, "ephemeral": "false"}
    async with nacos.open_client(one) as client:
        await client.done("POST", "v1/ns/instance", **fields)
    await until(lambda: status(two), 2)
    await one.leave()
    assert status(two) is None
    async with nacos.open_client(two) as client:
        await client.done("DELETE", "v1/ns/instance", **fields)
    one = await town.start(1, **settings)
    await one.joined()
    await until(lambda: not one.info().counters["instances_owned"], 2)
    assert status(two) is None
