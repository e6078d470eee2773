"""Lookups of a restarted peer from its disk, before it has contact with other peers."""

import random
import shutil
import sqlite3
from pathlib import Path

import pytest
import trio
from real.needed import outside_ci
from trio.testing import MockClock
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import (
    Town,
    alive,
    all_see,
    ids,
    open_town,
    schedule_by_seed,
    status,
    until,
)

from gossamer.peers import Peer
from gossamer.peers.model import Registration
from gossamer.simulations.network import ConstantLatency


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


def _codes(peer: Peer) -> list[str]:
    return [reason.code for reason in peer.lookup("orders").reasons]


async def test_lookups_are_answered_from_disk_until_the_mesh_is_met(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Answers are unverified and give their age.

    The peer is ready, and finds the mesh by itself.
    """
    async with open_town() as town:
        first, kept = await town.start(1), await town.start(2, data_dir=tmp_path)
        await until(lambda: alive(kept) == 2, 10)
        first.register("orders", id="a", port=1)
        first.register("orders", id="b", port=2)
        first.set_status("orders", "b", "DOWN", reason="repair")
        await until(lambda: len(kept.lookup("orders", all=True)) == 2, 10)
        await until(lambda: ids(kept, "orders") == ["a"], 10)
        await kept.leave()
        await trio.sleep(40)
        first.deregister("orders", "a")
        first.register("orders", id="c", port=3)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])

        again = await town.start(2, data_dir=tmp_path, join=())

        found = again.lookup("orders")
        assert [(each.id, each.verified) for each in found] == [("a", False)]
        assert again.find("orders", "b").override is not None
        assert "from-disk" in _codes(again)
        assert any("40 s before" in reason.text for reason in found.reasons)
        async with open_peer_lab(again) as lab:
            assert (await lab.connect().get("/health/ready")).status == 200

        town.network.heal()
        await until(lambda: ids(again, "orders") == ["c"], 20)
        assert again.lookup("orders")[0].verified
        assert not _codes(again)


@pytest.mark.long
async def test_peers_that_all_lost_power_answer_for_each_other(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Saved instances of other peers stay while these start, and end if they do not return."""
    async with open_town() as town:
        peers = [await town.start(each, data_dir=tmp_path / str(each)) for each in (1, 2, 3)]
        await until(lambda: all(alive(peer) == 3 for peer in peers), 10)
        for number, peer in enumerate(peers):
            peer.register("orders", id=f"i{number}", port=1)
        await until(lambda: len(ids(peers[0], "orders")) == 3, 10)
        await trio.sleep(70)  # each disk has the records of all peers
        for peer in peers:
            peer.abort()
            await peer.left()

        first = await town.start(1, data_dir=tmp_path / "1")
        assert ids(first, "orders") == ["i1", "i2"]
        second = await town.start(2, data_dir=tmp_path / "2")
        second.register("orders", id="i1", port=1)
        await until(lambda: alive(first) == 2, 20)
        assert ids(first, "orders") == ["i1", "i2"]
        verified = {each.id: each.verified for each in first.lookup("orders")}
        assert verified == {"i1": True, "i2": False}
        await until(lambda: ids(first, "orders") == ["i1"], 60)
        assert "from-disk" not in _codes(first)


async def test_a_view_as_old_as_what_peers_forget_is_not_shown(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """After two hours, the saved instances may have ended long ago."""
    async with open_town() as town:
        first, kept = await town.start(1), await town.start(2, data_dir=tmp_path)
        first.register("orders", id="a", port=1)
        await until(lambda: ids(kept, "orders") == ["a"], 10)
        await kept.leave()
        first.abort()
        await trio.sleep(7200)
        again = await town.start(2, data_dir=tmp_path, join=())
        assert not ids(again, "orders")
        assert "from-disk" not in _codes(again)
        await again.joined()  # no peer answers at the saved address, so it starts a mesh


@pytest.mark.long
async def test_keys_and_values_are_there_at_once(autojump_clock: MockClock, tmp_path: Path) -> None:
    """A restarted peer has its own keys at once, and those that other peers wrote."""
    async with open_town() as town:
        first, kept = await town.start(1), await town.start(2, data_dir=tmp_path)
        await until(lambda: alive(kept) == 2, 10)
        first.kv.put("theirs", "1")
        await until(lambda: kept.kv.get("theirs") is not None, 10)
        await trio.sleep(70)
        kept.kv.put("mine", "2")
        await kept.secure(durable=True)
        kept.abort()
        await kept.left()
        first.abort()
        again = await town.start(2, data_dir=tmp_path, join=())
        await until(lambda: again.kv.get("mine") is not None, 1)
        await until(lambda: again.kv.get("theirs") is not None, 1)
        await trio.sleep(300)  # the other peer never returns
        assert again.kv.keys() == ["mine", "theirs"]


async def test_a_backup_of_a_running_peer_can_be_restored(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """As docs/guides/run/backup.md says, it is SQLite's own copy and the file beside it."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path / "a")
        peer.register_or_replace(Registration(service="orders", id="a", port=1, source="http"))
        await peer.secure(durable=True)
        restored = tmp_path / "b"
        restored.mkdir()
        source = sqlite3.connect(tmp_path / "a" / "registry.db")
        target = sqlite3.connect(restored / "registry.db")
        source.backup(target)
        source.close()
        target.close()
        shutil.copy(tmp_path / "a" / "peer.json", restored)
        peer.abort()
        await peer.left()

        again = await town.start(1, data_dir=restored)

        assert ids(again, "orders") == ["a"]


async def test_an_instance_that_a_later_process_did_not_have_is_named_in_the_log(
    autojump_clock: MockClock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The mesh's later copy wins over the disk, so the operator must learn what is lost."""
    async with open_town() as town:
        first, kept = await town.start(1), await town.start(2, data_dir=tmp_path)
        kept.register_or_replace(Registration(service="orders", id="a", port=1, source="http"))
        await until(lambda: ids(first, "orders") == ["a"], 10)
        await kept.leave()
        later = await town.start(2)
        later.register_or_replace(Registration(service="orders", id="b", port=1, source="http"))
        await until(lambda: ids(first, "orders") == ["b"], 30)
        await trio.sleep(5)
        await later.leave()

        again = await town.start(2, data_dir=tmp_path)

        await until(lambda: "a" not in ids(again, "orders"), 30)
        assert caplog.text.count("withdraws instance a of orders from its disk") == 1


@pytest.mark.parametrize("is_crash", [False, True])
async def test_instances_move_with_their_host(
    autojump_clock: MockClock, tmp_path: Path, is_crash: bool
) -> None:
    """Instances at the peer's own address move to its new one. Others keep their address."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        for name, address in (("here", None), ("there", "10.0.0.77")):
            wanted = Registration(service="orders", id=name, port=1, address=address, source="http")
            peer.register_or_replace(wanted)
        if is_crash:
            await trio.sleep(10)
            peer.abort()
            await peer.left()
        else:
            await peer.leave()
        again = await town.start(1, ip="10.0.0.9", data_dir=tmp_path, join=())
        assert {each.id: each.address for each in again.lookup("orders")} == {
            "here": "10.0.0.9",
            "there": "10.0.0.77",
        }
        assert (tmp_path / "registry.db").stat().st_mode & 0o077 == 0


@pytest.mark.long
async def test_owners_that_only_the_disk_knows_are_in_doubt(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Only members that were alive at the last write are listed, as suspects."""
    async with open_town() as town:
        peers = [await town.start(each) for each in (1, 2)]
        kept = await town.start(3, data_dir=tmp_path)
        await until(lambda: alive(kept) == 3, 10)
        for peer in peers:
            peer.register("orders", id=f"of-{peer.name}", port=1)
        await until(lambda: len(ids(kept, "orders")) == 2, 10)
        await trio.sleep(70)  # until the disk has the members
        peers[1].abort()
        await until(lambda: status(kept, "p2") == "dead", 30)
        await kept.leave()
        town.network.cut(["10.0.0.1"], ["10.0.0.3"])

        again = await town.start(3, data_dir=tmp_path, join=())

        shown = {each.name: (each.status, each.path, each.instances) for each in again.members()}
        assert shown == {
            "p1": ("suspect", "not heard since this peer started", 1),
            "p3": ("alive", None, 0),
        }
        assert ids(again, "orders") == ["of-p1"]
        town.network.heal()
        await until(lambda: status(again, "p1") == "alive", 20)


@pytest.mark.long
async def test_what_a_member_had_that_left_meanwhile_is_not_shown(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The disk still has its instances, but the mesh reports that the member has left."""
    async with open_town() as town:
        _, second, third = [
            await town.start(each, data_dir=tmp_path / str(each)) for each in (1, 2, 3)
        ]
        third.register("orders", port=80, id="o3")
        await until(lambda: ids(second, "orders") == ["o3"], 10)
        await trio.sleep(70)  # until the disk has it
        second.abort()
        await second.left()
        await third.leave()
        again = await town.start(2, data_dir=tmp_path / "2")
        await until(lambda: again.condition().joined and not ids(again, "orders"), 5)
        assert not again.info().reasons


@pytest.mark.long
async def test_a_peer_without_seeds_finds_its_former_members_after_a_long_partition(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """They do not look for it, since it has left; and it has become ready alone."""
    async with open_town() as town:
        first, second = await _start_two(town, tmp_path)
        await second.leave()
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        second = await town.start(2, data_dir=tmp_path / "2", join=())
        await trio.sleep(60)
        assert second.condition().joined
        town.network.heal()
        await until(lambda: alive(first) == alive(second) == 2, 40)


@pytest.mark.parametrize("reachable", [2, 3, 4, 5, 6])
async def test_silent_former_members_do_not_delay_the_join_through_another(
    reachable: int, autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The seed is silent too, and no member looks for a peer that has left."""
    async with open_town() as town:
        peers = await town.start_many(6)
        last = await town.start(7, data_dir=tmp_path)
        await until(lambda: all(alive(peer) == 7 for peer in [*peers, last]), 10)
        await last.leave()
        await trio.sleep(5)
        silent = [f"10.0.0.{number}" for number in range(1, 7) if number != reachable]
        town.network.cut(silent, [f"10.0.0.{reachable}", "10.0.0.7"])

        last = await town.start(7, data_dir=tmp_path)
        last.register("orders", id="a", port=1)

        await until(lambda: ids(peers[reachable - 1], "orders") == ["a"], 3)


# Heartbeats at a peer whose disk names a former owner.

_OTHERS = ["10.0.0.1", "10.0.0.2"]


def _lease(peer: Peer, version: str) -> None:
    peer.register_or_replace(
        Registration(
            service="orders", id="a", address="10.1.0.1", port=1, ttl=30, tags=[version],
            source="http",
        )
    )  # fmt: skip


def _versions(*peers: Peer) -> set[str]:
    return {each.tags[0] for peer in peers for each in peer.lookup("orders")}


async def _restart_with_former_owner(
    town: Town, disk: Path, former: int
) -> tuple[Peer, Peer, Peer]:
    """Start p3 behind a partition; its disk has v1 at `former`, and p2 has just registered v2."""
    peers = [await town.start(1), await town.start(2), await town.start(3, data_dir=disk)]
    await until(lambda: all(alive(peer) == 3 for peer in peers), 10)
    _lease(peers[former - 1], "v1")
    await until(lambda: all_see(peers, "orders", "a"), 5)
    await trio.sleep(1)
    await peers[2].leave()
    await trio.sleep(1)
    _lease(peers[1], "v2")
    town.network.cut(_OTHERS, ["10.0.0.3"])
    again = await town.start(3, data_dir=disk)
    assert _versions(again) == {"v1"}
    return peers[0], peers[1], again


@pytest.mark.long
@pytest.mark.parametrize("former", [1, pytest.param(3, marks=outside_ci)])
async def test_a_heartbeat_before_joining_reaches_the_present_owner(
    autojump_clock: MockClock, tmp_path: Path, former: int
) -> None:
    """The lease counts from that heartbeat, although the disk names another owner."""
    async with open_town() as town:
        first, _, again = await _restart_with_former_owner(town, tmp_path, former)
        await trio.sleep(15)
        again.heartbeat("orders", "a")
        town.network.heal()
        await trio.sleep(25)
        assert [(each.owner, each.tags) for each in first.lookup("orders")] == [("p2", ("v2",))]


@pytest.mark.long
@pytest.mark.parametrize("former", [pytest.param(1, marks=outside_ci), 3])
async def test_heartbeats_do_not_bring_back_the_values_of_a_disk(
    autojump_clock: MockClock, tmp_path: Path, former: int
) -> None:
    """If a later registration lapsed before the peer joined, the lease goes on with its values."""
    async with open_town() as town:
        first, second, again = await _restart_with_former_owner(town, tmp_path, former)
        for _ in range(32):
            again.heartbeat("orders", "a")
            await trio.sleep(1)
        town.network.heal()
        # So that a heartbeat comes while the removal is on its way.
        town.network.fabric.add(ConstantLatency(0.03))
        for _ in range(1000):
            again.heartbeat("orders", "a")
            await trio.sleep(0.01)
            assert _versions(first, second) <= {"v2"}
        assert [_versions(peer) for peer in (first, second, again)] == [{"v2"}] * 3


@pytest.mark.long
async def test_heartbeats_keep_a_lease_while_joining_takes_longer(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The peer has met the members, but cannot fetch their records."""
    async with open_town() as town:
        first, second, again = await _restart_with_former_owner(town, tmp_path, 3)
        second.kv.put("large", random.Random(1).randbytes(2000).hex())
        await until(lambda: first.kv.get("large"), 5)
        town.network.heal()
        town.network.fabric.cut_one_way(_OTHERS, ["10.0.0.3"], above=1000)
        for _ in range(14):
            await trio.sleep(5)
            again.heartbeat("orders", "a")
        assert "not-joined" in _codes(again)
        assert [(each.owner, each.tags) for each in first.lookup("orders")] == [("p2", ("v2",))]


# Overrides on a disk, which has the other peers' records as they were up to a minute before.


def _overrides(*peers: Peer) -> list[bool]:
    return [bool(each.override) for peer in peers for each in peer.lookup("orders", all=True)]


async def _start_two(town: Town, disks: Path) -> tuple[Peer, Peer]:
    first = await town.start(1, data_dir=disks / "1")
    second = await town.start(2, data_dir=disks / "2")
    await until(lambda: alive(first) == alive(second) == 2, 10)
    return first, second


async def _stop_second_with_override(town: Town, disks: Path) -> Peer:
    """Return p1, which owns an instance with an override; the disk of p2 has both."""
    first, second = await _start_two(town, disks)
    _lease(first, "v1")
    first.set_status("orders", "a", "DOWN")
    await until(lambda: _overrides(second) == [True], 5)
    await second.leave()
    return first


@pytest.mark.long
async def test_a_new_registration_takes_no_ended_override_from_a_disk(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The disk has the intervention, which its writer kept for a while after the lease."""
    async with open_town() as town:
        first, second = await _start_two(town, tmp_path)
        third = await town.start(3)
        third.register_or_replace(Registration(service="orders", id="a", port=1, ttl=3))
        await until(lambda: all_see([first, second], "orders", "a"), 5)
        first.set_status("orders", "a", "DOWN")
        await until(lambda: _overrides(third) == [True], 5)
        await until(lambda: not _overrides(second), 5)
        await second.leave()
        await trio.sleep(15)
        town.network.cut(["10.0.0.1", "10.0.0.3"], ["10.0.0.2"])
        second = await town.start(2, data_dir=tmp_path / "2")
        _lease(second, "v2")
        town.network.heal()
        await until(lambda: not second.info().reasons and _overrides(first), 20)
        assert _overrides(first, second) == [False, False]


@pytest.mark.long
async def test_a_new_registration_takes_an_override_that_the_mesh_confirms(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The override waits for an absent owner, so the mesh has the same record as the disk."""
    async with open_town() as town:
        first, second = await _start_two(town, tmp_path)
        third = await town.start(3)
        third.register("orders", id="a", port=1)
        await until(lambda: all_see([first, second], "orders", "a"), 5)
        third.abort()
        await until(lambda: alive(first) == 2, 30)
        first.set_status("orders", "a", "DOWN")
        await trio.sleep(1)
        await second.leave()
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        second = await town.start(2, data_dir=tmp_path / "2")
        _lease(second, "v2")
        town.network.heal()
        await until(lambda: second.info().counters["overrides_adopted"] == 1, 20)
        assert _overrides(first, second) == [True, True]


@pytest.mark.long
@pytest.mark.parametrize("then", ["nothing", "clear", "lapse"])
async def test_the_disk_of_the_owner_decides_on_the_override_after_its_lease_is_over(
    autojump_clock: MockClock, tmp_path: Path, then: str
) -> None:
    """All peers were down, and the service has continued at one with an older disk."""
    async with open_town() as town:
        first = await _stop_second_with_override(town, tmp_path)
        if then == "clear":
            first.clear_status("orders", "a")
        elif then == "lapse":
            await until(lambda: not _overrides(first), 40)
            _lease(first, "v1")
        await trio.sleep(1)
        first.abort()
        await first.left()
        await trio.sleep(40)
        second = await town.start(2, data_dir=tmp_path / "2")
        _lease(second, "v2")
        first = await town.start(1, data_dir=tmp_path / "1")
        await until(lambda: _overrides(first), 20)
        await trio.sleep(3)
        assert _overrides(first, second) == [then == "nothing"] * 2


@pytest.mark.long
async def test_a_peer_has_joined_only_when_the_last_slice_of_its_disk_has_ended(
    autojump_clock: MockClock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No answer without a reason has an instance that only the disk had."""
    monkeypatch.setattr("gossamer.peers.state.disk._restored_mesh._SLICE", 1)
    async with open_town() as town:
        owners = [await town.start(each) for each in (1, 2, 3)]
        kept = await town.start(4, data_dir=tmp_path)
        for number, owner in enumerate(owners):
            owner.register("orders", id=f"old{number}", port=1)
        await until(lambda: len(ids(kept, "orders")) == 3, 10)
        await kept.leave()
        for number, owner in enumerate(owners):
            owner.deregister("orders", f"old{number}")
            owner.register("orders", id=f"new{number}", port=1)
        await trio.sleep(1)

        again = await town.start(4, data_dir=tmp_path)
        with trio.fail_after(10):
            while not again.condition().joined:  # noqa: ASYNC110 - between any two slices
                await trio.sleep(0.0004)

        assert ids(again, "orders") == ["new0", "new1", "new2"]
        assert not _codes(again)
