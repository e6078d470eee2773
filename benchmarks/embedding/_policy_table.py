"""The table of `calls_by_name --policies`; docs/explanation/balancing.md explains it."""

import logging
from itertools import product

from virtual.queueing import CENTRAL, Scenario, Server, Simulation

from benchmarks.support.report import say
from gossamer.peers.balancing.policies import PICKERS

_NINE = (Server(),) * 9
_TEN = (Server(), *_NINE)
_UNEQUAL = (Server(), Server(), Server(speed=3), Server(speed=3))

SCENARIOS = {
    "equal": Scenario(_TEN, 0.9),
    "unequal": Scenario(_UNEQUAL, 0.9),
    "with weights": Scenario(tuple(x._replace(weight=x.speed) for x in _UNEQUAL), 0.9),
    "one is slow": Scenario((Server(speed=0.1), *_NINE), 0.7),
    "one sheds": Scenario((Server(slots=1, sheds=True), *_NINE), 0.7),
    "one responds 404": Scenario((Server(is_broken=True), *_NINE), 0.7),
    "one long call": Scenario(_TEN, 0.9, long_call=120),
    "open streams": Scenario(_TEN, 0.9, streams=5),
}
_LENGTHS = {"20 ms": 0.02, "10 s": 10}
_CALLERS = (1, 8, 64)
_CALLS = 10_000


def print_policies(seed: int) -> None:
    """Print the p99 and the failed calls of each policy in each scenario."""
    logging.getLogger("gossamer").setLevel(logging.ERROR)  # each ejection is a warning
    policies = list(dict.fromkeys([CENTRAL, "random", "p2c", "peak-ewma", *PICKERS]))
    heads = ["servers", "call", "callers", *policies]
    say(f"| {' | '.join(heads)} |\n{'|---' * len(heads)}|")
    for name, length, callers in product(SCENARIOS, _LENGTHS, _CALLERS):
        cells = [name, length, str(callers)]
        for policy in policies:
            simulation = Simulation(
                SCENARIOS[name], policy, seconds=_LENGTHS[length], callers=callers, seed=seed
            )
            outcome = simulation.run(_CALLS)
            failed = f" (**{100 * outcome.failed:.2g}%**)" if outcome.failed else ""
            cells.append(f"{outcome.p99:.1f}{failed}")
        say(f"| {' | '.join(cells)} |")
