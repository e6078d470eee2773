"""Measure the key-value store: writes on disk beside etcd's, plain writes, reads, and watchers.

    python -m benchmarks key_values                        # this checkout alone
    python -m benchmarks key_values --against ../before    # another checkout beside it, in turn
    python -m benchmarks key_values --disk /var/tmp        # the disk for the data of both

It needs two cores, and `etcd` or `micromamba`, which installs it in build/bench.
The measured server has the first core for itself; its clients and pings use the others.
etcd syncs each write to its disk, as the peer does with `durable=true`; clients use its JSON
gateway.

The figures are:

- writes, reads: operations per second, and response times.
- watchers: clients follow one prefix, first by event streams and then by long polls, while keys
  below it change twice a second. "last one told" is the time from a write until the last client
  has it; some of it is due to the clients, since one process reads for all.
- ping: the p99 of pings of the mesh's protocol, which another process sends at the same time.
- N processes (`--only replicated`): one client writes 200 new keys of 100 bytes, one after another,
  at one of N peers with disks, or at the leader of three etcd nodes. All share the cores.
  "replicated" is `replicas=2`.
"""

import argparse
import json
import re
import selectors
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from urllib.request import Request, urlopen

from benchmarks.peer._replicated_writes import measure_etcd_cluster, measure_meshes
from benchmarks.support import others
from benchmarks.support.checkouts import Side, compared
from benchmarks.support.http_load import (
    Asked,
    Load,
    ask,
    divided_cores,
    in_base64,
    is_served,
    keep_to,
    running_etcd,
    send,
)
from benchmarks.support.options import argument_parser
from benchmarks.support.pings import LONGEST, PINGS_A_SECOND, Pinger
from benchmarks.support.report import quantile
from gossamer.cli.bench.peer_processes import PeerProcess

PARTS = ["alone", "replicated"]
# Sizes of values in bytes; larger ones are sent in several datagrams.
SIZES = (100, 4000)
# Keys that are written and read in turn.
KEYS = 200
# Keys below the watched prefix.
WATCHED = 10
CHANGES_A_SECOND = 2
_STATE = re.compile(rb"state-(\d{6})")
_STATE_BYTES = len("state-000000")

Figures = dict[str, float]


class Given(NamedTuple):
    """The options of the measurement."""

    clients: int
    watchers: int
    seconds: float
    disk: Path | None


# Writes and reads


def figures(label: str, found: Load) -> Figures:
    """Return the figures of a load by label."""
    return {
        f"{label}, a second": found.rate,
        f"{label}, p50, ms": found.p50,
        f"{label}, p99, ms": found.p99,
    }


def put(url: str, value: str) -> None:
    """Write one key at a peer."""
    with urlopen(Request(url, value.encode(), method="PUT"), timeout=30):
        pass


def measure_peer(side: Side, given: Given, own: int) -> Figures:
    """Measure writes, reads and watchers at a peer."""
    found: Figures = {}
    with tempfile.TemporaryDirectory(dir=given.disk) as directory:
        peer = PeerProcess(
            "asked",
            http="127.0.0.1:0",
            data_dir=Path(directory),
            python=side.python,
            source=side.root / "src",
        )
        try:
            keep_to(peer.pid, {own})
            server = f"http://{peer.http}"
            if not is_served(f"{server}/v1/kv"):
                return {}  # the other checkout has no key-value store
            for size in SIZES:
                keys = [f"/v1/kv/size-{size}/{number:03}" for number in range(KEYS)]
                for each in keys:
                    put(f"{server}{each}", "x" * size)
                for what, asked in {
                    "durable writes": [Asked("PUT", f"{e}?durable=true", "x" * size) for e in keys],
                    "plain writes": [Asked("PUT", each, "x" * size) for each in keys],
                    "reads": [Asked("GET", each) for each in keys],
                }.items():
                    label, pinger = f"{what} of {size} bytes", Pinger(peer.address)
                    with ProcessPoolExecutor(1) as pool:
                        sent = pool.submit(
                            send, server, asked, given.seconds, clients=given.clients
                        )
                        pinger.keep_on(given.seconds)
                        found |= figures(label, sent.result())
                    pinger.listen(time.monotonic() + LONGEST)
                    found[f"{label}: ping, p99, ms"] = quantile(pinger.round_trips(), 0.99)
            for polls in (False, True):
                found |= measure_watchers(peer, given, polls=polls)
        finally:
            peer.end()
    return found


