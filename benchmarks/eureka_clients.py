"""Measure the time until Eureka's clients see a registration, with peers and with Eureka's servers.

    python benchmarks/eureka_clients.py

Two peers and a cluster of two real Eureka servers run at the same time, with the same clients.
All have their default settings, so clients fetch changes every 30 s.
Services register at the first peer or server, one every few seconds, each with a real client.
The figures are the times until clients of the second peer or server see the service:

- asked: the second one returns it for `GET apps`;
- fetched: a client in Python has it;
- called: a Spring service can call it by its name, through its load balancer.
"""

import argparse
import json
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import Request, urlopen

from checkouts import HERE, quantile

sys.path.insert(0, str(HERE.parent / "tests" / "support"))

from real.ports import free_port
from real.processes import Peers, eventually
from vendors.eureka_programs import Client, Programs, Spring

WAYS = ("asked", "fetched", "called")
# Between two clients of Eureka's servers there are three caches of 30 s in a row.
LONGEST = 240.0


@dataclass
class EurekaSide:
    """Two peers or servers, and the clients of the second one."""

    label: str
    urls: list[str]
    fetcher: Client
    caller: Spring
    delays: dict[str, list[float]] = field(default_factory=lambda: {way: [] for way in WAYS})

    def knows(self, way: str, service: Client) -> bool:
        """Return whether a client sees a service."""
        match way:
            case "asked":
                found = read(f"{self.urls[1]}/apps")["applications"]["application"]
                return any(each["name"] == service.name.upper() for each in found)
            case "fetched":
                return service.id in self.fetcher.known(service.name)
            case _:
                return self.caller.ask(f"/call/{service.name}") == "here"


class CalledService(BaseHTTPRequestHandler):
    """The HTTP server of a registered service."""

    def do_GET(self) -> None:
        """Answer every request."""
        self.send_response(200)
        self.send_header("Content-Length", "4")
        self.end_headers()
        self.wfile.write(b"here")

    def log_message(self, format: str, *arguments: Any) -> None:
        """Keep the terminal for the results."""


def read(url: str) -> Any:
    """Return a JSON document, or None if there is none."""
    try:
        with urlopen(Request(url, headers={"Accept": "application/json"}), timeout=10) as answer:
            return json.load(answer)
    except URLError:
        return None


def registered_at(url: str, service: Client) -> float | None:
    """Return the time of a registration in Unix seconds; None if there is none yet."""
    found = read(f"{url}/apps/{service.name.upper()}/{service.id}")
    if found is None:
        return None
    return int(found["instance"]["leaseInfo"]["registrationTimestamp"]) / 1000


def follow(side: EurekaSide, programs: Programs, name: str) -> None:
    """Register a service, and record the times until clients see it."""
    service = programs.client("python", name, side.urls[:1], interval=30)
    with ThreadingHTTPServer(("127.0.0.1", service.port), CalledService) as server:
        threading.Thread(target=server.serve_forever).start()
        eventually(lambda: registered_at(side.urls[0], service), LONGEST)
        began = registered_at(side.urls[0], service)
        assert began is not None
        missing = set(WAYS)
        while missing:
            assert time.time() < began + LONGEST, f"{side.label}: {name} is not {missing}"
            for way in sorted(missing):
                if side.knows(way, service):
                    side.delays[way].append(time.time() - began)
                    missing.remove(way)
            time.sleep(0.05)
        server.shutdown()


def open_side(label: str, urls: list[str], programs: Programs) -> EurekaSide:
    """Start the clients of the second peer or server, and wait until they serve."""
    fetcher = programs.client("python", f"{label}-fetcher", urls[1:], interval=30)
    caller = programs.service(f"{label}-caller", urls[1:], {})
    caller.await_ready("/name")
    return EurekaSide(label, urls, fetcher, caller)


def main() -> None:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--services", type=int, default=20)
    parser.add_argument("--every", type=float, default=7.0, help="seconds between registrations")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        directory = Path(name)
        programs = Programs(directory, stack)
        ports = free_port(), free_port()
        servers = [programs.server(*ports), programs.server(*ports[::-1])]
        for server in servers:
            server.await_ready("/eureka/apps")
        peers = Peers(directory, stack).mesh(2)
        sides = [
            open_side("peers", [f"http://{peer.http}/eureka" for peer in peers], programs),
            open_side("servers", [f"http://localhost:{port}/eureka" for port in ports], programs),
        ]
        with ThreadPoolExecutor(2 * given.services) as pool:
            following = []
            for number in range(given.services):
                following += [
                    pool.submit(follow, side, programs, f"{side.label}-{number}") for side in sides
                ]
                time.sleep(given.every)
            for each in following:
                each.result()

    sys.stdout.write("seconds             " + "".join(f"{each:>16}" for each in WAYS) + "\n")
    for side in sides:
        for share in (0.5, 1.0):
            label = f"{side.label}, {'median' if share < 1 else 'longest'}"
            row = "".join(f"{quantile(side.delays[way], share):16.2f}" for way in WAYS)
            sys.stdout.write(f"{label:20}{row}\n")


if __name__ == "__main__":
    main()
