"""`peer.kv` in programs on trio, in threads and on asyncio."""

import asyncio

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import open_town

from gossamer import PeerConfig, run_in_thread
from gossamer.asyncio import open_peer
from gossamer.peers import Changed
from gossamer.testing import memory_mesh


async def test_two_programs_share_keys_and_follow_them(autojump_clock: MockClock) -> None:
    """A watch begins with the present keys, then reports changes and deletions under its prefix."""
    async with memory_mesh(2) as mesh:
        one, two = mesh.peers
        one.kv.put("app/a", "1")
        one.kv.put("other", b"\0")
        with one.kv.watch("app/") as watch:
            found = await anext(watch)
            assert (found.key, found.text, found.by) == ("app/a", "1", "peer-0")
            index = one.kv.index
            two.kv.put("other", b"\1")
            two.kv.put("app/b", "2", by="deploy")
            found = await anext(watch)
            assert (found.key, found.text, found.by) == ("app/b", "2", "deploy")
            assert await one.kv.changed("app/", index) == one.kv.index
            await mesh.agreed()
            assert two.kv.delete("app/a")
            found = await anext(watch)
            assert (found.key, found.is_deleted) == ("app/a", True)
        assert [each.key for each in one.kv.items("app/")] == ["app/b"]


@pytest.mark.long
async def test_a_peer_that_leaves_hands_its_last_write_over(autojump_clock: MockClock) -> None:
    """Other peers have its last write before it is gone, even one too large for a datagram."""
    async with memory_mesh(3) as mesh:
        mesh.peers[0].kv.put("key", "x" * 4096)
        await mesh.peers[0].leave()
        await trio.sleep(60)
        for peer in mesh.peers[1:]:
            assert [len(each.value) for each in peer.kv.items()] == [4096]


async def test_a_peer_takes_over_keys_that_its_own_program_never_reads(
    autojump_clock: MockClock,
) -> None:
    """The last copy of a key is often at a peer that has no other use for the store."""
    async with open_town() as town:
        writer, other = await town.start_many(2)
        writer.kv.put("key", "value")
        await writer.leave()
        await trio.sleep(60)
        assert other.info().counters["kv_adopted"] == 1
        assert other.kv.get("key") == writer.kv.get("key")


async def test_a_peer_without_keys_warns_before_its_room_is_full(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The store looks after the room of all records, so it starts although there is no key."""
    async with open_town() as town:
        peer = await town.start(1, registry={"instances": 10})
        for number in range(9):
            peer.register("orders", port=80, id=f"orders-{number}")
            await trio.sleep(2)
    assert "instances use 80% of their quota" in caplog.text


@pytest.mark.sockets
def test_threads_and_asyncio_have_the_same() -> None:
    """Reads are plain calls. Watches are iterators in threads, and async iterators on asyncio."""
    config = PeerConfig(name="a", bind="127.0.0.1:0")
    with run_in_thread(config) as peer:
        worker = peer.register("orders", port=80)
        assert peer.kv.put("worker", "busy", instance=worker).instance == f"orders/{worker.id}"
        [found] = peer.kv.put_all({"worker": "idle"}, ttl=60, instance=worker)
        assert found.instance == f"orders/{worker.id}"
        assert found.expires_at is not None
        assert peer.kv.delete("worker")
        peer.kv.put("key", "value")
        with peer.kv.watch() as watch:
            assert next(watch) == peer.kv.get("key")

    async def main() -> None:
        async with open_peer(config) as peer:
            peer.kv.put("key", "value")
            with peer.kv.watch() as watch:
                assert await anext(watch) == peer.kv.get("key")

    asyncio.run(main())


@pytest.mark.sockets
def test_cas_blocks_in_threads_and_is_awaited_on_asyncio() -> None:
    config = PeerConfig(name="a", bind="127.0.0.1:0")
    with run_in_thread(config) as peer:
        written = peer.kv.put("a", "1", cas=0)
        with pytest.raises(Changed):
            peer.kv.put("a", "2", cas=0)
        assert peer.kv.delete("a", cas=written.stamp) is True

    async def main() -> None:
        async with open_peer(config) as peer:
            written = await peer.kv.put("a", "1", cas=0)
            with pytest.raises(Changed):
                await peer.kv.delete("a", cas=0)
            assert await peer.kv.delete("a", cas=written.stamp) is True

    asyncio.run(main())
