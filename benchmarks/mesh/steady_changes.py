"""How fast a steady stream of changes reaches all simulated peers, and what it costs.

    python -m benchmarks steady_changes [--against DIR] [--only SCENARIO ...]

Each peer runs the real protocol, without the cost of CPU time. All figures are virtual, so the
load of the machine does not change them. Bytes and fetches are those of one peer.

The first two scenarios have the conditions of Maelstrom's broadcast challenge 3d
(https://fly.io/dist-sys/3d): 25 nodes, 100 ms for each message, and 100 operations a second, half
of them reads. Its targets are a median below 400 ms, a maximum below 600 ms, and fewer than 30
messages for an operation, which is 60 for a change.
"""

import argparse
import json
import sys
from pathlib import Path

from virtual.steady_stream import Scenario, Stream

from benchmarks.support.checkouts import compare
from benchmarks.support.options import argument_parser
from benchmarks.support.report import quantile, say

# In seconds. The changes go on after the measured ones, so that no rest helps those.
WARM_UP, AFTERMATH = 6.0, 8.0

SCENARIOS = {
    "all-write": Scenario(25, 25, 50, latency=0.1),
    "one-writes": Scenario(25, 1, 50, latency=0.1),
    "lossy": Scenario(48, 3, 150, latency=0.04, loss=0.01),
    "lan": Scenario(25, 25, 50),
    "busy-lan": Scenario(25, 25, 150),
}


def measure(scenario: Scenario, seconds: float, seed: int) -> dict[str, float]:
    """Return the figures of the code that this process has imported."""
    stream = Stream(scenario, seed)
    stream.write_for(WARM_UP)
    before = stream.totals()
    changes = stream.write_for(seconds)
    sent, datagrams, fetches = (b - a for a, b in zip(before, stream.totals(), strict=True))
    stream.write_for(AFTERMATH)
    delays = [stream.reached_all_at(owner, version) - at for owner, version, at in changes]
    return {
        "at all peers, median, ms": 1000 * quantile(delays, 0.5),
        "at all peers, p99, ms": 1000 * quantile(delays, 0.99),
        "at all peers, maximum, ms": 1000 * max(delays),
        "datagrams of a change": datagrams / len(changes),
        "kB a second": sent / 1000 / scenario.peers / seconds,
        "fetches a minute": 60 * fetches / scenario.peers / seconds,
    }


def main() -> None:
    """Measure each checkout in a process of its own, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=SCENARIOS)
    parser.add_argument("--seconds", type=float, default=20.0, help="of measured changes")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--here", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if not args.here:
        compare(__file__, args.against, places=1)
        say("\nTargets of challenge 3d: median 400 ms, maximum 600 ms, 60 datagrams of a change")
        return
    figures = {
        f"{name}: {label}": value
        for name in args.only
        for label, value in measure(SCENARIOS[name], args.seconds, args.seed).items()
    }
    json.dump(figures, sys.stdout)


if __name__ == "__main__":
    main()
