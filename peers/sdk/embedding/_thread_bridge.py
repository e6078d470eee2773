"""The way into the thread of a peer, and back.

A call enters that thread as a callback of trio's loop, and its result comes back as a future.
So threads and asyncio wait for the same object, each in its own way, and cancelling it ends the
waiting in the peer's thread.
"""

import os
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from functools import partial
from typing import Any

import trio

from gossamer.peers.model import Unavailable, forked

# The value of `at_end` for calls that raise once the thread has ended.
RAISE: Any = object()


class ThreadBridge:
    """Carries calls into the thread that made it, which runs trio.

    When that thread has ended, a call returns `at_end`, or raises `Unavailable` without one.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._token = trio.lowlevel.current_trio_token()
        self._thread = threading.get_ident()
        self._process = os.getpid()
        # The calls that wait for the thread, with their `at_end`; watches are apart.
        self._calls: dict[Future[Any], Any] = {}
        self._watches: dict[Future[Any], Any] = {}
        self.sleepers: set[Callable[[], object]] = set()
        """Each wakes a reader that waits for a watch without a call."""
        self._has_responded = True
        self._is_stuck = self.is_abandoned = False

    def call[Result](
        self, function: Callable[[], Result], at_end: Result = RAISE, *, reads: bool = False
    ) -> Result:
        """Call a function in the peer's thread, and return its result; blocks the caller meanwhile.

        With `reads`, call it in this thread once the peer's has ended: nothing changes any more.
        """
        if threading.get_ident() == self._thread and self.is_here:
            return function()
        self._refuse_if_stuck()
        outcome = Future[Result]()

        def run() -> None:
            if outcome.done():
                return  # its caller got an error, because this thread was stuck
            try:
                set_result(outcome, function())
            # The caller gets every error; here it would end trio's loop.
            except BaseException as error:  # noqa: BLE001
                _fail(outcome, error)

        self._calls[outcome] = at_end  # first, so that `abandon` cannot miss it
        try:
            self._enter(run)
        except Unavailable:
            if reads:
                return function()
            if at_end is RAISE:
                raise
            return at_end
        else:
            return outcome.result()
        finally:
            del self._calls[outcome]

    def start[Result](
        self,
        function: Callable[[], Awaitable[Result]],
        at_end: Result = RAISE,
        *,
        is_watch: bool = False,
    ) -> Future[Result]:
        """Run an asynchronous function in the peer's thread; cancelling the future cancels it.

        A watch keeps waiting while the thread is stuck: an error would end its iterator.
        """
        if not is_watch:
            self._refuse_if_stuck()
        outcome = Future[Result]()
        scope = trio.CancelScope()
        end = partial(_end, outcome, at_end)
        waiting = self._watches if is_watch else self._calls
        waiting[outcome] = at_end

        async def run() -> None:
            try:
                with scope:
                    set_result(outcome, await function())
            except trio.Cancelled:  # not by `scope`, so trio's loop is about to end
                end(self._over())
                raise
            except BaseException as error:  # noqa: BLE001 - as above
                _fail(outcome, error)

        def start_call() -> None:
            try:
                trio.lowlevel.spawn_system_task(run)
            except RuntimeError:  # as above
                end(self._over())

        def stop_waiting(outcome: Future[Result]) -> None:
            del waiting[outcome]
            if outcome.cancelled() or self._is_stuck:
                self.post(scope.cancel)

        try:
            self._enter(start_call)
        except Unavailable as error:
            end(error)
        outcome.add_done_callback(stop_waiting)
        return outcome

    def post(self, function: Callable[[], object]) -> None:
        """Call a function in the peer's thread soon; do nothing if that has ended."""
        with suppress(Unavailable):
            self._enter(function)

    @property
    def is_here(self) -> bool:
        """Whether the peer's thread runs in this process; it does not in a forked one."""
        return os.getpid() == self._process

    # For the watchdog

    def ping(self) -> bool:
        """Ping the loop; return whether it has responded since the last call."""
        if not self._has_responded:
            return False
        self._is_stuck = self._has_responded = False
        self.post(self._respond)
        return True

    def fail_calls(self) -> None:
        """Make calls raise `Unavailable` until the loop responds to the last ping."""
        self._is_stuck = True
        for outcome in self._calls.copy():
            _fail(outcome, self._stuck())

    def abandon(self) -> None:
        """End all calls and watches as if the thread had ended."""
        self.is_abandoned = True
        for outcome, at_end in (self._calls.copy() | self._watches.copy()).items():
            _end(outcome, at_end, self._over())
        for wake in self.sleepers.copy():
            wake()

    def _respond(self) -> None:
        self._has_responded = True

    def _refuse_if_stuck(self) -> None:
        if self._is_stuck and not (self._has_responded or self.is_abandoned):
            raise self._stuck()

    def _stuck(self) -> Unavailable:
        return Unavailable(
            f"peer {self._name} is stuck, and its log has the cause: restart this program"
        )

    # Every callback that trio accepts runs before its loop ends.
    def _enter(self, callback: Callable[[], object]) -> None:
        if not self.is_here:
            raise forked(self._name)
        if self.is_abandoned:
            raise self._over()
        try:
            self._token.run_sync_soon(callback)
        except trio.RunFinishedError:
            raise self._over() from None

    def _over(self) -> Unavailable:
        return Unavailable(
            f"peer {self._name} has stopped, and its thread has exited: open another"
        )


def _end[Result](outcome: Future[Result], at_end: Result, error: Unavailable) -> None:
    if at_end is RAISE:
        _fail(outcome, error)
    else:
        set_result(outcome, at_end)


# The caller may have cancelled the future in the same moment.
def set_result[Result](outcome: Future[Result], result: Result) -> None:
    with suppress(InvalidStateError):
        outcome.set_result(result)


def _fail[Result](outcome: Future[Result], error: BaseException) -> None:
    with suppress(InvalidStateError):
        outcome.set_exception(error)
