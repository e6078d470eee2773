"""Whole peers whose seeds restart without disks, move to other meshes, or do not resolve."""

import socket

import pytest
import trio
from real.needed import outside_ci
from virtual.seeds import trial_seeds
from virtual.whole_peers import alive, open_town, schedule_by_seed, until

from gossamer import Unavailable

pytestmark = pytest.mark.long


def ips(*numbers):
    return [f"10.0.0.{number}" for number in numbers]


def codes(peer):
    return [reason.code for reason in peer.lookup("orders").reasons]


async def start(town, *numbers, join, prefix="p"):
    return [await town.start(number, join=join, name=f"{prefix}{number}") for number in numbers]


async def stop(peers, *, gracefully=False):
    for peer in peers:
        peer.request_leave() if gracefully else peer.abort()
    for peer in peers:
        await peer.left()
    await trio.sleep(0.01)


async def become_one(peers, within=10):
    await until(lambda: all(alive(peer) == len(peers) for peer in peers), within)
    await until(lambda: not any(codes(peer) for peer in peers), 30)
    assert not any(peer.info().other_meshes for peer in peers)


async def stay_apart(ours, theirs, seconds=70):
    await trio.sleep(seconds)
    for side in (ours, theirs):
        assert {alive(peer) for peer in side} == {len(side)}
        assert "run 'gossamer join 10.0.0." in side[0].info()["other_meshes"][0]


@pytest.mark.parametrize("seed", trial_seeds(20, quick=1))
@pytest.mark.parametrize(
    ("seeds", "restarted", "gracefully", "pause"),
    [
        pytest.param(2, 2, False, 0, marks=outside_ci),
        pytest.param(2, 2, True, 70, marks=outside_ci),
        (1, 2, True, 0),
        pytest.param(4, 5, False, 5, marks=outside_ci),
    ],
)
async def test_seeds_that_restart_together_rejoin(
    seeds, restarted, gracefully, pause, seed, monkeypatch, autojump_clock
):
    schedule_by_seed(monkeypatch, seed)
    join = ips(*range(1, seeds + 1))
    async with open_town(seed) as town:
        peers = await start(town, *range(1, restarted + 3), join=join)
        await become_one(peers)
        for peer in peers:
            peer.kv.put(f"before-{peer.name}", "1")
        await trio.sleep(2)
        await stop(peers[:restarted], gracefully=gracefully)
        await trio.sleep(pause)
        peers[:restarted] = await start(town, *range(1, restarted + 1), join=join)
        for peer in peers:
            peer.kv.put(f"after-{peer.name}", "1")
        await become_one(peers)
        await until(lambda: all(len(peer.kv.keys()) == 2 * len(peers) for peer in peers), 3)


async def test_restarted_seeds_decide_nothing_before_their_mesh_finds_them(autojump_clock):
    async with open_town() as town:
        peers = await start(town, 1, 2, 3, 4, join=ips(1, 2))
        await become_one(peers)
        await peers[3].kv.put("leader", "old", cas=0)
        await stop(peers[:2], gracefully=True)
        with town.network.cut(ips(1, 2), ips(3, 4)):
            first, _ = await start(town, 1, 2, join=ips(1, 2))
            with trio.move_on_after(1.8):
                await first.kv.put("leader", "new", cas=0)
        assert first.kv.get("leader") is None


async def test_new_peers_behind_the_seed_name_rejoin(autojump_clock):
    async with open_town() as town:
        town.network.name("seeds", *ips(1, 2))
        peers = await start(town, 1, 2, 3, 4, join=["seeds"])
        await become_one(peers)
        await stop(peers[:2])
        town.network.name("seeds", *ips(5, 6))
        await become_one(peers[2:] + await start(town, 5, 6, join=["seeds"]), 40)


@pytest.mark.parametrize("is_older", [pytest.param(False, marks=outside_ci), True])
async def test_a_name_that_moves_to_another_mesh_merges_nothing(is_older, autojump_clock):
    """That mesh was founded before we lost our seed, or we have not lost it."""
    async with open_town() as town:
        town.network.name("seeds", *ips(3))
        ours = await start(town, 1, 2, 3, join=["seeds"])
        theirs = await start(town, 5, 6, join=ips(5))
        await trio.sleep(10)
        if is_older:
            await stop([ours.pop()])
        town.network.name("seeds", *ips(5))
        await stay_apart(ours, theirs)


