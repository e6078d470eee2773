"""The programs of one machine form one mesh with `PeerConfig.local`, in any order."""

import random

import pytest
import trio
from real.needed import sampled
from samples.keys import key, ring
from virtual.whole_peers import alive, open_town, schedule_by_seed, until

from gossamer import ConfigError, PeerConfig
from gossamer.peers.runtime.encryption import write_key_file


async def start(town, number, **overrides):
    config = PeerConfig.local(**overrides)
    settings = {
        name: getattr(config, name) for name in ("bind", "join", "bootstrap_wait", *overrides)
    }
    return await town.start(number, ip="127.0.0.1", **settings)


@pytest.mark.long
async def test_the_first_program_founds_the_mesh_without_a_warning(autojump_clock, caplog):
    async with open_town() as town:
        peer = await start(town, 1)
        await until(lambda: peer.condition().joined, 1)
        await trio.sleep(30)
        assert not peer.condition().reasons
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


async def test_other_closed_seeds_on_loopback_found_no_mesh(autojump_clock):
    async with open_town() as town:
        peer = await start(town, 1, join=["127.0.0.1:7940", "127.0.0.1:7941"])
        await trio.sleep(30)
        assert not peer.condition().joined


@pytest.mark.long
@pytest.mark.parametrize("seed", sampled(range(30), in_ci=range(2)))
async def test_programs_that_restart_together_find_those_that_still_run(autojump_clock, seed):
    """With only two seeds, the restarted programs found a second mesh, which stays apart."""
    rng, running, started = random.Random(seed), [], 0

    def all_are_listed():
        return all(len(peer.lookup("orders")) == len(running) for peer in running)

    async with open_town(seed) as town:
        for _ in range(4):
            for peer in running[: rng.randrange(len(running) + 1)]:
                rng.choice([peer.abort, peer.request_leave])()
                await peer.left()
                running.remove(peer)
            await trio.sleep(rng.choice([0, 5]))
            for _ in range(rng.randint(1, 3)):
                started += 1
                running.append(await start(town, started))
                running[-1].register("orders", port=started)
            await until(all_are_listed, 30)


def test_it_keeps_the_default_profile_and_takes_other_settings():
    config = PeerConfig.local(zone="a", name=None)
    assert (config.zone, config.profile) == ("a", PeerConfig().profile)
    with pytest.raises(ConfigError, match="zone"):
        PeerConfig.local(zones="a")


@pytest.mark.long
@pytest.mark.parametrize("other", [{"cluster": "shop"}, {"advertise": "10.0.0.7", "join": ()}])
async def test_another_project_on_the_machine_causes_no_warning(autojump_clock, caplog, other):
    async with open_town() as town:
        first = await start(town, 1, **other)
        first.register("orders", port=1)
        second = await start(town, 2)
        await until(lambda: second.condition().joined, 2)
        await trio.sleep(40)
        assert not second.lookup("orders")
        assert not first.condition().reasons
        assert not second.condition().reasons
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


@pytest.mark.long
async def test_beside_an_encrypted_mesh_it_names_both_remedies(autojump_clock, caplog, tmp_path):
    """Nothing tells another project from a program that lacks its own project's key."""
    write_key_file(tmp_path / "keys", ring(key(1)))
    async with open_town() as town:
        await start(town, 1, key_file=tmp_path / "keys")
        apart = await start(town, 2, cluster="shop")
        await trio.sleep(5)
        assert not apart.condition().reasons
        assert "WARNING" not in caplog.text
        keyless = await start(town, 3)
        await trio.sleep(5)
        [reason] = keyless.condition().reasons
    assert reason.code == "not-joined"
    for text in (reason.text, caplog.text):
        assert "the mesh's key" in text
        assert "local(cluster=" in text


@pytest.mark.long
async def test_meshes_of_slow_programs_merge_without_a_warning(autojump_clock, caplog, monkeypatch):
    # On a busy machine, the start takes longer than the time in which merges are not reported.
    monkeypatch.setattr("gossamer.gossip.join._mesh_merge._BEGINNING", 0)
    caplog.set_level("INFO", "gossamer")
    for seed in range(12):
        schedule_by_seed(monkeypatch, seed)
        async with open_town(seed) as town:
            async with trio.open_nursery() as nursery:
                for number in range(1, 6):
                    nursery.start_soon(start, town, number)
            await until(lambda: all(alive(peer) == 5 for peer in town.peers), 30)
            await trio.sleep(1)
        if "have merged" in caplog.text:
            break
    assert "have merged" in caplog.text
    assert "WARNING" not in caplog.text


async def test_info_shows_a_host_that_a_seed_on_loopback_refuses(autojump_clock):
    async with open_town() as town:
        seed = await town.start(1, advertise="127.0.0.1:7940")
        await town.start(2)
        await until(lambda: seed.info().refused, 30)
        (refusal,) = seed.info().refused
        assert "last from 10.0.0.2" in refusal
        assert "which is loopback: give this peer an address" in refusal


async def test_a_local_program_is_no_problem_for_a_mesh_of_several_hosts(autojump_clock, caplog):
    caplog.set_level("DEBUG", "gossamer")
    async with open_town() as town:
        seed = await town.start(1, ip="127.0.0.1", advertise="10.0.0.1:7940")
        program = await start(town, 2)
        await until(lambda: "which is loopback: give that peer" in caplog.text, 60)
        assert seed.info().refused == program.info().refused == ()
