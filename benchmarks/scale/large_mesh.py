"""What a real peer pays in a mesh of thousands of members, for each kind of event.

    python -m benchmarks large_mesh                    5,000 members with 200,000 instances
    python -m benchmarks large_mesh --members 1000 5000 --instances 20000 200000 --against DIR
    python -m benchmarks large_mesh --members 1000 --steps zone --profile DIR -- --data-dir DIR2

The other members are light ones (light_members.py). The peer's program uses three services.
A step lasts until the peer has the digest of the mesh and has become quiet. Its figures are:

    CPU         the peer's CPU time, less that of an idle peer which answers the same pings
    took        the time until the peer had the digest; in a join, until its lookups were complete
    pause       the longest wait for the answer to a ping, of 50 a second
    busy        the most CPU time that the peer used during one such wait. A ping also waits
                for the datagrams before it; turns.py measures single turns of the loop
    memory      resident, after the step

Options behind `--` go to `gossamer run`. It needs Linux.
"""

import argparse
import json
import os
import pstats
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from itertools import product
from pathlib import Path
from typing import NamedTuple

from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.light_members import LARGE, LARGE_SERVICE, REAL, SEAL, LightMesh, name_of
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu, memory
from benchmarks.support.report import say
from gossamer.gossip.messages import Ack, Ping, decode_body, encode_body
from gossamer.gossip.state import Status

STEPS = ("idle", "member", "rollout", "members", "metrics", "dashboard", "zone", "second")
PATIENCE = 180.0
PING_EVERY = 0.02
# Single events are repeated, since one is lost in the noise.
REPEATS = 20
USED = (LARGE_SERVICE, "service-1", "service-2")
RUN = "from gossamer.cli import main; main()"
PROFILED = """
import cProfile, os, signal, time
def begin(*_):
    global profile
    profile = cProfile.Profile(time.thread_time)
    profile.enable()
def end(*_):
    profile.dump_stats({file!r} + "~")
    os.rename({file!r} + "~", {file!r})
signal.signal(signal.SIGUSR1, begin)
signal.signal(signal.SIGUSR2, end)
begin()
"""


class Cost(NamedTuple):
    """The figures of one step, in seconds and MiB."""

    processor: float
    took: float
    pause: float
    busy: float
    memory: float


