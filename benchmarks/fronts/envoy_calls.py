"""Measure how soon Envoy uses a new instance, and how many calls a killed one costs.

    python -m benchmarks envoy_calls [start] [killed] [sidecars]

`make interop` installs Envoy, if it is not in your PATH.

- start: the time from the registration of an instance at another peer until its first answer
  through Envoy. In turn with it, an Envoy that reads its endpoints from a file gets the same
  instance; the time begins before the file is written.
- killed: three instances, which are checked each second, get 200 calls a second that take 50 ms
  each. Again and again one of them is killed by SIGKILL, half a second after another one came. The
  table has the calls that failed, also by killed instance, and the longest time until a failure.
- sidecars: one server is called directly, through two sidecars, and through two with mutual TLS, in
  turn and one call at a time. After a pause, the sidecars have closed their idle connections.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from pathlib import Path
from random import Random
from statistics import median, quantiles
from typing import Any, NamedTuple

from real.ports import free_port
from real.processes import GOSSAMER, Peers, RunningPeer, eventually
from vendors.eureka_programs import BUILD

from benchmarks.fronts.xds_clients import LIMIT, Rows, print_rows, show, spawning, start_peers
from benchmarks.support.options import argument_parser

# Instances


class Instance(NamedTuple):
    """A process that answers calls with its name."""

    name: str
    port: int
    process: BaseProcess

    def register(self, peer: RunningPeer, service: str, **fields: Any) -> None:
        """Register this instance."""
        peer.register(service, self.name, port=self.port, address="127.0.0.1", **fields)


Serve = Callable[[str, float, Connection], None]


@contextmanager
def instances(serve: Serve, names: Sequence[str], work: float = 0.0) -> Iterator[list[Instance]]:
    """Run instances that take `work` seconds for an answer."""
    pipes = [spawning.Pipe() for _ in names]
    processes = [
        spawning.Process(target=serve, args=(name, work, theirs), daemon=True)
        for name, (_, theirs) in zip(names, pipes, strict=True)
    ]
    for each in processes:
        each.start()
    try:
        ports = [ours.recv() for ours, _ in pipes]
        yield list(map(Instance, names, ports, processes))
    finally:
        for each in processes:
            each.kill()
            each.join()


def serve_http(name: str, work: float, told: Connection) -> None:
    """Answer requests until killed."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1  # an answer is one packet

        def _answer(self) -> None:
            time.sleep(work)
            self.send_response(200)
            self.send_header("Content-Length", str(len(name)))
            self.end_headers()
            self.wfile.write(name.encode())

        do_GET = do_POST = _answer  # noqa: N815

        def log_message(self, format: str, *args: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    told.send(server.server_port)
    server.serve_forever()


def serve_grpc(name: str, work: float, told: Connection) -> None:
    """Answer calls of gRPC until killed."""
    import grpc

    def answer(*_: object) -> bytes:
        time.sleep(work)
        return name.encode()

    server = grpc.server(ThreadPoolExecutor(32))
    methods: dict[str, Any] = {"name": grpc.unary_unary_rpc_method_handler(answer)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("names", methods)])
    told.send(server.add_insecure_port("127.0.0.1:0"))
    server.start()
    server.wait_for_termination()


# Envoy


def find_envoy() -> str:
    """Return the program, or end with a sentence."""
    built = (BUILD / "envoy").glob("lib/python*/site-packages/envoy/_bin/envoy")
    found = next(map(str, built), None) or shutil.which("envoy")
    if found is None:
        sys.exit("This needs Envoy, which is neither in your PATH nor built; run `make interop`.")
    return found


@contextmanager
def running_envoy(directory: Path, document: Mapping[str, Any]) -> Iterator[None]:
    """Run Envoy with a configuration."""
    file = directory / f"envoy-{time.monotonic_ns()}.json"
    file.write_text(json.dumps(document))
    command = [find_envoy(), "-c", str(file), "-l", "error", "--use-dynamic-base-id"]
    process = subprocess.Popen([*command, "--concurrency", "1"])
    try:
        yield
    finally:
        process.terminate()
        process.wait()


def bootstrap(kind: str, xds: int, *flags: str) -> dict[str, Any]:
    """Return the configuration that the command prints for users of a peer."""
    command = [*GOSSAMER, "xds", "bootstrap", kind, "--peer", f"127.0.0.1:{xds}", *flags]
    found: dict[str, Any] = json.loads(subprocess.check_output(command))
    return found


