"""Measure the response times of a peer while clients watch a large service over HTTP.

    python -m benchmarks watchers                        # this checkout alone
    python -m benchmarks watchers --against ../before    # another checkout beside it, in turn

Three real peers run on loopback: one has the watchers, one owns the instances and changes them one
after another, and one observes the status of the first.
Another process has the watchers' connections, and reads all data.

The figures are:

- ping: the round trip of pings of the mesh's protocol, which the benchmark sends to the watched
  peer, 50 per second. A ping without an answer counts as 2 s.
- states: the states of the service that each watcher got per second.
- doubted: the share of the time in which the third peer listed the watched one as suspect or dead.
"""

import argparse
import selectors
import socket
import subprocess
import sys
import time
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from urllib.request import urlopen

from benchmarks.support.checkouts import Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.pings import LONGEST, PINGS_A_SECOND, Pinger
from benchmarks.support.processes import cpu
from benchmarks.support.report import quantile
from gossamer.cli.bench.peer_processes import PeerProcess

SERVICE = "followed"


@dataclass
class WatcherFigures:
    """The measurements of one checkout."""

    side: Side
    pings: list[float] = field(default_factory=list)
    states: list[float] = field(default_factory=list)
    doubted: list[bool] = field(default_factory=list)
    busy: list[float] = field(default_factory=list)

    def rows(self) -> dict[str, float]:
        """Return the figures by label."""
        return {
            "ping, p50, ms": quantile(self.pings, 0.5),
            "ping, p99, ms": quantile(self.pings, 0.99),
            "ping, longest, ms": max(self.pings),
            "states per watcher and second": sum(self.states) / len(self.states),
            "doubted, % of the time": 100 * sum(self.doubted) / len(self.doubted),
            "CPU time of the watched peer, %": 100 * sum(self.busy) / len(self.busy),
        }


def read_all(address: str, watchers: int) -> None:
    """Watch the service on many connections; print the received bytes, once a second."""
    host, _, port = address.rpartition(":")
    request = f"GET /v1/watch?service={SERVICE} HTTP/1.1\r\nHost: {address}\r\n\r\n".encode()
    waiting = selectors.DefaultSelector()
    for _ in range(watchers):
        connection = socket.create_connection((host, int(port)))
        connection.sendall(request)
        connection.setblocking(False)
        waiting.register(connection, selectors.EVENT_READ)
    buffer = bytearray(1 << 20)
    received, printed_at = 0, time.monotonic()
    while True:
        for key, _ in waiting.select(0.1):
            assert isinstance(key.fileobj, socket.socket)
            read = key.fileobj.recv_into(buffer)
            if not read:
                waiting.unregister(key.fileobj)
            received += read
        if time.monotonic() - printed_at >= 1.0:
            sys.stdout.write(f"{received}\n")
            sys.stdout.flush()
            received, printed_at = 0, time.monotonic()


def measure(
    found: WatcherFigures, *, watchers: int, instances: int, changes: float, seconds: float
) -> None:
    """Run one trial."""
    processes: list[PeerProcess] = []
    readers: subprocess.Popen[str] | None = None
    try:
        start = partial(PeerProcess, python=found.side.python, source=found.side.root / "src")
        watched = start("watched", http="127.0.0.1:0")
        processes.append(watched)
        owner = start("owner", watched.address)
        processes.append(owner)
        third = start("third", watched.address)
        processes.append(third)
        owner.ask("wait", members=3)
        owner.ask("fill", service=SERVICE, instances=instances)
        while watched.ask("count", service=SERVICE)["instances"] < instances:
            time.sleep(0.1)
        assert watched.http is not None
        with urlopen(f"http://{watched.http}/v1/services/{SERVICE}") as answer:
            size = len(answer.read())
        command = [sys.executable, __file__, "--read", watched.http, "--watchers", str(watchers)]
        readers = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        assert readers.stdout is not None
        # Wait until all watchers have the first state.
        received = 0
        while received < watchers * size:
            received += int(readers.stdout.readline())

        pinger = Pinger(watched.address)
        began, busy = time.monotonic(), cpu(watched.pid)
        for number in range(int(seconds * PINGS_A_SECOND)):
            if number % int(PINGS_A_SECOND / changes) == 0:
                changed = f"i{number * 7919 % instances:05}"
                owner.ask("change", service=SERVICE, id=changed, build=str(number + 1))
                status = third.ask("status", member="watched")["status"]
                found.doubted.append(status != ["alive"])
            pinger.ping()
            pinger.listen(began + (number + 1) / PINGS_A_SECOND)
        lasted = time.monotonic() - began
        found.busy.append((cpu(watched.pid) - busy) / lasted)
        pinger.listen(time.monotonic() + LONGEST)
        found.pings += pinger.round_trips()
        readers.terminate()
        received = sum(int(line) for line in readers.stdout)
        found.states.append(received / size / watchers / lasted)
    finally:
        if readers is not None:
            readers.kill()
            readers.wait()
        for process in processes:
            process.end()


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--watchers", type=int, default=450)
    parser.add_argument("--instances", type=int, default=3000)
    parser.add_argument("--changes", type=float, default=2.0, help="changes per second")
    parser.add_argument("--seconds", type=float, default=20.0, help="duration of each trial")
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--read", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.read is not None:
        read_all(given.read, given.watchers)

    found = [WatcherFigures(side) for side in compared(given.against)]
    for trial in range(given.trials):
        for each in found:
            sys.stderr.write(f"trial {trial + 1} of {given.trials}: {each.side.label}\n")
            measure(
                each,
                watchers=given.watchers,
                instances=given.instances,
                changes=given.changes,
                seconds=given.seconds,
            )

    tables = [each.rows() for each in found]
    sys.stdout.write(" " * 45 + "".join(f"{each.side.label:>12}" for each in found) + "\n")
    for label in tables[0]:
        values = "".join(f"{table[label]:12.2f}" for table in tables)
        sys.stdout.write(f"{label:45}{values}\n")


if __name__ == "__main__":
    main()
