"""Decides when a change is acknowledged: by a response, by `secure`, or by a program's clean end.

- records/_lasting.py says which changes are lasting, and when they are *saved*. The disk and
  another host are asked at the same time, and the first to have a change saves it.
- A request with such a change waits for that, but only briefly, so that a partition fails no write.
  Its response then has a mark, and `secure` raises. Other changes do not wait.
- `durable` and `replicas` ask for more, for changes of all kinds, and fail after 5 s.
- A leaving peer hands its records over. Without a disk it keeps no copy, so it asks two peers, and
  those with a disk confirm only what that has. If none has confirmed a lasting change, a program
  that would succeed fails. A founder is exempt, since every trial on one machine ends like that.
"""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import islice

import trio

from gossamer.gossip import Backoff, Gossip, Reason
from gossamer.peers.model import BadInput, Conflict, RegistryConfig, Unavailable
from gossamer.peers.state.records import (
    REPLICAS_MOST,
    SAVED_WITHIN,
    STRICT_WITHIN,
    Holders,
    is_outside_server,
    saving_holders,
)
from gossamer.peers.system.log import logger
lazy from gossamer.peers.runtime.storage import DiskWriter

from ._durability import LOOK_AGAIN, confirmed
from ._lifecycle import Lifecycle
from ._own_writes import RequestChanges, request_changes

# In seconds: between two confirmations for which nobody waits; it grows while they fail.
_PAUSE_LEAST, _PAUSE_MOST = 0.1, 10.0
# The peers that take the records of a leaving one, so that any one of them may be killed.
_HEIRS = 2

Wait = Callable[[], Awaitable[tuple[str, ...]]]


class Acknowledgement:
    """The `Acknowledgement` of the HTTP server and of Nacos' gRPC."""

    __slots__ = ("_changes", "_save", "_strict")

    def __init__(self, strict: Wait | None, save: Callable[[], Awaitable[bool]] | None) -> None:
        self._strict, self._save = strict, save
        self._changes = RequestChanges(is_strict=strict is not None)
        request_changes.set(self._changes)

    @property
    def is_due(self) -> bool:
        if self._strict is not None:
            return self._changes.has_any
        return self._changes.has_lasting and self._save is not None

    async def wait(self) -> bool:
        if self._strict is not None:
            await self._strict()
            return True
        return self._save is None or await self._save()


