"""Measure the cost of open dashboards for the peer that serves them.

    python -m benchmarks dashboards                       # 20 pages, 10,000 instances
    python -m benchmarks dashboards --pages 100

Two real peers on loopback: one has the dashboards, the other owns the instances of 500 services and
changes one of them repeatedly.
A page sends the same requests as its scripts (`peers/fronts/dashboard/pages/state/mesh.js`): it
follows the history, and after an event it asks for the changes and the latest events, at most once
a second. It probes the peer, and gets the values of its chart. Every fourth page shows a service in
place of the first screen, and asks for its instances too.

The figures are the watched peer's CPU time, the bytes that each page gets, and the round trip
of a ping of the mesh's protocol; first without pages, then with them.
If Playwright and Chromium are installed, the last line has the time until a browser with an empty
cache has drawn the first screen, while the other pages are open.
"""

import argparse
import json
import shutil
import subprocess
import sys
import threading
import time
from functools import partial
from http.client import HTTPConnection
from importlib.util import find_spec

from benchmarks.support.checkouts import ROOT
from benchmarks.support.options import argument_parser
from benchmarks.support.pings import LONGEST, PINGS_A_SECOND, Pinger
from benchmarks.support.processes import cpu
from benchmarks.support.report import quantile, say
from gossamer.cli.bench.peer_processes import PeerProcess

SERVICES = 500
_PAUSE = 1.0
_REGULAR = 10.0
# Notes when the verdict, the figures, the picture, the chart and the events have been drawn.
_WHEN_DRAWN = """
window.drawn = new Promise((done) => {
  const parts = [".verdict", ".figure", ".drawing-box svg", ".overview canvas", ".latest li"];
  const look = () => parts.every((each) => document.querySelector(each))
    ? setTimeout(() => done(performance.now())) : requestAnimationFrame(look);
  look();
  setTimeout(() => done(Infinity), 15000);
});
"""


class Page:
    """The requests of one open page."""

    def __init__(self, address: str, opened: str | None) -> None:
        self.bytes = 0
        self._address = address
        self._service = opened
        self._changed = threading.Event()
        works = [self._follow, self._refresh, partial(self._poll, "/health/live", 2.0)]
        if opened is None:
            works.append(partial(self._poll, "/v1/convergence", _REGULAR))
        else:
            works.append(partial(self._poll, f"/v1/summary/{opened}", 2.0))
            works.append(partial(self._poll, f"/v1/counts/{opened}", _REGULAR))
        for work in works:
            threading.Thread(target=work, daemon=True).start()

    def _get(self, connection: HTTPConnection, path: str) -> bytes:
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read()
        assert response.status == 200, (path, body)
        self.bytes += len(body)
        return body

    def _follow(self) -> None:
        connection = HTTPConnection(self._address)
        connection.request("GET", "/v1/events?last=20", headers={"Accept": "text/event-stream"})
        response = connection.getresponse()
        while line := response.readline():
            self.bytes += len(line)
            if line.startswith(b"data"):
                self._changed.set()

    def _refresh(self) -> None:
        connection = HTTPConnection(self._address)
        about = f"service={self._service}" if self._service else "important=true"
        version = ""
        while True:
            if self._service:
                self._get(connection, f"/v1/instances?namespace=*&limit=20&{about}")
            body = self._get(connection, f"/v1/overview?since={version}")
            version = json.loads(body)["version"]
            body = self._get(connection, f"/v1/events/summary?{about}&last=20")
            if not json.loads(body)["lines"]:  # then the first screen shows ordinary events
                self._get(connection, "/v1/events/summary?last=20")
            time.sleep(_PAUSE)
            self._changed.wait(_REGULAR)
            self._changed.clear()

    def _poll(self, path: str, period: float) -> None:
        connection = HTTPConnection(self._address)
        while True:
            self._get(connection, path)
            time.sleep(period)


def first_screen(address: str) -> str:
    """Return a line with the time to the first screen in a real browser, of five visits."""
    chromium = shutil.which("chromium")
    if chromium is None or find_spec("playwright") is None:
        return "first screen: not measured, since it needs Playwright and Chromium"
    from playwright.sync_api import sync_playwright

    times = []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium)
        for _ in range(5):
            page = browser.new_page(viewport={"width": 1366, "height": 768})
            page.add_init_script(_WHEN_DRAWN)
            page.goto(f"http://{address}/")
            times.append(page.evaluate("drawn"))
            page.close()
        browser.close()
    return f"first screen: {sorted(times)[2]:.0f} ms, at most {max(times):.0f} ms"


def open_pages(address: str, count: int) -> None:
    """Open `count` pages; for each line of input, print the bytes that they have received."""
    pages = []
    for number in range(count):
        pages.append(Page(address, f"service-{number}" if number % 4 == 0 else None))
        time.sleep(_PAUSE / count)  # people do not open their pages at one moment
    time.sleep(4)  # they have loaded by then
    for _ in sys.stdin:
        say(str(sum(page.bytes for page in pages)))


def received_by(readers: subprocess.Popen[str] | None) -> int:
    """Return the bytes that the pages have received so far."""
    if readers is None:
        return 0
    assert readers.stdin is not None
    assert readers.stdout is not None
    readers.stdin.write("\n")
    readers.stdin.flush()
    return int(readers.stdout.readline())


def measure(instances: int, pages: int, changes: float, seconds: float) -> None:
    """Start the peers, and print the figures without pages and with them."""
    start = partial(PeerProcess, python=sys.executable, source=ROOT / "src")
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
        say(f"{instances} instances, {changes:g} changes a second, {seconds:g} s each")
        say(f"{'pages':>6} {'CPU %':>12} {'kB/s a page':>12} {'ping p50 ms':>12} {'p99':>8}")
        for opened in (0, pages):
            if opened:
                assert watched.http is not None
                command = [sys.executable, __file__, "--read", watched.http, "--pages", str(pages)]
                pipe = subprocess.PIPE
                readers = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
            before = received_by(readers)
            pinger = Pinger(watched.address)
            began, busy = time.monotonic(), cpu(watched.pid)
            for number in range(int(seconds * PINGS_A_SECOND)):
                if number % int(PINGS_A_SECOND / changes) == 0:
                    service = f"service-{number % SERVICES}"
                    owner.ask("change", service=service, id="i00000", build=f"{opened}-{number}")
                pinger.ping()
                pinger.listen(began + (number + 1) / PINGS_A_SECOND)
            took = time.monotonic() - began
            used = 100 * (cpu(watched.pid) - busy) / took
            received = (received_by(readers) - before) / took / 1000 / pages
            pinger.listen(time.monotonic() + LONGEST)
            times = pinger.round_trips()
            say(
                f"{opened:6} {used:12.1f} {received:12.1f} {quantile(times, 0.5):12.2f}"
                f" {quantile(times, 0.99):8.2f}"
            )
        assert watched.http is not None
        say(first_screen(watched.http))
    finally:
        if readers is not None:
            readers.kill()
            readers.wait()
        for each in (owner, watched):
            each.end()


def main() -> None:
    """Measure, or open the pages in a process of their own."""
    options = argument_parser(__doc__)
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
