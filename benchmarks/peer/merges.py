"""Measure `gossamer snapshot restore --merge` or `gossamer kv import` into an empty mesh.

    python -m benchmarks merges                    # a snapshot of 50,000 entries
    python -m benchmarks merges 10000 --kv-import --against ../before

Keys have 600 random characters; a tenth of a snapshot's entries are permanent instances.
One peer cannot own them all, so the command is repeated at the next peer while it reports a full
one. For each run it prints:

- the time, CPU time and peak memory of the command;
- the CPU time and the memory of the peer;
- the number of lookups that this peer served meanwhile, and their response times.

The last table has the CPU time of the called peers, for all runs together. It includes their
idle work, so a busy machine favors the quicker checkout.
"""

import json
import os
import subprocess
import sys
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from real.processes import RunningPeer, eventually

from benchmarks.support.checkouts import ROOT, Side, alternate, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM, clean_up_at_sigterm, cpu, memory, running
from benchmarks.support.report import quantile, say

_ENTRIES_PER_PEER = 17_000
_BATCH = 50
_TIMEOUT = 600.0
_PEER_IS_FULL = 1
_COMMAND = (sys.executable, "-c", PROGRAM, "snapshot")


@contextmanager
def open_mesh(side: Side, size: int, directory: Path) -> Iterator[list[RunningPeer]]:
    """Run peers; the first one has a data directory."""
    with ExitStack() as stack:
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


def run_at(peer: RunningPeer, side: Side, words: list[str], pause: float) -> bool:
    """Run the command at a peer, and print its figures; return whether it is done."""
    command = [side.python, "-c", PROGRAM, *words, "--http", peer.http]
    began, cpu_before, lookups = time.monotonic(), cpu(peer.process.pid), []
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, env=side.environment)
    while not (ended := os.wait4(process.pid, os.WNOHANG))[0]:
        asked_at = time.monotonic()
        assert peer.lookup("web") == {"web-1"}
        lookups.append((time.monotonic() - asked_at) * 1000)
        time.sleep(pause)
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
    if process.returncode not in (0, _PEER_IS_FULL):
        sys.exit("The command failed, and a repetition would distort the CPU time.")
    return process.returncode == 0


def save_snapshot(file: Path, count: int, size: int) -> None:
    """Fill a mesh, and save its snapshot."""
    with TemporaryDirectory() as lost, open_mesh(Side("now", ROOT), size, Path(lost)) as peers:
        fill(peers, count)
        subprocess.run([*_COMMAND, "save", str(file), "--data-dir", lost], check=True)


def save_export(file: Path, count: int) -> None:
    """Write plain texts in the format of `consul kv export`."""
    rng = Random(1)
    values = (b64encode(rng.randbytes(300).hex().encode()).decode() for _ in range(count))
    keys = [{"key": f"app/{n}", "flags": 0, "value": value} for n, value in enumerate(values)]
    file.write_text(json.dumps(keys))


def count_entries(peer: RunningPeer) -> int:
    """Return the number of keys and instances, without the instance for lookups."""
    keys = peer.ask("GET", "/v1/kv/app/?keys=true&recurse=true")[1]["keys"]
    return len(keys) + peer.info()["instances"] - 1


def measure(side: Side, words: list[str], count: int, size: int, pause: float) -> dict[str, float]:
    """Run the command at one peer after another, until it succeeds."""
    say(f"{side.label}:")
    seconds = 0.0
    with TemporaryDirectory() as directory, open_mesh(side, size, Path(directory)) as peers:
        peers[0].register("web", "web-1")
        wait_for_sync(peers)
        for peer in peers:
            cpu_before = cpu(peer.process.pid)
            is_done = run_at(peer, side, words, pause)
            wait_for_sync(peers)
            seconds += cpu(peer.process.pid) - cpu_before
            if is_done:
                if (loaded := count_entries(peers[-1])) != count:
                    sys.exit(f"The mesh has {loaded:,} of {count:,} entries.")
                return {"CPU time, s": seconds, "for each entry, ms": seconds / count * 1000}
    sys.exit("The command did not succeed at any peer.")


def main() -> None:
    """Make a snapshot or an export, and load it into an empty mesh of each checkout."""
    parser = argument_parser(__doc__)
    parser.add_argument("entries", type=int, nargs="?", default=50_000)
    parser.add_argument("--kv-import", action="store_true", help="import an export of Consul")
    parser.add_argument("--against", type=Path, help="another checkout to compare with")
    parser.add_argument("--pairs", type=int, default=1, help="runs of each checkout")
    options = parser.parse_args()
    count = options.entries
    if count <= 0 or count % _BATCH:
        parser.error(f"the number of entries must be a positive multiple of {_BATCH}")
    size = count // _ENTRIES_PER_PEER + 2  # a mesh keeps room for the loss of one peer
    clean_up_at_sigterm()
    with TemporaryDirectory() as scratch:
        file = Path(scratch, "entries")
        if options.kv_import:
            save_export(file, count)
            words = ["kv", "import", str(file)]
        else:
            save_snapshot(file, count, size)
            words = ["snapshot", "restore", str(file), "--merge"]
        say(f"{count:,} entries, {file.stat().st_size / 1e6:.0f} MB, {size} peers")
        # Frequent lookups would add more CPU time to the slower checkout.
        pause = 1.0 if options.against else 0.02
        run = partial(measure, words=words, count=count, size=size, pause=pause)
        alternate(compared(options.against), run, options.pairs)


if __name__ == "__main__":
    main()
