"""Computes a partition: when its sides declare each other dead, and how long it takes to heal.

A table of all pairs of peers would not fit into memory. So the model follows how many members are
accused, and for each peer how many refutations it lacks. Each step is a rule of the protocol:

1. Probes across the cut fail, and each new suspect causes more of them (gossip/membership).
   Accusations spread at one datagram per round, and become deaths after their timeout.
2. After the cut, each accused member hears of its accusation, and refutes it.
3. The refutations flood the mesh in bursts, which miss some peers (gossip/dissemination).
   Each peer needs CPU time for each of them.
4. Rounds and anti-entropy close the gaps, at a fast pace after a mass return (gossip/sync).
   Otherwise a peer syncs when its digest is quiet, or has differed for too long.
"""

from collections import defaultdict
from dataclasses import dataclass
from math import exp, inf, log

import numpy as np
from numpy.typing import NDArray

from gossamer.gossip import GossipConfig
from gossamer.gossip.dissemination import BURST, LONGEST_PAUSE, MEMBERSHIP, STORM, burst_fanout
from gossamer.gossip.sync import MASS_RETURN, MASS_RETURN_LASTS, MASS_RETURN_PACE, UNSETTLED
from gossamer.simulations.mesh import Costs
from gossamer.simulations.scenario import Scenario

from ._detection import suspicion_timeouts
from ._rumor_spread import Indices, LatencyModel, Seconds

# As in gossip/membership: one member in this many probes another zone; each suspect there causes
# this many more probes; and all extra probes are at most this multiple of the regular ones.
_MEMBERS_PER_DELEGATE = 12
_PROBES_PER_SUSPECT = 16
_EXTRA_PROBES = 4
# The part of a period before the first probe starts (gossip/membership/_probe_schedule.py).
_FIRST_PROBE = 0.3
# A peer that reaches at most this share of the mesh is isolated (gossip/context/_local_health.py).
_ISOLATED_SHARE = 0.4
# The bytes of an update about a member in a datagram, with a name such as `p1000`.
_UPDATE_BYTES = 55
# One-way trips of a sync: two to connect, two to greet, and two to ask and answer.
_SYNC_TRIPS = 6
# Steps of the computation per settling time.
_STEPS = 50
# The pairs of peers whose latencies are averaged.
_SAMPLED_PAIRS = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class Accusations:
    """What the sides think of each other; times are seconds after the cut began."""

    first_death: float
    last_death: float
    """Until each peer lists the other sides as dead, if the cut lasts; infinite for never."""
    accused: int
    """The members that were suspect or dead somewhere when the cut ended."""
    dead_share: float
    """The share of them that a peer on another side listed as dead then."""


def accuse(config: GossipConfig, sides: list[int], lasts: float, *, by_zones: bool) -> Accusations:
    """Compute a cut between sides of these sizes; `by_zones` if no zone is split."""
    n, interval = sum(sides), config.probe_interval
    timeout = suspicion_timeouts(config, n)[0]
    first_deaths, last_deaths, accused, dead_shares = [], [], [], []
    for side in sides:
        others = n - side
        is_isolated = side <= _ISOLATED_SHARE * n
        begins = _FIRST_PROBE * interval + (config.isolation_limit if is_isolated else 0.0)
        suspects = _suspects_by_period(config, side, others, by_zones=by_zones)
        # Each peer must hear of all of them, and a round has one datagram for accusations.
        heard = others / _updates_per_datagram(config) * config.gossip_interval
        first = begins + interval + timeout
        last = begins + len(suspects) * interval + heard + timeout
        periods = int(min(len(suspects), max(0.0, lasts - begins) / interval))
        first_deaths.append(first)
        last_deaths.append(last)
        accused.append(suspects[periods - 1] if periods else 0.0)
        dead_shares.append(min(1.0, max(0.0, lasts - first) / (last - first)))
    return Accusations(
        first_death=min(first_deaths),
        last_death=max(last_deaths),
        accused=min(n, round(sum(accused))),
        dead_share=max(dead_shares),
    )


