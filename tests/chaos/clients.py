"""The clients: one thread for each instance and each key, and two readers for each host.

A client waits between its decisions, so that the checker knows which one is later. It often
repeats a decision at another peer, since a change that looks like none is easily dropped.
While `deciding` is off, services only keep their registrations alive.
"""

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from random import Random

from .checker import SKEW
from .history import Action, Answer, History, Outcome, Request, Subject
from .hosts import Host, Peer, Site
from .interfaces import LOST, READS, REFUSED, change, parse, send

# How often a service chooses each step. Those that never deregister must keep their overrides.
_STAYS = {"change": 2, "repeat": 3, "override": 4, "report": 3, "rest": 2}
_GOES = {"change": 2, "repeat": 2, "deregister": 2, "override": 1, "rest": 4}
_IDLE = {"change": 1, "repeat": 1, "rest": 25}
_FALLS_SILENT = {"change": 1, "override": 2, "silence": 1, "rest": 4}
_ENDS = {"deregister", "drain"}

SERVICES = [
    (Subject("plain-1", "plain"), "native", _STAYS),
    (Subject("plain-2", "plain"), "native", _GOES),
    *((Subject(f"plain-{number}", "plain"), "native", _IDLE) for number in range(3, 9)),
    (Subject("leased-1", "leased", 10), "native", _STAYS),
    (Subject("leased-2", "leased", 10), "native", _GOES),
    (Subject("leased-3", "leased", 10), "native", _IDLE),
    (Subject("leased-4", "leased", 3), "native", _FALLS_SILENT),
    (Subject("eureka-1", "leased", 10), "Eureka", _STAYS),
    (Subject("eureka-2", "leased", 10), "Eureka", _GOES),
    (Subject("consul-1", "plain"), "Consul", _STAYS),
    (Subject("consul-2", "plain"), "Consul", _GOES),
    (Subject("permanent-1", "permanent"), "native", _STAYS),
    (Subject("permanent-2", "permanent"), "native", _GOES),
    (Subject("permanent-3", "permanent"), "native", _IDLE),
]
# Keys, and how likely a step writes them: some stay as they are for several rounds.
_KEYS = [(Subject(f"key-{number}", "key"), 0.8 if number < 6 else 0.04) for number in range(1, 25)]

# Seconds between two long polls. Instances have the short states, and readers cost most of a run.
_PAUSE = {"instances": 0.1, "keys": 0.3}


def read(history: History, peer: Peer, topic: str, interface: str) -> Answer | None:
    """Return what a peer shows; None if it gives no answer, or refuses to."""
    return _read(history, peer, topic, interface, "")[0]


def _read(
    history: History, peer: Peer, topic: str, interface: str, index: str
) -> tuple[Answer | None, str]:
    path = READS[topic, interface] + (f"&wait=1&index={index}" if index else "")
    start = history.now()
    reply = send(peer, interface, ("GET", path, None))
    if reply.status not in {200, 404}:
        return None, ""
    shown, reasons = parse(topic, interface, reply)
    answer = Answer(start, history.now(), peer.life.name, topic, shown, reasons, interface)
    return answer, reply.headers.get("x-gossamer-index", "")


def add_ballast(peer: Peer) -> None:
    """Register so many other instances at a peer that the others need time to read them."""
    for first in (0, 50):
        operations = [
            {"op": "register", "service": f"other-{n % 10}", "id": f"{peer.address}-{n}", "port": 1}
            for n in range(first, first + 50)
        ]
        send(peer, "native", ("POST", "/v1/batch", {"operations": operations}))