class RealPeer:
    """A process of `gossamer run`, and pings that watch it."""

    def __init__(self, side: Side, name: str, seed: str, given: argparse.Namespace) -> None:
        self.profile = given.profile and given.profile / f"{name}.prof"
        code = (PROFILED.format(file=str(self.profile)) if self.profile else "") + RUN
        command = [side.python, "-c", code, "run", "--json", "--name", name, "--zone", "zone-0"]
        command += ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--join", seed]
        self.began = time.monotonic()
        variables = os.environ | {"PYTHONPATH": str(side.root / "src")}
        log = None if given.log else subprocess.DEVNULL
        self.process = subprocess.Popen(
            [*command, *given.options], stdout=subprocess.PIPE, stderr=log, env=variables
        )
        ready = json.loads(
            self.process.stdout.readline() or sys.exit("No peer started; see --log.")
        )
        self.gossip, self.http = ready["gossip"], ready["http"]
        host, _, port = self.gossip.rpartition(":")
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.connect((host, int(port)))
        self._epoch = self._sequence = 0
        self._waiting: dict[int, tuple[float, float]] = {}
        self.digest = b""
        self.pause = self.busy = 0.0

    def close(self) -> None:
        """End the process."""
        self.process.kill()
        self.process.communicate()
        self._socket.close()

    def cpu(self) -> float:
        """Return its CPU time so far."""
        return cpu(self.process.pid)

    def get(self, path: str) -> bytes | None:
        """Return the body of an answer; None if its status is not 200."""
        with closing(HTTPConnection(self.http, timeout=PATIENCE)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.read() if answer.status == 200 else None

    def ping(self) -> None:
        """Send a ping, and receive answers until the next one is due."""
        self._sequence += 1
        self._waiting[self._sequence] = (time.monotonic(), self.cpu())
        body = encode_body("outside", 1, [Ping(self._sequence, "")], [])
        self._socket.send(SEAL.seal(body, self._epoch))
        until = time.monotonic() + PING_EVERY
        with suppress(TimeoutError):
            while (left := until - time.monotonic()) > 0:
                self._socket.settimeout(left)
                answer = decode_body(SEAL.open(self._socket.recv(2048))[1])
                self._epoch = answer.epoch
                for ack in answer.messages:
                    if isinstance(ack, Ack) and ack.sequence in self._waiting:
                        sent, used = self._waiting.pop(ack.sequence)
                        self.pause = max(self.pause, time.monotonic() - sent)
                        self.busy = max(self.busy, self.cpu() - used)
                        self.digest = ack.digest


class Run:
    """The steps, for one checkout and one size."""

    def __init__(self, side: Side, members: int, instances: int, given: argparse.Namespace) -> None:
        self.side, self.members, self.instances, self.given = side, members, instances, given
        self.costs: dict[str, Cost] = {}
        self.stack = ExitStack()
        # The share of a core that an idle peer needs while it is pinged.
        self.baseline = 0.0

    def run(self) -> dict[str, Cost]:
        """Run the join and the chosen steps; return their costs by title."""
        say(f"\n{self.side.label}: {self.members:,} members, {self.instances:,} instances")
        say(f"{'':44}{'CPU':>12}{'took':>10}{'pause':>10}{'busy':>10}{'memory':>10}")
        with self.stack:
            mesh = LightMesh(self.members, self.instances, self.given.zones, REPEATS)
            self.mesh = self.stack.enter_context(closing(mesh))
            self.thread = self.stack.enter_context(ThreadPoolExecutor(1))
            self.join("join", "{}:{}".format(*mesh.addresses[0]))
            self.wait(self.given.seconds)
            began, used = time.monotonic(), self.peer.cpu()
            self.wait(self.given.seconds)
            self.baseline = (self.peer.cpu() - used) / (time.monotonic() - began)
            for step in STEPS:
                if step in self.given.steps:
                    getattr(self, f"step_{step}")()
        return self.costs

    # Measuring

    def until(self, condition: Callable[[], object]) -> None:
        """Ping the peer until a condition holds."""
        deadline = time.monotonic() + PATIENCE
        while not condition():
            if time.monotonic() > deadline:
                sys.exit(f"The peer has not finished this step after {PATIENCE:.0f} s.")
            self.mesh.flush()
            self.peer.ping()

    def wait(self, seconds: float) -> None:
        """Ping the peer for some time."""
        end = time.monotonic() + seconds
        self.until(lambda: time.monotonic() >= end)

    def get(self, path: str) -> bytes | None:
        """Send a request, and ping the peer until it has answered."""
        answer = self.thread.submit(self.peer.get, path)
        self.until(answer.done)
        return answer.result()

    def paced(self, actions: Iterable[Callable[[], object]], seconds: float) -> None:
        """Do the actions at equal intervals, within some time."""
        actions, began = list(actions), time.monotonic()
        for number, action in enumerate(actions):
            self.wait(began + seconds * number / len(actions) - time.monotonic())
            action()

    def agrees(self) -> bool:
        """Whether the peer has the digest of the mesh."""
        return self.peer.digest == self.mesh.view.digest

    def is_quiet(self) -> bool:
        """Whether the peer uses little more of a core than in idleness."""
        used, span = self.peer.cpu(), self.given.seconds / 4
        self.wait(span)
        allowed = 0.3 if self.peer.profile else 0.06  # a profile makes the pings expensive
        return self.peer.cpu() - used < span * (self.baseline + allowed)

    @contextmanager
    def measured(self, title: str, times: float = 1, *, start: bool = False) -> Iterator[None]:
        """Measure what happens inside, `times` times; with `start`, since the process began."""
        peer = self.peer
        if peer.profile and not start:
            peer.process.send_signal(signal.SIGUSR1)
        began, used = (peer.began, 0.0) if start else (time.monotonic(), peer.cpu())
        peer.pause = peer.busy = 0.0
        yield
        self.until(self.agrees)
        took = time.monotonic() - began
        self.until(self.is_quiet)
        used = max(0.0, peer.cpu() - used - self.baseline * (time.monotonic() - began))
        self.note(title, used / times, took / times)

    def note(self, title: str, used: float, took: float) -> None:
        """Store and print the figures of a step, and its profile."""
        peer = self.peer
        cost = Cost(used, took, peer.pause, peer.busy, memory(peer.process.pid).resident)
        self.costs[title] = cost
        say(
            f"{title:44}{cost.processor * 1000:9,.1f} ms{took:8.2f} s{cost.pause * 1000:7.0f} ms"
            f"{cost.busy * 1000:7.0f} ms{cost.memory:6.0f} MiB",
        )
        if peer.profile:
            peer.process.send_signal(signal.SIGUSR2)
            self.until(peer.profile.exists)
            words = "-".join(title.replace("/", "").replace(",", "").split())
            name = f"{self.side.label}-{self.members}-{self.instances}-{words}"
            file = peer.profile.replace(peer.profile.with_name(f"{name}.prof"))
            with file.with_suffix(".txt").open("w") as text:
                stats = pstats.Stats(str(file), stream=text).strip_dirs()
                stats.sort_stats("tottime").print_stats(30).sort_stats("cumtime").print_stats(70)

    def count(self, service: str) -> int:
        """Return the number of instances in a lookup."""
        return len(json.loads(self.get(f"/v1/services/{service}") or "{}").get("instances", ()))

    # The steps

    def join(self, title: str, seed: str) -> None:
        """Start a peer; it is the one that is measured from now on."""
        name = f"{REAL}-{len(self.mesh.view.real)}"
        self.peer = self.stack.enter_context(closing(RealPeer(self.side, name, seed, self.given)))
        with self.measured(title, start=True):
            self.until(self.agrees)
            self.until(lambda: self.get("/health/ready") or self.wait(0.1))
            large = min(LARGE, self.members, self.instances)
            self.until(lambda: self.count(LARGE_SERVICE) == large or self.wait(0.1))
            for service in USED[1:]:
                self.count(service)

    def step_idle(self) -> None:
        """Measure without pings, which would cost more than all else."""
        peer, seconds = self.peer, 5 * self.given.seconds
        if peer.profile:
            peer.process.send_signal(signal.SIGUSR1)
        used = peer.cpu()
        time.sleep(seconds)
        used, peer.pause, peer.busy = peer.cpu() - used, 0.0, 0.0
        self.wait(self.given.seconds / 2)
        self.note("an idle second", used / seconds, 1.0)

    def step_member(self) -> None:
        """Let members without instances come, and leave."""
        mesh, numbers = self.mesh, range(self.members, self.members + REPEATS)
        with self.measured("a member comes", REPEATS):
            updates = [mesh.alive(number).encode() for number in numbers]
            self.paced((partial(mesh.spread, [each]) for each in updates), self.given.seconds)
        with self.measured("a member goes", REPEATS):
            self.paced((partial(mesh.say, n, Status.LEFT) for n in numbers), self.given.seconds)

    def step_rollout(self) -> None:
        """Replace each instance of the large service, which the peer's program uses."""
        mesh, count = self.mesh, min(LARGE, self.members, self.instances)

        def renew(number: int) -> None:
            mesh.write(number, [mesh.instance(number, 2), (mesh.instance(number)[0], None)])

        with self.measured("a rollout of up to 1,000 instances"):
            self.paced((partial(renew, n) for n in range(count)), 2 * self.given.seconds)
        if self.count(f"{LARGE_SERVICE}?tag=v2") != count:
            sys.exit("The peer does not show the instances of the rollout.")

    def ask(self, title: str, *paths: str) -> None:
        """Measure requests, the first time and later."""
        for suffix, times in ((", first", 1), (", again", 3)):
            with self.measured(title + suffix, times):
                for path in paths * times:
                    if self.get(path) is None:
                        sys.exit(f"The peer refuses GET {path}.")

    def step_members(self) -> None:
        """Ask what `gossamer members` asks."""
        self.ask("members", "/v1/members")

    def step_metrics(self) -> None:
        """Ask what Prometheus asks."""
        self.ask("/metrics", "/metrics")

    def step_dashboard(self) -> None:
        """Ask what the first screen asks, and what it asks after a change."""
        self.ask("the dashboard opens", "/v1/overview", "/v1/events?last=200")
        lists = "/v1/instances/by-service?limit=50", "/v1/instances?limit=50"
        self.ask("its lists of services and instances", *lists)
        version = json.loads(self.get("/v1/overview"))["version"]
        with self.measured("the dashboard follows a change", 3):
            for release in range(3, 6):
                self.mesh.write(0, [self.mesh.instance(self.instances, release)])
                self.until(self.agrees)
                version = json.loads(self.get(f"/v1/overview?since={version}"))["version"]

    def step_zone(self) -> None:
        """Cut off the last zone: three members accuse each of its members, and then it is dead."""
        mesh, seconds = self.mesh, self.given.seconds
        numbers = range(mesh.zones - 1, self.members, mesh.zones)
        accusers = [name_of(number * mesh.zones) for number in range(3)]
        with self.measured("a zone is cut off"):
            mesh.silence(numbers)
            accusations = product(accusers, numbers)
            self.paced((partial(mesh.say, n, Status.SUSPECT, by) for by, n in accusations), seconds)
            deaths = [partial(mesh.say, n, Status.DEAD, accusers[0]) for n in numbers]
            # A mesh repeats its rumors. A death that a peer misses costs it a whole suspicion.
            self.paced(deaths, seconds)
            self.until(lambda: self.wait(0.1) or self.agrees() or self.paced(deaths, seconds))
        with self.measured("a second without that zone", 2 * seconds):
            self.wait(2 * seconds)
        with self.measured("the zone returns"):
            mesh.silence(())
            self.paced((partial(mesh.say, n, Status.ALIVE) for n in numbers), seconds)

    def step_second(self) -> None:
        """Let a second real peer join through the first, which is in its zone and serves it."""
        first, used = self.peer, self.peer.cpu()
        self.baseline = 0.0
        self.join("a second peer joins through it", first.gossip)
        say(f"{'  which costs the first':44}{(first.cpu() - used) * 1000:9,.1f} ms")


def print_table(runs: dict[tuple[str, int, int], dict[str, Cost]]) -> None:
    """Print the costs by members and by instances, in Markdown."""
    sides = len({label for label, _, _ in runs})
    titles = [
        f"{label + ': ' if sides > 1 else ''}{members:,} members, {instances:,} instances"
        for label, members, instances in runs
    ]
    all_costs = list(runs.values())
    rows = {
        "joined after": [f"{costs['join'].took:.1f} s" for costs in all_costs],
        "memory after the join": [f"{costs['join'].memory:.0f} MiB" for costs in all_costs],
        "most memory": [f"{max(c.memory for c in costs.values()):.0f} MiB" for costs in all_costs],
        "longest pause": [
            f"{max(c.pause for c in costs.values()) * 1000:,.0f} ms" for costs in all_costs
        ],
    }
    for title in all_costs[0]:
        used = [costs[title].processor * 1000 for costs in all_costs]
        rows[f"CPU time: {title}"] = [f"{ms:,.{int(ms < 10)}f} ms" for ms in used]
    say(f"\n| | {' | '.join(titles)} |\n|{'---|' * (len(titles) + 1)}")
    for title, cells in rows.items():
        say(f"| {title} | {' | '.join(cells)} |")


def main() -> None:
    """Measure each size with each checkout."""
    parser = argument_parser(__doc__)
    option = parser.add_argument
    option("--members", type=int, nargs="+", default=[5000], help="numbers of light members")
    option("--instances", type=int, nargs="+", default=[200_000], help="numbers of instances")
    option("--zones", type=int, default=5, help="the step `zone` cuts off one of them")
    option("--steps", nargs="*", choices=STEPS, default=STEPS[:-1], help="those after the join")
    option("--seconds", type=float, default=2.0, help="the time over which events are spread")
    option("--checkout", type=Path, default=ROOT, help="measure this one")
    option("--against", type=Path, help="measure this checkout as well")
    option("--profile", type=Path, help="write a profile of each step into this directory")
    option("--log", action="store_true", help="show the log of the real peer")
    option("options", nargs="*", help="options of `gossamer run`")
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the real peer is ended too
    if given.zones < 2 or not 3 * given.zones <= min(given.members) <= max(given.members) < 20_000:
        parser.error("it needs two zones or more, three members in each, and fewer than 20,000")
    if given.profile:
        given.profile = given.profile.resolve()
        given.profile.mkdir(parents=True, exist_ok=True)
    sides = [Side("this", given.checkout.resolve())]
    sides += [Side("other", given.against.resolve())] if given.against else []
    runs = {
        (side.label, members, instances): Run(side, members, instances, given).run()
        for members, instances, side in product(given.members, given.instances, sides)
    }
    print_table(runs)


if __name__ == "__main__":
    main()
