"""Plans: the peers and the steps of a run, so that parts of it can be left out."""

from collections.abc import Iterator
from random import Random
from typing import Any, NamedTuple

from releases.versions import RELEASED

from campaigns.peer_settings import CHOICES, draw_settings

HOST_NAME, ADDRESS = "app.internal", "10.9.0.1"
# An idle mesh costs most of a run, so many services share one.
_SERVICES, _ROUNDS = 32, 9

_FIELDS = {
    "weight": (1, 2, 3),
    "address": (ADDRESS, ADDRESS, None, HOST_NAME, HOST_NAME, "10.9.0.2"),
    "zone": (None, None, None, "z1", "given"),
    "lifetime": (None, "ttl", "ttl", "permanent"),
    "checks": (False, False, True),
    "source": ("http", "http", "process"),
    "guest": (False, False, False, True),
}
# With their weights. Each is a method of `MixedSite`, except for `rest`.
CALLS = {
    "register": 9, "edit": 4, "beat": 4, "silence": 1, "deregister": 1, "drain": 1, "file": 1,
    "override": 1, "report": 1, "mark": 1, "rest": 2,
}  # fmt: skip
FAULTS = {
    "cut": 3, "heal": 3, "restart": 5, "rezone": 2, "upgrade": 1, "end": 1, "wait": 2, "health": 1,
    "resolve": 1, "maintain": 1, "toggle_drain": 3,
}  # fmt: skip
_ENDS = ("stops", "crashes", "vanishes")
_ARGUMENTS = {
    "edit": (
        {"weight": 5}, {"weight": 6}, {"zone": "z2"}, {"tags": ["e"]}, {"port": 81}, {"ttl": 30},
    ),
    "report": ("UP", "DOWN"),
    "restart": [(end, seconds) for end in _ENDS for seconds in (0, 0, 8, 40)],
    "end": _ENDS,
    "wait": (5, 25, 70),
    "cut": (0, 0, 15),
    "toggle_drain": (
        ("zone", "z1"), ("zone", "z2"),
        ("host", ADDRESS), ("host", HOST_NAME), ("host", "10.0.0.2"),
    ),
}  # fmt: skip
# Key numbers; a peer encrypts with its first. The second mesh is in the middle of a rotation.
_KEY_RINGS = (((1,), (1, 2)), ((1, 2), (2, 1)))


class Step(NamedTuple):
    """A call for a service, or a fault if `service` is empty."""

    service: str
    kind: str
    host: int
    """The index of the host."""
    argument: Any = None


class Plan(NamedTuple):
    """Everything that determines a run."""

    seed: int
    hosts: list[dict]
    """The settings of each peer, as `peer_settings.py` draws them, and its `release` and `keys`."""
    steps: list[Step]

    @property
    def services(self) -> list[str]:
        return sorted({step.service for step in self.steps} - {""})

    @property
    def releases(self) -> set[str]:
        return {host["release"] for host in self.hosts if "release" in host}


def plan_of(seed: int) -> Plan:
    """Return the plan of a seed."""
    rng = Random(seed)
    hosts = draw_settings(rng, rng.choice([2, 3, 3, 4]))
    if rng.random() < 0.3:
        for host in rng.sample(hosts, rng.randrange(1, len(hosts))):
            host["release"] = RELEASED
    if rng.random() < 0.3:
        rings = rng.choice(_KEY_RINGS)
        hosts = [host | {"keys": rng.choice(rings)} for host in hosts]
    calls = [kind for kind in CALLS if kind != "file" or rng.random() < 0.3]
    faults = [kind for kind in FAULTS if rng.random() < 0.6]
    names = [f"staging/s{n}" if n % 4 == 3 else f"s{n}" for n in range(_SERVICES)]
    steps = []
    for turn in zip(*(list(_client(rng, name, len(hosts), calls)) for name in names), strict=True):
        steps += [step for step in turn if step.kind != "rest"]
        while faults and rng.random() < 0.45:
            [kind], host = _choose(rng, FAULTS, faults), rng.randrange(len(hosts))
            arguments = CHOICES["zone"] if kind == "rezone" else _ARGUMENTS.get(kind, [None])
            steps.append(Step("", kind, host, rng.choice(arguments)))
    return Plan(seed, hosts, steps)


def _choose(rng: Random, weights: dict[str, int], kinds: list[str], count: int = 1) -> list[str]:
    return rng.choices(kinds, [weights[kind] for kind in kinds], k=count)


def _client(rng: Random, service: str, hosts: int, calls: list[str]) -> Iterator[Step]:
    """Yield the calls for one service, which uses only some kinds, and varies only some fields."""
    usual = {name: rng.choice(values) for name, values in _FIELDS.items()}
    varied = [name for name in _FIELDS if rng.random() < (0.8 if name == "weight" else 0.2)]
    kinds = [kind for kind in calls if kind == "register" or rng.random() < 0.55]
    homes = rng.sample(range(hosts), rng.choice([1, 2, 2, hosts]))
    for kind in ["register", *_choose(rng, CALLS, kinds, _ROUNDS - 1)]:
        if kind not in ("register", "file"):
            argument = rng.choice(_ARGUMENTS.get(kind, [None]))
            yield Step(service, kind, rng.randrange(hosts), argument)
            continue
        fields = usual | {name: rng.choice(_FIELDS[name]) for name in varied}
        omitted = ("lifetime", "source", "guest") if kind == "file" else ()
        given = {name: value for name, value in fields.items() if value and name not in omitted}
        yield Step(service, kind, rng.choice(homes), given)