async def test_other_names_at_the_seeds_addresses_are_reported_until_joined(autojump_clock):
    async with open_town() as town:
        peers = await start(town, 1, 2, 3, 4, join=ips(1, 2))
        await become_one(peers)
        await stop(peers[:2], gracefully=True)
        theirs = await start(town, 1, 2, join=ips(1, 2), prefix="other")
        await stay_apart(peers[2:], theirs, 300)
        await peers[2].join(ips(1))
        await become_one(peers[2:] + theirs)


async def test_a_seed_that_founds_a_mesh_with_a_stranger_stays_apart(autojump_clock):
    async with open_town() as town:
        peers = await start(town, 1, 2, 3, join=ips(1))
        await become_one(peers)
        await stop(peers[:1], gracefully=True)
        await stay_apart(peers[1:], await start(town, 1, 5, join=ips(1, 5)), 20)


async def test_seeds_that_were_parted_stay_apart_after_a_restart(autojump_clock):
    async with open_town() as town:
        peers = await start(town, 1, 2, 3, 4, join=ips(1, 2))
        await become_one(peers)
        await trio.sleep(5)
        await peers[2].part(["p1", "p2"])
        await stay_apart(peers[2:], peers[:2], 20)
        await stop(peers[:2])
        await stay_apart(peers[2:], await start(town, 1, 2, join=ips(1, 2)))


@pytest.mark.parametrize("error", [socket.EAI_AGAIN, socket.EAI_FAIL])
async def test_without_a_resolver_not_even_two_peers_found_a_mesh(
    error, monkeypatch, autojump_clock
):
    async def fail(*_):
        raise socket.gaierror(error, "no response")

    async with open_town() as town:
        monkeypatch.setattr(town.network.host("10.0.0.1"), "resolve", fail)
        peers = await start(town, 1, join=["seeds"]) + await start(town, 2, join=ips(1))
        await trio.sleep(60)
        assert [codes(peer) for peer in peers] == [["not-joined"]] * 2


async def test_a_peer_is_alone_until_its_seed_leads_to_a_member(autojump_clock):
    async with open_town() as town:
        [first] = await start(town, 1, join=["seeds"])
        await first.joined()
        with pytest.raises(Unavailable, match="is alone"):
            await first.kv.put("leader", "me", cas=0)
        [second] = await start(town, 2, join=ips(1))
        await trio.sleep(5)
        assert (alive(first), codes(first)) == (2, ["alone"])
        town.network.name("seeds", *ips(2))
        await become_one([first, second])


@pytest.mark.parametrize("seed", trial_seeds(20, quick=3))
async def test_restarted_seeds_give_no_unmarked_empty_response(seed, monkeypatch, autojump_clock):
    schedule_by_seed(monkeypatch, seed)
    join = ips(1, 2, 3)
    async with open_town(seed) as town:
        peers = await start(town, 1, 2, 3, 4, 5, join=join)
        await become_one(peers)
        peers[4].register("orders", port=80)
        await stop(peers[:3])
        await trio.sleep(5)
        seeds = await start(town, 1, 2, 3, join=join)
        for _ in range(300):
            lookups = [peer.lookup("orders") for peer in seeds]
            assert all(lookup or lookup.degraded for lookup in lookups)
            await trio.sleep(0.01)
        await become_one([*seeds, *peers[3:]])


@pytest.mark.parametrize(
    ("dead", "retired", "gracefully"),
    [(6, 0, True), (0, 8, False), pytest.param(100, 8, True, marks=outside_ci)],
)
async def test_a_restarted_seed_is_found_within_its_hold(
    dead, retired, gracefully, monkeypatch, autojump_clock
):
    """Neither dead members nor seeds that are gone for good take its pings."""
    schedule_by_seed(monkeypatch, 1)
    join = ips(*range(200, 200 + retired), 1)
    async with open_town() as town:
        [seed] = await start(town, 1, join=())
        owner, _ = await start(town, 2, 3, join=join)
        owner.register("orders", port=80)
        for number in range(10, 10 + dead):
            [member] = await start(town, number, join=ips(1))
            await member.joined()
            await stop([member])
        await trio.sleep(15)
        for _ in range(10):
            await stop([seed], gracefully=gracefully)
            await trio.sleep(1)
            [seed] = await start(town, 1, join=())
            await until(lambda seed=seed: seed.lookup("orders"), 1.5)
            await trio.sleep(3)
