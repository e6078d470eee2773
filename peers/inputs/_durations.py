"""Reads durations, such as `1m30s`."""

import re
from math import isfinite

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400, "": 1}
_SPACE = re.compile("(?<=[0-9]) (?=[mshd])|(?<=[mshd]) (?=[0-9])")


def read_duration(value: object) -> object:
    """Return the seconds in a text such as `30`, `500ms`, `10 s`, `5m`, `1h` or `1m30s`.

    Any other value is returned unchanged, so that the check of its field can report it.
    """
    if not isinstance(value, str) or not value.isascii():
        return value
    seconds, rest = 0.0, _SPACE.sub("", value)
    while rest:
        number = rest[: len(rest) - len(rest.lstrip("0123456789."))]
        unit = rest[len(number) :]
        unit = unit[: len(unit) - len(unit.lstrip("mshd"))]
        rest = rest[len(number) + len(unit) :]
        try:
            seconds += float(number) * _UNITS[unit]
        except KeyError, ValueError:
            return value
    return seconds if value and isfinite(seconds) else value
