"""`registry.db.kept`, which 0.21.0 wrote beside its database, loses no record and revives none."""

import sqlite3
from contextlib import closing
from importlib import import_module

import pytest
import trio
from releases.earlier_town import earlier_town
from releases.versions import importable_version
from virtual.whole_peers import ids, open_town, until

pytestmark = pytest.mark.processes
_WRITER = "bba3c6165"  # 0.21.0
_LARGE = "x" * 10_000


async def _stop(peer):
    await trio.sleep(1)
    peer.abort()
    await peer.left()
    await trio.sleep(1)


@pytest.fixture
async def towns(tmp_path, nursery):
    """Yield towns of 0.21.0 and of this version; a peer of the first has written `tmp_path`."""
    async with open_town() as town:
        released = earlier_town(town, nursery, _WRITER)
        peer = await released.start(1, data_dir=tmp_path)
        await peer.joined()
        registration = import_module(f"{importable_version(_WRITER)}.peers.model").Registration
        peer.register("orders", id="forever", address="10.7.0.5", port=1, permanent=True)
        for name, ttl in (("long", 3600), ("short", 30)):
            body = {"port": 1, "ttl": ttl, "namespace": "staging"}
            peer.register_or_replace(registration(service="orders", id=name, source="http", **body))
        peer.kv.put("tied", _LARGE, instance="staging/orders/long")
        await _stop(peer)
        assert (tmp_path / "registry.db.kept").exists()
        yield released, town


async def _start(town, directory):
    peer = await town.start(1, data_dir=directory)
    await peer.joined()
    return peer


def _drop_records(directory):
    """Drop what a rollback to the first release dropped."""
    with closing(sqlite3.connect(directory / "registry.db")) as file, file:
        file.execute("DELETE FROM records WHERE key GLOB '[nvw]*' OR key GLOB '*forever'")


async def test_a_rollback_offers_no_instance_that_was_removed_since(
    autojump_clock, towns, tmp_path, caplog
):
    released, town = towns
    peer = await _start(town, tmp_path)
    peer.deregister("staging/orders", "short")
    await _stop(peer)
    assert ids(await _start(released, tmp_path), "staging/orders") == ["long"]
    assert "rollback" not in caplog.text


async def test_a_copy_with_dropped_records_stays_and_is_named(
    autojump_clock, towns, tmp_path, caplog
):
    _drop_records(tmp_path)
    await _start(towns[1], tmp_path)
    assert (tmp_path / "registry.db.kept").exists()
    assert "registry.db.kept has records that" in caplog.text


async def test_a_damaged_copy_does_no_harm(autojump_clock, towns, tmp_path):
    (tmp_path / "registry.db.kept").write_bytes(b"damaged" * 1000)
    assert ids(await _start(towns[1], tmp_path), "staging/orders") == ["long", "short"]


async def test_a_renamed_copy_brings_the_dropped_records_back(autojump_clock, towns, tmp_path):
    """A lease that has ended does not return."""
    released, town = towns
    _drop_records(tmp_path)
    await trio.sleep(40)
    await _stop(await _start(released, tmp_path))
    (tmp_path / "registry.db.kept.2").rename(tmp_path / "registry.db")

    peer = await _start(town, tmp_path)

    assert (ids(peer, "orders"), ids(peer, "staging/orders")) == (["forever"], ["long"])
    await until(peer.kv.items, 60)
    assert [each.text for each in peer.kv.items()] == [_LARGE]
    peer.deregister("staging/orders", "long")
    await _stop(peer)
    assert ids(await _start(town, tmp_path), "staging/orders") == []
