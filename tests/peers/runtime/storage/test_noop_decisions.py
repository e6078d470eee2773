"""A decision that changed nothing is on its peer's disk, and wins after a restart."""

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import serve_lab
from virtual.whole_peers import Town, open_town, until

from gossamer.peers import Peer
from gossamer.peers.fronts.kv import KeyValueMount
from gossamer.peers.runtime.storage import open_file
from gossamer.peers.system.http import HttpFront


class Kind(NamedTuple):
    change: Callable[[Peer], object]
    repeat: Callable[[Peer], object]


DELETE = Kind(lambda peer: peer.kv.put("key", "value"), lambda peer: peer.kv.delete("key"))
CLEAR = Kind(
    lambda peer: peer.set_status("orders", "one", "OUT_OF_SERVICE"),
    lambda peer: peer.clear_status("orders", "one"),
)
REPORT = Kind(
    lambda peer: peer.report("orders", "one", "DOWN"),
    lambda peer: peer.report("orders", "one", "UP"),
)
each_kind = pytest.mark.parametrize("kind", [DELETE, CLEAR, REPORT], ids=["key", "clear", "report"])


def is_changed(peer: Peer) -> bool:
    return peer.kv.get("key") is not None or not peer.lookup("orders")


async def start(town: Town, disk: Path) -> tuple[Peer, Peer]:
    one = await town.start(1)
    two = await town.start(2, data_dir=disk / "running")
    one.register("orders", id="one", port=80)
    await until(lambda: two.lookup("orders"), 30)
    await trio.sleep(3)
    return one, two


async def change_behind_a_cut(town: Town, one: Peer, kind: Kind) -> None:
    town.network.cut(["10.0.0.1"], ["10.0.0.2"])
    kind.change(one)
    await trio.sleep(0.3)


async def kill(peer: Peer, disk: Path) -> Path:
    """Return the directory as `kill -9` leaves it: without a last write."""
    shutil.copytree(disk / "running", disk / "killed")
    peer.abort()
    await peer.left()
    return disk / "killed"


async def changed_after_restart(town: Town, one: Peer, directory: Path) -> list[bool]:
    await trio.sleep(0.01)
    two = await town.start(2, data_dir=directory)
    town.network.heal()
    await trio.sleep(20)
    return [is_changed(one), is_changed(two)]


def repeats_in(directory: Path) -> list[str]:
    file, kept = open_file(directory)
    file.close()
    return list(kept.parts["\nrepeats"].records) if "\nrepeats" in kept.parts else []


@pytest.mark.long
@each_kind
@pytest.mark.parametrize("end", ["durable", "soon after", "orderly"])
async def test_it_wins_after_a_restart_in_a_partition_that_was_not_noticed(
    autojump_clock: MockClock, tmp_path: Path, kind: Kind, end: str
) -> None:
    async with open_town() as town:
        one, two = await start(town, tmp_path)
        if end != "soon after":
            kind.repeat(two)  # so the next report is a frequent one, whose write can wait
            await trio.sleep(0.3)
        await change_behind_a_cut(town, one, kind)
        kind.repeat(two)
        if end == "orderly":
            await two.leave()
            directory = tmp_path / "running"
        else:
            if end == "durable":
                await two.secure(durable=True)
            else:
                await trio.sleep(0.1)
            directory = await kill(two, tmp_path)
        assert await changed_after_restart(town, one, directory) == [False, False]


@pytest.mark.long
@each_kind
async def test_it_loses_to_a_later_change_after_a_restart(
    autojump_clock: MockClock, tmp_path: Path, kind: Kind
) -> None:
    async with open_town() as town:
        one, two = await start(town, tmp_path)
        kind.repeat(two)
        await trio.sleep(0.3)
        await change_behind_a_cut(town, one, kind)
        assert await changed_after_restart(town, one, await kill(two, tmp_path)) == [True, True]


@pytest.mark.long
async def test_one_that_lost_to_a_close_change_does_not_win_after_a_restart(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    async with open_town() as town:
        one, two = await start(town, tmp_path)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        DELETE.change(one)
        await trio.sleep(0.02)
        DELETE.repeat(two)
        await two.secure(durable=True)
        town.network.heal()
        await until(lambda: is_changed(two), 0.9)
        await trio.sleep(2)
        assert await changed_after_restart(town, one, await kill(two, tmp_path)) == [True, True]


async def test_a_durable_deletion_of_a_missing_key_is_on_disk_before_its_404(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """It waits for no other peer, since none gets it."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path / "running")
        async with serve_lab(HttpFront([KeyValueMount(peer.kv)]).server(peer)) as lab:
            answer = await lab.connect().ask("DELETE", "/v1/kv/key?durable=true&replicas=1")
            directory = await kill(peer, tmp_path)
    assert (answer.status, answer.json["field"]) == (404, "key")
    assert repeats_in(directory) == ["a\ndelete\nkey"]


async def test_a_restart_with_repeats_publishes_nothing_in_a_whole_mesh(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    async with open_town() as town:
        _, two = await start(town, tmp_path)
        for kind in DELETE, CLEAR, REPORT:
            kind.repeat(two)
        await two.leave()
        two = await town.start(2, data_dir=tmp_path / "running")
        await trio.sleep(10)
        assert two._gossip.parts["p2"].version == 0


async def test_frequent_reports_cause_few_writes(autojump_clock: MockClock, tmp_path: Path) -> None:
    async with open_town() as town:
        _, two = await start(town, tmp_path)
        before = two._life.disk.statistics()["disk_writes"]
        for _ in range(20):
            REPORT.repeat(two)
            await trio.sleep(0.2)
        assert two._life.disk.statistics()["disk_writes"] == before + 1


async def test_the_disk_has_only_the_repeats_that_count(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Not more than the peer remembers, and after a start none that is two days old."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path, registry={"instances": 2})
        for key in "xyz":
            peer.kv.delete(key)
            await peer.secure(durable=True)
        await peer.leave()
        assert repeats_in(tmp_path) == ["a\ndelete\ny", "a\ndelete\nz"]
        await trio.sleep(49 * 3600)
        await (await town.start(1, data_dir=tmp_path)).leave()
        assert repeats_in(tmp_path) == []
