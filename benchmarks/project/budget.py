"""Measure the whole beside the released version, and compare the figures with the budget.

    python -m benchmarks budget                        # this checkout beside the released one
    python -m benchmarks budget --against ../before    # beside another checkout
    python -m benchmarks budget --only http burst      # some parts; --all adds a long simulation
    python -m benchmarks budget --short                # the main rows, beside etcd
    python -m benchmarks budget --alone                # only beside the other programs

benchmarks/README.md has the budget. The first run installs the released version in build/bench,
and also memberlist, Serf and etcd, if there is a way to get them.

The checkouts alternate trial by trial, since the speed of a machine drifts. A ratio is the median
of these pairs; other programs run only in the first trial. Leave the machine alone meanwhile.

- change: the time from `register` in one process until the watch of another one has the instance.
  memberlist's time is that of a message which its members repeat to one another, with its default
  gossip interval of 200 ms, and with 20 ms.
  "At all" is the time until the last peer has it: the first change after the start, and later ones.
- watched: the same with `gossamer run`, from a PUT until a watcher over HTTP has the event.
- idle: peers of a small mesh. The start ends with the first answer over HTTP.
- http: the server's CPU time for a request, with 64 clients. A PUT changes one of 1,000 instances,
  and a lookup returns ten. There are 200 keys of 100 bytes.
- checks: a peer's whole CPU time for each health check, at 250 checks a second.
- commands: the CPU time of the command's process.
- join: the CPU time of a running peer that joins a mesh with 5,000 instances.
- burst: five peers register 2,000 instances each, at the same time. The CPU time is that of
  all peers together, and the memory that of one instance at one peer.
- simulated: the 99th percentile of the time until the last of 1,000 peers has a registration, if
  5 % of datagrams are lost. It takes three minutes for each checkout.
"""

import json
import os
import selectors
import socket
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from itertools import product
from operator import sub, truediv
from pathlib import Path
from statistics import median
from typing import NamedTuple

from real.ports import free_address
from real.processes import RunningPeer, eventually, everywhere

from benchmarks.support import others
from benchmarks.support.checkouts import BUILT, ROOT, Side, released
from benchmarks.support.options import argument_parser
from benchmarks.support.peer_costs import (
    Figures,
    Given,
    measure_checks,
    measure_commands,
    measure_etcd,
    measure_http,
    measure_join,
)
from benchmarks.support.processes import PROGRAM, cpu, memory, running
from benchmarks.support.report import quantile
from gossamer.cli.bench.peer_processes import real_mesh

PATIENCE = 60.0

MEMBERLIST_ATTEMPTS = 3
IDLE_PEERS = 8
BURST_PEERS, BURST = 5, 2000

# The result of each trial, by the name of a checkout or program, and the figure.
Found = defaultdict[tuple[str, str], list[float]]


LABELS = {
    "change": "a change is at another peer after, ms",
    "change cpu": "CPU time of a change at a peer, ms",
    "change p99": "the same, 99th percentile",
    "change first": "the first change is at all peers after, ms",
    "change later": "a later change is at all peers after, ms",
    "watched": "a change is at a watcher over HTTP, ms",
    "watched p99": "the same over HTTP, 99th percentile",
    "watched first": "the first change is at all watchers after, ms",
    "watched later": "a later change is at all watchers after, ms",
    "used first": "CPU time of the first change at a peer, ms",
    "used later": "CPU time of a later change at a peer, ms",
    "resident": "memory of an idle peer, MiB",
    "private": "private memory of an idle peer, MiB",
    "start": "CPU time of a start, ms",
    "idle": "CPU time of an idle second, ms",
    "put": "CPU time of a PUT of an instance, ms",
    "write": "CPU time of a key write, ms",
    "durable": "CPU time of a durable key write, ms",
    "read": "CPU time of a key read, ms",
    "lookup": "CPU time of a lookup over HTTP, ms",
    "consul lookup": "CPU time of a lookup over Consul's API, ms",
    "http check": "CPU time of an HTTP check, ms",
    "tcp check": "CPU time of a TCP check, ms",
    "cli register": "CPU time of gossamer register, ms",
    "cli lookup": "CPU time of gossamer lookup, ms",
    "join": "CPU time of a join, ms",
    "burst": "CPU time of a burst, s",
    "grown": "memory for an instance of a burst, kB",
    "simulated": "a change is at the last of 1,000 peers, s",
}


