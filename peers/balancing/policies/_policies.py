"""The policies by name, for `choose` and for balancers.

`TwoChoices` follows Mitzenmacher, "The power of two choices in randomized load balancing", and
`PeakEwma` follows Finagle. `Ring` is "Consistent hashing with bounded loads" (Mirrokni, Thorup and
Zadimoghaddam). `Maglev` follows Eisenbud and others, 2016, with a smaller table.
"""

from bisect import bisect
from collections.abc import Callable, Collection, Sequence
from hashlib import blake2b
from itertools import accumulate, count
from math import ceil
from random import Random
from typing import Literal

from gossamer.peers.inputs.forks import when_forked
from gossamer.peers.model import BadInput, Instance, shorten

from ._picker import Picker, Target, WeightedDraw

# Policies as functions of a lookup's instances, for `peer.choose` and for calls of your own.

# The number of services with a turn.
_TURNS_LIMIT = 4096


class WeightedRandom:
    """Chooses each instance in proportion to its weight, as the policy `"weighted"` does."""

    def __init__(self, rng: Random | None = None) -> None:
        self._rng = rng or when_forked(Random(), Random.seed)

    def __call__(self, candidates: Sequence[Instance]) -> Instance:
        """Return one of at least one candidates."""
        weights = [each.weight for each in candidates]
        if not any(weights):
            return self._rng.choice(candidates)
        return self._rng.choices(candidates, weights)[0]


class RoundRobin:
    """Chooses the instances of a service in turn, the first one first, whatever their weights.

    The policy `"round-robin"` does the same, but starts at a random instance.
    """

    def __init__(self) -> None:
        self._turns: dict[str, int] = {}

    def __call__(self, candidates: Sequence[Instance]) -> Instance:
        """Return the next of at least one candidates."""
        service = candidates[0].service
        turn = self._turns.get(service, 0)
        if turn == 0 and len(self._turns) >= _TURNS_LIMIT:
            self._turns.clear()
        self._turns[service] = turn + 1
        return candidates[turn % len(candidates)]


# Hashes that are the same in every process, unlike `hash`.

BITS = 64


def hash_of(text: str) -> int:
    """Return a number of 64 bits."""
    return int.from_bytes(
        blake2b(text.encode("utf-8", "surrogatepass"), digest_size=8).digest(), "big"
    )


def hashes_of(text: str, count: int) -> list[int]:
    """Return `count` numbers of 64 bits; the first ones are the same for every count."""
    found: list[int] = []
    while len(found) < count:
        digest = blake2b(f"{len(found)}/{text}".encode()).digest()
        found += [int.from_bytes(digest[at : at + 8], "big") for at in range(0, 64, 8)]
    return found[:count]


# Policies without regard to earlier calls: at random, by weight, in turn.


class AtRandom(Picker):
    """Gives each instance the same share of the calls, by chance, whatever its weight.

    With n calls under way at n instances, the busiest has about ln n / ln ln n of them: Gonnet,
    "Expected length of the longest probe sequence in hash code searching", 1981.
    """

    def __init__(self, targets: Sequence[Target], rng: Random) -> None:
        super().__init__(targets, rng)
        self._lot = WeightedDraw([each.warmth for each in targets], rng)

    def pick(self, now: float, key: str | None) -> Target:
        """Return any."""
        return self.targets[self._lot.draw()]


class ByWeight(Picker):
    """Gives each instance calls in proportion to its weight, by chance."""

    def __init__(self, targets: Sequence[Target], rng: Random) -> None:
        super().__init__(targets, rng)
        self._totals = list(accumulate(self.weights))
        self._total = self._totals[-1]
        self._last = len(targets) - 1
        self._random = rng.random

    def pick(self, now: float, key: str | None) -> Target:
        """Return any; those of a higher weight more often."""
        # `WeightedDraw.draw` written out: the call would take most of the time of the usual policy.
        place = bisect(self._totals, self._random() * self._total, 0, self._last)
        return self.targets[place]


