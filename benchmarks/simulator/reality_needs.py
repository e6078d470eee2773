"""Compare services that need others, under cuts and packet loss, with their rehearsal.

    python -m benchmarks reality_needs      # about seven minutes, as root

Three zones have a host with a peer each, and zone a has a database on a host without one. Each is a
network namespace. Six HTTP services call their needs with the httpx transport, and each zone calls
every service. The simulator gets the mesh from `simulate from-mesh`, and the same faults.

A service is down for a zone if at least 80 % of its calls from there fail.
"""

import json
import sys
import time
import tomllib
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from subprocess import Popen
from tempfile import TemporaryDirectory
from typing import Any

from real.lab import Host, NetworkLab, open_network_lab
from real.lab_peers import LabPeer
from real.namespaces import unavailable
from real.processes import everywhere

from benchmarks.simulator.reality_calls import ask, order, read, sleep_until
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log
from gossamer.simulations import simulate

PROGRAM = str(Path(__file__).with_name("_needy_services.py"))
ZONES = "abc"
# The zones of each service's instances, and its needs. The database has a host of its own.
SERVICES: dict[str, tuple[str, list[str]]] = {
    "db": ("", []),
    "cache": ("abc", []),
    "auth": ("ab", []),
    "web": ("abc", ["auth", "cache"]),
    "orders": ("abc", ["db"]),
    "staging/reports": ("c", ["db"]),
}
PORTS = {name: 8000 + number for number, name in enumerate(SERVICES)}
# The events, as in a scenario, with the seconds in which calls are counted.
FAULTS: dict[str, tuple[dict[str, Any], int]] = {
    "a is cut off": ({"cut": ["a", ["b", "c"]]}, 15),
    "b is cut off": ({"cut": ["b", ["a", "c"]]}, 15),
    "c is cut off": ({"cut": ["c", ["a", "b"]]}, 15),
    "a is cut from c": ({"cut": ["a", "c"]}, 15),
    **{f"db loses {loss} %": ({"loss": loss / 100}, 30) for loss in (95, 80, 50, 20)},
}
# In seconds: the calls before a fault, the time after its start in which none is counted, and the
# time in which the last calls end.
BEFORE, SETTLING, AFTER = 3, 5, 25
RATE, TIMEOUT, SEEDS, DOWN = 2, 5, 3, 0.8

type Counts = dict[tuple[str, str], list[int]]
"""By service and calling zone: the failed calls, and all calls."""


def start(lab: NetworkLab, stack: ExitStack) -> tuple[dict[str, LabPeer], Host, list[Popen[str]]]:
    """Return the peer of each zone, the database's host, and the programs of each zone."""
    hosts, database = {zone: lab.host(zone) for zone in ZONES}, lab.host("db")
    peers, programs = {}, []
    for zone, host in hosts.items():
        peers[zone] = host.peer(f"{zone}1", "--zone", zone, "--join", hosts["a"].seed)
        own = {name: needs for name, (zones, needs) in SERVICES.items() if zone in zones}
        by_port = json.dumps({PORTS[name]: needs for name, needs in own.items()})
        programs.append(stack.enter_context(host.start(sys.executable, "-P", PROGRAM, by_port)))
        for name, needs in own.items():
            namespace, _, short = name.rpartition("/")
            options = [f"--tag=calls-{'default/' if namespace else ''}{need}" for need in needs]
            options += [f"--namespace={namespace}"] if namespace else []
            register(peers[zone], short, PORTS[name], *options)
    server = database.start(sys.executable, "-P", PROGRAM, json.dumps({PORTS["db"]: []}))
    for program in (*programs, stack.enter_context(server)):
        read(program)
    register(
        peers["a"], "db", PORTS["db"], "--permanent", "--zone=a", "--address", database.address
    )
    return peers, database, programs


def register(peer: LabPeer, service: str, port: int, *options: str) -> None:
    """Register an instance, or exit."""
    if (outcome := peer.gossamer("register", service, f"--port={port}", *options)).code:
        sys.exit(outcome.err)


def await_calm(peers: Mapping[str, LabPeer]) -> None:
    """Wait until all peers have all members and instances."""
    instances = sum(len(zones) or 1 for zones, _ in SERVICES.values())

    def is_calm(peer: Any) -> bool:
        return bool(peer.is_calm(len(peers)) and peer.info()["instances"] == instances)

    everywhere(list(peers.values()), is_calm, 120)


