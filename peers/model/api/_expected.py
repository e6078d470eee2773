"""The condition of a compare-and-set, in a form that serves each interface."""

import re
from collections.abc import Callable
from typing import NamedTuple

from gossamer.peers.model import BadInput, KeyValue

CAS_WITHIN = 5.0
"""In seconds; shorter than the timeout of clients, so that they learn what has happened."""


class Expected(NamedTuple):
    """The value that a key must have for a change."""

    matches: Callable[[KeyValue], bool] | None
    """Whether a value is the one that the client has seen; None if it names no value."""
    or_missing: bool = False
    """Whether a key without a value will do."""
    stamp: int = 0
    """The first 64 bits of that value's stamp, or the lowest that they can be; 0 if unknown."""

    def holds(self, present: KeyValue | None) -> bool:
        """Whether the change may be made."""
        if present is None:
            return self.or_missing
        return self.matches is not None and self.matches(present)


def expect_stamp(cas: object) -> Expected:
    """Return the condition for a stamp; 0 or an empty one means a new key. Raises `BadInput`."""
    if cas in ("", "0") or (type(cas) is int and cas == 0):
        return Expected(None, or_missing=True)
    if not isinstance(cas, str) or not re.fullmatch(r"[0-9a-f]{32}", cas):
        raise BadInput(
            "cas", "cas must be the stamp of the value that you read, or 0 for a new key"
        )
    return Expected(lambda found: found.stamp == cas, stamp=int(cas[:16], 16))
