"""Measure `/metrics` and a host drain at a peer with 2,000 services and 100,000 instances.

    python -m benchmarks scrapes --against ../before

Six real peers own the instances. The measured peer joins them, and looks nothing up.
"""

import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any
from urllib.request import ProxyHandler, build_opener

import trio

from benchmarks.scale.large_registry import await_true
from benchmarks.support.checkouts import compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu, memory, running
from gossamer import PeerConfig, open_peer
from gossamer.peers import collect_rarely

OWNERS, SERVICES, INSTANCES, SCRAPES = 6, 2000, 100_000, 10


async def own(place: int, seeds: list[str]) -> None:
    """Register a share of the instances, join, and run until stdin closes."""
    async with open_peer(PeerConfig(bind="127.0.0.1:0", registry={"instances": 20_000})) as peer:
        collect_rarely()
        for number in range(place, INSTANCES, OWNERS):
            host, port = number % 997, 1000 + number // 997
            address = f"10.0.{host >> 8}.{host & 255}"
            peer.register(f"service-{number % SERVICES}", address=address, port=port)
            await trio.lowlevel.checkpoint()
        if seeds:
            await peer.join(seeds)
        sys.stdout.write(f"{peer.info().address}\n")
        sys.stdout.flush()
        await trio.to_thread.run_sync(sys.stdin.read)


def measure(peer: Any) -> Iterator[tuple[str, float]]:
    """Yield the figures of a running peer."""

    def scrape() -> int:
        with build_opener(ProxyHandler({})).open(f"http://{peer.http}/metrics") as response:
            return len(response.read())

    pid = peer.process.pid
    await_true(lambda: peer.info()["instances"] == INSTANCES and not peer.info()["degraded"], 1)
    yield "memory before the first scrape, MiB", memory(pid).resident
    yield "response, kB", scrape() / 1000
    before = cpu(pid)
    for _ in range(SCRAPES):
        scrape()
    yield "CPU time of a scrape, ms", 1000 * (cpu(pid) - before) / SCRAPES
    yield "memory after the scrapes, MiB", memory(pid).resident
    before = cpu(pid)
    if peer.ask("PUT", "/v1/drains?host=10.0.0.9", {})[0] == 200:
        time.sleep(1)
        await_true(lambda: not peer.info()["counters"]["unread_records"], 1)
        yield "CPU time of a drain, s", cpu(pid) - before
        yield "memory after the drain, MiB", memory(pid).resident


def main() -> None:
    """Measure each checkout in turn."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="another checkout")
    against = parser.parse_args().against

    seeds: list[str] = []
    with ExitStack() as stack:
        for place in range(OWNERS):
            command = [sys.executable, __file__, "own", str(place), *seeds[:1]]
            owner = stack.enter_context(Popen(command, stdin=PIPE, stdout=PIPE, text=True))
            stack.callback(owner.kill)
            assert owner.stdout is not None
            seeds.append(owner.stdout.readline().strip() or sys.exit("An owner has exited."))
        for side in compared(against):
            with running(side, "--join", seeds[0]) as peer:
                for label, value in measure(peer):
                    sys.stdout.write(f"{side.label:8}{label:40}{value:10.1f}\n")


if __name__ == "__main__":
    if sys.argv[1:2] == ["own"]:
        trio.run(own, int(sys.argv[2]), sys.argv[3:])
    else:
        main()
