"""Generated stops of a whole mesh: what a peer listed when it stopped, it lists from its disk."""

import random

import pytest
import trio
from virtual.canned_peer import canned_peer
from virtual.http_wire import open_peer_lab
from virtual.seeds import trial_seeds
from virtual.whole_peers import alive, ids, open_town, schedule_by_seed, until

from gossamer.cli.common.client import PeerClient
from gossamer.cli.common.failures import NegativeAnswer
from gossamer.cli.common.readiness import require_all_keys
from gossamer.peers.model import Reason, Registration
from gossamer.peers.runtime.peer import restart_grace

pytestmark = pytest.mark.long


async def start(town, disks, number, grace=60):
    return await town.start(number, data_dir=disks / str(number), restart_grace=grace)


async def start_with_instances(town, disks, graces):
    """Start a peer for each grace, with instances that outlive it for different times."""
    peers = [await start(town, disks, number, grace) for number, grace in enumerate(graces, 1)]
    await until(lambda: all(alive(peer) == len(peers) for peer in peers), 30)
    kinds = {
        "stored": {"source": "http"},
        "process": {},
        "short": {"source": "http", "ttl": 8},
        "long": {"source": "http", "ttl": 300},
    }
    for peer in peers:
        for port, (kind, fields) in enumerate(kinds.items(), 80):
            id_ = f"{peer.name}-{kind}"
            peer.register_or_replace(Registration(service="orders", id=id_, port=port, **fields))
    await trio.sleep(3)
    return peers


async def stop(peer):
    async with restart_grace(peer):
        pass
    await peer.leave()


def of_others(peer):
    return [id_ for id_ in ids(peer, "orders") if not id_.startswith(peer.name)]


def codes(peer):
    return [reason.code for reason in peer.condition().reasons]


@pytest.mark.parametrize("seed", trial_seeds(100, quick=4))
async def test_the_last_peer_to_stop_lists_the_same_from_its_disk(
    seed, tmp_path, monkeypatch, autojump_clock
):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_town(seed) as town:
        peers = await start_with_instances(town, tmp_path, rng.choices([0, 10, 900], k=3))
        last = peers.pop(rng.randrange(3))
        for peer in peers:
            if rng.random() < 0.7:
                await stop(peer)
            else:
                peer.abort()
            await trio.sleep(rng.choice([0.5, 20, 70]))
        listed = of_others(last)
        assert listed
        for _restart in range(2):
            await stop(last)
            last = await start(town, tmp_path, int(last.name[1:]))
            await trio.sleep(15)
            assert of_others(last) == listed
            assert "from-disk" in codes(last)


@pytest.mark.parametrize("returns", [True, False])
async def test_two_peers_list_the_third_until_it_is_overdue(returns, tmp_path, autojump_clock):
    async with open_town() as town:
        peers = await start_with_instances(town, tmp_path, [60] * 3)
        peers[2].kv.put("mode", "blue")
        for peer in reversed(peers):
            await stop(peer)
        peers = [await start(town, tmp_path, number) for number in (1, 2)]
        for tick in range(100):
            if returns and tick == 60:
                await start(town, tmp_path, 3)
            assert all("p3-stored" in ids(peer, "orders") for peer in peers)
            assert all(peer.kv.get("mode") for peer in peers)
            await trio.sleep(0.25)
        await until(lambda: not any(map(codes, peers)), 10)
        assert ["p3-stored" in ids(peer, "orders") for peer in peers] == [returns] * 2


@pytest.mark.parametrize("pause", [1, 100], ids=["listed as left", "forgotten"])
async def test_a_mesh_that_ran_on_replaces_the_disk_at_once(pause, tmp_path, autojump_clock):
    async with open_town() as town:
        first, second, *others = await start_with_instances(town, tmp_path, [200] * 4)
        for peer in others:
            await stop(peer)
        await trio.sleep(pause)
        await stop(second)
        second = await start(town, tmp_path, 2)
        await until(lambda: codes(second) == ["unverified"], 1)
        assert ids(second, "orders") == ids(first, "orders")
        assert "p3-stored" in ids(second, "orders")
        await until(lambda: "p3-stored" not in ids(second, "orders"), 205 - pause)


@pytest.mark.parametrize("writer", ["p1", "p2"])
async def test_commands_for_keys_wait_for_keys_but_not_for_instances(
    writer, tmp_path, monkeypatch, autojump_clock
):
    async with open_town() as town:
        peers = {peer.name: peer for peer in await start_with_instances(town, tmp_path, [0, 0])}
        peers[writer].kv.put("mode", "blue")
        for peer in peers.values():
            await trio.sleep(1)
            await stop(peer)
        await start(town, tmp_path, 1)
        newcomer = await town.start(3)
        await trio.sleep(3)
        assert "missing-part" in codes(newcomer)
        assert bool(newcomer.kv.get("mode")) == (writer == "p1")
        async with open_peer_lab(newcomer) as lab:
            ready = (await lab.connect().get("/health/ready")).json
            unfetched = Reason("missing-part", "the registrations of p9 are missing")
            monkeypatch.setattr(type(newcomer._gossip._components.missing), "reason", unfetched)
            await town.start(4)  # any event of the core updates the reasons
            await until(lambda: unfetched in newcomer.condition().reasons, 5)
            with_both_causes = (await lab.connect().get("/health/ready")).json

    def is_refused(response):
        canned_peer(monkeypatch, {"/health/ready": response})
        try:
            require_all_keys(object.__new__(PeerClient), "")
        except NegativeAnswer:
            return True
        return False

    assert is_refused(ready) == (writer == "p2")
    assert is_refused(with_both_causes)
