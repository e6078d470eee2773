"""Failed calls behind Traefik after five faults, with Gossamer and with real Consul.

It needs root, nftables, and the Consul and Traefik of `make interop`. It takes about 11 minutes.

Each column of each run has five hosts of its own in network namespaces: Consul's one server or our
one seed, three hosts with an application, and the caller's. Every host runs an agent or a peer with
default settings. Traefik has the files of deploy/traefik and a default certificate, but no retries;
where it polls, it does so every 15 s, its default. The column `httpx` calls by name instead, also
without retries.

The application loads for 5 s, and serves for 3 s after it has deregistered at SIGTERM. With
Gossamer, it attaches with the ASGI helper, and has no health check. With Consul, it registers an
HTTP check of /health. The caller makes 20 calls a second, with a timeout of 2 s.

- killed: SIGKILL ends an application, which starts again after 30 s.
- errors: an application responds with 500 for a minute, while /health passes.
- release: each application restarts in turn, 5 s after the one before serves.
- silent: all packets of an application's host are dropped for 30 s.
- server: the server or seed is killed, and then comes a release. A Consul with three servers would
  have to lose two.

A cell has the median of the runs, and then each run. It counts the failed calls from a fault until
all three applications get calls again. A fault begins at a random time in Traefik's interval.
"""

import json
import os
import random
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

import yaml
from real.lab import Host, NetworkLab, open_network_lab
from real.namespaces import unavailable
from real.processes import GOSSAMER, eventually
from vendors.consul_programs import PROGRAMS
from vendors.eureka_programs import START_LIMIT, Program, ends
from vendors.gateway_programs import DEPLOY, write_default_certificate

from benchmarks.fronts import _failed_calls_programs as programs
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log, say

# In seconds. An outage outlasts the interval of Consul's check and that of Traefik together.
_POLL_INTERVAL, _OUTAGE, _ERRORS, _RELEASE_PAUSE = 15.0, 30.0, 60.0, 5.0
_NO_FAULT = "no fault"
# A start needs the CPU, while a running site is nearly idle.
_STARTING = threading.Lock()
_ENDED = threading.Event()


class Column(NamedTuple):
    """A registry, and how the caller uses it."""

    registry: str
    way: str


COLUMNS = {
    f"{registry}-{way}": Column(registry, way)
    for way in ("watch", "poll", "httpx")
    for registry in ("consul", "gossamer")
    if (registry, way) != ("consul", "httpx")
}


class Site:
    """The hosts and programs of one column, and the faults."""

    def __init__(self, lab: NetworkLab, column: Column, check_interval: str) -> None:
        self._lab, self._column, self._check_interval = lab, column, check_interval
        self._server, self._caller = lab.host("server"), lab.host("caller")
        self._web_hosts = [lab.host(f"web-{number}") for number in range(3)]
        self._hosts = [self._server, self._caller, *self._web_hosts]
        self._programs: dict[tuple[Host, str], Program] = {}

    def start(self) -> None:
        """Start all programs, and wait until the applications serve."""
        for host in self._hosts:
            self._start_registry(host)
        for host in self._web_hosts:
            _await_port(host, programs.CONSUL_API)
            self._start_application(host)
        for host in self._web_hosts:
            _await_port(host, f"127.0.0.1:{programs.PORT}")
        _await_port(self._caller, programs.CONSUL_API)
        if self._column.way != "httpx":
            self._start_traefik()
        self._run(self._caller, "calls", *_program("call", self._column.way))

    def play(self, faults: list[str]) -> dict[str, int]:
        """Return the failed calls of each fault, and those between the faults."""
        self._await_recovery()
        first, periods = time.monotonic(), {}
        for fault in faults:
            _wait(random.uniform(0, _POLL_INTERVAL))
            began = time.monotonic()
            FAULTS[fault](self)
            self._await_recovery()
            periods[fault] = began, time.monotonic()
        last = time.monotonic()
        _wait(programs.TIMEOUT + 1)
        calls = [(start, host) for start, host in self._calls() if first <= start < last]
        if len(calls) < 0.99 * (last - first) * programs.CALLS_PER_SECOND:
            sys.exit("The caller fell behind its rate. Use an idle machine, or fewer --jobs.")
        failures = [start for start, host in calls if host is None]
        counts = {
            fault: sum(began <= start < ended for start in failures)
            for fault, (began, ended) in periods.items()
        }
        return counts | {_NO_FAULT: len(failures) - sum(counts.values())}

    def kill_application(self) -> None:
        """Kill one application; its agent or peer keeps running."""
        host = self._web_hosts[0]
        self._programs[host, "application"].kill()
        _wait(_OUTAGE)
        self._start_application(host)

    def respond_with_errors(self) -> None:
        """Let one application respond with 500."""
        process = self._programs[self._web_hosts[1], "application"].process
        process.send_signal(signal.SIGUSR1)
        _wait(_ERRORS)
        process.send_signal(signal.SIGUSR1)

    def release(self) -> None:
        """Restart the applications in turn."""
        for host in self._web_hosts:
            self._programs[host, "application"].stop()
            self._start_application(host)
            _await_port(host, f"127.0.0.1:{programs.PORT}")
            _wait(_RELEASE_PAUSE)

    def silence_host(self) -> None:
        """Drop all packets from and to the host of one application."""
        host = self._web_hosts[2]
        self._lab.cut([host], [other for other in self._hosts if other is not host])
        _wait(_OUTAGE)
        self._lab.heal()

    def lose_server(self) -> None:
        """Kill Consul's server or our seed for good, and then release."""
        self._programs[self._server, "registry"].kill()
        _wait(_RELEASE_PAUSE)
        self.release()

    def _calls(self) -> list[tuple[float, str | None]]:
        caller = self._programs[self._caller, "calls"]
        assert caller.process.poll() is None, caller.log.read_text()
        return [json.loads(line) for line in caller.output.read_text().split("\n")[:-1]]

    def _await_recovery(self) -> None:
        """Wait until the last 2 s of calls have reached all applications, and none has failed."""
        since, count = time.monotonic(), 2 * programs.CALLS_PER_SECOND

        def has_recovered() -> bool:
            hosts = [host for start, host in self._calls() if start > since][-count:]
            return len(hosts) == count and {*hosts} == {host.name for host in self._web_hosts}

        eventually(has_recovered, START_LIMIT, pause=1, what=f"recovery in {self._lab.directory}")

    def _start_registry(self, host: Host) -> None:
        if self._column.registry == "consul":
            command = [str(PROGRAMS / "consul"), "agent", "-hcl=disable_update_check=true"]
            command += [f"-bind={host.address}", "-retry-interval=1s"]
            is_server = host is self._server
            command += ["-server", "-bootstrap"] if is_server else []
            command += [] if is_server else [f"-retry-join={self._server.address}"]
        else:
            command = [*GOSSAMER, "run", "--consul", programs.CONSUL_API]
            command += ["--join", self._server.seed]
        self._run(host, "registry", *command, f"--data-dir={host.directory / 'data'}")

    def _start_application(self, host: Host) -> None:
        command = _program("serve", self._column.registry, self._check_interval)
        self._run(host, "application", *command)

    def _start_traefik(self) -> None:
        settings = yaml.safe_load((DEPLOY / "traefik/traefik.yml").read_text())
        del settings["entryPoints"]["web"]["http"]
        dynamic = self._caller.directory / "dynamic"
        dynamic.mkdir()
        write_default_certificate(dynamic)
        settings["providers"]["file"] = {"directory": str(dynamic)}
        settings["providers"]["consulCatalog"]["watch"] = self._column.way == "watch"
        file = self._caller.directory / "traefik.yml"
        file.write_text(yaml.safe_dump(settings))
        self._run(self._caller, "traefik", str(PROGRAMS / "traefik"), f"--configFile={file}")

    def _run(self, host: Host, role: str, *command: str) -> None:
        program = Program(host.directory, role, [*host.prefix, *command])
        self._programs[host, role] = ends(self._lab.stack, program)


