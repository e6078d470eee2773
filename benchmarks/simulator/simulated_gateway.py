"""Failed calls of a simulated gateway, for three faults that `failed_calls` plays with Traefik.

The scenario has the same five hosts, rate and timeout. Each seed has another point in the gateway's
interval. A cell has the median of the seeds, and their range.

- killed: an instance ends at once, and returns after 35 s.
- release: each instance in turn is drained for 3 s, is down for 5 s, and then serves for 5 s.
- silent: all packets of an instance's host are dropped for 30 s.
"""

from statistics import median

from benchmarks.support.options import argument_parser
from benchmarks.support.report import say
from gossamer.simulations import simulate
from gossamer.simulations.report import failed_calls

_WEB_PEERS = ("p2", "p3", "p4")
_REFRESH = {"watch": 0, "polling": 15}
FAULTS: dict[str, list[dict[str, object]]] = {
    "killed": [{"at": 1, "for": 35, "stop": "orders", "peers": "p2"}],
    "release": [
        event
        for turn, peer in enumerate(_WEB_PEERS)
        for event in (
            {"at": 1 + 13 * turn, "for": 8, "drain": peer},
            {"at": 4 + 13 * turn, "for": 5, "stop": "orders", "peers": peer},
        )
    ],
    "silent": [{"at": 1, "for": 30, "cut": ["p4", "rest"]}],
}


def count_failures(fault: str, refresh: float, seed: int) -> int:
    """Return the failed calls of one run."""
    caller = {"service": "orders", "peers": "p1", "lookups": 20, "timeout": 2, "refresh": refresh}
    scenario = {
        "peers": 5,
        "duration": 45,
        "seed": seed,
        "workload": {"instances": 0, "lookups": 0, "probes": 0},
        "service": [{"name": "orders", "peers": list(_WEB_PEERS), "lease": 10}],
        "caller": [caller],
        "event": FAULTS[fault],
    }
    return failed_calls(simulate(scenario).reach)


def main() -> None:
    """Print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--seeds", type=int, default=40)
    seeds = range(1, parser.parse_args().seeds + 1)
    say(f"| fault | {' | '.join(_REFRESH)} |\n|{'---|' * (len(_REFRESH) + 1)}")
    for fault in FAULTS:
        cells = [
            [count_failures(fault, refresh, seed) for seed in seeds]
            for refresh in _REFRESH.values()
        ]
        texts = [f"{median(counts):g} ({min(counts)} to {max(counts)})" for counts in cells]
        say(f"| {fault} | {' | '.join(texts)} |")


if __name__ == "__main__":
    main()