def configure(xds: int, port: int, only: str = "") -> dict[str, Any]:
    """Return the configuration of an Envoy that follows a peer, for requests at `port`.

    With `only`, a route of its own leads all requests to this service, without retries.
    """
    found = bootstrap("envoy", xds, "--listen", f"127.0.0.1:{port}")
    fixed = found["static_resources"]
    if only:
        # The other listeners and chains are for HTTP/2 and for tunnels.
        del fixed["listeners"][1:], fixed["listeners"][0]["filter_chains"][1:]
        manager = fixed["listeners"][0]["filter_chains"][0]["filters"][0]["typed_config"]
        del manager["rds"]
        route = {"match": {"prefix": "/"}, "route": {"cluster": only}}
        host = {"name": only, "domains": ["*"], "routes": [route]}
        # Its cluster comes later.
        manager["route_config"] = {"virtual_hosts": [host], "validate_clusters": False}
    return found


def configure_file(endpoints: Path, port: int) -> Mapping[str, Any]:
    """Return the configuration of an Envoy that reads the endpoints of `orders` from a file."""
    found = configure(1, port, only="orders")
    del found["dynamic_resources"]
    source = {"path": str(endpoints), "watched_directory": {"path": str(endpoints.parent)}}
    config = {"eds_config": {"path_config_source": source}}
    cluster = {"name": "orders", "type": "EDS", "eds_cluster_config": config}
    found["static_resources"]["clusters"].append(cluster)
    return found


def write_endpoints(file: Path, *running: Instance) -> None:
    """Replace the file in one step."""
    places = [{"address": "127.0.0.1", "port_value": each.port} for each in running]
    endpoints = [{"endpoint": {"address": {"socket_address": each}}} for each in places]
    assignment = {
        "@type": "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
        "cluster_name": "orders",
        "endpoints": [{"lb_endpoints": endpoints}],
    }
    new = file.with_suffix(".new")
    new.write_text(json.dumps({"resources": [assignment]}))
    new.replace(file)


Call = Callable[[], str]
"""Returns the name of the instance that answers, or nothing if the call fails."""


def call_envoy(port: int, service: str, method: str = "GET") -> Call:
    """Return a function that calls a service through Envoy, over one connection."""
    connection = HTTPConnection("127.0.0.1", port, timeout=LIMIT)

    def call() -> str:
        try:
            connection.request(method, "/", headers={"Host": service, "Content-Length": "0"})
            answer = connection.getresponse()
            body = answer.read().decode()
        except OSError, HTTPException:
            connection.close()
            return ""
        return body if answer.status == 200 else ""

    return call


def call_grpc(service: str, port: int = 0) -> Call:
    """Return a function that calls a service as programs with gRPC do: by xDS, or at a port."""
    import grpc

    target = f"127.0.0.1:{port}" if port else f"xds:///{service}"
    channel = grpc.insecure_channel(target, [("grpc.default_authority", service)] if port else [])
    ask: Any = channel.unary_unary("/names/name")

    def call() -> str:
        try:
            return str(ask(b"", timeout=LIMIT), "ascii")
        except grpc.RpcError:
            return ""

    return call


# From a registration to the first request


def measure_start(directory: Path, trials: int) -> Rows:
    """Register an instance again and again, and wait for its first answer."""
    found = defaultdict[str, list[float]](list)
    chance = Random(1)
    with ExitStack() as stack:
        _, other, xds = start_peers(directory, stack)
        old, new = stack.enter_context(instances(serve_http, ["old", "new"]))
        mesh, plain = free_port(), free_port()
        file = directory / "endpoints" / "orders.json"
        file.parent.mkdir()
        write_endpoints(file, old)
        old.register(other, "orders")
        stack.enter_context(running_envoy(directory, configure(xds, mesh)))
        stack.enter_context(running_envoy(directory, configure_file(file, plain)))

        def measure(label: str, call: Call, begin: Callable[[], None]) -> None:
            time.sleep(chance.uniform(0.05, 0.15))
            began = time.monotonic()
            begin()
            while call() != "new":
                assert time.monotonic() < began + LIMIT, f"no request arrives: {label}"
                time.sleep(0.001)
            found[label].append(time.monotonic() - began)

        def has_only_old(call: Call) -> bool:
            return {call(), call()} == {"old"}

        for number in range(trials):
            call = call_envoy(mesh, "orders")
            eventually(partial(has_only_old, call), LIMIT)
            measure("by a peer", call, partial(new.register, other, "orders"))
            other.ask("DELETE", "/v1/services/orders/instances/new")
            call = call_envoy(plain, "orders")
            eventually(partial(has_only_old, call), LIMIT)
            measure("by a file", call, partial(write_endpoints, file, old, new))
            write_endpoints(file, old)
            service = f"new-{number}"
            call = call_envoy(mesh, service)
            measure("by a peer, new service", call, partial(new.register, other, service))
    return [(label, show(times)) for label, times in found.items()]


