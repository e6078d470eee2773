"""Measure a mesh of peers beside a cluster of Consul, with the same requests to Consul's API.

    python -m benchmarks consul_cluster

`make interop` installs Consul. Both have eight processes on loopback, with default settings and
data directories. Three of Consul's are servers; requests go to the others.

In the part `load`, the systems take short turns, since a machine's speed drifts. It prints medians:

- change: from a registration at one process until a request that waits at another one has it;
- lookups: responses a second for the ten instances of a service, with 32 clients. Consul's agent
  asks the leader by default, any server with `?stale`, and its own cache with `?cached`;
- memory: of one idle process that is no server. The private part leaves out the mapped program.

The part `failures` times how long the instance of a failed peer or agent is still listed as
passing. Three fail in a row, and each is shown, since self-preservation may keep the later ones.
Each system and kind of failure has its own cluster; they are nearly idle, so they run together.

- killed process: SIGKILL, so the host refuses probes;
- silent host: SIGSTOP, so nothing responds, as after a loss of power.
"""

import json
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from statistics import median
from subprocess import Popen
from typing import NamedTuple

from real.ports import free_port
from real.processes import Peers, eventually
from vendors.consul_programs import LIMIT, PROGRAMS, address, ask
from vendors.eureka_programs import Program, ends

from benchmarks.fronts.consul_clients import Waiter
from benchmarks.support.http_load import Asked, send
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import memory

PROCESSES, SERVERS = 8, 3
FAILURES = {"killed process": signal.SIGKILL, "silent host": signal.SIGSTOP}
# In seconds. A peer takes several deaths within seconds for a partition, and keeps their instances.
FAILURE_INTERVAL = 20.0
REMOVAL_TIMEOUT = 30.0

# By label, formatted.
Figures = dict[str, str]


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


SYSTEMS = {"Gossamer": start_peers, "Consul": start_consul}


@contextmanager
def cluster(system: str) -> Iterator[list[Host]]:
    """Run a cluster in which host N has one instance of the service `of-N`."""
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        hosts = SYSTEMS[system](Path(directory), stack)
        for number, host in enumerate(hosts):
            host.await_count(f"of-{number}", 0)
            host.register(f"of-{number}", f"of-{number}")
            hosts[0].await_count(f"of-{number}", 1)
        yield hosts


def sample_load(hosts: Sequence[Host], changes: int, seconds: int) -> Iterator[tuple[str, float]]:
    """Yield short samples of idle memory, changes and lookups, each with its label."""
    asked, owner, *_ = hosts
    for host in hosts:
        usage = memory(host.process.pid)
        yield "resident memory, MiB", usage.resident
        yield "private memory, MiB", usage.private

    waiter = Waiter(asked.netloc, "of-1")
    with closing(waiter.connection):
        for build in map(str, range(changes)):
            time.sleep(0.3)
            began = time.monotonic()
            owner.register("of-1", "of-1", build)
            while waiter.read() != build:
                waiter.wait()
            yield "change, ms", 1000 * (time.monotonic() - began)
            waiter.wait()

    for number in range(10):
        owner.register("asked", f"asked-{number}")
    asked.await_count("asked", 10)
    for _ in range(seconds):
        for mode, query in {"default": "", "?stale": "&stale", "?cached": "&cached"}.items():
            request = Asked("GET", f"/v1/health/service/asked?passing{query}")
            yield f"lookups a second, {mode}", send(f"http://{asked.netloc}", [request], 1.0).rate


def measure_load(changes: int, seconds: int) -> list[tuple[str, Figures]]:
    """Return the median of each system's samples."""
    samples = defaultdict[tuple[str, str], list[float]](list)
    with ExitStack() as stack:
        clusters = [stack.enter_context(cluster(system)) for system in SYSTEMS]
        time.sleep(10.0)  # memory is measured when idle
        for turn in zip(*(sample_load(hosts, changes, seconds) for hosts in clusters), strict=True):
            for system, (label, value) in zip(SYSTEMS, turn, strict=True):
                samples[system, label].append(value)
    return [
        (system, {label: f"{median(values):.1f}"}) for (system, label), values in samples.items()
    ]


def time_removal(observer: Host, service: str) -> str:
    """Return the seconds until a service has no passing instance, or a lower bound."""
    began = time.monotonic()
    while (count := observer.count(service)) != 0:
        if time.monotonic() - began > REMOVAL_TIMEOUT:
            return "no response" if count is None else f"> {REMOVAL_TIMEOUT:.0f}"
        time.sleep(0.05)
    return f"{time.monotonic() - began:.1f}"


def fail_hosts(hosts: Sequence[Host], failure: str) -> Figures:
    """Fail three hosts in a row, and time each removal at the first host."""
    figures = {}
    for number in (1, 2, 3):
        time.sleep(FAILURE_INTERVAL)
        hosts[0].await_count(f"of-{number}", 1)
        hosts[number].process.send_signal(FAILURES[failure])
        figures[f"{failure} {number} is gone, s"] = time_removal(hosts[0], f"of-{number}")
    return figures


def measure_failures() -> list[tuple[str, Figures]]:
    """Return the figures of each system, for each kind of failure."""
    cases = [(system, failure) for system in SYSTEMS for failure in FAILURES]
    with ExitStack() as stack, ThreadPoolExecutor(len(cases)) as pool:
        clusters = {case: stack.enter_context(cluster(case[0])) for case in cases}
        runs = [
            (system, pool.submit(fail_hosts, hosts, failure))
            for (system, failure), hosts in clusters.items()
        ]
        return [(system, run.result()) for system, run in runs]


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--changes", type=int, default=30)
    parser.add_argument("--seconds", type=int, default=7, help="of each kind of lookup")
    parser.add_argument("--only", choices=["load", "failures"], help="measure only this part")
    given = parser.parse_args()
    if not (PROGRAMS / "consul").exists():
        sys.exit("This needs Consul; `make interop` installs it if there is micromamba.")

    columns: dict[str, Figures] = {system: {} for system in SYSTEMS}
    if given.only != "failures":
        for system, figures in measure_load(given.changes, given.seconds):
            columns[system] |= figures
    if given.only != "load":
        for system, figures in measure_failures():
            columns[system] |= figures
    sys.stdout.write(f"{'':32}{'Gossamer':>12}{'Consul':>12}\n")
    for label, figure in columns["Gossamer"].items():
        sys.stdout.write(f"{label:32}{figure:>12}{columns['Consul'][label]:>12}\n")


if __name__ == "__main__":
    main()
