"""After a full outage, some peers stay down, and the others report `keys-on-disk` for minutes."""

import pytest
import trio
from vendors import consul, nacos
from virtual.whole_peers import alive, open_town, until

from gossamer import Unavailable
from gossamer.gossip import FOUND_WITHIN
from gossamer.peers.model import awaits_keys

pytestmark = pytest.mark.long

SEARCH = {"search": "blur", "dataId": "", "group": "", "pageNo": 1, "pageSize": 10}


@pytest.fixture
async def town():
    async with open_town() as town:
        yield town


async def return_two_of_four(town, directory):
    async def start(number):
        return await town.start(number, data_dir=directory / str(number))

    peers = [await start(number) for number in (1, 2, 3, 4)]
    await until(lambda: all(alive(peer) == 4 for peer in peers), 10)
    for number, peer in enumerate(peers):
        peer.kv.put_all({f"app/{number}": "1", f"nacos/public/shop/{number}": "1"})
    await trio.sleep(5)
    for peer in peers:
        peer.abort()
    for peer in peers:
        await peer.left()
    await trio.sleep(20)
    return [await start(number) for number in (1, 2)]


async def test_peers_with_disks_list_their_keys_and_create_new_ones(autojump_clock, town, tmp_path):
    peers = await return_two_of_four(town, tmp_path)
    await trio.sleep(60)
    for peer in peers:
        assert awaits_keys(peer.kv.reasons)
        async with consul.open_client(peer) as client:
            assert len(await client.read("kv/app/?recurse")) == 4
            assert len(await client.read("kv/app/?keys")) == 4
            assert (await client.get("kv/absent/?recurse")).status == 500
        async with nacos.open_client(peer) as client:
            assert (await client.read("v1/cs/configs", **SEARCH))["totalCount"] == 4
            assert (await client.ask("GET", "v1/cs/configs", tenant="none", **SEARCH)).status == 503
        peer.kv.put(f"new/{peer.name}", "1", stamp="")


@pytest.mark.parametrize("has_directory", [False, True])
async def test_a_peer_without_data_gives_no_partial_list(
    autojump_clock, town, tmp_path, has_directory
):
    await return_two_of_four(town, tmp_path)
    peer = await town.start(5, **({"data_dir": tmp_path / "5"} if has_directory else {}))
    await trio.sleep(60)
    assert peer.kv.keys("app/") == ["app/0", "app/1"]
    async with consul.open_client(peer) as client:
        assert (await client.get("kv/app/?recurse")).status == 500
    async with nacos.open_client(peer) as client:
        assert (await client.ask("GET", "v1/cs/configs", **SEARCH)).status == 503
    with pytest.raises(Unavailable, match="not received all keys"):
        peer.kv.put("app/3", "2", stamp="")


@pytest.mark.parametrize(("earlier_by", "is_refused"), [(45, False), (75, True)])
async def test_a_peer_whose_disk_stopped_much_earlier_gives_no_partial_list(
    autojump_clock, town, tmp_path, earlier_by, is_refused
):
    async def start(number):
        return await town.start(number, data_dir=tmp_path / str(number))

    early, late, writer = [await start(number) for number in (1, 2, 3)]
    await until(lambda: alive(early) == alive(late) == 3, 10)
    early.kv.put_all({"app/0": "1", "nacos/public/shop/0": "1"})
    await trio.sleep(5)
    early.abort()
    writer.kv.put_all({f"app/{number}": "1" for number in range(1, 13)})
    await trio.sleep(earlier_by)
    for peer in (late, writer):
        peer.abort()
    await trio.sleep(20)
    early, late = await start(1), await start(2)
    await trio.sleep(30)
    assert (early.kv.keys("app/"), awaits_keys(early.kv.reasons)) == (["app/0"], True)
    async with consul.open_client(late) as client:
        assert len(await client.read("kv/app/?keys")) == 13
    async with nacos.open_client(early) as client:
        reply = await client.ask("GET", "v1/cs/configs", **SEARCH)
        assert reply.status == (503 if is_refused else 200)
    async with consul.open_client(early) as client:
        assert (await client.get("kv/app/?keys")).status == (500 if is_refused else 200)
        if is_refused:
            with pytest.raises(Unavailable, match="not received all keys"):
                early.kv.put("app/3", "2", stamp="")
        await start(3)
        await until(lambda: not awaits_keys(early.kv.reasons), 10)
        assert len(await client.read("kv/app/?keys")) == 13


@pytest.mark.parametrize("crashes", [False, True])
async def test_a_restart_of_the_whole_mesh_blocks_no_list(autojump_clock, town, tmp_path, crashes):
    """The peers stop within a minute, and start minutes apart."""

    async def start(number):
        return await town.start(number, data_dir=tmp_path / str(number))

    async def read_lists(peer):
        await trio.sleep(FOUND_WITHIN + 1)  # until then, a starting peer serves no list at all
        async with consul.open_client(peer) as client:
            while True:
                assert len(await client.read("kv/app/?keys")) == 3
                await trio.sleep(1)

    peers = [await start(number) for number in (1, 2, 3)]
    await until(lambda: all(alive(peer) == 3 for peer in peers), 10)
    for peer in peers:
        peer.kv.put(f"app/{peer.name}", "1")
    for peer in peers:
        await trio.sleep(20)
        peer.abort() if crashes else peer.request_leave()
        await peer.left()
    async with trio.open_nursery() as nursery:
        for number in (1, 2, 3):
            nursery.start_soon(read_lists, await start(number))
            await trio.sleep(90)
        nursery.cancel_scope.cancel()
