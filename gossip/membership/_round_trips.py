"""Round-trip times, and the timeouts that follow from them.

The configured timeouts are the least ones: they grow only for a path that is too long for them.

A slow answer may come from a slow member, and that must not delay the detection of its death.
So the round trip of a path is the shorter of its last two.
Answers to pings that were under way together count once, because one pause delays them all.
Until a member has answered twice, the latest answers from its zone stand in for the missing ones.
Members without a zone count as near until several of them have answered slowly.
"""

from collections import deque
from typing import NamedTuple

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import Member
from gossamer.gossip.util import BoundedMap

# An answer may take this many times the round trip.
_MARGIN = 1.25
# In probe intervals: the longest round trip that timeouts follow.
_LONGEST = 3.0
# Answers that are kept for each zone, and zones.
_ANSWERS = 9
_ZONES_LIMIT = 1024


class _SlowAnswer(NamedTuple):
    at: float
    round_trip: float


class RoundTrips(Component):
    """Estimates the round trip to each member."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        config = context.config
        self._longest = _LONGEST * config.probe_interval
        # Up to this round trip, both steps of a probe fit into the configured times.
        first, second = config.probe_timeout, config.probe_interval - config.probe_timeout
        self._near = min(first, second / 2) / _MARGIN
        # Only members whose last answer took longer than that: on a LAN there are none.
        self._slow = BoundedMap[str, _SlowAnswer](config.member_limit)
        self._zones = BoundedMap[str, deque[float]](_ZONES_LIMIT)

    def note(self, row: Member, sent_at: float, now: float) -> None:
        """Note a member's direct answer to a ping."""
        took = now - sent_at
        last = self._slow.get(row.name)
        if took <= self._near:
            self._slow.pop(row.name, None)
        elif took > self._longest or (last is not None and sent_at < last.at):
            return
        answers = self._zones.get(row.zone)
        if answers is None:
            answers = deque([] if row.zone else [0.0] * _ANSWERS, _ANSWERS)
        answers.append(took)
        self._zones.keep(row.zone, answers)
        if took > self._near:
            before = self.of_zone(row.zone) if row.rtt is None else row.rtt
            self._slow.keep(row.name, _SlowAnswer(now, min(took, before)))
        row.rtt = took

    def patience(self, row: Member) -> float:
        """Return how long one round trip to a member may take; 0 if the member is near."""
        if row.rtt is None:
            round_trip = self.of_zone(row.zone)
        else:
            last = self._slow.get(row.name)
            round_trip = 0.0 if last is None else last.round_trip
        return _MARGIN * round_trip if round_trip > self._near else 0.0

    def of_zone(self, zone: str) -> float:
        """Return the round trip that a third of the latest answers from a zone needed."""
        answers = sorted(self._zones.get(zone, (0.0,)))
        return answers[2 * len(answers) // 3]
