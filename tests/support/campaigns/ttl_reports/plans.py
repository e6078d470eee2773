"""What a seed means. Times are seconds since the start of a run, and peers are numbers."""

from dataclasses import dataclass, replace
from random import Random
from typing import NamedTuple

SERVERS, READER = (1, 2, 3), 4
FAULTS = ("none", "path", "restart", "crash", "partition")
HABITS = ("stick", "fail back", "random", "all")
WARM_UP, DURATION, GRACE = 10.0, 120.0, 15
_TTLS = (6, 9, 15, 30)


class Period(NamedTuple):
    start: float
    end: float

    def __contains__(self, time):
        return self.start <= time < self.end


class Check(NamedTuple):
    name: str
    ttl: int | None
    """None for an HTTP check."""


class Release(NamedTuple):
    """A registration that changes the first check."""

    at: float
    check: Check


class Move(NamedTuple):
    """A restart with another `address` or `port`, which registers at only one peer."""

    at: float
    change: str


class Fault(NamedTuple):
    period: Period
    peer: int
    is_total: bool
    """A crash takes the host along, and a partition also separates the peer from the clients."""


@dataclass(frozen=True)
class ClientPlan:
    service: str
    api: str
    habit: str
    peers: tuple[int, ...]
    """Where it registers, in the order of its preference."""
    checks: tuple[Check, ...]
    failing: tuple[tuple[str, Period], ...]
    """When it reports a check as critical."""
    dead: Period
    release: Release | None
    move: Move | None = None


@dataclass(frozen=True)
class Plan:
    seed: int
    fault_kind: str
    faults: tuple[Fault, ...]
    clients: tuple[ClientPlan, ...]
    older: frozenset[int]
    """The peers that run the older release in a mixed mesh."""


def plan_of(seed):
    """Return a plan with each habit at each API; the kind of fault goes round with the seed."""
    rng, kind = Random(seed), FAULTS[seed % len(FAULTS)]
    pairs = [(api, habit) for api in ("native", "consul") for habit in HABITS]
    clients = tuple(_client(rng, f"s{number}", *pair) for number, pair in enumerate(pairs))
    faults = tuple(_fault(rng, kind, start) for start in (20, 65) if kind != "none")
    older = rng.sample(SERVERS, rng.randint(1, 2)) + [READER] * (rng.random() < 0.5)
    clients = tuple(replace(client, move=_move(rng, client)) for client in clients)
    return Plan(seed, kind, faults, clients, frozenset(older))


def _fault(rng, kind, earliest):
    start = earliest + rng.uniform(0, 10)
    longest = GRACE - 3 if kind == "restart" else 25
    period = Period(start, start + rng.uniform(2, longest))
    return Fault(period, rng.choice(SERVERS), is_total=rng.random() < 0.5)


def _client(rng, service, api, habit):
    count = rng.choice((1, 1, 1, 2, 2, 3, rng.randint(4, 8)))
    checks = tuple(Check(f"c{number}", rng.choice(_TTLS)) for number in range(count))
    failing = tuple((rng.choice(checks).name, _period(rng, 30)) for _ in range(rng.randint(0, 2)))
    dead = _period(rng, 45) if rng.random() < 0.5 else Period(0, 0)
    at, release = rng.uniform(WARM_UP, DURATION - 40), None
    if rng.random() < 0.4 and at not in dead:
        ttls = [ttl for ttl in (*_TTLS, None) if ttl != checks[0].ttl]
        release = Release(at, checks[0]._replace(ttl=rng.choice(ttls)))
    peers = tuple(rng.sample(SERVERS, rng.randint(2, 3)))
    return ClientPlan(service, api, habit, peers, checks, failing, dead, release)


def _move(rng, client):
    at = rng.uniform(WARM_UP, DURATION - 40)
    if client.release or at in client.dead or rng.random() < 0.3:
        return None
    return Move(at, rng.choice(("address", "port")))


def _period(rng, longest):
    start = rng.uniform(WARM_UP + 5, DURATION - 20)
    return Period(start, start + rng.uniform(5, longest))
