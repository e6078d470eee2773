"""What decides a run.

A plan has one kind of entry, since the size of a peer's state decides how it travels.
"""

import random
from dataclasses import dataclass, replace

# In seconds.
CHECK_INTERVAL = 10.0
RESTART_GRACE = 30.0

_HTTP_CHECK = {"checks": [{"http": "/", "interval": CHECK_INTERVAL}]}
_TTL_CHECK = {"checks": [{"name": "ttl", "ttl": 30}]}
# The fields of each kind's registration. The first word of a kind is its family.
KINDS = {
    "plain": {},
    "checked": _HTTP_CHECK,
    "reporting": _TTL_CHECK,
    "consul": _TTL_CHECK,
    "leased": {"ttl": 30},
    "leased-checked": {"ttl": 30, **_HTTP_CHECK},
    "leased-reporting": {"ttl": 30, **_TTL_CHECK},
    "permanent": {"permanent": True},
    "permanent-checked": {"permanent": True, **_HTTP_CHECK},
    "file": {},
    "file-checked": _HTTP_CHECK,
    "attached": {"ttl": 10},
    "attached-checked": {"ttl": 10, "checks": [{"name": "ttl", "ttl": 20}]},
    "key": {},
}
_OUTLIVE_THEIR_PEER = ("leased", "attached", "permanent", "key")
# The `late` ones are drained or removed while their peer is down.
ROLES = ("drained", "host-drained", "removed", "sick", "late-drained", "late-removed")
# The methods of `Operations` from which seeds choose.
STEPS = (
    "restart",
    "crash",
    "rolling",
    "replace",
    "lose",
    "grow",
    "shrink",
    "move",
    "reload",
    "relocate",
    "wipe",
)


@dataclass(frozen=True)
class Plan:
    kind: str
    steps: tuple[tuple[str, int], ...]
    """Operations, each with the position of its host."""
    size: int = 1
    """The healthy entries of each host."""
    roles: tuple[str, ...] = ()
    """Each host also has one entry in each of these roles."""
    disk: bool = False
    grace: bool = False
    declared: bool = False
    """Whether a peer with a grace gets its `restart_signal` before a restart, or the other one."""
    down: float = 3.0
    """The seconds between the end of a peer and its next start."""
    pause: float = 15.0
    """The seconds between a peer's readiness and the next operation."""
    client: str = "stays"
    """After a failover, it `stays` or `returns`; a `balanced` one asks a random peer each time."""
    workers: bool = False
    """Whether all peers but the first lack a disk, and get a new name at each start."""
    visits: bool = False
    """Whether a short program joins just after each departure and each `forget`."""
    encrypted: bool = False
    small_parts: bool = False
    seed: int = 0

    @property
    def family(self):
        return self.kind.partition("-")[0]

    @property
    def fields(self):
        return KINDS[self.kind]

    @property
    def has_ttl_check(self):
        return any("ttl" in check for check in self.fields.get("checks", ()))

    @property
    def period(self):
        """The seconds between a client's heartbeats or reports; 0 if it sends none."""
        return self.fields.get("ttl", 0) / 3 or (20.0 if self.has_ttl_check else 0.0)

    @property
    def fails_over(self):
        """Whether a client turns to another peer by itself."""
        return "ttl" in self.fields or self.family == "consul"

    @property
    def ends_with_peer(self):
        return self.family not in _OUTLIVE_THEIR_PEER


def plan_of(seed):
    """Return the plan of a seed; consecutive seeds pair each kind with each first step."""
    rng = random.Random(seed)
    lap, position = divmod(seed, len(KINDS))
    kind = list(KINDS)[position]
    names = STEPS[(lap + position) % len(STEPS)], *rng.choices(STEPS, k=2)
    disk = rng.random() < 0.7
    size_weights = (40, 8, 1, 1) if "checks" in KINDS[kind] else None  # checks cost CPU time
    return Plan(
        kind=kind,
        steps=tuple((name, rng.randrange(3)) for name in names),
        size=rng.choices((1, 10, 40, 100), size_weights)[0],
        roles=ROLES,
        disk=disk,
        grace=disk and rng.random() < 0.7,
        down=rng.choice((1.0, 3.0, 12.0)),
        pause=rng.choice((3.0, 15.0)),
        client=rng.choice(("stays", "returns", "balanced")),
        workers=kind.startswith(_OUTLIVE_THEIR_PEER) and rng.random() < 0.3,
        visits=rng.random() < 0.5,
        declared=rng.random() < 0.7,
        seed=seed,
    )


def simpler_plans(plan):
    """Yield the plans that lack one thing of this one."""
    yield from (replace(plan, size=size) for size in (1, 10, 40) if size < plan.size)
    for at, (name, _) in enumerate(plan.steps):
        before, after = plan.steps[:at], plan.steps[at + 1 :]
        yield replace(plan, steps=before + after)
        if name == "rolling":
            yield replace(plan, steps=(*before, *(("restart", n) for n in range(3)), *after))
    if len(plan.roles) > 1:
        yield from (replace(plan, roles=roles) for roles in ((), *zip(plan.roles)))
    if plan.client != "stays":
        yield replace(plan, client="stays")
    if plan.declared:
        yield replace(plan, declared=False)
    if plan.visits:
        yield replace(plan, visits=False)
    if plan.workers:
        yield replace(plan, workers=False)
    if plan.disk:
        yield replace(plan, disk=False, grace=False)
