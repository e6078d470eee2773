"""Convergence: how well the mesh agreed in the last hour, with a sample every ten seconds."""

from collections import deque
from collections.abc import Sequence
from itertools import pairwise

from gossamer.gossip import Distribution, Event, Gossip
from gossamer.peers.model import Sample
from gossamer.peers.state.registry import Registry

PERIOD = 10.0
SAMPLES = 360
_DELAY = "registration_delay"


class ConvergenceHistory:
    """A follower that takes a sample at the end of each period, and keeps the last hour."""

    def __init__(self, gossip: Gossip, registry: Registry, now: float) -> None:
        self._gossip = gossip
        self._registry = registry
        self._delays = _delays(registry)
        self._samples = deque[Sample](maxlen=SAMPLES)
        self.deadline = now + PERIOD
        """The time of the next sample."""

    @property
    def samples(self) -> tuple[Sample, ...]:
        """The samples of the last hour, the latest last."""
        return tuple(self._samples)

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """Ignore events; samples depend only on the state at the end of a period."""

    def tick(self, now: float) -> None:
        """Take a sample, if one is due."""
        if now < self.deadline:
            return
        self.deadline = now + PERIOD
        before, self._delays = self._delays, _delays(self._registry)
        delays = between(before, self._delays)
        living = [each for each in self._gossip.members.values() if each.status.living]
        self._samples.append(
            Sample(
                at=self._gossip.clock.wall(now) / 1000,
                alive=1 + len(living),
                # In a large mesh, most members have not been compared yet.
                agreeing=1 + sum(each.agrees or not each.digest for each in living),
                changes=delays[-1][1],
                delay_p50=quantile(delays, 0.5),
                delay_p99=quantile(delays, 0.99),
                degraded=bool(self._registry.reasons),
            )
        )


def _delays(registry: Registry) -> Distribution:
    """Return the delays of registrations from other peers since this peer's start."""
    found = [each.value for each in registry.metrics() if each.statistic.key == _DELAY]
    assert isinstance(found[0], Distribution)
    return found[0]


Buckets = Sequence[tuple[float, int]]
"""Upper bounds, each with the number of observations up to it."""


def between(before: Distribution, after: Distribution) -> Buckets:
    """Return the observations between two distributions of the same metric."""
    return [
        (bound, count - earlier)
        for (bound, count), (_, earlier) in zip(after.buckets, before.buckets, strict=True)
    ]


def quantile(buckets: Buckets, share: float) -> float | None:
    """Return a quantile of the observations, estimated as Prometheus does it.

    Observations count as evenly spread within a bucket. A quantile above the last bound is that
    bound.
    """
    wanted = buckets[-1][1] * share
    if not wanted:
        return None
    for (low, below), (high, count) in pairwise([(0.0, 0), *buckets]):
        if count >= wanted:
            return (
                low
                if high == float("inf")
                else low + (high - low) * (wanted - below) / (count - below)
            )
    raise AssertionError("the last bucket has all observations")
