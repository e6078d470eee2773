"""How long calls fail after each kind of fault, for each kind of caller, beside Consul.

It needs root, nftables, and the Envoy and Consul of `make interop`.

Each row has eight new hosts in network namespaces, with default settings; `gray_matrix.py` in
tests/support/campaigns has the layouts and faults. Each caller makes five calls a second, with a
timeout of one second and no retries. Envoy keeps its outlier detection. Consul's API is asked with
`?passing`, or for a prepared query where the service must fail over.
Real Consul has three servers; neither system has health checks.

A cell has the seconds from the fault to the start of the last failed call.
"failing" means that calls still failed in the last five seconds of the run.
"""

import argparse
import json
import random
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from http.server import BaseHTTPRequestHandler
from math import inf
from pathlib import Path
from socketserver import ThreadingTCPServer
from tempfile import TemporaryDirectory

from campaigns.gray_matrix import (
    CALLER,
    LARGE_METADATA,
    PORT,
    RULES,
    SCENARIOS,
    SERVICE,
    Call,
    Scenario,
    outages,
    region_of,
)
from real.lab import NetworkLab, open_network_lab
from real.namespaces import unavailable
from real.processes import GOSSAMER, START_LIMIT, eventually
from vendors.consul_programs import PROGRAMS, ask
from vendors.eureka_programs import Program, ends
from vendors.xds_programs import ENVOY, bootstrap

from benchmarks.support import callers
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log, say

_BRIDGE_PORT = 7950
_PASSING, _QUERY = f"/v1/health/service/{SERVICE}?passing", f"/v1/query/{SERVICE}/execute"
# A start needs the CPU, while a running row is nearly idle.
_STARTING = threading.Lock()


class Server(ThreadingTCPServer):
    """An instance of the service; it responds with the name of its host."""

    daemon_threads = True

    def __init__(self, name: str) -> None:
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.wfile.write(f"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{name}".encode())

        super().__init__(("", PORT), Handler)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """Ignore broken connections, which the callers report."""

    def stop(self) -> None:
        """Close the port."""
        self.shutdown()
        self.server_close()


class LabSite:
    """A `Site` in network namespaces; a subclass starts the registry and the callers."""

    LABEL: str
    CALLERS: tuple[str, ...]

    def __init__(self, lab: NetworkLab, scenario: Scenario) -> None:
        self.lab, self.scenario = lab, scenario
        self.hosts = {name: lab.host(name) for name in scenario.hosts}
        self.programs: dict[str, Program] = {}
        self.servers = {
            name: self.hosts[name].call(partial(Server, name)) for name in scenario.servers
        }
        for server in self.servers.values():
            lab.stack.callback(server.stop)

    def run(self, host: str, *command: str, name: str = "") -> None:
        """Start a program on a host."""
        program = Program(self.lab.directory, name or host, [*self.hosts[host].prefix, *command])
        self.programs[program.name] = ends(self.lab.stack, program)

    def run_callers(self, settings: object) -> None:
        """Start the callers, with the settings of their embedded peer."""
        path = _QUERY if self.scenario.bridges else _PASSING
        command = sys.executable, "-P", callers.__file__, json.dumps(settings), path
        self.run(CALLER, *command, *self.CALLERS, name="callers")

    def put(self, host: str, path: str, body: str = "") -> None:
        """Send a request to Consul's API at a host, as soon as it serves."""

        def succeeds() -> bool:
            with suppress(ConnectionError):
                return ask(callers.FRONTS["consul"], "PUT", path, body).status == 200
            return False

        self.hosts[host].call(partial(eventually, succeeds, START_LIMIT, pause=0.2, what=path))

    def register(self, host: str, **fields: object) -> None:
        """Register the server of a host."""
        service = {"Name": SERVICE, "ID": host, "Address": self.hosts[host].address, "Port": PORT}
        self.put(host, "/v1/agent/service/register", json.dumps(service | fields))

    def calls(self) -> list[Call]:
        """Return the calls that have ended."""
        program = self.programs["callers"]
        assert program.process.poll() is None, program.log.read_text()
        return [Call(*json.loads(line)) for line in program.output.read_text().split("\n")[:-1]]

    def is_steady(self) -> bool:
        """Whether each caller has lately reached exactly the preferred servers."""
        since = time.monotonic() - 3
        reached = {(call.caller, call.server) for call in self.calls() if call.started_at > since}
        return reached == {
            (name, host) for name in self.CALLERS for host in self.scenario.preferred
        }

    def kill(self, host: str) -> None:
        """See `Site`."""
        self.programs[host].kill()
        self.servers[host].stop()

    def drop(self, source: str | None, target: str | None, share: float = 1.0) -> None:
        """See `Site`."""
        self.lab.drop(self.hosts.get(source), self.hosts.get(target), share=share)

    def throttle(self, one: str, other: str, mtu: int | None) -> None:
        """See `Site`."""
        for pair in (one, other), (other, one):
            self.lab.drop(*map(self.hosts.get, pair), above=mtu, transport=None if mtu else "tcp")

    def retire(self, host: str) -> None:
        """See `Site`."""
        self.register(host, Name="large", ID="large", Meta=LARGE_METADATA)
        self.put(host, f"/v1/agent/service/deregister/{host}")
        self.servers[host].stop()