# A killed instance

# The calls of a second, the threads that share them, and the seconds that an instance needs.
_RATE, _THREADS, _WORK = 200, 25, 0.05
_ALIVE = 3


class Load:
    """Threads that call a service at equal intervals, each with a client of its own."""

    def __init__(self, make: Callable[[], Call]) -> None:
        self.calls: list[tuple[float, str]] = []
        """When each call ended, and the name of its instance; it is empty if the call failed."""
        self._make = make
        self._ends = threading.Event()

    def _work(self, number: int) -> None:
        call, due = self._make(), time.monotonic() + number / _RATE
        while not self._ends.wait(max(0.0, due - time.monotonic())):
            name = call()
            self.calls.append((time.monotonic(), name))
            due = max(due + _THREADS / _RATE, time.monotonic())

    @contextmanager
    def running(self) -> Iterator[None]:
        """Call until the block ends."""
        with ThreadPoolExecutor(_THREADS) as pool:
            working = [pool.submit(self._work, number) for number in range(_THREADS)]
            try:
                yield
            finally:
                self._ends.set()
        for each in working:
            each.result()

    def hears(self, names: set[str]) -> bool:
        """Whether the last calls went to exactly these instances."""
        return {name for _, name in self.calls[-10 * len(names) :]} == names


def measure_killed(directory: Path, trials: int) -> Rows:
    """Kill instances that get calls; return the calls that fail, by kind."""
    rows = []
    with ExitStack() as stack:
        _, other, xds = start_peers(directory, stack)
        port, plain = free_port(), free_port()
        stack.enter_context(running_envoy(directory, configure(xds, port)))
        stack.enter_context(running_envoy(directory, configure(xds, plain, only="once")))
        program = directory / "grpc.json"
        program.write_text(json.dumps(bootstrap("grpc", xds)))
        # The library reads it with the first channel.
        os.environ["GRPC_XDS_BOOTSTRAP"] = str(program)
        kinds: list[tuple[str, str, Serve, Callable[[], Call]]] = [
            ("Envoy, GET", "reads", serve_http, partial(call_envoy, port, "reads")),
            ("Envoy, POST", "writes", serve_http, partial(call_envoy, port, "writes", "POST")),
            ("Envoy without retries", "once", serve_http, partial(call_envoy, plain, "once")),
            ("gRPC", "programs", serve_grpc, partial(call_grpc, "programs")),
        ]
        for label, service, serve, make in kinds:
            load = Load(make)
            names = [f"{service}-{number}" for number in range(_ALIVE + trials - 1)]
            with instances(serve, names, _WORK) as running:
                killed = kill(other, service, running, load)
            rows.append((label, show_failures(load, killed)))
    return rows


def kill(peer: RunningPeer, service: str, running: Sequence[Instance], load: Load) -> list[float]:
    """Kill one instance after the other, always one of three; return the times."""

    def has(name: str, *, wanted: bool) -> bool:
        return (name in peer.lookup(service)) == wanted

    def add(instance: Instance) -> None:
        instance.register(peer, service, checks=[{"tcp": True, "interval": "1s"}])
        eventually(partial(has, instance.name, wanted=True), LIMIT)

    times: list[float] = []
    for each in running[: _ALIVE - 1]:
        add(each)
    with load.running():
        for number, new in enumerate(running[_ALIVE - 1 :]):
            add(new)
            names = {each.name for each in running[number : number + _ALIVE]}
            eventually(partial(load.hears, names), LIMIT)
            time.sleep(0.5)
            times.append(time.monotonic())
            running[number].process.kill()
            eventually(partial(has, running[number].name, wanted=False), LIMIT)
            time.sleep(0.5)
    return times


def show_failures(load: Load, killed: Sequence[float]) -> str:
    """Return how many calls failed for each killed instance, and for how long."""
    # Calls may fail before the first instance is known.
    calls = sorted(each for each in load.calls if each[0] > killed[0])
    counts, longest = [0] * len(killed), 0.0
    for at, name in calls:
        if not name:
            number = bisect_left(killed, at) - 1
            counts[number] += 1
            longest = max(longest, at - killed[number])
    rate = len(calls) / (calls[-1][0] - calls[0][0])
    found = f"{sum(counts)} of {len(calls)} calls, {rate:.0f} a second"
    if not any(counts):
        return found
    return f"{found} ({', '.join(map(str, counts))}), the last after {1000 * longest:.0f} ms"


