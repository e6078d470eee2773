"""Epidemics: the rounds that an update needs, the members that it misses, and the cost.

Demers et al.: "Epidemic algorithms for replicated database maintenance", PODC 1987, section 1.4,
tables 1 to 3; Pittel 1987 and Karp et al. 2000 for rounds; memberlist's transmit-limited queue;
and Gossamer's own rule in the faithful simulator.

Run it: `python -m gossamer.simulations.experiments.epidemics [--quick] [--out DIR] [--seed S]`.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import ceil, exp, log, log2
from random import Random
from statistics import mean
from typing import Any

from gossamer.gossip import Event, PartChanged
from gossamer.simulations import Mesh, Packet, SimulatedPeer

from ._harness import (
    Comparison,
    ExperimentResult,
    Options,
    difference,
    main,
    mesh_seed,
    percentile,
)
from ._models import (
    Mongering,
    Way,
    limited_queue,
    monger,
    monger_pull,
    rounds_to_all,
    transmit_limit,
)

_FANOUT = 3
_MULTIPLIER = 4


# Rounds until all members are informed


def _rounds(options: Options, result: ExperimentResult) -> None:
    sizes, trials = ((16, 128), 60) if options.quick else ((16, 128, 1000, 10_000), 200)
    table = Comparison(
        "Rounds until all know, one contact a round",
        ["n", "push: log₂ n + ln n", "ours", "difference", "pull", "push-pull: log₃ n + ln ln n",
         "ours ", "difference "],
        about=f"Mean of {trials} epidemics in step (a tenth of them from 10,000 members on). Both "
        "formulas are without their constant terms, O(1) and O(log log n).",
        why=(
            "Push lies one round above its formula at every size, which is the O(1). Push-pull "
            "lies within a round of its formula; pull starts as slowly as push, but ends faster."
        ),
    )  # fmt: skip
    for n in sizes:
        count = trials if n < 10_000 else trials // 10
        found: dict[Way, float] = {}
        for way in ("push", "pull", "push-pull"):
            rng = options.rng(way, n)
            found[way] = mean(rounds_to_all(n, way, rng) for _ in range(count))
            result.figures[f"{way}.{n}"] = found[way]
        push, both = log2(n) + log(n), log(n, 3) + log(log(n))
        table.add(
            n, push, found["push"], difference(push, found["push"]), found["pull"],
            both, found["push-pull"], difference(both, found["push-pull"]),
        )  # fmt: skip
    result.tables.append(table)


# Demers' tables: k, residue s, traffic m, and the last cycle, for 1000 sites

_TABLE_1 = {1: (0.18, 1.7, 16.8), 2: (0.037, 3.3, 16.9), 3: (0.011, 4.5, 17.4),
            4: (0.0036, 5.6, 17.5), 5: (0.0012, 6.7, 17.7)}  # fmt: skip
_TABLE_2 = {1: (0.96, 0.04, 38.0), 2: (0.20, 1.6, 33.0), 3: (0.060, 2.8, 32.0),
            4: (0.021, 3.9, 32.0), 5: (0.008, 4.9, 32.0)}  # fmt: skip
_TABLE_3 = {1: (3.1e-2, 2.7, 17.6), 2: (5.8e-4, 4.5, 15.4), 3: (4.0e-6, 6.1, 14.0)}


@dataclass(frozen=True, slots=True)
class _Demers:
    heading: str
    why: str
    published: dict[int, tuple[float, float, float]]
    run: Callable[[int, Random], Mongering]


def _blind(k: int, rng: Random) -> Mongering:
    return monger(1000, k, rng, blind=True)


_DEMERS = (
    _Demers(
        "Demers, table 1: push, feedback and counter",
        "No differences beyond chance, if a site counts useless contacts in a row, by the state of "
        "the other at the start of the cycle. The residue obeys s = e^-m, as the paper derives.",
        _TABLE_1,
        lambda k, rng: monger(1000, k, rng),
    ),
    _Demers(
        "Demers, table 2: push, blind and coin",
        "Ours obeys s = e^-m; at k = 4 and 5 the paper's residue, as it is rounded, lies 4 and 7 "
        "percent above that law for its own traffic, which is most of the difference.",
        _TABLE_2,
        _blind,
    ),
    _Demers(
        "Demers, table 3: pull, feedback and counter",
        "The residue at k = 3 is a few sites in a million, so these trials find none or one; "
        "traffic and time agree. Pull misses far fewer sites than e^-m, as the paper says.",
        _TABLE_3,
        lambda k, rng: monger_pull(1000, k, rng),
    ),
)


def _demers(options: Options, result: ExperimentResult) -> None:
    trials = 25 if options.quick else 300
    for number, each in enumerate(_DEMERS, start=1):
        table = Comparison(
            each.heading,
            ["k", "paper: residue s", "ours", "difference", "e^-m, ours", "paper: traffic m",
             "ours ", "difference ", "paper: last cycle", "ours  ", "difference  "],
            about=f"1000 sites, mean of {trials} rumors.",
            why=each.why,
        )  # fmt: skip
        for k, (residue, traffic, last) in each.published.items():
            if options.quick and (k > 3 or number > 1):
                continue
            rng = options.rng("demers", number, k)
            runs = [each.run(k, rng) for _ in range(trials)]
            ours = (
                mean(run.residue for run in runs), mean(run.traffic for run in runs),
                mean(run.last for run in runs),
            )  # fmt: skip
            table.add(
                k, residue, ours[0], difference(residue, ours[0]), exp(-ours[1]),
                traffic, ours[1], difference(traffic, ours[1]),
                last, ours[2], difference(last, ours[2]),
            )  # fmt: skip
            result.figures[f"residue.{number}.{k}"] = ours[0]
            result.figures[f"traffic.{number}.{k}"] = ours[1]
            result.figures[f"last.{number}.{k}"] = ours[2]
        if table.rows:
            result.tables.append(table)


# memberlist's queue, and ours


@dataclass(frozen=True, slots=True)
class UpdateSpread:
    """The spread of one update; times are in seconds after its publication."""

    times: list[float]
    copies: int
    """Datagrams that contained it."""


def publish_updates(task: tuple[int, int, int, dict[str, Any]]) -> list[UpdateSpread]:
    """Publish updates one after another in a mesh that runs the protocol's own code.

    The task is (seed, n, number of updates, settings). An update ends when no peer sends it any
    more.
    """
    seed, n, count, settings = task
    mesh = Mesh(seed, trace=False, keep_history=False, **settings)
    peers = mesh.settle(n)
    rng = Options(seed=seed).rng("tell")
    received: dict[str, float] = {}
    copies = 0
    value = b""

    def watch(now: float, peer: SimulatedPeer, event: Event) -> None:
        if isinstance(event, PartChanged):
            received.setdefault(peer.name, now)

    def count_copies(packet: Packet) -> None:
        nonlocal copies
        copies += value in packet.data

    mesh.watchers.append(watch)
    mesh.fabric.observer = count_copies
    found = []
    for number in range(count):
        mesh.run_for(rng.uniform(0.5, 1.5))
        value = f"news number {number:08}".encode()
        origin = rng.choice(peers)
        received = {origin.name: mesh.now}
        copies = 0
        began = mesh.now
        origin.publish("news", value)
        # After this only anti-entropy could send it, which is not part of the measurement.
        while mesh.now - began < 5.0 and any(
            peer.gossip.statistics()["rumors_registry"] for peer in peers
        ):
            mesh.run_for(0.1)
        found.append(UpdateSpread(sorted(time - began for time in received.values()), copies))
    return found


# A transmit limit of L registry sends, from 1 + arity + multiplier * ceil(log10(n + 1)).
_ROUNDS_ONLY: dict[int, dict[str, Any]] = {
    16: {"tree_arity": 3, "registry_multiplier": 2},
    64: {"tree_arity": 3, "registry_multiplier": 2},
    128: {"tree_arity": 2, "registry_multiplier": 3},
    1000: {"tree_arity": 3, "registry_multiplier": 3},
}
# Only rounds: no immediate sends, no updates on probes, no anti-entropy.
_STILL: dict[str, Any] = {
    "eager": False, "probe_interval": 1000.0, "settle": 10**8, "retransmit_multiplier": 1,
}  # fmt: skip


def _at(times: Sequence[float], n: int, share: float) -> float:
    return times[min(len(times), ceil(share * n)) - 1]


def _queue(options: Options, result: ExperimentResult) -> None:
    sizes, trials = ((16, 64), 100) if options.quick else ((16, 64, 128, 1000), 400)
    table = Comparison(
        "A queue with a limit of sends (memberlist), three members a round",
        ["n", "limit L", "log₄ n + ln n / 3", "in step: 50 % / 99 % / all",
         "random phases: 50 % / 99 % / all", "ours, rounds alone: 50 % / 99 % / all",
         "missed a member: n·e^-L", "model", "ours"],
        about="In rounds of 0.2 s. The two models have neither packets nor probes; ours is the "
        "protocol's own code without immediate sends, probes and anti-entropy. L is "
        "4⌈log10(n+1)⌉.",
        why=(
            "Random phases are twice as fast as steps, in which members wait for each other; the "
            "formula is for steps. Ours differs from random phases in two ways: an idle peer that "
            "receives an update begins its rounds a fifth to two fifths of an interval later, and "
            "in each round all members send over the same distances, so each member gets it "
            "from equally many. "
            "The formula for misses is too high for small n, since sends to few members overlap "
            "less."
        ),
    )  # fmt: skip
    for n in sizes:
        count = trials if n < 1000 else trials // 8
        limit = transmit_limit(_MULTIPLIER, n)
        rng = options.rng("queue", n)
        step = [limited_queue(n, _FANOUT, limit, rng, in_step=True)[0] for _ in range(count)]
        free = [limited_queue(n, _FANOUT, limit, rng, in_step=False)[0] for _ in range(count)]
        number = 5 if options.quick else (50 if n < 1000 else 20)
        seed = mesh_seed(options, "rounds", n)
        updates = publish_updates((seed, n, number, {**_STILL, **_ROUNDS_ONLY[n]}))
        own = [[time / 0.2 for time in each.times] for each in updates]
        table.add(
            n, limit, log(n, 4) + log(n) / 3, _three(step, n), _three(free, n), _three(own, n),
            min(1.0, n * exp(-limit)), _missing(step + free, n), _missing(own, n),
        )  # fmt: skip
        result.figures[f"in step.{n}"] = mean(each[-1] for each in step)
        result.figures[f"random phases.{n}"] = mean(each[-1] for each in free)
        result.figures[f"rounds.{n}"] = mean(each[-1] for each in own)
    result.tables.append(table)


def _three(runs: Sequence[Sequence[float]], n: int) -> str:
    return " / ".join(f"{mean(_at(run, n, share) for run in runs):.1f}" for share in (0.5, 0.99, 1))


def _missing(runs: Sequence[Sequence[float]], n: int) -> float:
    return sum(len(run) < n for run in runs) / len(runs)


def _own(options: Options, result: ExperimentResult) -> None:
    sizes = (16, 64) if options.quick else (16, 64, 128, 1000)
    table = Comparison(
        "Gossamer's own rule beside it",
        ["n", "memberlist, random phases: all (ms)", "ours: 50 % (ms)", "99 %", "all",
         "all, 99th percentile", "copies per member", "memberlist: L", "missed a member"],
        about="A peer sends an update immediately to three children of a tree, then in rounds and "
        "on probes; the lan profile, 0.2 to 1 ms a packet, no loss.",
        why=(
            "The tree reaches all members after log₃ n hops, its depth, while rounds wait 0.2 s "
            "between hops: two orders of magnitude. It needs no more copies: immediate sends "
            "count against a limit, which is lower than memberlist's, since anti-entropy finds "
            "members that were missed."
        ),
    )  # fmt: skip
    for n in sizes:
        number = 5 if options.quick else (100 if n < 1000 else 30)
        updates = publish_updates((mesh_seed(options, "own", n), n, number, {}))
        times = [[1000 * time for time in each.times] for each in updates]
        last = [each[-1] for each in times]
        table.add(
            n, 200 * result.figures[f"random phases.{n}"],
            mean(_at(each, n, 0.5) for each in times), mean(_at(each, n, 0.99) for each in times),
            mean(last), percentile(last, 99), mean(each.copies for each in updates) / n,
            transmit_limit(_MULTIPLIER, n), _missing(times, n),
        )  # fmt: skip
        result.figures[f"own ms.{n}"] = mean(last)
        result.figures[f"own copies.{n}"] = mean(each.copies for each in updates) / n
    result.tables.append(table)


def experiment(options: Options) -> ExperimentResult:
    """Run all comparisons."""
    result = ExperimentResult(
        "epidemics",
        "Epidemics, run again",
        "Demers et al., PODC 1987, section 1.4; Pittel 1987; Karp et al., FOCS 2000; memberlist "
        "(state.go, queue.go)",
        same=(
            "Rounds in step, partners at random and uniform, 1000 sites for Demers' tables; "
            "memberlist's limit of 4⌈log10(n+1)⌉ sends, three members a round."
        ),
        differs=(
            "Demers' mean time until a site gets the rumor (t_ave) is omitted: with feedback from "
            "the start of the cycle, and a counter that a useful contact resets, all other columns "
            "agree, but that one is one to three cycles lower. "
            "Rounds and tables come from small models; only the last two tables run the protocol."
        ),
    )
    _rounds(options, result)
    _demers(options, result)
    _queue(options, result)
    _own(options, result)
    return result


if __name__ == "__main__":
    main("epidemics", experiment)
