"""Keeps the registry in step with a source: registers, changes and ends its instances.

The source gives its whole list after each change, and no single steps. So the next pass corrects
everything that was missed, refused, or left by an earlier life of the peer. Passes also run
without a change, since other peers may have ended an instance that is still on the list.

The source decides all fields of an instance. Only if it does not know the status, the service's
own reports stay. Overrides of operators always stay, as for every other registration.

If an offer is refused, its earlier registration stays. If that would run without a refused check,
it gets a failing one instead; a deregistration would also end its override.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from time import time
from typing import NamedTuple

import trio

from gossamer.gossip import compose
from gossamer.peers.inputs import REGISTERED_FIELDS
from gossamer.peers.model import (
    BadInput,
    CheckDefinition,
    FailingComponent,
    GossamerError,
    Instance,
    InstanceStatus,
    KnownStatus,
    NotFound,
    Registration,
    one_name,
)
from gossamer.peers.model.api import Catalog, Metric, Statistic, gauge
from gossamer.peers.system.log import logger
from gossamer.peers.system.process import describe_fault, ends_peer, name_some


def source_metrics(
    source: str, *, instances: int, refused: int, unread: int, left_out: int
) -> Iterator[Metric]:
    """Return the metrics of one source."""

    def of_source(key: str, unit: str, sentence: str) -> Statistic:
        labels = (("source", source),)
        return gauge(f"source_{source}_{key}", unit, sentence, name=f"source_{key}", labels=labels)

    yield Metric(
        of_source(
            "instances", "instances", "Instances that this peer has registered for a source."
        ),
        instances,
    )
    yield Metric(
        of_source(
            "refused",
            "instances",
            "Instances of a source that this peer cannot register; `info` has the reasons.",
        ),
        refused,
    )
    yield Metric(
        of_source(
            "failing",
            "sources",
            "1 while a part of a source cannot be read; its instances are unchanged.",
        ),
        int(unread > 0),
    )
    yield Metric(
        of_source(
            "unread",
            "parts",
            "Files or interfaces of a source that cannot be read; `info` names them.",
        ),
        unread,
    )
    yield Metric(
        of_source(
            "left_out",
            "entries",
            "Services, instances or ports that a source leaves out; the log has the reasons.",
        ),
        left_out,
    )


# In seconds: an instance that another peer has ended is back after this time at the latest.
_AGAIN = 10.0
# The numbers of instances that are read, and changed, before other tasks run.
LOOKED_AT = 64
CHANGED = 8
# It stands for the checks of an instance while one of them is refused.
_UNUSABLE: CheckDefinition = {"name": "unusable", "ttl": "24h"}
_UNUSABLE_OUTPUT = "its peer cannot use one of its checks: that peer's log says why"

Subject = tuple[str, str]
OfferKey = tuple[str, str | None, int]


class SourceInstance(NamedTuple):
    """An instance on the list of a source."""

    registration: Registration
    status: KnownStatus | None = None
    """The status of the service; None if the source does not know it."""
    output: str = ""
    """Why it has this status."""
    problem: GossamerError | None = None
    """Why the source cannot offer it; the log has the reason, and it counts as refused."""
    check_count: int = 0
    """How many checks it has, if the `problem` is that some of them cannot be read."""

    @property
    def key(self) -> OfferKey:
        """Identifies it among the offers of its source."""
        wanted = self.registration
        return wanted.full_name, wanted.id, wanted.place[1] if wanted.id is None else 0

    @property
    def subject(self) -> Subject:
        """The service and the id of its instance; the id is empty if the registry chooses it."""
        return one_name(self.registration.full_name), one_name(self.registration.id or "")


class Held(NamedTuple):
    """An offer that was registered, with its instance."""

    offer: SourceInstance
    subject: Subject
    registered_fields: tuple[object, ...]

    def matches(self, instance: Instance | None) -> bool:
        """Whether the registry has the instance as it was offered."""
        if instance is None or _registered_fields(instance) != self.registered_fields:
            return False
        return self.offer.status in (None, instance.own_status)


class Reconciler:
    """Keeps the instances of one source in step with its list."""

    def __init__(
        self,
        catalog: Catalog,
        source: str,
        *,
        peer: str,
        on_registered: Callable[[Registration, Instance, bool], None] = lambda *_: None,
    ) -> None:
        """`on_registered` gets each registration, its instance, and whether that is new."""
        self._catalog = catalog
        self._on_registered = on_registered
        self._source = source
        self._peer = peer
        self._offers: tuple[SourceInstance, ...] | None = None
        self._is_complete = True
        self._news = trio.Event()
        self._next_pass = trio.Event()
        self._held: dict[OfferKey, Held] = {}
        self._refused: dict[OfferKey, str] = {}
        self._failed: set[Subject] = set()
        self._unread: tuple[str, ...] = ()
        self._left_out: dict[str, str] = {}
        self._steps = 0
        self.may_be_unread: Callable[[Subject], bool] = lambda _: True
        """Whether an instance may belong to a part that an incomplete list lacks."""
        self.has_unlisted = False
        """Whether instances of an earlier life stay only because the list is not complete."""
        self.trouble: FailingComponent | None = None
        """The entries that cannot be read or registered now; None if there are none."""

    def want(self, offers: Iterable[SourceInstance], *, complete: bool = True) -> None:
        """Replace the list of instances.

        A list that is not `complete` ends no instance of an earlier life of the peer: they may
        belong to a part of the source that could not be read since.
        """
        self._offers, self._is_complete = tuple(offers), complete
        self._news.set()

    def registered(self) -> list[Subject]:
        """Return this peer's instances of the source, including those of an earlier life."""
        return [(instance.service, instance.id) for instance in self._catalog.own(self._source)]

    def note_failed(self, subjects: Iterable[Subject]) -> None:
        """Note that the next list lacks these instances although nobody asked for their end."""
        self._failed.update(subjects)

    def lack(self, unread: Iterable[str]) -> None:
        """Replace the list of parts that cannot be read now: one sentence each, with the reason."""
        self._unread = tuple(unread)
        self._note_trouble()

    def leave_out(self, found: Mapping[str, str]) -> None:
        """Replace the entries that are left out, with the reasons; the log names each once."""
        before, self._left_out = self._left_out, dict(found)
        for name, why in found.items():
            if before.get(name) != why:
                extra = {"peer": self._peer, "event": "Source", "about": name}
                logger.warning("%s is left out: %s", name, why, extra=extra)

    async def settle(self) -> None:
        """Return when the registry has the latest list."""
        self._news.set()
        await self._next_pass.wait()

    def problems(self) -> list[str]:
        """Return a sentence for each entry that cannot be read or registered."""
        refused = [
            f"{name or 'an instance'} of {service}: {why}"
            for (service, name, _), why in self._refused.items()
        ]
        return [*self._unread, *refused]

    def _note_trouble(self) -> None:
        found = self.problems()
        since = time() if self.trouble is None else self.trouble.since
        self.trouble = (
            FailingComponent(self._source, True, len(found), since, name_some(found))
            if found
            else None
        )

    async def serve(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Reconcile until cancelled; it has started when the first offers are registered.

        Without a list it has started immediately, and changes nothing before the first one.
        """
        is_started = False
        seen = -1
        while True:
            is_news, self._news = self._news.is_set(), trio.Event()
            this_pass, self._next_pass = self._next_pass, trio.Event()
            index = self._catalog.index(None)
            # A pass over ten thousand instances takes 0.3 s, so skip it if nothing has changed.
            if is_news or self._refused or index != seen:
                seen = index
                if self._offers is not None and not self._catalog.condition().leaving:
                    await self._reconcile(self._offers, self._is_complete)
            this_pass.set()
            if not is_started:
                task_status.started()
                is_started = True
            with trio.move_on_after(_AGAIN):
                await self._news.wait()

    def metrics(self) -> Iterator[Metric]:
        """Return the metrics of the source."""
        return source_metrics(
            self._source,
            instances=len(self._held),
            refused=len(self._refused),
            unread=len(self._unread),
            left_out=len(self._left_out),
        )

    async def _reconcile(self, offers: tuple[SourceInstance, ...], is_complete: bool) -> None:
        failed, self._failed = self._failed, set()
        may_be_unread = self.may_be_unread  # the next list may replace it during this pass
        present: dict[Subject, Instance] = {}
        for each in self._catalog.own(self._source):
            present[each.service, each.id] = each
            await self._take_turns(LOOKED_AT)
        before, self._held = self._held, {}
        refused, self._refused = self._refused, {}
        spared: set[Subject] = set()
        # Those whose ids the registry has chosen, by service and port.
        unnamed = {(e.service, e.port): e for e in present.values() if e.id.endswith(f"-{e.port}")}
        for offer in offers:
            held = before.get(offer.key)
            subject = offer.subject if held is None else held.subject
            instance = present.get(subject)
            earlier = instance if subject[1] else unnamed.get((subject[0], offer.key[2]))
            if earlier is not None:
                subject = earlier.service, earlier.id
            is_in_doubt = held is None and not is_complete and may_be_unread(subject)
            if is_in_doubt and earlier is not None and _has_more_checks(earlier, offer):
                spared.add(subject)  # an unreadable part may have the other checks
                continue
            try:
                held = await self._reconcile_instance(offer, held, instance)
            except Exception as error:
                if ends_peer(error):
                    raise
                # The earlier registration stays, also from an earlier life of the peer.
                spared.add(subject)
                if earlier is not None and _lacks_refused_check(earlier, offer, error):
                    held = await self._take_out(offer, held, earlier)
                self._note_refusal(offer, error, refused.get(offer.key))
            if held is not None:
                self._held[offer.key] = held
            await self._take_turns(LOOKED_AT)
        kept = {held.subject for held in self._held.values()} | spared
        # Unreadable parts may define instances of an earlier life, so these stay for now.
        mine = {held.subject for held in before.values()}
        mine |= {subject for subject in present if is_complete or not may_be_unread(subject)}
        self.has_unlisted = bool(present.keys() - mine - kept)
        for subject in (present.keys() & mine) - kept:
            await self._end(present[subject], failed=subject in failed)
        self._note_trouble()

    async def _take_out(
        self, offer: SourceInstance, held: Held | None, instance: Instance
    ) -> Held | None:
        """Make an instance `DOWN` until its offer is accepted; if that fails, end it."""
        wanted = replace(offer.registration, id=instance.id, checks=[_UNUSABLE], status="DOWN")
        try:
            taken_out = await self._reconcile_instance(SourceInstance(wanted), held, instance)
            if taken_out is not held:
                self._catalog.report_check(
                    *taken_out.subject, _UNUSABLE["name"], "critical", output=_UNUSABLE_OUTPUT
                )
        except GossamerError:
            await self._end(instance, failed=True)
            return None
        return taken_out

    def _note_refusal(self, offer: SourceInstance, error: Exception, before: str | None) -> None:
        is_refusal = isinstance(error, GossamerError)
        why = compose(error) if is_refusal else f"a bug in gossamer, {describe_fault(error)}"
        self._refused[offer.key] = why
        if why != before:
            self._complain(offer, why)

    async def _reconcile_instance(
        self, offer: SourceInstance, held: Held | None, instance: Instance | None
    ) -> Held:
        if offer.problem is not None:
            raise offer.problem
        if held is None or not held.matches(instance):
            return await self._register(offer, held, instance)
        if held.offer == offer:
            return held
        if held.offer.registration != offer.registration or offer.status is None:
            return await self._register(offer, held, instance)
        await self._take_turns(CHANGED)
        self._catalog.report(*held.subject, offer.status, output=offer.output)
        return held._replace(offer=offer)

    async def _register(
        self, offer: SourceInstance, held: Held | None, present: Instance | None
    ) -> Held:
        await self._take_turns(CHANGED)
        wanted = replace(offer.registration, source=self._source)
        if offer.status is not None:
            wanted = replace(wanted, status=offer.status)
        elif wanted.checks:
            pass  # the checks decide
        elif present is not None and (held is None or held.offer.status is None):
            wanted = replace(wanted, status=_reported_status(present))
        instance, is_new = self._catalog.register_or_replace(wanted)
        self._on_registered(wanted, instance, is_new)
        if offer.status is not None and offer.output:
            instance = self._catalog.report(
                instance.service, instance.id, offer.status, output=offer.output
            )
        if is_new:
            self._log("registered", instance)
        return Held(offer, (instance.service, instance.id), _registered_fields(instance))

    async def _end(self, instance: Instance, *, failed: bool = False) -> None:
        await self._take_turns(CHANGED)
        try:
            self._catalog.deregister(
                instance.service, instance.id, owner=instance.owner, failed=failed
            )
        except NotFound:
            return  # another peer was faster
        except GossamerError as error:
            logger.warning(
                "cannot deregister %s: %s", instance.id, error, extra={"peer": self._peer}
            )
        else:
            self._log("ended", instance)

    async def _take_turns(self, steps: int) -> None:
        self._steps += LOOKED_AT // steps
        if self._steps >= LOOKED_AT:
            self._steps = 0
            await trio.lowlevel.checkpoint()

    def _log(self, what: str, instance: Instance) -> None:
        subject = instance.service, instance.id
        extra = {"peer": self._peer, "event": "Source", "about": subject}
        logger.info(
            "%s %s of %s for the source %s", what, instance.id, instance.service, self._source,
            extra=extra,
        )  # fmt: skip

    def _complain(self, offer: SourceInstance, why: str) -> None:
        service, name, _ = offer.key
        extra = {"peer": self._peer, "event": "Source", "about": offer.key}
        logger.error(
            "cannot register %s of %s for the source %s: %s",
            name or "an instance", service, self._source, why,
            extra=extra,
        )  # fmt: skip


def _has_more_checks(instance: Instance, offer: SourceInstance) -> bool:
    return offer.problem is None and len(instance.checks) > len(offer.registration.checks or ())


def _lacks_refused_check(instance: Instance, offer: SourceInstance, error: Exception) -> bool:
    if not isinstance(error, BadInput) or "check" not in (error.field or "").lower():
        return False
    return len(instance.checks) < max(offer.check_count, len(offer.registration.checks or ()), 1)


def _reported_status(instance: Instance) -> InstanceStatus | None:
    """Return the status that the service has reported; None if checks have set it."""
    is_derived = instance.checks and instance.own_status != "OUT_OF_SERVICE"
    return None if is_derived else instance.own_status


def _registered_fields(instance: Instance) -> tuple[object, ...]:
    """Return the registered fields of an instance, without its status."""
    return tuple(getattr(instance, name) for name in REGISTERED_FIELDS)
