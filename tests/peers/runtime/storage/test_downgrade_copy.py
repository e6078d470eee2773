"""Own records that an earlier version drops are offered afterwards, and can be brought back."""

import sqlite3
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import ids, open_town, until

from gossamer.peers import Peer
from gossamer.peers.model import Registration
from gossamer.peers.runtime.storage import RegistryFile
from gossamer.peers.runtime.storage._downgrade_copy import KeptFile, with_dropped
from gossamer.peers.state.disk import KeptPart, PartChange, StoredState, WriteBatch
from gossamer.peers.state.disk._local_metadata import CHECKS, NOOPS, UNPLACED

_LARGE = "x" * 10_000


class _Host:
    """Starts and stops one peer on one data directory."""

    def __init__(self, town: Any, directory: Path) -> None:
        self._town, self.directory = town, directory

    async def start(self) -> Peer:
        self.peer: Peer = await self._town.start(1, data_dir=self.directory)
        await self.peer.joined()
        return self.peer

    async def stop(self) -> None:
        await trio.sleep(1)
        self.peer.abort()
        await self.peer.left()
        await trio.sleep(1)

    def register(self, service: str, id: str, **fields: Any) -> None:
        fields = {"source": "http", **fields}
        self.peer.register_or_replace(Registration(service=service, id=id, port=1, **fields))

    def go_back(self) -> None:
        """Drop what the earliest version drops of the records in these tests."""
        with closing(sqlite3.connect(self.directory / "registry.db")) as file, file:
            file.execute("DELETE FROM records WHERE key GLOB '[nvw]*' OR key GLOB '*forever'")

    @property
    def offered(self) -> list[Path]:
        return sorted(self.directory.glob("registry.db.kept.*"))


@pytest.fixture
async def host(tmp_path: Path) -> AsyncIterator[_Host]:
    """Yield a host whose peer has had records of all kinds, and has ended."""
    async with open_town() as town:
        host = _Host(town, tmp_path)
        peer = await host.start()
        host.register("orders", "plain")
        host.register("orders", "forever", permanent=True, source="process")
        for name, ttl in (("plain", None), ("long", 3600), ("short", 30), ("gone", None)):
            host.register("orders", name, namespace="staging", ttl=ttl)
        peer.kv.put("tied", _LARGE, instance="staging/orders/plain")
        await trio.sleep(1)
        peer.deregister("staging/orders", "gone")
        await host.stop()
        yield host


async def test_following_the_offer_adds_the_dropped_records(
    autojump_clock: MockClock, host: _Host, caplog: pytest.LogCaptureFixture
) -> None:
    """Changes since the offer stay, and a lease that has ended does not return."""
    host.go_back()
    await trio.sleep(40)
    peer = await host.start()
    assert (ids(peer, "orders"), ids(peer, "staging/orders")) == (["plain"], [])
    (offered,) = host.offered
    assert f"{offered} has this peer's records from before its rollback" in caplog.text
    named = ", ".join(f"instance staging/orders/{each}" for each in ("long", "plain", "short"))
    assert f"(5 in all: instance orders/forever, {named}, key tied)" in caplog.text
    host.register("orders", "since")
    peer.deregister("orders", "plain")
    await host.stop()

    offered.rename(host.directory / "registry.db")
    peer = await host.start()

    assert ids(peer, "orders") == ["forever", "since"]
    assert ids(peer, "staging/orders") == ["long", "plain"]
    await until(peer.kv.items, 60)
    assert [each.text for each in peer.kv.items()] == [_LARGE]
    assert not host.offered
    peer.deregister("staging/orders", "plain")
    await host.stop()
    assert ids(await host.start(), "staging/orders") == ["long"]


async def test_an_ordinary_restart_offers_nothing(autojump_clock: MockClock, host: _Host) -> None:
    """Instances that were deregistered, or whose leases have ended, are not dropped ones."""
    for _ in range(2):
        await trio.sleep(40)
        await host.start()
        await host.stop()
    assert not host.offered


async def test_a_damaged_copy_is_written_again(autojump_clock: MockClock, host: _Host) -> None:
    """The peer has the records in `registry.db`, and goes on."""
    (host.directory / "registry.db.kept").write_bytes(b"damaged" * 1000)
    assert "plain" in ids(await host.start(), "staging/orders")
    await host.stop()
    host.go_back()
    await host.start()
    assert host.directory / "registry.db.kept.2" in host.offered


def _write(directory: Path, *changes: PartChange) -> None:
    with closing(KeptFile(directory, "a", StoredState())) as file:
        file.write(WriteBatch(changes, synced=True), lambda _: None, lambda: 1.0)


def test_other_records_need_no_second_file(tmp_path: Path) -> None:
    """So they cost no second sync."""
    _write(
        tmp_path,
        PartChange("a", 1, 1, [("i\ns\n1", b"\x8f"), ("v\n1\nk", b"\x88"), ("ni\nn/s\n1", None)]),
        PartChange("b", 1, 1, [("ni\nn/s\n1", b"\x8f")]),
        PartChange(CHECKS, 1, 1, [("i\ns\n1", b"{}")]),
        PartChange(NOOPS, 1, 1, [("a\nreport\ns\n1", b"\x83")]),
    )
    assert not list(tmp_path.iterdir())


def test_checks_deletions_and_waiting_keys_are_kept(tmp_path: Path) -> None:
    """Each returns to its own part."""
    records = {
        "a": {"ni\nn/s\n1": b"\x8f", "no\nn/s\n2": b"\x87", "d\n12": b"\x82"},
        CHECKS: {"ni\nn/s\n1": b"{}"},
        UNPLACED: {"v\n1\nk": b"\x88"},
        NOOPS: {"a\ndelete\nk": b"\x83"},
    }
    _write(tmp_path, *(PartChange(at, 1, 1, list(each.items())) for at, each in records.items()))
    file, content = RegistryFile.open(tmp_path / "registry.db.kept")
    file.close()
    parts: dict[str, KeptPart] = dict(with_dropped(content, "a").parts)
    assert {owner: part.records for owner, part in parts.items() if part.records} == records
