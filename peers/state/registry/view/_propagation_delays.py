"""The histogram of the time that registrations take to reach this peer."""

from gossamer.gossip import Histogram, Kind, Metric, Statistic
from gossamer.peers.state.records import SharedClock, written_at
from gossamer.peers.state.registry.entries import Owner

_DELAY = Statistic(
    "registration_delay",
    "gossamer_registration_delay_seconds",
    Kind.HISTOGRAM,
    "seconds",
    "Time from a registration at another peer until lookups show it here, by the mesh's clock.",
    in_info=False,
)
# The range covers an idle mesh, a second round of gossip, anti-entropy, and the end of a partition.
_BOUNDS = (
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0,
)  # fmt: skip


class PropagationDelays:
    """Measures the time that registrations take from their owners to this peer.

    The stamp of a registration has the mesh's time, so its age is known on arrival.
    Registrations from before this peer's start, or from an earlier life of their owner, do not
    count: they are late because a peer was away, not because the mesh is slow.
    """

    def __init__(self, clock: SharedClock, since_ms: int) -> None:
        """`since_ms` is the time of this peer's start."""
        self._clock = clock
        self._since = since_ms
        self._delays = Histogram(_BOUNDS)

    def note(self, owner: Owner, stamp: int, now: float) -> None:
        """Measure a registration that lookups show from now on."""
        written = written_at(stamp)
        if written >= max(self._since, owner.epoch):
            self._delays.observe(max(0, self._clock.time(now) - written) / 1000)

    @property
    def metric(self) -> Metric:
        """The delays since the start."""
        return Metric(_DELAY, self._delays.distribution)
