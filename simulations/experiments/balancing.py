"""Load balancing: checks the known properties of each policy, with the code that programs use.

Azar et al. 1994 and Mitzenmacher 1996 for two choices; Mirrokni et al. 2016 for bounded loads;
Buoyant 2016 for peak EWMA; Eisenbud et al. 2016 for Maglev; "Site Reliability Engineering" 2016,
chapter 20, for subsets.

Run it: `python -m gossamer.simulations.experiments.balancing [--quick] [--out DIR] [--seed S]`.
"""

from collections import Counter
from collections.abc import Sequence
from heapq import heappop, heappush
from math import ceil, log, sqrt
from statistics import mean, pstdev
from types import MappingProxyType

from gossamer.peers.balancing.policies import (
    PICKERS,
    Maglev,
    Pool,
    PoolRules,
    Ring,
    Target,
    read_policy,
    subset,
)
from gossamer.peers.model import Instance, Lookup

from ._harness import Comparison, ExperimentResult, Options, difference, main


def _instances(count: int) -> tuple[Instance, ...]:
    return tuple(
        Instance(
            service="balanced", id=f"i{number}", address="10.0.0.1", port=number + 1, status="UP",
            own_status="UP", tags=(), metadata=MappingProxyType({}), weight=1, zone=None, ttl=None,
            owner="owner", verified=True, registered_at=0.0, updated_at=0.0, override=None,
        )
        for number in range(count)
    )  # fmt: skip


def _targets(count: int) -> list[Target]:
    return [Target(each, 0.0) for each in _instances(count)]


# Two choices


