"""Computes when the sides of a partition suspect each other, and declare each other dead.

A table of all pairs of peers would not fit into memory, so these are expected values for each side.
Each step is a rule of gossip/membership or gossip/dissemination:

1. Probes across the cut fail. They slow their peer down, or isolate it if no relay responds.
2. Each suspect in another zone causes extra probes there; so does the loss of many members.
3. Accusations spread at one datagram per round, and those that are sent across the cut are lost.
4. A suspicion with all confirmations ends after the shortest timeout. A peer that misses some of
   them, and the death too, waits much longer. On a small side, that decides the last death.
"""

from dataclasses import dataclass
from math import comb, exp, inf
from statistics import fmean

from gossamer.gossip import GossipConfig
from gossamer.gossip.dissemination import MEMBERSHIP

from ._detection import confirmed_timeout, suspicion_timeouts

# As in gossip/membership: one member in this many probes another zone; each suspect there causes
# this many more probes; and a peer has this many extra probes in a period.
_MEMBERS_PER_DELEGATE = 12
_PROBES_PER_SUSPECT = 16
_EXTRA_PROBES = 4
# After a failed probe, this many failed extra ones are a loss (gossip/context/_local_health.py).
_FAILURES_OF_A_LOSS = 2
# The part of a period in which probes start (gossip/membership/_probe_schedule.py).
_EARLIEST_PROBE = 0.3
_LATEST_PROBE = 0.7
# The bytes of an update about a member in a datagram, with a name such as `p1000`.
_UPDATE_BYTES = 55
# Steps of the numerical approximations.
_STEPS = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class Accusations:
    """What the sides think of each other; times are seconds after the cut began."""

    first_death: float
    last_death: float
    """Until each peer lists the other sides as dead; above the cut's duration if they never do."""
    straggling: float
    """The part of `last_death` that is due to rare misses, and so varies much between runs."""
    accused: int
    """The members that were suspect or dead somewhere when the cut ended."""
    returning: float
    """Those that an average peer had accused for a whole period by then."""
    dead_share: float
    """The share of them that a peer on another side listed as dead then."""


def accuse(
    config: GossipConfig, sizes: list[int], at: float, lasts: float, *, by_zones: bool, loss: float
) -> Accusations:
    """Compute a cut between sides of these sizes; `by_zones` if no zone is split."""
    n = sum(sizes)
    sides = [_Side(config, size, n, by_zones, loss) for size in sizes if 0 < size < n]
    views = [side.accuse(_until_first_probe(config, at), lasts) for side in sides]
    unaccused = 1.0
    for side, view in zip(sides, views, strict=True):
        # A member is accused by all sides but its own.
        unaccused *= (1 - view.accused / side.others) ** (side.others / n)
    return Accusations(
        first_death=min((view.first_death for view in views), default=inf),
        last_death=max((view.last_death for view in views), default=inf),
        straggling=max((view.straggling for view in views), default=0.0),
        accused=min(round(n * (1 - unaccused)), sum(view.accused for view in views)),
        returning=sum(view.returning for view in views),
        dead_share=max((view.dead_share for view in views), default=0.0),
    )


def updates_per_datagram(config: GossipConfig) -> int:
    """Return how many updates about members fit into a datagram."""
    return config.packet_limit // _UPDATE_BYTES


def _until_first_probe(config: GossipConfig, at: float) -> float:
    phase = at / config.probe_interval % 1
    if not config.probe_schedule or _EARLIEST_PROBE <= phase < _LATEST_PROBE:
        return 0.0
    return (_EARLIEST_PROBE - phase) % 1 * config.probe_interval


def _at_least(count: int, trials: int, chance: float) -> float:
    """Return the upper tail of a binomial distribution."""
    return sum(
        comb(trials, hits) * chance**hits * (1 - chance) ** (trials - hits)
        for hits in range(count, trials + 1)
    )


