"""Failed calls in a working fleet: by name, by DNS, and with a fixed list of addresses.

    python -m benchmarks fleet [--against DIR] [--phases NAME ...]

It needs root and nftables, and takes about three minutes for each checkout.

Three hosts run Gunicorn with two workers, Flask, the web helper and an HTTP check. Two more run the
seeds, which serve DNS. A call takes 0.1 s, so the servers complete 60 a second. Other services
change 20 times a second throughout.

One program calls in all three ways at once, at fixed times, with httpx and a timeout of 10 s.
Each way retries a failed connection at its other addresses, and no read timeout. The calls need
40 % of the capacity, except in the peak.

A cell has the failed calls among those that began in a phase. The next phase begins at least 10 s
after its fault, when both seeds list all servers.
The exit code is 1 if a way fails over three calls more than the fixed list in a phase.
"""

import json
import os
import signal
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from socket import create_connection
from tempfile import TemporaryDirectory

from real.lab import Host, NetworkLab, open_network_lab
from real.namespaces import unavailable
from real.processes import START_LIMIT, eventually
from vendors.eureka_programs import Program, ends

from benchmarks.mesh._fleet_programs import DNS_PORT, PORT, SERVICE, TIMEOUT, WAYS, WORK
from benchmarks.support.checkouts import Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM, clean_up_at_sigterm
from benchmarks.support.report import log, say

_PROGRAMS = "benchmarks.mesh._fleet_programs"
_SERVERS, _WORKERS = 3, 2
_CAPACITY = _SERVERS * _WORKERS / WORK
_USUAL_LOAD, _PEAK_LOAD = 0.4, 1.2
# In seconds.
_PEAK, _OUTAGE, _CUT, _RECOVERY = 30.0, 20.0, 5.0, 10.0
# A fault hits a few calls more or less by chance.
_TOLERANCE = 3

Outcomes = dict[tuple[str, str], Counter[str]]
"""By phase and way: the number of calls with each error; a success has none."""


class Fleet:
    """The hosts and programs of one checkout, and the faults."""

    def __init__(self, lab: NetworkLab, side: Side) -> None:
        self._lab, self._side = lab, side
        self._seeds = [lab.host(f"seed-{number}") for number in range(2)]
        self._servers = [lab.host(f"web-{number}") for number in range(_SERVERS)]
        self._caller, self._other = lab.host("caller"), lab.host("other")
        self._programs: dict[Host, Program] = {}
        self._phase = ""

    def start(self) -> None:
        """Start all programs, and wait until every way works."""
        for host in self._seeds:
            self._start_seed(host)
        for host in self._servers:
            self._start_server(host)
        self._run(self._other, "-m", _PROGRAMS, "changes")
        self._run(self._caller, "-m", _PROGRAMS, "calls")
        eventually(
            lambda: all(self.outcomes()["", way][""] > 5 for way in WAYS),
            START_LIMIT,
            pause=1,
            what="calls in each way",
        )

    def play(self, phase: str) -> None:
        """Run one phase, and the recovery from it."""
        # A server that the last fault has left unlisted would count as a second fault.
        for seed in self._seeds:
            self._await_servers(seed)
        self._phase = phase
        self._set_load(_USUAL_LOAD)
        time.sleep(1)
        PHASES[phase](self)
        time.sleep(_RECOVERY)

    def finish(self) -> Outcomes:
        """Wait for the calls of the last phase, and return all outcomes."""
        self._phase = ""
        self._set_load(_USUAL_LOAD)
        time.sleep(TIMEOUT + 1)
        return self.outcomes()

    def outcomes(self) -> Outcomes:
        """Count the calls; one that has not ended is a failure."""
        caller = self._programs[self._caller]
        for program in (caller, self._programs[self._other]):
            assert program.process.poll() is None, program.log.read_text()
        lines = caller.output.read_text().split("\n")[:-1]
        latest = {number: outcome for number, *outcome in map(json.loads, lines)}
        found: Outcomes = defaultdict(Counter)
        for phase, way, error in latest.values():
            found[phase, way][error] += 1
        return found

    def peak(self) -> None:
        """Send more calls than the servers complete, so that their queues grow to 6 s."""
        self._set_load(_PEAK_LOAD)
        time.sleep(_PEAK)
        self._set_load(_USUAL_LOAD)

    def freeze(self) -> None:
        """Stop all processes of one server for a while; its host still accepts connections."""
        self._signal(self._servers[0], signal.SIGSTOP)
        time.sleep(_OUTAGE)
        self._signal(self._servers[0], signal.SIGCONT)

    def crash(self) -> None:
        """Kill all processes of one server, and start it again later."""
        self._signal(self._servers[1], signal.SIGKILL)
        time.sleep(_OUTAGE)
        self._start_server(self._servers[1])

    def restart_servers(self) -> None:
        """Stop and start each server, and go on as soon as it responds."""
        for host in self._servers:
            self._programs[host].stop()
            self._start_server(host)

    def restart_peers(self) -> None:
        """Stop and start each seed, and go on as soon as it lists the servers."""
        for host in self._seeds:
            self._programs[host].stop()
            self._start_seed(host)
            self._await_servers(host)

    def cut(self) -> None:
        """Cut the first DNS server and one web server off from the caller and all others."""
        side = [self._seeds[0], self._servers[2]]
        self._lab.cut(side, [host for host in self._programs if host not in side])
        time.sleep(_CUT)
        self._lab.heal()

    def _set_load(self, load: float) -> None:
        orders = self._programs[self._caller].process.stdin
        assert orders is not None
        orders.write(json.dumps([self._phase, load * _CAPACITY / len(WAYS)]).encode() + b"\n")
        orders.flush()

    def _start_seed(self, host: Host) -> None:
        flags = ["--name", host.name, "--dns", f"0.0.0.0:{DNS_PORT}"]
        flags += [word for seed in self._seeds for word in ("--join", seed.address)]
        self._run(host, "-c", PROGRAM, "run", *flags)

    def _await_servers(self, seed: Host) -> None:
        def lists_all() -> bool:
            found = seed.run(*self._python(seed), "-c", PROGRAM, "lookup", SERVICE, "--json")
            return all(server.address in found.stdout for server in self._servers)

        eventually(lists_all, START_LIMIT, pause=0.5, what=f"the servers at {seed.name}")

    def _start_server(self, host: Host) -> None:
        def responds() -> bool:
            with suppress(OSError), create_connection((host.address, PORT), START_LIMIT) as client:
                client.sendall(b"GET /health HTTP/1.0\r\n\r\n")
                return b" 200 " in client.recv(64)
            return False

        flags = "--workers", str(_WORKERS), "--bind", f"0.0.0.0:{PORT}"
        self._run(host, "-m", "gunicorn", *flags, f"{_PROGRAMS}:wsgi()")
        host.call(lambda: eventually(responds, START_LIMIT, pause=0.2, what=host.name))

    def _python(self, host: Host) -> list[str]:
        roles = {"seeds": self._seeds, "servers": self._servers}
        fleet = {role: [member.address for member in hosts] for role, hosts in roles.items()}
        variables = {
            "PYTHONPATH": self._side.environment["PYTHONPATH"],
            "HOME": host.directory,  # Gunicorn has a socket there
            "FLEET": json.dumps(fleet),
        }
        # This environment has the extras, and the path selects the checkout.
        return ["env", *(f"{name}={value}" for name, value in variables.items()), sys.executable]

    def _run(self, host: Host, *arguments: str) -> None:
        command = [*host.prefix, *self._python(host), "-P", *arguments]
        program = Program(self._lab.directory, host.name, command)
        self._programs[host] = ends(self._lab.stack, program)
        self._lab.stack.callback(self._signal, host, signal.SIGKILL)

    def _signal(self, host: Host, number: signal.Signals) -> None:
        """Signal all processes of a host; a keeper is in a session of its own."""
        for pid in host.pids():
            with suppress(ProcessLookupError):
                os.kill(pid, number)


