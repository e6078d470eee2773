"""Protects a peer from the program's log handlers, which may hang or fail.

A terminal after Ctrl-S, or a log collector that stops reading, blocks each program that writes to
it. A blocked peer answers no pings, and after some seconds the others would declare it dead.
So a peer with a thread of its own calls the handlers in a second thread. As long as they are
quick, each line is written before the peer goes on.

A handler, filter or record factory that raises an error does not end the peer. The error is
printed to stderr, once for each place that raises it.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from queue import Full, Queue
from threading import Event, Thread, local
from typing import Any

from ._rate_limits import limit_lines, origin

# Trio itself logs why a listener of the HTTP interface cannot accept a connection.
LOGGERS = (
    "gossamer",
    "gossamer.dns",
    "gossamer.grpc",
    "gossamer.http",
    "gossamer.xds",
    "trio.serve_listeners",
)
# In seconds: how long a peer waits until a line is written.
_PATIENCE = 0.2
# In seconds: how long a peer that ends waits for its last lines.
_FAREWELL = 1.0
QUEUE_LIMIT = 1000

_own = local()
_reported: set[tuple[str, str, int]] = set()


@contextmanager
def log_thread() -> Iterator[None]:
    """Call handlers in a second thread until the block ends, so that none blocks this thread."""
    _own.thread = thread = _LogThread()
    try:
        yield
    finally:
        del _own.thread
        thread.finish()


class _LogThread:
    def __init__(self) -> None:
        self._queue = Queue[tuple[Callable[[], None], Event] | None](QUEUE_LIMIT)
        self._dropped = 0
        # Of the dropped lines, those that the log mentions. Only the thread changes this.
        self._reported = 0
        # Whether a line has taken too long, and others wait behind it.
        self._is_late = False
        self._thread: Thread | None = None

    def run(self, call: Callable[[], None]) -> None:
        if self._thread is None:
            # A daemon: handlers that hang must not keep the program from ending.
            thread = Thread(target=self._serve, name="gossamer writes", daemon=True)
            thread.start()
            self._thread = thread
        done = Event()
        try:
            self._queue.put_nowait((call, done))
        except Full:
            self._dropped += 1
            return
        if not self._is_late:
            self._is_late = not done.wait(_PATIENCE)

    def finish(self) -> None:
        if self._thread is not None:
            with suppress(Full):
                self._queue.put(None, timeout=_FAREWELL)
                self._thread.join(_FAREWELL)

    def _serve(self) -> None:
        while (item := self._queue.get()) is not None:
            call, done = item
            call()
            done.set()
            if self._queue.empty():
                self._is_late = False
                self._report_dropped()

    def _report_dropped(self) -> None:
        dropped = self._dropped - self._reported
        self._reported += dropped
        if dropped:
            logging.getLogger("gossamer").warning(
                "%d lines are missing here, because the program's log handlers were too slow",
                dropped,
            )


def _protect(logger: logging.Logger) -> None:
    """Wrap the methods of a logger that call the program's code.

    The logger stays the same object, of the class that the program may have set.
    """
    handle = _late_bound(logger, "handle")
    make: Callable[..., logging.LogRecord] = _late_bound(logger, "makeRecord")
    call_handlers = _late_bound(logger, "callHandlers")

    def try_to(step: Callable[[logging.LogRecord], None], record: logging.LogRecord) -> None:
        try:
            step(record)
        except Exception as error:  # noqa: BLE001 - no line is worth a peer
            _report(error, record)

    def make_record(*fields: Any) -> logging.LogRecord:
        try:
            return make(*fields)
        except Exception as error:  # noqa: BLE001 - as above
            name, level, path, line, message, args, exc_info, function, extra, stack = fields
            record = logging.LogRecord(
                name, level, path, line, message, args, exc_info, function, stack
            )
            vars(record).update(extra or {})
            _report(error, record)
            return record

    def call_in_thread(record: logging.LogRecord) -> None:
        thread: _LogThread | None = getattr(_own, "thread", None)
        call = partial(try_to, call_handlers, record)
        if thread is None:
            call()
        else:
            thread.run(call)

    vars(logger).update(
        handle=partial(try_to, handle), makeRecord=make_record, callHandlers=call_in_thread
    )


# Sentry patches the class of loggers, usually after this module is imported.
def _late_bound(logger: logging.Logger, name: str) -> Callable[..., Any]:
    """Return the logger's own override of a method, or else what its class has at each call."""
    return vars(logger).get(name) or (lambda *args: getattr(type(logger), name)(logger, *args))


def _report(error: Exception, record: logging.LogRecord) -> None:
    """Print an error of the program's handlers to stderr, as `logging` does."""
    place = origin(error)
    if place not in _reported:
        _reported.add(place)
        with suppress(Exception):  # stderr may be closed
            logging.Handler().handleError(record)


for _name in LOGGERS:
    logging.getLogger(_name).addFilter(limit_lines)
    _protect(logging.getLogger(_name))
