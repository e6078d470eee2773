"""Writes a peer's records to disk in the background.

The peer's own part is written within 50 ms of a change, the parts of other members once a minute,
and all of them for a backup or when the peer ends. It only notes changed keys; a thread writes.
A caller that must know that its change is on disk has the next batch written immediately, and
synced; callers that come during this write share the batch after it.
Lost members stay in the file while lookups show their instances, so a restart keeps these. Their
parts are written soon after the loss.
No-ops count as changes of the own part, but frequent ones may wait for a minute.
Broadcasts are never written; the number of the last own one is, within a minute.

Until this life has joined the mesh again, the own part is written with the epoch and version that
the mesh had of it. So deletions in the mesh win later, however often the peer was started alone.

If the disk is full or cannot be written to, the peer goes on, gives the `reason`, and tries again.
"""

import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

import trio

from gossamer.gossip import (
    Address,
    Event,
    Gossip,
    MeshLeft,
    Operation,
    OwnerState,
    PartChanged,
    PartDropped,
    PartingOrdered,
    Reason,
)
from gossamer.peers.model import Unavailable
from gossamer.peers.state.records import BROADCASTS
from gossamer.peers.system.log import logger
from gossamer.peers.system.process import Supervisor, when_forked

from ._data_directory import FLUSH_REQUEST, DataDirectory
from ._database import PartChange, WriteBatch
from ._downgrade_copy import KeptFile, marked_parts, renew_offers
from ._local_metadata import (
    CHECKS,
    DEPARTED,
    MESH,
    NOOPS,
    UNPLACED,
    Definitions,
    KeptNoops,
    MeshMark,
    UnplacedKeys,
    departed,
)
from ._opening import EarlierLife, open_file, places_of, set_mesh_aside, set_unread_aside
from ._restored_mesh import LayeredMapping

# Keys noted for one part beyond its number of records, such as keys of deleted records.
_SPARE_KEYS = 1000
_OF_BROADCASTS = f"{BROADCASTS}\n"


def _is_stored(key: str) -> bool:
    """Whether a record belongs on the disk; of the family of broadcasts, only the marks do."""
    # The empty key takes a place in the log of changes, and has no record.
    return bool(key) and not (key.startswith(_OF_BROADCASTS) and key.count("\n") > 1)


def _are_broadcasts(operations: Sequence[Operation]) -> bool:
    return bool(operations) and all(key.startswith(_OF_BROADCASTS) for key, _ in operations)


class DirtyKeys:
    """The keys that have changed in each part since it was written.

    If a part has more changed keys than records, the whole part is written instead. So memory is
    bounded even if the disk fails for days.
    """

    def __init__(self, parts: Mapping[str, OwnerState]) -> None:
        self._parts = parts
        # None means that the whole part is to be written.
        self._keys: dict[str, dict[str, None] | None] = {}

    def __iter__(self) -> Iterator[str]:
        """Iterate over the owners whose parts have changed or were dropped."""
        return iter(list(self._keys))

    def __contains__(self, owner: str) -> bool:
        return owner in self._keys

    def has(self, owner: str, key: str) -> bool:
        """Whether a record has changed since it was written."""
        keys = self._keys.get(owner, {})
        return keys is None or key in keys

    def note(self, owner: str, operations: Iterable[Operation] = ()) -> None:
        """Note a change of a part."""
        keys = self._keys.setdefault(owner, {})
        if keys is None:
            return
        keys.update((key, None) for key, _ in operations if _is_stored(key))
        part = self._parts.get(owner)
        if len(keys) > _SPARE_KEYS + (0 if part is None else len(part.records)):
            self._keys[owner] = None

    def note_all(self, owners: Iterable[str]) -> None:
        """Note that the whole parts of these owners must be written."""
        self._keys.update(dict.fromkeys(owners))

    def pop_changes(self, owner: str) -> PartChange | None:
        """Remove and return the noted changes of a part; None if the part does not exist."""
        keys = self._keys.pop(owner, {})
        part = self._parts.get(owner)
        if part is None:
            return None
        records = part.records
        changed = filter(_is_stored, records) if keys is None else keys
        operations: list[Operation] = [(key, records.get(key)) for key in changed]
        return PartChange(owner, part.epoch, part.version, operations, whole=keys is None)