class Row(NamedTuple):
    """One line of the table."""

    figure: str
    budget: float | None = None
    """The highest wanted ratio to the released version, or to another program."""
    other: str = ""
    """The other program."""
    extra_ms: float | None = None
    """In place of a ratio: the milliseconds that it may take more than the released version."""

    def __str__(self) -> str:
        return LABELS[self.figure] + (f", beside {self.other}" if self.other else "")


# A hot path may not get worse; this allows for the noise of a measurement.
_NOISE = 1.05
# In milliseconds: users do not feel so much more in a start or a command.
_UNFELT = 25

ROWS = (
    Row("put", _NOISE),
    Row("put", None, "etcd"),
    Row("write", _NOISE),
    Row("write", None, "etcd"),
    Row("durable", _NOISE),
    Row("durable", None, "etcd"),
    Row("read", _NOISE),
    Row("read", None, "etcd"),
    Row("http check", _NOISE),
    Row("tcp check", _NOISE),
    Row("cli register", extra_ms=_UNFELT),
    Row("cli lookup", extra_ms=_UNFELT),
    Row("lookup", _NOISE),
    Row("lookup", None, "etcd"),
    Row("consul lookup", _NOISE),
    Row("join", _NOISE),
    Row("change", _NOISE),
    Row("change cpu", _NOISE),
    Row("change", 0.15, "memberlist"),
    Row("change p99", 0.2, "memberlist"),
    Row("change", None, "memberlist 20 ms"),
    Row("change p99", None, "memberlist 20 ms"),
    Row("change first"),
    Row("change later"),
    Row("watched"),
    Row("watched", None, "memberlist"),
    Row("watched p99", None, "memberlist"),
    Row("watched first"),
    Row("watched later"),
    Row("used first"),
    Row("used later"),
    Row("resident", _NOISE),
    Row("resident", None, "Serf"),
    Row("private", _NOISE),
    Row("private", None, "Serf"),
    Row("start", extra_ms=_UNFELT),
    Row("idle", _NOISE),
    Row("burst", _NOISE),
    Row("grown", _NOISE),
    Row("simulated", _NOISE),
)


# Peers


def measure_change(side: Side, given: Given) -> Figures:
    """Measure the spread of registrations in a mesh."""
    took: list[list[float]] = []
    used = []
    with real_mesh(given.peers, python=side.python, source=side.root / "src") as peers:
        time.sleep(5.0)
        for number in range(given.changes):
            owner = peers[number % given.peers]
            pause(number)
            name = f"i{number}"
            before = sum(cpu(peer.pid) for peer in peers)
            began = owner.ask("register", id=name)["at"]
            # The orders below would take the CPUs from the peers that spread the change.
            time.sleep(0.2)
            used.append(1000 * (sum(cpu(peer.pid) for peer in peers) - before) / len(peers))
            rest = [peer for peer in peers if peer is not owner]
            seen = [peer.ask("seen", id=name, patience=PATIENCE)["at"] for peer in rest]
            took.append([1000 * (each - began) for each in seen])
    return {**spread("change", took), "change cpu": used}


def pause(number: int) -> None:
    """Wait irregularly, so that changes do not follow the phase of the gossip rounds."""
    time.sleep(0.1 + 0.2 * (number * 0.618 % 1))


def spread(part: str, took: Sequence[Sequence[float]]) -> Figures:
    """Return the figures for the time that each change took to each other peer."""
    every = [each for change in took for each in change]
    first, *later = map(max, took)
    ends = {f"{part} first": [first], f"{part} later": later}
    return {part: every, f"{part} p99": [quantile(every, 0.99)], **ends}


