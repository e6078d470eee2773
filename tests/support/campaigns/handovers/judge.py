"""Compares each change at each peer with what the clients have written."""

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter

import trio
from trio import current_time as now

from gossamer import GossamerError
from gossamer.peers.inputs.ranking import keep_serving

SERVICE = "orders"
KEY_PREFIX = "p"
# In seconds: for a write to reach all peers, and for which a mark excuses a wrong response.
SPREAD = 2.0
MARKED_FOR = 30.0
# In seconds: for a new owner to pass the checks of a permanent instance, and to say so.
_TRIED_WITHIN = 1.0
# In seconds: from a peer's end until another one owns its permanent instances, even after silence.
_TAKEN_OVER_WITHIN = 15.0
# From this number of instances on, the fronts are asked only at this interval, in seconds.
_SAMPLED_FROM, _SAMPLE_EVERY = 100, 0.5
# These reasons do not say that a response may be incomplete.
_NO_MARKS = {"unverified", "overloaded", "path", "disk"}


@dataclass(eq=False)
class Expected:
    """What all peers must show of an instance or a key."""

    id: str
    role: str
    is_listed: bool = True
    port: int = 0
    value: str = "1"
    spreads_until: float = inf
    """Until then, the state before the last write is right too."""
    may_lack_until: float = inf
    """Until then, the manual lets it be missing."""
    may_start_until: float = 0.0
    """Until then, it may be `STARTING`."""

    def error(self, status, value):
        """Return what is wrong with a peer's view of it, or None."""
        if status == "STARTING" and now() < self.may_start_until:
            return None
        if status != "UP":
            return status if self.is_listed and now() >= self.may_lack_until else None
        if (self.is_listed and value == self.value) or now() < self.spreads_until:
            return None
        return "outdated" if self.is_listed else f"{self.role} listed"


@dataclass
class Absence:
    """The downtime of a peer, and what it means for the calls of its instances."""

    how: str
    """As in `Fleet.stop`."""
    is_declared: bool
    """Whether the peer has declared a restart, after which its services go on."""
    until: float = inf
    began: float = field(default_factory=now)

    def excuses(self, instance):
        """Whether an instance may be a last resort; the leases of a run are on other hosts."""
        keeps_calls = self.is_declared or (instance.ttl and self.how in {"stops", "leaves"})
        return not keeps_calls and now() < self.until

    def forbids_calls(self, instance):
        """Whether an instance may have ended with its peer, so that it must be a last resort."""
        outlives_peer = self.is_declared or instance.ttl or instance.permanent
        return not (outlives_peer or instance.verified) and now() < self.until


@dataclass
class Gap:
    """A time in which one peer was wrong in one way."""

    what: str
    peer: str
    after: str
    example: str
    began: float
    ended: float = inf
    most: int = 0

    @property
    def seconds(self):
        return self.ended - self.began

    @property
    def is_excused(self):
        if self.what.startswith("untried"):
            return self.seconds <= _TRIED_WITHIN
        return self.what.startswith("marked") and self.seconds <= MARKED_FOR

    def __str__(self):
        return (
            f"{self.most} {self.what} at {self.peer} for {self.seconds:.3f} s, {self.after}"
            f" ({self.example} at {self.began:.3f} s)"
        )