def measure_etcd(program: str, given: Given, own: int) -> Figures:
    """Measure writes and reads of the same keys at etcd."""
    found: Figures = {}
    with running_etcd(program, own, given.disk) as etcd:
        for size in SIZES:
            keys = [in_base64(f"size-{size}/{number:03}") for number in range(KEYS)]
            value = in_base64("x" * size)
            for each in keys:
                ask(f"{etcd.url}/v3/kv/put", {"key": each, "value": value})
            for what, asked in {
                "durable writes": [
                    Asked.of_etcd("/v3/kv/put", {"key": each, "value": value}) for each in keys
                ],
                "reads": [Asked.of_etcd("/v3/kv/range", {"key": each}) for each in keys],
            }.items():
                sent = send(etcd.url, asked, given.seconds, clients=given.clients)
                found |= figures(f"{what} of {size} bytes", sent)
    return found


# Watchers


class Watcher:
    """One client that follows the prefix."""

    def __init__(self, address: str, *, polls: bool) -> None:
        host, _, port = address.rpartition(":")
        self.socket = socket.create_connection((host, int(port)))
        self._polls = polls
        self._read = b""
        self.state = -1
        """The number of the latest change that it has received."""
        if polls:
            self._ask("recurse")
        else:
            self._ask("", b"Accept: text/event-stream\r\n")

    def _ask(self, query: str, headers: bytes = b"") -> None:
        line = f"GET /v1/kv/watched/?{query} HTTP/1.1\r\nHost: peer\r\n".encode()
        self.socket.sendall(line + headers + b"\r\n")

    def take(self, data: bytes) -> None:
        """Process data from the peer; after the answer to a long poll, send the next one."""
        self._read += data
        if self._polls:
            head, _, body = self._read.partition(b"\r\n\r\n")
            sizes = re.findall(rb"(?i)content-length: (\d+)", head)
            if not sizes or len(body) < int(sizes[0]):
                return
            [index] = re.findall(rb"(?i)x-gossamer-index: (\d+)", head)
            self._ask(f"recurse&wait=60&index={index.decode()}")
        self.state = max([self.state, *map(int, _STATE.findall(self._read))])
        # Keep the end, since it may be the beginning of a state.
        self._read = b"" if self._polls else self._read[-_STATE_BYTES + 1 :]


def follow(address: str, watchers: int, *, polls: bool) -> None:
    """Follow the prefix with many clients; print the time when the last one has each change."""
    waiting = selectors.DefaultSelector()
    for _ in range(watchers):
        watcher = Watcher(address, polls=polls)
        waiting.register(watcher.socket, selectors.EVENT_READ, watcher)
    behind = dict.fromkeys(key.data for key in waiting.get_map().values())
    known = -1
    while True:
        for key, _ in waiting.select():
            data = key.data.socket.recv(1 << 16)
            if not data:
                sys.exit("The peer closed the connection of a watcher.")
            key.data.take(data)
            if key.data.state > known:
                behind.pop(key.data, None)
        if not behind:
            watching = [key.data for key in waiting.get_map().values()]
            known = min(each.state for each in watching)
            behind = dict.fromkeys(each for each in watching if each.state == known)
            sys.stdout.write(f"{json.dumps([known, time.monotonic()])}\n")
            sys.stdout.flush()


@contextmanager
def followers(address: str, watchers: int, *, polls: bool) -> Iterator[Iterator[tuple[int, float]]]:
    """Run `follow` in another process; yields changes that all clients have, and the times."""
    command = [sys.executable, __file__, f"--follow={address}", f"--watchers={watchers}"]
    command += ["--polls"] if polls else []
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            yield map(json.loads, process.stdout)
        finally:
            process.kill()


