"""The history of a run: what clients asked, what peers answered, and what happened to the hosts.

Times are seconds since the start of the run, on the one clock that all hosts share.
Threads only append to the lists, so the checker may read them while the run goes on.
"""

import json
import time
from dataclasses import asdict, dataclass, field
from math import inf
from pathlib import Path
from typing import Literal, Self

Kind = Literal["key", "plain", "leased", "permanent"]
Action = Literal[
    "register", "heartbeat", "edit", "deregister", "drain", "override", "report", "write"
]
"""`drain` is a deregistration with a drain."""
Outcome = Literal["acknowledged", "refused", "unsure", "lost"]
"""`unsure` is an error after which the change may be made; a `lost` request may arrive later."""

Shown = dict[str, dict[str, str | None]]
"""By instance or key: its `value`, and in native lookups its `override` and its own `status`."""


@dataclass(frozen=True)
class Subject:
    """An instance or a key. Each registration or write with new content has a new value."""

    name: str
    kind: Kind
    ttl: float = 0.0

    @property
    def topic(self) -> str:
        """Which answers show it."""
        return "keys" if self.kind == "key" else "instances"


@dataclass
class Life:
    """One process of a peer."""

    name: str
    disk: str
    began: float
    from_disk: bool
    ended: float = inf
    killed: bool = False


@dataclass(frozen=True)
class Request:
    """A change that a client asked for; the value None deletes a key or clears an override."""

    start: float
    end: float
    life: str
    subject: str
    action: Action
    value: str | None = None
    outcome: Outcome = "acknowledged"
    interface: str = "native"
    durable: bool = False
    replicated: bool = False
    cas: str | None = None
    """The stamp that a compare-and-set expected."""
    address: str | None = None
    """The address of a service that may change it."""
    at_owner: bool = False
    """Whether the peer is known to have owned the instance after a heartbeat."""


@dataclass(frozen=True)
class Answer:
    """All instances or all keys, as one peer showed them at some time from `start` to `end`."""

    start: float
    end: float
    life: str
    topic: str
    shown: Shown
    reasons: list[str] = field(default_factory=list)
    interface: str = "native"


@dataclass(frozen=True)
class ClockStep:
    """Most clocks were moved by `seconds`, one after the other from `start` to `end`."""

    start: float
    end: float
    seconds: float
    undone_at: float = inf
    """When the opposite step began, whose window replaces this one's."""

    @property
    def window_end(self) -> float:
        """When order and expiry hold again: after a minute, plus the length of a step back."""
        return min(self.end + 60 + max(0, -self.seconds), self.undone_at)


@dataclass
class Round:
    """Some faults, their repair, and the answers of all peers when they have come to rest."""

    start: float
    end: float = inf
    agreed: float = inf
    """Since when the peers have agreed."""
    events: list[tuple[float, str]] = field(default_factory=list)
    cut: bool = False
    """Whether messages were lost, or held up by SIGSTOP."""
    outage: bool = False
    """Whether all peers were down at once."""
    unsynchronized: dict[str, float] = field(default_factory=dict)
    """The lives that started or resumed with a wrong clock, each with the time of that."""
    full_disks: list[str] = field(default_factory=list)
    final: list[Answer] = field(default_factory=list)
    incarnations: dict[str, str] = field(default_factory=dict)
    """Epoch and incarnation of each life at the end; they change if a peer was suspected."""
    unrest: str = ""
    """Why the peers did not come to rest, if so."""
    fresh_difference: str = ""
    """What a peer that started at the end showed differently, if anything."""
    undecided: bool = False
    """Whether compare-and-set had no winner before the faults, when the mesh was at rest."""


@dataclass
class History:
    """Everything that the checker needs."""

    subjects: list[Subject] = field(default_factory=list)
    lives: list[Life] = field(default_factory=list)
    lost_disks: dict[str, float] = field(default_factory=dict)
    rounds: list[Round] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)
    answers: list[Answer] = field(default_factory=list)
    steps: list[ClockStep] = field(default_factory=list)
    skips: list[tuple[float, float]] = field(default_factory=list)
    """When time passed that the run did not wait for, and how many seconds."""
    origin: float = field(default_factory=time.monotonic)

    def now(self) -> float:
        """Return the time of the run."""
        return time.monotonic() - self.origin

    def elapsed(self, start: float, end: float) -> float:
        """Return the seconds that passed for the hosts between two times of the run."""
        return end - start + sum(seconds for time, seconds in self.skips if start <= time <= end)

    def note(self, text: str) -> None:
        """Record what happens to the hosts."""
        self.rounds[-1].events.append((self.now(), text))

    def save(self, path: Path) -> None:
        """Write the history as JSON."""
        path.write_text(json.dumps(asdict(self)))

    @classmethod
    def load(cls, path: Path) -> Self:
        """Read what `save` wrote."""
        saved = json.loads(path.read_text())
        for each in saved["rounds"]:
            each["final"] = [Answer(**answer) for answer in each["final"]]
        return cls(
            [Subject(**each) for each in saved["subjects"]],
            [Life(**each) for each in saved["lives"]],
            saved["lost_disks"],
            [Round(**each) for each in saved["rounds"]],
            [Request(**each) for each in saved["requests"]],
            [Answer(**each) for each in saved["answers"]],
            [ClockStep(**step) for step in saved["steps"]],
            [(time, seconds) for time, seconds in saved["skips"]],
        )
