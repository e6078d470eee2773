"""Failed calls to broken and frozen programs in Go and Node, and what the witnesses cost.

It needs Linux, Go, Node, nginx, Gunicorn, and the Traefik and Envoy of `make interop`.
Each column has three instances on loopback, each with a peer of its own, behind a shipped gateway
file. The gateway's log is read, except in the columns `sidecar`; `exec` has no health check.
In the columns `nginx`, `render` has `--quiet 0.1`, as the guide advises.
Five clients make 20 calls a second in all, with a timeout of 2 s.

- errors: one instance responds with 500 for a minute.
- stopped: one instance gets SIGSTOP for 20 s. A sidecar does not see that, so it is left out there.
- bad client, shared: for 15 s, one client or all add 90 calls a second that fail at any instance.
  Only the other calls count.

The columns `gunicorn` have four sync workers in each instance, behind nginx; `gunicorn-off` has
the switch `gossamer-marks=off`. Their timeout is 15 s.

- busy: for 150 s, requests of 2 to 10 s keep the workers 80 % busy.
- reload: each server gets SIGHUP in turn.

A cell has the median of the runs, and then each run. `--costs` measures CPU time instead.
"""

import http.client
import json
import os
import random
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from real.ports import free_port
from real.processes import GOSSAMER, Peers, eventually
from vendors.eureka_programs import Program, ends
from vendors.gateway_programs import FRONTS, ROUTE_TAGS, Site
from vendors.xds_programs import ENVOY

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm, cpu
from benchmarks.support.report import log, say

SERVERS = Path(__file__).with_name("breakable")
COLUMNS = [
    *(f"{way}-{server}" for way in ("traefik", "nginx", "sidecar") for server in ("go", "node")),
    *("gunicorn", "gunicorn-off"),
]
_CLIENTS = [f"127.0.1.{number}" for number in range(1, 6)]
_LIMIT = 180.0
# A start needs the CPU, while a running site is nearly idle.
_STARTING = threading.Lock()
_ENDED = threading.Event()