def measure_watched(side: Side, given: Given) -> Figures:
    """Measure the spread of registrations to a watcher over HTTP at each peer."""
    with ExitStack() as stack:
        peers: list[RunningPeer] = []
        watchers = stack.enter_context(selectors.DefaultSelector())
        for _ in range(given.peers):
            peer = stack.enter_context(
                running(side, *(["--join", peers[0].gossip] if peers else []))
            )
            host, port = peer.http.rsplit(":", 1)
            watcher = stack.enter_context(socket.create_connection((host, int(port))))
            watcher.sendall(b"GET /v1/watch?service=measured HTTP/1.1\r\nHost: localhost\r\n\r\n")
            watchers.register(watcher, selectors.EVENT_READ, peer)
            peers.append(peer)
        arrivals(watchers, b"event: lookup")
        everywhere(peers, lambda peer: len(peer.members("alive")) == given.peers, PATIENCE)
        time.sleep(5.0)
        took, used = [], []
        for number in range(given.changes):
            owner, name = peers[number % given.peers], f"i{number}"
            pause(number)
            before = sum(cpu(peer.process.pid) for peer in peers)
            # The answer is read afterwards, so that it does not delay reading the events.
            with closing(HTTPConnection(owner.http, timeout=PATIENCE)) as client:
                began = time.monotonic()
                path = f"/v1/services/measured/instances/{name}"
                client.request("PUT", path, b'{"port": 80}', {"Content-Type": "application/json"})
                seen = arrivals(watchers, f'"{name}"'.encode())
                client.getresponse().read()
            took.append([1000 * (at - began) for peer, at in seen.items() if peer is not owner])
            time.sleep(0.2)
            used.append(1000 * (sum(cpu(peer.process.pid) for peer in peers) - before) / len(peers))
    return {**spread("watched", took), "used first": used[:1], "used later": used[1:]}


def arrivals(watchers: selectors.BaseSelector, wanted: bytes) -> dict[RunningPeer, float]:
    """Return when the watcher of each peer has received these bytes."""
    received: defaultdict[RunningPeer, bytes] = defaultdict(bytes)
    seen: dict[RunningPeer, float] = {}
    end = time.monotonic() + PATIENCE
    while len(seen) < len(watchers.get_map()):
        assert time.monotonic() < end, f"only {len(seen)} watchers have received {wanted!r}"
        for key, _ in watchers.select(1.0):
            data = os.read(key.fd, 1 << 16)
            assert data, f"{key.data.name} has ended the watch"
            received[key.data] += data
            if wanted in received[key.data]:
                seen.setdefault(key.data, time.monotonic())
    return seen


def measure_idle(side: Side, given: Given) -> Figures:
    """Measure the start of peers, and then an idle mesh."""
    with ExitStack() as stack:
        seed: RunningPeer | None = None
        pids, started = [], []
        for _ in range(IDLE_PEERS):
            peer = stack.enter_context(running(side, *(("--join", seed.gossip) if seed else ())))
            peer.ask("GET", "/v1/services")
            started.append(1000 * cpu(peer.process.pid))
            pids.append(peer.process.pid)
            seed = seed or peer
        eventually(lambda: len(peer.members("alive")) == IDLE_PEERS, PATIENCE)
        time.sleep(5.0)
        before = [cpu(pid) for pid in pids]
        time.sleep(given.seconds)
        after = [cpu(pid) for pid in pids]
        idle = [1000 * (b - a) / given.seconds for a, b in zip(before, after, strict=True)]
        return {"start": started, "idle": idle, **use_of_memory(pids)}


def use_of_memory(pids: Sequence[int]) -> Figures:
    """Return the figures of the memory of these processes."""
    used = [memory(pid) for pid in pids]
    return {"resident": [each.resident for each in used], "private": [e.private for e in used]}