def measure(faults: Sequence[str]) -> tuple[str, dict[str, Counts]]:
    """Return the scenario of the real mesh, and its calls under each fault."""
    measured = {}
    with TemporaryDirectory() as directory, ExitStack() as stack:
        lab = stack.enter_context(open_network_lab(Path(directory)))
        peers, database, programs = start(lab, stack)
        hosts = {zone: [peer.host] for zone, peer in peers.items()}
        hosts["a"].append(database)
        await_calm(peers)
        mesh = peers["a"].gossamer("simulate", "from-mesh").out
        for name in faults:
            log(name)
            event, seconds = FAULTS[name]
            plan: Any = {"services": list(SERVICES), "rate": RATE, "timeout": TIMEOUT}
            ask(programs, plan)
            begin = time.monotonic()
            end = begin + BEFORE + SETTLING + seconds
            order(programs, {"begin": begin, "end": end})
            sleep_until(begin + BEFORE)
            if "cut" in event:
                lab.cut(*([host for zone in side for host in hosts[zone]] for side in event["cut"]))
            else:
                lab.drop(database, None, share=event["loss"])
                lab.drop(None, database, share=event["loss"])
            measured[name] = counts = defaultdict(lambda: [0, 0])
            for zone, program in zip(ZONES, programs, strict=True):
                for service, began, succeeded in read(program):
                    if began > BEFORE + SETTLING:
                        counts[service.replace("/", "."), zone][0] += not succeeded
                        counts[service.replace("/", "."), zone][1] += 1
            lab.heal()
            # Linux remembers round trips that loss has inflated, which would slow the next fault.
            for host in (host for zone in ZONES for host in hosts[zone]):
                host.run("ip", "tcp_metrics", "flush", "all")
            order(programs, {})
            await_calm(peers)
    return mesh, {name: dict(counts) for name, counts in measured.items()}


def rehearse(mesh: str, name: str) -> Counts:
    """Return the calls of the same fault in the simulator, summed over its seeds."""
    document, (event, seconds) = tomllib.loads(mesh), FAULTS[name]
    [database] = (table["host"] for table in document["service"] if table["name"] == "db")
    end = BEFORE + SETTLING + seconds
    document |= {
        "duration": end + AFTER,
        "caller": [table | {"lookups": RATE, "timeout": TIMEOUT} for table in document["caller"]],
        "event": [{"at": BEFORE, **event, **({} if "cut" in event else {"disturb": database})}],
    }
    counts: Counts = defaultdict(lambda: [0, 0])
    for seed in range(1, SEEDS + 1):
        series = simulate(document | {"seed": seed}).series
        for row in series.calls:
            samples = zip(series.seconds, row.first, row.retried, row.unreached, strict=True)
            for at, first, retried, failed in samples:
                if BEFORE + SETTLING < at <= end:
                    counts[row.service, row.zone][0] += failed
                    counts[row.service, row.zone][1] += first + retried + failed
    return counts


def down(counts: Counts) -> str:
    """Return the services that are down, each with its calling zones."""
    zones = defaultdict(list)
    for (service, zone), (failed, calls) in sorted(counts.items()):
        if failed >= DOWN * calls:
            zones[service].append(zone)
    return ", ".join(f"{service} ({' '.join(hit)})" for service, hit in zones.items()) or "none"


def failed_share(counts: Counts, service: str) -> str:
    """Return the share of a service's calls that failed, from all zones."""
    failed, calls = map(sum, zip(*(counts[service, zone] for zone in ZONES), strict=True))
    return f"{failed / calls * 100:.0f} %"


def main() -> None:
    """Print two tables."""
    parser = argument_parser(__doc__)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    given = parser.parse_args()
    if why := unavailable():
        sys.exit(f"nothing was measured: {why}")
    clean_up_at_sigterm()
    mesh, real = measure(given.faults)
    runs = {name: (real[name], rehearse(mesh, name)) for name in given.faults}
    lines = ["| fault | really down | down in the rehearsal |", "|---|---|---|"]
    for name, both in runs.items():
        lines.append(f"| {name} | {' | '.join(map(down, both))} |")
    lines += ["", "| fault | service | failed calls | in the rehearsal |", "|---|---|---|---|"]
    for name, both in runs.items():
        for service in (service.replace("/", ".") for service in SERVICES):
            shares = [failed_share(counts, service) for counts in both]
            if shares != ["0 %", "0 %"]:
                lines.append(f"| {name} | {service} | {' | '.join(shares)} |")
    sys.stdout.write("\n".join([*lines, ""]))


if __name__ == "__main__":
    main()
