"""Measure `gossamer snapshot restore --merge` of a large snapshot into an empty mesh.

    python -m benchmarks merges                    # 50,000 entries
    python -m benchmarks merges 5000

A tenth of the entries are permanent instances; the others are keys with 600 random characters.
One peer cannot own them all, so the command is repeated at the next peer while it reports a full
one. For each run it prints:

- the time, CPU time and peak memory of the command;
- the CPU time and the memory of the peer;
- the number of lookups that this peer served meanwhile, and their response times.
"""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from real.processes import RunningPeer, eventually

from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM, clean_up_at_sigterm, cpu, memory, running
from benchmarks.support.report import quantile, say

_ENTRIES_PER_PEER = 17_000
_BATCH = 50
_TIMEOUT = 600.0
_COMMAND = (sys.executable, "-c", PROGRAM, "snapshot")


@contextmanager
def open_mesh(size: int, directory: Path) -> Iterator[list[RunningPeer]]:
    """Run peers; the first one has a data directory."""
    with ExitStack() as stack:
        side = Side("now", ROOT)
        peers = [stack.enter_context(running(side, "--data-dir", str(directory)))]
        peers += [
            stack.enter_context(running(side, "--join", peers[0].gossip)) for _ in range(size - 1)
        ]
        wait_for_sync(peers)
        yield peers


def wait_for_sync(peers: list[RunningPeer]) -> None:
    """Wait until all peers have joined, and have the same records."""
    eventually(lambda: len({peer.info()["root"] for peer in peers}) == 1, _TIMEOUT, pause=1)


def fill(peers: list[RunningPeer], count: int) -> None:
    """Write the entries, spread over the peers."""
    rng = Random(1)
    for number in range(count // _BATCH):
        names = [f"{number}-{index}" for index in range(_BATCH)]
        if number % 10:
            values = {f"app/{name}": rng.randbytes(300).hex() for name in names}
            path, body = "/v1/kv", {"values": values}
        else:
            fields = {"op": "register", "service": f"db{number}", "port": 1, "permanent": True}
            path, body = "/v1/batch", {"operations": [{**fields, "id": name} for name in names]}
        status, response = peers[number % len(peers)].ask("POST", path, body)
        assert status == 200, response
    wait_for_sync(peers)


def merge(file: Path, peer: RunningPeer) -> bool:
    """Run the command at a peer, and print its figures; return whether it is done."""
    command = [*_COMMAND, "restore", str(file), "--merge", "--http", peer.http]
    began, cpu_before, lookups = time.monotonic(), cpu(peer.process.pid), []
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    while not (ended := os.wait4(process.pid, os.WNOHANG))[0]:
        asked_at = time.monotonic()
        assert peer.lookup("web") == {"web-1"}
        lookups.append((time.monotonic() - asked_at) * 1000)
        time.sleep(0.02)
    _, status, usage = ended
    process.returncode = os.waitstatus_to_exitcode(status)
    say(
        f"command: exit code {process.returncode}, {time.monotonic() - began:.1f} s,"
        f" CPU time {usage.ru_utime + usage.ru_stime:.1f} s, {usage.ru_maxrss / 1024:.0f} MiB\n"
        f"peer:    CPU time {cpu(peer.process.pid) - cpu_before:.1f} s,"
        f" {memory(peer.process.pid).resident:.0f} MiB\n"
        f"lookups: {len(lookups):,}, median {quantile(lookups, 0.5):.0f} ms,"
        f" p99 {quantile(lookups, 0.99):.0f} ms, slowest {max(lookups):.0f} ms"
    )
    return process.returncode == 0


def main() -> None:
    """Fill a mesh, save a snapshot, and merge it into another mesh."""
    parser = argument_parser(__doc__)
    parser.add_argument("entries", type=int, nargs="?", default=50_000)
    count = parser.parse_args().entries
    size = count // _ENTRIES_PER_PEER + 2  # a mesh keeps room for the loss of one peer
    clean_up_at_sigterm()
    with TemporaryDirectory() as scratch:
        lost, file = Path(scratch, "lost"), Path(scratch, "lost.snap")
        with open_mesh(size, lost) as peers:
            fill(peers, count)
            subprocess.run([*_COMMAND, "save", str(file), "--data-dir", str(lost)], check=True)
        say(f"{count:,} entries, {file.stat().st_size / 1e6:.0f} MB, {size} peers")
        with open_mesh(size, Path(scratch, "new")) as peers:
            peers[0].register("web", "web-1")
            for peer in peers:
                wait_for_sync(peers)
                if merge(file, peer):
                    return
    sys.exit("The merge did not succeed at any peer.")


if __name__ == "__main__":
    main()