class Clients:
    """Starts, pauses and ends all clients."""

    def __init__(self, site: Site, seed: int) -> None:
        self.site, self.history, self.seed = site, site.history, seed
        self.deciding = False
        self.ended = threading.Event()
        self.errors: list[Exception] = []
        self._clients: list[_Client] = [Service(self, *service) for service in SERVICES]
        self._clients += [Writer(self, subject, rate) for subject, rate in _KEYS]
        self.swapper = _Swapper(self, Subject("swapped", "key"))
        self._clients.append(self.swapper)

    def start(self) -> None:
        """Start the threads; they end with `ended`."""
        jobs: list[Callable[[], None]] = [each.run for each in self._clients]
        for host in self.site.hosts:
            jobs += [partial(self._watch, host, topic) for topic in ("instances", "keys")]
        for job in jobs:
            threading.Thread(target=self._guard, args=(job,), daemon=True).start()

    def pause(self) -> None:
        """End the decisions, and wait for those that are on their way."""
        self.deciding = False
        for each in self._clients:
            with each.busy:
                pass

    def _guard(self, job: Callable[[], None]) -> None:
        try:
            job()
        except Exception as error:  # noqa: BLE001 - the main thread raises it
            self.errors.append(error)

    def _watch(self, host: Host, topic: str) -> None:
        """Follow a peer with long polls, which show short states too; ask a new one often."""
        others = [interface for each, interface in READS if each == topic and interface != "native"]
        peer, index, answers = host.peer, "", 0
        for turn in count():
            if peer is not host.peer:
                peer, index, answers = host.peer, "", 0
            is_new = answers < 40
            answer, index = _read(self.history, peer, topic, "native", "" if is_new else index)
            found = [answer]
            if answer is not None and (is_new or turn % 8 == 0):
                found.append(read(self.history, peer, topic, others[answers % len(others)]))
            self.history.answers.extend(each for each in found if each is not None)
            answers += answer is not None
            if self.ended.wait(0.01 if is_new and answer else _PAUSE[topic]):
                return


class _Client:
    def __init__(self, clients: Clients, subject: Subject) -> None:
        self._clients, self._subject = clients, subject
        self._random = Random(f"{clients.seed} {subject.name}")
        self._numbers = count(1)
        self.busy = threading.Lock()
        clients.history.subjects.append(subject)

    def run(self) -> None:
        while not self._clients.ended.wait(self._next_pause()):
            with self.busy:
                self._step()

    def _next_pause(self) -> float:
        return SKEW + self._random.uniform(0.05, 0.4)

    def _step(self) -> None:
        raise NotImplementedError

    def _any_host(self) -> Host:
        # A request to a stopped peer leaves much open, so these are few.
        hosts = self._clients.site.hosts
        weights = [each.weight if each.is_up and not each.is_paused else 0.15 for each in hosts]
        return self._random.choices(hosts, weights)[0]

    def _ask(
        self,
        host: Host,
        interface: str,
        action: Action,
        value: str | None = None,
        cas: str | None = None,
    ) -> int:
        """Send a change, record it, and return the status."""
        history, peer = self._clients.history, host.peer
        method, path, body = change(interface, self._subject, action, value)
        can_wait = interface == "native" and action not in {"heartbeat", "report"} and not cas
        durable = can_wait and self._random.random() < 0.3
        replicated = can_wait and self._random.random() < (0.4 if action == "write" else 0.1)
        if durable or replicated:
            path += f"?durable={str(durable).lower()}&replicas={2 * replicated}"
        elif cas:
            path += f"?cas={cas}"
        start = history.now()
        status = send(peer, interface, (method, path, body), 6 if replicated or cas else 2).status
        outcome: Outcome = "unsure"
        if 200 <= status < 300:
            outcome = "acknowledged"
        elif status == 404 and action == "write":
            # A deletion counts although the peer shows no value; it waits only for the disk.
            outcome, replicated = "acknowledged", False
        elif status == REFUSED or 400 <= status < 500:
            outcome = "refused"
        elif status == LOST or cas:  # the decider may still get the request
            outcome = "lost"
        asked = start, history.now(), peer.life.name, self._subject.name, action, value
        history.requests.append(Request(*asked, outcome, interface, durable, replicated, cas))
        return status


