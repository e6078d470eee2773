"""Compare the fast model with the protocol's own code, and print a table in Markdown.

    python -m gossamer.simulations.fast.compare [PEERS ...]

Both have the CPU costs and cores that `gossamer simulate` has by default.
The lines below the table list each figure with a difference of more than 10 %.
Nearly all of the time is for the faithful meshes.
"""

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from math import ceil, inf
from random import Random

import numpy as np

from gossamer.gossip import Event, GossipConfig, MemberFailed, MemberSuspected, PartChanged
from gossamer.simulations import ConstantLatency, Loss, Mesh, SimulatedPeer, UniformLatency
from gossamer.simulations.mesh import Costs
from gossamer.simulations.scenario import DEFAULT_CORES, Latency, NetworkSettings

from ._detection import detect
from ._rumor_spread import LatencyModel, registry_rule, spread

_WITHIN = 0.10
_LOSS = 0.1
_FAR = Latency(kind="uniform", low_ms=20.0, high_ms=60.0)
# Above this size, one mesh has enough peers for the statistics, and takes long enough.
_LARGE = 2000
# Each crash needs a mesh of its own.
_CRASH_PEERS = 32
# About the size of a registration.
_VALUE = bytes(180)
# The default latency: 0.25 to 0.75 ms.
_NEAR = NetworkSettings()
# If a change takes longer than this, in seconds, the protocol has a bug.
_LIMIT = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """One mesh for both models."""

    name: str
    peers: int
    network: NetworkSettings = _NEAR
    changes: int = 8
    seeds: tuple[int, ...] = (1, 2, 3)
    is_kill: bool = False
    """Whether the host of a crashed peer still runs."""
    costs: Costs = field(default_factory=Costs.builtin)


@dataclass(frozen=True, slots=True, kw_only=True)
class CurveRow:
    """One figure of a curve from both models, in seconds."""

    case: str
    figure: str
    faithful: float
    fast: float

    @property
    def difference(self) -> float:
        """The relative error of the fast model."""
        return self.fast / self.faithful - 1


def compare_spread(case: Case, *, repeats: int = 10) -> list[CurveRow]:
    """Compare the spread of changes of the registry.

    The percentiles are over all changes and peers of a model; `all` is the mean time until all
    peers had a change. The fast model runs `repeats` times as many changes.
    """
    return _rows(case, faithful_spread(case), fast_spread(case, repeats=repeats))


def faithful_spread(case: Case) -> list[list[float]]:
    """Return one list for each change: the seconds until each other peer had it."""
    found = []
    for seed in case.seeds:
        mesh = _mesh(case, seed)
        draw = Random(f"{seed} owners")
        times: list[float] = []
        mesh.watchers.append(_listener(times, PartChanged))
        for number in range(case.changes):
            owner = mesh[f"p{draw.randrange(case.peers)}"]
            began = mesh.now
            owner.publish(f"instance-{number}", _VALUE)
            mesh.run_until(_known_to_all(times, case.peers), _LIMIT, 0.05)
            found.append(sorted(time - began for time in times))
            times.clear()
            # Wait until all queues are empty, as if changes were rare.
            mesh.run_for(1.0 + draw.random())
    return found


def fast_spread(case: Case, *, repeats: int = 1) -> list[list[float]]:
    """Return the same as `faithful_spread`, from the fast model."""
    rule = registry_rule(GossipConfig(name="p0"), case.peers, 0.0, case.costs)
    journey = LatencyModel(case.network, None, [])
    found = []
    for seed in case.seeds:
        rng = np.random.default_rng(seed)
        for _ in range(case.changes * repeats):
            origin = int(rng.integers(case.peers))
            times = spread(rng, rule, journey, origin, n=case.peers).times
            found.append(sorted(np.delete(times, origin).tolist()))
    return found


def compare_detection(case: Case, *, repeats: int = 10) -> list[CurveRow]:
    """Compare the times until the first and the last peer declare a crashed one dead."""
    slow, fast = faithful_detection(case), fast_detection(case, repeats=repeats)
    rows = []
    for place, figure in enumerate(("suspected first", "dead first", "dead all")):
        if case.is_kill and not place:
            continue
        for name, pick in (("p50", _ranked(0.5)), ("mean", _mean)):
            rows.append(
                CurveRow(
                    case=case.name,
                    figure=f"{figure}, {name}",
                    faithful=pick([times[place] for times in slow]),
                    fast=pick([times[place] for times in fast]),
                )
            )
    return rows


def faithful_detection(case: Case) -> list[tuple[float, float, float]]:
    """Crash one peer per seed; return the times of the first suspicion, first and last death."""
    found = []
    for seed in case.seeds:
        mesh = _mesh(case, seed)
        suspected: list[float] = []
        failed: list[float] = []
        mesh.watchers.append(_listener(suspected, MemberSuspected))
        mesh.watchers.append(_listener(failed, MemberFailed))
        draw = Random(f"{seed} victims")
        mesh.run_for(1.0 + draw.random())
        began = mesh.now
        mesh[f"p{draw.randrange(case.peers)}"].crash(host=not case.is_kill)
        mesh.run_until(_known_to_all(failed, case.peers), 2 * _LIMIT, 0.05)
        found.append((min(suspected, default=inf) - began, failed[0] - began, failed[-1] - began))
    return found


