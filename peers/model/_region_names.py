"""The names of regions, and the other values of `region=`; `regions.py` has the rest."""

import re
from typing import Final

from gossamer.gossip import show_value

from ._errors import BadInput

ALL_REGIONS: Final = "*"
"""Stands for all regions, the own one first."""
FAILOVER: Final = "@failover"
"""Stands for the region that callers should use now, by the traffic rule `failover`."""

_NAME = r"(?!-)[a-z0-9_-]{1,63}(?<!-)"


def check_region(value: object) -> str:
    """Return the name of a region; raises `BadInput`."""
    if type(value) is not str or not re.fullmatch(_NAME, value):
        raise BadInput(
            "region",
            "region must be a name such as eu1, with at most 63 lowercase letters, digits, '-' and"
            f" '_', since it is used in DNS names; not {show_value(value)}",
        )
    return value


def read_region(value: object) -> str | None:
    """Return what `region=` asks for: a name, `ALL_REGIONS`, `FAILOVER`, or None for the own one.

    Letter case does not matter, as in DNS. Raises `BadInput`.
    """
    if value is None or value == "":
        return None
    if isinstance(value, str):
        value = value.strip().lower()
        if value in (ALL_REGIONS, FAILOVER):
            return value
    return check_region(value)
