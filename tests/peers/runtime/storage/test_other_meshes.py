"""Peers that start with the disk of one mesh and the seeds of another.

Production is `p1`, `p2` and `p3` on hosts 1 to 3, staging `s1` and `s2` on hosts 11 and 12.
"""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import trio
from real.needed import outside_ci
from trio.testing import MockClock
from virtual.whole_peers import PORT, Town, alive, ids, open_town, schedule_by_seed, until

from gossamer.peers import Peer
from gossamer.peers.model import Registration

PRODUCTION, STAGING = f"10.0.0.1:{PORT}", f"10.0.0.11:{PORT}"


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


async def _production(town: Town, disks: Path) -> list[Peer]:
    """Start three peers, each with an instance and a key. All disks have all of them."""
    peers = [await town.start(each, data_dir=disks / f"p{each}") for each in (1, 2, 3)]
    for peer in peers:
        wanted = Registration(service="orders", id=f"of-{peer.name}", port=1, source="http")
        peer.register_or_replace(wanted)
        peer.kv.put(f"from/{peer.name}", "production")
    await until(lambda: all(len(ids(peer, "orders")) == 3 for peer in peers), 30)
    peers[2].set_status("orders", "of-p1", "DOWN", reason="of production")
    await trio.sleep(70)
    return peers


async def _staging(town: Town, **settings: Any) -> list[Peer]:
    peers = [
        await town.start(11, name="s1", join=(), **settings),
        await town.start(12, name="s2", join=(STAGING,), **settings),
    ]
    peers[0].register("orders", id="staged", port=1)
    await until(lambda: all(ids(peer, "orders") == ["staged"] for peer in peers), 30)
    return peers


async def _stop(peer: Peer) -> None:
    peer.abort()
    await peer.left()


def _names(peer: Peer) -> set[str]:
    return {member.name for member in peer.members()}