class Saving:
    """Waits until the changes at one peer are saved."""

    def __init__(
        self,
        gossip: Gossip,
        life: Lifecycle,
        config: Callable[[], RegistryConfig],
        reasons: Callable[[], tuple[Reason, ...]],
    ) -> None:
        self._gossip = gossip
        self._life = life
        self._config = config
        self._reasons = reasons
        # How many of `OwnWrites.lasting` are known to be saved.
        self._saved = 0
        self._loss: Unavailable | None = None

    # Requests and `secure`

    def acknowledge(
        self, durable: bool | None = None, replicas: int | None = None
    ) -> Acknowledgement:
        """As `Acknowledge`."""
        return Acknowledgement(
            self._strict(durable, replicas), None if durable is False else self._save
        )

    def securing(self, durable: bool | None, replicas: int | None) -> Wait | None:
        """As `Catalog.securing`."""
        is_bare = durable is None and replicas is None
        return self._strict(durable, replicas) or (self._save_or_raise if is_bare else None)

    def _strict(self, durable: bool | None, replicas: int | None) -> Wait | None:
        config, must_save = self._config(), durable is not False
        durable = config.durable if durable is None else durable
        replicas = config.replicas if replicas is None else replicas
        if type(replicas) is not int or not 0 <= replicas <= REPLICAS_MOST:
            raise BadInput(
                "replicas",
                f"replicas must be an integer from 0 to {REPLICAS_MOST}, not {replicas!r}",
            )
        if durable and self._life.disk is None:
            raise Conflict(
                "this peer has no disk: start it with a data_dir, or omit durable",
                field="durable",
            )
        return partial(self._secure, durable, replicas, must_save) if durable or replicas else None

    def _committed(self) -> int:
        """Return the count of lasting changes, all of which the disk's writer then knows."""
        self._life.drain()  # another request may have deferred its commit
        return self._life.writes.lasting

    async def _secure(self, durable: bool, replicas: int, must_save: bool) -> tuple[str, ...]:
        life, wanted = self._life, self._committed()
        holders: tuple[str, ...] = ()
        with trio.move_on_after(STRICT_WITHIN):
            if durable and life.disk is not None:
                await life.disk.secured()
                self._saved = max(self._saved, wanted)
            if replicas:
                holders = await confirmed(self._gossip, life, replicas)
                self._note_holders(holders, wanted)
            if must_save:  # the replicas may all be on this host
                await self._until_saved(wanted)
            return holders
        missing = replicas - len(holders)
        there = "this peer's disk" if durable or holders else ""
        others = {0: "", 1: "another peer"}.get(missing, f"{missing} other peers")
        where = " and ".join(filter(None, (there, others)))
        raise Unavailable(
            f"the change was applied, but after {STRICT_WITHIN:g} s it is not known to {where}",
            field="replicas" if missing else "durable",
        )

    async def _save_or_raise(self) -> tuple[str, ...]:
        await trio.lowlevel.checkpoint()
        if not await self._save():
            raise Unavailable(
                "the change was applied, but no disk and no other peer has confirmed it, so it may"
                " end with this peer",
                field="replicas" if self._life.disk is None else "durable",
            )
        return ()

    async def _save(self) -> bool:
        """Wait briefly until all lasting changes so far are saved; return whether they are."""
        wanted = self._committed()
        if wanted and self._life.disk is None and not self._others(is_outside_server):
            return False  # the peers that had them are gone
        with trio.move_on_after(SAVED_WITHIN):
            await self._until_saved(wanted)
        return self._saved >= wanted

    async def _until_saved(self, wanted: int) -> None:
        """Return when so many lasting changes are saved, or nothing is left to save them."""
        disk = self._life.disk
        if self._saved < wanted and disk is not None and disk.is_working:
            await self._sync_or_copy(disk, wanted)
        if self._saved < wanted:
            await self._copy(1, self._saving_holders())

    async def _sync_or_copy(self, disk: DiskWriter, wanted: int) -> None:
        """Return when the disk or another host has saved so many changes, or the disk fails."""

        async def sync() -> None:
            with suppress(Unavailable):
                await disk.secured()
                self._saved = max(self._saved, wanted)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(sync)
            await self._copy(1, self._saving_holders())
            if self._saved >= wanted:
                nursery.cancel_scope.cancel()

    def _saving_holders(self) -> Holders:
        disk = self._life.disk
        return saving_holders(has_working_disk=disk is not None and disk.is_working)

    def _note_holders(self, names: Iterable[str], wanted: int) -> None:
        """Note that these members have so many lasting changes."""
        gossip, saves = self._gossip, self._saving_holders()
        if any(saves(member, gossip) for member in map(gossip.members.get, names) if member):
            self._saved = max(self._saved, wanted)

    def _others(self, among: Holders | None) -> int:
        """Count the other living members, up to `_HEIRS`."""
        gossip = self._gossip
        found = (1 for member in gossip.living_members() if among is None or among(member, gossip))
        return sum(islice(found, _HEIRS))

    async def _copy(self, peers: int, among: Holders | None, *, stored: bool = False) -> None:
        """Return when so many other peers have all records of this one, or all that there are."""
        life, wanted = self._life, self._life.writes.lasting
        if life.is_over or not self._others(among):
            return
        receipt = self._gossip.confirm(peers, trio.current_time(), among=among, stored=stored)
        life.drain()
        try:
            with trio.CancelScope() as scope:
                while len(receipt.holders) < min(peers, self._others(among)):
                    if receipt.cancelled or life.is_over:
                        break
                    if receipt.holders:  # the others may be dead, and not yet known as such
                        scope.deadline = min(scope.deadline, trio.current_time() + SAVED_WITHIN)
                    with trio.move_on_after(LOOK_AGAIN):
                        await life.datagram()
        finally:
            receipt.cancelled = True
            if life.disk is not None:
                self._note_holders(receipt.holders, wanted)
            elif receipt.holders:  # a leaving peer may have only its siblings
                self._saved = max(self._saved, wanted)

    # The end of a peer

    async def confirm_in_background(self) -> None:
        """Learn which changes another peer has, until cancelled; at the end it may be too late."""
        backoff, writes = Backoff(_PAUSE_LEAST, _PAUSE_MOST), self._life.writes
        while True:
            await writes.exceed(self._saved)
            wanted = writes.lasting
            if writes.is_last_of_request:
                await trio.sleep(_PAUSE_LEAST)  # it usually asks for itself
            if not self._others(is_outside_server):
                await self._life.changed()
                backoff.reset()
            elif self._saved < wanted:
                with trio.move_on_after(SAVED_WITHIN):
                    await self._copy(1, is_outside_server, stored=True)
            if self._saved >= wanted:
                backoff.reset()
            await trio.sleep(backoff.next_delay())

    async def hand_over(self, *, holds_records: bool) -> None:
        """Return when other peers have the records of this leaving one, or nobody can take them."""
        if self._would_lose():
            self._life.when_over(self._report_loss)
            while not self._gossip.joined:
                await self._life.changed()
        elif not (holds_records or self._life.writes.lasting):
            return
        has_disk = self._life.disk is not None
        among = is_outside_server if self._others(is_outside_server) else None
        await self._copy(1 if has_disk else _HEIRS, among, stored=not has_disk)

    def _would_lose(self) -> bool:
        writes = self._life.writes
        return self._life.disk is None and self._saved < writes.lasting and writes.holds_lasting

    def _report_loss(self) -> None:
        gossip = self._gossip
        if not self._would_lose():
            return
        self._saved = self._life.writes.lasting  # it may be called twice
        is_alone = any(reason.code == "alone" for reason in self._reasons())
        if gossip.has_founded and not is_alone:
            return
        if is_alone or not gossip.joined:
            why, suspects = "has reached no seed", "its seeds"
        else:
            # Confirmations are datagrams, so a peer that joins over TCP alone gets none.
            why, suspects = "has lost its mesh", "that its seeds run and UDP passes"
        sentence = (
            f"this peer {why}, so its last changes of keys or instances may be lost: check"
            f" {suspects}, and make the changes again"
        )
        logger.error("%s", sentence, extra={"peer": gossip.name})
        if not gossip.has_founded:
            self._loss = Unavailable(sentence, field="replicas")

    def check_handed_over(self, ending: BaseException | None) -> None:
        """Raise `Unavailable` once if changes are lost, unless the program has its own `ending`."""
        loss, self._loss = self._loss, None
        is_success = ending is None or (isinstance(ending, SystemExit) and not ending.code)
        if loss is not None and is_success:
            raise loss
