"""The limits of the log: few lines whatever other hosts send, and correct again soon after."""

import logging
from collections.abc import Iterable
from typing import NamedTuple

import pytest
from hypothesis import given, strategies as st

from gossamer.peers.system.log import Line, LineLimits

MINUTE, HOUR = 60.0, 3600.0


class Written(NamedTuple):
    """A line of the log."""

    at: float
    text: str
    left_out: int


class Log:
    """A log under limits, with a clock of its own."""

    def __init__(self) -> None:
        self.lines: list[Written] = []
        self.now = 0.0
        self._limits = LineLimits(self._write)

    def _write(self, line: Line, left_out: int) -> None:
        self.lines.append(Written(self.now, line.record.getMessage(), left_out))

    def say(self, text: str, about: object = "b", kind: object = "") -> None:
        """Offer a line; its kind is its text, unless another one is given."""
        line = Line(logging.makeLogRecord({"msg": text}), kind or text, about, "life", text)
        left_out = self._limits.offer(line, self.now)
        if left_out is not None:
            self._write(line, left_out)

    def wait(self, seconds: float) -> None:
        until = self.now + seconds
        while self.now < until:
            self.now = min(self.now + 10.0, until)
            self._limits.tick(self.now)

    def finish(self) -> None:
        self._limits.finish()


def most_in_an_hour(times: Iterable[float]) -> int:
    """Return the number of these moments in the fullest hour."""
    ordered = sorted(times)
    return max((sum(start <= at < start + HOUR for at in ordered) for start in ordered), default=0)


def test_a_line_that_repeats_is_written_every_ten_minutes() -> None:
    """Each written line has the number of lines that were left out."""
    log = Log()
    for _ in range(3600):
        log.say("refused")
        log.wait(1.0)
    assert [line.at / MINUTE for line in log.lines] == [0, 10, 20, 30, 40, 50, 60]
    assert sum(line.left_out + 1 for line in log.lines) == 3600


def test_a_later_line_replaces_a_delayed_one() -> None:
    """The log never ends with an outdated state."""
    log = Log()
    for text in ("b left", "b left", "b is back"):
        log.say(text)
    log.wait(HOUR)
    assert [(line.text, line.left_out) for line in log.lines] == [("b left", 0), ("b is back", 1)]


def test_after_a_flood_lines_are_written_immediately_again() -> None:
    """The flood ends with the first ten quiet minutes."""
    log = Log()
    for number in range(10_000):
        log.say(f"{number} contested", about=number, kind="contested")
        log.now += 0.1
    log.wait(10 * MINUTE)
    before = len(log.lines)
    for number in range(5):
        log.say(f"new{number} contested", about=f"new{number}", kind="contested")
    assert len(log.lines) == before + 5


floods = st.lists(
    st.tuples(
        st.integers(1, 200),  # lines
        st.sampled_from([0.001, 0.5, 1.0, 20.0, 121.0]),  # seconds between two of them
        st.sampled_from(["death", "join"]),
        st.sampled_from([1, 3, 1000]),  # subjects
        st.sampled_from([0.0, 1.0, 119.0, 601.0, 3601.0]),  # quiet seconds afterwards
    ),
    max_size=8,
)


@pytest.mark.long
@given(floods)
def test_an_hour_has_a_bounded_number_of_lines(
    course: list[tuple[int, float, str, int, float]],
) -> None:
    """The limit applies to any lines and subjects. Each line is either written or counted."""
    log = Log()
    offered = 0
    for count, gap, kind, subjects, quiet in course:
        for number in range(count):
            offered += 1
            log.say(f"{kind} {offered}", about=number % subjects, kind=kind)
            log.wait(gap)
        log.wait(quiet)
    log.finish()
    # Two kinds, 130 lines for each of seven windows, and the delayed ones.
    assert most_in_an_hour(line.at for line in log.lines) <= 2 * 7 * 2 * 130
    assert sum(line.left_out + 1 for line in log.lines) == offered
