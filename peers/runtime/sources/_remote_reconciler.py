"""The rule for sources behind an API: old knowledge never gets a new timestamp.

A connection can die unnoticed, so even a source that seems current may have an old list. Therefore:

- An instance is written only when the API has just reported it. If the mesh contradicts an
  unchanged entry, the source reads the whole list again, and that list decides.
- Replicas publish the version of their list. One that is behind another writes nothing, and lists
  again. If that fails or takes long, it copies the other's records, below their timestamps. So the
  newest list survives the replica that read it.
- Departed replicas cannot do that, so the others deregister what only those still have.
- A departed peer may have read the same API with other settings. Of its instances, they deregister
  those that the source knows to be obsolete.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from math import inf

import trio

from gossamer.peers.model import GossamerError, Instance, SourceReplica, SourceState
from gossamer.peers.model.api import SourceCatalog

from ._reconciler import CHANGED, LOOKED_AT, Held, OfferKey, Reconciler, SourceInstance, Subject

# In seconds after a contradiction. Usually, the API reports the same change within the first time.
_RELIST_AFTER = 1.0
_COPY_AFTER = 3.0
# In seconds: how often the registry is compared with the list, without and with a contradiction.
_CHECK_EVERY = 5.0
_RECHECK_EVERY = 0.5
# In seconds. A member that has just crashed confirms nothing.
_REPLICATE_WITHIN = 3.0

Leftovers = dict[Subject, Instance]
"""The instances that only a departed peer has."""


class RemoteReconciler(Reconciler):
    """Keeps the instances of a remote source in step with the newest list that a replica has."""

    def __init__(
        self,
        catalog: SourceCatalog,
        source: str,
        *,
        peer: str,
        relist: Callable[[], object],
        find_failed: Callable[[Sequence[Instance]], Awaitable[Sequence[Instance]]],
        find_obsolete: Callable[[Leftovers], Leftovers] = lambda _: {},
    ) -> None:
        """`relist` asks the source to read its whole list soon.

        `find_failed` returns those of a departed replica's instances that have ended unasked.
        `find_obsolete` returns those of another group's instances that the present list rules out.
        """
        super().__init__(catalog, source, peer=peer)
        self._link = catalog._source_link(source)
        self._relist = relist
        self._find_failed = find_failed
        self._find_obsolete = find_obsolete
        self.group = self.origin = ""
        """As in `SourceState`."""
        self.is_ready = False
        """Whether the first list is registered, and the mesh has it."""
        self._is_readable = True
        self._lists = self._applied_lists = 0
        self._first_pass = trio.Event()
        self._index, self._next_check = -1, 0.0
        self._read_version = 0
        # Only a change raises these two. Otherwise replicas would outbid each other with each list.
        self._changed_version = 0
        self._registered_version = 0
        # Replicas as they were before the last list; that is newer, whatever their versions say.
        self._outdated: set[tuple[str, int]] = set()
        # The version of a replica that this peer waits to reach, and since when.
        self._awaited_version, self._behind_since = 0, inf
        # Entries that the mesh contradicts, with the time; and those that a later list confirms.
        self._disputed: dict[OfferKey, float] = {}
        self._confirmed: set[OfferKey] = set()
        self._swept: list[SourceReplica] | None = None

    @property
    def default_address(self) -> str:
        """The address of instances that are offered without one."""
        return self._link.address

    def want(
        self, offers: Iterable[SourceInstance], *, complete: bool = True, version: int = 0
    ) -> None:
        """Replace the list with one that the API has just reported; `version` 0 means none."""
        before = self._offers
        super().want(offers, complete=complete)
        self._lists += 1
        self._read_version = version
        if self._offers != before:
            self._changed_version = version

    @contextmanager
    def listing(self) -> Iterator[None]:
        """Read the whole list in this block, and pass it to `want`."""
        replicas, disputed = self._link.replicas(self.group), set(self._disputed)
        yield
        self._outdated = {(replica.peer, replica.version) for replica in replicas}
        self._confirmed = disputed
        self._awaited_version = 0

    def set_readable(self, is_readable: bool) -> None:
        """Note whether the source follows the changes of its list."""
        if is_readable != self._is_readable:
            self._is_readable = is_readable
            self._news.set()

    async def serve(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Reconcile until cancelled; it has started before the first list."""
        self._link.follow(lambda: self._news.set())  # noqa: PLW0108 - each pass has a new event
        self._publish()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._become_ready)
            task_status.started()
            while not self._catalog.condition().leaving:
                self._news = trio.Event()
                is_settled = await self._step()
                self._publish()
                with trio.move_on_after(_CHECK_EVERY if is_settled else _RECHECK_EVERY):
                    await self._news.wait()
            await trio.sleep_forever()

    async def _become_ready(self) -> None:
        await self._first_pass.wait()
        await self._link.joined()
        with trio.move_on_after(_REPLICATE_WITHIN):
            await self._link.replicated()
        self.is_ready = True

    def _publish(self) -> None:
        is_current = self._is_readable and self._offers is not None and self._first_pass.is_set()
        with suppress(GossamerError):  # the next step tries again
            version = self._registered_version
            self._link.publish(SourceState(self.group, version, is_current, self.origin))

    async def _step(self) -> bool:
        """Do what is due; return False while the mesh contradicts the list."""
        replicas = self._link.replicas(self.group)
        if newer := [replica for replica in replicas if self._is_newer(replica)]:
            await self._catch_up(max(newer, key=lambda replica: replica.version))
            return False
        await self._apply_list()
        await self._sweep(replicas)
        if trio.current_time() - min(self._disputed.values(), default=inf) >= _RELIST_AFTER:
            self._relist()
        return not self._disputed

    def _is_newer(self, replica: SourceReplica) -> bool:
        if not self._read_version:
            # Without a list, this peer has at most the instances of its previous run to correct.
            return replica.is_live and replica.version > 0 and any(self._catalog.own(self._source))
        is_outdated = (replica.peer, replica.version) in self._outdated
        return replica.version > self._read_version and not is_outdated

    async def _catch_up(self, replica: SourceReplica) -> None:
        now = trio.current_time()
        if self._awaited_version <= self._read_version:
            self._awaited_version, self._behind_since = replica.version, now
        is_current = self._is_readable and self._offers is not None
        waited = now - self._behind_since if is_current else inf
        if waited >= _RELIST_AFTER:
            self._relist()
        if waited >= _COPY_AFTER:
            await self._copy(replica)

    async def _copy(self, replica: SourceReplica) -> None:
        self._offers, self._held, self._disputed = None, {}, {}
        lists = self._lists
        for subject in self._link.subjects(replica.peer):
            with suppress(GossamerError):  # this peer is full; the replica still has the instance
                if not self._link.copy(replica.peer, subject):
                    return
            await self._take_turns(CHANGED)
            if self._lists != lists:
                return  # the API has responded meanwhile
        self._read_version = self._registered_version = replica.version
        self._swept = None

    async def _apply_list(self) -> None:
        """Register a new list, or compare the last one with a registry that has changed."""
        offers, version, index = self._offers, self._changed_version, self._catalog.index(None)
        may_differ = self._refused or self._disputed or index != self._index
        is_due = trio.current_time() >= self._next_check and may_differ and self._is_readable
        if offers is None or not (self._lists > self._applied_lists or is_due):
            return
        self._applied_lists, self._index = self._lists, index
        self._next_check = trio.current_time() + _CHECK_EVERY
        await self._reconcile(offers, self._is_complete)
        self._disputed = {key: since for key, since in self._disputed.items() if key in self._held}
        self._registered_version, self._swept = version, None
        self._first_pass.set()

    async def _reconcile_instance(
        self, offer: SourceInstance, held: Held | None, instance: Instance | None
    ) -> Held:
        since = self._disputed.pop(offer.key, trio.current_time())
        is_confirmed = offer.key in self._confirmed
        self._confirmed.discard(offer.key)
        if held is None or held.offer != offer or held.matches(instance) or is_confirmed:
            return await super()._reconcile_instance(offer, held, instance)
        self._disputed[offer.key] = since
        return held

    async def _sweep(self, replicas: Sequence[SourceReplica]) -> None:
        """Deregister what only replicas have that will not copy this peer's list."""
        version = self._registered_version
        # A stale replica has the higher version after the API's database was restored.
        obsolete = [
            replica
            for replica in replicas
            if replica.is_listed
            if not replica.is_live or (not replica.is_current and replica.version > version)
        ]
        relatives = [
            relative
            for relative in self._link.relatives(self.group, self.origin)
            if relative.is_listed and not relative.is_live
            if relative.version <= self._read_version
        ]
        if not version or obsolete + relatives == self._swept:
            return
        self._swept = obsolete + relatives
        for replica in obsolete:
            await self._end_all(replica.peer, await self._leftovers(replica.peer))
        for relative in relatives:
            leftovers = await self._leftovers(relative.peer)
            await self._end_all(relative.peer, self._find_obsolete(leftovers))

    async def _leftovers(self, replica: str) -> Leftovers:
        leftovers = {}
        for subject in self._link.subjects(replica):
            if (instance := self._link.leftover(replica, subject)) is not None:
                leftovers[subject] = instance
            await self._take_turns(LOOKED_AT)
        return leftovers

    async def _end_all(self, replica: str, leftovers: Leftovers) -> None:
        failed = await self._find_failed([*leftovers.values()]) if leftovers else ()
        for subject, instance in leftovers.items():
            # The replica may have returned meanwhile, with a new list.
            present = self._link.leftover(replica, subject)
            if present is not None and present.stamp == instance.stamp:
                await self._end(instance, failed=instance in failed)
