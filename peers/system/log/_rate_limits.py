"""Keeps the log small and true, whatever other peers, clients and strangers send.

Time is divided into windows of ten minutes. A line is written immediately, unless in this window

- it repeats the last line about its subject, such as a member, at the same level,
- the log has four lines about the subject,
- or the log has 30 lines of the same kind, such as deaths, about new subjects. Names and addresses
  can be forged, so the subjects that the log has named before have a limit of their own, 100 lines:
  invented members cannot hide the death of a real one.

When the window ends, the latest line that each limit delayed is written, with the number of the
others. So the log soon shows the final state.

The limits follow the clock of the trio run. Lines from outside a run have no limits, because no
other host causes them.

A line can describe itself to the limits in its `extra`:

    about    its subject; by default its text
    topic    lines about a subject that have the same topic replace each other; by default its event
    kind     lines of one kind share a limit; by default its event, or its place in the code
    always   true for the result of an operator's request, which has no limit
"""

import logging
import re
import sys
import time
import traceback
from collections.abc import Callable, Hashable, Mapping
from contextlib import suppress
from functools import cache, partial
from math import inf
from typing import Any

lazy import trio

from gossamer.gossip import BoundedMap, compose, move_parts, slotted

from ._record_parts import keep_parts, sentence_of

# In seconds.
_WINDOW = 600.0
_LOOK_AGAIN = 10.0
# In lines for each window.
_TOPIC_LIMIT = 4
_KIND_LIMIT = 30
_KIND_LIMIT_KNOWN = 100
# In subjects.
_NAMED_LIMIT = 1024
# Lines that differ only in their numbers repeat each other.
_NUMBERS = re.compile(r"\d+")


@slotted
class Line:
    """One line offered to the log."""

    record: logging.LogRecord | Callable[[], logging.LogRecord]
    """The record, or a function that builds it when the line is written."""
    kind: Hashable
    """Other hosts must not be able to invent kinds."""
    about: Hashable
    topic: str
    text: str
    is_outdated: bool = False
    """Whether its subject has changed since, as by a later line on the same topic."""


class _Count:
    """The lines of one kind, or on one topic, in the present window."""

    def __init__(self) -> None:
        self.written = 0
        self.left_out = 0
        self.last_text = ""


class LineLimits:
    """Decides which lines are written, and when.

    `write` receives each delayed line, and the number of lines left out before it.
    """

    def __init__(self, write: Callable[[Line, int], None]) -> None:
        self._write = write
        self._ends_at = -inf
        self._kinds: dict[Hashable, _Count] = {}
        self._topics: dict[Hashable, _Count] = {}
        # The latest line that each limit delayed, in the order in which they were logged.
        self._delayed: dict[_Count, Line] = {}
        self._named = BoundedMap[Hashable, None](_NAMED_LIMIT)

    def offer(self, line: Line, now: float) -> int | None:
        """Return the number of lines left out before this one; None if it is delayed itself."""
        self.tick(now)
        topic = self._topics.get((line.about, line.topic))
        if topic and (topic.written >= _TOPIC_LIMIT or topic.last_text == line.text):
            self._delay(line, topic)
            return None
        is_known = line.about in self._named
        kind = self._kinds.setdefault((line.kind, is_known), _Count())
        if kind.written >= (_KIND_LIMIT_KNOWN if is_known else _KIND_LIMIT):
            self._delay(line, kind)
            return None
        kind.written += 1
        self.outdate(line.about, line.topic)
        return self._count(line)

    def outdate(self, about: Hashable, topic: str) -> None:
        """Note that the delayed lines on a topic no longer describe the present."""
        for line in self._delayed.values():
            if (line.about, line.topic) == (about, topic):
                line.is_outdated = True

    def tick(self, now: float) -> None:
        """Write the delayed lines if the window has ended."""
        if now >= self._ends_at:
            self._ends_at = now + _WINDOW
            self._kinds.clear()
            self._topics.clear()
            self.finish()

    def finish(self) -> None:
        """Write the delayed lines."""
        delayed, self._delayed = self._delayed, {}
        for count, line in delayed.items():
            self._write(line, count.left_out)
            # The new window would otherwise begin with a repetition of it.
            self._count(line)

    def _delay(self, line: Line, count: _Count) -> None:
        count.left_out += self._delayed.pop(count, None) is not None
        self._delayed[count] = line

    def _count(self, line: Line) -> int:
        """Count a line as written; return the number of lines on its topic left out before it."""
        topic = self._topics.setdefault((line.about, line.topic), _Count())
        left_out = topic.left_out + (self._delayed.pop(topic, None) is not None)
        topic.written, topic.left_out, topic.last_text = topic.written + 1, 0, line.text
        self._named.keep(line.about, None)
        return left_out


@cache
def _limits() -> trio.lowlevel.RunVar[LineLimits]:
    return trio.lowlevel.RunVar("gossamer_log_limits")


