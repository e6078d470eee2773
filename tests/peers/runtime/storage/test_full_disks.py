"""A full, slow or read-only disk: the peer goes on in memory, reports it, and tries again."""

import errno
import os
import shutil
import sqlite3
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import open_town, schedule_by_seed, until, wall

from gossamer.peers import Peer, Unavailable
from gossamer.peers.model import Registration
from gossamer.peers.runtime.storage import RegistryFile, open_file
from gossamer.peers.runtime.storage._data_directory import kept_sign
from gossamer.peers.runtime.storage._opening import Worker
from gossamer.peers.state.disk import WriteBatch
from gossamer.peers.system.files import write_whole


class Disk:
    """A disk that refuses writes while it is full."""

    def __init__(self) -> None:
        self.is_full = False
        self.is_nearly_full = False

    def check(self) -> None:
        if self.is_full:
            raise OSError(errno.ENOSPC, "No space left on device")


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Disk:
    """The disk for the data of all peers in a test."""
    disk = Disk()
    write = RegistryFile.write

    def write_if_possible(self: RegistryFile, batch: WriteBatch) -> None:
        size = sum(len(data or b"") for part in batch.changes for _, data in part.operations)
        if disk.is_full or (disk.is_nearly_full and size > 1000):
            raise sqlite3.OperationalError("database or disk is full")
        write(self, batch)

    def write_whole_if_possible(path: Path, text: str, *, mode: int) -> None:
        disk.check()
        write_whole(path, text, mode=mode)

    monkeypatch.setattr(RegistryFile, "write", write_if_possible)
    monkeypatch.setattr(
        "gossamer.peers.runtime.storage._data_directory.write_whole", write_whole_if_possible
    )
    schedule_by_seed(monkeypatch, 1)
    return disk


def _register(peer: Peer, id: str) -> None:
    peer.register_or_replace(Registration(service="orders", id=id, port=1, source="http"))


def _has_disk_reason(peer: Peer) -> bool:
    return any(reason.code == "disk" for reason in peer.info().reasons)


