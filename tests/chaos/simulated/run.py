"""One run of a plan: its rounds of faults, the wait for agreement, and the trace of a subject."""

from collections.abc import Iterator
from traceback import format_exception
from typing import NamedTuple

from campaigns.containment import strictly
from tests.chaos.__main__ import say
from tests.chaos.agreement import come_to_rest, has_right_members
from tests.chaos.checker import Breach, disagreement, judge
from tests.chaos.faults import KINDS as REAL_KINDS, PARTIAL, SPLITS
from tests.chaos.history import History, Round
from tests.chaos.internal_errors import NO_ERROR

from .ballast import Bystanders, forcing_paths
from .clients import SERVICE, SimulatedClients, read
from .clock_faults import ClockFaults
from .plan import Plan, Turn
from .site import SimulatedHost, SimulatedSite

KINDS = [*(kind for kind in REAL_KINDS if kind != "full"), "restart"]
_TRACE_INTERVAL = 0.05


class SimulatedFaults(ClockFaults):
    """The faults of real hosts, and those that would make their run too long."""

    def bring(self, kind: str, seed: str) -> None:
        """Bring a fault whose choices do not depend on earlier rounds."""
        self._random.seed(seed)
        getattr(self, kind)()

    def restart(self) -> None:
        """Stop peers gracefully for a while, usually in a partition."""
        if is_cut := self._random.random() < 0.7:
            self._cut(SPLITS + PARTIAL)
        self._wait(4, 12)
        hosts = self._random.sample(self._hosts, self._random.randint(1, 3))
        self._terminate(hosts)
        self._wait(0, 1 if is_cut else 15)
        self._start(hosts)
        if is_cut:
            self._wait(0, 2)
            self._heal()


class Result(NamedTuple):
    """A run until the first round that broke a promise."""

    breaches: list[Breach]
    history: History
    turns: list[Turn]


def run(plan: Plan, traced: str = "") -> Result:
    """Bring the rounds of a plan, until one of them breaks a promise."""
    site = SimulatedSite(plan.seed, plan.releases, plan.settings)
    turns: list[Turn] = []
    try:
        with strictly(), forcing_paths(plan.seed, plan.ballast):
            breaches = _run_rounds(site, plan, traced, turns)
    except Exception as error:  # noqa: BLE001 - it is shrunk like any other breach
        breaches = [Breach(NO_ERROR, "", ["".join(format_exception(error))])]
    return Result(breaches, site.history, turns)


def _run_rounds(site: SimulatedSite, plan: Plan, traced: str, turns: list[Turn]) -> list[Breach]:
    history, faults = site.history, SimulatedFaults(site, plan.seed, site.wait_until_ready)
    history.rounds.append(Round(0.0, outage=True))
    for host in site.hosts:
        host.start()
    site.wait_until_ready(site.hosts)
    bystanders = plan.ballast and Bystanders(site, plan.seed, plan.ballast)
    clients = SimulatedClients(site, plan, turns)
    if traced:
        site.spawn(_trace(site, traced))
    for number, kind in ((0, "start"), *plan.rounds):
        clients.round, clients.is_in_fault = number, True
        site.random.seed(f"{plan.seed} site {number}")
        if kind == "start":
            site.sleep(3)
        else:
            history.rounds.append(Round(history.now()))
            faults.bring(kind, f"{plan.seed} {number}")
        clients.is_in_fault = False
        come_to_rest(site, _ask_all)
        if breaches := judge(history, len(history.rounds) - 1):
            return breaches
    return bystanders.check() if bystanders else []


def _ask_all(site: SimulatedSite, this: Round) -> str:
    """Record the answers of all peers as the round's last ones; return why they are not at rest."""
    this.final, this.incarnations = [], {}
    for host in site.hosts:
        life, gossip = host.peer.life.name, host.process.gossip
        statuses = {name: member.status.name.lower() for name, member in gossip.members.items()}
        if not has_right_members(site, statuses | {host.name: "alive"}):
            return f"{life} lists {statuses}"
        this.incarnations[life] = f"{gossip.epoch}/{gossip.incarnation}"
    this.final = [answer for host in site.hosts for answer in read(site, host)]
    return disagreement(this.final)


def _describe(site: SimulatedSite, host: SimulatedHost, subject: str) -> str:
    """Return what a peer shows of a subject, and the records and remote ops behind that."""
    instances, keys = read(site, host)
    parts = [f"{host.peer.life.name} shows {(instances.shown | keys.shown).get(subject)}"]
    view = host.registry._view
    if (entry := view.entry((SERVICE, subject))) is not None:
        for owner, record in sorted(entry.records.items()):
            parts.append(
                f"{owner}{'' if view.is_here(owner) else ' (away)'}:"
                f" {dict(record.metadata)['v']}@{record.stamp:x}"
                f" {record.standing_at(owner).name}"
                f" {record.status}@{record.report_stamp:x}"
                f" {record.override and record.override.reason}@{record.override_stamp:x}"
            )
        for writer, op in [*entry.remote_ops.items(), *entry.reports.items()]:
            kind = "expiry" if op.is_expiry else op.kind
            parts.append(f"{writer} to {op.owner}: {kind}@{op.stamp:x}")
    return " | ".join(parts)


def _trace(site: SimulatedSite, subject: str) -> Iterator[float]:
    """Print the faults, the requests for a subject, and its changes at each peer."""
    history, states = site.history, {}
    while True:
        since, known_requests = history.now(), len(history.requests)
        yield _TRACE_INTERVAL
        lines = [event for this in history.rounds for event in this.events if event[0] > since]
        lines += [
            (request.start, f"{request.life}: {request.action}({request.value}) {request.outcome}")
            for request in history.requests[known_requests:]
            if request.subject == subject
        ]
        for host in site.hosts:
            if host.is_responsive and (state := _describe(site, host, subject)) != states.get(host):
                states[host] = state
                lines.append((history.now(), f"  {state}"))
        for time, text in sorted(lines):
            say(f"{time:8.3f} s  {text}")
