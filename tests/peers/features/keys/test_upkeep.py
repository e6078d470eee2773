"""Stored data survives the replacement of hosts, outages and rotations, at every instant."""

import pytest
import trio
from campaigns.handovers.plans import ROLES, Plan
from campaigns.handovers.runs import breaches
from virtual.http_wire import serve_lab
from virtual.whole_peers import ids, open_town, status, until, vanish

from gossamer.peers.runtime.peer import http_front

pytestmark = pytest.mark.long


def plan(kind, steps, **fields):
    defaults = {"size": 10, "roles": ROLES, "disk": True, "down": 1, "pause": 0}
    return Plan(kind, tuple((step, 0) for step in steps.split()), **defaults | fields)


PLANS = {
    "forget, then snapshots": plan("key", "terminate back_up " * 3),
    "forget, then restarts": plan("key", "terminate terminate rolling"),
    "forget without disks": plan("key", "terminate terminate terminate", disk=False),
    "forget with permanent instances and drains": plan("permanent", "terminate " * 3, size=2),
    "disk awaits former workers": plan("key", "outage", workers=True, down=120),
    "rotation and lost disk": plan("key", "rotate lose_disk cold_start", encrypted=True, pause=3),
    "cold start with many deletions": pytest.param(
        plan("key", "rolling churn cold_start", down=3, pause=20, small_parts=True),
        marks=pytest.mark.outside_ci,
    ),
}


@pytest.mark.parametrize("plan", PLANS.values(), ids=PLANS)
def test_stored_data_has_no_gap(plan):
    assert not breaches(plan)


async def crash(peer, witness):
    peer.abort()
    await until(lambda: status(witness, peer.name) == "dead", 60)


async def forget(peer, path):
    async with serve_lab(http_front(peer).server(peer)) as lab:
        reply = await lab.connect().ask("DELETE", f"/v1/members{path}")
    assert reply.status == 200
    return reply.json


@pytest.mark.parametrize("by", ["route", "call"])
async def test_the_last_survivor_can_restart_right_after_forget(autojump_clock, tmp_path, by):
    values = {f"k{number}": bytes(20_000 if number < 2 else 1) for number in range(400)}
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        idle, writer = await town.start(2), await town.start(3)
        await trio.sleep(3)
        for key, value in values.items():
            writer.kv.put(key, value)
        await writer.secure(replicas=2)
        await crash(idle, peer)
        await crash(writer, peer)
        if by == "route":
            assert await forget(peer, "?dead=true") == {"forgotten": 2}
            assert status(peer, "p3") == "left"
            peer.abort()
        else:
            peer.forget("p3")
            peer.request_leave()
        await peer.left()
        peer = await town.start(1, data_dir=tmp_path)
        assert {item.key: item.value for item in peer.kv.items("")} == values


async def test_forget_warns_if_no_live_member_has_room(autojump_clock):
    async with open_town() as town:
        small = {"part_records": 100}
        peer, *others = peers = [await town.start(n, protocol=small) for n in (1, 2, 3)]
        await trio.sleep(3)
        for number in range(150):
            peers[number % 3].kv.put(f"k{number}", "1")
        await trio.sleep(3)
        for other in others:
            await crash(other, peer)
        with trio.fail_after(9):
            result = await forget(peer, "?dead=true")
        assert (result["forgotten"], len(peer.kv.keys())) == (2, 150)
        assert "do not restart" in result["warning"]


@pytest.mark.parametrize("decision", ["drain", "removal"])
async def test_forget_keeps_decisions_that_an_absent_owner_has_yet_to_adopt(
    autojump_clock, decision
):
    async with open_town() as town:
        peer, writer, owner, _ = await town.start_many(4)
        owner.register("orders", id="a", port=1, ttl=600)
        await trio.sleep(2)
        vanish(town.network, owner)
        if decision == "drain":
            writer.set_status("orders", "a", "OUT_OF_SERVICE")
        else:
            writer.deregister("orders", "a")
        await trio.sleep(2)
        await crash(writer, peer)
        assert await forget(peer, "/p2") == {"forgotten": 1}
        newcomer = await town.start(5)
        await newcomer.joined()
        assert ids(peer, "orders") == ids(newcomer, "orders") == []


@pytest.mark.parametrize("name", ["web-{:08x}", "web-keeper-orders-{:06x}", "web-{}"])
async def test_after_an_outage_a_disk_awaits_only_writers_with_given_names(
    autojump_clock, tmp_path, name
):
    async def start_all(run):
        disk = await town.start(1, data_dir=tmp_path)
        return [disk, *[await town.start(n, name=name.format(10 * run + n)) for n in (2, 3, 4)]]

    async with open_town() as town:
        peers = await start_all(1)
        await trio.sleep(3)
        stamps = [peer.kv.put(f"k{n}", "1").stamp for n, peer in enumerate(peers)]
        await trio.sleep(70)
        for peer in peers:
            peer.abort()
        await trio.sleep(120)
        *_, worker = await start_all(2)
        await trio.sleep(10)
        if name == "web-{}":
            assert "keys-on-disk" in [reason.code for reason in worker.kv.reasons]
        else:
            assert (len(worker.kv.keys()), worker.kv.reasons) == (4, ())
            assert await worker.kv.put("k1", "2", cas=stamps[1])
