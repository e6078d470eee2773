"""Measure the DNS queries that a peer answers per second, beside unbound, on one core each.

    python -m benchmarks dns_queries

It needs `dnsperf` and `unbound` (Debian's packages have these names) and two cores.
The measured server has the first core for itself; dnsperf and the pings use the others.
unbound answers from a local zone with the same ten addresses and SRV records; it omits the
addresses of SRV targets, which a peer sends too.

The figures for each question are:

- queries per second, of the peer and of unbound, and their ratio;
- lost: the share of queries that the peer has not answered within a second, because its buffer was
  full: dnsperf sends as fast as it can;
- p99 of pings: the round trip of pings of the mesh's protocol, which another process sends at the
  same time, 50 per second.
"""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple
from urllib.request import Request, urlopen

import dns.message
import dns.query

from benchmarks.support.http_load import divided_cores, keep_to
from benchmarks.support.options import argument_parser
from benchmarks.support.pings import Pinger
from benchmarks.support.report import quantile

NAME = "asked.service.gossamer"
KINDS = ("A", "SRV")
INSTANCES = 10
PEER = "from gossamer.cli import main; main()"

UNBOUND = """
server:
    directory: "{directory}"
    chroot: ""
    username: ""
    pidfile: ""
    use-syslog: no
    do-daemonize: no
    num-threads: 1
    interface: 127.0.0.1@{port}
    local-zone: "gossamer." static
"""


class Server(NamedTuple):
    """A running name server."""

    process: subprocess.Popen[str]
    port: int
    gossip: str = ""
    """The address for pings, if it is a peer."""


@dataclass
class DnsFigures:
    """The measurements of one question."""

    peer: list[float] = field(default_factory=list)
    unbound: list[float] = field(default_factory=list)
    lost: list[float] = field(default_factory=list)
    pings: list[float] = field(default_factory=list)

    def row(self) -> str:
        """Return its line of the table."""
        own, other = quantile(self.peer, 0.5), quantile(self.unbound, 0.5)
        lost, pings = 100 * quantile(self.lost, 0.5), quantile(self.pings, 0.99)
        return f"{own:12.0f}{other:12.0f}{own / other:12.2f}{lost:11.2f}%{pings:12.1f}"


@contextmanager
def running_peer(core: int) -> Iterator[Server]:
    """Run a peer with ten instances of a service."""
    anywhere = "127.0.0.1:0"
    command = [sys.executable, "-c", PEER, "run", "--name", "asked", "--log-level", "error"]
    command += ["--bind", anywhere, "--http", anywhere, "--dns", anywhere, "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            ready = json.loads(process.stdout.readline())
            keep_to(process.pid, {core})
            for number in range(1, INSTANCES + 1):
                document = {"address": f"10.1.0.{number}", "port": 8000 + number}
                urlopen(
                    Request(
                        f"http://{ready['http']}/v1/services/asked/instances/{number}",
                        json.dumps(document).encode(),
                        {"Content-Type": "application/json"},
                        method="PUT",
                    ),
                    timeout=10,
                ).close()
            port = int(ready["dns"].rpartition(":")[2])
            # A query over TCP proves the client's address, so that it gets large answers by UDP.
            dns.query.tcp(dns.message.make_query(NAME, "A"), "127.0.0.1", port=port)
            yield Server(process, port, ready["gossip"])
        finally:
            process.kill()


@contextmanager
def running_unbound(core: int) -> Iterator[Server]:
    """Run unbound with the same records."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory() as directory:
        lines = [UNBOUND.format(directory=directory, port=port)]
        for number in range(1, INSTANCES + 1):
            target = f"0a0100{number:02x}.addr.gossamer."
            records = (f"A 10.1.0.{number}", f"SRV 1 256 {8000 + number} {target}")
            lines += [f'    local-data: "{NAME}. 0 IN {record}"' for record in records]
        settings = Path(directory) / "unbound.conf"
        settings.write_text("\n".join([*lines, "remote-control:", "    control-enable: no", ""]))
        with subprocess.Popen(["unbound", "-d", "-c", settings], text=True) as process:
            try:
                _await_answer(port)
                keep_to(process.pid, {core})
                yield Server(process, port)
            finally:
                process.kill()


def _await_answer(port: int) -> None:
    for _ in range(100):
        try:
            dns.query.udp(dns.message.make_query(NAME, "A"), "127.0.0.1", port=port, timeout=0.1)
        except OSError, dns.exception.Timeout:
            time.sleep(0.1)
        else:
            return
    sys.exit("unbound does not answer: see its error above.")


@contextmanager
def load(
    server: Server, kind: str, seconds: float, cores: set[int]
) -> Iterator[Callable[[], tuple[float, float]]]:
    """Run dnsperf; yields a function that waits for its end.

    The function returns the queries per second, and the share of lost ones.
    """
    with tempfile.NamedTemporaryFile("w") as questions:
        questions.write(f"{NAME} {kind}\n")
        questions.flush()
        command = ["dnsperf", "-s", "127.0.0.1", "-p", str(server.port), "-d", questions.name]
        command += ["-l", str(seconds), "-c", "16", "-t", "1"]
        with subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as dnsperf:
            os.sched_setaffinity(dnsperf.pid, cores)
            yield lambda: _read_load(dnsperf.communicate()[0])


def _read_load(output: str) -> tuple[float, float]:
    rate = re.search(r"Queries per second:\s+([\d.]+)", output)
    lost = re.search(r"Queries lost:\s+\d+ \(([\d.]+)%\)", output)
    if rate is None or lost is None or "NOERROR" not in output:
        sys.exit(f"dnsperf did not get its answers:\n{output}")
    return float(rate[1]), float(lost[1]) / 100


def measure(found: dict[str, DnsFigures], seconds: float) -> None:
    """Run one trial."""
    with divided_cores() as (own, others):
        for kind, figures in found.items():
            with running_peer(own) as peer:
                pinger = Pinger(peer.gossip)
                with load(peer, kind, seconds, others) as result:
                    pinger.keep_on(seconds)
                    rate, lost = result()
                pinger.listen(time.monotonic() + 0.5)
                figures.peer.append(rate)
                figures.lost.append(lost)
                figures.pings += pinger.round_trips()
            with running_unbound(own) as unbound, load(unbound, kind, seconds, others) as result:
                figures.unbound.append(result()[0])


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of each measurement")
    parser.add_argument("--trials", type=int, default=3)
    given = parser.parse_args()
    for program in ("dnsperf", "unbound"):
        if shutil.which(program) is None:
            sys.exit(f"There is no {program} here; install it (on Debian: apt install {program}).")

    found = {kind: DnsFigures() for kind in KINDS}
    for trial in range(given.trials):
        sys.stderr.write(f"trial {trial + 1} of {given.trials}\n")
        measure(found, given.seconds)

    columns = ("queries/s", "unbound's", "ratio", "lost", "ping p99")
    sys.stdout.write(" " * 14 + "".join(f"{each:>12}" for each in columns) + "  (ms)\n")
    for kind, each in found.items():
        sys.stdout.write(f"{kind + f' of {INSTANCES}':14}{each.row()}\n")


if __name__ == "__main__":
    main()
