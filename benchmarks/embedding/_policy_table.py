"""The table of `calls_by_name --policies`; benchmarks/results/balancing.md explains it."""

import logging
from itertools import product

from virtual.queueing import CENTRAL, Outcome, Scenario, Server, Simulation

from benchmarks.support.report import say
from gossamer.peers.balancing.policies import PICKERS

_NINE = (Server(),) * 9
_TEN = (Server(), *_NINE)
_UNEQUAL = (Server(), Server(), Server(speed=3), Server(speed=3))
_WEIGHTED = tuple(server._replace(weight=server.speed) for server in _UNEQUAL)
_SHEDDING = tuple(server._replace(sheds=True) for server in _UNEQUAL)

_SCENARIOS = {
    "equal": Scenario(_TEN, 0.9),
    "unequal": Scenario(_UNEQUAL, 0.9),
    "with weights": Scenario(_WEIGHTED, 0.9),
    "one is slow": Scenario((Server(speed=0.1), *_NINE), 0.7),
    "one sheds": Scenario((Server(slots=1, sheds=True), *_NINE), 0.7),
    "one responds 404": Scenario((Server(is_broken=True), *_NINE), 0.7),
    "one long call": Scenario(_TEN, 0.9, long_call=120),
    "open streams": Scenario(_TEN, 0.9, streams=5),
}
_LENGTHS = {"20 ms": 0.02, "10 s": 10}
_CALLERS = (1, 8, 64)
_CALLS = 10_000
_SDK_BACKOFFS = (0.5, 1.0)
_POLICIES = list(dict.fromkeys([CENTRAL, "random", "p2c", "peak-ewma", *PICKERS]))


def print_policies(seed: int) -> None:
    """Print what the callers get under each policy, and then the effect of `retry_statuses`."""
    logging.getLogger("gossamer").setLevel(logging.ERROR)  # each ejection is a warning
    _print_head("servers", "call", "callers")
    for name, length, callers in product(_SCENARIOS, _LENGTHS, _CALLERS):
        outcomes = _run_policies(_SCENARIOS[name], _LENGTHS[length], callers, seed)
        _print_row(name, length, callers, *map(_show_latency, outcomes))
    say("")
    _print_head("load", "call", "`retry_statuses`")
    for load, length, statuses in product((0.7, 1.5), _LENGTHS, ((), (429,))):
        scenario = Scenario(_SHEDDING, load, backoffs=_SDK_BACKOFFS, retry_statuses=statuses)
        outcomes = _run_policies(scenario, _LENGTHS[length], callers=8, seed=seed)
        _print_row(f"{load:.0%}", length, f"`{statuses}`", *map(_show_requests, outcomes))


def _run_policies(scenario: Scenario, seconds: float, callers: int, seed: int) -> list[Outcome]:
    return [
        Simulation(scenario, policy, seconds=seconds, callers=callers, seed=seed).run(_CALLS)
        for policy in _POLICIES
    ]


def _show_latency(outcome: Outcome) -> str:
    failed = f" **{100 * outcome.failed:.2g}%**" if outcome.failed else ""
    return f"{outcome.p99:.1f}{failed}"


def _show_requests(outcome: Outcome) -> str:
    return f"{outcome.requests.total() / outcome.calls:.1f} **{outcome.failed:.1%}**"


def _print_head(*labels: str) -> None:
    _print_row(*labels, *_POLICIES)
    say("|---" * (len(labels) + len(_POLICIES)) + "|")


def _print_row(*cells: object) -> None:
    say(f"| {' | '.join(map(str, cells))} |")