class _Side:
    """One side of a cut, as it accuses the members of all others."""

    def __init__(
        self, config: GossipConfig, size: int, n: int, by_zones: bool, loss: float
    ) -> None:
        self._config = config
        self._size = size
        self._n = n
        self._by_zones = by_zones
        self.others = n - size
        # The chance that a random member is behind the cut.
        self._far = self.others / (n - 1)
        self._sends = MEMBERSHIP.sends(config, n, False) * (1 - loss)
        # The chance that all relays of a probe are silent; with zones, one of them is at home.
        self._isolated = 0.0 if by_zones and size > 1 else self._far**config.indirect_probes
        if min(config.indirect_probes, n - 2) < 2:
            self._isolated = 0.0

    def accuse(self, first_probe: float, lasts: float) -> Accusations:
        """Return its part of the accusations of a cut."""
        config = self._config
        interval = config.probe_interval
        begins = first_probe + self._isolated**self._size * config.isolation_limit
        periods = int(max(0.0, lasts - begins) / interval)
        suspects = self._suspects_by_period(periods + 1)
        timeouts = self._timeouts()
        # Each peer must hear of all suspects, from the rounds that stay on its side.
        rounds = self.others / updates_per_datagram(config) * self._n / self._size
        heard = rounds * config.gossip_interval if self._size > 1 else 0.0
        first = begins + interval + timeouts[0]
        usual_last = begins + len(suspects) * interval + heard + timeouts[0]
        straggling = self._straggling(timeouts)
        return Accusations(
            first_death=first,
            last_death=usual_last + straggling,
            straggling=straggling,
            accused=round(suspects[: periods + 1][-1]),
            returning=suspects[: max(1, periods)][-1] * self._size / self._n,
            dead_share=min(1.0, max(0.0, lasts - first) / (usual_last - first)),
        )

    def _suspects_by_period(self, periods: int) -> list[float]:
        """Return how many members are accused after 0, 1, … periods, until that is all."""
        config = self._config
        across = self._size * self._far
        active = max(1 - self._isolated, 1 / self._size)
        # Each silent relay of a failed probe adds a period to the wait for the next one.
        slowdown = min(config.awareness_limit, 1 + config.indirect_probes * self._far**2)
        in_loss = _at_least(_FAILURES_OF_A_LOSS, _EXTRA_PROBES, self._far) * config.witnesses
        delegates = max(1, min(self._size, self.others) // _MEMBERS_PER_DELEGATE)
        at_random = delegates if self._by_zones else across * active
        aimed = 0.0
        unsuspected = float(self.others)
        suspects = [0.0]
        while unsuspected >= 0.5 and len(suspects) <= periods:
            remaining = unsuspected * exp(-at_random / self.others - aimed / unsuspected)
            if self._by_zones and config.witnesses:
                wanted = _PROBES_PER_SUSPECT * (unsuspected - remaining)
                aimed = min(wanted, _EXTRA_PROBES * self._size)
            at_random = across * active * (1 / slowdown + _EXTRA_PROBES * in_loss)
            unsuspected = remaining
            suspects.append(self.others - unsuspected)
        return suspects

    def _timeouts(self) -> list[float]:
        """Return the timeouts with all confirmations that this side can give, down to none."""
        shortest, longest, k = suspicion_timeouts(self._config, self._n)
        # A side that is no minority needs no more confirmations than it has peers.
        if k < 1 or self.others <= self._size <= k:
            return [shortest]
        counts = range(min(k, self._size - 1), -1, -1)
        return [confirmed_timeout(shortest, longest, k, count) for count in counts]

    def _straggling(self, timeouts: list[float]) -> float:
        """Return how much longer than the others the last peer is expected to wait."""
        # The share that a rumor misses solves s = e^(-r (1 - s)), if r of its sends arrive.
        missed = 0.0
        for _ in range(_STEPS):
            missed = exp(-self._sends * (1 - self._far) * (1 - missed))
        # Dead members get no rumors, so fewer sends are lost with each death.
        living = (self._size + self.others * (step + 0.5) / _STEPS for step in range(_STEPS))
        misses_death = fmean(exp(-self._sends * self._size / members) for members in living)
        unaware = self._size * self.others * misses_death
        # Twice as many witnesses probe as a suspicion needs, and each peer passes on what it needs.
        needed = min(len(timeouts), _STEPS)
        accusers = max(needed, min(self._size, 2 * (needed - 1) * self._config.witnesses))
        misses_accuser = missed ** (needed / accusers)
        seconds = 0.0
        for lacking in range(1, needed):
            stragglers = unaware * _at_least(accusers - needed + lacking, accusers, misses_accuser)
            seconds += (1 - exp(-stragglers)) * (timeouts[lacking] - timeouts[lacking - 1])
        return seconds
