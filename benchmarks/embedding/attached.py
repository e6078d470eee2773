"""Measure an attached program beside an embedded one, in a mesh with 20,000 instances.

    python -m benchmarks attached [--instances N] [--runs N]

Four peers, each a process, own services with 10 instances each. A program then attaches to the
first peer, or embeds a peer that joins it, and reads 10 services. Each figure is the median.

- Memory is the growth of the process from before `import gossamer`: once in a bare Python, and once
  in a program that has loaded the standard modules that any web application has.
- The first answer counts from before the import until a service has all its instances.
- A lookup and a choice are CPU time, with the loop around them.
- A change is a registration at another peer than the first, until the program's watch has it.
"""

import json
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.support.options import argument_parser

OWNERS = 4
CHANGES = 30

OWNER = """
import sys, time, trio
from gossamer import PeerConfig, open_peer
number, services, seeds = int(sys.argv[1]), int(sys.argv[2]), sys.argv[4:]
config = PeerConfig(name=f"owner-{number}", bind="127.0.0.1:0", http="127.0.0.1:0", join=seeds)

async def main():
    async with open_peer(config) as peer:
        await peer.joined()
        for service in range(number, services, int(sys.argv[3])):
            for port in range(8000, 8010):
                peer.register(f"s{service}", port=port, tags=["v1"], metadata={"team": "payments"})
            await trio.sleep(0)
        print("%s:%d %s:%d" % (*peer.address, *peer.http_address), flush=True)
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            began = time.monotonic()
            peer.register("s1", port=8000, metadata={"change": line.strip()})
            print(began, flush=True)

trio.run(main)
"""

PROGRAM = """
import sys, time
way, address, web = sys.argv[1:]
if web:
    import asyncio, dataclasses, datetime, hashlib, http.client, inspect, json, logging, pathlib
    import random, typing

def memory():
    with open("/proc/self/smaps_rollup") as file:
        found = {line.split()[0]: line.split()[1] for line in file}
    return int(found["Rss:"]) / 1024, int(found["Private_Dirty:"]) / 1024

def microseconds(call):
    found = []
    for _ in range(100):
        began = time.thread_time()
        for _ in range(1000):
            call("s0")
        found.append((time.thread_time() - began) * 1000)
    return sorted(found)[10]

before, began = memory(), time.monotonic()
if way == "attached":
    from gossamer.client import attach
    opened = attach([address])
else:
    from gossamer import PeerConfig, run_in_thread
    opened = run_in_thread(PeerConfig(bind="127.0.0.1:0", join=[address]))
with opened as peer:
    peer.wait_for("s0", 10)
    first = time.monotonic() - began
    for number in range(10):
        peer.wait_for(f"s{number}", 10)
        peer.choose(f"s{number}")
    time.sleep(2)
    added = [now - then for now, then in zip(memory(), before)]
    print([*added, first * 1000, microseconds(peer.lookup), microseconds(peer.choose)], flush=True)
    watch = peer.watch("s1")
    for line in sys.stdin:
        while not any(each.metadata.get("change") == line.strip() for each in next(watch)):
            pass
        print(time.monotonic(), flush=True)
"""

FIGURES = (
    "memory added, MiB",
    "private part of it, MiB",
    "first answer, ms",
    "lookup, µs",
    "choice, µs",
    "until a change shows, ms",
)


def start(stack: ExitStack, code: str, *arguments: object) -> Any:
    """Start a process, which ends when its input is closed."""
    command = [sys.executable, "-c", code, *map(str, arguments)]
    return stack.enter_context(
        subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            bufsize=1,
            cwd=Path(__file__).parent,
        )
    )


def measure(way: str, address: str, owner: Any, *, web: bool) -> list[float]:
    """Return the figures of one program."""
    with ExitStack() as stack:
        program = start(stack, PROGRAM, way, address, "web" * web)
        figures = json.loads(program.stdout.readline())
        delays = []
        for _ in range(CHANGES):
            change = time.monotonic_ns()
            print(change, file=program.stdin)
            time.sleep(0.1)
            print(change, file=owner.stdin)
            began = float(owner.stdout.readline())
            delays.append(1000 * (float(program.stdout.readline()) - began))
        return [*figures, median(delays)]


def main() -> None:
    """Print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--instances", type=int, default=20_000)
    parser.add_argument("--runs", type=int, default=3)
    given = parser.parse_args()
    from gossamer.client import Client

    with ExitStack() as stack:
        services = max(given.instances // 10, 10)
        first = start(stack, OWNER, 0, services, OWNERS)
        seed, http = first.stdout.readline().split()
        others = [start(stack, OWNER, n, services, OWNERS, seed) for n in range(1, OWNERS)]
        for each in others:
            each.stdout.readline()
        with Client(http) as client:
            while client.info().instances < 10 * services:
                time.sleep(0.5)
        for web in (False, True):
            columns = []
            for way, address in (("embedded", seed), ("attached", http)):
                runs = [measure(way, address, others[0], web=web) for _ in range(given.runs)]
                columns.append([median(each) for each in zip(*runs, strict=True)])
            title = "in a web application" if web else "in a bare Python"
            lines = [f"{title:28} {'embedded':>9} {'attached':>9} {'ratio':>6}"]
            for name, embedded, attached in zip(FIGURES, *columns, strict=True):
                ratio = attached / embedded
                lines.append(f"{name:28} {embedded:9.2f} {attached:9.2f} {ratio:6.2f}")
            sys.stdout.write("\n".join(lines) + "\n\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