# The time that two sidecars add

# In seconds: longer than Envoy keeps an idle connection.
_PAUSE, _PAUSES = 1.0, 10


def start_sidecar(stack: ExitStack, service: str, port: int, *flags: str) -> int:
    """Run a sidecar for a server that runs already; return its outbound port."""
    outbound = free_port()
    command = [*GOSSAMER, "sidecar", service, "--port", str(port), "--bind", "127.0.0.1:0", *flags]
    command += ["--outbound", f"127.0.0.1:{outbound}", "--envoy", find_envoy()]
    process = subprocess.Popen([*command, "--", "sleep", "86400"], stderr=subprocess.DEVNULL)
    stack.callback(process.wait)
    stack.callback(process.terminate)
    return outbound


def measure_sidecars(directory: Path, trials: int) -> Rows:
    """Call the same servers in all ways; return the times, and what each way adds."""
    from samples.certificates import identity
    from samples.service_certificates import issue

    authority = identity("authority")
    with ExitStack() as stack:
        hub = Peers(directory, stack).start("hub")
        (http,) = stack.enter_context(instances(serve_http, ["http"]))
        (grpc,) = stack.enter_context(instances(serve_grpc, ["grpc"]))
        calls = {
            "HTTP": {"direct": call_envoy(http.port, "direct")},
            "gRPC": {"direct": call_grpc("direct", grpc.port)},
        }
        for way, label in (("plain", "two sidecars"), ("tls", "two sidecars with TLS")):
            for role, server in (("http", http), ("grpc", grpc), ("caller", http)):
                service, flags = f"{role}-{way}", ["--join", hub.gossip]
                if way == "tls":
                    flags += issue(directory / service, f"{service}.service.gossamer", authority)
                outbound = start_sidecar(stack, service, server.port, *flags)
            calls["HTTP"][label] = call_envoy(outbound, f"http-{way}")
            calls["gRPC"][label] = call_grpc(f"grpc-{way}", outbound)
        for ways in calls.values():
            for call in ways.values():
                eventually(call, LIMIT)
        rows: list[tuple[str, str]] = []
        for kind, ways in calls.items():
            time_calls(ways, trials // 10, 0.0)  # to warm up
            rows += show_added(kind, time_calls(ways, trials, 0.0))
        return rows + show_added("HTTP after a pause", time_calls(calls["HTTP"], _PAUSES, _PAUSE))


def time_calls(ways: Mapping[str, Call], rounds: int, pause: float) -> Mapping[str, list[float]]:
    """Return the milliseconds of each call, by way; each round has another order."""
    found: dict[str, list[float]] = {each: [] for each in ways}
    for number in range(rounds):
        time.sleep(pause)
        for way in Random(number).sample([*ways], len(ways)):
            began = time.perf_counter()
            answer = ways[way]()
            found[way].append(1000 * (time.perf_counter() - began))
            assert answer, f"a call has failed: {way}"
    return found


def show_added(kind: str, times: Mapping[str, list[float]]) -> list[tuple[str, str]]:
    """Return the median of each way, what it adds to the direct call, and the slowest calls."""
    rows = []
    for way, each in times.items():
        text = f"{median(each):.2f} ms"
        if way != "direct":
            text += f" ({median(each) - median(times['direct']):+.2f} ms)"
        if len(each) >= 100:
            text += f", 99 % within {quantiles(each, n=100)[-1]:.2f} ms"
        rows.append((f"{kind}, {way}", text))
    return rows


def main() -> None:
    """Measure, and print a table for each part."""
    parts = {"start": measure_start, "killed": measure_killed, "sidecars": measure_sidecars}
    parser = argument_parser(__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(parts)}; or all")
    parser.add_argument("--trials", type=int, default=20, help="registrations of each kind")
    parser.add_argument("--kills", type=int, default=5, help="killed instances of each kind")
    parser.add_argument("--calls", type=int, default=5000, help="timed calls in each way")
    given = parser.parse_args()
    counts = {"start": given.trials, "killed": given.kills, "sidecars": given.calls}
    if unknown := set(given.parts) - set(parts):
        parser.error(f"there is no part {', '.join(sorted(unknown))}")
    find_envoy()
    for part in given.parts or parts:
        sys.stdout.write(f"{part}\n")
        with tempfile.TemporaryDirectory() as name:
            print_rows(parts[part](Path(name), counts[part]))


if __name__ == "__main__":
    main()
