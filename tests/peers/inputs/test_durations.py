"""Durations as people write them, on the command line, in files and over HTTP."""

import pytest

from gossamer.peers.inputs import read_duration


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("30", 30),
        ("0.5", 0.5),
        ("500ms", 0.5),
        ("30s", 30),
        ("5m", 300),
        ("1h", 3600),
        ("2d", 172800),
        ("1m30s", 90),
        ("40 s", 40),
        ("1 m 30 s", 90),
        (7, 7),
    ],
)
def test_a_time_is_a_number_with_or_without_a_unit(text: object, seconds: float) -> None:
    """A number without a unit means seconds."""
    assert read_duration(text) == seconds


@pytest.mark.parametrize(
    "text", ["", "s", "5x", "5  m", "5 0", "-5", "1e3", "nan", "\u0665m", "9" * 400, None]
)
def test_anything_else_stays_as_it_is(text: object) -> None:
    """Invalid text is returned unchanged, so that the caller's error can quote it."""
    assert read_duration(text) is text
