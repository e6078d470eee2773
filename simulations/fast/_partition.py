"""Computes how long a partition takes to heal.

For each peer, the model follows how many refutations it lacks. Each step is a rule of the protocol:

1. After the cut, each accused member (_accusations.py) hears of its accusation, and refutes it.
2. The refutations flood the mesh in bursts, which miss some peers (gossip/dissemination).
   Each peer needs CPU time for each of them.
3. Rounds and anti-entropy close the gaps, at a fast pace after a mass return (gossip/sync).
   Otherwise a peer syncs when its digest is quiet, or has differed for too long.
"""

from collections import defaultdict
from collections.abc import Callable
from math import exp, inf, log

import numpy as np
from numpy.typing import NDArray

from gossamer.gossip import GossipConfig
from gossamer.gossip.dissemination import BURST, LONGEST_PAUSE, MEMBERSHIP, STORM, burst_fanout
from gossamer.gossip.sync import MASS_RETURN, MASS_RETURN_LASTS, MASS_RETURN_PACE, UNSETTLED
from gossamer.simulations.mesh import Costs
from gossamer.simulations.scenario import Scenario

from ._accusations import Accusations, updates_per_datagram
from ._rumor_spread import Indices, LatencyModel, Seconds

# One-way trips of a sync: two to connect, two to greet, and two to ask and answer.
_SYNC_TRIPS = 6
# Steps of the computation per settling time.
_STEPS = 50
# The pairs of peers whose latencies are averaged.
_SAMPLED_PAIRS = 256
# Chance matters more in a small mesh, so its result is the mean of up to this many draws, with
# this many peers in all.
_DRAWS = 8
_DRAWN_PEERS = 2000


class Healing:
    """Computes the time from the end of a cut until all of `n` peers have all refutations."""

    def __init__(
        self,
        rng: np.random.Generator,
        scenario: Scenario,
        config: GossipConfig,
        journey: LatencyModel,
        n: int,
        progress: Callable[[float], None],
    ) -> None:
        """`progress` gets the seconds after the cut that are computed so far."""
        self._progress = progress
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

    def seconds(self, accusations: Accusations, limit: float, *, has_changes: bool) -> float:
        """Return the time; infinite if it is above `limit`."""
        if self._latency == inf:
            return inf
        if self._n < 2 or not (accusations.accused or has_changes):
            return 0.0
        # Without accusations, the changes of the other side spread like one refutation.
        refutations = max(1, accusations.accused)
        flooded, missed = self._flood(refutations)
        flood_ends = max(
            self._refuting(accusations) + flooded, self._cpu_seconds(refutations * (1 - missed))
        )
        is_mass_return = accusations.returning >= MASS_RETURN
        # A peer's rounds begin with its first refutation, on average in the middle of the flood.
        early_rounds = min(self._rounds(refutations), flooded / 2 / self._config.gossip_interval)
        missed *= self._share_missed_by_a_round(refutations) ** early_rounds
        draws = max(1, min(_DRAWS, _DRAWN_PEERS // self._n))
        closing = [
            self._close_gaps(gaps, refutations, is_mass_return, flood_ends, limit)
            for gaps in self._rng.binomial(refutations, missed, (draws, self._n))
        ]
        return flood_ends + sum(closing) / draws

    def _refuting(self, accusations: Accusations) -> float:
        """Return the time until all accused members have refuted."""
        config = self._config
        accused = max(2, accusations.accused)
        round_trip = self._arrives**2
        # Each peer pings one suspect or dead member per period, but a dead one gets only two pings.
        has_only_suspects = accusations.accused and not accusations.dead_share
        pings = self._n if has_only_suspects else min(self._n, 2 * accused)
        first_ping = config.probe_interval / (pings * round_trip) + self._latency
        # A peer that lists a member as alive again sends it bursts, and is told in return that it
        # is dead itself. So the number of refutations grows, and saturates, logistically.
        turn = self._pause + 2 * self._latency
        growing = 2 * log(accused / 2) * turn / (burst_fanout(config, self._n) * round_trip)
        # Suspects are still sent rounds, and these carry their accusations.
        by_rounds = min(growing, config.gossip_interval)
        dead_share = accusations.dead_share
        return first_ping + dead_share * growing + (1 - dead_share) * by_rounds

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
        datagrams = burst_fanout(config, self._n) / updates_per_datagram(config)
        return refutations * (costs.change + datagrams * (costs.sent + costs.received))

    def _share_missed_by_a_round(self, refutations: int) -> float:
        """Return the chance that a gap survives one round of all peers."""
        config = self._config
        room = min(1.0, updates_per_datagram(config) / refutations)
        return exp(-config.gossip_nodes * room * self._arrives)

    def _rounds(self, refutations: int) -> float:
        """Return the number of rounds until the refutations have used up their sends."""
        config, n = self._config, self._n
        sends = MEMBERSHIP.sends(config, n, refutations >= STORM) - burst_fanout(config, n)
        per_round = config.gossip_nodes * min(1.0, updates_per_datagram(config) / refutations)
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
            self._progress(flood_ends + now)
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