class InTurn(Picker):
    """Gives the instances one call after the other (round robin), whatever their weights.

    The first turn is drawn, so that programs that start together do not call the same instance.
    """

    def __init__(self, targets: Sequence[Target], rng: Random) -> None:
        super().__init__(targets, rng)
        # One step of it cannot be interrupted, so that threads never share a turn.
        self._turns = count(rng.randrange(len(targets)))

    def pick(self, now: float, key: str | None) -> Target:
        """Return the next; one that warms up lets some of its turns pass."""
        targets = self.targets
        for _ in targets:
            target = targets[next(self._turns) % len(targets)]
            if target.warmth == 1.0 or self._rng.random() < target.warmth:
                return target
        return targets[next(self._turns) % len(targets)]


# Policies by this process's own calls: those under way at each instance, and their latencies.
# A load is divided by the weight, so that an instance of weight 2 is as busy with four calls as one
# of weight 1 with two.


class LeastOutstanding(Picker):
    """Takes the instance with the fewest calls under way; of several such, any.

    It looks at all instances for each call. NGINX and HAProxy call it `least_conn` and
    `leastconn`; the rule is "join the shortest queue": Winston, "Optimality of the shortest line
    discipline", 1977.
    """

    def __init__(self, targets: Sequence[Target], rng: Random) -> None:
        super().__init__(targets, rng)
        self._is_even = min(self.weights) == max(self.weights)

    def pick(self, now: float, key: str | None) -> Target:
        """Return one of the least busy."""
        least = float("inf")
        tied: list[Target] = []
        for target in self.targets:
            load = target.outstanding / target.weight
            if load < least:
                least = load
                tied = [target]
            elif load == least:
                tied.append(target)
        if len(tied) == 1:
            return tied[0]
        if self._is_even:
            return tied[int(self._rng.random() * len(tied))]
        return tied[WeightedDraw([each.weight for each in tied], self._rng).draw()]


class TwoChoices(Picker):
    """Draws two instances and takes the less busy one ("power of two choices").

    With n calls at n instances the busiest has ln ln n / ln 2 + O(1) of them, where one draw gives
    ln n / ln ln n: Azar, Broder, Karlin and Upfal, "Balanced allocations", 1994; Mitzenmacher, "The
    power of two choices in randomized load balancing", 1996.
    Independent processes do not all choose the instance that was idle.
    """

    def __init__(self, targets: Sequence[Target], rng: Random) -> None:
        super().__init__(targets, rng)
        self._lot = WeightedDraw(self.weights, rng)

    def pick(self, now: float, key: str | None) -> Target:
        """Return the less busy one of two."""
        targets = self.targets
        if len(targets) == 1:
            return targets[0]
        first, second = self._lot.draw_two()
        one, other = targets[first], targets[second]
        return other if self._is_better(other, one, now) else one

    def _is_better(self, one: Target, other: Target, now: float) -> bool:
        return one.outstanding / one.weight < other.outstanding / other.weight


class PeakEwma(TwoChoices):
    """Draws two instances and takes the one that will probably answer first.

    The expected time is the average latency, weighted exponentially in time, times the calls that
    would be under way; a latency above the average replaces it at once ("peak"). So a slow
    instance is left within a few calls, and tried again later: Finagle's `PeakEwma`, 2014;
    Buoyant, "Beyond round robin: load balancing for latency", 2016.

    Unlike there, a latency decays only to the better one of the pair: with long calls, the instance
    that responds least often would look fastest. If the latencies are then equal, or one is
    unknown, the less busy instance wins.
    """

    def _is_better(self, one: Target, other: Target, now: float) -> bool:
        floor = min(one.latency, other.latency)
        latency, other_latency = max(one.expected(now), floor), max(other.expected(now), floor)
        if not floor or latency == other_latency:
            return super()._is_better(one, other, now)
        return _cost(one, latency) < _cost(other, other_latency)


def _cost(target: Target, latency: float) -> float:
    return latency * (target.outstanding + 1) / target.weight


# What policies that go by keys have in common: hashes, and new instances that begin slowly.