FAULTS: dict[str, Callable[[Site], None]] = {
    "killed": Site.kill_application,
    "errors": Site.respond_with_errors,
    "release": Site.release,
    "silent": Site.silence_host,
    "server": Site.lose_server,
}


def _wait(seconds: float) -> None:
    """Sleep, unless the benchmark is interrupted."""
    if _ENDED.wait(seconds):
        raise CancelledError


def _program(*arguments: str) -> list[str]:
    return [sys.executable, "-P", programs.__file__, *arguments]


def _await_port(host: Host, netloc: str) -> None:
    def is_open() -> bool:
        with suppress(ConnectionError), socket.create_connection(tuple(netloc.split(":"))):
            return True
        return False

    host.call(lambda: eventually(is_open, START_LIMIT, pause=0.1, what=f"{netloc} at {host.name}"))


def measure(column: str, faults: list[str], check_interval: str, directory: Path) -> dict[str, int]:
    """Play the faults on new hosts."""
    directory.mkdir(parents=True)
    with open_network_lab(directory, trusted=False) as lab:
        with _STARTING:
            _wait(0)
            site = Site(lab, COLUMNS[column], check_interval)
            site.start()
        counts = site.play(faults)
    log(f"{directory.name}: {counts}")
    return counts


def report(runs: dict[str, list[dict[str, int]]], faults: list[str]) -> None:
    """Print the table; `runs` has the counts of each column."""
    say(f"| fault | {' | '.join(runs)} |\n|{'---|' * (len(runs) + 1)}")
    rows = {fault: [fault] for fault in faults} | {"all faults": faults, _NO_FAULT: [_NO_FAULT]}
    for label, summed in rows.items():
        cells = [
            [sum(run[fault] for fault in summed) for run in column] for column in runs.values()
        ]
        texts = [f"{median(counts):g} ({', '.join(map(str, counts))})" for counts in cells]
        say(f"| {label} | {' | '.join(texts)} |")


def main() -> None:
    """Measure the columns side by side, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--columns", nargs="+", choices=COLUMNS, default=[*COLUMNS])
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=[*FAULTS])
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=8, help="how many sites run at once")
    parser.add_argument("--check-interval", default="10s", help="of Consul's check; default: 10s")
    parser.add_argument("--logs", type=Path, help="keep the logs in this new directory")
    options = parser.parse_args()
    if reason := unavailable():
        sys.exit(reason)
    if not (PROGRAMS / "consul").exists():
        sys.exit("This needs Consul and Traefik; `make interop` installs them with micromamba.")
    clean_up_at_sigterm()
    # For all threads: a laboratory that closes would take it from the others.
    os.environ["GOSSAMER_TRUST_NETWORK"] = "gossip"
    # The server does not return, so its loss comes last.
    faults = [fault for fault in FAULTS if fault in options.faults]
    with TemporaryDirectory() as temporary, ThreadPoolExecutor(options.jobs) as pool:
        futures = {column: [] for column in options.columns}
        for run in range(options.runs):
            for column, runs in futures.items():
                directory = (options.logs or Path(temporary)) / f"{column}-{run + 1}"
                runs.append(pool.submit(measure, column, faults, options.check_interval, directory))
        try:
            report({name: [run.result() for run in runs] for name, runs in futures.items()}, faults)
        finally:
            _ENDED.set()


if __name__ == "__main__":
    main()
