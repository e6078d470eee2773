"""Compare the failed calls of real programs under eight faults with the simulator's prediction.

    python -m benchmarks reality_faults                      # about eight minutes, as root
    python -m benchmarks reality_faults --only errors --seconds 10

Each host is a network namespace. Servers and callers are attached to peers, and the callers use the
httpx transport. The scenario is what `from-mesh` prints, plus what it names as unknown: the
callers, and the peers that programs know. A row agrees within five points, or a factor of 1.3; it
misses if several real calls failed, and no simulated one.
Run no other programs on the machine at the same time.
"""

import json
import signal
import sys
import time
import tomllib
from collections.abc import Mapping
from contextlib import ExitStack, redirect_stdout
from dataclasses import dataclass, replace
from io import StringIO
from pathlib import Path
from subprocess import Popen
from tempfile import TemporaryDirectory
from typing import Any

from real.lab import Host, NetworkLab, open_network_lab
from real.lab_peers import LabPeer
from real.namespaces import unavailable
from real.processes import everywhere

from benchmarks.simulator.reality_calls import read, sleep_until
from benchmarks.support import fault_programs
from benchmarks.support.fault_programs import SERVICE
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log
from gossamer.simulations import Costs, simulate
from gossamer.simulations.report import failed_calls
from gossamer.simulations.scenario import from_document

# In seconds: the fault, the calm time before and after it, a call's timeout, and a lease.
FAULT, CALM, TIMEOUT, TTL = 30.0, 5.0, 2.0, 10.0
CALLS_PER_SECOND, SEEDS, HTTP_PORT = 8.0, 5, 8761
POINTS, FACTOR = 0.05, 1.3
# A host's name begins with its zone.
CENTRAL = ("a1", "b1", "c1")
ALL_HOSTS = (*CENTRAL, "a2", "b2", "c2")


@dataclass(frozen=True)
class Row:
    """A fault, and where peers and programs run."""

    label: str
    event: Mapping[str, Any]
    servers: tuple[str, ...] = CENTRAL
    callers: tuple[str, ...] = ("a2", "b2", "c2")
    peers: tuple[str, ...] = ALL_HOSTS
    retries: int = 3
    known: tuple[str, ...] | None = None
    """The peers of the servers; by default as for callers."""

    def peers_of(self, host: str) -> tuple[str, ...]:
        """Return the peer of a host, or else all peers, beginning with that of its zone."""
        if host in self.peers:
            return (host,)
        return tuple(sorted(self.peers, key=lambda peer: peer[0] != host[0]))


CUT, LOSS = {"cut": ["a", "rest"]}, {"disturb": "all", "loss": 0.3}
A1_DIES = {"crash": "a1", "host": True}
ROWS = {
    "cut": Row("the zone of the only instance is cut off", CUT, servers=("a1",)),
    "dead": Row("one of three hosts dies", A1_DIES),
    "paused": Row("one of three hosts is paused", {"pause": "a1", "host": True}),
    "loss": Row("30 % packet loss", LOSS),
    "loss-once": Row("30 % packet loss, without retries", LOSS, retries=0),
    "leases": Row(
        "the peer that renews all leases dies",
        A1_DIES,
        servers=("b2", "c2"),
        callers=("b1", "c1"),
        peers=CENTRAL,
        known=("a1",),
    ),
    "central": Row(
        "three central peers; the instances' zone is cut off",
        CUT,
        servers=("a2", "a3"),
        callers=("b2", "c2"),
        peers=CENTRAL,
    ),
    "errors": Row(
        "one of three applications responds with 500", {"errors": SERVICE, "peers": "a1"}
    ),
}


