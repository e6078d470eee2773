"""Simulates how fast faulty members are avoided, and how often healthy ones are doubted.

    python -m benchmarks detection speed [--peers 64] [--trials 20]
    python -m benchmarks detection harm [--peers 200] [--seconds 120]

Times are virtual, so the results do not depend on the machine.
`--random-order` turns the probe schedule off, for comparison.
"""

import argparse
import sys
from collections.abc import Callable
from random import Random

from benchmarks.support.options import argument_parser
from gossamer.gossip import DoubtChanged, MemberFailed
from gossamer.simulations import Loss, Mesh

FAULTS: dict[str, Callable[[Mesh], object]] = {
    "killed process": lambda mesh: mesh["p1"].crash(),
    "silent host": lambda mesh: mesh["p1"].crash(host=True),
    "80 % loss": lambda mesh: mesh.fabric.add(Loss(0.8, [mesh["p1"].address[0]])),
}
_SLOW_SECONDS_PER_PACKET = 0.1


def settled_mesh(options: argparse.Namespace, seed: int) -> Mesh:
    """Return a mesh at a random moment of its schedule."""
    mesh = Mesh(seed, trace=False, probe_schedule=not options.random_order)
    mesh.settle(options.peers)
    mesh.run_for(1 + 2 * Random(seed).random())
    return mesh


def seconds_until_avoided(mesh: Mesh, name: str) -> float:
    """Run until every other peer has doubted a member or declared it dead."""

    def concerns(event: object) -> bool:
        if isinstance(event, MemberFailed):
            return event.member.name == name
        return isinstance(event, DoubtChanged) and event.name == name

    others = [peer for peer in mesh if peer.name != name]
    return mesh.run_until(
        lambda: all(any(concerns(event) for _, event in peer.history) for peer in others), 120, 0.05
    )


def speed(options: argparse.Namespace) -> None:
    """Print the seconds until all peers avoid a faulty member."""
    for label, inject in FAULTS.items():
        times = []
        for seed in range(options.trials):
            mesh = settled_mesh(options, seed)
            inject(mesh)
            times.append(seconds_until_avoided(mesh, "p1"))
        times.sort()
        median, high = times[len(times) // 2], times[round(0.95 * len(times)) - 1]
        sys.stdout.write(
            f"{label}: median {median:.2f} s, 95 % {high:.2f} s, worst {times[-1]:.2f} s\n"
        )


def lose_packets(mesh: Mesh, seconds: int) -> None:
    """Lose 5 % of all packets."""
    mesh.fabric.add(Loss(0.05))
    mesh.run_for(seconds)


def slow_down(mesh: Mesh, seconds: int) -> None:
    """Make every tenth peer slow."""
    for peer in list(mesh)[::10]:
        peer.slow_down(_SLOW_SECONDS_PER_PACKET)
    mesh.run_for(seconds)


def deploy(mesh: Mesh, seconds: int) -> None:
    """Restart one peer every three seconds."""
    seed, *others = mesh
    for turn in range(seconds // 3):
        peer = others[turn % len(others)]
        peer.leave()
        mesh.run_for(2)
        peer.restart(seeds=[seed.address])
        mesh.run_for(1)


def doubted_seconds(mesh: Mesh) -> float:
    """Return the duration of all doubts of all peers."""
    total, since = 0.0, dict[tuple[str, str], float]()
    for time, peer, event in mesh.events(DoubtChanged):
        assert isinstance(event, DoubtChanged)
        total += time - since.pop((peer.name, event.name), time)
        if event.doubt:
            since[peer.name, event.name] = time
    return total + sum(mesh.now - time for time in since.values())


def harm(options: argparse.Namespace) -> None:
    """Print false deaths and the share of time in doubt, in meshes without a faulty member."""
    for disturb in lose_packets, slow_down, deploy:
        mesh = settled_mesh(options, 1)
        disturb(mesh, options.seconds)
        share = doubted_seconds(mesh) / (options.peers * (options.peers - 1) * options.seconds)
        deaths = len(mesh.events(MemberFailed))
        sys.stdout.write(
            f"{disturb.__name__}: {deaths} false deaths, doubted {share:.4%} of the time\n"
        )


def main() -> None:
    """Run one of the two measurements."""
    parser = argument_parser(__doc__)
    parser.add_argument("measure", choices=["speed", "harm"])
    parser.add_argument("--peers", type=int)
    parser.add_argument("--trials", type=int, default=20)
    parser.add_argument("--seconds", type=int, default=120)
    parser.add_argument("--random-order", action="store_true")
    options = parser.parse_args()
    measure, peers = (speed, 64) if options.measure == "speed" else (harm, 200)
    options.peers = options.peers or peers
    measure(options)


if __name__ == "__main__":
    main()
