"""When `loss` begins and ends while peers are replaced under new names."""

import pytest
import trio
from real.needed import outside_ci
from virtual.whole_peers import open_town, until, vanish

from gossamer import Unavailable

pytestmark = pytest.mark.long


def is_loss(peer):
    return "loss" in [reason.code for reason in peer.lookup("orders").reasons]


@pytest.mark.parametrize("is_replaced", [True, pytest.param(False, marks=outside_ci)])
async def test_loss_ends_if_the_seed_name_leads_only_to_live_members(is_replaced, autojump_clock):
    async with open_town() as town:
        town.network.name("seeds", "10.0.0.1")
        peers = [await town.start(number, join=["seeds"], profile="wan") for number in range(1, 6)]
        await trio.sleep(30)
        town.network.name("seeds", "10.0.0.4", "10.0.0.5" if is_replaced else "10.0.0.1")
        for peer in peers[:3]:
            vanish(town.network, peer)
        await trio.sleep(800)
        # If all its seeds were alive, the timer of the main side would end the mark.
        green = [*peers[3:], await town.start(6, join=["10.0.0.4", "10.0.0.2"], profile="wan")]
        await trio.sleep(90)
        assert all(map(is_loss, green))
        await trio.sleep(300)
        assert {is_loss(peer) for peer in green} == {not is_replaced}
        with pytest.raises(Unavailable, match="reaches only 2 of 5"):
            await green[0].kv.put("leader", "me", cas=0)


@pytest.mark.parametrize(
    ("name", "has_instance", "pause", "expected"),
    [
        pytest.param("host-1a2b3c4", False, 30, False, marks=outside_ci),
        pytest.param("host-1a2b3c4", False, 0, True, marks=outside_ci),
        pytest.param("host-1a2b3c4", True, 30, True, marks=outside_ci),
        ("web-", False, 30, True),
    ],
)
async def test_only_idle_jobs_that_vanish_one_by_one_are_no_loss(
    name, has_instance, pause, expected, autojump_clock
):
    async with open_town() as town:
        peers = await town.start_many(3)
        jobs = [await town.start(number, name=f"{name}{number}") for number in (4, 5, 6)]
        for job in jobs if has_instance else ():
            job.register("orders", port=80)
        await trio.sleep(10)
        for job in jobs:
            vanish(town.network, job)
            await trio.sleep(pause)
        await until(lambda: peers[0].info().members["dead"] == 3, 60)
        await trio.sleep(45)
        assert {is_loss(peer) for peer in peers} == {expected}


_BRIEF = {"profile": "wan", "registry": {"preserve_for": 200}}


async def cut_mesh(town, size, side, seeds):
    """Start a mesh, cut its first `side` hosts off from the others, and return all peers."""
    peers = [await town.start(number, join=seeds, **_BRIEF) for number in range(1, size + 1)]
    await trio.sleep(30)
    hosts = [peer.address[0] for peer in peers]
    town.network.cut(hosts[:side], hosts[side:])
    return peers


@pytest.mark.parametrize(
    ("size", "side", "seeds", "ends"),
    [
        pytest.param(4, 2, ["10.0.0.1"], True, id="quorum and all seeds"),
        pytest.param(5, 2, ["10.0.0.1"], False, id="no quorum"),
        pytest.param(4, 2, ["10.0.0.1", "10.0.0.4"], False, id="a lost seed"),
        pytest.param(
            4,
            2,
            ["10.0.0.1", "unknown"],
            False,
            id="an unresolved seed",
            marks=pytest.mark.outside_ci,
        ),
        pytest.param(2, 1, ["10.0.0.1"], False, id="its own seed"),
    ],
)
async def test_loss_ends_with_self_preservation_only_on_the_main_side(
    size, side, seeds, ends, autojump_clock
):
    async with open_town() as town:
        peers = await cut_mesh(town, size, side, seeds)
        await trio.sleep(200)
        assert all(map(is_loss, peers[:side]))
        await trio.sleep(200)
        assert {is_loss(peer) for peer in peers[:side]} == {not ends}
        if size == 2 * side:
            assert all(map(is_loss, peers[side:]))


async def test_a_seed_on_the_own_host_does_not_end_loss(autojump_clock):
    async with open_town() as town:
        for number in (1, 2):
            await town.start(number, **_BRIEF)
        agent = await town.start(3, **_BRIEF)
        worker = await town.start(
            4, ip="10.0.0.3", bind="10.0.0.3:7941", join=["10.0.0.3"], **_BRIEF
        )
        await trio.sleep(30)
        town.network.cut(["10.0.0.1", "10.0.0.2"], ["10.0.0.3"])
        await trio.sleep(400)
        assert is_loss(agent)
        assert is_loss(worker)


@pytest.mark.outside_ci
async def test_steady_churn_does_not_prolong_loss(autojump_clock):
    async with open_town() as town:
        peers = await cut_mesh(town, 6, 3, ["10.0.0.1"])
        for number in (7, 8, 9):
            await trio.sleep(120)
            peers.append(await town.start(number, **_BRIEF))
            await trio.sleep(10)
            vanish(town.network, peers[2] if number == 7 else peers[-2])
        assert not is_loss(peers[0])


async def test_a_half_that_shrinks_after_its_loss_gains_no_quorum_by_waiting(autojump_clock):
    async with open_town() as town:
        settings = {**_BRIEF, "protocol": {"dead_for": 500}}
        peers = [await town.start(number, **settings) for number in range(1, 7)]
        await trio.sleep(30)
        for peer in peers[3:]:
            vanish(town.network, peer)
        await trio.sleep(400)
        assert not is_loss(peers[0])
        peers[2].request_leave()
        await trio.sleep(300)
        with pytest.raises(Unavailable, match="reaches only 2 of 5"):
            await peers[0].kv.put("leader", "me", cas=0)