class KeyedPicker(Picker):
    """Finds the instance of a key in a table, which is made for the registered weights.

    A table takes milliseconds, so it is not made anew while an instance warms up. Instead the
    instance passes on most of its keys at first; each key comes to it once, and stays.
    """

    # Ten times what a table takes. If a thousand instances fail at once, some hundred tables would
    # be made in a row, and no call would get through.
    pause = 0.001

    def __init__(self, targets: Sequence[Target], rng: Random) -> None:
        super().__init__(targets, rng)
        self.weights = _registered(targets)

    def fits(self, targets: Sequence[Target]) -> bool:
        """Whether it would have the same table for these targets."""
        return self.targets == targets and self.weights == _registered(targets)

    def _place(self, key: str | None) -> int:
        """Return the number that a key stands for; any without a key."""
        return self._rng.getrandbits(BITS) if key is None else hash_of(key)

    def _passes_on(self, target: Target, place: int) -> bool:
        """Whether a target is not warm enough for one of its keys."""
        # Digits that say little about where in the table the key is.
        return target.warmth < 1.0 and place // 1009 % 1000 >= 1000 * target.warmth


def _registered(targets: Sequence[Target]) -> list[float]:
    return [each.instance.weight or 1 for each in targets]


# Consistent hashing on a ring, with bounded loads.
# Each instance has points on a ring, and a key belongs to the instance of the next point. If this
# instance is full, the key goes on to the next one that is not. Full is who has more than 1 + ε
# times its share of the calls that are under way.

# Points of the heaviest instance. The shares differ by 1 / √points, and the bound does the rest.
_POINTS = 100


class Ring(KeyedPicker):
    """Gives the calls of one key to one instance, and no instance more than 1 + ε of its share.

    An instance that comes or goes moves the keys of its own share, and few others.
    Karger et al., "Consistent hashing and random trees", 1997; Mirrokni, Thorup and Zadimoghaddam,
    "Consistent hashing with bounded loads", 2016 (`hash-balance-factor` of HAProxy).
    The bound holds when a call begins; calls that end elsewhere move nothing.
    """

    def __init__(self, targets: Sequence[Target], rng: Random, *, spare: float = 0.25) -> None:
        """Begin; `spare` is ε."""
        super().__init__(targets, rng)
        self._spare = spare
        heaviest = max(self.weights)
        self._owners: dict[int, Target] = {}
        for target, weight in zip(targets, self.weights, strict=True):
            count = max(1, round(_POINTS * weight / heaviest))
            self._owners.update(dict.fromkeys(hashes_of(target.name, count), target))
        self._points = sorted(self._owners)

    def pick(self, now: float, key: str | None) -> Target:
        """Return the instance of a key, or the next that has room; without a key, any."""
        return self.pick_other(now, key, ())

    def pick_other(self, now: float, key: str | None, barred: Collection[str]) -> Target:
        """As `pick`, without the instances of some names; there must be others."""
        place = self._place(key)
        points = self._points
        begin = bisect(points, place)
        home = self._owners[points[begin % len(points)]]
        is_cold = self._passes_on(home, place)
        share = 0.0
        for step in range(begin, begin + len(points)):
            target = self._owners[points[step % len(points)]]
            if target.name in barred or (is_cold and target is home):
                continue
            if not target.outstanding:
                return target
            share = share or self._share(barred)
            if target.outstanding < ceil(share * target.weight):
                return target
        # Rounding up leaves room for one call more than there are, so nobody else has any.
        return home

    def _share(self, barred: Collection[str]) -> float:
        """Return how many calls an instance of weight 1 may have, with the one that begins."""
        calls, weight = 1, 0.0
        for each in self.targets:
            if each.name not in barred:
                calls += each.outstanding
                weight += each.weight
        return (1 + self._spare) * calls / weight


# Maglev hashing: a table in which each instance has equally many entries.
# Each instance has a permutation of the table's places, made of its id. They take turns, and take
# the first free place of their permutation, until the table is full.

# A prime. It is the same for any number of instances: another one would move nearly all keys.
# The shares of 100 instances differ by less than 1 %; Google has 65,537 places, which take
# too long to fill in Python.
_PLACES = 10_007


