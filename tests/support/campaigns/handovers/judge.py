"""Compares each change at each peer with what the clients have written."""

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from math import inf

import trio
from trio import current_time as now

from gossamer import GossamerError

SERVICE = "orders"
KEY_PREFIX = "p"
# In seconds: for a write to reach all peers, and for which a mark excuses a wrong response.
SPREAD = 2.0
MARKED_FOR = 30.0
# These reasons do not say that a response may be incomplete.
_NO_MARKS = {"unverified", "overloaded", "path", "disk"}


@dataclass(eq=False)
class Expected:
    """What all peers must show of an instance or a key."""

    id: str
    role: str
    is_listed: bool = True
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

    def note(self, event):
        """Name an event, to which the next gaps refer."""
        self.events.append((now(), event))

    async def watch(self, peer):
        """Judge a peer until it stops."""
        open_gaps, index = {}, -1
        source, name = (peer.kv, KEY_PREFIX) if self._of_keys else (peer, SERVICE)
        try:
            while peer.is_running:
                condition = peer.condition()
                self._update(open_gaps, peer, self._errors(peer) if condition.answers else {})
                # The end of an excuse is no event, and neither is readiness without entries.
                with trio.move_on_after(1 if condition.joined else 0.002), suppress(GossamerError):
                    index = await source.changed(name, index)
        finally:
            self._update(open_gaps, peer, {})

    def _errors(self, peer):
        """Return what is wrong at a peer, by id."""
        if self._of_keys:
            found = peer.kv.items(KEY_PREFIX)
            shown = {item.key: ("UP", item.value.decode()) for item in found}
        else:
            found = peer.lookup(SERVICE, all=True)
            shown = {i.id.partition("@")[0]: (i.status, i.metadata.get("value")) for i in found}
        mark = "marked " if any(reason.code not in _NO_MARKS for reason in found.reasons) else ""
        return {
            entry.id: mark + error
            for entry in self.expected
            if (error := entry.error(*shown.get(entry.id, ("missing", None))))
        }

    def _update(self, open_gaps, peer, errors):
        counts = Counter(errors.values())
        for what in open_gaps.keys() - counts:
            open_gaps.pop(what).ended = now()
        for example, what in errors.items():
            if what not in open_gaps:
                since, event = self.events[-1]
                after = f"{now() - since:.3f} s after {event}"
                open_gaps[what] = Gap(what, peer.name, after, example, now())
                self.gaps.append(open_gaps[what])
            open_gaps[what].most = max(open_gaps[what].most, counts[what])
