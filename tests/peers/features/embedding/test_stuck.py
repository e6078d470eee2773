"""A program can exit although its peer's thread is stuck; a slow close is not cut short."""

import asyncio
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import trio
from real.processes import eventually

from gossamer.asyncio import open_peer
from gossamer.peers import PeerConfig, Unavailable, start_peer
from gossamer.peers.runtime.storage import DiskWriter, _disk_writer
from gossamer.peers.runtime.storage._database import RegistryFile
from gossamer.peers.sdk.embedding import _watchdog
from gossamer.peers.sdk.embedding._thread import WatchedPeerThread, peer_thread
from gossamer.peers.state.assembly import PeerState

pytestmark = pytest.mark.sockets

CONFIG = PeerConfig(name="a", bind="127.0.0.1:0")
# In seconds. Tests stop waiting as soon as the condition is true.
LIMIT = 20.0
STALL = 0.3


@pytest.fixture
def released(monkeypatch):
    """Ends the blocking of a peer's thread; the watchdog is quick meanwhile."""
    monkeypatch.setattr(_watchdog, "_CHECK_INTERVAL", STALL / 10)
    event, threads = threading.Event(), set(threading.enumerate())
    yield event
    event.set()
    for thread in set(threading.enumerate()) - threads:
        if thread.name == "gossamer a":
            thread.join(LIMIT)


@pytest.fixture
def block(monkeypatch, released):
    """Blocks the loop of a peer."""

    def planted_bug():
        released.wait(LIMIT)

    def block_loop(peer):
        peer._bridge.post(planted_bug)
        monkeypatch.setattr(_watchdog, "MAX_STALL", STALL)

    return block_loop


def test_close_gives_up_with_the_stack_and_ends_watches(block, caplog):
    peer = start_peer(CONFIG)
    with ThreadPoolExecutor() as pool:
        watch = peer.watch("orders")
        next(watch)
        watching = pool.submit(list, watch)
        block(peer)
        peer.close()
        # Well before the planted bug ends, since the peer would then close the watch itself.
        assert watching.result(LIMIT / 2) == []
    assert "gave up closing this peer" in caplog.text
    assert "in planted_bug" in caplog.text
    peer.close()


def test_the_block_of_an_asyncio_program_ends(block, caplog):
    async def main():
        async with open_peer(CONFIG) as peer:
            block(peer)
            with pytest.raises(Unavailable, match="is stuck"):
                await peer.drain()

    asyncio.run(main())
    assert "gave up closing this peer" in caplog.text


def test_calls_fail_only_while_the_thread_is_stuck_and_watches_go_on(
    block, released, caplog, monkeypatch
):
    peer = start_peer(CONFIG)
    with ThreadPoolExecutor() as pool:
        watch = peer.watch("orders")
        next(watch)
        watching = pool.submit(next, watch)
        block(peer)
        with pytest.raises(Unavailable, match="is stuck"):
            peer.register("refused", port=80)
        monkeypatch.setattr(_watchdog, "MAX_STALL", LIMIT)
        released.set()
        eventually(lambda: not peer._bridge._is_stuck, LIMIT)
        peer.register("orders", port=80)
        assert len(watching.result(LIMIT)) == 1
    assert not peer.knows("refused")
    peer.close()
    assert caplog.text.count("this peer is stuck") == 1


def test_close_gives_up_on_a_task_that_never_ends(released, caplog, monkeypatch):
    peer = start_peer(CONFIG)

    async def ignore_cancellation():
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(released.wait, LIMIT)

    peer._bridge.call(lambda: peer._target._life.start_soon(ignore_cancellation))
    monkeypatch.setattr(_watchdog, "MAX_CLEANUP", STALL - peer._target._life.leave_time)
    peer.close()
    assert "it has not stopped within" in caplog.text


