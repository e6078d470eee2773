"""Seeds that are embedded programs have a new name in each run, and still keep their mesh."""

from itertools import count

import pytest
import trio
from virtual.whole_peers import PORT, alive, ids, open_town, schedule_by_seed, until

pytestmark = pytest.mark.long

SEED = f"10.0.0.1:{PORT}"
_runs = count()


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch):
    schedule_by_seed(monkeypatch, 1)


def generated(host):
    return f"{host}-{next(_runs):08x}"


async def stop(*peers):
    for peer in peers:
        await peer.leave()
    await trio.sleep(0.01)


async def boot(town, data_dir):
    """Start two programs that found a mesh on one host, and then a peer with a disk."""
    join = [SEED, f"10.0.0.1:{PORT + 1}", f"10.0.0.1:{PORT + 2}"]
    # The second has another port in each run.
    binds = [SEED, join[1 + data_dir.exists()]]
    programs = [await town.start(1, name=generated("box"), bind=at, join=join) for at in binds]
    await until(lambda: alive(programs[0]) == 2, 10)
    await trio.sleep(3)
    keeper = await town.start(1, bind=f"10.0.0.1:{PORT + 10}", join=[SEED], data_dir=data_dir)
    await until(lambda: alive(keeper) == 3, 30)
    return [*programs, keeper]


@pytest.mark.parametrize("order", [1, -1], ids=["the disk stops last", "the disk stops first"])
async def test_a_reboot_keeps_the_data_of_the_disk(autojump_clock, tmp_path, order):
    async with open_town() as town:
        peers = await boot(town, tmp_path / "state")
        peers[2].kv.put("limit", "500")
        await trio.sleep(5)
        await stop(*peers[::order])
        await trio.sleep(60)
        peers = await boot(town, tmp_path / "state")
        await until(lambda: all(peer.kv.get("limit") for peer in peers), 10)
    assert not list(tmp_path.glob("state/earlier-mesh-*"))


@pytest.mark.parametrize("pause", [0, 20])
async def test_a_mesh_finds_its_seed_that_a_newcomer_reached_first(autojump_clock, pause):
    async with open_town() as town:
        seed = await town.start(1, name=generated("box"))
        members = [await town.start(number) for number in (2, 3)]
        await until(lambda: alive(seed) == 3, 10)
        await trio.sleep(5)
        await stop(seed)
        await trio.sleep(pause)
        with town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"]):
            others = [await town.start(1, name=generated("box")), await town.start(4)]
            await trio.sleep(5)
        await until(lambda: all(alive(peer) == 4 for peer in members + others), 60)


@pytest.mark.parametrize("pause", [0, 3, 70])
async def test_programs_of_other_hosts_at_the_seeds_address_stay_apart(autojump_clock, pause):
    async with open_town() as town:
        seed = await town.start(1, name=generated("box"))
        ours = [await town.start(number) for number in (2, 3)]
        await until(lambda: alive(seed) == 3, 10)
        await stop(seed)
        await trio.sleep(pause)
        join = [SEED, "10.0.0.5", "10.0.0.6"]
        theirs = [await town.start(n, name=generated(f"other{n}"), join=join) for n in (1, 5, 6)]
        await trio.sleep(120)
        assert [alive(peer) for peer in ours + theirs] == [2, 2, 3, 3, 3]


async def test_a_namesake_on_another_host_founds_no_successor_with_the_seed(autojump_clock):
    """Machines from one image often have one host name."""
    async with open_town() as town:
        seed = await town.start(1, name=generated("ubuntu"))
        ours = [await town.start(number, name=generated("ubuntu")) for number in (2, 3)]
        await until(lambda: alive(seed) == 3, 10)
        await stop(seed)
        join = [SEED, "10.0.0.5"]
        theirs = [await town.start(n, name=generated("ubuntu"), join=join) for n in (1, 5)]
        await trio.sleep(120)
        assert [alive(peer) for peer in ours + theirs] == [2, 2, 2, 2]


@pytest.mark.parametrize(
    ("join", "host", "is_kept"),
    [(SEED, "staging", True), (SEED, "production", False), ("seeds", "next-pod", True)],
)
async def test_a_disk_brings_its_data_only_to_its_own_seed(
    autojump_clock, tmp_path, join, host, is_kept
):
    async with open_town() as town:
        town.network.name("seeds", "10.0.0.1")
        seed = await town.start(1, name=generated("staging"))
        keeper = await town.start(2, join=[join], data_dir=tmp_path)
        await until(lambda: alive(keeper) == 2, 10)
        keeper.register("db", id="staged", address="10.0.9.1", port=5432, permanent=True)
        await trio.sleep(5)
        await stop(keeper, seed)
        await trio.sleep(60)
        seed = await town.start(1, name=generated(host))
        await town.start(3)
        await trio.sleep(5)
        await town.start(2, join=[join], data_dir=tmp_path)
        await until(lambda: alive(seed) == 3, 30)
        await trio.sleep(70)
        assert ids(seed, "db") == (["staged"] if is_kept else [])
