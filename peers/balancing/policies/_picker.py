"""The base of all policies, and draws in proportion to weights."""

from abc import ABC, abstractmethod
from bisect import bisect
from collections.abc import Collection, Sequence
from itertools import accumulate
from math import exp
from random import Random

from gossamer.peers.model import Instance

from ._ejection import Judge, Record

# One instance, with the results of this process's calls to it.


# Seconds after which an earlier latency counts for a third, as in Finagle's peak EWMA.
_DECAY = 10.0
# The share of its calls with which a new instance begins.
_COLD = 0.1


def name_of(instance: Instance, home: str | None) -> str:
    """Return its id, after its region unless that is `home`: two regions may have one id."""
    region = instance.region
    return instance.id if region is None or region == home else f"{region}/{instance.id}"


class Target:
    """An instance with the state of the calls to it."""

    __slots__ = (
        "instance",
        "latency",
        "measured_at",
        "name",
        "outstanding",
        "records",
        "since",
        "warmth",
        "weight",
    )

    def __init__(self, instance: Instance, since: float, home: str | None = None) -> None:
        """Begin without results; `since` is the time from which the instance warms up."""
        self.name = name_of(instance, home)
        self.since = since
        self.outstanding = 0
        self.latency = 0.0
        self.measured_at = since
        self.records: dict[Judge, Record] = {}
        self.warmth = 1.0
        self.instance = instance
        self.meet(instance)

    def meet(self, instance: Instance) -> None:
        """Take over the present registration of the instance; a new one has no failures."""
        if instance.registered_at != self.instance.registered_at:
            self.records.clear()
        self.instance = instance
        self.set_warmth(self.warmth)

    @property
    def zone(self) -> str | None:
        """Its zone; that of another region is never the caller's, even if it has the same name."""
        instance = self.instance
        return instance.zone if self.name == instance.id else f"\n{instance.region}/{instance.zone}"

    def is_at(self, instance: Instance) -> bool:
        """Whether an instance of the same id is the same process, as far as one can see."""
        known = self.instance
        return known.port == instance.port and known.address == instance.address

    def is_ejected(self, now: float) -> bool:
        """Whether it is ejected for any calls."""
        return any(record.is_ejected(now) for record in self.records.values())

    def warmth_at(self, now: float, lasts: float) -> float:
        """Return the fraction of its share that it has reached; a warm-up takes `lasts` seconds."""
        passed = now - self.since
        for record in self.records.values():
            passed = min(passed, now - record.warms_from)
        is_warm = not lasts or passed >= lasts
        return 1.0 if is_warm else max(_COLD, passed / lasts)

    def set_warmth(self, warmth: float) -> None:
        """Set the fraction of its share that it gets."""
        self.warmth = warmth
        # Instances without a weight get calls only if none has one, and then equal shares.
        self.weight = warmth * (self.instance.weight or 1)

    def measure(self, seconds: float, now: float) -> None:
        """Record a latency: a higher one counts immediately, a lower one gradually."""
        if seconds >= self.latency:
            self.latency = seconds
        else:
            kept = exp((self.measured_at - now) / _DECAY)
            self.latency = self.latency * kept + seconds * (1 - kept)
        self.measured_at = now

    def expected(self, now: float) -> float:
        """Return the expected latency; it decays without calls, so that new calls follow."""
        return self.latency * exp((self.measured_at - now) / _DECAY)


def warm_up(targets: Sequence[Target], now: float, lasts: float) -> bool:
    """Set the warmth of the candidates for calls; return whether any is still warming up.

    The warmest counts as warm, since no other one could take the calls that it passes on.
    """
    warmths = [target.warmth_at(now, lasts) for target in targets]
    warmest = max(warmths, default=1.0)
    for target, warmth in zip(targets, warmths, strict=True):
        target.set_warmth(warmth / warmest)
    return min(warmths, default=1.0) < 1.0


class Picker(ABC):
    """A policy at work on some targets, of which there is at least one.

    A change of the targets or their weights needs a new one.
    A policy prepares what it can when it is made, draws with the given `Random` and reads no
    clock, so that simulations run it too. Its docstring names its source, a property test in
    tests/peers/balancing/policies/test_policies.py has its promise, and
    simulations/experiments/balancing.py repeats its known figure.
    """

    pause = 0.0
    """The seconds for each target that pass until it is made anew for what calls have taught."""

    def __init__(self, targets: Sequence[Target], rng: Random) -> None:
        """Prepare everything that does not depend on a call."""
        self.targets = targets
        self.weights = [each.weight for each in targets]
        self._rng = rng

    def fits(self, targets: Sequence[Target]) -> bool:
        """Whether a new picker for these targets would be the same."""
        return self.targets == targets and self.weights == [each.weight for each in targets]

    @abstractmethod
    def pick(self, now: float, key: str | None) -> Target:
        """Return the target of the next call; policies that know no keys ignore `key`."""

    def pick_other(self, now: float, key: str | None, barred: Collection[str]) -> Target:
        """As `pick`, without the instances of some names; there must be others."""
        rest = [each for each in self.targets if each.name not in barred]
        return type(self)(rest, self._rng).pick(now, key)


class WeightedDraw:
    """Draws positions at random, in proportion to weights above 0."""

    __slots__ = ("_count", "_is_even", "_last", "_random", "_total", "_totals")

    def __init__(self, weights: Sequence[float], rng: Random) -> None:
        self._totals = list(accumulate(weights))
        self._total = self._totals[-1]
        self._count = len(self._totals)
        self._last = self._count - 1
        self._is_even = min(weights) == max(weights)
        self._random = rng.random

    def draw(self) -> int:
        """Return one position."""
        return bisect(self._totals, self._random() * self._total, 0, self._last)

    def at(self, share: float) -> int:
        """Return the position at a share of all weights, from 0 to 1."""
        return bisect(self._totals, share * self._total, 0, self._last)

    def draw_two(self) -> tuple[int, int]:
        """Return two positions that differ; there must be two."""
        if self._is_even:
            first = int(self._random() * self._count)
            second = int(self._random() * self._last)
            return first, second + (second >= first)
        first = self.draw()
        begins = self._totals[first - 1] if first else 0.0
        width = self._totals[first] - begins
        point = self._random() * (self._total - width)
        if point >= begins:
            point += width
        second = bisect(self._totals, point, 0, self._last)
        if second == first:  # by rounding alone
            second = first - 1 if first else 1
        return first, second