def measure_burst(side: Side, given: Given) -> Figures:
    """Let all peers of a mesh register many instances at the same time."""

    def is_everywhere() -> bool:
        pairs = product(peers, peers)
        return all(a.ask("count", service=b.name)["instances"] == BURST for a, b in pairs)

    with real_mesh(BURST_PEERS, python=side.python, source=side.root / "src") as peers:
        time.sleep(2.0)
        before = [(cpu(peer.pid), memory(peer.pid).resident) for peer in peers]
        for peer in peers:
            peer.order("fill", service=peer.name, instances=BURST)
        for peer in peers:
            peer.read()
        eventually(is_everywhere, PATIENCE, pause=0.5)
        time.sleep(2.0)
        after = [(cpu(peer.pid), memory(peer.pid).resident) for peer in peers]
    pairs = list(zip(before, after, strict=True))
    return {
        "burst": [sum(new[0] - old[0] for old, new in pairs)],
        "grown": [1024 * (new[1] - old[1]) / (BURST * BURST_PEERS) for old, new in pairs],
    }


def simulate(side: Side, _: Given) -> Figures:
    """Simulate a large mesh that loses datagrams."""
    command = [side.python, "-c", PROGRAM, "simulate", "propagate", "--json"]
    command += ["--peers", "1000", "--loss", "0.05"]
    environment = {**os.environ, "PYTHONPATH": str(side.root / "src")}
    report = json.loads(subprocess.check_output(command, env=environment))
    return {"simulated": [report["convergence"]["everybody"]["p99"]]}


# Other programs


def measure_memberlist(program: str, given: Given, flags: Sequence[str] = ()) -> Figures:
    """Measure the spread of messages among memberlist's members."""
    command = [program, "-peers", str(given.peers), "-changes", str(given.changes), *flags]
    # On a busy machine, members may lose contact with the others, and the run then fails.
    for _ in range(MEMBERLIST_ATTEMPTS):
        done = subprocess.run(command, stdout=subprocess.PIPE, check=False)
        if done.returncode == 0:
            break
    else:
        return {}
    took = json.loads(done.stdout)
    p99 = [quantile(took, 0.99)]
    return {"change": took, "change p99": p99, "watched": took, "watched p99": p99}


def measure_serf(program: str, _: Given) -> Figures:
    """Measure the memory of idle agents of Serf."""
    with ExitStack() as stack:
        seed, rpc, pids = "", "", []
        for number in range(IDLE_PEERS):
            bind, rpc = free_address(), free_address()
            command = [program, "agent", f"-node=p{number}", f"-bind={bind}", f"-rpc-addr={rpc}"]
            command += [f"-retry-join={seed}", "-retry-interval=1s"] if seed else []
            agent = subprocess.Popen(command, stdout=subprocess.DEVNULL)
            stack.callback(agent.wait)
            stack.callback(agent.kill)
            pids.append(agent.pid)
            seed = seed or bind
        members = [program, "members", f"-rpc-addr={rpc}"]

        def is_complete() -> bool:
            listed = subprocess.run(members, capture_output=True, check=False).stdout
            return listed.count(b"alive") == IDLE_PEERS

        eventually(is_complete, PATIENCE, pause=0.5)
        time.sleep(5.0)
        return use_of_memory(pids)


# All together

PARTS: Mapping[str, Callable[[Side, Given], Figures]] = {
    "change": measure_change,
    "watched": measure_watched,
    "idle": measure_idle,
    "http": measure_http,
    "checks": measure_checks,
    "commands": measure_commands,
    "join": measure_join,
    "burst": measure_burst,
    "simulated": simulate,
}
SHORT = ("http", "checks", "commands", "join", "idle", "change")


class OtherProgram(NamedTuple):
    """A program to compare with."""

    name: str
    parts: set[str]
    find: Callable[[], str | None]
    """Finds or builds it."""
    measure: Callable[[str, Given], Figures]


OTHERS = (
    OtherProgram("memberlist", {"change", "watched"}, others.memberlist, measure_memberlist),
    OtherProgram(
        "memberlist 20 ms",
        {"change"},
        others.memberlist,
        partial(measure_memberlist, flags=["-interval=20ms"]),
    ),
    OtherProgram("Serf", {"idle"}, others.serf, measure_serf),
    OtherProgram("etcd", {"http"}, others.etcd, measure_etcd),
)


