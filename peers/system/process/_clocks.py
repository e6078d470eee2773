"""Tells a simulated peer from a real one: a virtual clock does not wait for threads."""

import trio


def is_virtual_clock() -> bool:
    """Return whether the running trio loop has a clock that does not follow real time."""
    clock = trio.lowlevel.current_clock()
    return clock.deadline_to_sleep_time(clock.current_time() + 1.0) > 1.5
