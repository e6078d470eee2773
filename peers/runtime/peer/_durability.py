"""Waits until other peers have this one's records, and drains instances."""

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

import trio

from gossamer.gossip import Gossip
from gossamer.peers.model import (
    BadInput,
    Conflict,
    Instance,
    NotFound,
    TooLarge,
    Unavailable,
    check_grace,
)
from gossamer.peers.runtime.health import CheckScheduler
from gossamer.peers.state.assembly import PeerState
from gossamer.peers.state.records import is_outside_server
from gossamer.peers.state.registry import Registry
from gossamer.peers.system.log import logger

from ._lifecycle import Lifecycle

# In seconds. A member that dies sends no datagram that would end the wait.
LOOK_AGAIN = 0.25


async def wait_for_holders(
    gossip: Gossip, life: Lifecycle, instance: Instance, peers: int
) -> tuple[str, ...]:
    """Return the names of `peers` other peers when they have an instance of this peer."""
    if type(peers) is not int or peers < 1:
        raise BadInput("peers", f"peers must be an integer, at least 1, not {peers!r}")
    if instance.owner != gossip.name:
        raise Conflict(
            f"instance {instance.id!r} is owned by {instance.owner}: ask that peer", field="id"
        )
    return await confirmed(gossip, life, peers)


async def confirmed(
    gossip: Gossip, life: Lifecycle, peers: int, *, siblings: bool = False
) -> tuple[str, ...]:
    """Return the names of `peers` other peers when they have all present records of this one."""
    with life.acting() as now:
        receipt = gossip.confirm(peers, now, among=None if siblings else is_outside_server)
    try:
        while not receipt.complete:
            life.check_running()
            if receipt.cancelled:
                raise Unavailable("too many calls wait for confirmations: try again later")
            await life.datagram()
    finally:
        receipt.cancelled = True
    return tuple(receipt.holders)


async def wait_for_all(gossip: Gossip, life: Lifecycle) -> None:
    """Return when every living member has all present records of this peer, or it leaves."""
    receipt = gossip.confirm(sys.maxsize, trio.current_time())
    try:
        while life.is_running and any(
            member.status.living and name != gossip.name and name not in receipt.holders
            for name, member in gossip.members.items()
        ):
            with trio.move_on_after(LOOK_AGAIN):
                await life.datagram()
    finally:
        receipt.cancelled = True


# In seconds; both together are shorter than the timeout of clients.
_TAKEOVER_WITHIN, _SPREAD_WITHIN = 7.0, 1.0
# In seconds: half of the time that a peer has before it leaves.
_TAKEOVER_AT_LEAVE = 1.0
_TAKEOVER_POLL = 0.05
_NOT_TAKEN_OVER = (
    "some keys or permanent instances of forgotten members are still only in the peers' memory:"
    " do not restart peers or rely on a snapshot for another minute, nor while a peer reports"
    " keys-without-room"
)


async def _poll_while(is_pending: Callable[[], object], seconds: float) -> None:
    with trio.move_on_after(seconds):
        while is_pending():  # noqa: ASYNC110 - the end of a takeover raises no event
            await trio.sleep(_TAKEOVER_POLL)


async def finish_takeover(state: PeerState) -> None:
    """Let a takeover end before a peer leaves, since its disk stores only what is in a part."""
    await _poll_while(state.has_stranded, _TAKEOVER_AT_LEAVE)


async def finish_forget(gossip: Gossip, state: PeerState, life: Lifecycle) -> str | None:
    """Wait until live members hold the data of forgotten ones; return a warning if they do not."""
    # The core removes members in batches, so their parts may still be there.
    await _poll_while(
        lambda: state.has_stranded() or gossip.statistics()["removals"], _TAKEOVER_WITHIN
    )
    if state.has_stranded():
        logger.warning(_NOT_TAKEN_OVER, extra={"peer": gossip.name})
        return _NOT_TAKEN_OVER
    if state.kv.has_own or state.registry.permanents.has_own:
        with trio.move_on_after(_SPREAD_WITHIN):  # the next snapshot may be another peer's
            await wait_for_all(gossip, life)
    return None


# Instances that go out of service before they end.
#
# If a service ends immediately, calls fail until all callers have an updated list. So its instance
# becomes `OUT_OF_SERVICE` first: lookups leave it out, and new calls go elsewhere, while the
# service completes its present ones. The instance ends when all living members have the new status,
# or when the given time is over.
#
# `deregister` with a drain is a stored decision (registry/view/_draining.py), which the task here
# only shortens. A program that drains its own instances waits for their removal itself.

# In seconds: for callers that chose the instance just before the change.
_LAST_CALLS = 0.2
# Instances that are read before other tasks run.
_READ_SLICE = 512
_OUT = "OUT_OF_SERVICE"

_Subject = tuple[str, str]


