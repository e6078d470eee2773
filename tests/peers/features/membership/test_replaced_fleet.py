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
        green = [*peers[3:], await town.start(6, join=["10.0.0.4"], profile="wan")]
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
