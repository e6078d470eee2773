"""Measure what a large registry costs a newcomer whose program asks for three services.

    python -m benchmarks large_registry --against ../before   # also a newcomer of another checkout
    python -m benchmarks large_registry --instances 20000     # a quick run
    python -m benchmarks large_registry --consul              # also the same registry in Consul

Ten real peers of this checkout own the instances, which have two tags and two pairs of metadata;
a service has 100 of them. The newcomers are `gossamer run`, and join that mesh one after the other.
For Consul, which `make interop` installs, the newcomer is a second server: a client keeps nothing.

- memory: resident, when the newcomer has all; for an instance, what it has more than a lone one;
- has all: from the start of the process until it has all instances, and has answered the lookups;
- longest answer: of the requests that ask meanwhile whether it has all;
- a registration: the newcomer's CPU time for one at another peer, of a service that its
  program did not ask for, in a burst of 1,000 or with pauses of 20 ms. Its idle time is taken off.
"""

import json
import logging
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import trio

from benchmarks.support.checkouts import ROOT, Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu, memory, running
from gossamer import PeerConfig, open_peer
from gossamer.peers import collect_rarely

OWNERS, OF_SERVICE = 10, 100
BURST, SINGLE, PAUSE = 1000, 100, 0.02
ASKED = ("service-0", "service-1", "service-2")
PATIENCE = 900.0
# Consul's limit for the operations of one transaction.
TRANSACTION = 64


def instance(number: int, size: int) -> dict[str, Any]:
    """Return an instance; those from `size` on belong to services that nobody asks for."""
    services = size // OF_SERVICE
    service = number // OF_SERVICE if number < size else 3 + number % (services - 3)
    return {
        "service": f"service-{service}",
        "id": f"service-{service}-{number:06}",
        "address": f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}",
        "port": 8080,
        "tags": ["http", f"v{number % 3}"],
        "metadata": {"version": f"1.{service % 20}.0", "pod": f"pod-{number:06}"},
    }


async def own(place: int, size: int, seeds: list[str]) -> None:
    """Be an owner: register its share, join, and then register what the lines of stdin ask for."""
    config = PeerConfig(name=f"owner-{place}", bind="127.0.0.1:0", registry={"instances": 20_000})
    async with open_peer(config) as peer:
        collect_rarely()

        async def register(numbers: range, pause: float) -> None:
            for count, number in enumerate(numbers, 1):
                peer.register(**instance(number, size))
                if pause or count % 100 == 0:
                    await trio.sleep(pause)

        # Before the join, since whole parts travel more cheaply than their changes.
        await register(range(place, size, OWNERS), 0.0)
        if seeds:
            await peer.join(seeds)
        os.write(1, f"{peer.address[0]}:{peer.address[1]}\n".encode())
        async with trio.lowlevel.FdStream(sys.stdin.fileno()) as orders:
            async for line in orders:
                first, count, pause = json.loads(line)
                await register(range(first, first + count), pause)
                os.write(1, f"{peer.statistics()['instances']}\n".encode())


class Newcomer(NamedTuple):
    """A process that is measured."""

    pid: int
    has: Callable[[int], bool]
    """Whether it has this many instances."""
    look_up: Callable[[str], int]
    """Returns the number of instances of a service."""


class Registry:
    """The owners of the instances, in a mesh or in Consul."""

    def __init__(self, size: int, directory: Path, stack: ExitStack) -> None:
        self.size = self.instances = size
        self._directory = directory
        self._stack = stack

    def register(self, count: int, pause: float) -> None:
        """Register more instances."""
        raise NotImplementedError

    def start(self, side: Side, stack: ExitStack, *, joins: bool) -> Newcomer:
        """Start a newcomer, which ends with the stack."""
        raise NotImplementedError


