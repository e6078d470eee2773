"""Measure the time of a lookup, a choice and a balanced call at a program's own peer.

    python -m benchmarks lookups                        # this checkout alone
    python -m benchmarks lookups --against ../before    # another checkout beside it, in turn

One peer has 1,000 services with 10 instances each, and all calls are for one of them.
Each figure is CPU time in microseconds, including the loop around the call. It is the 10th
percentile of many short loops, so that other work of the machine has little effect.

The first call after an instance came is slower, since it prepares the policies `ring` and `maglev`.
A registration from another thread includes the work of the peer's own thread.
"""

import argparse
import json
import subprocess
import sys
import time
from collections.abc import Callable
from itertools import count, islice
from pathlib import Path
from typing import Any

import trio

from benchmarks.support.checkouts import Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.report import quantile
from gossamer import PeerConfig, open_peer, run_in_thread
from gossamer.balance import Balancer

SERVICE = "s500"
LOOPS = 100
CALLS = 1000


async def microseconds(call: Callable[[str], object]) -> float:
    """Return the CPU time of one call."""
    found = []
    for _ in range(LOOPS):
        began = time.thread_time()
        for _ in range(CALLS):
            call(SERVICE)
        found.append((time.thread_time() - began) / CALLS)
        # A peer reports `degraded` if its event loop is blocked for half a second.
        await trio.lowlevel.checkpoint()
    return 1e6 * quantile(found, 0.1)


def balanced(peer: Any) -> dict[str, Callable[[str], object]]:
    """Return a balanced call by each policy."""

    def calls(policy: Any) -> Callable[[str], object]:
        balancer = Balancer(peer, SERVICE, policy=policy)

        def call(key: str) -> None:
            with balancer.call(key=key):
                pass

        return call

    policies = ("weighted", "round-robin", "p2c", "peak-ewma", "least-outstanding", "ring")
    return {f"balancer.call, {each}": calls(each) for each in (*policies, "maglev")}


async def first_calls() -> dict[str, float]:
    """Return the time of the first call after an instance came, with few and many instances."""
    found = {}
    async with open_peer(PeerConfig(name="asked", bind="127.0.0.1:0", http=None)) as peer:
        for instances in (10, 1000):
            service = f"of-{instances}"
            ports = count(1)
            for port in islice(ports, instances):
                peer.register(service, port=port)
            for policy in ("ring", "maglev"):
                balancer, took = Balancer(peer, service, policy=policy), []
                for port in islice(ports, 10):
                    peer.register(service, port=port)
                    await trio.lowlevel.checkpoint()
                    began = time.thread_time()
                    with balancer.call(key=service):
                        took.append(1e6 * (time.thread_time() - began))
                found[f"first call of {instances}, {policy}"] = quantile(took, 0.1)
    return found


def register_from_thread() -> dict[str, float]:
    """Return the time of a registration from another thread than the peer's."""
    with run_in_thread(PeerConfig(name="asked", bind="127.0.0.1:0", http=None)) as peer:
        began = time.process_time()
        for number in range(CALLS):
            peer.register(f"s{number % 100}", port=1000 + number)
        return {"register, from a thread": 1e6 * (time.process_time() - began) / CALLS}


async def measure(services: int, instances: int) -> dict[str, float]:
    """Return the figures for the gossamer that this process has imported."""
    async with open_peer(PeerConfig(name="asked", bind="127.0.0.1:0", http=None)) as peer:
        for service in range(services):
            for port in range(instances):
                peer.register(f"s{service}", port=port + 1)
            await trio.lowlevel.checkpoint()
        await peer.wait_for(f"s{services - 1}", instances)
        calls: dict[str, Callable[[str], object]] = {
            "lookup": peer.lookup,
            "lookup, one tag": lambda name: peer.lookup(name, tag="!v1"),
            "choose": peer.choose,
            "choose, round robin": lambda name: peer.choose(name, "round_robin"),
            **balanced(peer),
        }
        return {label: await microseconds(call) for label, call in calls.items()}


def run(side: Side, services: int, instances: int) -> dict[str, float]:
    """Return the figures of one checkout, measured in another process."""
    command = [side.python, __file__, "--here", f"--services={services}"]
    command.append(f"--instances={instances}")
    done = subprocess.run(command, stdout=subprocess.PIPE, env=side.environment, check=True)
    found: dict[str, float] = json.loads(done.stdout)
    return found


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--services", type=int, default=1000, help="at least 501")
    parser.add_argument("--instances", type=int, default=10, help="instances of each service")
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--here", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.here:
        found = trio.run(measure, given.services, given.instances)
        json.dump(found | trio.run(first_calls) | register_from_thread(), sys.stdout)
        return

    sides = compared(given.against)
    trials: dict[str, list[dict[str, float]]] = {side.label: [] for side in sides}
    for trial in range(given.trials):
        for side in sides:
            sys.stderr.write(f"trial {trial + 1} of {given.trials}: {side.label}\n")
            trials[side.label].append(run(side, given.services, given.instances))

    sys.stdout.write(" " * 35 + "".join(f"{side.label:>10}" for side in sides) + "  µs\n")
    for label in trials["now"][0]:
        cells = [[trial.get(label) for trial in trials[side.label]] for side in sides]
        shown = [min(filter(None, each), default=None) for each in cells]
        values = "".join("         –" if each is None else f"{each:10.2f}" for each in shown)
        sys.stdout.write(f"{label:35}{values}\n")


if __name__ == "__main__":
    main()
