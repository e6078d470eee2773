"""Definitions of checks on disk, which last as long as their instances."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from stat import S_IMODE

import trio
from trio.testing import MockClock
from virtual.cores import gossip

from gossamer.gossip import Gossip
from gossamer.peers.runtime.storage import DataDirectory, DiskWriter, EarlierLife, Worker
from gossamer.peers.state.disk import Definitions, Journal
from gossamer.peers.state.records import instance_record_key
from gossamer.peers.state.registry import Registry
from gossamer.peers.system.process import Supervisor


class Life:
    """One run of a peer that has only a core and a disk."""

    def __init__(self, core: Gossip, disk: DiskWriter) -> None:
        self._core = core
        self._disk = disk

    @property
    def definitions(self) -> Definitions:
        """The definitions of its instances' checks."""
        return self._disk.journal.definitions

    def begin(self, *ids: str) -> None:
        for each in ids:
            self._core.publish(instance_record_key(("orders", each)), b"", trio.current_time())
        self._hear()

    def end(self, id: str) -> None:
        assert self._core.withdraw(instance_record_key(("orders", id)), trio.current_time())
        self._hear()

    async def secured(self) -> None:
        """Return when everything is on disk."""
        await self._disk.secured()

    def _hear(self) -> None:
        now = trio.current_time()
        self._disk.journal.handle_all(self._core.take_output(now).events, now)


@asynccontextmanager
async def _life(directory: Path, *returned: str) -> AsyncIterator[Life]:
    """Run a peer. Its instances `returned` are registered again before the disk writer starts."""
    storage = DataDirectory.open(directory, "a")
    earlier = await EarlierLife.find(directory, storage, 0.0, Worker(in_place=True))
    core = gossip("a")
    for each in returned:
        core.publish(instance_record_key(("orders", each)), b"", trio.current_time())
    disk = DiskWriter(core, storage, earlier, wall=trio.current_time, seeds=tuple, changed=tuple)
    noops, now = Registry(core, wall=trio.current_time).noops, trio.current_time()
    disk.attach(Journal(core, disk, noops, now, preserved=tuple, awaited=dict, last_mark=dict))
    async with trio.open_nursery() as nursery:
        await nursery.start(disk.serve, Supervisor())
        yield Life(core, disk)
        nursery.cancel_scope.cancel()
    storage.close()


async def test_definitions_return_with_their_instances(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The latest definition of each instance returns, from a file that other users cannot read."""
    async with _life(tmp_path) as life:
        life.begin("a", "b", "c")
        for each in ("a", "b", "c", "unknown"):
            life.definitions.keep("orders", each, b"first")
        life.definitions.keep("orders", "a", b"second")
        life.definitions.keep("orders", "b", None)
        await life.secured()
    assert S_IMODE((tmp_path / "registry.db").stat().st_mode) == 0o600

    async with _life(tmp_path, "a", "b") as life:
        assert life.definitions.found == {("orders", "a"): b"second"}
    async with _life(tmp_path, "a", "b", "c") as life:
        assert life.definitions.found == {("orders", "a"): b"second"}


async def test_a_definition_ends_with_its_instance(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """A definition ends with its instance.

    This holds even if another one takes the id before anything is written.
    """
    async with _life(tmp_path) as life:
        life.begin("a")
        life.definitions.keep("orders", "a", b"first")
        await life.secured()
        life.end("a")
        life.begin("a")
        assert not life.definitions.found
    async with _life(tmp_path, "a") as life:
        assert not life.definitions.found