class Mesh(Registry):
    """Ten peers with the instances."""

    def __init__(self, size: int, directory: Path, stack: ExitStack) -> None:
        super().__init__(size, directory, stack)
        self._owners: list[subprocess.Popen[bytes]] = []
        self._turn = 0
        self._seed = self._read(self._start_owner(0))
        for owner in [self._start_owner(place, self._seed) for place in range(1, OWNERS)]:
            self._read(owner)
        for owner in self._owners:
            await_true(lambda owner=owner: self._order(owner, 0, 0.0) == size, 0.5)  # type: ignore[misc]

    def _start_owner(self, place: int, *seeds: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, __file__, "own", str(place), str(self.size), *seeds]
        pipe = subprocess.PIPE
        owner = subprocess.Popen(command, stdin=pipe, stdout=pipe, bufsize=0)
        self._stack.enter_context(owner)
        self._stack.callback(owner.kill)
        self._owners.append(owner)
        return owner

    def _read(self, owner: subprocess.Popen[bytes]) -> str:
        assert owner.stdout is not None
        return owner.stdout.readline().decode().strip() or sys.exit("An owner has ended.")

    def _order(self, owner: subprocess.Popen[bytes], count: int, pause: float) -> int:
        assert owner.stdin is not None
        owner.stdin.write(json.dumps([self.instances, count, pause]).encode())
        self.instances += count
        return int(self._read(owner))

    def register(self, count: int, pause: float) -> None:
        """Register more instances."""
        self._turn += 1
        self._order(self._owners[self._turn % OWNERS], count, pause)

    def start(self, side: Side, stack: ExitStack, *, joins: bool) -> Newcomer:
        """Start a newcomer, which ends with the stack."""

        peer = stack.enter_context(running(side, *(("--join", self._seed) if joins else ())))
        if joins:
            # A killed one would be probed and suspected while the next one is measured.
            stack.callback(peer.wait)
            stack.callback(peer.process.terminate)

        def has(count: int) -> bool:
            return bool(peer.info()["counters"]["instances"] == count)

        return Newcomer(peer.process.pid, has, lambda service: len(peer.lookup(service)))


class Consul(Registry):
    """A server of Consul with the instances, on ten nodes."""

    def __init__(self, size: int, directory: Path, stack: ExitStack) -> None:
        super().__init__(size, directory, stack)
        self._http, self._seed, _ = self._start_server(stack, {"bootstrap": True})
        for place in range(OWNERS):
            node = {"Node": f"owner-{place}", "Address": "127.0.0.1"}
            await_true(lambda node=node: self._ask(self._http, "/v1/catalog/register", node), 0.5)  # type: ignore[misc]
        self.instances = 0
        self.register(size, 0.0)

    def _start_server(self, stack: ExitStack, more: dict[str, Any]) -> tuple[str, str, int]:
        """Return its addresses for HTTP and for gossip, and its process."""
        from real.ports import free_port
        from vendors.consul_programs import PROGRAMS
        from vendors.eureka_programs import Program, ends

        ports = {"http": free_port(), "serf_lan": free_port(), "server": free_port()}
        name = f"server-{ports['http']}"
        settings = {
            "node_name": name,
            "server": True,
            "bind_addr": "127.0.0.1",
            "data_dir": str(self._directory / name),
            "ports": {**ports, "dns": -1, "serf_wan": -1, "grpc": -1},
            "disable_update_check": True,
            **more,
        }
        file = self._directory / f"{name}.json"
        file.write_text(json.dumps(settings))
        command = [str(PROGRAMS / "consul"), "agent", f"-config-file={file}"]
        pid = ends(stack, Program(self._directory, name, command)).process.pid
        return f"127.0.0.1:{ports['http']}", f"127.0.0.1:{ports['serf_lan']}", pid

    def _ask(self, http: str, path: str, body: object = None) -> Any:
        """Return the JSON of the answer; None if the server is not ready."""
        from vendors.consul_programs import ask

        with suppress(OSError):
            answer = ask(http, *(("PUT", path, json.dumps(body)) if body else ("GET", path)))
            return answer.json if answer.status == 200 else None
        return None

    def _operation(self, number: int) -> dict[str, Any]:
        one = instance(number, self.size)
        names = {"service": "Service", "id": "ID", "metadata": "Meta"}
        service = {names.get(name, name.title()): value for name, value in one.items()}
        return {"Service": {"Verb": "set", "Node": f"owner-{number % OWNERS}", "Service": service}}

    def register(self, count: int, pause: float) -> None:
        """Register more instances; a burst is made of transactions."""
        operations = map(self._operation, range(self.instances, self.instances + count))
        while some := list(islice(operations, 1 if pause else TRANSACTION)):
            assert self._ask(self._http, "/v1/txn", some)
            time.sleep(pause)
        self.instances += count

    def start(self, side: Side, stack: ExitStack, *, joins: bool) -> Newcomer:
        """Start a newcomer, which ends with the stack."""
        more = {"retry_join": [self._seed]} if joins else {"bootstrap": True}
        http, _, pid = self._start_server(stack, more)
        await_true(lambda: self._ask(http, "/v1/agent/self"), 0.05)

        def listed(service: str) -> list[Any]:
            return self._ask(http, f"/v1/catalog/service/{service}?stale") or []

        def has(count: int) -> bool:
            # Until a server has heard of its leader, it forwards even stale reads.
            raft = self._ask(http, "/v1/agent/self")["Stats"]["raft"]
            if not count or not int(raft["applied_index"]):
                return not count
            # It applies the changes in their order.
            last = instance(count - 1, self.size)
            return last["id"] in [each["ServiceID"] for each in listed(last["service"])]

        return Newcomer(pid, has, lambda service: len(listed(service)))


