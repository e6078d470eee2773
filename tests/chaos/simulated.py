"""Runs the faults, the services and the checker of chaos on a virtual clock.

A seed repeats its run exactly. Services call the registries directly, without HTTP.
The exit code is 1 if a promise is broken.
"""

import argparse
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from math import inf, nextafter
from pathlib import Path
from random import Random

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from virtual.registries import Registries

from gossamer.peers.model import NotFound, Registration
from gossamer.peers.state.registry import Registry
from gossamer.simulations import Mesh, UniformLatency
from gossamer.simulations.mesh.disks import TimedDisks
from gossamer.simulations.network import Guard, OnLink, PacketLoss

from .__main__ import say
from .agreement import come_to_rest, has_right_members
from .checker import Breach, disagreement, judge
from .clients import SERVICES, Service
from .faults import KINDS, Faults
from .history import Action, Answer, History, Life, Request, Round
from .hosts import Peer
from .interfaces import REFUSED

_KINDS = [kind for kind in KINDS if kind != "full"]
_SERVICE = "orders"
_READ_INTERVAL = 0.05


class VirtualHistory(History):
    """A history on the clock of a mesh."""

    def __init__(self, mesh: Mesh) -> None:
        super().__init__(origin=mesh.now)
        self._mesh, self._latest = mesh, 0.0

    def now(self) -> float:
        """Return a strictly increasing time: calls take none, but the checker needs their order."""
        self._latest = max(self._mesh.now - self.origin, nextafter(self._latest, inf))
        return self._latest


class SimulatedHost:
    """Stands in for `hosts.Host`, which describes the methods."""

    exit_code = None  # an error in a simulated peer raises

    def __init__(self, site: "SimulatedSite", number: int) -> None:
        self._site = site
        self._letter = self.name = "abcdef"[number]
        self._lives = self._disks = 0
        self._skew = 0.0
        self._guard: Guard | None = None
        self.address, self.zone = (f"10.0.0.{number + 1}", 7940), f"z{number // 2 + 1}"
        self.is_up = self.is_paused = False
        self.weight = 1

    @property
    def disk(self) -> str:
        return f"{self._letter}/{self._disks}"

    @property
    def registry(self) -> Registry:
        return self._site.registries[self.process]

    @property
    def is_responsive(self) -> bool:
        return self.is_up and not self.is_paused

    def start(self, seeds: Sequence["SimulatedHost"] = ()) -> None:
        site, mesh = self._site, self._site.mesh
        site.sleep(site.random.uniform(0.3, 2.5))  # as long as a real process needs
        if self.name not in mesh.peers:
            self.process = mesh.add(self.name, address=self.address, start=False, zone=self.zone)
        self._lives += 1
        from_disk = self.process in site.disks.of
        life = Life(f"{self.name}.{self._lives}", self.disk, site.history.now(), from_disk)
        site.history.lives.append(life)
        self.peer = Peer(life, self.address[0], http=0, consul=0)
        self.process.skew = self._skew
        self.process.start([host.address for host in seeds or site.hosts if host is not self])
        self.is_up = True

    def send(self, number: signal.Signals) -> None:
        self.is_paused = number == signal.SIGSTOP
        self.is_up = number in {signal.SIGSTOP, signal.SIGCONT}
        self.peer.life.killed = number == signal.SIGKILL
        handlers = {
            signal.SIGSTOP: self.process.pause,
            signal.SIGCONT: self.process.resume,
            signal.SIGKILL: self.process.crash,
            signal.SIGTERM: self.process.leave,
        }
        handlers[number]()

    def wait(self) -> None:
        self._site.mesh.run_until(lambda: not self.process.running, 60)
        self._site.disks.unmount(self.process)
        self.peer.life.ended = self._site.history.now()

    def lose_disk(self, *, rename: bool = False) -> None:
        self._site.history.lost_disks[self.disk] = self._site.history.now()
        del self._site.disks.of[self.process]
        self._disks += 1
        if rename:
            self.name = f"{self._letter}{self._disks}"

    def move_clocks(self, *, ahead: float = 0, slept: float = 0) -> None:
        self._skew += ahead  # all peers share one monotonic clock, so a sleep is only a pause

    def drop(self, senders: list["SimulatedHost"], protocol: str, percent: int) -> None:
        if self._guard is not None:
            self._guard.remove()
        fabric = self._site.mesh.fabric
        link = [host.address[0] for host in senders], [self.address[0]]
        if percent < 100:
            self._guard = fabric.add(OnLink(PacketLoss(percent / 100), *link))
        else:
            kind = {"": None, "udp": "udp", "tcp": "stream"}[protocol]
            self._guard = fabric.cut_one_way(*link, kind=kind) if senders else None

    def read(self) -> Answer:
        """Return the instances that the peer shows."""
        lookup, now = self.registry.lookup(_SERVICE, all=True), self._site.history.now()
        shown = {
            instance.id: {
                "value": instance.metadata["v"],
                "override": instance.override and instance.override.reason,
                "status": instance.own_status,
            }
            for instance in lookup
        }
        reasons = [reason.code for reason in lookup.reasons]
        return Answer(now, now, self.peer.life.name, "instances", shown, reasons)


