"""After all peers have stopped, the mesh restores its keys from disk."""

from pathlib import Path

from trio.testing import MockClock
from virtual.whole_peers import open_town, until


async def test_keys_survive_the_end_of_all_peers(autojump_clock: MockClock, tmp_path: Path) -> None:
    """The history and large values are restored too, although the peers were killed."""
    large = bytes(range(256)) * 400
    async with open_town() as town:
        one = await town.start(1, data_dir=tmp_path / "1")
        two = await town.start(2, data_dir=tmp_path / "2")
        one.kv.put("key", "first")
        one.kv.put("key", "second")
        two.kv.put("image", large)
        one.kv.put_all({"a": "1", "b": "2"})
        await until(lambda: len(one.kv.keys()) == len(two.kv.keys()) == 4, 30)
        await one.secure(durable=True)
        await two.secure(durable=True)
        one.abort()
        two.abort()
        await one.left()
        await two.left()

        one = await town.start(1, data_dir=tmp_path / "1")
        assert [each.text for each in one.kv.history("key")] == ["second", "first"]
        two = await town.start(2, data_dir=tmp_path / "2")
        await until(lambda: len(one.kv.keys()) == len(two.kv.keys()) == 4, 30)
        for peer in one, two:
            found = peer.kv.get("image")
            assert found is not None
            assert found.value == large


async def test_a_disk_has_the_keys_of_a_peer_that_left_just_before(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The last peer stops before it has taken over the other's keys."""
    async with open_town() as town:
        one = await town.start(1)
        two = await town.start(2, data_dir=tmp_path / "2")
        one.kv.put("key", "value")
        await one.secure(replicas=1)
        await one.leave()
        await two.leave()

        two = await town.start(2, data_dir=tmp_path / "2", join=())
        found = two.kv.get("key")
        assert found is not None
        assert found.text == "value"