class GossamerSite(LabSite):
    """Seven peers of `gossamer run`, and one that the callers embed."""

    LABEL, CALLERS = "", ("embedded", "attached", "DNS", "Consul API", "Envoy")

    def start(self) -> None:
        """Start all programs."""
        key = self.lab.directory / "bridges.key"
        subprocess.run([*GOSSAMER, "keygen", key], check=True, capture_output=True)
        for name in self.hosts:
            seed, zone = f"{region_of(name)}-1", self.scenario.zones.get(name)
            if name == CALLER:
                self.run_callers({"name": name, "join": [self.hosts[seed].seed], "zone": zone})
                continue
            flags = ["--name", name, "--consul", callers.FRONTS["consul"]]
            flags += ["--join", self.hosts[seed].seed] if name != seed else []
            flags += ["--zone", zone] if zone else []
            if name in self.scenario.bridges:
                flags += ["--region", region_of(name), "--routed", "--bridge-key-file", str(key)]
                flags += ["--bridge", f"0.0.0.0:{_BRIDGE_PORT}"]
                flags += ["--bridge-join", f"{self.hosts['eu-1'].address}:{_BRIDGE_PORT}"]
            self.run(name, *GOSSAMER, "run", *flags)
        for name, rule in RULES.items():
            self.put(CALLER, f"/v1/kv/{name}", rule)
        addresses = "--peer", callers.FRONTS["xds"], "--listen", callers.ENVOY_LISTENER
        flags = ["--disable-hot-restart", "--concurrency", "1"]
        self.run(CALLER, str(ENVOY), *flags, "--config-yaml", bootstrap("envoy", *addresses))


class ConsulSite(LabSite):
    """Eight agents of Consul; no fault hits its servers."""

    LABEL, CALLERS = "real Consul: ", ("DNS", "Consul API")

    def start(self) -> None:
        """Start all programs."""
        servers = list(self.hosts.values())[-3:]
        for name, host in self.hosts.items():
            flags = [f"-bind={host.address}", f"-data-dir={host.directory}"]
            flags += [f"-retry-join={servers[0].address}", "-retry-interval=1s"]
            flags += ["-server", "-bootstrap-expect=3"] if host in servers else []
            self.run(
                name, str(PROGRAMS / "consul"), "agent", "-hcl=disable_update_check=true", *flags
            )
        self.run_callers(None)


def measure(
    system: type[GossamerSite | ConsulSite], fault: str, options: argparse.Namespace
) -> dict[str, float]:
    """Run one fault on new hosts; return the outage by column."""
    scenario, directory = SCENARIOS[fault], options.logs / f"{system.__name__}-{fault}"
    directory.mkdir(parents=True)
    with open_network_lab(directory) as lab:
        with _STARTING:
            site = system(lab, scenario)
            site.start()
            for host in scenario.servers:
                site.register(host)
        eventually(site.is_steady, START_LIMIT, pause=0.5, what=f"steady calls before {fault}")
        time.sleep(options.settle + random.random())
        fault_at = time.monotonic()
        scenario.inject(site)
        log(f"{system.LABEL}{fault} injected")
        time.sleep(options.seconds + 2 * callers.TIMEOUT)
        seconds = outages(site.calls(), fault_at, fault_at + options.seconds)
    if not any(seconds.values()):
        log(f"WARNING: no call failed in {system.LABEL}{fault}; the fault may have had no effect")
    return {system.LABEL + caller: seconds[caller] for caller in system.CALLERS}


def print_table(rows: dict[str, dict[str, float]]) -> None:
    """Print the matrix in Markdown."""
    columns = list(dict.fromkeys(column for row in rows.values() for column in row))
    say(f"| fault | {' | '.join(columns)} |\n|{'---|' * (len(columns) + 1)}")
    for fault, row in rows.items():
        cells = {name: "failing" if value == inf else f"{value:.1f}" for name, value in row.items()}
        say(f"| {fault} | {' | '.join(cells.get(column, '') for column in columns)} |")


def main() -> None:
    """Measure the chosen rows."""
    parser = argument_parser(__doc__)
    parser.add_argument("--faults", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    parser.add_argument("--settle", type=float, default=5, help="seconds before each fault")
    parser.add_argument("--seconds", type=float, default=30, help="of calls after each fault")
    parser.add_argument("--jobs", type=int, default=4, help="rows that run at the same time")
    parser.add_argument("--without-consul", action="store_true")
    parser.add_argument("--logs", type=Path, help="keep the logs in this new directory")
    options = parser.parse_args()
    if reason := unavailable():
        sys.exit(reason)
    if not ENVOY.exists() or not (options.without_consul or (PROGRAMS / "consul").exists()):
        sys.exit("This needs Envoy and Consul; `make interop` installs them.")
    clean_up_at_sigterm()
    cases = [(GossamerSite, fault) for fault in options.faults]
    if not options.without_consul:
        cases += [(ConsulSite, fault) for fault in options.faults if not SCENARIOS[fault].bridges]
    rows: dict[str, dict[str, float]] = {fault: {} for fault in options.faults}
    with TemporaryDirectory() as directory, ThreadPoolExecutor(options.jobs) as pool:
        options.logs = options.logs or Path(directory)
        results = pool.map(lambda case: measure(*case, options), cases)
        for (_, fault), cells in zip(cases, results, strict=True):
            rows[fault] |= cells
    print_table(rows)


if __name__ == "__main__":
    main()