def fast_detection(case: Case, *, repeats: int = 1) -> list[tuple[float, float, float]]:
    """Return the same as `faithful_detection`, from the fast model."""
    config = GossipConfig(name="p0")
    journey = LatencyModel(case.network, None, [])
    found = []
    for seed in case.seeds:
        rng = np.random.default_rng(seed)
        for _ in range(repeats):
            victim = int(rng.integers(case.peers))
            living = np.ones(case.peers, dtype=bool)
            living[victim] = False
            seen = detect(
                rng, config, journey, victim, living, is_kill=case.is_kill, costs=case.costs
            )
            found.append((seen.suspected, seen.first, seen.everybody))
    return found


def _listener(
    times: list[float], kind: type[Event]
) -> Callable[[float, SimulatedPeer, Event], None]:
    """Return a watcher that stores the times of these events, except for an owner's own part."""

    def watch(_now: float, peer: SimulatedPeer, event: Event) -> None:
        if isinstance(event, kind) and getattr(event, "owner", None) != peer.name:
            peer.when_done(lambda: times.append(peer.now))

    return watch


def _mesh(case: Case, seed: int) -> Mesh:
    latency = case.network.latency
    low, high = latency.low_ms / 1000, latency.high_ms / 1000
    if latency.kind == "lognormal":
        raise ValueError("a comparison needs a constant or uniform latency")
    rule = ConstantLatency(low) if latency.kind == "constant" else UniformLatency(low, high)
    mesh = Mesh(seed, latency=rule, trace=False, keep_history=False)
    mesh.settle(case.peers)
    mesh.charge(case.costs, DEFAULT_CORES)
    if case.network.loss:
        mesh.fabric.add(Loss(case.network.loss))
    mesh.run_for(1.5)
    return mesh


def _known_to_all(times: Sequence[float], peers: int) -> Callable[[], bool]:
    return lambda: len(times) >= peers - 1


def _rows(case: Case, slow: list[list[float]], fast: list[list[float]]) -> list[CurveRow]:
    together = [[time for change in model for time in change] for model in (slow, fast)]
    rows = [
        CurveRow(
            case=case.name,
            figure=f"p{round(100 * share)}",
            faithful=_ranked(share)(together[0]),
            fast=_ranked(share)(together[1]),
        )
        for share in (0.1, 0.5, 0.9, 0.99)
    ]
    last = [_mean([change[-1] for change in model]) for model in (slow, fast)]
    return [*rows, CurveRow(case=case.name, figure="all", faithful=last[0], fast=last[1])]


def _ranked(share: float) -> Callable[[Sequence[float]], float]:
    def pick(values: Sequence[float]) -> float:
        return sorted(values)[ceil(share * len(values)) - 1]

    return pick


def _mean(values: Sequence[float]) -> float:
    return sum(values) / len(values)


def main(arguments: Sequence[str]) -> None:
    """Compare at the given sizes, or at all four."""
    sizes = [int(size) for size in arguments] or [256, 512, 1024, 2048]
    _print("| mesh | figure | faithful | fast | difference |\n|---|---|---|---|---|")
    rows: list[CurveRow] = []
    for peers in sizes:
        for case in _cases(peers):
            rows += _show(compare_spread(case, repeats=20))
    crash = Case(name=f"{_CRASH_PEERS}, crash", peers=_CRASH_PEERS, seeds=tuple(range(1, 101)))
    for case in crash, replace(crash, name=f"{_CRASH_PEERS}, kill", is_kill=True):
        rows += _show(compare_detection(case, repeats=20))
    apart = [row for row in rows if abs(row.difference) > _WITHIN]
    _print(f"\n{len(rows) - len(apart)} of {len(rows)} figures lie within {_WITHIN:.0%}.")
    for row in apart:
        _print(f"Larger: {row.case}, {row.figure}: {row.difference:+.1%}.")


def _cases(peers: int) -> list[Case]:
    if peers > _LARGE:
        return [Case(name=f"{peers}", peers=peers, changes=16, seeds=(1,))]
    near = Case(name=f"{peers}", peers=peers)
    lossy = Case(
        name=f"{peers}, 10 % lost",
        peers=peers,
        network=NetworkSettings(loss=_LOSS),
        changes=15_000 // peers,
        seeds=(1, 2, 3, 4),
    )
    if peers > 256:
        return [near, lossy]
    return [
        near,
        lossy,
        Case(name=f"{peers}, 20 to 60 ms", peers=peers, network=NetworkSettings(latency=_FAR)),
        Case(
            name=f"{peers}, 20 to 60 ms, 10 % lost",
            peers=peers,
            network=NetworkSettings(latency=_FAR, loss=_LOSS),
            changes=20,
            seeds=(1, 2, 3, 4),
        ),
    ]


def _show(rows: list[CurveRow]) -> list[CurveRow]:
    for row in rows:
        slow, fast = (_time(seconds) for seconds in (row.faithful, row.fast))
        _print(f"| {row.case} | {row.figure} | {slow} | {fast} | {row.difference:+.1%} |")
    return rows


def _print(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def _time(seconds: float) -> str:
    return f"{seconds:.2f} s" if seconds >= 1 else f"{1000 * seconds:.3g} ms"


if __name__ == "__main__":
    main(sys.argv[1:])