async def keep_log() -> None:
    """Write the delayed lines of this trio run when they are due; write the rest when cancelled."""
    try:
        while True:
            await trio.sleep(_LOOK_AGAIN)
            _present().tick(trio.current_time())
    finally:
        _present().finish()
        _limits().set(LineLimits(_write))


def _present() -> LineLimits:
    """Return the limits of this trio run; raises `RuntimeError` outside of a run."""
    if "trio" not in sys.modules:  # an attached program logs without it
        raise RuntimeError("no trio run")
    try:
        return _limits().get()
    except LookupError:
        _limits().set(LineLimits(_write))
        return _limits().get()


def limit_lines(record: logging.LogRecord) -> bool:
    """Return whether to write a line immediately: a filter for the library's loggers."""
    if hasattr(record, "left_out"):
        return True  # it was delayed, and is due
    keep_parts(record)
    if getattr(record, "always", False):
        return True
    try:
        left_out = _present().offer(_line(record), trio.current_time())
    except RuntimeError:
        return True
    if left_out is None:
        _reduce_to_text(record)
        return False
    if left_out:
        _mark(record, left_out)
    return True


def outdate_lines(peer: str, about: Hashable, topic: str) -> None:
    """Mark a peer's delayed lines on a topic as outdated, whatever the level of the log."""
    with suppress(RuntimeError):  # outside of a run, no line is delayed
        _present().outdate((peer, about), topic)


def log_frequent(logger: logging.Logger, sentence: str, extra: Mapping[str, Any]) -> None:
    """As `logger.info`, for lines that the limits usually drop: it asks them first."""
    if not logger.isEnabledFor(logging.INFO):
        return
    build = partial(_build_record, logger, sentence, extra, time.time())
    line = _describe(build, sentence, logging.INFO, extra)
    try:
        left_out = _present().offer(line, trio.current_time())
    except RuntimeError:  # outside of a run
        left_out = 0
    if left_out is not None:
        _write(line, left_out)


def _build_record(
    logger: logging.Logger, sentence: str, extra: Mapping[str, Any], created: float
) -> logging.LogRecord:
    path, line, function, stack = logger.findCaller()
    record = logger.makeRecord(
        logger.name, logging.INFO, path, line, sentence, (), None, function, extra, stack
    )
    record.created, record.msecs = created, created % 1 * 1000
    return record


def _write(line: Line, left_out: int) -> None:
    """Write a line that has passed the limits; a delayed one keeps the time of its event."""
    record = line.record() if callable(line.record) else line.record
    if line.is_outdated:
        record.msg = move_parts(compose("earlier: ", sentence_of(record)), record)
    _mark(record, left_out)
    logging.getLogger(record.name).handle(record)


def _line(record: logging.LogRecord) -> Line:
    extra = {"event": f"{record.pathname}:{record.lineno}", **vars(record)}
    if record.exc_info and record.exc_info[1]:
        extra["about"] = origin(record.exc_info[1])
    return _describe(record, record.getMessage(), record.levelno, extra)


def _describe(
    record: logging.LogRecord | Callable[[], logging.LogRecord],
    sentence: str,
    level: int,
    extra: Mapping[str, Any],
) -> Line:
    # Peers of one process do not share limits.
    peer, event = extra.get("peer"), extra["event"]
    return Line(
        record,
        kind=(peer, extra.get("kind", event), level),
        about=(peer, extra.get("about", sentence)),
        topic=extra.get("topic", event),
        text=f"{level} {_NUMBERS.sub('0', sentence)}",
    )


def origin(error: BaseException) -> tuple[str, str, int]:
    """Return the type of an error, and the file and line that raised it."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    frames = list(traceback.walk_tb(error.__traceback__))
    where = (frames[-1][0].f_code.co_filename, frames[-1][1]) if frames else ("", 0)
    return type(error).__name__, *where


def _reduce_to_text(record: logging.LogRecord) -> None:
    """Free the objects that a delayed line refers to.

    The log has the traceback of an earlier, similar line.
    """
    sentence = sentence_of(record)
    if record.exc_info and record.exc_info[1]:
        error = traceback.format_exception_only(record.exc_info[1])[-1].strip()
        sentence = compose(sentence, f": {error}")
    record.msg, record.args, record.exc_info = move_parts(sentence, record), (), None


def _mark(record: logging.LogRecord, left_out: int) -> None:
    """Add the number of lines left out to a line; formatters find the two parts in its fields."""
    sentence = record.getMessage()
    vars(record).update(sentence=sentence, left_out=left_out)
    if left_out:
        lines = "line" if left_out == 1 else "lines"
        remark = f" ({left_out} similar {lines} suppressed)"
        vars(record)["_remark"] = remark
        record.msg, record.args = f"{sentence}{remark}", ()