class Shop:
    """The programs of one column."""

    def __init__(self, column: str, directory: Path, stack: ExitStack) -> None:
        self._way, _, self._server = column.partition("-")
        self._rng, self._timeout = random.Random(), 15 if self._way == "gunicorn" else 2
        file = directory / "access.log"
        flags = ("--gateway-log", str(file)) if self._way in {"traefik", "nginx"} else ()
        self._hub = Peers(directory, stack).start("hub", *FRONTS, *flags)
        for number in range(3):
            ends(stack, Program(directory, f"orders-{number}", self._command(directory)))
        eventually(lambda: len(self._hub.lookup("orders")) == 3, _LIMIT, pause=0.5)
        self._site = Site(directory, [self._hub, self._hub], stack)
        self._site.edits = {
            "# accessLog:": "accessLog:",
            "/var/log/traefik/gossamer.log": str(file),
            "# access_log /var/log/nginx/gossamer.log": f"access_log {file}",
        }
        self._site.render_flags = ("--quiet", "0.1") if self._way == "nginx" else ()
        self._site.open_gateway("nginx-file" if self._way in {"nginx", "gunicorn"} else "traefik")
        self._pids = sorted(self._await_all())
        stack.callback(os.kill, self._pids[1], signal.SIGCONT)

    def _command(self, directory: Path) -> list[str]:
        port = str(free_port())
        flags = ["orders", "--port", port, "--join", self._hub.gossip, "--bind", "127.0.0.1:0"]
        flags += [f"--tag={tag}" for tag in ROUTE_TAGS] + ["--grace", "0"]
        if self._way == "gunicorn":
            flags += ["--meta", "gossamer-marks=off"] if self._server else []
            server = [sys.executable, "-m", "gunicorn", "-w4", f"-b127.0.0.1:{port}"]
            server += [f"--chdir={SERVERS}", "_slow:app"]
        elif self._server == "go":
            server = [str(directory.parent / "server"), port]
        else:
            server = ["node", str(SERVERS / "server.mjs"), port]
        if self._way == "sidecar":
            flags += ["--envoy", str(ENVOY), "--outbound", f"127.0.0.1:{free_port()}"]
        return [*GOSSAMER, "sidecar" if self._way == "sidecar" else "exec", *flags, "--", *server]

    def _call(self, path: str, client: str) -> int | None:
        """Return the pid of the server; None if the call has failed."""
        port = self._site.port
        connection = http.client.HTTPConnection("127.0.0.1", port, self._timeout, (client, 0))
        with closing(connection), suppress(OSError, http.client.HTTPException):
            connection.request("GET", path)
            response = connection.getresponse()
            return int(response.read()) if response.status == 200 else None
        return None

    def _await_all(self) -> set[int]:
        """Wait until all instances serve; return their pids."""
        pids = set()

        def is_complete() -> bool:
            pids.add(self._call("/", self._rng.choice(_CLIENTS)))
            return len(pids - {None}) == 3

        eventually(is_complete, _LIMIT, pause=0.05)
        return pids - {None}

    def _count_failures(
        self,
        seconds: float,
        rate: float = 20,
        path: Callable[[], str] = lambda: "/",
        *,
        clients: list[str] = _CLIENTS,
        is_random: bool = False,
    ) -> int:
        """Call for some seconds, at even intervals unless `is_random`."""
        calls, due = [], time.monotonic()
        end = due + seconds
        with ThreadPoolExecutor(128) as pool:
            while due < end:
                client = self._rng.choice(clients)
                calls.append(pool.submit(self._call, path(), client))
                due += self._rng.expovariate(rate) if is_random else 1 / rate
                if _ENDED.wait(max(0.0, due - time.monotonic())):
                    raise CancelledError
        return sum(call.result() is None for call in calls)

    def _between(self, pid: int, first: int, seconds: float, second: int) -> int:
        self._await_all()
        failed = self._count_failures(5)
        os.kill(pid, first)
        ending = threading.Timer(seconds, os.kill, [pid, second])
        ending.daemon = True
        ending.start()
        failed += self._count_failures(seconds + 3)
        ending.join()
        return failed

    def _beside_bad_calls(self, clients: list[str]) -> int:
        self._await_all()
        with ThreadPoolExecutor(1) as pool:
            pool.submit(self._count_failures, 15, 90, lambda: "/bad", clients=clients)
            return self._count_failures(15)

    def _reload(self) -> int:
        for number, pid in enumerate(self._pids):
            threading.Timer(1 + 3 * number, os.kill, [pid, signal.SIGHUP]).start()
        return self._count_failures(12)

    def _count_marks(self) -> int:
        events = self._hub.ask("GET", "/v1/events?service=orders")[1]["events"]
        return sum(" is failing" in event["text"] for event in events)

    def play(self, seed: int) -> dict[str, int]:
        """Return the failed calls of each fault."""
        self._rng.seed(seed)  # both columns of Gunicorn get the same requests
        if self._way == "gunicorn":
            busy = self._count_failures(
                150, 0.8 * 12 / 6, lambda: f"/?{self._rng.uniform(2, 10)}", is_random=True
            )
            return {"busy": busy, "busy: marks": self._count_marks(), "reload": self._reload()}
        counts = {}
        if self._way != "sidecar":
            counts["stopped"] = self._between(self._pids[1], signal.SIGSTOP, 20, signal.SIGCONT)
        counts["errors"] = self._between(self._pids[0], signal.SIGUSR1, 60, signal.SIGUSR1)
        counts["bad client"] = self._beside_bad_calls(_CLIENTS[:1])
        return counts | {"shared": self._beside_bad_calls(_CLIENTS)}


def measure(column: str, directory: Path, run: int, all_started: threading.Barrier) -> dict:
    """Play the faults of one column, once all columns have started."""
    directory.mkdir()
    with ExitStack() as stack:
        try:
            with _STARTING:
                shop = Shop(column, directory, stack)
        finally:
            all_started.wait()
        counts = shop.play(run)
    log(f"{directory.name}: {counts}")
    return counts