class SimulatedSite:
    """Stands in for `hosts.Site`."""

    def __init__(self, seed: int) -> None:
        self.random = Random(f"{seed} site")
        latency = UniformLatency(0.0005, self.random.choice([0.002, 0.03, 0.1]))
        self.mesh = Mesh(seed, trace=False, keep_history=False, latency=latency)
        self.sleep = self.mesh.run_for
        self.disks = TimedDisks()
        self.registries = Registries(self.mesh, disks=self.disks)
        self.history = VirtualHistory(self.mesh)
        self.hosts = [SimulatedHost(self, number) for number in range(6)]

    def spawn(self, task: Iterator[float]) -> None:
        """Run an endless generator, which yields the seconds until its next step."""
        self.mesh.clock.call_at(self.mesh.now + next(task), self.spawn, task)

    def wait_until_ready(self, hosts: list[SimulatedHost]) -> None:
        with suppress(TimeoutError):  # the wait for agreement reports it
            self.mesh.run_until(
                lambda: all(host.registry.readiness.joined for host in hosts), 90, step=0.2
            )


class SimulatedClients:
    """Stands in for `clients.Clients`, and starts the services and the readers."""

    def __init__(self, site: SimulatedSite, seed: int) -> None:
        self.site, self.history, self.seed = site, site.history, seed
        self.deciding = False
        for subject, _, steps in SERVICES:
            site.spawn(SimulatedService(self, subject, "native", steps).task())
        for host in site.hosts:
            site.spawn(self._watch(host))

    def _watch(self, host: SimulatedHost) -> Iterator[float]:
        previous = None
        while True:
            yield _READ_INTERVAL
            if host.is_responsive:
                lookup = host.registry.lookup(_SERVICE, all=True)
                if (lookup.index, lookup.reasons) != previous:
                    previous = lookup.index, lookup.reasons
                    self.history.answers.append(host.read())


class SimulatedService(Service):
    """A service whose requests are calls of a registry."""

    def task(self) -> Iterator[float]:
        while True:
            yield self._next_pause()
            self._step()

    def _ask(
        self, host: SimulatedHost, interface: str, action: Action, value: str | None = None
    ) -> int:
        if not host.is_responsive:
            return REFUSED
        status, outcome = 200, "acknowledged"
        try:
            self._call(host.registry, action, value, host.process.now)
        except NotFound:
            status, outcome = 404, "refused"
        host.process.drain()
        history, life = self._clients.history, host.peer.life.name
        now = history.now()
        history.requests.append(Request(now, now, life, self._subject.name, action, value, outcome))
        return status

    def _call(self, registry: Registry, action: Action, value: str | None, now: float) -> None:
        key = _SERVICE, self._subject.name
        match action:
            case "register":
                registration = Registration(
                    service=_SERVICE,
                    id=self._subject.name,
                    address="192.0.2.1",
                    port=80,
                    metadata={"v": value},
                    ttl=self._subject.ttl or None,
                    permanent=self._subject.kind == "permanent" or None,
                    source="http",
                )
                registry.register(registration, now)
            case "heartbeat":
                registry.heartbeat(*key, now)
            case "deregister":
                registry.deregister(*key, now)
            case "report":
                registry.report(*key, value, now=now)
            case "override" if value is None:
                registry.clear_status(*key, now=now)
            case "override":
                registry.set_status(*key, "OUT_OF_SERVICE", reason=value, now=now)


