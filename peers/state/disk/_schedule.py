"""When a disk writes what other members have changed."""

# In seconds.
_TURN_INTERVAL = 2.0
_VIEW_INTERVAL = 60.0
# All members are written together, so the interval grows with their number.
_INTERVAL_PER_MEMBER = 0.01
# Within this time after the start, some peer publishes each key from the disk that still counts.
_PLACED_WITHIN = 300.0


class Schedule:
    """Each turn writes lasting changes, some also the members, and one a minute the whole view."""

    def __init__(self, members: int, now: float) -> None:
        self.turn_at = now + _TURN_INTERVAL
        self._view_at, self._placed_at = now + _VIEW_INTERVAL, now + _PLACED_WITHIN
        self.delay_members(members, now)

    def delay_members(self, members: int, now: float) -> None:
        """Let a whole interval pass before the members are written."""
        interval = max(_TURN_INTERVAL, _INTERVAL_PER_MEMBER * members)
        self._members_at = now + min(interval, _VIEW_INTERVAL)

    def begin_turn(self, members: int, now: float) -> bool:
        """Return whether the members are due."""
        is_due = now >= self._members_at
        if is_due:
            self.delay_members(members, now)
        self.turn_at = min(now + _TURN_INTERVAL, self._members_at)
        return is_due

    @property
    def are_keys_placed(self) -> bool:
        """Whether the next view comes so late that every key from the disk has found its peer."""
        return self._view_at >= self._placed_at

    def is_view_due(self, now: float) -> bool:
        """Whether the whole view is to be written."""
        return now >= self._view_at

    def delay_view(self, now: float) -> None:
        """Note that the whole view is written now."""
        self._view_at = now + _VIEW_INTERVAL
