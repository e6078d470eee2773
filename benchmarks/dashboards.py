"""Measure the cost of open dashboards for the peer that serves them.

    python benchmarks/dashboards.py                       # 20 pages, 10,000 instances
    python benchmarks/dashboards.py --pages 100

Two real peers on loopback: one has the dashboards, the other owns the instances of 100 services and
changes one of them repeatedly.
A page sends the same requests as its script (`peers/fronts/dashboard/pages/state/mesh.js`): it follows
the history, and after an event it gets info, members and services, at most twice a second. Every
fourth page also has a service open.

The figures are the watched peer's processor time, the bytes that each page gets, and the round trip
of a ping of the mesh's protocol; first without pages, then with them.
"""

import argparse
import subprocess
import sys
import threading
import time
from functools import partial
from http.client import HTTPConnection

from checkouts import HERE, cpu, quantile
from pings import LONGEST, PINGS_A_SECOND, Pinger

from gossamer.cli.bench.peer_processes import PeerProcess

SERVICES = 100
_PAUSE = 0.5


class Page:
    """The requests of one open page."""

    def __init__(self, address: str, opened: str | None) -> None:
        self.bytes = 0
        self._address = address
        self._paths = ["/v1/info", "/v1/members", "/v1/services"]
        if opened is not None:
            self._paths.append(f"/v1/services/{opened}?all")
        self._changed = threading.Event()
        for work in (self._follow, self._refresh):
            threading.Thread(target=work, daemon=True).start()

    def _follow(self) -> None:
        connection = HTTPConnection(self._address)
        connection.request("GET", "/v1/events?last=0", headers={"Accept": "text/event-stream"})
        response = connection.getresponse()
        while line := response.readline():
            self.bytes += len(line)
            if line.startswith(b"data"):
                self._changed.set()

    def _refresh(self) -> None:
        connection = HTTPConnection(self._address)
        while True:
            for path in self._paths:
                connection.request("GET", path)
                self.bytes += len(connection.getresponse().read())
            time.sleep(_PAUSE)
            self._changed.wait(10)
            self._changed.clear()


def show(line: str) -> None:
    """Print a line without buffering."""
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def open_pages(address: str, count: int) -> None:
    """Open `count` pages, and print the bytes that they received, once a second."""
    pages = [Page(address, f"service-{n}" if n % 4 == 0 else None) for n in range(count)]
    while True:
        time.sleep(1)
        received = sum(page.bytes for page in pages)
        for page in pages:
            page.bytes = 0
        show(str(received))


def measure(instances: int, pages: int, changes: float, seconds: float) -> None:
    """Start the peers, and print the figures without pages and with them."""
    start = partial(PeerProcess, python=sys.executable, source=HERE.parent / "src")
    watched = start("watched", http="127.0.0.1:0")
    owner = start("owner", watched.address)
    readers: subprocess.Popen[str] | None = None
    try:
        owner.ask("wait", members=2)
        for number in range(SERVICES):
            owner.ask("fill", service=f"service-{number}", instances=instances // SERVICES)
        last = f"service-{SERVICES - 1}"
        while watched.ask("count", service=last)["instances"] < instances // SERVICES:
            time.sleep(0.1)
        show(f"{instances} instances, {changes:g} changes a second, {seconds:g} s each")
        show(f"{'pages':>6} {'processor %':>12} {'kB/s a page':>12} {'ping p50 ms':>12} {'p99':>8}")
        for opened in (0, pages):
            if opened:
                assert watched.http is not None
                command = [sys.executable, __file__, "--read", watched.http, "--pages", str(pages)]
                readers = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
                assert readers.stdout is not None
                for _ in range(5):
                    readers.stdout.readline()  # they have loaded by then
            pinger = Pinger(watched.address)
            began, busy = time.monotonic(), cpu(watched.pid)
            for number in range(int(seconds * PINGS_A_SECOND)):
                if number % int(PINGS_A_SECOND / changes) == 0:
                    service = f"service-{number % SERVICES}"
                    owner.ask("change", service=service, id="i00000", build=str(number + 1))
                pinger.ping()
                pinger.listen(began + (number + 1) / PINGS_A_SECOND)
            took = time.monotonic() - began
            used = 100 * (cpu(watched.pid) - busy) / took
            received = 0.0
            if readers is not None and readers.stdout is not None:
                received = int(readers.stdout.readline()) / 1000 / pages
            pinger.listen(time.monotonic() + LONGEST)
            times = pinger.round_trips()
            show(
                f"{opened:6} {used:12.1f} {received:12.1f} {quantile(times, 0.5):12.2f}"
                f" {quantile(times, 0.99):8.2f}"
            )
    finally:
        if readers is not None:
            readers.kill()
            readers.wait()
        for each in (owner, watched):
            each.end()


def main() -> None:
    """Measure, or open the pages in a process of their own."""
    options = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    options.add_argument("--pages", type=int, default=20)
    options.add_argument("--instances", type=int, default=10_000)
    options.add_argument("--changes", type=float, default=2.0, help="changes per second")
    options.add_argument("--seconds", type=float, default=20.0)
    options.add_argument("--read", help=argparse.SUPPRESS)
    given = options.parse_args()
    if given.read:
        open_pages(given.read, given.pages)
    else:
        measure(given.instances, given.pages, given.changes, given.seconds)


if __name__ == "__main__":
    main()
