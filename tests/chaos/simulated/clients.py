"""The simulated clients: services with their operators, writers of keys, and a reader per host.

They call the registry and the store directly. Besides the calls of the real clients, they change
addresses, send heartbeats through a balancer, edit, drain, and write keys with a TTL.
"""

from collections.abc import Iterator
from random import Random

from tests.chaos.checker import DRAINING
from tests.chaos.clients import SERVICES, Service, Writer
from tests.chaos.history import Action, Answer, Request, Subject
from tests.chaos.hosts import Peer
from tests.chaos.interfaces import REFUSED

from gossamer.peers.model import DRAIN_KEYS, Drain

from .plan import Plan, Turn
from .site import SimulatedHost, SimulatedSite

SERVICE = "orders"
_READ_INTERVAL = 0.05
_DRAIN_GRACE = 8.0

_MOVES = {"move": 2, "change": 1, "rest": 12}
_EDITED = {"edit": 4, "repeat": 2, "change": 1, "override": 1, "rest": 12}
_EDITED_GOES = {"edit": 3, "repeat": 1, "deregister": 1, "rest": 6}
_EDITED_SILENT = {"edit": 1, "silence": 1, "rest": 3}
_DRAINED = {"drain": 2, "repeat": 1, "change": 1, "report": 1, "override": 1, "rest": 5}
_RETURNS = {"deregister": 2, "change": 1, "repeat": 1, "rest": 4}

# Services that are native for the real clients too; the others differ only in their interface.
_SERVICES = {
    subject: steps
    for subject, interface, steps in SERVICES
    if interface == "native" and subject.name not in {f"plain-{n}" for n in range(5, 9)}
} | {
    Subject("moving-1", "leased", 10): _MOVES,
    Subject("moving-2", "leased", 10): {"move": 1, "rest": 12},
    Subject("balanced-1", "leased", 10): _MOVES,
    Subject("balanced-2", "leased", 10): _EDITED,
    Subject("edited-1", "plain"): _EDITED,
    Subject("edited-2", "plain"): _EDITED_GOES,
    Subject("edited-3", "permanent"): _EDITED,
    Subject("edited-4", "leased", 5): _EDITED_SILENT,
    Subject("drained-1", "plain"): _DRAINED,
    Subject("drained-2", "leased", 10): _DRAINED,
    Subject("drained-3", "permanent"): _DRAINED,
    Subject("returning-1", "plain"): _RETURNS,
}
# Keys, and how likely a step writes them. The subject `host` is the drain of a host.
_KEYS = {
    Subject("key-1", "key"): 0.4,
    Subject("key-2", "key", 15): 0.08,
    Subject("key-3", "key", 500): 0.08,
    Subject("host", "key", 500): 0.15,
}
SUBJECTS = [subject.name for subject in (*_SERVICES, *_KEYS)]
_ADDRESSES = [f"192.0.2.{number}" for number in range(1, 6)]
_DRAINED_HOST = "192.0.2.250"


def _key(name: str) -> str:
    return f"{DRAIN_KEYS}host/{_DRAINED_HOST}" if name == "host" else name


def _is_owner(host: SimulatedHost, name: str) -> bool:
    """Whether a peer has a record of an instance, whatever its lookups show."""
    return host.registry._view.is_registered((SERVICE, name), host.name)


def read(site: SimulatedSite, host: SimulatedHost) -> list[Answer]:
    """Return the instances and the keys that a peer shows."""
    lookup, now = host.registry.lookup(SERVICE, all=True), site.history.now()
    instances = {
        instance.id: {
            "value": instance.metadata["v"],
            "address": instance.address,
            "override": instance.override and instance.override.reason,
            "status": instance.own_status,
        }
        for instance in lookup
    }
    keys = {item.key: {"value": item.value.decode()} for item in host.store.items("key-")}
    for drain in host.registry.drains.current():
        if drain.name == _DRAINED_HOST:
            keys["host"] = {"value": drain.reason}
    reasons, life = [reason.code for reason in lookup.reasons], host.peer.life.name
    return [
        Answer(now, now, life, topic, shown, reasons)
        for topic, shown in (("instances", instances), ("keys", keys))
    ]


class SimulatedClients:
    """Stands in for `clients.Clients`, and starts the clients and the readers."""

    def __init__(self, site: SimulatedSite, plan: Plan, turns: list[Turn]) -> None:
        self.site, self.history, self.seed = site, site.history, plan.seed
        self.plan = plan
        self.round, self.is_in_fault = 0, False
        self.deciding = False
        self.turns = turns
        """The turns in which a client has made a call."""
        for subject, steps in _SERVICES.items():
            if subject.name in plan.subjects:
                site.spawn(SimulatedService(self, subject, "native", steps).task())
        for subject, rate in _KEYS.items():
            if subject.name in plan.subjects:
                site.spawn(SimulatedWriter(self, subject, rate).task())
        site.spawn(_Reader(site).task())


class _Reader:
    """Records what the peers show: after each change of an instance, and at short intervals."""

    def __init__(self, site: SimulatedSite) -> None:
        self._site = site
        self._versions: dict[SimulatedHost, object] = {}
        self._followed: dict[SimulatedHost, Peer] = {}

    def task(self) -> Iterator[float]:
        while True:
            yield _READ_INTERVAL
            for host in self._site.hosts:
                self._follow(host)
                self._read_if_changed(host)

    def _follow(self, host: SimulatedHost) -> None:
        if self._followed.get(host) is host.peer:
            return
        self._followed[host], clock = host.peer, self._site.mesh.clock
        # No caller sees a peer in the middle of its turn, so the read follows the turn.
        host.registry.subscribe(
            SERVICE, lambda _: clock.call_at(clock.now, self._read_if_changed, host)
        )

    def _read_if_changed(self, host: SimulatedHost) -> None:
        version = host.registry.index_of(None), host.store.index, host.registry.reasons
        # A read each second finds what should have expired.
        version += (host.peer, int(self._site.mesh.now))
        if host.is_responsive and version != self._versions.get(host):
            self._versions[host] = version
            self._site.history.answers += read(self._site, host)