# In seconds.
_GATHER = 0.05
_VIEW_EVERY = 60.0
_SOON = 2.0
# All members are written together, so the pause grows with their number.
_EACH_MEMBER = 0.01
_SIGN_EVERY = 1.0
# Within this time after the start, some peer publishes each key from the disk that still counts.
_PLACED_WITHIN = 300.0
_RETRY_FIRST = 1.0
_RETRY_LAST = 30.0
# A disk that hangs must not keep the process from ending.
_LAST_WRITE = 10.0

# The records of other members in one write, and the number that each part counts as besides.
_BATCH, _OF_PART = 1000, 10

# In a forked process: the files of the other process. A reference keeps Python from closing them.
_of_others: list[object] = []


class DiskWriter:
    """A follower of a core that writes the core's parts and members to the registry's file.

    If the file could not be opened at the start, it tries again.
    """

    def __init__(
        self,
        gossip: Gossip,
        storage: DataDirectory,
        earlier: EarlierLife,
        *,
        wall: Callable[[], float],
    ) -> None:
        self._gossip = gossip
        self._storage = storage
        self._directory, self._file = earlier.directory, earlier.file
        self._second = earlier.second or KeptFile(earlier.directory, gossip.name, earlier.kept)
        # Their records are in the own part again, so its first write removes these parts.
        self._marked = marked_parts(earlier.kept)
        self._is_read = earlier.is_read
        self._wall = wall
        # Epoch and version that the mesh has of the own part; None when this life has joined.
        self._head: tuple[int, int] | None = earlier.kept.head(gossip.name)
        self.definitions = Definitions(gossip, earlier.kept, self._note_own)
        """The definitions of the health checks of this peer's own instances."""
        self._mark = MeshMark()
        self._unplaced = UnplacedKeys(gossip, earlier.kept, earlier.age)
        self.noops = KeptNoops(self._note_noop)
        """This peer's decisions that changed nothing."""
        extra = self.definitions.part, self._mark.part, self._unplaced.part, self.noops.part
        beside = {each.owner: each for each in extra}
        self._unwritten = DirtyKeys(LayeredMapping(beside, gossip.parts))
        # Parts that only the file has are removed from it.
        self._unwritten.note_all([gossip.name, *earlier.kept.parts])
        if self._unplaced.part.records:
            self._unwritten.note_all([UNPLACED])
        self._own = gossip.name, CHECKS, MESH, UNPLACED, NOOPS
        self._worker = earlier.worker
        # The number of changes of the own part, and how many of them are synced.
        self._noted = 1
        self._synced = 0
        self._waiting = 0
        self._is_over = False
        self._written_members: tuple[dict[str, Address], set[str]] | None = None
        self._wanted = trio.Event()
        self._parted = trio.Event()
        self._hurried = trio.Event()
        self._tried = trio.Event()
        self._counts = {"disk_writes": 0, "disk_writes_failed": 0}
        self.reason: Reason | None = None
        """Why a restart would lose new changes; None if it would not."""
        self.changed: Callable[[], object] = lambda: None
        """Called when `reason` has changed, or the core has new events from the disk."""
        self.preserved: Callable[[], Sequence[str]] = tuple
        """Returns the dead members whose instances lookups show."""
        self.awaited: Callable[[], Mapping[str, Address]] = dict
        """Returns the members that only the file has, while lookups show their instances."""
        self.last_mark: Callable[[], Mapping[str, bytes]] = dict
        """Returns the record that stands for this peer's broadcasts."""
        when_forked(self, type(self)._after_fork)

    deadline = float("inf")

    def tick(self, now: float) -> None:
        """Do nothing: `serve` has a clock of its own."""

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """Note the changes to write."""
        for event in events:
            match event:
                case PartChanged(owner, operations) if _are_broadcasts(operations):
                    if owner == self._gossip.name:
                        self._unwritten.note(owner, operations)
                case PartChanged(owner, operations):
                    if owner == self._gossip.name:
                        self._note_own(owner, operations)
                        self.definitions.remove_ended(operations)
                    elif self._is_whole(owner, operations):
                        self._unwritten.note_all([owner])
                    else:
                        self._unwritten.note(owner, operations)
                case PartDropped(owner):
                    self._unwritten.note(owner)
                case PartingOrdered():
                    self._parted.set()
                case MeshLeft():
                    self._head = (0, 0)
                    self._gossip.recall(*self._head, is_new=True)
                    self._unplaced.clear()
                    self._storage.leave_mesh()
                    self._written_members = None
                    self._mark.change(())
                    self._unwritten.note_all(self._own)
                    self._note_own(self._gossip.name, ())
        if self._gossip.knows_mesh:
            changes = self._mark.change(self._gossip.mesh_ids)
            if changes:
                self._note_own(MESH, changes)
                if self._head == (0, 0) and places_of(self._directory, self._gossip.mesh_ids):
                    self._gossip.recall(0, 0)  # this disk has been in that mesh before
            if self._head is not None and self._gossip.joined:
                self._note_own(self._gossip.name, ())

    # Else a newcomer would note each key of the mesh.
    def _is_whole(self, owner: str, operations: Sequence[Operation]) -> bool:
        part = self._gossip.parts.get(owner)
        return part is not None and len(operations) >= len(part.records)

    def statistics(self) -> dict[str, int]:
        """Return the number of writes, and whether the disk fails."""
        return {**self._counts, "disk_failing": int(self.reason is not None)}

    def doubt(self) -> Reason | None:
        """Return `reason`."""
        return self.reason

    async def secured(self) -> None:
        """Return when a loss of power cannot undo any change that this peer has published by now.

        Raises `Unavailable` if the disk fails, or if the peer ends first.
        """
        wanted = self._noted
        self._waiting += 1
        try:
            while self._synced < wanted:
                if self.reason is not None:
                    raise Unavailable(
                        f"the change is made, but not on disk: {self.reason.text}", field="durable"
                    )
                if self._is_over:
                    raise Unavailable(
                        "this peer has ended, and its last changes may not be on disk",
                        field="durable",
                    )
                tried = self._tried
                self._wanted.set()
                self._hurried.set()
                await tried.wait()
        finally:
            self._waiting -= 1

    async def serve(
        self,
        supervisor: Supervisor,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Write until cancelled, and then write the rest."""
        try:
            async with trio.open_nursery() as nursery:
                for task in (self._keep_own, self._keep_view, self._sign_regularly):
                    nursery.start_soon(supervisor.keep, "disk", task)
                task_status.started()
        finally:
            with trio.move_on_after(_LAST_WRITE, shield=True):
                await self._write_own()
                await self._write_view()
                await self._worker.do(self._end_here)
            self._sign()
            self._is_over = True
            self._tried.set()
            self.close()

    def close(self) -> None:
        """Close the file, unless a write hangs; may be called twice."""
        if not self._worker.is_busy:
            self._second.close()
            if self._file is not None:
                self._file.close()

    def _end_here(self) -> None:
        with suppress(sqlite3.Error, OSError):  # leases then count from an earlier write
            self._second.end(self._wall())
        if self._file is not None and self.reason is None:
            renew_offers(self._directory, self._gossip.name, self._file.read)

    def _note_own(self, owner: str, operations: Sequence[Operation]) -> None:
        self._unwritten.note(owner, operations)
        self._noted += 1
        self._wanted.set()

    def _note_noop(self, is_urgent: bool) -> None:
        self._noted += 1
        if is_urgent:
            self._wanted.set()

    def _collect_repeats(self) -> None:
        if changes := self.noops.update():
            self._unwritten.note(NOOPS, changes)

    async def _keep_own(self) -> None:
        pause = _RETRY_FIRST
        while True:
            await self._wanted.wait()
            self._wanted = trio.Event()
            with trio.move_on_after(_GATHER):
                await self._hurried.wait()
            self._hurried = trio.Event()
            if self._head is not None and self._gossip.joined and self._gossip.knows_mesh:
                await self._restore_own_part(self._head)
            await self._write_own()
            if self.reason is None:
                pause = _RETRY_FIRST
            else:
                await trio.sleep(pause)
                pause = min(2 * pause, _RETRY_LAST)
                self._wanted.set()

    async def _restore_own_part(self, head: tuple[int, int]) -> None:
        """Restore this peer's records of this mesh from before it was in another one.

        As with a restored backup, a later state that the mesh has of its part wins.
        """
        gossip = self._gossip
        find = partial(
            EarlierLife.of_earlier_mesh,
            self._directory,
            gossip.name,
            gossip.mesh_ids,
            self._wall(),
            self._worker,
        )
        earlier = await self._worker.do(find)
        self._head = None
        if earlier is not None and (known := earlier.kept.head(gossip.name)) > head:
            if gossip.recall(*known):
                gossip.add_event(earlier.life(gossip.name))
                self.changed()
            self.definitions.restore(earlier.kept)
            self.noops.restore(earlier.kept, trio.current_time())
            self._unwritten.note_all([NOOPS])
            logger.warning(
                "this peer is in an earlier mesh again, and has restored its records from %s",
                earlier.directory,
                extra={"peer": gossip.name},
            )

    async def _keep_view(self) -> None:
        view_at = trio.current_time() + _VIEW_EVERY
        placed_at = trio.current_time() + _PLACED_WITHIN
        while True:
            # After a crash, the next life needs the addresses of the others.
            wait = max(_SOON, _EACH_MEMBER * len(self._gossip.members))
            with trio.move_on_after(min(wait, _VIEW_EVERY)):
                await self._parted.wait()
                self._parted = trio.Event()
                self._written_members = None
                continue
            if trio.current_time() >= view_at:
                if view_at >= placed_at:
                    self._drop_unplaced()
                self._collect_repeats()
                if NOOPS in self._unwritten or self._gossip.name in self._unwritten:
                    self._wanted.set()
                await self._write_view()
                view_at = trio.current_time() + _VIEW_EVERY
            elif any(owner in self._unwritten for owner in self.preserved()):
                await self._write_view()
            elif self._gossip.joined:
                await self._write_members()
                await self._flush_if_requested()

    async def _flush_if_requested(self) -> None:
        request = self._directory / FLUSH_REQUEST
        with suppress(OSError, Unavailable):  # the request stays, and the backup reports that
            if request.exists():
                await self.secured()
                await self._write_view()
                if self.reason is None:
                    request.unlink()

    def _drop_unplaced(self) -> None:
        """Drop the keys from the disk that no peer wants, unless peers only lack the room."""
        reasons = self._gossip.reasons
        if self._unplaced.part.records and all(
            each.code != "keys-without-room" for each in reasons
        ):
            self._unplaced.clear()
            self._unwritten.note_all([UNPLACED])

    # After a crash, the last sign shows the next life when this one ended.
    async def _sign_regularly(self) -> None:
        while True:
            self._sign()
            await trio.sleep(_SIGN_EVERY)

    def _sign(self) -> None:
        try:
            # Without the worker, because this only changes some bytes in the system's cache.
            self._storage.sign(self._wall())
        except OSError as error:
            self._doubt(error)

    async def _write_own(self) -> None:
        self._collect_repeats()
        noted, synced = self._noted, self._waiting > 0
        # Callers that come during this write wait for the next one.
        tried, self._tried = self._tried, trio.Event()
        taken = [
            self._unwritten.pop_changes(owner) for owner in self._own if owner in self._unwritten
        ]
        changes = [self._completed(change) for change in taken if change is not None]
        try:
            if await self._write(WriteBatch(changes, self._marked, synced=synced)):
                self._marked = []
                self._synced = noted if synced else self._synced
        finally:
            tried.set()

    def _completed(self, change: PartChange) -> PartChange:
        """Give the own part its mark of broadcasts, and the version that the mesh knows."""
        if change.owner != self._gossip.name:
            return change
        if mark := self.last_mark():
            change = change._replace(operations=[*{**dict(change.operations), **mark}.items()])
        if self._head is None:
            return change
        epoch, version = self._head
        return change._replace(epoch=epoch, version=version)

    # A few parts at a time, so that a change of the own part never waits for all of them.
    async def _write_view(self) -> None:
        if not self._gossip.joined:
            return  # the file still has records that this peer lacks
        if not await self._write_unplaced():
            return
        owners = iter(self._unwritten)
        while (batch := self._take_some(owners)) is not None:
            if not await self._write(batch):
                return
        await self._write_members()

    def _take_some(self, owners: Iterator[str]) -> WriteBatch | None:
        """Return the changes of the next of these members; None if there are no more."""
        changes, dropped, size = [], [], 0
        for owner in owners:
            if owner in (*self._own, DEPARTED) or owner not in self._unwritten:
                continue
            if owner in self.awaited():
                continue
            if (change := self._unwritten.pop_changes(owner)) is None:
                dropped.append(owner)
            else:
                changes.append(change)
            size += _OF_PART + (0 if change is None else len(change.operations))
            if size >= _BATCH:
                break
        return WriteBatch(changes, dropped) if size else None

    async def _write_unplaced(self) -> bool:
        """Write the keys that the following writes would remove; return whether that succeeded."""
        me = self._gossip.name
        changes = self._unplaced.update(
            lambda owner, key: owner != me or not self._unwritten.has(me, key)
        )
        if changes:
            self._unwritten.note(UNPLACED, changes)
        change = self._unwritten.pop_changes(UNPLACED) if UNPLACED in self._unwritten else None
        return change is None or await self._write(WriteBatch((change,)))

    async def _write_members(self) -> None:
        preserved = set(self.preserved())
        living = dict(self.awaited()) | {
            member.name: member.address
            for member in self._gossip.members.values()
            if member.status.living or member.name in preserved
        }
        living[self._gossip.name] = self._gossip.address
        gone = departed(self._gossip.members.values())
        if (living, gone) == self._written_members:
            return
        part = PartChange(DEPARTED, 1, 1, [(each, b"") for each in sorted(gone)])
        members = [(name, *at) for name, at in living.items()]
        batch = WriteBatch([part] if gone else [], dropped=(DEPARTED,), members=members)
        self._written_members = (living, gone) if await self._write(batch) else None

    async def _write(self, batch: WriteBatch) -> bool:
        """Write a batch in the thread; return whether that succeeded."""
        try:
            await self._worker.do(partial(self._write_here, batch))
        except (sqlite3.Error, OSError) as error:
            self._counts["disk_writes_failed"] += 1
            self._unwritten.note_all([*(each.owner for each in batch.changes), *batch.dropped])
            self._doubt(error)
            return False
        except BaseException:
            # The supervisor starts the task again, which then writes them.
            self._unwritten.note_all([*(each.owner for each in batch.changes), *batch.dropped])
            self._wanted.set()
            raise
        self._counts["disk_writes"] += 1
        self._doubt(None)
        return True

    def _write_here(self, batch: WriteBatch) -> None:
        if self._storage.is_of_another:
            if self._file is not None:
                self._file.close()
                self._file = None
            self._second.close()
            set_mesh_aside(self._directory, self._storage)
        if self._file is None:
            if not self._is_read:
                set_unread_aside(self._directory)
            self._is_read = True
            self._file, _ = open_file(self._directory)
        # Before the records: without the latest epoch, the next life could seem to be an older one.
        self._storage.catch_up()
        self._second.write(batch, self._file.write, self._wall)

    def _doubt(self, error: Exception | None) -> None:
        before = self.reason
        extra = {"peer": self._gossip.name}
        if error is None:
            self.reason = None
            if before is not None:
                logger.info("this peer can write to its data directory again", extra=extra)
        else:
            text = f"this peer cannot write to its data directory: {error}"
            # Keep the first error until a write succeeds, since each change wakes all watchers.
            self.reason = before or Reason("disk", text)
            if before is None:
                logger.warning(
                    "%s; until that works again, a restart would lose new changes: make room, or"
                    " repair the disk",
                    text,
                    extra=extra,
                )
        if self.reason != before:
            self.changed()

    def _after_fork(self) -> None:
        _of_others.extend((self._file, self._second))