def test_close_waits_for_a_slow_disk(released, caplog, monkeypatch, tmp_path):
    peer, close, closed = start_peer(CONFIG.merge(data_dir=tmp_path)), RegistryFile.close, []

    def close_slowly(file):
        with monkeypatch.context() as patch:
            patch.setattr(_watchdog, "MAX_STALL", STALL)
            time.sleep(0 if closed else 3 * STALL)
            closed.append(close(file))

    monkeypatch.setattr(RegistryFile, "close", close_slowly)
    peer.close()
    assert closed
    assert "gave up" not in caplog.text


def test_close_waits_for_the_last_write(released, caplog, monkeypatch, tmp_path):
    peer, write, written = start_peer(CONFIG.merge(data_dir=tmp_path)), DiskWriter._write_here, []

    def write_slowly(*arguments):
        with monkeypatch.context() as patch:
            patch.setattr(_watchdog, "MAX_CLEANUP", -2 * LIMIT)  # the time for closing is over
            time.sleep(3 * STALL)
        written.append(write(*arguments))
        return written[-1]

    monkeypatch.setattr(DiskWriter, "_write_here", write_slowly)
    peer.close()
    assert written
    assert "gave up" not in caplog.text


def test_close_reports_a_disk_that_hangs(released, caplog, monkeypatch, tmp_path):
    peer = start_peer(CONFIG.merge(data_dir=tmp_path))
    monkeypatch.setattr(_disk_writer, "_LAST_WRITE", STALL)
    writers = []

    def hang(writer, *_):
        writers.append(writer)
        return released.wait(LIMIT)

    monkeypatch.setattr(DiskWriter, "_write_here", hang)
    peer.kv.put("key", "value")
    peer.close()
    assert "the last changes may not be on disk" in caplog.text
    writers[0]._file.close()  # the peer leaves it to the write that hangs


def test_a_stuck_start_fails(released, monkeypatch):
    start = PeerState.start

    def start_late(*arguments, **options):
        monkeypatch.setattr(_watchdog, "MAX_STALL", STALL)
        released.wait(LIMIT)
        return start(*arguments, **options)

    monkeypatch.setattr(PeerState, "start", start_late)
    with pytest.raises(Unavailable, match="is stuck in its start"):
        start_peer(CONFIG)


def test_a_start_that_resumes_too_late_fails_and_its_peer_leaves(released, monkeypatch):
    start, fail_calls = PeerState.start, WatchedPeerThread.fail_calls

    def start_late(*arguments, **options):
        monkeypatch.setattr(_watchdog, "MAX_STALL", STALL)
        released.wait(LIMIT)
        return start(*arguments, **options)

    def fail_and_resume(thread):
        monkeypatch.setattr(_watchdog, "MAX_STALL", LIMIT)
        fail_calls(thread)
        released.set()

    monkeypatch.setattr(PeerState, "start", start_late)
    monkeypatch.setattr(WatchedPeerThread, "fail_calls", fail_and_resume)
    thread = peer_thread(CONFIG, None)
    assert isinstance(thread.started.exception(LIMIT), Unavailable)
    assert thread.ended.exception(LIMIT) is None


def test_a_slow_disk_at_the_start_is_no_stall(released, caplog, monkeypatch, tmp_path):
    fsync, synced = os.fsync, []

    def sync_slowly(descriptor):
        with monkeypatch.context() as patch:
            patch.setattr(_watchdog, "MAX_STALL", STALL)
            time.sleep(0 if synced else 3 * STALL)
            synced.append(fsync(descriptor))

    monkeypatch.setattr(os, "fsync", sync_slowly)
    start_peer(CONFIG.merge(data_dir=tmp_path)).close()
    assert synced
    assert "is stuck" not in caplog.text


def test_close_waits_for_a_long_drain(released, caplog, monkeypatch):
    peer = start_peer(CONFIG)
    peer._target._life.before_leaving(partial(trio.sleep, 3 * STALL))
    monkeypatch.setattr(_watchdog, "MAX_CLEANUP", STALL)
    peer.close()
    assert "gave up" not in caplog.text
