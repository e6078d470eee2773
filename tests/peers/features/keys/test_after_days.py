"""While a peer holds back the keys of an old disk, it neither denies them nor ignores its rules."""

import random

import pytest
import trio
from vendors.consul import open_client
from virtual.web_servers import Server, open_server_town
from virtual.whole_peers import alive, ids, until

from gossamer import Unavailable
from gossamer.peers.model import Drain, Selector
from gossamer.peers.state.assembly import PeerState

pytestmark = pytest.mark.long

HOUR = 3600
WEEKEND = 63 * HOUR
DRAIN = Selector("host", "10.7.0.2").key
RULES = "gossamer/traffic/db"


@pytest.fixture
async def town():
    async with open_server_town() as town:
        yield town


async def crash(*peers):
    await trio.sleep(5)
    for peer in peers:
        peer.abort()
    for peer in peers:
        await peer.left()


def fill(peer, **drain):
    peer.kv.put_all({"app/limit": "500", RULES: "retries = 7"})
    for number in (1, 2):
        peer.register("db", id=f"db{number}", address=f"10.7.0.{number}", port=1, permanent=True)
    peer.kv.put(DRAIN, Drain.encode("a new disk"), **drain)


async def return_without_a_member(town, data_dir, **drain):
    """Return a peer that waits for the member p2."""
    peer, member = await town.start(1, data_dir=data_dir), await town.start(2)
    fill(peer, **drain)
    await crash(peer, member)
    await trio.sleep(WEEKEND)
    peer = await town.start(1, data_dir=data_dir)
    await peer.joined()
    return peer


async def test_consul_gets_errors_until_the_keys_are_back(autojump_clock, town, tmp_path):
    peer = await return_without_a_member(town, tmp_path)
    peer.kv.put("app/new", "1")
    async with open_client(peer) as consul:
        reads = [await consul.get(f"kv/app/{rest}") for rest in ("limit", "?recurse", "?keys")]
        assert [reply.status for reply in reads] == [500, 500, 500]
        assert (await consul.put("kv/app/limit?cas=0", b"10")).status == 503
        with pytest.raises(Unavailable, match="not received all keys"):
            peer.kv.put("app/limit", "10", stamp="")
        await until(lambda: not peer.kv.reasons, 60)
        assert (await consul.another().put("kv/app/limit?cas=0", b"10")).body == b"false"
        assert (await consul.another().get("kv/app/limit?raw")).body == b"500"


async def test_the_wait_is_reported_before_the_first_turn(
    autojump_clock, town, tmp_path, monkeypatch
):
    """After a slow start, requests are no longer held, and can come before that turn."""
    start, codes = PeerState.start, []

    def start_and_read(state, now, observers):
        followers = start(state, now, observers)
        codes.extend(reason.code for reason in state.registry.reasons)
        return followers

    peer = await town.start(1, data_dir=tmp_path)
    fill(peer)
    await crash(peer)
    await trio.sleep(WEEKEND)
    monkeypatch.setattr(PeerState, "start", start_and_read)
    await town.start(1, data_dir=tmp_path)
    assert codes == ["keys-on-disk"]


async def test_drains_and_rules_apply_at_that_peer_alone(autojump_clock, town, tmp_path):
    peer = await return_without_a_member(town, tmp_path)
    newcomer = await town.start(3)
    await newcomer.joined()
    await trio.sleep(10)
    assert (ids(peer, "db"), peer.traffic("db").retries) == (["db1"], 7)
    assert peer.kv.keys("gossamer/traffic/") == [RULES]
    assert (newcomer.kv.get(DRAIN), newcomer.kv.get(RULES)) == (None, None)
    for _ in range(500):
        assert ids(peer, "db") == ["db1"]
        await trio.sleep(0.1)
    assert (ids(newcomer, "db"), newcomer.traffic("db").retries) == (["db1"], 7)


@pytest.mark.parametrize("end", ["expires", "is ended"])
async def test_a_drain_can_end_during_the_wait(autojump_clock, town, tmp_path, end):
    peer = await return_without_a_member(
        town, tmp_path, ttl=WEEKEND + 30 + HOUR * (end != "expires")
    )
    assert ids(peer, "db") == ["db1"]
    if end == "is ended":
        assert peer.kv.delete(DRAIN)
    await until(lambda: ids(peer, "db") == ["db1", "db2"], 20)
    await until(lambda: not peer.kv.reasons, 60)
    assert ids(peer, "db") == ["db1", "db2"]


async def test_a_mesh_that_ran_on_ends_the_drains_of_the_disk(autojump_clock, town, tmp_path):
    peer, member = await town.start(1, data_dir=tmp_path), await town.start(2)
    fill(peer)
    await crash(peer)
    member.kv.put_all(dict.fromkeys([DRAIN, RULES]))
    for _ in range(6):
        await trio.sleep(15)
        autojump_clock.jump(12 * HOUR)
    await trio.sleep(15)
    assert not member.kv.history(DRAIN)
    with town.network.cut(["10.0.0.1"], ["10.0.0.2"]):
        peer = await town.start(1, data_dir=tmp_path)
        await trio.sleep(20)
        assert ids(peer, "db") == ["db1"]
    await until(lambda: ids(peer, "db") == ["db1", "db2"], 5)
    for _ in range(140):
        assert (peer.traffic("db"), member.kv.get(DRAIN), member.kv.get(RULES)) == (None,) * 3
        await trio.sleep(0.5)


@pytest.mark.parametrize(("has_server", "seconds"), [(False, 2), (True, 10)])
async def test_a_lone_peer_waits_only_to_be_found(
    autojump_clock, town, tmp_path, has_server, seconds
):
    """Neither workers nor their keeper return under their names."""
    peer = await town.start(1, data_dir=tmp_path)
    fill(peer)
    server = Server(town, 5, ["10.0.0.1"], random.Random(1))
    await crash(peer, *((await server.start(2)).peers if has_server else ()))
    await trio.sleep(WEEKEND)
    peer = await town.start(1, data_dir=tmp_path)
    assert await until(lambda: peer.kv.get("app/limit"), 60) == pytest.approx(seconds, abs=0.5)


@pytest.mark.parametrize("has_left", [False, True])
async def test_the_wait_ends_with_the_last_named_member(autojump_clock, town, tmp_path, has_left):
    async def start(number):
        return await town.start(number, data_dir=tmp_path / str(number))

    *peers, last = [await start(number) for number in (1, 2, 3)]
    await until(lambda: alive(last) == 3, 10)
    fill(peers[1])
    await trio.sleep(5)
    if has_left:
        await last.leave()
    await crash(*peers, last)
    await trio.sleep(WEEKEND)
    peers = [await start(number) for number in (1, 2)]
    await trio.sleep(30)
    assert not any(peer.kv.get("app/limit") for peer in peers)
    peers.append(await start(3))
    await until(lambda: all(peer.kv.get("app/limit") and not peer.kv.reasons for peer in peers), 3)