@pytest.mark.long
async def test_a_peer_goes_alone_into_the_mesh_of_its_seed(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """No record of the earlier mesh on its disk comes with it."""
    async with open_town() as town:
        first, second, moved = await _production(town, tmp_path)
        staging = await _staging(town)
        await _stop(moved)
        again = await town.start(3, data_dir=tmp_path / "p3", join=(STAGING,))
        await until(lambda: alive(again) == 3, 30)
        again.kv.put("new", "1")
        await trio.sleep(300)

        for peer in (*staging, again):
            assert _names(peer) == {"s1", "s2", "p3"}
            assert [each.id for each in peer.lookup("orders", all=True)] == ["staged"]
            assert peer.kv.keys() == ["new"]
        for peer in (first, second):
            assert _names(peer) == {"p1", "p2", "p3"}
            assert ids(peer, "orders") != ["staged"]
        assert again.info().mesh == staging[0].info().mesh != first.info().mesh


@pytest.mark.long
async def test_what_was_set_aside_leads_back(autojump_clock: MockClock, tmp_path: Path) -> None:
    """The records that were set aside are a data directory.

    With it, the peer returns to its earlier mesh.
    """
    async with open_town() as town:
        first, _, moved = await _production(town, tmp_path)
        staging = await _staging(town)
        await _stop(moved)
        again = await town.start(3, data_dir=tmp_path / "p3", join=(STAGING,))
        await until(lambda: alive(again) == 3, 30)
        await trio.sleep(5)
        await _stop(again)

        back = tmp_path / "p3" / "earlier-mesh-1"
        again = await town.start(3, data_dir=back, join=(PRODUCTION,))
        await until(lambda: alive(again) == 3, 30)
        await until(lambda: ids(again, "orders") == ["of-p2", "of-p3"], 30)
        await until(lambda: len(first.kv.keys("from/")) == 3, 30)
        await trio.sleep(120)
        assert _names(again) == {"p1", "p2", "p3"}
        assert _names(staging[0]) == {"s1", "s2", "p3"}


@pytest.mark.long
@pytest.mark.parametrize("is_left", [pytest.param(False, marks=outside_ci), True])
async def test_a_peer_waits_for_its_seed_with_all_that_it_has(
    autojump_clock: MockClock, tmp_path: Path, is_left: bool
) -> None:
    """Members of its earlier mesh try to contact it meanwhile, but it does not return to them."""
    async with open_town() as town:
        first, _, moved = await _production(town, tmp_path)
        if is_left:
            await moved.leave()
        else:
            await _stop(moved)
        await trio.sleep(1)
        again = await town.start(3, data_dir=tmp_path / "p3", join=(STAGING,))
        await trio.sleep(200)
        assert not again.condition().joined
        assert not (tmp_path / "p3" / "earlier-mesh-1").exists()
        assert "of-p3" in ids(again, "orders")
        assert len(again.kv.keys("from/")) == 3
        again.register("orders", id="here", port=2)
        again.kv.put("new", "1")

        staging = await _staging_with(town, "here")
        await until(lambda: alive(again) == 3, 30)
        await trio.sleep(200)
        for peer in (*staging, again):
            assert _names(peer) == {"s1", "s2", "p3"}
            assert ids(peer, "orders") == ["here", "staged"]
            assert peer.kv.keys() == ["new"]
        assert not _names(first) & {"s1", "s2"}


async def _staging_with(town: Town, *others: str) -> list[Peer]:
    first = await town.start(11, name="s1", join=())
    first.register("orders", id="staged", port=1)
    second = await town.start(12, name="s2", join=(STAGING,))
    await until(lambda: ids(second, "orders") == sorted(["staged", *others]), 30)
    return [first, second]


@pytest.mark.long
async def test_another_list_of_seeds_of_the_same_mesh_drops_nothing(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The ids of the mesh decide, not the text of its seeds."""
    async with open_town() as town:
        first, _, third = await _production(town, tmp_path)
        await _stop(third)
        again = await town.start(3, data_dir=tmp_path / "p3", join=(f"10.0.0.2:{PORT}",))
        await until(lambda: ids(first, "orders") == ["of-p2", "of-p3"], 30)
        assert len(again.kv.keys("from/")) == 3
        assert not (tmp_path / "p3" / "earlier-mesh-1").exists()


@pytest.mark.long
async def test_all_can_restart_after_their_only_seed_was_scrapped(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Peers find each other at their last addresses, even if their only seed is gone."""
    async with open_town() as town:
        first, *others = await _production(town, tmp_path)
        await first.leave()
        await trio.sleep(70)
        for peer in others:
            await _stop(peer)
        again = [await town.start(each, data_dir=tmp_path / f"p{each}") for each in (2, 3)]
        await until(lambda: all(alive(peer) == 2 for peer in again), 30)
        await until(lambda: all("of-p3" in ids(peer, "orders") for peer in again), 30)


@pytest.mark.long
async def test_the_copy_of_a_living_peer_joins_its_seed_alone(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The copy may come from a backup, or from a template of virtual machines."""
    async with open_town() as town:
        production = await _production(town, tmp_path)
        staging = await _staging(town)
        shutil.copytree(tmp_path / "p2", tmp_path / "copy")
        copy = await town.start(2, ip="10.0.0.22", data_dir=tmp_path / "copy", join=(STAGING,))
        await until(lambda: alive(copy) == 3, 30)
        await trio.sleep(200)
        assert all(_names(peer) == {"s1", "s2", "p2"} for peer in (*staging, copy))
        assert all(_names(peer) == {"p1", "p2", "p3"} for peer in production)
        assert all(peer.info().conflict is None for peer in (*production, copy))


@pytest.mark.long
async def test_a_peer_that_stands_aside_merges_nothing(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """A peer whose name is taken in one mesh does not merge it with another.

    This holds even if its seeds are from both.
    """
    async with open_town() as town:
        production = await _production(town, tmp_path)
        staging = await _staging(town)
        copy = await town.start(2, ip="10.0.0.22", join=(PRODUCTION, STAGING))
        await trio.sleep(200)
        assert all(_names(peer) == {"p1", "p2", "p3"} for peer in production)
        assert all(_names(peer) <= {"s1", "s2", "p2"} for peer in staging)
        assert len(_names(copy) & {"p1", "s1"}) == 1


@pytest.mark.long
async def test_another_cluster_is_another_mesh(autojump_clock: MockClock, tmp_path: Path) -> None:
    """The instances and keys of the earlier cluster stay on disk."""
    async with open_town() as town:
        _, _, moved = await _production(town, tmp_path)
        staging = await _staging(town, cluster="staging")
        await _stop(moved)
        disk = tmp_path / "p3"
        again = await town.start(3, data_dir=disk, cluster="staging", join=(STAGING,))
        assert not ids(again, "orders")
        await until(lambda: alive(again) == 3, 30)
        await trio.sleep(100)
        for peer in (*staging, again):
            assert [each.id for each in peer.lookup("orders", all=True)] == ["staged"]
            assert not peer.kv.keys()
        await _stop(again)

        back = await town.start(3, data_dir=disk / "earlier-mesh-1")
        await until(lambda: alive(back) == 3, 30)
        assert "of-p3" in ids(back, "orders")


@pytest.mark.long
async def test_seeds_of_both_join_two_meshes_at_a_start(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The operator has asked for this, and the records on disk stay."""
    async with open_town() as town:
        production = await _production(town, tmp_path)
        staging = await _staging(town)
        await _stop(production.pop())
        again = await town.start(3, data_dir=tmp_path / "p3", join=(STAGING, PRODUCTION))
        peers = [*production, *staging, again]
        await until(lambda: all(alive(peer) == 5 for peer in peers), 60)
        await until(lambda: all("of-p3" in ids(peer, "orders") for peer in peers), 60)
        assert not (tmp_path / "p3" / "earlier-mesh-1").exists()


@pytest.mark.long
@pytest.mark.parametrize("beside_another", [pytest.param(False, marks=outside_ci), True])
async def test_a_registry_that_is_restored_alone_leads_back_to_its_mesh(
    autojump_clock: MockClock, tmp_path: Path, beside_another: bool
) -> None:
    """`peer.json` is missing, or belongs to a peer of another mesh."""
    async with open_town() as town:
        await _production(town, tmp_path)
        staging = await _staging(town)
        disk = tmp_path / "restored"
        if beside_another:
            last = await town.start(13, name="p3", data_dir=disk, join=(STAGING,))
            await until(lambda: alive(last) == 3, 30)
            await last.leave()
            (disk / "registry.db").unlink()
        disk.mkdir(exist_ok=True)
        source = sqlite3.connect(tmp_path / "p3" / "registry.db")
        with closing(source), closing(sqlite3.connect(disk / "registry.db")) as target:
            source.backup(target)

        again = await town.start(13, name="p3", data_dir=disk, join=(STAGING,))
        await until(lambda: alive(again) == 3, 30)
        await trio.sleep(200)
        for peer in (*staging, again):
            assert _names(peer) == {"s1", "s2", "p3"}
            assert [each.id for each in peer.lookup("orders", all=True)] == ["staged"]
            assert not peer.kv.keys()
        assert (disk / "earlier-mesh-1" / "registry.db").exists()


def _register(peer: Peer, name: str) -> None:
    peer.register_or_replace(Registration(service="orders", id=name, port=1, source="http"))


@pytest.mark.long
async def test_a_wrong_seed_can_be_corrected(
    autojump_clock: MockClock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """When the peer is back in its mesh, it has its earlier records again."""
    async with open_town() as town:
        first, _, moved = await _production(town, tmp_path)
        await _staging(town)
        disk = tmp_path / "p3"
        await _stop(moved)
        moved = await town.start(3, data_dir=disk, join=(STAGING,))
        await until(lambda: alive(moved) == 3, 30)
        _register(moved, "by-mistake")
        moved.kv.put("by-mistake", "1")
        await trio.sleep(1)
        await _stop(moved)

        moved = await town.start(3, data_dir=disk, join=(f"10.0.0.2:{PORT}",))
        await until(lambda: ids(first, "orders") == ["of-p2", "of-p3"], 30)
        await trio.sleep(5)
        assert len(first.kv.keys()) == 3
        assert "has restored its records" in caplog.text
        await _stop(moved)
        moved = await town.start(3, data_dir=disk)
        await trio.sleep(5)
        assert ids(first, "orders") == ["of-p2", "of-p3"]


@pytest.mark.long
async def test_checks_return_from_an_earlier_mesh(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """An instance that returned without its checks would never be removed."""
    async with open_town() as town:
        await _production(town, tmp_path)
        await _staging(town)
        disk = tmp_path / "p4"
        for join in (PRODUCTION, STAGING, PRODUCTION):
            peer = await town.start(4, data_dir=disk, join=(join,))
            await until(lambda: alive(peer) > 2, 30)  # noqa: B023
            if not (disk / "earlier-mesh-1").exists():
                peer.register_or_replace(
                    Registration(
                        service="shop", port=1, id="s", source="http", checks=[{"ttl": 20}]
                    )
                )
            await trio.sleep(3)
            if join == PRODUCTION:
                assert [each.name for each in peer.find("shop", "s").checks]
            else:
                assert not ids(peer, "shop")
            await _stop(peer)


def _lease(check):
    return Registration(
        service="shop", port=1, id="s", source="http", ttl=600, status="UP", checks=[check]
    )


async def _return_with_a_lease(town, disk, stop, check):
    """Return a peer that has registered a lease in production, and was then in staging."""
    await _staging(town)
    for join in (PRODUCTION, STAGING):
        peer = await town.start(4, data_dir=disk, join=(join,))
        if join == PRODUCTION:
            peer.register_or_replace(_lease(check))
        await trio.sleep(3)
        await stop(peer)
    return await town.start(4, data_dir=disk, join=(PRODUCTION,))


@pytest.mark.long
@pytest.mark.parametrize("stop", [Peer.leave, _stop])
@pytest.mark.parametrize("check", [{"ttl": 900}, {"tcp": "10.0.1.1:1", "interval": 900}])
async def test_a_lease_returns_from_an_earlier_mesh_with_its_checks(
    autojump_clock, tmp_path, stop, check
):
    async with open_town() as town:
        other = await town.start(1)
        owner = await _return_with_a_lease(town, tmp_path, stop, check)
        await trio.sleep(0.5)  # less than the time to a periodic turn
        for peer in (other, owner):
            peer.heartbeat("shop", "s")  # it raises `NotFound` if the checks are lost
            assert peer.find("shop", "s").checks


@pytest.mark.long
@pytest.mark.parametrize("stop", [Peer.leave, _stop])
@pytest.mark.parametrize("delay", [0, 0.02, 0.04, 0.2])
async def test_checks_from_an_earlier_mesh_replace_no_new_ones(
    autojump_clock, tmp_path, stop, delay
):
    async with open_town() as town:
        await town.start(1)
        owner = await _return_with_a_lease(town, tmp_path, stop, {"ttl": 900})
        await trio.sleep(delay)
        owner.register_or_replace(_lease({"ttl": 30}))
        assert owner.find("shop", "s").status == "UP"
        await until(lambda: owner.find("shop", "s").status == "DOWN", 31)


@pytest.mark.long
@pytest.mark.parametrize("waits", [pytest.param(False, marks=outside_ci), True])
async def test_a_copy_that_was_elsewhere_brings_back_nothing_that_has_ended(
    autojump_clock: MockClock, tmp_path: Path, waits: bool
) -> None:
    """A copy brings back no ended instance, whether it was in another mesh or reached no peer."""
    async with open_town() as town:
        first, _, original = await _production(town, tmp_path)
        _register(original, "ends")
        await trio.sleep(1)
        copy = tmp_path / "copy"
        shutil.copytree(tmp_path / "p3", copy)
        original.deregister("orders", "ends")
        await trio.sleep(1)
        await original.leave()

        peer = await town.start(3, data_dir=copy, join=(STAGING,))
        await trio.sleep(5)
        _register(peer, "later")
        await trio.sleep(1)
        if not waits:
            await _staging_with(town, "later")
            await until(lambda: alive(peer) == 3, 30)
        await _stop(peer)
        await town.start(3, data_dir=copy)
        await until(lambda: "of-p3" in ids(first, "orders"), 30)
        await trio.sleep(5)
        assert "ends" not in ids(first, "orders")
        if waits:
            assert "later" in ids(first, "orders")
