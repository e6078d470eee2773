"""The instances of one service, as one caller balances its calls over them.

A call gets its instance in these steps:

1. Only instances that are routed, and that the filter selects, are there.
2. Verified ones come before others, and those that failed again and again rest.
3. A canary gets its share of the calls, and in each version the caller's own zone comes first.
4. With the policy `nearest`, only the nearest stay. Of many, a caller always uses the same few.
5. The policy chooses.

All but the last is prepared when the registry changes, or an instance is ejected, returns or warms
up. Lookups and the time come in: a pool reads no clock, and belongs to one thread at a time.

Step 2 follows Envoy's outlier ejection, with exponential backoff. Step 4 is known as subsetting.
Unlike a proxy, a pool sees only the calls of its own process. `RetryBudget` follows Finagle.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from math import exp, frexp, inf, ldexp
from random import Random
from typing import TYPE_CHECKING

from gossamer.gossip import frozen
from gossamer.peers.model import (
    UNFILTERED,
    Canary,
    Filter,
    Instance,
    Lookup,
    NoInstanceError,
    best_rank,
    regions_of_rule,
)

from ._chooser import ZoneGroup, nearest, nothing, prefer, spread
from ._picker import Picker, Target, WeightedDraw, name_of
from ._policies import BITS, PickerMaker, hash_of

if TYPE_CHECKING:
    from gossamer.peers.model.distances import Distances


def subset(targets: Sequence[Target], size: int | None, caller: str) -> list[Target]:
    """Return the few targets for one caller: always the same ones, and others for other callers.

    They rank highest by a hash of both names (rendezvous hashing: Thaler and Ravishankar, "Using
    name-based mappings to increase hit rates", 1998), so that a target that comes or goes changes
    one place at most. The targets of C callers, who use s of B each, have loads that differ by
    √((1 - s/B) · B / (C · s)) of the mean. Google's deterministic subsetting ("Site Reliability
    Engineering", 2016, chapter 20) is even, but needs callers with consecutive numbers.
    """
    if size is None or len(targets) <= size:
        return list(targets)
    return sorted(targets, key=lambda each: hash_of(f"{caller}\n{each.name}"))[:size]


# Limits retries, so that they do not multiply the load of a busy service.
# Retries and hedged calls may be a fifth of the calls, and ten more in ten seconds for callers with
# few calls: the `RetryBudget` of Finagle. Both counts decay as time passes.


_SHARE = 0.2
_ALWAYS = 10.0
_LASTS = 10.0
# The decay goes in steps, since every call would compute it.
_STEP = 0.1


class RetryBudget:
    """Counts calls, and the retries that they allow."""

    def __init__(self) -> None:
        self._calls = 0.0
        self._retries = 0.0
        self._counted_at = 0.0
        self.refused = 0

    def call(self, now: float) -> None:
        """Count a call that is no retry."""
        self._forget(now)
        self._calls += 1.0

    def retry(self, now: float) -> bool:
        """Take a retry; return False if there is none left."""
        self._forget(now)
        if self._retries + 1.0 > _SHARE * self._calls + _ALWAYS:
            self.refused += 1
            return False
        self._retries += 1.0
        return True

    def _forget(self, now: float) -> None:
        passed = now - self._counted_at
        if passed < _STEP:
            return
        kept = exp(-passed / _LASTS)
        self._calls *= kept
        self._retries *= kept
        self._counted_at = now


# The latencies of recent calls, as a histogram.


# Bins for each doubling, all of the same width: a quantile is at most an eighth too high.
_BINS = 8
# At this number all counts are halved, so that old answers count less.
_MOST = 2000
# Fewer answers give no useful quantile.
_ENOUGH = 20


class LatencyHistogram:
    """The latencies of the last one or two thousand answers."""

    def __init__(self) -> None:
        self._counts: dict[int, int] = {}
        self._total = 0

    def add(self, seconds: float) -> None:
        """Record the latency of one answer."""
        # From 1/2 to 1, and the power of two that makes it the seconds.
        part, power = frexp(seconds)
        place = power * _BINS + int(part * 2 * _BINS) - _BINS
        self._counts[place] = self._counts.get(place, 0) + 1
        self._total += 1
        if self._total >= _MOST:
            self._counts = {place: count // 2 for place, count in self._counts.items() if count > 1}
            self._total = sum(self._counts.values())

    def quantile(self, share: float) -> float | None:
        """Return the seconds in which this share was answered; None after too few answers."""
        if self._total < _ENOUGH:
            return None
        wanted = share * self._total
        places = iter(sorted(self._counts))
        place = next(places)
        wanted -= self._counts[place]
        while wanted > 0:
            place = next(places)
            wanted -= self._counts[place]
        power, step = divmod(place, _BINS)
        return ldexp((_BINS + step + 1) / (2 * _BINS), power)


# Instances that fail repeatedly get no calls for a while.
# After five failures in a row an instance is ejected. After its time it gets calls again, few at
# first; one more failure ejects it for twice as long, and one success clears it. At most half of
# the instances are ejected: if most calls fail, the fault is probably elsewhere, and the remaining
# instances would break under the load.


# Five failures, 5 s to 300 s, half of it by chance: the failure accrual of Finagle.
_FIRST = 5.0
_LONGEST = 300.0


class Ejection:
    """Decides when an instance is ejected; `after` is the number of failures, 0 for never."""

    def __init__(self, after: int, share: float, rng: Random) -> None:
        self._after = after
        self._share = share
        self._rng = rng
        self.total = 0

    def succeed(self, target: Target) -> None:
        """Record a success."""
        target.failures = 0
        target.ejections = 0

    def fail(self, target: Target, now: float, all: Collection[Target]) -> bool:
        """Record a failure; return whether it ejects the target."""
        if target.ejected_until > now:
            return False  # the call began before the ejection
        target.failures += 1
        if not self._after or target.failures < self._after:
            return False
        ejected = sum(each.ejected_until > now for each in all)
        # One of two or three may always be ejected.
        if ejected + 1 > max(1.0, self._share * len(all)) or len(all) == 1:
            return False
        lasts = min(_LONGEST, _FIRST * 2**target.ejections)
        target.ejections = min(target.ejections + 1, 16)
        target.ejected_until = target.since = now + lasts * (0.5 + self._rng.random() / 2)
        target.failures = self._after - 1
        self.total += 1
        return True


# The number of steps in which an instance warms up.
_STEPS = 20
# In seconds: how often the policy `nearest` looks at the distances.
_DISTANCES_LAST = 1.0


@frozen
class PoolRules:
    """The rules of a pool."""

    make: PickerMaker
    """Makes the pickers of the policy."""
    filter: Filter = UNFILTERED
    """Selects the instances; `near` is the caller's zone."""
    subset: int | None = None
    """The number of instances of a zone that the caller uses; None for all."""
    caller: str = ""
    """The caller's name, which determines its subset."""
    failures: int = 5
    """Failures in a row that eject an instance; 0 for never."""
    ejected_share: float = 0.5
    """The share of the instances that may be ejected at the same time."""
    slow_start: float = 10.0
    """Seconds in which the calls of a new instance grow to its share; 0 for at once."""
    home: Callable[[], str | None] | None = None
    """Returns the name of the region that has the caller's zone."""
    distances: "Callable[[], Distances | None] | None" = None
    """Returns the present distances; only for the policy `nearest`."""


def by_region(found: Lookup, failover: tuple[str, ...]) -> list[Lookup]:
    """Split an answer about all regions into those that a rule allows, in the order of retries."""
    regions: dict[str | None, list[Instance]] = {}
    for each in found:
        regions.setdefault(each.region, []).append(each)
    answers = [Lookup(found.service, regions[name]) for name in regions_of_rule(found, failover)]
    return sorted(answers, key=best_rank)


class Pool:
    """Chooses instances for calls, and learns from their results."""

    def __init__(self, rules: PoolRules, rng: Random) -> None:
        self._rules = rules
        self._rng = rng
        self._found: Lookup | None = None
        self._canary: Canary | None = None
        self._began_at = 0.0
        self._targets: dict[str, Target] = {}
        self._pickers: list[Picker] = []
        self._lot: WeightedDraw | None = None
        self._stale_at = self._rests_until = -inf
        self._ejection = Ejection(rules.failures, rules.ejected_share, rng)
        self.latencies = LatencyHistogram()
        self.budget = RetryBudget()
        self.calls = 0
        self.failures = 0

    def begin_call(
        self,
        found: Lookup,
        now: float,
        key: str | None = None,
        barred: Collection[str] = (),
        canary: Canary | None = None,
    ) -> Target:
        """Return the target of a call that begins now; `found` is the present lookup.

        `canary` is a version that gets a share of the calls.
        Raises `NoInstanceError` if there is none besides the `barred` ones, by `name_of`.
        """
        if found is not self._found or now >= self._stale_at or canary != self._canary:
            self._canary = canary
            self._arrange(found, now)
        if not self._pickers:
            raise nothing(found, self._rules.filter)
        picker = self._pickers[0] if self._lot is None else self._pickers[self._zone(key)]
        if barred:
            target = self._pick_other(picker, now, key, barred)
        else:
            target = picker.pick(now, key)
            self.budget.call(now)
        target.outstanding += 1
        self.calls += 1
        return target

    def begin_elsewhere(
        self, answers: Iterable[Lookup], now: float, key: str | None, barred: Collection[str]
    ) -> Target | None:
        """Return a target of the first answer that has one, for a retry that finds none here.

        Its results are not kept: the registry will soon fail over too.
        """
        for found in answers:
            with suppress(NoInstanceError):
                other = Pool(self._rules, self._rng)
                target = other.begin_call(found, now, key, barred, self._canary)
                self.calls += 1
                return target
        return None

    def give(self, target: Target, now: float, seconds: float, succeeded: bool | None) -> None:
        """Record the end of a call with its duration; `succeeded` is None after a cancellation."""
        target.outstanding -= 1
        if succeeded:
            self._ejection.succeed(target)
            target.measure(seconds, now)
            self.latencies.add(seconds)
            return
        # A fast failure must not look like a fast answer; a late failure counts as a slow one.
        if seconds > target.latency:
            target.measure(seconds, now)
        if succeeded is False:
            self.failures += 1
            if self._ejection.fail(target, now, self._targets.values()):
                self._stale_at = min(self._stale_at, self._rests_until)

    def statistics(self, now: float) -> dict[str, int]:
        """Return counts of instances, of calls and of their results."""
        targets = self._targets.values()
        return {
            "instances": len(targets),
            "ejected": sum(each.ejected_until > now for each in targets),
            "outstanding": sum(each.outstanding for each in targets),
            "calls": self.calls,
            "failures": self.failures,
            "ejections": self._ejection.total,
            "retries_refused": self.budget.refused,
        }

    def _pick_other(
        self, picker: Picker, now: float, key: str | None, barred: Collection[str]
    ) -> Target:
        if any(each.name not in barred for each in picker.targets):
            return picker.pick_other(now, key, barred)
        rest = [each for name, each in self._targets.items() if name not in barred]
        if not rest:
            assert self._found is not None
            raise NoInstanceError(
                f"service {self._found.service!r} has no instance besides the {len(barred)} that"
                " are excluded: give up, or wait for one",
                field="exclude",
            )
        return self._rules.make(self._near(prefer(rest, now)), self._rng).pick(now, key)

    def _near(self, targets: list[Target]) -> list[Target]:
        find = self._rules.distances
        return targets if find is None else nearest(targets, find())

    def _zone(self, key: str | None) -> int:
        """Return the group of a call; a key always has the same one."""
        assert self._lot is not None
        return self._lot.draw() if key is None else self._lot.at(hash_of(f"zone/{key}") / 2**BITS)

    def _arrange(self, found: Lookup, now: float) -> None:
        if found is not self._found:
            self._meet(self._rules.filter.select(tuple(found)), now)
            self._found = found
        targets = self._targets.values()
        warming = [each.warm_up(now, self._rules.slow_start) for each in targets]
        rules = self._rules
        groups = self._group(prefer(list(targets), now)) if targets else []
        some = [subset(self._near(each.targets), rules.subset, rules.caller) for each in groups]
        self._pickers = [self._picker(each) for each in some]
        self._lot = (
            WeightedDraw([each.share for each in groups], self._rng) if len(groups) > 1 else None
        )
        returns = [each.ejected_until for each in targets if each.ejected_until > now]
        if any(warming):
            returns.append(now + self._rules.slow_start / _STEPS)
        if rules.distances is not None:
            returns.append(now + _DISTANCES_LAST)
        pause = max((each.pause * len(each.targets) for each in self._pickers), default=0.0)
        self._rests_until = now + pause
        self._stale_at = max(min(returns, default=inf), self._rests_until)

    def _group(self, targets: Sequence[Target]) -> list[ZoneGroup]:
        """Return the groups of the zones, or if there is a canary, of both versions."""
        near, canary = self._rules.filter.near, self._canary
        if canary is None:
            return spread(targets, near)
        chosen = [each for each in targets if canary.has(each.instance)]
        others = [each for each in targets if not canary.has(each.instance)]
        if not chosen or not others:
            return spread(targets, near)
        share = canary.percent / 100
        # The canary comes last, so that a key that it has stays there when its share grows.
        return [
            ZoneGroup(part * each.share, each.targets)
            for part, version in ((1 - share, others), (share, chosen))
            if part
            for each in spread(version, near)
        ]

    def _meet(self, instances: Sequence[Instance], now: float) -> None:
        """Keep the results of instances that are still there."""
        # Instances that come soon after the pool itself do not start slowly: else the first one
        # would get all the calls.
        if self._found is None:
            self._began_at = now
        since = -inf if now - self._began_at <= self._rules.slow_start else now
        known, self._targets = self._targets, {}
        find_home = self._rules.home
        home = find_home() if find_home and any(each.region for each in instances) else None
        for instance in instances:
            if not instance.routed:
                continue
            target = known.get(name_of(instance, home))
            if target is None or not target.is_at(instance):
                target = Target(instance, since, home)
            else:
                target.meet(instance)
            self._targets[target.name] = target

    def _picker(self, targets: list[Target]) -> Picker:
        """Return a picker for these targets, if possible the present one with its state."""
        for each in self._pickers:
            if each.fits(targets):
                return each
        return self._rules.make(targets, self._rng)