def _choices(options: Options, result: ExperimentResult) -> None:
    sizes, trials = ((2**8, 2**10), 20) if options.quick else ((2**8, 2**12, 2**16), 40)
    table = Comparison(
        "n calls at n instances: how many the busiest has",
        ["n", "one choice: ln n / ln ln n", "ours (random)", "two choices: ln ln n / ln 2",
         "ours (p2c)"],
        about=f"Mean of {trials} trials (a tenth of them for the largest n); no call ends.",
        why=(
            "Both formulas are without their constant terms. While n grows 256-fold, the busiest "
            "gets less than one call more with two choices, and more than two with one."
        ),
    )  # fmt: skip
    for n in sizes:
        found = {}
        for policy in ("random", "p2c"):
            rng = options.rng(policy, n)
            busiest = []
            for _ in range(trials if n < 2**16 else trials // 10):
                targets = _targets(n)
                picker = PICKERS[policy](targets, rng)
                for _ in range(n):
                    picker.pick(0.0, None).outstanding += 1
                busiest.append(max(each.outstanding for each in targets))
            found[policy] = result.figures[f"{policy}.{n}"] = mean(busiest)
        table.add(
            n, log(n) / log(log(n)), found["random"], log(log(n)) / log(2), found["p2c"]
        )  # fmt: skip
    result.tables.append(table)


# Bounded loads


def _bounds(options: Options, result: ExperimentResult) -> None:
    count, calls = 100, 2000 if options.quick else 10_000
    table = Comparison(
        "Consistent hashing with bounded loads",
        ["ε", "bound: 1 + ε", "ours: busiest / mean", "above the bound"],
        about=f"{calls:,} calls of as many keys at {count} instances; no call ends. After each "
        "call all loads are compared with ⌈(1 + ε) · mean⌉.",
        why=(
            "Without a bound, the load of the busiest depends on chance, with 100 points for each "
            "instance (the known mean is 1.27). The bound is reached, and never exceeded."
        ),
    )
    for spare in (0.1, 0.25, 0.5, 1e9):
        targets = _targets(count)
        ring = Ring(targets, options.rng("ring"), spare=spare)
        above = 0
        for call in range(1, calls + 1):
            target = ring.pick(0.0, f"key {call}")
            target.outstanding += 1
            above += target.outstanding > ceil((1 + spare) * call / count)
        busiest = max(each.outstanding for each in targets) * count / calls
        is_bounded = spare < 1e9
        table.add(*((spare, 1 + spare) if is_bounded else ("none", None)), busiest, above)
        name = f"{spare:g}" if is_bounded else "none"
        result.figures[f"ring.{name}"] = busiest
        result.figures[f"ring above.{name}"] = above
    result.tables.append(table)


# A slow server

_SERVERS = 11
_RATE = 1000.0
_SLOW = 2.0
_PATIENCE = 1.0
_BUOYANT = {"round-robin": 95.0, "least-outstanding": 99.0, "p2c": 99.0, "peak-ewma": 99.9}


def slow_server(task: tuple[int, str, float]) -> tuple[float, float]:
    """Return the share of calls that were answered in time, and the slow server's share of calls.

    The task is (seed, policy, seconds). One server is slow in the second half, for which the
    second share is.
    """
    seed, policy, lasts = task
    rng = Options(seed=seed).rng(policy)
    # All calls succeed in the end, so no server is ejected.
    pool = Pool(PoolRules(read_policy(policy)), rng)
    found = Lookup("balanced", _instances(_SERVERS), index=1)
    ends: list[tuple[float, int, float, Target]] = []
    in_time, got = 0, Counter[str]()
    calls = int(lasts * _RATE)
    for call in range(calls):
        now = call / _RATE
        while ends and ends[0][0] <= now:
            ended, _, took, target = heappop(ends)
            pool.give(target, ended, took, True)
        target = pool.begin_call(found, now)
        took = rng.uniform(0.162, 0.172)
        if now >= lasts / 2:
            got[target.instance.id] += 1
            if target.instance.id == "i0":
                took = _SLOW
        in_time += took <= _PATIENCE
        heappush(ends, (now + took, call, took, target))
    return in_time / calls, got["i0"] / got.total()


def _slowness(options: Options, result: ExperimentResult) -> None:
    lasts = 20.0 if options.quick else 60.0
    table = Comparison(
        "One of eleven servers becomes twelve times slower",
        ["policy", "Buoyant: answered within 1 s, %", "ours, %", "difference",
         "calls that the slow one got, %"],
        about=f"1,000 calls a second, 167 ± 5 ms; in the second half of {lasts:.0f} s one server "
        "takes 2 s. The last column is of that half; an equal share is 9.1 %.",
        why=(
            "The source gives round figures. With policies that count calls, a slow server has as "
            "many open calls as the others, and so a twelfth of their rate; peak EWMA expects each "
            "call to it to take long, and avoids it after the first slow answers."
        ),
    )  # fmt: skip
    tasks = [(options.seed, policy, lasts) for policy in _BUOYANT]
    for (_, policy, _), (in_time, got) in zip(
        tasks, options.trials(slow_server, tasks), strict=True
    ):
        table.add(
            policy, _BUOYANT[policy], 100 * in_time, difference(_BUOYANT[policy], 100 * in_time),
            100 * got,
        )  # fmt: skip
        result.figures[f"in time.{policy}"] = in_time
        result.figures[f"slow share.{policy}"] = got
    result.tables.append(table)


# Maglev


def _removals(options: Options, result: ExperimentResult) -> None:
    cases = [(100, 1, 10_007), (10, 1, 10_007)]
    if not options.quick:
        cases = [(1000, 1, 65_537), (1000, 10, 65_537), (1000, 50, 65_537), *cases]
    table = Comparison(
        "Keys that move when instances go",
        ["instances", "gone", "places", "least possible, %", "Maglev, %", "ring, %"],
        about="The shares of the table's places, or of 10,000 keys, that have another instance "
        "afterwards. 10,007 places are what programs get.",
        why=(
            "Maglev has equal shares, but a few more keys move; on the ring, only keys of the "
            "removed instances move."
        ),
    )
    rng = options.rng("removals")
    for count, gone, places in cases:
        targets = _targets(count)
        rest = targets[gone:]
        before = Maglev(targets, rng, places=places)
        after = Maglev(rest, rng, places=places)
        moved = mean(
            targets[one] is not rest[other]
            for one, other in zip(before.table, after.table, strict=True)
        )
        rings = Ring(targets, rng), Ring(rest, rng)
        keys = [f"key {number}" for number in range(10_000)]
        moved_on_ring = mean(rings[0].pick(0.0, key) is not rings[1].pick(0.0, key) for key in keys)
        table.add(count, gone, places, 100 * gone / count, 100 * moved, 100 * moved_on_ring)
        result.figures[f"maglev.{count}.{gone}"] = moved
        result.figures[f"moved on ring.{count}.{gone}"] = moved_on_ring
    result.tables.append(table)


# Subsets


def _subsets(options: Options, result: ExperimentResult) -> None:
    cases = ((100, 100, 20),) if options.quick else ((300, 300, 90), (300, 300, 10), (100, 100, 20))
    table = Comparison(
        "Callers that use a few instances each",
        ["callers", "instances", "used by each", "deviation expected, %", "ours, %",
         "least / most used, %"],
        about="How many callers an instance has, in percent of the mean.",
        why=(
            "Ranks by a hash are as even as random subsets. The book's deterministic subsets are "
            "even if the numbers divide, but need numbered callers."
        ),
    )  # fmt: skip
    for callers, count, size in cases:
        targets = _targets(count)
        users = Counter[str]()
        for caller in range(callers):
            users.update(each.instance.id for each in subset(targets, size, f"c{caller}"))
        loads: Sequence[float] = [
            users[each.instance.id] * count / (callers * size) for each in targets
        ]
        expected = sqrt((1 - size / count) * count / (callers * size))
        table.add(
            callers, count, size, 100 * expected, 100 * pstdev(loads),
            f"{100 * min(loads):.0f} / {100 * max(loads):.0f}",
        )  # fmt: skip
        result.figures[f"subset.{count}.{size}"] = pstdev(loads) / expected
    result.tables.append(table)


def experiment(options: Options) -> ExperimentResult:
    """Run all comparisons."""
    result = ExperimentResult(
        "balancing",
        "Load balancing, run again",
        source=(
            "Azar et al., STOC 1994; Mitzenmacher 1996; Mirrokni et al. 2016; Buoyant, “Beyond "
            "round robin”, 2016; Eisenbud et al., NSDI 2016; “Site Reliability Engineering”, 2016"
        ),
        same=(
            "The numbers of balls and bins, of servers and calls, and of places in Maglev's table."
        ),
        differs=(
            "The policies of `gossamer.balance` count the calls of one caller. "
            "Buoyant measured real servers; here latencies are random, and calls are evenly spaced."
        ),
    )
    _choices(options, result)
    _bounds(options, result)
    _slowness(options, result)
    _removals(options, result)
    _subsets(options, result)
    return result


if __name__ == "__main__":
    main("balancing", experiment)
