"""Broadcasts between whole peers: their start and end, their disks, and all kinds of programs."""

import asyncio
import sqlite3
from contextlib import closing

import pytest
import trio
from real.needed import sampled
from virtual.whole_regions import open_regions

from gossamer.testing import memory_mesh


def read(watch):
    return [each.missed or each.text for each in iter(watch.take, None)]


async def test_a_program_gets_those_since_the_start_of_its_peer(autojump_clock):
    async with memory_mesh(1) as mesh:
        a = mesh.peers[0]
        a.broadcast("flush", "before")
        b = await mesh.start()
        await b.joined()
        sent = a.broadcast("flush", "ä")
        a.broadcast("other")
        await mesh.agreed()
        watch = b.broadcasts("flush")
        assert (await anext(watch), read(watch)) == (sent, [])
        assert [each.name for each in b.kept_broadcasts()] == ["flush", "other"]
        assert (a.statistics()["broadcasts_sent"], b.statistics()["broadcasts_received"]) == (3, 2)


async def test_a_program_that_sends_and_ends_at_once_loses_nothing(autojump_clock):
    async with memory_mesh(2) as mesh:
        watches = [each.broadcasts() for each in mesh.peers]
        for turn in range(3):
            short = await (mesh.restart(2) if turn else mesh.start())
            short.broadcast("x", str(turn))
            await short.leave()
        assert [read(each) for each in watches] == [["0", "1", "2"]] * 2


@pytest.mark.long
async def test_a_peer_that_leaves_sends_its_backlog_without_pauses(autojump_clock):
    async with memory_mesh(2) as mesh:
        short = await mesh.start()
        began = trio.current_time()
        for each in range(1000):
            short.broadcast("x", f"{each:4000}")
        await short.leave()
        assert trio.current_time() - began < 1
        for each in mesh.peers[:2]:
            assert list(map(int, read(each.broadcasts()))) == list(range(1000))


async def test_a_peer_that_found_nobody_says_so_when_it_leaves(autojump_clock, caplog):
    async with memory_mesh(0) as mesh:
        lonely = await mesh.start(join=["10.9.9.9:7940"])
        lonely.broadcast("x")
        await lonely.leave()
    assert "no other peer has confirmed the broadcasts" in caplog.text


@pytest.mark.long
async def test_they_cause_no_event_no_unknown_record_and_no_write(autojump_clock, tmp_path):
    async with memory_mesh(0) as mesh:
        peers = [await mesh.start(data_dir=tmp_path / name) for name in "ab"]
        await mesh.agreed()
        await trio.sleep(15)

        def traces():
            wanted = ("disk_writes", "unknown_records", "refused_records")
            return [(len(p.events()), [p.statistics()[each] for each in wanted]) for p in peers]

        before = traces()
        peers[0].broadcast("x", "secret")
        await trio.sleep(5)
        assert traces() == before
        for each in peers:
            each.kv.put(each.name, "v")
            await each.leave()
    for name in "ab":
        with closing(sqlite3.connect(tmp_path / name / "registry.db")) as file:
            assert not any(b"secret" in row[0] for row in file.execute("SELECT value FROM records"))


@pytest.mark.long
@pytest.mark.parametrize("end", sampled(["crash", "crash after a write", "leave"], in_ci=["leave"]))
async def test_a_restart_with_a_disk_replays_none_and_hides_no_gap(autojump_clock, tmp_path, end):
    async with memory_mesh(2) as mesh:
        sender = await mesh.start(data_dir=tmp_path)
        sender.register("s", id="i", port=80, permanent=True)
        await mesh.agreed()
        mesh.cut([1])
        mesh.peers[0].broadcast("x", "theirs")
        await trio.sleep(0.1)
        sender.broadcast("y", "own")
        if end == "crash after a write":
            sender.kv.put("k", "v")
        if end == "leave":
            await sender.leave()
        await trio.sleep(1)
        sender = await mesh.restart(2)
        await trio.sleep(1)
        mesh.heal()
        await mesh.agreed()
        await trio.sleep(1)  # late notices wait for those of other senders
        got = [read(each.broadcasts("y")) for each in mesh.peers[:2]]
        assert (got, read(sender.broadcasts())) == ([["own"], [1]], [])
        assert [each.id for each in sender.lookup("s")] == ["i"]


@pytest.mark.long
async def test_they_stay_in_their_region(autojump_clock):
    async with open_regions(eu=2, us=2) as world:
        for each in world["eu"]:
            each.broadcast("x")
        await trio.sleep(5)
        kept = [len(each.kept_broadcasts()) for each in (*world["eu"], *world["us"])]
        assert kept == [2, 2, 0, 0]


def test_threads_and_asyncio_send_and_receive():
    async def on_asyncio(peer):
        peer.broadcast("x", b"\xff")
        with peer.broadcasts("x") as watch:
            return [(await anext(watch)).payload for _ in range(2)]

    with memory_mesh(2) as mesh:
        a, b = mesh.peers
        sent = a.broadcast("x", "1")
        with b.broadcasts() as watch:
            assert next(watch) == sent
            assert asyncio.run(on_asyncio(mesh.on_asyncio().peers[1])) == [b"1", b"\xff"]
            assert next(b.broadcasts(since=watch.place)).text == "\ufffd"