class Maglev(KeyedPicker):
    """Gives the calls of one key to one instance, and each instance the same share of the keys.

    One look into a table finds it. When an instance goes, its keys move, and a few others.
    Eisenbud et al., "Maglev: a fast and reliable software network load balancer", 2016, section
    3.4; the weights are those of Envoy. The table is filled anew when instances come or go.
    """

    def __init__(self, targets: Sequence[Target], rng: Random, *, places: int = _PLACES) -> None:
        """Fill the table; `places` must be a prime above the number of targets."""
        super().__init__(targets, rng)
        self.table = _fill([each.name for each in targets], self.weights, places)

    def pick(self, now: float, key: str | None) -> Target:
        """Return the instance of a key; without a key, any."""
        place = self._place(key)
        target = self.targets[self.table[place % len(self.table)]]
        if len(self.targets) > 1 and self._passes_on(target, place):
            return self._next(place, (target.name,))
        return target

    def pick_other(self, now: float, key: str | None, barred: Collection[str]) -> Target:
        """Return the instance of the next place that has another one."""
        return self._next(self._place(key), barred)

    def _next(self, place: int, barred: Collection[str]) -> Target:
        for step in range(len(self.table)):
            target = self.targets[self.table[(place + step) % len(self.table)]]
            if target.name not in barred:
                return target
        # More instances than places: some have none.
        return next(each for each in self.targets if each.name not in barred)


def _fill(ids: Sequence[str], weights: Sequence[float], places: int) -> list[int]:
    """Return the position of the instance that has each place."""
    heaviest = max(weights)
    table = [-1] * places
    nexts, skips = [], []
    for each in ids:
        offset, skip = hashes_of(each, 2)
        nexts.append(offset % places)
        skips.append(skip % (places - 1) + 1)
    shares = [each / heaviest for each in weights]
    credit = [0.0] * len(ids)
    left = places
    while True:
        for position, skip in enumerate(skips):
            if shares[position] < 1.0:
                credit[position] += shares[position]
                if credit[position] < 1.0:
                    continue
                credit[position] -= 1.0
            place = nexts[position]
            while table[place] >= 0:
                place = (place + skip) % places
            table[place] = position
            nexts[position] = (place + skip) % places
            left -= 1
            if not left:
                return table


Policy = Callable[[Sequence[Instance]], Instance]
"""A policy of one's own: it returns one of the candidates, of which there is at least one."""

PolicyName = Literal[
    "least-outstanding",
    "p2c",
    "peak-ewma",
    "nearest",
    "ring",
    "maglev",
    "weighted",
    "random",
    "round-robin",
    "round_robin",
]

PickerMaker = Callable[[Sequence[Target], Random], Picker]

PICKERS: dict[str, PickerMaker] = {
    "least-outstanding": LeastOutstanding,
    "p2c": TwoChoices,
    "peak-ewma": PeakEwma,
    "ring": Ring,
    "maglev": Maglev,
    "weighted": ByWeight,
    "random": AtRandom,
    "round-robin": InTurn,
}


# A second spelling; and `nearest`, whose pickers get only the nearest instances.
_SAME_PICKER = {"round_robin": "round-robin", "nearest": "p2c"}


def read_policy(policy: object) -> PickerMaker:
    """Return what makes the pickers of a policy; raises `BadInput` if there is no such policy."""
    if isinstance(policy, str):
        found = PICKERS.get(_SAME_PICKER.get(policy, policy))
        if found is not None:
            return found
    elif callable(policy):
        return lambda targets, rng: _Own(targets, rng, policy)
    shown = repr(shorten(policy)) if isinstance(policy, str) else type(policy).__name__
    raise BadInput("policy", f"policy must be one of nearest, {', '.join(PICKERS)}, not {shown}")


class _Own(Picker):
    """Asks a function of the user."""

    def __init__(self, targets: Sequence[Target], rng: Random, policy: Policy) -> None:
        super().__init__(targets, rng)
        self._policy = policy
        self._candidates = tuple([each.instance for each in targets])
        self._by_id = {(each.instance.region, each.instance.id): each for each in targets}

    def pick(self, now: float, key: str | None) -> Target:
        chosen = self._policy(self._candidates)
        target = self._by_id.get((getattr(chosen, "region", None), getattr(chosen, "id", "")))
        if target is None:
            raise BadInput("policy", "policy must return one of the instances that it is given")
        return target

    def pick_other(self, now: float, key: str | None, barred: Collection[str]) -> Target:
        rest = [each for each in self.targets if each.name not in barred]
        return _Own(rest, self._rng, self._policy).pick(now, key)
