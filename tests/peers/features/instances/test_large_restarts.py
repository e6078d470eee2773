"""A peer restarts beside permanent instances, with more records than it reads in one turn."""

import pytest
import trio
from campaigns.containment import strictly
from virtual.planted import PlantedError
from virtual.whole_peers import open_town, until
from virtual.whole_regions import open_regions

from gossamer.peers.model import DRAIN_KEYS, Drain
from gossamer.peers.state.registry.view._part_reader import PartReader
from gossamer.peers.state.registry.view._record_reader import SLICE, RecordReader

pytestmark = pytest.mark.long


def register(peers, count, service, **fields):
    for number in range(count):
        peer = peers[number % len(peers)]
        name = f"{service}-{number % 20}"
        peer.register(name, id=f"i{number}", address="10.3.0.1", port=80, **fields)


def count(peer):
    return sum(service.instances for service in peer.services())


async def stop(peer, *, gracefully):
    await trio.sleep(10)  # for the disk
    peer.request_leave() if gracefully else peer.abort()
    await peer.left()
    await trio.sleep(0.01)


async def follows_the_mesh(peer, other):
    other.register("later", port=80)
    await until(lambda: peer.condition().joined and count(peer) == count(other), 10)
    await until(lambda: not peer.condition().reasons, 10)


@pytest.mark.parametrize(
    ("peers", "permanent", "others", "gracefully"),
    [(2, SLICE + 1, 0, True), (6, 1, 200, False), (3, 100, 300, True)],
)
async def test_a_peer_starts_beside_a_drain(
    autojump_clock, tmp_path, peers, permanent, others, gracefully
):
    with strictly():
        async with open_town() as town:
            owners = await town.start_many(peers - 1)
            peer = await town.start(peers, data_dir=tmp_path)
            register(owners[:1], permanent, "external", permanent=True)
            register(owners, others, "other")
            owners[0].kv.put(f"{DRAIN_KEYS}host/192.0.2.1", Drain.encode("reboot"))
            await stop(peer, gracefully=gracefully)
            await follows_the_mesh(await town.start(peers, data_dir=tmp_path), owners[0])


async def test_a_peer_starts_in_a_region(autojump_clock, tmp_path):
    with strictly():
        async with open_regions(eu=1, us=1) as world:
            peer = await world.start("eu", data_dir=tmp_path)
            register(world["eu"][:1], 100, "external", permanent=True)
            await stop(peer, gracefully=True)
            await follows_the_mesh(await world.restart(peer), world["eu"][0])


@pytest.mark.parametrize(("kind", "method"), [(PartReader, "_read_keys"), (RecordReader, "read")])
async def test_an_owner_that_cannot_be_read_holds_up_no_other(
    autojump_clock, monkeypatch, kind, method
):
    original = getattr(kind, method)

    def fail(reader, owner, *arguments):
        if getattr(owner, "name", owner) == "p1":
            raise PlantedError
        original(reader, owner, *arguments)

    async with open_town() as town:
        broken, healthy = await town.start_many(2)
        register([broken], 10 * SLICE, "broken")
        register([healthy], 2 * SLICE, "healthy")
        await trio.sleep(2)
        monkeypatch.setattr(kind, method, fail)
        peer = await town.start(3)
        await until(lambda: peer.condition().joined, 2)
        assert count(peer) == 2 * SLICE
        assert not peer.lookup("healthy-0").reasons
        assert peer.lookup("broken-0").reasons
        assert {item.owner for item in peer.info().set_aside} == {"p1"}
