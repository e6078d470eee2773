"""Computes the detection of a crash: the first suspicion, its confirmations, and the death.

Probes and suspicions follow the rules of gossip/membership. A running peer probes one member per
interval, by the shared schedule or in a shuffled round robin. One interval after a probe
without an answer, it suspects the member.
If only the process died, its lifelines start a probe at once, and its host's refusals decide.
"""

from dataclasses import dataclass, replace
from math import inf, log, log10

import numpy as np
from numpy.typing import NDArray

from gossamer.gossip import GossipConfig
from gossamer.simulations.mesh import Costs

from ._rumor_spread import LatencyModel, Seconds, membership_rule, spread

# Up to this number of peers, the place of each one in its list is drawn. In larger meshes, the
# first few accusers, which alone matter, arrive as a Poisson process.
_DRAWN_EACH = 20_000
# The number of suspicions that are urgent at a time, as in gossip/membership/_suspicions.py.
_URGENT = 7
# More accusers than any suspicion needs.
_ACCUSERS = 64
# The share of a period in which probes start, as in gossip/membership/_probe_schedule.py.
_PROBE_WINDOW = 0.4
# Seconds from the end of a lifeline to its initiator's probe: gossip/membership/_lifelines.py.
_INITIATOR_WAITS = 0.05
# Times that a process wakes until a kill is proven: the stream's end, the timer, the refusal, the
# relay's request and refusal, and its report. The prober's stream is refused meanwhile.
_EVIDENCE_HOPS = 6
_FREE = Costs()


@dataclass(frozen=True, slots=True, kw_only=True)
class CrashTimes:
    """The first suspicion, the first death and the last, in seconds after the crash.

    A death on evidence has no suspicion, so that time is infinite.
    """

    suspected: float
    first: float
    everybody: float


def detect(
    rng: np.random.Generator,
    config: GossipConfig,
    journey: LatencyModel,
    victim: int,
    living: NDArray[np.bool_],
    *,
    crowd: int = 1,
    is_kill: bool = False,
    costs: Costs = _FREE,
) -> CrashTimes:
    """Compute one crash in a ring of peers; `living` has the ones that run and can be reached.

    `crowd` is the number of peers that crashed at that moment; if it is large, updates about them
    wait for rounds.
    `is_kill` means that the victim's host still runs; only then do `costs` matter.
    The times are infinite if no other peer runs.
    """
    n = len(living)
    observers = np.flatnonzero(living)
    if not len(observers):
        return CrashTimes(suspected=inf, first=inf, everybody=inf)
    interval = config.probe_interval
    accusations = _scheduled_accusations if config.probe_schedule else _accusations
    accused, accusers = accusations(rng, observers, n, interval)
    if is_kill and config.evidence and config.stream_probes:
        starts, probers = accused - interval, accusers
        if config.lifelines:
            ends, watchers = _lifeline_probes(rng, journey, victim, living)
            starts, probers = np.concatenate((ends, starts)), np.concatenate((watchers, probers))
        proven = starts + _seconds_to_evidence(rng, config, journey, victim, probers, observers)
        if (decided := float(proven.min())) < inf:
            origin = int(probers[proven.argmin()])
            decided += _EVIDENCE_HOPS * (costs.wake + costs.received + costs.sent)
            deaths = decided + _seconds_to_each(rng, config, costs, journey, victim, origin, living)
            return CrashTimes(
                suspected=inf, first=float(deaths.min()), everybody=float(deaths.max())
            )
    urgent = crowd < _URGENT or rng.random() * crowd < _URGENT
    rule = membership_rule(config, n, urgent=urgent)
    suspected = spread(rng, rule, journey, int(accusers[0]), reached=living, n=n).times
    confirmed = np.concatenate((accused[1:], _witnessed(rng, config, len(observers), n, accused)))
    shortest, longest, k = suspicion_timeouts(config, n)
    lasts = _ends_after(shortest, longest, k, np.sort(confirmed), accused[0])
    dead = np.where(living, accused[0] + suspected + lasts, inf)
    origin = int(np.argmin(dead))
    first = float(dead[origin])
    updated = spread(rng, rule, journey, origin, reached=living, starts=dead - first, n=n).times
    return CrashTimes(
        suspected=float(accused[0]),
        first=first,
        everybody=first + float(updated[living].max()),
    )


def _lifeline_probes(
    rng: np.random.Generator, journey: LatencyModel, victim: int, living: NDArray[np.bool_]
) -> tuple[Seconds, NDArray[np.int64]]:
    """Return the times of the probes that a killed peer's lifelines start, and their peers."""
    # In a settled mesh, each peer has opened one lifeline and accepted one.
    waits = np.array([0.0, _INITIATOR_WAITS])
    watchers = (victim + rng.integers(1, len(living), len(waits))) % len(living)
    times = waits + journey.streamed(rng, np.full(len(waits), victim), watchers)
    return times[living[watchers]], watchers[living[watchers]]