def await_true(condition: Callable[[], object], pause: float) -> float:
    """Wait until `condition` is true; return the longest time that one call took."""
    longest, end = 0.0, time.monotonic() + PATIENCE
    while (began := time.monotonic()) < end:
        is_true = condition()
        longest = max(longest, time.monotonic() - began)
        if is_true:
            return longest
        time.sleep(pause)
    sys.exit(f"The instances did not arrive within {PATIENCE:.0f} s.")


def measure(registry: Registry, side: Side) -> Iterator[tuple[str, float]]:
    """Yield the figures of one newcomer, with their labels."""
    with ExitStack() as stack:
        lone = registry.start(side, stack, joins=False)
        lone.has(0)
        lone.look_up(ASKED[0])
        empty = memory(lone.pid).resident
    with ExitStack() as stack:
        began = time.monotonic()
        pid, has, look_up = registry.start(side, stack, joins=True)
        longest = await_true(lambda: has(registry.instances), 0.1)
        assert [look_up(each) for each in ASKED] == [OF_SERVICE] * len(ASKED)
        yield "has all after, s", time.monotonic() - began
        yield "CPU time until then, s", cpu(pid)
        yield "longest answer meanwhile, ms", 1000 * longest
        time.sleep(3.0)
        resident = memory(pid).resident
        yield "memory, MiB", resident
        yield "memory for an instance, bytes", (resident - empty) * 2**20 / registry.instances
        before = cpu(pid)
        time.sleep(3.0)
        idle = (cpu(pid) - before) / 3.0
        yield "an idle second, ms", 1000 * idle
        for label, count, pause in ("in a burst", BURST, 0.0), ("alone", SINGLE, PAUSE):
            before, began = cpu(pid), time.monotonic()
            registry.register(count, pause)
            time.sleep(2.0)
            await_true(lambda: has(registry.instances), 1.0)
            used = cpu(pid) - before - idle * (time.monotonic() - began)
            yield f"a registration {label}, µs", 1e6 * used / count


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="another checkout")
    parser.add_argument("--instances", type=int, default=100_000, help="a multiple of 100")
    parser.add_argument("--consul", action="store_true", help="also measure Consul")
    args = parser.parse_args()
    if args.instances % OF_SERVICE or not 400 <= args.instances <= 150_000:
        parser.error("--instances must be a multiple of 100, from 400 to 150000")

    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sides = compared(args.against)
    runs: list[tuple[type[Registry], list[Side]]] = [(Mesh, sides)]
    if args.consul:
        runs.append((Consul, [Side("Consul", ROOT)]))
    found: dict[str, dict[str, float]] = {}
    for kind, measured in runs:
        with TemporaryDirectory() as directory, ExitStack() as stack:
            began = time.monotonic()
            registry = kind(args.instances, Path(directory), stack)
            sys.stderr.write(f"{kind.__name__}: filled in {time.monotonic() - began:.0f} s\n")
            for side in measured:
                for label, value in measure(registry, side):
                    found.setdefault(side.label, {})[label] = value
                    sys.stderr.write(f"{side.label}: {label}: {value:.2f}\n")
    if "before" in found:
        found["now/before"] = {n: now / found["before"][n] for n, now in found["now"].items()}
    lines = [f"{f'{args.instances:,} instances':34}" + "".join(f"{each:>12}" for each in found)]
    lines += (f"{n:34}" + "".join(f"{x[n]:12.2f}" for x in found.values()) for n in found["now"])
    sys.stdout.write("\n".join([*lines, ""]))


if __name__ == "__main__":
    if sys.argv[1:2] == ["own"]:
        logging.getLogger("gossamer").setLevel(logging.ERROR)
        trio.run(own, int(sys.argv[2]), int(sys.argv[3]), sys.argv[4:])
    else:
        main()
