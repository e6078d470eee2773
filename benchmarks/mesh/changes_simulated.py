"""The latency and the datagrams of occasional changes in a small simulated mesh with packet loss.

    python -m benchmarks changes_simulated [--against DIR] [--peers 8] [--loss 0 0.05 0.3]

Each peer runs the real protocol, without the cost of CPU time. A change's datagrams exclude those
of an idle mesh. All figures are virtual, so the load of the machine does not change them.
"""

import argparse
import json
import sys
from pathlib import Path
from random import Random

from benchmarks.support.checkouts import compare
from benchmarks.support.options import argument_parser
from benchmarks.support.report import quantile
from gossamer.gossip import Event, PartChanged
from gossamer.simulations import Loss, Mesh, SimulatedPeer, UniformLatency

# In seconds: the time in which the repairs of the last change end, and the idle period before.
AFTERMATH, IDLE = 30.0, 60.0
RECORD_BYTES = 70


def measure(args: argparse.Namespace, loss: float) -> dict[str, float]:
    """Return the figures of the code that this process has imported."""
    mesh = Mesh(args.seed, latency=UniformLatency(0.000_25, 0.000_75), trace=False)
    peers = list(mesh.settle(args.peers))
    mesh.fabric.add(Loss(loss))

    def datagrams() -> int:
        return sum(peer.gossip.statistics()["datagrams_sent"] for peer in peers)

    # By key: the time of each arrival, beginning with the owner.
    arrivals: dict[str, list[float]] = {}

    def note(now: float, _: SimulatedPeer, event: Event) -> None:
        if isinstance(event, PartChanged):
            for key, _value in event.changes:
                arrivals.setdefault(key, []).append(now)

    mesh.run_for(IDLE)
    idle_datagrams, began = datagrams(), mesh.now
    mesh.watchers.append(note)
    rng = Random(args.seed)
    for number in range(args.changes):
        rng.choice(peers).publish(f"k{number}", rng.randbytes(RECORD_BYTES))
        mesh.run_for(args.apart * rng.uniform(0.5, 1.5))
    mesh.run_for(AFTERMATH)
    extra_datagrams = datagrams() - idle_datagrams * (1 + (mesh.now - began) / IDLE)

    changes = [arrivals[f"k{number}"] for number in range(args.changes)]
    at_one = [at - times[0] for times in changes for at in times[1:]]
    at_all = [times[-1] - times[0] for times in changes]
    figures = {
        "datagrams of a change": extra_datagrams / args.changes,
        "at another peer, median, ms": 1000 * quantile(at_one, 0.5),
        "at another peer, p99, ms": 1000 * quantile(at_one, 0.99),
        "at all peers, p90, ms": 1000 * quantile(at_all, 0.9),
        "at all peers, p99, ms": 1000 * quantile(at_all, 0.99),
        "changes that some peer lacks": sum(len(times) < len(peers) for times in changes),
    }
    return {f"{loss:4.0%} loss: {label}": value for label, value in figures.items()}


def main() -> None:
    """Measure each checkout in a process of its own, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--peers", type=int, default=8)
    parser.add_argument("--loss", type=float, nargs="+", default=[0.0, 0.05, 0.3])
    parser.add_argument("--changes", type=int, default=2000)
    parser.add_argument("--apart", type=float, default=1.0, help="mean seconds between changes")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--here", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if not args.here:
        compare(__file__, args.against, places=1)
        return
    figures: dict[str, float] = {}
    for loss in args.loss:
        figures |= measure(args, loss)
    json.dump(figures, sys.stdout)


if __name__ == "__main__":
    main()
