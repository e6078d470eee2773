"""Servers that started without their seeds enter the mesh as single processes would."""

from random import Random

import pytest
import trio
from virtual.seeds import trial_seeds
from virtual.web_servers import Server, marks, open_server_town
from virtual.whole_peers import alive, schedule_by_seed, until

pytestmark = pytest.mark.long

SEEDS = "10.0.0.1:7940", "10.0.0.2:7940"


# In the two higher seeds, workers of different servers meet before either has a mesh id.
@pytest.mark.parametrize("seed", sorted({*trial_seeds(40), 4, 7}))
@pytest.mark.parametrize("returning", [(1,), (1, 2)], ids=["one seed", "both seeds"])
@pytest.mark.parametrize("key_at", ["disk", "survivor"])
@pytest.mark.parametrize("started_by", ["helper", "program"])
async def test_all_end_in_one_mesh(
    started_by, key_at, returning, seed, tmp_path, monkeypatch, caplog, autojump_clock
):
    async def start_seeds(numbers):
        disks = {number: tmp_path / str(number) for number in numbers if key_at == "disk"}
        return [await town.start(n, join=SEEDS, data_dir=disks.get(n)) for n in numbers]

    schedule_by_seed(monkeypatch, seed)
    rng = Random(seed)
    async with open_server_town(seed) as town:
        seeds = await start_seeds((1, 2))
        peers = [await town.start(3, join=SEEDS)] if key_at == "survivor" else []
        await trio.sleep(5)
        seeds[0].kv.put("mode", "off")
        await trio.sleep(5)
        for peer in seeds:
            await peer.leave()
        # The servers reach the seeds before the survivor does.
        town.network.cut(["10.0.0.3"], ["10.0.0.1", "10.0.0.2"])
        for host in 8, 9:
            server = Server(town, host, SEEDS, rng, has_given_peers=started_by == "program")
            peers += (await server.start(2)).peers
        await trio.sleep(rng.uniform(1, 30))
        peers += await start_seeds(returning)
        await until(lambda: len(peers[-1].lookup("shop")) == 2, 30)
        town.network.heal()

        await until(lambda: all(alive(peer) == len(peers) for peer in peers), 60)
        await until(lambda: not any(map(marks, peers)), 60)
        await until(lambda: all(peer.kv.get("mode") for peer in peers), 5)
        assert "another mesh, and the two stay apart" not in caplog.text
        if key_at == "disk":
            assert "have merged" not in caplog.text
