"""Decides whether the mesh has converged at the end of a run.

Peers also write by themselves, such as the history of keys, so a healthy mesh may have a change in
flight at any one moment. So may a probe that the simulator added for a late fault.
"""

from math import inf

from gossamer.simulations import FabricClock

from ._measurement_dispatch import Measures

# In seconds before the end of a run.
_CHECKS = (1.0, 0.75, 0.5, 0.25)


class FinalAgreement:
    """Compares the digests shortly before the end, once the workload makes no changes."""

    def __init__(
        self, clock: FabricClock, measures: Measures, quiet_from: float, ends_at: float
    ) -> None:
        self._clock = clock
        self._measures = measures
        self._agreed_at = -inf
        for seconds in _CHECKS:
            if ends_at - seconds >= quiet_from:
                clock.call_at(ends_at - seconds, self._check, None)

    def has_converged(self, last_event_at: float, late_after: float) -> bool:
        """Whether the digests are equal, or differ only by late probes or the last writes."""
        measures = self._measures
        if measures.agreement.on_everything() or measures.differs_only_by_probes(late_after):
            return True
        return self._agreed_at > last_event_at and measures.has_correct_member_lists()

    def _check(self, _: None) -> None:
        # Before the first change, peers agree even if no packet arrives.
        if self._measures.changes_made and self._measures.agreement.on_everything():
            self._agreed_at = self._clock.now