PHASES: dict[str, Callable[[Fleet], None]] = {
    "peak": Fleet.peak,
    "frozen-server": Fleet.freeze,
    "crash": Fleet.crash,
    "servers-restart": Fleet.restart_servers,
    "peers-restart": Fleet.restart_peers,
    "cut": Fleet.cut,
}


def measure(side: Side, phases: list[str], directory: Path) -> Outcomes:
    """Run the phases with one checkout, on new hosts."""
    directory.mkdir(parents=True)
    with open_network_lab(directory) as lab:
        fleet = Fleet(lab, side)
        fleet.start()
        for phase in phases:
            log(f"{side.label}: {phase}")
            fleet.play(phase)
        return fleet.finish()


def report(outcomes: Outcomes, phases: list[str]) -> bool:
    """Print the table; return whether no way is clearly worse than the fixed list."""
    say(f"| phase | calls of each way | {' | '.join(WAYS)} |\n|{'---|' * (len(WAYS) + 2)}")
    remarks = []
    for phase in phases:
        counts = [outcomes[phase, way] for way in WAYS]
        failed = [errors.total() - errors[""] for errors in counts]
        calls = counts[0].total()
        say(f"| {phase} | {calls} | {' | '.join(map(str, failed))} |")
        for way, errors, count in zip(WAYS, counts, failed, strict=True):
            if count > failed[0] + _TOLERANCE:
                causes = ", ".join(f"{n} {error}" for error, n in errors.items() if error)
                remarks.append(f"Worse than the fixed list: {phase}, {way} ({causes})")
    say("\n".join(["", *remarks]))
    return not remarks


def main() -> None:
    """Measure each checkout; the last one decides the exit code."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--phases", nargs="+", choices=PHASES, default=[*PHASES])
    parser.add_argument("--logs", type=Path, help="keep the logs in this new directory")
    options = parser.parse_args()
    if reason := unavailable():
        sys.exit(reason)
    clean_up_at_sigterm()
    with TemporaryDirectory() as directory:
        for side in compared(options.against):
            outcomes = measure(side, options.phases, (options.logs or Path(directory)) / side.label)
            say(f"{side.label}\n")
            is_no_worse = report(outcomes, options.phases)
    sys.exit(0 if is_no_worse else 1)


if __name__ == "__main__":
    main()
