"""Programs that start and stop peers repeatedly; `make embed-leaks` does it 1,000 times."""

import asyncio
import gc
import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

import pytest

import gossamer.asyncio
from gossamer import PeerConfig, run_in_thread

STARTS = int(os.environ.get("GOSSAMER_STARTS", "200"))
# After this many starts, caches and other one-time allocations exist.
WARM = 20
# A leak grows in every round. The allocator may take a few MiB in one round and none in the next.
ROUNDS = 4

CONFIG = PeerConfig(name="a", bind="127.0.0.1:0", http="127.0.0.1:0")


def in_a_thread() -> None:
    with run_in_thread(CONFIG) as peer:
        peer.lookup("orders")


def on_asyncio() -> None:
    async def main() -> None:
        async with gossamer.asyncio.open_peer(CONFIG) as peer:
            peer.lookup("orders")

    asyncio.run(main())


def held() -> dict[str, int]:
    """Count everything in this process that could leak."""
    gc.collect()
    pages = Path("/proc/self/statm").read_text().split()[1]
    return {
        "threads": threading.active_count(),
        "descriptors": len(os.listdir("/proc/self/fd")),  # noqa: PTH208 - needs no Path objects
        "objects": len(gc.get_objects()),
        "KiB": int(pages) * os.sysconf("SC_PAGE_SIZE") // 1024,
    }


def measure(start: Callable[[], None]) -> list[dict[str, int]]:
    """Return the counts before the rounds, and after each round."""
    for _ in range(WARM):
        start()
    seen = [held()]
    for _ in range(ROUNDS):
        for _ in range(STARTS // ROUNDS):
            start()
        seen.append(held())
    return seen


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.skipif(not Path("/proc/self/statm").exists(), reason="it reads /proc")
@pytest.mark.parametrize("start", [in_a_thread, on_asyncio])
def test_starts_and_stops_leave_nothing_behind(start: Callable[[], None]) -> None:
    """No threads, descriptors or memory are left.

    This runs in a process of its own: the memory of a process that ran other tests has gaps, and
    grows by chance.
    """
    program = [sys.executable, __file__, start.__name__]
    done = subprocess.run(program, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    seen = json.loads(done.stdout)
    grown = {name: seen[-1][name] - value for name, value in seen[0].items()}
    made = f"{STARTS} starts {start.__name__.replace('_', ' ')}"
    print(f"{made} have left {grown}")  # noqa: T201 - `make embed-leaks` shows it
    assert grown["threads"] <= 0
    assert grown["descriptors"] <= 0
    each = {name: [b[name] - a[name] for a, b in pairwise(seen)] for name in ("objects", "KiB")}
    assert min(each["objects"]) < STARTS / ROUNDS / 4, each
    # A peer has some 500 KiB.
    assert min(each["KiB"]) < 10 * STARTS / ROUNDS, each


if __name__ == "__main__":
    seen_here = measure({"in_a_thread": in_a_thread, "on_asyncio": on_asyncio}[sys.argv[1]])
    sys.stdout.write(json.dumps(seen_here))
