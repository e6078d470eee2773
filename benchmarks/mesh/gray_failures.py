"""How long calls fail after each kind of fault, for each kind of caller, beside Consul.

It needs root, nftables, nginx, and the Envoy and Consul of `make interop`.

Each row has eight new hosts in network namespaces, with default settings; `gray_matrix.py` in
tests/support/campaigns has the layouts and faults. Each caller makes five calls a second, with a
timeout of one second and no retries. Envoy keeps its outlier detection. Consul's API is asked with
`?passing`, or for a prepared query where the service must fail over.
Real Consul has three servers; neither system has health checks.

A cell has the seconds from the fault to the start of the last failed call.
"failing" means that calls still failed in the last five seconds of the run.

A second table is for broken applications: one of three servers behind the web helpers has the
fault, and its peer is healthy. A cell has the percentage of calls that failed during the fault.
"""

import argparse
import json
import os
import random
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from http.server import BaseHTTPRequestHandler
from math import inf
from pathlib import Path
from socketserver import ThreadingTCPServer
from tempfile import TemporaryDirectory
from typing import NamedTuple

from campaigns.gray_matrix import (
    CALLER,
    LARGE_METADATA,
    PORT,
    RULES,
    SCENARIOS,
    SERVICE,
    VICTIM,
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
from vendors.gateway_programs import DEPLOY, find_program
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
        self.servers: dict[str, Server] = {}

    def start_servers(self) -> None:
        """Start the instances of the service, and register them."""
        for name in self.scenario.servers:
            self.servers[name] = server = self.hosts[name].call(partial(Server, name))
            self.lab.stack.callback(server.stop)
            self.register(name)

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
        self.start_envoy()

    def start_envoy(self) -> None:
        """Write the traffic rules, and start Envoy beside the callers."""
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


class ApplicationFault(NamedTuple):
    """One row of the second table."""

    server: str
    behaviour: str
    """For `breakable_app`; `{seconds}` is the length of the fault."""
    signals: str = ""
    """`kill` the workers, or `reload` the server."""
    is_monitored: bool = False
    """Whether another host gets `/status` from the broken server every five seconds."""


_MONITOR_INTERVAL = 5.0
_GUNICORN = f"gunicorn --workers 2 --threads 8 --timeout 600 --bind :{PORT} {{app}}:wsgi()"
_UVICORN = f"uvicorn --workers 2 --host 0.0.0.0 --port {PORT} --factory {{app}}:asgi"
APPLICATION_FAULTS = {
    "status-500": ApplicationFault(_UVICORN, "500"),
    "status-503": ApplicationFault(_GUNICORN, "503"),
    "hung-handler": ApplicationFault(_GUNICORN, "hang"),
    "no-workers": ApplicationFault(_UVICORN, "failing-import 3", "kill"),
    "slow-reload": ApplicationFault(_GUNICORN, "slow-import {seconds}", "reload"),
    "a-tenth-works": ApplicationFault(_UVICORN, "mostly-500"),
    "monitor-succeeds": ApplicationFault(_GUNICORN, "500", is_monitored=True),
    "streams-break": ApplicationFault(_UVICORN, "broken-stream"),
}


def _nginx() -> str | None:
    return find_program("nginx-file") or find_program("nginx-resolve")


class ApplicationSite(GossamerSite):
    """Three web servers with embedded peers, a seed, and the callers."""

    CALLERS = ("httpx", "requests", "aiohttp", "choose", "DNS", "nginx", "Consul API", "Envoy")

    def __init__(self, lab: NetworkLab, fault: ApplicationFault) -> None:
        servers = "eu-3", VICTIM, "eu-5"
        super().__init__(lab, Scenario(lambda _: None, ["eu-1", CALLER, *servers], servers))
        self._fault = fault

    def start(self) -> None:
        """Start all programs."""
        seed = self.hosts["eu-1"].seed
        self.run("eu-1", *GOSSAMER, "run", "--name", "eu-1")
        self.run_callers({"name": CALLER, "join": [seed]})
        self.start_envoy()
        server = self._fault.server.format(app="benchmarks.support.breakable_app").split()
        for name in self.scenario.servers:
            home = str(self.hosts[name].directory)  # Gunicorn has a socket there
            variables = f"HOME={home}", f"BREAKABLE={json.dumps([name, home, seed])}"
            self._run_group(name, "env", *variables, sys.executable, "-m", *server)
        self._start_nginx()

    def break_application(self, seconds: float) -> None:
        """Inject the fault."""
        directory = self.hosts[VICTIM].directory
        (directory / "fault").write_text(self._fault.behaviour.format(seconds=seconds))
        if self._fault.signals == "reload":
            self.programs[VICTIM].process.send_signal(signal.SIGHUP)
        elif self._fault.signals == "kill":
            for worker in directory.glob("*.worker"):
                os.kill(int(worker.stem), signal.SIGKILL)

    def wait(self, seconds: float) -> None:
        """Let the fault last, and play its monitor."""
        ends_at = time.monotonic() + seconds
        ask_status = partial(callers.get, f"{self.hosts[VICTIM].address}:{PORT}", "/status")
        while (left := ends_at - time.monotonic()) > 0:
            if self._fault.is_monitored:
                with suppress(TimeoutError):
                    self.hosts["eu-1"].call(ask_status)
            time.sleep(min(left, _MONITOR_INTERVAL))

    def _run_group(self, host: str, *command: str, name: str = "") -> None:
        """Start a program whose children end with it."""
        self.run(host, "setsid", *command, name=name)
        self.lab.stack.callback(os.killpg, self.programs[name or host].process.pid, signal.SIGKILL)

    def _start_nginx(self) -> None:
        """Start nginx with the template of `deploy/`, which `gossamer render` keeps current."""
        host = self.hosts[CALLER]
        template, main = host.directory / "upstream.j2", host.directory / "nginx.conf"
        template.write_text(
            (DEPLOY / "nginx/orders.conf.j2").read_text().replace("orders", SERVICE)
        )
        rendered = host.directory / "upstream.conf"
        main.write_text(
            f"daemon off; user root; pid {host.directory}/nginx.pid; events {{}}"
            f" http {{ access_log off; include {rendered}; }}"
        )
        nginx = [str(_nginx()), "-p", str(host.directory), "-e", "stderr", "-c", str(main)]
        render = *GOSSAMER, "render", str(template), str(rendered)
        renders = partial(host.run, *render, "--once")
        eventually(lambda: not renders().returncode, START_LIMIT, pause=2, what="first render")
        self._run_group(CALLER, *nginx, name="nginx")
        check, reload = shlex.join([*nginx, "-t"]), shlex.join([*nginx, "-s", "reload"])
        self._run_group(CALLER, *render, "--check", check, "--reload", reload, name="render")


def measure_application(fault: str, options: argparse.Namespace) -> dict[str, float]:
    """Break an application on new hosts; return the percentage of failed calls by column."""
    directory = options.logs / fault
    directory.mkdir(parents=True)
    with open_network_lab(directory) as lab:
        site = ApplicationSite(lab, APPLICATION_FAULTS[fault])
        site.start()
        eventually(site.is_steady, 3 * START_LIMIT, pause=0.5, what=f"steady before {fault}")
        time.sleep(options.settle + random.random())
        fault_at = time.monotonic()
        site.break_application(options.seconds)
        log(f"{fault} injected")
        site.wait(options.seconds + 2 * callers.TIMEOUT)
        calls = [call for call in site.calls() if 0 <= call.started_at - fault_at < options.seconds]
    made = Counter(call.caller for call in calls)
    failed = Counter(call.caller for call in calls if not call.server)
    return {caller: 100 * failed[caller] / made[caller] for caller in site.CALLERS}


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
            site.start_servers()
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
    faults = [*SCENARIOS, *APPLICATION_FAULTS]
    parser.add_argument("--faults", nargs="+", choices=faults, default=faults)
    parser.add_argument("--settle", type=float, default=5, help="seconds before each fault")
    parser.add_argument("--seconds", type=float, default=30, help="of calls after each fault")
    parser.add_argument("--jobs", type=int, default=4, help="rows that run at the same time")
    parser.add_argument("--without-consul", action="store_true")
    parser.add_argument("--logs", type=Path, help="keep the logs in this new directory")
    options = parser.parse_args()
    if reason := unavailable():
        sys.exit(reason)
    of_networks = [fault for fault in options.faults if fault in SCENARIOS]
    of_applications = [fault for fault in options.faults if fault in APPLICATION_FAULTS]
    cases = [(GossamerSite, fault) for fault in of_networks]
    if with_consul := of_networks and not options.without_consul:
        cases += [(ConsulSite, fault) for fault in of_networks if not SCENARIOS[fault].bridges]
    if not ENVOY.exists() or (with_consul and not (PROGRAMS / "consul").exists()):
        sys.exit("This needs Envoy and Consul; `make interop` installs them.")
    if of_applications and _nginx() is None:
        sys.exit("This needs nginx; `make test-all` installs it.")
    clean_up_at_sigterm()
    rows: dict[str, dict[str, float]] = {fault: {} for fault in of_networks}
    with TemporaryDirectory() as directory, ThreadPoolExecutor(options.jobs) as pool:
        options.logs = options.logs or Path(directory)
        results = pool.map(lambda case: measure(*case, options), cases)
        for (_, fault), cells in zip(cases, results, strict=True):
            rows[fault] |= cells
        # One at a time: a server that starts takes the CPU time that the others need.
        shares = {fault: measure_application(fault, options) for fault in of_applications}
    for title, table in ("Seconds of failed calls", rows), ("Failed calls, in %", shares):
        if table:
            say(f"\n{title}\n")
            print_table(table)


if __name__ == "__main__":
    main()