def _suspects_by_period(
    config: GossipConfig, side: int, others: int, *, by_zones: bool
) -> list[float]:
    """Return how many of the `others` one side has accused after each period, until it is all."""
    n = side + others
    everywhere = side * others / n
    regular = max(1.0, others / _MEMBERS_PER_DELEGATE) if by_zones else everywhere
    suspects: list[float] = []
    unsuspected, extra = float(others), 0.0
    while unsuspected >= 0.5:
        remaining = unsuspected * exp(-min(regular, side) / others - extra / unsuspected)
        if by_zones and config.witnesses:
            extra = min(_PROBES_PER_SUSPECT * (unsuspected - remaining), _EXTRA_PROBES * n)
        unsuspected, regular = remaining, everywhere
        suspects.append(others - unsuspected)
    return suspects


def _updates_per_datagram(config: GossipConfig) -> int:
    return config.packet_limit // _UPDATE_BYTES


class Healing:
    """Computes the time from the end of a cut until all of `n` peers have all refutations."""

    def __init__(
        self,
        rng: np.random.Generator,
        scenario: Scenario,
        config: GossipConfig,
        journey: LatencyModel,
        n: int,
    ) -> None:
        self._rng = rng
        self._config = config
        self._journey = journey
        self._n = n
        self._arrives = 1 - scenario.network.loss
        self._costs = scenario.costs or Costs()
        self._pause = LONGEST_PAUSE * config.gather
        latencies = journey.draw(rng, *rng.integers(0, n, (2, _SAMPLED_PAIRS)))
        arrived = latencies[np.isfinite(latencies)]
        self._latency = float(arrived.mean()) if len(arrived) else inf

    def seconds(self, accusations: Accusations, limit: float) -> float:
        """Return the time; infinite if it is above `limit`."""
        if self._latency == inf:
            return inf
        if self._n < 2:
            return 0.0
        # Without accusations, the changes of the other side spread like one refutation.
        refutations = max(1, accusations.accused)
        flooded, missed = self._flood(refutations)
        flood_ends = max(
            self._refuting(accusations) + flooded, self._cpu_seconds(refutations * (1 - missed))
        )
        gaps = self._rng.binomial(refutations, missed, self._n)
        is_mass_return = accusations.accused * accusations.dead_share >= MASS_RETURN
        return flood_ends + self._close_gaps(gaps, refutations, is_mass_return, flood_ends, limit)

    def _refuting(self, accusations: Accusations) -> float:
        """Return the time until all accused members have refuted."""
        config, n, accused = self._config, self._n, accusations.accused
        round_trip = self._arrives**2
        # Each peer pings one suspect or dead member per period; so do the probes across the cut.
        informed = config.probe_interval * max(accused, _MEMBERS_PER_DELEGATE) / (n * round_trip)
        if accused * accusations.dead_share < MASS_RETURN:
            return informed
        # A peer that lists a member as alive again sends it bursts, and is told in return that it
        # is dead itself. So the number of refutations grows, and saturates, logistically.
        turn = self._pause + 2 * self._latency
        return min(informed, 2 * log(accused / 2) * turn / (burst_fanout(config, n) * round_trip))

    def _flood(self, refutations: int) -> tuple[float, float]:
        """Return the time in which a refutation spreads at once, and the share that it misses."""
        config, n = self._config, self._n
        if refutations < BURST:
            depth = log(n) / log(max(2, config.tree_arity))
            return depth * self._latency, 1 - self._arrives**depth
        fanout = burst_fanout(config, n) * self._arrives
        lacking, fresh, hops = n - 1.0, 1.0, 0
        while fresh >= 1:
            fresh = lacking * (1 - exp(-fanout * fresh / n))
            lacking, hops = lacking - fresh, hops + 1
        return hops * (self._pause / 2 + self._latency), lacking / n

    def _cpu_seconds(self, refutations: float) -> float:
        costs, config = self._costs, self._config
        datagrams = burst_fanout(config, self._n) / _updates_per_datagram(config)
        return refutations * (costs.change + datagrams * (costs.sent + costs.received))

    def _share_missed_by_a_round(self, refutations: int) -> float:
        """Return the chance that a gap survives one round of all peers."""
        config = self._config
        room = min(1.0, _updates_per_datagram(config) / refutations)
        return exp(-config.gossip_nodes * room * self._arrives)

    def _rounds(self, refutations: int) -> float:
        """Return the number of rounds until the refutations have used up their sends."""
        config, n = self._config, self._n
        sends = MEMBERSHIP.sends(config, n, refutations >= STORM) - burst_fanout(config, n)
        per_round = config.gossip_nodes * min(1.0, _updates_per_datagram(config) / refutations)
        return max(0, sends) / per_round

    def _close_gaps(
        self,
        gaps: NDArray[np.int64],
        refutations: int,
        is_mass_return: bool,
        flood_ends: float,
        limit: float,
    ) -> float:
        """Return the time from the end of the flood until no peer lacks a refutation."""
        config, rng, n = self._config, self._rng, self._n
        step = config.settle / _STEPS
        rounds_end = self._rounds(refutations) * config.gossip_interval
        survives = self._share_missed_by_a_round(refutations) ** (step / config.gossip_interval)
        # When each peer last got a refutation, and until when it syncs at the fast pace.
        changed_at = np.zeros(n)
        fast_until = np.full(n, MASS_RETURN_LASTS * config.settle if is_mass_return else -inf)
        # When each peer syncs even if its digest is not quiet; digests differ since the cut ended.
        patience = UNSETTLED * config.settle
        overdue_at = np.full(n, patience - flood_ends)
        # No sync starts while flushes are at their longest pause.
        now = 2 * self._pause if gaps.any() else 0.0
        compares_at = now + self._waits(fast_until > now) * rng.random(n)
        # By the number of the step in which they end: the initiators and partners of syncs.
        syncs: defaultdict[int, list[Indices]] = defaultdict(list)
        steps = 0
        while gaps.any():
            steps, now = steps + 1, now + step
            if flood_ends + now > limit:
                return inf
            before = gaps
            gaps = rng.binomial(gaps, survives) if now <= rounds_end else gaps.copy()
            due = np.flatnonzero(compares_at <= now)
            is_fast = fast_until[due] > now
            compares_at[due] = now + self._waits(is_fast)
            may_sync = changed_at[due] + np.where(is_fast, 0.0, config.settle) <= now
            syncing = due[may_sync | (overdue_at[due] <= now)]
            overdue_at[syncing] = now + patience
            pairs, seconds = self._start_syncs(syncing, gaps)
            ends = steps + np.rint(seconds / step).astype(int)
            for end in np.unique(ends).tolist():
                syncs[end].append(pairs[:, ends == end])
            for ended in syncs.pop(steps, ()):
                self._merge(ended, gaps, refutations)
            gained = np.flatnonzero(gaps < before)
            filled = before[gained] - gaps[gained]
            changed_at[gained] = np.maximum(changed_at[gained], now) + filled * self._costs.change
            if is_mass_return:
                again = gained[filled >= MASS_RETURN]
                fast_until[again] = changed_at[again] + MASS_RETURN_LASTS * config.settle
        return float(changed_at.max())

    def _waits(self, is_fast: NDArray[np.bool_]) -> Seconds:
        """Draw the time until each peer next compares its digest with another's."""
        config = self._config
        fast = MASS_RETURN_PACE * config.settle * (1 + self._rng.random(len(is_fast)))
        return np.where(is_fast, fast, config.probe_interval)

    def _start_syncs(self, peers: Indices, gaps: NDArray[np.int64]) -> tuple[Indices, Seconds]:
        """Let peers compare digests with random members; return the syncs and their durations."""
        rng, n = self._rng, self._n
        answered = peers[rng.random(len(peers)) < self._arrives**2]
        pairs = np.stack([answered, (answered + rng.integers(1, n, len(answered))) % n])
        pairs = pairs[:, gaps[pairs].any(axis=0)]
        trips = [self._journey.streamed(rng, *pairs) for _ in range(_SYNC_TRIPS)]
        return pairs, 2 * (self._latency + self._costs.stream) + np.sum(trips, axis=0)

    def _merge(self, pairs: Indices, gaps: NDArray[np.int64], refutations: int) -> None:
        """End syncs, after which both peers lack only what both had lacked."""
        fewer, more = np.sort(gaps[pairs], axis=0)
        shared = self._rng.binomial(fewer, more / refutations)
        for peers in pairs:
            np.minimum.at(gaps, peers, shared)
