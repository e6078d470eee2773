"""Components that fail start again, and are reported by name."""

import logging
from typing import NoReturn

import pytest
import trio
from trio.testing import MockClock

from gossamer.peers.model import FailingComponent
from gossamer.peers.system.process import Supervisor


class Flaky:
    """A component that fails each time after the given seconds, and records its starts."""

    def __init__(self, *lasts: float) -> None:
        self._lasts = list(lasts)
        self.started_at: list[float] = []

    async def run(self) -> None:
        self.started_at.append(trio.current_time())
        if not self._lasts:
            await trio.sleep_forever()
        await trio.sleep(self._lasts.pop(0))
        raise ValueError("ñandú")

    def pauses(self, *lasts: float) -> list[float]:
        starts = zip(self.started_at, self.started_at[1:], lasts, strict=False)
        return [later - earlier - last for earlier, later, last in starts]


async def test_pauses_grow_to_a_minute(autojump_clock: MockClock) -> None:
    """A component that always fails must not keep the peer busy."""
    flaky, supervisor = Flaky(*[0.0] * 9), Supervisor()
    with trio.move_on_after(1000):
        await supervisor.keep("dns", flaky.run)
    assert flaky.pauses(*[0.0] * 9) == [1, 2, 4, 8, 16, 32, 60, 60, 60]


async def test_a_component_that_ran_well_starts_again_soon(autojump_clock: MockClock) -> None:
    """Errors that are far apart are no reason for a long pause."""
    lasts = (0.0, 0.0, 90.0, 0.0)
    flaky = Flaky(*lasts)
    with trio.move_on_after(1000):
        await Supervisor().keep("dns", flaky.run)
    assert flaky.pauses(*lasts) == [1, 2, 1, 2]


async def test_a_failure_is_told_until_the_component_has_run_for_a_minute(
    autojump_clock: MockClock,
) -> None:
    """The report has the last error, and whether the component runs."""
    began = trio.current_time()
    supervisor = Supervisor(wall=lambda: 1000 + trio.current_time() - began)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(supervisor.keep, "dns", Flaky(5.0, 0.0).run)
        await trio.sleep(4)
        assert not supervisor.failing
        await trio.sleep(3.5)
        found = supervisor.failing[0]
        assert (found.name, found.running, found.failures, found.since) == ("dns", False, 2, 1005)
        assert found.reason.startswith("ValueError: ñandú (in ")
        await trio.sleep(1)
        assert [each.running for each in supervisor.failing] == [True]
        await trio.sleep(60)
        assert supervisor.failing == ()
        counted = {metric.name: metric.value for metric in supervisor.metrics()}
        assert counted["gossamer_component_failures_total"] == 2
        nursery.cancel_scope.cancel()


async def test_an_error_that_ended_nothing_is_told_for_a_minute() -> None:
    """An error in a follower of the core is reported for a minute, though the follower goes on."""
    now = 1000.0
    supervisor = Supervisor(wall=lambda: now)
    supervisor.note("course", ValueError("first"))
    now += 59
    supervisor.note("course", ValueError("second"))
    now += 59
    (found,) = supervisor.failing
    assert found == FailingComponent("course", True, 2, 1000, "ValueError: second")
    now += 1
    assert not supervisor.failing


async def test_the_log_has_the_cause(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The log has a sentence for operators, and the traceback for developers."""
    with caplog.at_level(logging.DEBUG, "gossamer"), trio.move_on_after(0.5):
        await Supervisor("a").keep("file", Flaky(0.0).run)
    sentence, traceback = caplog.records
    assert sentence.levelno == logging.ERROR
    assert sentence.getMessage().startswith(
        "file has failed and restarts in 1 s: ValueError: ñandú (in "
    )
    assert traceback.levelno == logging.DEBUG
    assert traceback.exc_info


async def test_what_keeps_a_component_from_its_first_start_is_raised() -> None:
    """If its port is taken, for example, the peer must not start without it."""

    async def serve(_: trio.TaskStatus[None]) -> None:
        raise OSError("taken")

    async with trio.open_nursery() as nursery:
        with pytest.raises(OSError, match="taken"):
            await nursery.start(Supervisor().serve, "http", serve)


async def test_a_start_is_reported_once(autojump_clock: MockClock) -> None:
    """Later starts concern only the supervisor."""
    starts: list[int] = []

    async def serve(task_status: trio.TaskStatus[int]) -> None:
        starts.append(len(starts))
        task_status.started(starts[-1])
        await trio.sleep(1)
        raise ValueError

    async with trio.open_nursery() as nursery:
        assert await nursery.start(Supervisor().serve, "http", serve) == 0
        await trio.sleep(5.5)
        nursery.cancel_scope.cancel()
    assert starts == [0, 1, 2]


@pytest.mark.parametrize("error", [MemoryError(), KeyboardInterrupt(), SystemExit(3)])
async def test_some_errors_are_not_of_one_component(error: BaseException) -> None:
    """Errors such as a lack of memory end the whole peer, also inside an exception group."""

    async def fail() -> NoReturn:
        raise error

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(fail)

    with pytest.raises(BaseExceptionGroup) as caught:
        await Supervisor().keep("checks", run)
    assert caught.value.exceptions == (error,)


async def test_a_fault_while_a_component_is_cancelled_does_not_keep_it(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The error is logged, and the component does not start again."""
    starts = 0

    async def run() -> None:
        nonlocal starts
        starts += 1
        try:
            await trio.sleep_forever()
        finally:
            raise ValueError("cannot end")

    with trio.move_on_after(1) as scope:
        await Supervisor().keep("file", run)
    assert scope.cancelled_caught
    assert starts == 1
    assert "ValueError: cannot end" in caplog.text
