"""Measure a mesh of peers beside a cluster of Consul, with the same requests to Consul's API.

    python benchmarks/consul_cluster.py

`make interop` installs Consul. Both have eight processes on loopback, one after the other, with
default settings and data directories. Three of Consul's are servers; requests go to the others.

- change: from a registration at one process until a request that waits at another one has it;
- killed: from `kill -9` of a process until another one no longer lists its instance as passing;
- lookups: answers a second for the ten instances of a service, with 32 clients;
- memory: of one idle process that is no server.
"""

import argparse
import json
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from statistics import median
from subprocess import Popen
from typing import NamedTuple

from checkouts import HERE, memory
from consul_clients import Waiter
from http_load import Asked, send

sys.path.insert(0, str(HERE.parent / "tests" / "support"))

from real.ports import free_port
from real.processes import Peers, eventually
from vendors.consul_programs import LIMIT, PROGRAMS, address, ask
from vendors.eureka_programs import Program, ends

PROCESSES, SERVERS = 8, 3


class Host(NamedTuple):
    """A peer, or an agent of Consul."""

    netloc: str
    process: Popen[bytes]

    def register(self, service: str, id: str, build: str = "") -> None:
        """Register an instance, or change its metadata."""
        body = json.dumps({"Name": service, "ID": id, "Port": 8080, "Meta": {"build": build}})
        answer = ask(self.netloc, "PUT", "/v1/agent/service/register", body)
        assert answer.status == 200, answer

    def count(self, service: str) -> int | None:
        """Return the number of passing instances, or None if there is no answer yet."""
        with suppress(OSError):
            answer = ask(self.netloc, "GET", f"/v1/health/service/{service}?passing")
            return len(answer.json) if answer.status == 200 else None
        return None

    def await_count(self, service: str, count: int) -> float:
        """Wait until a service has this many passing instances; return the seconds."""
        return eventually(lambda: self.count(service) == count, LIMIT, pause=0.02, what=service)


def start_peers(directory: Path, stack: ExitStack) -> list[Host]:
    """Start a mesh; return as many peers as Consul has agents that are no servers."""
    starter, hosts = Peers(directory, stack), []
    seeds: list[str] = []
    for number in range(PROCESSES):
        flags = ["--consul", "127.0.0.1:0", "--data-dir", str(directory / f"p{number}"), *seeds]
        peer = starter.start(f"p{number}", *flags)
        seeds = seeds or ["--join", peer.gossip]
        hosts.append(Host(address(peer, "consul"), peer.process))
    return hosts[SERVERS:]


def start_consul(directory: Path, stack: ExitStack) -> list[Host]:
    """Start a cluster; return the agents that are no servers."""
    seed, hosts = free_port(), []
    for number in range(PROCESSES):
        http, gossip = free_port(), free_port() if number else seed
        ports = {"http": http, "serf_lan": gossip, "server": free_port()}
        settings = {
            "node_name": f"n{number}",
            "bind_addr": "127.0.0.1",
            "data_dir": str(directory / f"n{number}"),
            "ports": {**ports, "dns": -1, "serf_wan": -1, "grpc": -1},
            "retry_join": [f"127.0.0.1:{seed}"],
            "retry_interval": "1s",
            "disable_update_check": True,
            **({"server": True, "bootstrap_expect": SERVERS} if number < SERVERS else {}),
        }
        file = directory / f"n{number}.json"
        file.write_text(json.dumps(settings))
        command = [str(PROGRAMS / "consul"), "agent", f"-config-file={file}"]
        agent = ends(stack, Program(directory, f"n{number}", command))
        hosts.append(Host(f"127.0.0.1:{http}", agent.process))
    return hosts[SERVERS:]


def measure(hosts: Sequence[Host], changes: int) -> dict[str, float]:
    """Return the figures by their labels; all hosts but the first are killed."""
    asked, *others = hosts
    for number, host in enumerate(hosts):
        host.await_count(f"of-{number}", 0)
        host.register(f"of-{number}", f"of-{number}")
        asked.await_count(f"of-{number}", 1)
    time.sleep(10.0)
    resident = median(memory(host.process.pid).resident for host in hosts)

    delays = []
    waiter = Waiter(asked.netloc, "of-1")
    with closing(waiter.connection):
        for build in map(str, range(changes)):
            time.sleep(0.3)
            began = time.monotonic()
            others[0].register("of-1", "of-1", build)
            while waiter.read() != build:
                waiter.wait()
            delays.append(time.monotonic() - began)
            waiter.wait()

    for number in range(10):
        others[0].register("asked", f"asked-{number}")
    asked.await_count("asked", 10)
    lookups = send(f"http://{asked.netloc}", [Asked("GET", "/v1/health/service/asked?passing")], 5)

    gone = []
    for number, host in enumerate(others, 1):
        # A peer takes several deaths within seconds for a partition, and keeps their instances.
        time.sleep(15.0)
        host.process.kill()
        gone.append(asked.await_count(f"of-{number}", 0))
    return {
        "change, median, ms": 1000 * median(delays),
        "killed, median, s": median(gone),
        "lookups, a second": lookups.rate,
        "memory, MiB": resident,
    }


def main() -> None:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--changes", type=int, default=30)
    given = parser.parse_args()
    if not (PROGRAMS / "consul").exists():
        sys.exit("This needs Consul; `make interop` installs it if there is micromamba.")

    def run(start: Callable[[Path, ExitStack], list[Host]]) -> dict[str, float]:
        with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
            return measure(start(Path(name), stack), given.changes)

    ours, theirs = run(start_peers), run(start_consul)
    sys.stdout.write(f"{'':24}{'Gossamer':>12}{'Consul':>12}\n")
    for label, figure in ours.items():
        sys.stdout.write(f"{label:24}{figure:12.1f}{theirs[label]:12.1f}\n")


if __name__ == "__main__":
    main()