class _Simulated:
    """Turns a client into a task whose requests are direct calls."""

    _clients: SimulatedClients
    _subject: Subject
    _address: str | None = None

    def task(self) -> Iterator[float]:
        clients, turn = self._clients, Turn(self._subject.name, 0, 0)
        while True:
            yield self._next_pause()
            step = turn.step + 1 if turn.round == clients.round else 0
            turn = turn._replace(round=clients.round, step=step)
            self._random = Random(f"{clients.seed} {turn}")
            is_planned = clients.plan.turns is None or turn in clients.plan.turns
            clients.deciding = clients.is_in_fault and is_planned and not clients.site.is_quiet
            known = len(clients.history.requests)
            self._step()
            actions = {request.action for request in clients.history.requests[known:]}
            if clients.deciding and actions != {"heartbeat"}:
                clients.turns.append(turn)

    def _ask(
        self, host: SimulatedHost, interface: str, action: Action, value: str | None = None
    ) -> int:
        if not host.is_responsive:
            return REFUSED
        status, outcome = 200, "acknowledged"
        try:
            self._call(host, action, value, host.process.now)
        except host.version.model.NotFound:
            status, outcome = 404, "refused"
        except host.version.model.IdTaken:
            status, outcome = 409, "unsure"
        host.process.drain()
        history, life = self._clients.history, host.peer.life.name
        now = history.now()
        asked = now, now, life, self._subject.name, action, value, outcome
        at_owner = action == "heartbeat" and _is_owner(host, self._subject.name)
        history.requests.append(Request(*asked, address=self._address, at_owner=at_owner))
        return status


class SimulatedWriter(_Simulated, Writer):
    """Writes a key, or drains a host."""

    def _call(self, host: SimulatedHost, action: Action, value: str | None, now: float) -> None:
        name = self._subject.name
        if value is None:
            host.store.delete(_key(name), now=now)
        else:
            text = Drain.encode(value) if name == "host" else value
            host.store.put(_key(name), text, ttl=self._subject.ttl or None, now=now)


class SimulatedService(_Simulated, Service):
    """A service with its operator."""

    _address = _ADDRESSES[0]
    _last_value: str | None = None
    _registered_at: SimulatedHost | None = None

    @property
    def _is_balanced(self) -> bool:
        return self._subject.name.startswith("balanced")

    def _beat(self) -> None:
        if self._is_balanced:
            self._host = self._any_host()
        super()._beat()

    def _register(self, host: SimulatedHost, value: str | None) -> None:
        if self._value is None and self._subject.name.startswith("returning"):
            value = self._last_value or value  # unchanged, so a peer may see no news in it
        self._last_value = value
        self._registered_at = self._any_host() if self._is_balanced else host
        super()._register(self._registered_at, value)

    def _step(self) -> None:
        was_registered = self._value is not None
        super()._step()
        if was_registered and self._value is None and "drain" in self._steps:
            self._silent_for = self._random.choice([0, 12])  # it may outlast the fault

    def _fall_silent(self) -> None:
        super()._fall_silent()
        if "edit" in self._steps:
            self._clients.site.spawn(self._edit_later())

    def _edit_later(self) -> Iterator[float]:
        yield self._subject.ttl * 0.6
        if self._clients.is_in_fault:
            self._decide("edit")

    def _move(self) -> None:
        """Restart the service with another address, which it may have had before."""
        if (host := self._any_host()).is_responsive:
            others = [address for address in _ADDRESSES if address != self._address]
            self._address, self._host = self._random.choice(others), host
            self._value = f"v{next(self._numbers)}"
            self._ask(host, "native", "register", self._value)

    def _decide(self, step: str) -> None:
        if step == "move":
            self._move()
        elif step == "edit":
            host = self._random.choice([self._any_host(), self._registered_at or self._host])
            self._ask(host, "native", "edit", f"e{next(self._numbers)}")
        else:
            super()._decide(step)

    def _call(self, host: SimulatedHost, action: Action, value: str | None, now: float) -> None:
        registry, key = host.registry, (SERVICE, self._subject.name)
        match action:
            case "register":
                registration = host.version.model.Registration(
                    service=SERVICE,
                    id=self._subject.name,
                    address=self._address,
                    port=80,
                    metadata={"v": value},
                    ttl=self._subject.ttl or None,
                    permanent=self._subject.kind == "permanent" or None,
                    source="http",
                )
                registry.register(registration, now)
            case "edit":
                registry.register(registry.get(*key).change(metadata={"v": value}), now)
            case "heartbeat":
                registry.heartbeat(*key, now)
            case "deregister":
                registry.deregister(*key, now)
            case "drain":
                registry.deregister(*key, now, drain=_DRAIN_GRACE)
            case "report":
                if registry.report(*key, value, now=now).own_status == DRAINING:
                    raise host.version.model.NotFound("the report has no effect")
            case "override" if value is None:
                registry.clear_status(*key, now=now)
            case "override":
                registry.set_status(*key, "OUT_OF_SERVICE", reason=value, now=now)