def measure_costs(directory: Path, seconds: int = 20) -> None:
    """Print the CPU time of peers that run side by side: idle, and with a busy log."""
    file = directory / "access.log"
    file.touch()
    kinds = {
        "ten instances with `gossamer-marks=off`": ((), {"gossamer-marks": "off"}),
        "ten instances": ((), {}),
        "and a log of 5,000 lines a second": (("--gateway-log", str(file)), {}),
    }
    with ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(10)]
        ports = [server.getsockname()[1] for server in servers]
        pids = {}
        for label, (flags, metadata) in kinds.items():
            peer = Peers(directory, stack).start(f"peer-{len(pids)}", *flags)
            for port in ports:
                peer.register("orders", str(port), port=port, metadata=metadata)
            pids[label] = peer.process.pid
        lines = "".join(_traefik_line(ports[number % 10], number) for number in range(500))
        time.sleep(5)
        before, began = {label: cpu(pid) for label, pid in pids.items()}, time.monotonic()
        with file.open("a", buffering=1) as writer:
            for tick in range(1, 10 * seconds + 1):
                writer.write(lines)
                time.sleep(max(0.0, began + tick / 10 - time.monotonic()))
        say("| a peer with | CPU ms a second |\n|---|---|")
        for label, pid in pids.items():
            say(f"| {label} | {1000 * (cpu(pid) - before[label]) / seconds:.1f} |")


def _traefik_line(port: int, number: int) -> str:
    """Return a line with all default fields of Traefik 3."""
    client, address, now = f"192.0.2.{number % 250}", f"127.0.0.1:{port}", "2027-01-10T09:00:00"
    fields = {
        "ClientAddr": f"{client}:40000", "ClientHost": client, "ClientPort": "40000",
        "ClientUsername": "-", "DownstreamContentSize": 512, "DownstreamStatus": 200,
        "Duration": 1_234_567, "OriginContentSize": 512, "OriginDuration": 1_123_456,
        "OriginStatus": 200, "Overhead": 111_111, "RequestAddr": "shop.example",
        "RequestContentSize": 0, "RequestCount": number, "RequestHost": "shop.example",
        "RequestMethod": "GET", "RequestPath": f"/orders/{number}/items", "RequestPort": "-",
        "RequestProtocol": "HTTP/1.1", "RequestScheme": "http", "RetryAttempts": 0,
        "RouterName": "orders@consulcatalog", "ServiceAddr": address,
        "ServiceName": "orders@consulcatalog", "ServiceURL": f"http://{address}",
        "StartLocal": f"{now}.123456789Z", "StartUTC": f"{now}.123456789Z",
        "entryPointName": "web", "level": "info", "msg": "", "time": f"{now}Z",
    }  # fmt: skip
    return json.dumps(fields, separators=(",", ":")) + "\n"


def report(runs: dict[str, list[dict[str, int]]]) -> None:
    """Print the table; `runs` has the counts of each column."""
    say(f"| fault | {' | '.join(runs)} |\n|{'---|' * (len(runs) + 1)}")
    for fault in dict.fromkeys(fault for column in runs.values() for fault in column[0]):
        cells = [[run[fault] for run in column if fault in run] for column in runs.values()]
        texts = [f"{median(c):g} ({', '.join(map(str, c))})" if c else "" for c in cells]
        say(f"| {fault} | {' | '.join(texts)} |")


def main() -> None:
    """Measure the columns side by side, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--columns", nargs="+", choices=COLUMNS, default=COLUMNS)
    parser.add_argument("--runs", type=int, default=3, help="each takes about four minutes")
    parser.add_argument("--costs", action="store_true", help="measure CPU time instead")
    options = parser.parse_args()
    clean_up_at_sigterm()
    runs = {column: [] for column in options.columns}
    with ExitStack() as stack:
        root = Path(stack.enter_context(TemporaryDirectory()))
        pool = stack.enter_context(ThreadPoolExecutor(len(runs)))
        stack.callback(_ENDED.set)
        if options.costs:
            measure_costs(root)
            return
        subprocess.run(["go", "build", "-o", root / "server", SERVERS / "server.go"], check=True)
        for run in range(options.runs):
            started = threading.Barrier(len(runs))
            futures = [pool.submit(measure, c, root / f"{c}-{run}", run, started) for c in runs]
            for counts, future in zip(runs.values(), futures, strict=True):
                counts.append(future.result())
    report(runs)


if __name__ == "__main__":
    main()