def ask_all(site: SimulatedSite, this: Round) -> str:
    """Record the answers of all peers as the round's last ones; return why they are not at rest."""
    this.final, this.incarnations = [], {}
    for host in site.hosts:
        life, gossip = host.peer.life.name, host.process.gossip
        statuses = {name: member.status.name.lower() for name, member in gossip.members.items()}
        if not has_right_members(site, statuses | {host.name: "alive"}):
            return f"{life} lists {statuses}"
        this.incarnations[life] = f"{gossip.epoch}/{gossip.incarnation}"
    this.final = [host.read() for host in site.hosts]
    return disagreement(this.final)


def describe(host: SimulatedHost, subject: str) -> str:
    """Return what a peer shows of an instance, and the records and remote ops behind that."""
    parts = [f"{host.peer.life.name} shows {host.read().shown.get(subject)}"]
    view = host.registry._view
    if (entry := view.entry((_SERVICE, subject))) is not None:
        for owner, record in sorted(entry.records.items()):
            parts.append(
                f"{owner}{'' if view.is_here(owner) else ' (away)'}:"
                f" {dict(record.metadata)['v']}@{record.stamp:x}"
                f" {record.status}@{record.report_stamp:x}"
                f" {record.override and record.override.reason}@{record.override_stamp:x}"
            )
        for writer, op in [*entry.remote_ops.items(), *entry.reports.items()]:
            kind = "expiry" if op.is_expiry else op.kind
            parts.append(f"{writer} to {op.owner}: {kind}@{op.stamp:x}")
    return " | ".join(parts)


def trace(site: SimulatedSite, subject: str) -> Iterator[float]:
    """Print the faults, the requests for an instance, and its changes at each peer."""
    history, states = site.history, {}
    while True:
        since, known_requests = history.now(), len(history.requests)
        yield _READ_INTERVAL
        lines = [event for this in history.rounds for event in this.events if event[0] > since]
        lines += [
            (request.start, f"{request.life}: {request.action}({request.value}) {request.outcome}")
            for request in history.requests[known_requests:]
            if request.subject == subject
        ]
        for host in site.hosts:
            if host.is_responsive and (state := describe(host, subject)) != states.get(host):
                states[host] = state
                lines.append((history.now(), f"  {state}"))
        for time, text in sorted(lines):
            say(f"{time:8.3f} s  {text}")


def run(seed: int, kinds: list[str], rounds: int, traced: str = "") -> Iterator[tuple[str, Breach]]:
    """Bring rounds of faults; yield each broken promise with the kind of its round."""
    site = SimulatedSite(seed)
    history, faults = site.history, Faults(site, seed, site.wait_until_ready)
    history.rounds.append(Round(0.0, outage=True))
    for host in site.hosts:
        host.start()
    site.wait_until_ready(site.hosts)
    clients = SimulatedClients(site, seed)
    if traced:
        site.spawn(trace(site, traced))
    for number, kind in enumerate(["start", *islice(faults.rounds(kinds), rounds)]):
        clients.deciding = True
        if kind == "start":
            site.sleep(3)
        else:
            history.rounds.append(Round(history.now()))
            getattr(faults, kind)()
        clients.deciding = False
        come_to_rest(site, ask_all)
        yield from ((kind, breach) for breach in judge(history, number))
        if history.rounds[-1].unrest:
            return


def main(arguments: list[str]) -> int:
    """Run each seed, and return the exit code."""
    parser = argparse.ArgumentParser("python -m tests.chaos.simulated", description=__doc__)
    add, subjects = parser.add_argument, [subject.name for subject, _, _ in SERVICES]
    add("--seeds", nargs=2, type=int, required=True, metavar=("FROM", "TO"), help="without TO")
    add("--only", nargs="+", choices=_KINDS, default=_KINDS, help="bring only these faults")
    add("--rounds", type=int, default=len(_KINDS), help="for each seed (default: %(default)s)")
    add("--trace", choices=subjects, metavar="SUBJECT", help="follow an instance, such as leased-1")
    options = parser.parse_args(arguments)
    seeds, failed = range(*options.seeds), set()
    if not seeds:
        parser.error("--seeds: TO must be greater than FROM")
    for seed in seeds:
        for kind, breach in run(seed, options.only, options.rounds, options.trace):
            failed.add(seed)
            say("\n".join([f"Seed {seed}, {kind}, broken: {breach.promise}", *breach.story, ""]))
    say(f"Seeds that broke a promise: {sorted(failed) or 'none'} of {len(seeds)}.")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
