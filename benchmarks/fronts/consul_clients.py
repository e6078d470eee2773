"""Measure how Consul's clients wait for changes, at a peer and at an agent of Consul.

    python -m benchmarks consul_clients

A peer and a real agent run at the same time. One program waits at both for changes of the health of
100 services: ten requests for each service, over a connection each.
Then single services change, one after the other, in turn at the peer and at the agent.

The figures are:

- all know: the time from the request that changes a service until its ten waiters have the change;
- CPU: what a change takes, including the ten new requests that wait for the next one;
- memory: what all waiting requests take, with their connections;
- woken for others: the responses to requests that wait for another service.
"""

import json
import selectors
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path

from real.processes import Peers
from vendors.consul_programs import address, agent_in, ask

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu, memory
from benchmarks.support.report import quantile

# In seconds.
LONGEST = 60.0
QUIET = 0.3


class Waiter:
    """A client that waits for changes of one service."""

    def __init__(self, netloc: str, service: str) -> None:
        self.service = service
        self.connection = HTTPConnection(netloc, timeout=LONGEST)
        self._index = "0"
        self.wait()
        self.read()
        self.wait()

    def wait(self) -> None:
        """Request the next state of the service."""
        path = f"/v1/health/service/{self.service}?passing&wait=10m&index={self._index}"
        self.connection.request("GET", path)

    def read(self) -> str:
        """Return the build of the service in the response."""
        answer = self.connection.getresponse()
        self._index = answer.headers["X-Consul-Index"]
        (found,) = json.load(answer)
        build: str = found["Service"]["Meta"]["build"]
        return build


@dataclass
class ConsulSide:
    """A peer or an agent, with the requests that wait there."""

    label: str
    netloc: str
    pid: int
    memory: float = 0.0
    waiting: selectors.BaseSelector = field(default_factory=selectors.DefaultSelector)
    delays: list[float] = field(default_factory=list)
    busy: list[float] = field(default_factory=list)
    woken: int = 0

    def register(self, service: str, build: str) -> None:
        """Register a service, or change its metadata."""
        body = json.dumps({"Name": service, "Port": 8080, "Meta": {"build": build}})
        answer = ask(self.netloc, "PUT", "/v1/agent/service/register", body)
        assert answer.status == 200, answer

    def open(self, services: list[str], waiters: int) -> None:
        """Register the services, and let clients wait for their changes."""
        for service in services:
            self.register(service, "first")
        time.sleep(QUIET)
        before = memory(self.pid).private
        for number in range(waiters):
            waiter = Waiter(self.netloc, services[number % len(services)])
            self.waiting.register(waiter.connection.sock, selectors.EVENT_READ, waiter)
        time.sleep(QUIET)
        self.memory = memory(self.pid).private - before

    def change(self, service: str, build: str, waiters: int) -> None:
        """Change a service, and record what happens until no more requests are answered."""
        busy, began = cpu(self.pid), time.monotonic()
        self.register(service, build)
        while ready := self.waiting.select(LONGEST if waiters else QUIET):
            now = time.monotonic()
            for key, _ in ready:
                waiter: Waiter = key.data
                if waiter.read() == build:
                    waiters -= 1
                    if not waiters:
                        self.delays.append(now - began)
                elif waiter.service != service:
                    self.woken += 1
                waiter.wait()
        assert not waiters, f"{self.label}: {waiters} clients do not know a change of {service}"
        self.busy.append(cpu(self.pid) - busy)


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--services", type=int, default=100)
    parser.add_argument("--each", type=int, default=10, help="waiting requests for each service")
    parser.add_argument("--changes", type=int, default=50)
    given = parser.parse_args()
    services = [f"service-{number}" for number in range(given.services)]
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        directory = Path(name)
        agent = stack.enter_context(agent_in(directory))
        peer = Peers(directory, stack).start("peer", "--consul", "127.0.0.1:0")
        sides = [
            ConsulSide("peer", address(peer, "consul"), peer.process.pid),
            ConsulSide("agent", agent.http, agent.process.pid),
        ]
        for side in sides:
            side.open(services, given.each * given.services)
        for number in range(given.changes):
            for side in sides:
                side.change(services[number * 37 % given.services], f"{number}", given.each)

    rows = {
        "all know, median, ms": [1000 * quantile(side.delays, 0.5) for side in sides],
        "all know, longest, ms": [1000 * max(side.delays) for side in sides],
        "CPU time for a change, ms": [1000 * quantile(side.busy, 0.5) for side in sides],
        "memory of the waiting requests, MiB": [side.memory for side in sides],
        "woken for others": [side.woken for side in sides],
    }
    sys.stdout.write(" " * 40 + "".join(f"{side.label:>12}" for side in sides) + "\n")
    for label, figures in rows.items():
        sys.stdout.write(f"{label:40}" + "".join(f"{each:12.1f}" for each in figures) + "\n")


if __name__ == "__main__":
    main()