@pytest.mark.long
async def test_a_full_disk_stops_nothing(
    autojump_clock: MockClock, tmp_path: Path, disk: Disk
) -> None:
    """Changes are written later, when there is room again."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        _register(peer, "a")
        await peer.secure(durable=True)
        assert not _has_disk_reason(peer)

        disk.is_full = True
        _register(peer, "b")
        with pytest.raises(Unavailable, match="the change was applied, but not on disk"):
            await peer.secure(durable=True)
        assert _has_disk_reason(peer)
        assert [reason.code for reason in peer.lookup("orders").reasons] == ["disk"]
        assert peer.statistics()["disk_failing"] == 1
        _register(peer, "c")

        disk.is_full = False
        await until(lambda: not _has_disk_reason(peer), 60)
        assert not peer.lookup("orders").degraded
        assert peer.statistics()["disk_failing"] == 0
        await peer.secure(durable=True)
        peer.abort()
        await peer.left()
        file, kept = open_file(tmp_path)
        file.close()
        assert {"i\norders\na", "i\norders\nb", "i\norders\nc"} <= kept.parts["p1"].records.keys()


@pytest.mark.long
async def test_a_peer_starts_on_a_full_disk(
    autojump_clock: MockClock, tmp_path: Path, disk: Disk
) -> None:
    """On a full disk, a peer starts with its saved records.

    It writes the epoch as soon as it can.
    """
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        _register(peer, "a")
        await peer.leave()
        before = (tmp_path / "peer.json").read_text()
        disk.is_full = True

        again = await town.start(1, data_dir=tmp_path)

        assert [each.id for each in again.lookup("orders")] == ["a"]
        await until(lambda: _has_disk_reason(again), 5)
        assert (tmp_path / "peer.json").read_text() == before
        disk.is_full = False
        await until(lambda: not _has_disk_reason(again), 60)
        await trio.sleep(1)
        assert str(again.info().epoch) in (tmp_path / "peer.json").read_text()


@pytest.fixture
def mounted(tmp_path: Path) -> Iterator[Path]:
    """A directory on a disk of its own, which can be mounted again."""
    if os.geteuid() != 0 or shutil.which("mount") is None:
        pytest.skip("mounting needs root")
    directory = tmp_path / "disk"
    directory.mkdir()
    made = subprocess.run(["mount", "-t", "tmpfs", "none", str(directory)], check=False)
    if made.returncode:
        pytest.skip("this machine does not let tests mount anything")
    try:
        if _remount(directory, "ro") or _remount(directory, "rw"):
            pytest.skip("this machine does not let tests mount anything again")
        yield directory
    finally:
        subprocess.run(["umount", "--lazy", str(directory)], check=True)


def _remount(directory: Path, how: str) -> int:
    command = ["mount", "-o", f"remount,{how}", str(directory)]
    return subprocess.run(command, check=False).returncode


@pytest.mark.processes
@pytest.mark.parametrize("is_crash", [False, True])
async def test_a_peer_starts_on_a_read_only_disk(
    autojump_clock: MockClock, mounted: Path, is_crash: bool
) -> None:
    """On a read-only disk, a peer starts with its saved records.

    It loses none when it can write again.
    """
    async with open_town() as town:
        peer = await town.start(1, data_dir=mounted)
        _register(peer, "a")
        peer.kv.put("app/host", "10.0.0.7")
        await peer.secure(durable=True)
        if is_crash:
            peer.abort()
            await peer.left()
        else:
            await peer.leave()
        assert _remount(mounted, "ro") == 0

        again = await town.start(1, data_dir=mounted)
        assert [each.id for each in again.lookup("orders")] == ["a"]
        await until(lambda: _has_disk_reason(again), 90)

        assert _remount(mounted, "rw") == 0
        await until(lambda: not _has_disk_reason(again), 90)
        _register(again, "b")
        await again.secure(durable=True)
        again.abort()
        await again.left()
        third = await town.start(1, data_dir=mounted)
        assert [each.id for each in third.lookup("orders")] == ["a", "b"]
        found = third.kv.get("app/host")
        assert found is not None
        assert found.text == "10.0.0.7"


async def test_a_file_that_could_not_be_read_is_kept_aside(
    autojump_clock: MockClock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The peer starts without it, and never overwrites data that it has not read."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        _register(peer, "a")
        await peer.leave()
        with monkeypatch.context() as failing:

            def fail(*_: object) -> None:
                raise OSError(errno.EIO, "Input/output error")

            failing.setattr(RegistryFile, "open", fail)
            again = await town.start(1, data_dir=tmp_path)
        assert not again.lookup("orders")
        _register(again, "b")
        await again.secure(durable=True)
        aside = RegistryFile(tmp_path / "registry.db.unread")
        assert "i\norders\na" in aside.read().parts["p1"].records
        aside.close()


async def test_a_stop_waits_for_all_writes_to_a_slow_disk(
    autojump_clock: MockClock,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    do = Worker.do

    async def do_slowly(worker: Worker, work):
        await trio.sleep(25)
        return await do(worker, work)

    async with open_town() as town:
        other, peer = await town.start(1), await town.start(2, data_dir=tmp_path)
        other.kv.put("theirs", "1")
        await until(lambda: peer.kv.get("theirs"), 10)
        with monkeypatch.context() as patch:
            patch.setattr(Worker, "do", do_slowly)
            peer.kv.put("mine", "2")
            await peer.leave()
        other.abort()
        await other.left()
        restarted = await town.start(2, data_dir=tmp_path)
        assert restarted.kv.keys() == ["mine", "theirs"]
    assert "gave up" not in caplog.text


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
async def test_a_disk_fails_and_ages_until_it_has_all_that_it_missed(
    autojump_clock, tmp_path, disk, restarts
):
    async with open_town() as town:
        other, peer = await town.start(1), await town.start(2, data_dir=tmp_path)
        await trio.sleep(70)
        disk.is_nearly_full = True
        other.kv.put("large", bytes(2000))
        await until(lambda: _has_disk_reason(peer), 70, 0.5)
        failed_at = wall()
        for number in range(5):
            peer.kv.put("small", str(number))
            await peer.secure(durable=True)
            assert _has_disk_reason(peer)
            await trio.sleep(10)
        if restarts:
            await peer.leave()
            peer = await town.start(2, data_dir=tmp_path)
            await until(lambda: _has_disk_reason(peer), 70, 0.5)
        assert failed_at - 2 < kept_sign(tmp_path) <= failed_at

        disk.is_nearly_full = False
        await until(lambda: not _has_disk_reason(peer), 31, 0.5)
        assert kept_sign(tmp_path) > wall() - 2
        file, kept = open_file(tmp_path)
        file.close()
        assert any(record.endswith("large") for record in kept.parts["p1"].records)


@pytest.mark.long
@pytest.mark.parametrize("seconds", [1, 65])
async def test_a_disk_that_hangs_fails_and_a_slow_one_does_not(
    autojump_clock, tmp_path, monkeypatch, caplog, seconds
):
    do = Worker.do

    async def do_slowly(worker, work):
        await trio.sleep(seconds)
        return await do(worker, work)

    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        await trio.sleep(5)
        began = wall()
        with monkeypatch.context() as patch:
            patch.setattr(Worker, "do", do_slowly)
            for number in range(60):
                peer.kv.put("key", str(number))
                await trio.sleep(0.5)
            if seconds == 1:
                await peer.secure(durable=True)
                assert "cannot write" not in caplog.text
                assert kept_sign(tmp_path) > wall() - 3
            else:
                with pytest.raises(Unavailable, match=r"not on disk.*has not responded"):
                    await peer.secure(durable=True)
                assert began - 2 < kept_sign(tmp_path) < began + 2
        await until(lambda: not _has_disk_reason(peer), 45, 0.5)
        await peer.secure(durable=True)


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_deleted_directory_is_a_failing_disk(autojump_clock, tmp_path, is_replaced):
    directory = tmp_path / "data"
    async with open_town() as town:
        peer = await town.start(1, data_dir=directory)
        await trio.sleep(5)
        shutil.copytree(directory, tmp_path / "copy")
        shutil.rmtree(directory)
        if is_replaced:
            (tmp_path / "copy").rename(directory)
        await until(lambda: _has_disk_reason(peer), 3, 0.5)
        peer.kv.put("key", "1")
        with pytest.raises(Unavailable, match=r"not on disk.*deleted or replaced"):
            await peer.secure(durable=True)


@pytest.mark.parametrize("is_moved_back", [False, True])
async def test_a_moved_directory_loses_no_write(autojump_clock, tmp_path, is_moved_back):
    directory = tmp_path / "data"
    async with open_town() as town:
        peer = await town.start(1, data_dir=directory)
        await trio.sleep(5)
        moved = directory.rename(tmp_path / "moved")
        peer.kv.put("early", "1")
        await until(lambda: _has_disk_reason(peer), 3, 0.5)
        peer.kv.put("late", "2")
        if is_moved_back:
            moved = moved.rename(directory)
            await until(lambda: not _has_disk_reason(peer), 31, 0.5)
        await peer.leave()

        peer = await town.start(1, data_dir=moved)
        assert [peer.kv.get(key).value for key in ("early", "late")] == [b"1", b"2"]


@pytest.mark.parametrize(
    ("code", "ending"),
    [
        (sqlite3.SQLITE_IOERR_SHMMAP, "into shared memory; move the directory to a local one"),
        (sqlite3.SQLITE_IOERR_WRITE, "free some space, or repair the disk"),
    ],
)
async def test_a_file_system_without_shared_mappings_is_named(
    autojump_clock, tmp_path, monkeypatch, caplog, code, ending
):
    class Connection(sqlite3.Connection):
        def execute(self, *_):
            error = sqlite3.OperationalError("disk I/O error")
            error.sqlite_errorcode = code
            raise error

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        _register(peer, "a")
        await until(lambda: _has_disk_reason(peer), 5)
    (line,) = (line for line in caplog.messages if "cannot write" in line)
    assert line.endswith(ending)