class Deployment:
    """The hosts and processes of a row."""

    def __init__(self, lab: NetworkLab, stack: ExitStack, row: Row) -> None:
        self._lab, self._stack = lab, stack
        names = dict.fromkeys([*row.peers, *row.servers, *row.callers])
        self._hosts: dict[str, Host] = {name: lab.host(name) for name in names}
        seeds = [word for name in row.peers[:3] for word in ("--join", self._hosts[name].seed)]
        flags = (*seeds, "--http", f"0.0.0.0:{HTTP_PORT}")
        self.peers: dict[str, LabPeer] = {
            name: self._hosts[name].peer(name, "--zone", name[0], *flags) for name in row.peers
        }
        everywhere(list(self.peers.values()), lambda peer: peer.is_calm(len(row.peers)), 120)
        self._servers = {
            name: self._start(
                name,
                "serve",
                row.known or row.peers_of(name),
                {"address": self._hosts[name].address, "zone": name[0], "ttl": TTL},
            )
            for name in row.servers
        }
        plan = {"rate": CALLS_PER_SECOND, "timeout": TIMEOUT, "retries": row.retries}
        self.callers = [
            self._start(name, "call", row.peers_of(name), {**plan, "instances": len(row.servers)})
            for name in row.callers
        ]
        for process in (*self._servers.values(), *self.callers):
            read(process)

    def _start(
        self, host: str, role: str, peers: tuple[str, ...], plan: Mapping[str, object]
    ) -> Popen[str]:
        addresses = [f"{self._hosts[peer].address}:{HTTP_PORT}" for peer in peers]
        command = sys.executable, "-P", fault_programs.__file__, role
        program = self._hosts[host].start(*command, json.dumps({**plan, "peers": addresses}))
        return self._stack.enter_context(program)

    def begin(self, event: Mapping[str, Any]) -> None:
        """Begin the fault of an event."""
        if "cut" in event:
            inside = [host for name, host in self._hosts.items() if name[0] == event["cut"][0]]
            self._lab.cut(inside, [host for host in self._hosts.values() if host not in inside])
        elif "disturb" in event:
            self._lab.drop(share=event["loss"])
        elif "errors" in event:
            self._servers[event["peers"]].send_signal(signal.SIGUSR1)
        elif "pause" in event:
            self._signal(event["pause"], signal.SIGSTOP)
        else:
            self._lab.drop(None, self._hosts[event["crash"]])
            self._lab.drop(self._hosts[event["crash"]], None)
            self._signal(event["crash"], signal.SIGKILL)

    def end(self, event: Mapping[str, Any]) -> None:
        """End the fault; a dead host stays dead."""
        if "errors" in event:
            self.begin(event)
        elif "pause" in event:
            self._signal(event["pause"], signal.SIGCONT)
        elif "crash" not in event:
            self._lab.heal()

    def _signal(self, host: str, number: signal.Signals) -> None:
        self.peers[host].signal(number)
        if host in self._servers:
            self._servers[host].send_signal(number)


def measure(row: Row, seconds: float) -> tuple[list[bool], str]:
    """Return whether each real call succeeded, and the output of `from-mesh`."""
    # The lab prints the peers' logs when it closes.
    with redirect_stdout(StringIO()), TemporaryDirectory() as directory, ExitStack() as stack:
        mesh = Deployment(stack.enter_context(open_network_lab(Path(directory))), stack, row)
        scenario = mesh.peers["b1"].gossamer("simulate", "from-mesh").out
        begin = time.monotonic()
        for caller in mesh.callers:
            assert caller.stdin is not None
            caller.stdin.write(f"{begin + seconds + 2 * CALM}\n")
            caller.stdin.flush()
        sleep_until(begin + CALM)
        mesh.begin(row.event)
        sleep_until(begin + CALM + seconds)
        mesh.end(row.event)
        return [result for caller in mesh.callers for result in read(caller)], scenario


def predict(row: Row, seconds: float, from_mesh: str) -> float:
    """Return the simulated share of failed calls, over several seeds."""
    document = tomllib.loads(from_mesh)
    lasts = {} if "crash" in row.event else {"for": seconds}
    document |= {"duration": seconds + 2 * CALM, "event": [{"at": CALM, **lasts, **row.event}]}
    client = {"lookups": CALLS_PER_SECOND, "timeout": TIMEOUT, "retries": row.retries}
    document["caller"] = []
    for host in row.callers:
        first, *others = row.peers_of(host)
        place = {"zone": host[0], "fallback": others} if others else {}
        document["caller"].append({"service": SERVICE, "peers": first, **client, **place})
    if len(row.known or row.peers_of(row.servers[0])) > 1:
        for service in document["service"]:
            service["fallback"] = "all"
    scenario = replace(from_document(document, "reality"), costs=Costs.builtin())
    rows = [r for seed in range(SEEDS) for r in simulate(replace(scenario, seed=seed)).reach]
    return failed_calls(rows) / sum(reach.calls for reach in rows)


def agrees(failed: int, calls: int, simulated: float) -> bool:
    """Return whether a prediction meets the aim."""
    low, high = sorted((failed / calls, simulated))
    return (high - low <= POINTS or high <= FACTOR * low) and not (failed > 1 and not simulated)


def compare(names: tuple[str, ...] = tuple(ROWS), seconds: float = FAULT) -> str:
    """Measure, simulate, and return a table."""
    lines = ["| failed calls if | real | simulated | agrees |", "|---|---|---|---|"]
    for row in (ROWS[name] for name in names):
        log(f"calls while {row.label}")
        results, scenario = measure(row, seconds)
        failed, calls = results.count(False), len(results)
        simulated = predict(row, seconds, scenario)
        real = f"{100 * failed / calls:.1f} % ({failed} of {calls:,})"
        verdict = "yes" if agrees(failed, calls, simulated) else "**no**"
        lines.append(f"| {row.label} | {real} | {100 * simulated:.1f} % | {verdict} |")
    return "\n".join([*lines, ""])


def main() -> None:
    """Print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--only", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument("--seconds", type=float, default=FAULT, help="of each fault")
    given = parser.parse_args()
    if why := unavailable():
        sys.exit(f"nothing was measured: {why}")
    clean_up_at_sigterm()
    sys.stdout.write(compare(tuple(given.only), given.seconds))


if __name__ == "__main__":
    main()