def _seconds_to_evidence(
    rng: np.random.Generator,
    config: GossipConfig,
    journey: LatencyModel,
    victim: int,
    probers: NDArray[np.int64],
    observers: NDArray[np.int64],
) -> Seconds:
    """Return how long each probe takes to prove a death; infinite if a lost packet prevents it."""

    def round_trip(here: NDArray[np.int64], there: NDArray[np.int64]) -> Seconds:
        return journey.draw(rng, here, there) + journey.draw(rng, there, here)

    host = np.full(len(probers), victim)
    confirmed = journey.streamed(rng, probers, host) + journey.streamed(rng, host, probers)
    if len(observers) > 1 and config.indirect_probes:
        relays = rng.choice(observers, (config.indirect_probes, len(probers)))
        witnessed = [round_trip(probers, each) + round_trip(each, host) for each in relays]
        confirmed = np.maximum(confirmed, np.min(witnessed, axis=0))
    return round_trip(probers, host) + confirmed


def _seconds_to_each(
    rng: np.random.Generator,
    config: GossipConfig,
    costs: Costs,
    journey: LatencyModel,
    victim: int,
    origin: int,
    living: NDArray[np.bool_],
) -> Seconds:
    """Return when each living peer has applied a death on evidence; its tree omits the victim."""
    ring = np.delete(np.arange(len(living), dtype=np.int64), victim)
    rule = replace(membership_rule(config, len(ring)), costs=costs)
    place = origin - (origin > victim)
    wave = spread(rng, rule, journey.among(ring), place, reached=living[ring], n=len(ring))
    return wave.times[living[ring]]


def _scheduled_accusations(
    rng: np.random.Generator, observers: NDArray[np.int64], n: int, interval: float
) -> tuple[Seconds, NDArray[np.int64]]:
    """As `_accusations`, if each period has one prober, which may have crashed too."""
    count = min(_ACCUSERS, len(observers))
    periods = np.cumsum(rng.geometric(min(1.0, len(observers) / (n - 1)), count)) - 1
    starts = (periods + _PROBE_WINDOW * rng.random(count) - rng.random()) % (n - 1)
    return (np.sort(starts) + 1) * interval, rng.choice(observers, count, replace=False)


def _accusations(
    rng: np.random.Generator, observers: NDArray[np.int64], n: int, interval: float
) -> tuple[Seconds, NDArray[np.int64]]:
    """Return the times of suspicions after own probes, in order, and the peers that have them."""
    listed = n - 1
    if n > _DRAWN_EACH:
        count = min(_ACCUSERS, len(observers))
        gaps = rng.exponential(interval * listed / len(observers), count)
        return np.cumsum(gaps) + interval, rng.choice(observers, count, replace=False)
    # The current position of each peer in its list, and the place of the crashed peer there; if
    # that place has passed, the probe comes in the next round.
    position = rng.integers(0, listed, len(observers))
    place = rng.integers(0, listed, len(observers))
    again = rng.integers(0, listed, len(observers))
    waits = np.where(place >= position, place - position, listed - position + again)
    times = (rng.random(len(observers)) + waits + 1) * interval
    order = np.argsort(times)
    return times[order], observers[order]


def _witnessed(
    rng: np.random.Generator, config: GossipConfig, observers: int, n: int, accused: Seconds
) -> Seconds:
    """Return the times of suspicions by witnesses, which probe a suspect out of turn."""
    if not config.witnesses or observers < 2:
        return np.empty(0)
    share = min(1.0, 2 * max(1, config.suspicion_multiplier - 2) / n)
    count = int(rng.binomial(observers - 1, share))
    times: Seconds = accused[0] + config.probe_interval * (1 + rng.random(count))
    return times


def suspicion_timeouts(config: GossipConfig, n: int) -> tuple[float, float, int]:
    """Return the shortest and longest timeout, and the number of confirmations for the shortest."""
    shortest = config.suspicion_multiplier * max(1.0, log10(n)) * config.probe_interval
    k = config.suspicion_multiplier - 2
    if n - 2 < k or config.suspicion_max_multiplier == 1:
        k = 0
    return shortest, shortest * config.suspicion_max_multiplier, k


def confirmed_timeout(shortest: float, longest: float, k: int, confirmations: int) -> float:
    """Return Lifeguard's timeout after some of the `k` confirmations."""
    fall = log(confirmations + 1) / log(k + 1)
    return max(shortest, longest - (longest - shortest) * fall)


def _ends_after(
    shortest: float, longest: float, k: int, confirmed: Seconds, suspected: float
) -> float:
    """Return the duration of a suspicion with confirmations at these times."""
    if k < 1:
        return shortest
    lasts = longest
    for count, when in enumerate(confirmed[:k].tolist(), start=1):
        if when - suspected >= lasts:
            break
        lasts = max(confirmed_timeout(shortest, longest, k, count), when - suspected)
    return lasts