def measure_watchers(peer: PeerProcess, given: Given, *, polls: bool) -> Figures:
    """Change keys while clients follow them, and measure the time until all have the changes."""
    assert peer.http is not None

    def change(number: int) -> float:
        began = time.monotonic()
        put(f"http://{peer.http}/v1/kv/watched/{number % WATCHED}", f"state-{number:06}")
        return began

    for number in range(WATCHED):
        change(number)
    changes = range(WATCHED, WATCHED + int(given.seconds * CHANGES_A_SECOND))
    with followers(peer.http, given.watchers, polls=polls) as known:
        while next(known)[0] < WATCHED - 1:
            pass
        pinger, written = Pinger(peer.address), []
        for number in changes:
            written.append(change(number))
            for _ in range(PINGS_A_SECOND // CHANGES_A_SECOND):
                pinger.ping()
                pinger.listen(time.monotonic() + 1 / PINGS_A_SECOND)
        took: list[float] = []
        for last, at in known:
            # A slow client may skip some states; the time of the next one counts for them.
            took += [1000 * (at - each) for each in written[len(took) : last + 1 - WATCHED]]
            if len(took) == len(changes):
                break
        pinger.listen(time.monotonic() + LONGEST)
    label = f"{given.watchers} {'long polls' if polls else 'event streams'}"
    return {
        f"{label}: last one told, p50, ms": quantile(took, 0.5),
        f"{label}: last one told, p99, ms": quantile(took, 0.99),
        f"{label}: ping, p99, ms": quantile(pinger.round_trips(), 0.99),
    }


def run_trial(sides: list[Side], etcd: str, given: Given, parts: list[str]) -> dict[str, Figures]:
    """Measure each checkout and etcd once."""
    found: dict[str, Figures] = {side.label: {} for side in sides} | {"etcd": {}}
    if "alone" in parts:
        with divided_cores() as (own, _):
            for side in sides:
                found[side.label] |= measure_peer(side, given, own)
            found["etcd"] |= measure_etcd(etcd, given, own)
    if "replicated" in parts:
        for side in sides:
            found[side.label] |= measure_meshes(side, given.disk)
        found["etcd"] |= measure_etcd_cluster(etcd, given.disk)
    return found


def medians(trials: list[Figures]) -> Figures:
    """Return the median of each figure."""
    return {label: quantile([trial[label] for trial in trials], 0.5) for label in trials[0]}


def show(tables: Mapping[str, Figures]) -> str:
    """Return the table, with a column for each server."""
    lines = [" " * 48 + "".join(f"{each:>12}" for each in tables)]
    for label in tables["now"]:
        cells = (table.get(label) for table in tables.values())
        values = "".join(f"{'–':>12}" if each is None else f"{each:12.1f}" for each in cells)
        lines.append(f"{label:48}{values}")
    return "\n".join(lines)


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument(
        "--clients", type=int, default=64, help="clients that write or read at the same time"
    )
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--watchers", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of each measurement")
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--disk", type=Path, help="a directory on the disk to measure")
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    parser.add_argument("--follow", help=argparse.SUPPRESS)
    parser.add_argument("--polls", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.follow is not None:
        follow(args.follow, args.watchers, polls=args.polls)
    program = others.etcd()
    if program is None:
        sys.exit("There is no etcd here; install it (on Debian: apt install etcd-server).")

    given = Given(args.clients, args.watchers, args.seconds, args.disk)
    sides = compared(args.against)
    found: dict[str, list[Figures]] = {}
    for trial in range(args.trials):
        sys.stderr.write(f"trial {trial + 1} of {args.trials}\n")
        for label, measured in run_trial(sides, program, given, args.only).items():
            found.setdefault(label, []).append(measured)
    tables = {label: medians(trials) for label, trials in found.items()}
    sys.stdout.write((json.dumps(tables, indent=2) if args.json else show(tables)) + "\n")


if __name__ == "__main__":
    main()
