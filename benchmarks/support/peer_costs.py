"""The CPU time of one peer's requests, checks, commands and join, for the performance budget."""

import json
import resource
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from tempfile import TemporaryDirectory
from typing import NamedTuple

import trio
from real.ports import free_port
from real.processes import eventually

from benchmarks.peer import checks
from benchmarks.support.checkouts import BUILT, Side
from benchmarks.support.http_load import (
    Asked,
    ask,
    divided_cores,
    in_base64,
    keep_to,
    running_etcd,
    send,
)
from benchmarks.support.processes import PROGRAM, cpu, running
from gossamer.cli.bench.peer_processes import real_mesh

TIMEOUT = 60.0
INSTANCES, KEYS, VALUE = 1000, 200, "x" * 100
CHECKS_PER_SECOND = 250
COMMANDS = 9
JOINED_SERVICES, JOINED_INSTANCES = 10, 500

Figures = Mapping[str, Sequence[float]]


class Given(NamedTuple):
    """The sizes of the measurements."""

    trials: int
    peers: int
    changes: int
    seconds: float


def measure_http(side: Side, given: Given) -> Figures:
    """Measure changes of instances, lookups, and writes and reads of keys."""
    path = "/v1/services/changed/instances/i{:03}"
    keys = [f"/v1/kv/k{number:03}" for number in range(KEYS)]
    loads = {
        "put": [
            Asked("PUT", path.format(number), json.dumps({"port": 80, "metadata": {"v": version}}))
            for version in "01"
            for number in range(INSTANCES)
        ],
        "lookup": [Asked("GET", "/v1/services/asked")],
        "write": [Asked("PUT", key, VALUE) for key in keys],
        "read": [Asked("GET", key) for key in keys],
    }
    durable = {"durable": [Asked("PUT", f"{key}?durable=true", VALUE) for key in keys]}
    consul_lookup = {"consul lookup": [Asked("GET", "/v1/health/service/asked?passing&cached")]}
    consul = f"127.0.0.1:{free_port()}"
    with divided_cores() as (core, _), TemporaryDirectory(dir=BUILT) as data:
        with running(side, "--consul", consul) as peer:
            keep_to(peer.process.pid, {core})
            for number in range(10):
                peer.register("asked", f"i{number:03}")
            in_memory = _costs(f"http://{peer.http}", peer.process.pid, loads, given)
            over_consul = _costs(f"http://{consul}", peer.process.pid, consul_lookup, given)
        with running(side, "--data-dir", data) as peer:
            keep_to(peer.process.pid, {core})
            on_disk = _costs(f"http://{peer.http}", peer.process.pid, durable, given)
    return {**in_memory, **over_consul, **on_disk}


def measure_etcd(program: str, given: Given) -> Figures:
    """Measure the same requests at etcd, through its JSON gateway; all its writes are durable."""

    def put(key: str, value: str = VALUE) -> Asked:
        return Asked.of_etcd("/v3/kv/put", {"key": in_base64(key), "value": in_base64(value)})

    def get(**keys: str) -> Asked:
        return Asked.of_etcd("/v3/kv/range", {name: in_base64(key) for name, key in keys.items()})

    loads = {
        "put": [put(f"i{number:03}") for number in range(INSTANCES)],
        "lookup": [get(key="asked/", range_end="asked0")],
        "durable": [put(f"k{number:03}") for number in range(KEYS)],
        "read": [get(key=f"k{number:03}") for number in range(KEYS)],
    }
    with divided_cores() as (core, _), running_etcd(program, core, BUILT) as etcd:
        for number in range(10):
            ask(f"{etcd.url}/v3/kv/put", json.loads(put(f"asked/{number}", 2 * VALUE).body))
        costs = _costs(etcd.url, etcd.pid, loads, given)
    return {**costs, "write": costs["durable"]}


def _costs(server: str, pid: int, loads: Mapping[str, Sequence[Asked]], given: Given) -> Figures:
    """Return the server's CPU time for one request of each load, in milliseconds.

    A load is a count and not a duration: else a faster server would build up longer histories.
    """
    costs = {}
    for name, requests in loads.items():
        before = cpu(pid)
        load = send(server, requests, TIMEOUT, clients=64, count=round(750 * given.seconds))
        costs[name] = [1000 * (cpu(pid) - before) / load.answers]
    return costs


def measure_checks(side: Side, given: Given) -> Figures:
    """Measure a peer that runs health checks, each once a second."""
    with subprocess.Popen([sys.executable, "-c", checks.SERVER], stdout=subprocess.PIPE) as service:
        try:
            assert service.stdout is not None
            port = int(service.stdout.readline())
            return {
                f"{kind} check": [_check_cost(side, port, kind, given.seconds / 2)]
                for kind in ("http", "tcp")
            }
        finally:
            service.kill()


def _check_cost(side: Side, port: int, kind: str, seconds: float) -> float:
    def all_pass() -> bool:
        lookup = json.loads(ask(f"http://{peer.http}/v1/services/checked"))
        return len(lookup["instances"]) == CHECKS_PER_SECOND

    with running(side) as peer:
        trio.run(checks.register, peer.http, port, kind, CHECKS_PER_SECOND, 1)
        eventually(all_pass, TIMEOUT, pause=0.25)
        runs, before = checks.runs(peer.http), cpu(peer.process.pid)
        time.sleep(seconds)
        return 1000 * (cpu(peer.process.pid) - before) / (checks.runs(peer.http) - runs)


def measure_commands(side: Side, _: Given) -> Figures:
    """Measure the processes of `gossamer register` and `gossamer lookup`."""

    def cost(*arguments: str) -> float:
        command = [side.python, "-P", "-c", PROGRAM, *arguments, "--http", peer.http]
        before = _children_cpu()
        subprocess.run(command, env=side.environment, stdout=subprocess.DEVNULL, check=True)
        return 1000 * (_children_cpu() - before)

    with running(side) as peer:
        ports = range(8000, 8000 + COMMANDS)
        return {
            "cli register": [cost("register", "orders", f"--port={port}") for port in ports],
            "cli lookup": [cost("lookup", "orders") for _ in ports],
        }


def _children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure_join(side: Side, _: Given) -> Figures:
    """Measure a running peer from the order to join until it lists all instances of the mesh."""

    def has_all() -> bool:
        services = json.loads(ask(f"http://{peer.http}/v1/services"))["services"]
        return sum(service["up"] for service in services) == JOINED_SERVICES * JOINED_INSTANCES

    with (
        real_mesh(1, python=side.python, source=side.root / "src") as [seed],
        running(side) as peer,
    ):
        for number in range(JOINED_SERVICES):
            seed.ask("fill", service=f"s{number}", instances=JOINED_INSTANCES)
        before = cpu(peer.process.pid)
        ask(f"http://{peer.http}/v1/join", {"addresses": [seed.address]})
        eventually(has_all, TIMEOUT, pause=0.25)
        return {"join": [1000 * (cpu(peer.process.pid) - before)]}
