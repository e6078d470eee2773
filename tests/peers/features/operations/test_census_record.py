"""Where the record of a census goes: to older peers and their disks, but to no other region."""

import pytest
import trio
from releases.earlier_town import earlier_town
from releases.versions import RELEASED
from virtual.web_servers import marks, open_server_town
from virtual.whole_peers import alive, until, vanish
from virtual.whole_regions import open_regions

from gossamer.peers.state.records import CENSUS

pytestmark = [pytest.mark.long, pytest.mark.processes]


def has_census(peer):
    return any(CENSUS in part.records for part in peer._gossip.parts.values())


async def test_an_older_peer_replicates_a_census_until_the_loss_ends(autojump_clock):
    async with open_server_town() as town:
        peer, *lost = await town.start_many(3)
        older = await earlier_town(town, town.nursery, RELEASED).start(4)
        await trio.sleep(10)
        town.network.cut(["10.0.0.1", "10.0.0.4"], [each.address[0] for each in lost])
        await until(lambda: has_census(older), 60, interval=1)
        town.network.heal()
        await until(lambda: alive(peer) == 4 and not has_census(older), 60, interval=1)
        await until(lambda: not marks(peer) and not marks(older), 60, interval=1)


@pytest.mark.parametrize("release", [None, RELEASED])
async def test_a_census_on_a_disk_marks_nobody_after_a_restart(release, tmp_path, autojump_clock):
    async with open_server_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        lost = await town.start(2)
        peer.kv.put("mode", "on")
        await trio.sleep(10)
        vanish(town.network, lost)
        await until(lambda: has_census(peer), 60, interval=1)
        await trio.sleep(70)  # the disk may be a minute behind
        peer.abort()
        await peer.left()
        town.network.fabric.power_on("10.0.0.2")
        version = earlier_town(town, town.nursery, release) if release else town
        peer, back = await version.start(1, data_dir=tmp_path), await town.start(2)
        await until(lambda: alive(peer) == 2 and not marks(peer) | marks(back), 60, interval=1)
        assert back.kv.get("mode").text == "on"
        assert not has_census(peer)
        assert not has_census(back)


async def test_a_census_crosses_no_bridge(autojump_clock):
    async with open_regions(eu=2, us=2) as world:
        bridge, lost = world["us"]
        vanish(world.network, lost)
        await until(lambda: has_census(bridge), 60, interval=1)
        await trio.sleep(20)
        assert [(has_census(peer), marks(peer)) for peer in world["eu"]] == [(False, set())] * 2