class Writer(_Client):
    """Writes and deletes one key, at any peer."""

    def __init__(self, clients: Clients, subject: Subject, rate: float) -> None:
        super().__init__(clients, subject)
        self._rate = rate
        self._value: str | None = None

    def _step(self) -> None:
        is_first = self._value is None
        if self._clients.deciding and (is_first or self._random.random() < self._rate):
            step = self._random.choices(["change", "repeat", "delete"], [4, 1, 4])[0]
            if is_first or step == "change":
                self._value = f"v{next(self._numbers)}"
            value = None if step == "delete" and not is_first else self._value
            self._ask(self._any_host(), self._random.choice(["native", "Consul"]), "write", value)


class _Swapper(_Client):
    """Reads one key, and tries to replace that value at two peers at once."""

    def _step(self) -> None:
        if self._clients.deciding:
            self.race()

    def race(self) -> bool:
        """Return whether a writer succeeded."""
        hosts = [self._any_host(), self._any_host()]
        reply = send(hosts[0].peer, "native", ("GET", f"/v1/kv/app/{self._subject.name}", None), 2)
        if reply.status not in {200, 404}:
            return False
        stamp = reply.headers.get("etag", "0").strip('"')

        def swap(host: Host) -> int:
            return self._ask(host, "native", "write", f"v{next(self._numbers)}", stamp)

        with ThreadPoolExecutor() as pool:
            return any(200 <= status < 300 for status in list(pool.map(swap, hosts)))


class Service(_Client):
    """A service with its operator. It stays with one peer for a while, and then takes another."""

    def __init__(
        self, clients: Clients, subject: Subject, interface: str, steps: dict[str, int]
    ) -> None:
        super().__init__(clients, subject)
        self._interface, self._steps = interface, steps
        self._host = self._any_host()
        self._value: str | None = None
        self._silent_for = 0

    def _step(self) -> None:
        step = self._random.choices(list(self._steps), list(self._steps.values()))[0]
        if self._silent_for:
            self._silent_for -= 1
        elif not self._clients.deciding:
            self._beat()
        elif self._value is None:
            if self._random.random() < 0.4 or _ENDS.isdisjoint(self._steps):
                self._register(self._host, f"v{next(self._numbers)}")
        elif step == "silence":
            self._fall_silent()
        elif step in _ENDS:
            # No heartbeat in this step: one at the same moment could keep the instance.
            status = self._ask(*self._operator(), step)
            if status not in {REFUSED, 404}:
                self._value = None
        else:
            self._beat()
            self._decide(step)

    def _fall_silent(self) -> None:
        self._silent_for = 8

    def _decide(self, step: str) -> None:
        if step == "change":
            self._register(self._host, f"v{next(self._numbers)}")
        elif step == "repeat":
            self._register(self._any_host(), self._value)  # as through a balancer
        elif step == "override":
            host, interface = self._operator()
            reason = "OUT_OF_SERVICE" if interface == "Eureka" else f"o{next(self._numbers)}"
            self._ask(host, interface, "override", self._random.choice([reason, None]))
        elif step == "report" and self._interface == "native":
            self._ask(self._any_host(), "native", "report", self._random.choice(["UP", "DOWN"]))

    def _operator(self) -> tuple[Host, str]:
        interface = self._random.choice(["native", "Eureka", self._interface])
        # Consul's clients change a service at its own agent.
        return self._host if interface == "Consul" else self._any_host(), interface

    def _register(self, host: Host, value: str | None) -> None:
        self._value = value
        if self._ask(host, self._interface, "register", value) in {REFUSED, LOST}:
            self._host = self._any_host()

    def _beat(self) -> None:
        if self._value is None or not (self._subject.ttl or self._interface == "Consul"):
            return
        if self._subject.ttl and self._random.random() < 0.25:
            self._host = self._any_host()
        status = self._ask(self._host, self._interface, "heartbeat")
        if status == 404:
            self._register(self._host, self._value)
        elif not 200 <= status < 300:
            self._host = self._any_host()
