"""Generates the partitions on which both models are compared; their range is defined here."""

from dataclasses import dataclass, replace
from math import exp, log
from random import Random

from gossamer.simulations.mesh import Costs
from gossamer.simulations.scenario import Scenario, from_document

# Sizes take turns. Most are small, since the cost of a faithful run grows with the square.
PEERS = (32, 32, 40, 32, 32, 48) * 6 + (64, 64, 128, 256)
SIDES = (2, 2, 3, 4)
# The shortest and the longest cut of each profile, in seconds.
CUT_SECONDS = {"lan": (2, 180), "wan": (2, 300)}
LOSSES = (0.0, 0.0, 0.0, 0.01, 0.05, 0.1)
LATENCIES_MS = (0.5, 0.5, 5.0, 20.0, 50.0)
# The largest side is at most this many times the smallest.
UNEVENNESS = 8
# The seconds that a run has for its recovery.
_AFTER_CUT = {"lan": 12, "wan": 40}


@dataclass(frozen=True, slots=True, kw_only=True)
class Partition:
    """A cut in a mesh without a workload."""

    sides: tuple[int, ...]
    seconds: float
    by_zones: bool = True
    """Whether each side is a zone; if not, the mesh has no zones."""
    profile: str = "lan"
    loss: float = 0.0
    latency_ms: float = 0.5
    at: float = 1.0

    @property
    def peers(self) -> int:
        """The size of the mesh."""
        return sum(self.sides)

    def __str__(self) -> str:
        sides = "+".join(map(str, self.sides))
        kind = "in zones" if self.by_zones else "without zones"
        network = f"{self.latency_ms:g} ms, {100 * self.loss:g} % loss"
        return (
            f"{sides} peers {kind}, {self.seconds:g} s at {self.at:g} s, {self.profile}, {network}"
        )

    def scenario(self, seed: int) -> Scenario:
        """Return its scenario, with the built-in CPU costs."""
        zones = {f"zone-{number}": size for number, size in enumerate(self.sides)}
        groups = list(zones) if self.by_zones else [*map(str, self.sides[:-1]), "rest"]
        latency = {"low_ms": 0.5 * self.latency_ms, "high_ms": 1.5 * self.latency_ms}
        document = {
            "peers": self.peers,
            "seed": seed,
            "profile": self.profile,
            "duration": self.at + self.seconds + _AFTER_CUT[self.profile],
            "network": {"loss": self.loss, "latency": latency},
            "workload": {"instances": 0, "lookups": 0, "probes": 0},
            "event": [{"at": self.at, "for": self.seconds, "cut": groups}],
        }
        if self.by_zones:
            document["zone"] = [{"name": name, "share": size} for name, size in zones.items()]
        return replace(from_document(document, "partition"), costs=Costs.builtin())


def generate(number: int) -> Partition:
    """Return the partition with this number."""
    rng = Random(f"partition {number}")
    peers = PEERS[number % len(PEERS)]
    weights = [UNEVENNESS ** rng.random() for _ in range(rng.choice(SIDES))]
    sides = sorted(max(2, round(peers * weight / sum(weights))) for weight in weights)
    sides[-1] += peers - sum(sides)
    profile = rng.choice(("lan", "lan", "wan"))
    shortest, longest = map(log, CUT_SECONDS[profile])
    # Deaths take seven times as long with `wan`, so its cuts lean towards the long end.
    position = rng.random() ** (0.5 if profile == "wan" else 1)
    return Partition(
        sides=tuple(sides),
        seconds=round(exp(shortest + position * (longest - shortest)), 1),
        by_zones=rng.random() < 0.75,
        profile=profile,
        loss=rng.choice(LOSSES),
        latency_ms=rng.choice(LATENCIES_MS),
        at=round(rng.uniform(1, 20), 1),
    )