class Judge:
    def __init__(self, *, of_keys):
        self._of_keys = of_keys
        self.expected = []
        self.gaps = []
        self.events = [(0.0, "the start")]
        self.has_begun = False
        """Whether the clients have written all entries."""
        self.absences = {}
        """The latest `Absence` of each peer, by name."""

    def note(self, event):
        """Name an event, to which the next gaps refer."""
        self.events.append((now(), event))

    async def watch(self, peer):
        """Judge what a peer shows to the program that embeds it, until it stops."""

        async def errors():
            return self._key_errors(peer) if self._of_keys else self._lookup_errors(peer)

        await self._follow(peer, errors)

    async def watch_fronts(self, peer, clients):
        """Judge what a peer offers to foreign clients, until it stops; no mark excuses it."""
        asked_at, offers = None, {}

        async def errors():
            nonlocal asked_at, offers
            # Requests cost CPU time: a large service is sampled, and heartbeats cause none.
            if asked_at is not None and len(self.expected) >= _SAMPLED_FROM:
                await trio.sleep(_SAMPLE_EVERY)
            while (state := _state_of(found := peer.lookup(SERVICE, all=True))) != asked_at:
                asked_at, offers = state, await clients.offers(SERVICE)
            return [
                (example, f"{error} in {front}")
                for front, ports in offers.items()
                for example, error in self._call_errors(found, ports)
            ]

        if not self._of_keys:
            await self._follow(peer, errors)

    async def _follow(self, peer, errors):
        """Note the gaps after each change; `errors` returns pairs of an id and what is wrong."""
        open_gaps, index = {}, -1
        source, name = (peer.kv, KEY_PREFIX) if self._of_keys else (peer, SERVICE)
        try:
            while peer.is_running:
                condition = peer.condition()
                is_judged = self.has_begun and condition.answers
                self._update(open_gaps, peer, await errors() if is_judged else [])
                # The end of an excuse is no event, and neither is readiness without entries.
                with trio.move_on_after(1 if condition.joined else 0.002), suppress(GossamerError):
                    index = await source.changed(name, index)
        finally:
            self._update(open_gaps, peer, [])

    def _key_errors(self, peer):
        found = peer.kv.items(KEY_PREFIX)
        shown = {item.key: ("UP", item.value.decode()) for item in found}
        return _with_mark(found, self._listing_errors(shown))

    def _lookup_errors(self, peer):
        found = peer.lookup(SERVICE, all=True)
        shown = {_id_of(each): (each.status, each.metadata.get("value")) for each in found}
        up = [instance for instance in found if instance.status == "UP"]
        called = {instance.port for instance in keep_serving(up, lambda instance: instance)}
        return _with_mark(found, {*self._listing_errors(shown), *self._call_errors(found, called)})

    def _listing_errors(self, shown):
        for entry in self.expected:
            if error := entry.error(*shown.get(entry.id, ("missing", None))):
                yield entry.id, error

    def _call_errors(self, found, ports):
        """Yield what is wrong if the instances with these ports get the calls."""
        instances = {_id_of(instance): instance for instance in found}
        has_verified = any(each.verified and each.status == "UP" for each in found)
        for entry in self.expected:
            instance = instances.get(entry.id)
            absence = instance and self.absences.get(instance.owner)
            if entry.port in ports:
                error = entry.error("UP", entry.value)
                if absence and has_verified and absence.forbids_calls(instance):
                    error = "last resort called"
            elif instance is None or instance.status != "UP":
                error = entry.error("missing" if instance is None else instance.status, None)
            elif absence and absence.excuses(instance):
                error = None
            elif self._may_be_on_trial(instance):
                error = entry.error("untried", None)
            else:
                error = entry.error("without calls", None)
            if error:
                yield entry.id, error

    def _may_be_on_trial(self, instance):
        """Whether a running peer may have taken over from one that has just gone."""
        absent = {
            name
            for name, absence in self.absences.items()
            if now() < min(absence.until, absence.began + _TAKEN_OVER_WITHIN)
        }
        is_taken_over = bool(absent - {instance.owner})
        return instance.permanent and instance.checks and not instance.verified and is_taken_over

    def _update(self, open_gaps, peer, errors):
        counts = Counter(what for _, what in errors)
        for what in open_gaps.keys() - counts:
            open_gaps.pop(what).ended = now()
        for example, what in errors:
            if what not in open_gaps:
                since, event = self.events[-1]
                after = f"{now() - since:.3f} s after {event}"
                open_gaps[what] = Gap(what, peer.name, after, example, now())
                self.gaps.append(open_gaps[what])
            open_gaps[what].most = max(open_gaps[what].most, counts[what])


def _id_of(instance):
    return instance.id.partition("@")[0]


def _state_of(found):
    """Return all that decides which instances the fronts offer."""
    marks = attrgetter("port", "status", "verified", "suspect", "failing", "handover")
    return [*map(marks, found)], found.reasons


def _with_mark(found, errors):
    mark = "marked " if any(reason.code not in _NO_MARKS for reason in found.reasons) else ""
    return [(example, mark + error) for example, error in sorted(errors)]