def measure(
    part: str, sides: Sequence[Side], programs: Sequence[OtherProgram], given: Given, found: Found
) -> None:
    """Measure a part for the checkouts in turn, and for the other programs."""
    measured = [(side.label, partial(PARTS[part], side)) for side in sides]
    for name, parts, find, measure_other in programs:
        # One run of memberlist serves two parts.
        if part not in parts or (name, part) in found:
            continue
        if program := find():
            measured.append((name, partial(measure_other, program)))
        else:
            sys.stderr.write(
                f"{name} is left out: benchmarks/support/others.py says how to get it\n"
            )
    for trial in range(1 if part == "simulated" else given.trials):
        # The other programs do not change, and a rough ratio to them is enough.
        for name, run in measured if trial == 0 else measured[: len(sides)]:
            sys.stderr.write(f"{time.strftime('%H:%M:%S')} {part}, trial {trial + 1}: {name}\n")
            for figure, values in run(given).items():
                if values:
                    found[name, figure].append(median(values))


def show(
    found: Mapping[tuple[str, str], Sequence[float]], before: str, compared: Container[str]
) -> str:
    """Return the rows for `compared`, and the figure that is worst against its budget."""
    lines = [f"{'':64}{before:>10}{'now':>10}{'ratio':>8}{'budget':>8}"]
    used: dict[str, float] = {}
    for row in ROWS:
        baseline = row.other or before
        theirs, ours = found.get((baseline, row.figure)), found.get(("now", row.figure))
        if not ours or baseline not in compared:
            continue
        if not theirs:
            lines.append(f"{row!s:64}{'?':>10}{median(ours):10.4g}  {baseline} was not measured")
            continue
        ratio = median(ours) / median(theirs) if row.other else median(map(truediv, ours, theirs))
        line = f"{row!s:64}{median(theirs):10.4g}{median(ours):10.4g}{ratio:8.2f}"
        if row.extra_ms is not None:
            extra, usual = median(map(sub, ours, theirs)), median(theirs)
            line += f"{row.extra_ms:+5.0f} ms"
            verdict = f"{row}: {extra:+.0f} ms, budget {row.extra_ms:+.0f} ms"
            used[verdict] = (usual + extra) / (usual + row.extra_ms)
        elif row.budget is not None:
            line += f"{row.budget:8.2f}"
            used[f"{row}: {ratio:.2f}, budget {row.budget}"] = ratio / row.budget
        lines.append(line)
    if not used:
        return "\n".join([*lines, ""])
    worst = max(used, key=lambda each: used[each])
    return "\n".join([*lines, "", f"Worst against its budget: {worst}", ""])


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    baseline = parser.add_mutually_exclusive_group()
    baseline.add_argument("--alone", action="store_true", help="compare only with other programs")
    baseline.add_argument("--against", type=Path, help="another checkout, instead of the released")
    parser.add_argument("--only", nargs="+", choices=PARTS, help="measure only these parts")
    parser.add_argument("--all", action="store_true", help="also simulate 1,000 peers")
    parser.add_argument("--short", action="store_true", help="the main rows, beside etcd")
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--peers", type=int, default=64, help="real peers that a change reaches")
    parser.add_argument("--changes", type=int, help="in each trial: 30, or 12 with --short")
    parser.add_argument("--seconds", type=float, default=6.0, help="of an idle mesh")
    args = parser.parse_args()

    # With this, Python would compile all modules anew at each start.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    parts = [part for part in PARTS if part != "simulated" or args.all]
    programs = list(OTHERS)
    if args.short:
        parts, programs = list(SHORT), [other for other in OTHERS if other.name == "etcd"]
    sides = [Side("now", ROOT)]
    if args.against is not None:
        sides.insert(0, Side("before", args.against.resolve()))
    elif not args.alone:
        sides.insert(0, Side("released", released()))
    BUILT.mkdir(parents=True, exist_ok=True)
    given = Given(args.trials, args.peers, args.changes or (12 if args.short else 30), args.seconds)
    found: Found = defaultdict(list)
    for part in args.only or parts:
        measure(part, sides, programs, given, found)
    compared = {side.label for side in sides} | {program.name for program in programs}
    sys.stdout.write(show(found, "other" if args.alone else sides[0].label, compared))


if __name__ == "__main__":
    main()