class Drains:
    """Takes instances out of service, and ends them later, at the latest when the peer leaves."""

    def __init__(
        self, gossip: Gossip, registry: Registry, life: Lifecycle, checks: CheckScheduler
    ) -> None:
        self._gossip = gossip
        self._registry = registry
        self._life = life
        self._checks = checks
        # The instances that this program drains; a successor may register them meanwhile.
        self._leaving: dict[_Subject, None] = {}
        life.when_leaving(self._prepare_leave)

    def _prepare_leave(self, now: float) -> None:
        self._end(list(self._leaving), now)
        self._registry.prepare_leave(now)

    async def drain(self, grace: float) -> None:
        """End all instances that this program has registered."""
        seconds = check_grace("grace", grace)
        if not self._life.is_running:
            return  # they have ended with this peer
        with trio.CancelScope(shield=True):  # if cancelled, `_finish` ends all of them
            own = []
            for number, instance in enumerate(self._registry.finding.own("process"), 1):
                own.append((instance.service, instance.id))
                if number % _READ_SLICE == 0:
                    await trio.lowlevel.checkpoint()
            await self._life.act_in_slices(self._take_out_own, own)
        if self._leaving:
            await self._finish(list(self._leaving), seconds, self._end)

    def _take_out_own(self, subjects: Iterable[_Subject], now: float) -> None:
        me = self._gossip.name
        for subject in subjects:
            with suppress(NotFound), self._logged(*subject):  # it may have ended meanwhile
                instance = self._registry.get(*subject, me)
                if instance.permanent or self._goes_on(instance):
                    continue
                if self._registry.readiness.joined:
                    self._take_out(instance, now)
                else:
                    # It cannot know who shares the instance, and a removal would hit them too.
                    self._checks.end(*subject)
                    self._registry.withdraw(*subject, now)

    def start_drain(
        self, service: str, id: str, grace: float, *, owner: str | None, stamp: str | None
    ) -> Instance:
        """Deregister one instance of any owner; lookups show it as out of service for a while."""
        seconds = check_grace("drain", grace)
        with self._life.acting() as now:
            instance = self._registry.deregister(
                service, id, now, owner=owner, stamp=stamp, drain=seconds
            )
        if owner in (None, self._gossip.name):  # else a local service with this id may remain
            self._checks.end(service, id)
        if self._registry.is_draining(service, id):
            self._life.run_drain(partial(self._finish, [(service, id)], seconds, self._end_early))
        return instance

    def _end_early(self, subjects: Iterable[_Subject], now: float) -> None:
        for subject in subjects:
            self._registry.end_drain(*subject, now)

    # Processes that share a port may share an instance. It stays as long as one of them lives.
    def _goes_on(self, instance: Instance) -> bool:
        return self._registry.finding.goes_on((instance.service, instance.id))

    def _take_out(self, instance: Instance, now: float) -> None:
        subject = instance.service, instance.id
        self._checks.end(*subject)
        shown = self._registry.find(*subject)
        if shown is None or shown.owner != instance.owner:  # lookups do not show it
            self._registry.deregister(*subject, now, owner=instance.owner)
            return
        instance = self._registry.report(*subject, _OUT, checks=(), now=now)
        if instance.status == "UP":  # an operator has set that; it ends with the instance
            self._registry.clear_status(*subject, now=now)
        self._leaving[subject] = None

    async def _finish(
        self,
        subjects: list[_Subject],
        seconds: float,
        end: Callable[[Iterable[_Subject], float], None],
    ) -> None:
        try:
            with trio.move_on_after(seconds) as scope:
                await wait_for_all(self._gossip, self._life)
                await trio.sleep(_LAST_CALLS)
            if scope.cancelled_caught:
                logger.warning(
                    "not all peers have confirmed within %g s that %s of %s is out of service:"
                    " their callers may still call it",
                    seconds,
                    subjects[0][1],
                    subjects[0][0],
                    extra={"peer": self._gossip.name},
                )
        finally:
            with trio.CancelScope(shield=True):
                await self._life.act_in_slices(end, subjects)

    def _end(self, subjects: Iterable[_Subject], now: float) -> None:
        me = self._gossip.name
        for subject in subjects:
            if subject not in self._leaving:
                continue
            del self._leaving[subject]
            with suppress(NotFound), self._logged(*subject):  # it may have ended meanwhile
                if self._registry.finding.goes_on(subject):
                    self._registry.withdraw(*subject, now)
                # It stays if it was registered again, or is reported as UP.
                elif self._registry.get(*subject, me).own_status == _OUT:
                    self._registry.deregister(*subject, now, owner=me)

    # A full peer cannot publish a change. The error for one instance must not stop the others.
    @contextmanager
    def _logged(self, service: str, id: str) -> Iterator[None]:
        try:
            yield
        except (TooLarge, Unavailable) as error:
            extra = {"peer": self._gossip.name, "about": (service, id)}
            logger.warning(
                "%s of %s could not be deregistered, and stays until this peer stops: %s",
                id,
                service,
                error,
                extra=extra,
            )
