"""Measures how long the peers need to agree again, after partitions and after any fault."""

from collections.abc import Callable, Sequence

from gossamer.simulations import FabricClock, Mesh, SimulatedPeer
from gossamer.simulations.report import Durations, HealingTimes, Spread

# The interval at which digests are compared after a partition, and so the precision of the result.
_CHECK_INTERVAL = 0.01


class HealingTimer:
    """Measures the time from the end of the last partition until all digests are equal.

    With regions, only the digests of one mesh are compared, and `bridges_agree` must be true.
    """

    def __init__(
        self,
        mesh: Mesh,
        peers: Sequence[SimulatedPeer],
        present: Sequence[bool],
        meshes: Sequence[int] = (),
    ) -> None:
        self.bridges_agree: Callable[[], bool] = lambda: True
        self._meshes = meshes or [0] * len(present)
        self._mesh = mesh
        self._peers = peers
        self._present = present
        self._heals = 0
        self._under_way: int | None = None
        self._took: list[float] = []
        self._interrupted: list[float] = []
        self._healed_at = 0.0
        self._is_partitioned = False
        # Two peers that differed at the last check; checked first, since mostly they still do.
        self._last_different = (0, 0)

    def healed(self) -> None:
        """Start a measurement, because the last partition has ended."""
        self._heals += 1
        self._healed_at = self._mesh.now
        self._is_partitioned = False
        self._under_way = self._heals
        self._mesh.clock.call_at(self._mesh.now, self._check, (self._heals, self._mesh.now))

    def parted(self) -> None:
        """Abandon the current measurement, because there is a new partition."""
        self._interrupted += self._unfinished()
        self._is_partitioned = True
        self._under_way = None

    def result(self) -> HealingTimes:
        """Return the healing times."""
        return HealingTimes(
            heals=self._heals,
            equal_roots=Spread.of(self._took),
            times=Durations.of(self._took, self._interrupted + self._unfinished()),
            unhealed=self._is_partitioned,
        )

    def _unfinished(self) -> list[float]:
        # Back-to-back partitions are one.
        waited = self._mesh.now - self._healed_at
        return [waited] if self._under_way and waited else []

    def equal(self) -> bool:
        """Return whether all running peers have equal digests."""
        one, other = self._last_different
        if one != other and self._differ(one, other):
            return False
        firsts: dict[int, int] = {}
        for peer, present in enumerate(self._present):
            if present:
                first = firsts.setdefault(self._meshes[peer], peer)
                if self._differ(first, peer):
                    self._last_different = first, peer
                    return False
        return self.bridges_agree()

    def _differ(self, one: int, other: int) -> bool:
        if not (self._present[one] and self._present[other]):
            return False
        return self._peers[one].gossip.root != self._peers[other].gossip.root

    def _check(self, heal: tuple[int, float]) -> None:
        number, since = heal
        if number != self._under_way:
            return
        if self.equal():
            self._under_way = None
            self._took.append(self._mesh.now - since)
        else:
            self._mesh.clock.call_at(self._mesh.now + _CHECK_INTERVAL, self._check, heal)


class RecoveryTimer:
    """Measures the time from the end of a fault until `is_recovered`.

    If another fault comes and goes first, both are one sample, without that fault's duration.
    """

    def __init__(self, clock: FabricClock, is_recovered: Callable[[], bool]) -> None:
        self._clock = clock
        self._is_recovered = is_recovered
        self._took: list[float] = []
        self._since: float | None = None
        self._waited = 0.0

    def fault_ended(self, began: float) -> None:
        """Start or continue a measurement; the fault had been active since `began`."""
        if self._since is None:
            self._waited = 0.0
            self._clock.call_at(self._clock.now, self._check, None)
        else:
            self._waited += max(0.0, began - self._since)
        self._since = self._clock.now

    def result(self) -> Durations:
        """Return the recovery times."""
        return Durations.of(self._took, [] if self._since is None else [self._elapsed()])

    def _elapsed(self) -> float:
        assert self._since is not None
        return self._waited + (self._clock.now - self._since)

    def _check(self, _: None) -> None:
        if self._is_recovered():
            self._took.append(self._elapsed())
            self._since = None
        else:
            self._clock.call_at(self._clock.now + _CHECK_INTERVAL, self._check, None)
