"""Detects trio without importing it."""

import sys


def in_trio_task() -> bool:
    """Return whether the caller runs in a task of trio, which has this function only since 0.29."""
    trio = sys.modules.get("trio")
    if trio is None:
        return False
    try:
        trio.lowlevel.current_task()
    except RuntimeError, AttributeError:  # the second: another thread is still importing trio
        return False
    return True
