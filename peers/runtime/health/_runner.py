"""Runs one check periodically, until its instance ends.

A check without a decision yet runs immediately; if a peer begins many, a thousand a second.
Other checks first run at a random moment of the interval, and so does the new check after its
decision: the checks of a thousand services that begin together must not run together.
The next run comes an interval after the end of the last one, so runs never overlap.
Checks that are due within the same 50 ms wake together, which saves passes of the event loop.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from math import ceil, inf
from typing import NamedTuple, Protocol

import trio

from gossamer.peers.model import (
    CHECK_STATUSES,
    STILL_RUNNING,
    CheckPlan,
    CheckRun,
    CheckState,
    CheckStatus,
    CheckTarget,
    InstanceStatus,
    KnownStatus,
    clean_output,
)

from ._base import CheckWarning, describe
from ._function import FunctionCheck
from ._kinds import TtlCheck
from ._trial import CheckTrial
from ._verdict import CheckVerdict

# The status of an instance, from all its checks.
#
# One `critical` check makes the instance `DOWN`. If there is none, and all have decided, it is
# `UP`, also with warnings.
# A `STARTING` instance stays so until it is `UP`, however often its checks fail: it gets no calls
# yet, and it may need the time.
# An `OUT_OF_SERVICE` instance stays so: an operator or the service wants that.
#
# The present status is read each time, so that reports of others count, and a result that could not
# be reported is reported the next time.

# In seconds. Each new output of a check that keeps failing is an update for all peers, so they
# come at growing intervals.
_RETOLD_AFTER = 60.0


class CheckedInstance(Protocol):
    """An instance with checks, which may belong to another peer."""

    @property
    def target(self) -> CheckTarget:
        """Its address."""
        ...

    def status(self) -> InstanceStatus | None:
        """Return its own status; None if it has ended, which ends the check."""
        ...

    async def report(self, status: KnownStatus, checks: Sequence[CheckState]) -> None:
        """Report the status and the checks; after an error, the next run reports them again."""
        ...


class CheckStates:
    """The states of an instance's checks."""

    def __init__(self, patient: CheckedInstance, known: Iterable[CheckState] = ()) -> None:
        self.patient = patient
        self._states = {each.name: each for each in known}
        # When each last changed its status, and was last reported, by the clock of the loop.
        self._turned = dict[str, tuple[float, float]]()

    @property
    def critical(self) -> int:
        """The number of failing checks."""
        return sum(each.status == "critical" for each in self._states.values())

    def admit(self, name: str) -> CheckStatus:
        """Return the status of a check that begins now; a new one is `starting`."""
        return self._states.setdefault(name, CheckState(name, "starting")).status

    def forget(self, name: str) -> None:
        """Remove a check that has ended."""
        self._states.pop(name, None)

    async def note(
        self, name: str, status: CheckStatus, output: str, now: float, *, urgent: bool = False
    ) -> None:
        """Record the state of a check, and report it if it is new or urgent."""
        own = self.patient.status()
        if own is None or name not in self._states:
            return
        is_news = self._take_in(CheckState(name, status, output), now, urgent)
        wanted = self._overall(own)
        if wanted != "UNKNOWN" and (is_news or wanted != own):
            await self.patient.report(wanted, tuple(self._states.values()))

    def _take_in(self, state: CheckState, now: float, urgent: bool) -> bool:
        before = self._states[state.name]
        if state.status == before.status == "passing":
            return False  # the usual case
        state = state._replace(output=clean_output(state.output))
        turned, told = self._turned.get(state.name, (now, now))
        if state.status != before.status:
            turned = now
        elif state.output == before.output or (
            not urgent and now - told < max(_RETOLD_AFTER, told - turned)
        ):
            return False
        self._turned[state.name] = turned, now
        self._states[state.name] = state
        return True

    def _overall(self, own: InstanceStatus) -> InstanceStatus:
        found = {each.status for each in self._states.values()}
        if own == "OUT_OF_SERVICE" or (own == "STARTING" and "critical" in found):
            return own
        if "critical" in found:
            return "DOWN"
        return own if "starting" in found else "UP"


def gravest(checks: Sequence[CheckState]) -> CheckState:
    """Return the worst state; the first one of several."""
    return max(checks, key=lambda each: CHECK_STATUSES.index(each.status))


# In characters. It bounds the memory for outputs; other peers receive a shorter text.
_OUTPUT_MOST = 4096
# The number of first runs in a second.
_BEGUN = 1000
# In seconds: if a time-out is noticed this late, this peer was slow, and not the service; the check
# then runs again, at most `_TRIES` times.
_LATE = 0.1
_TRIES = 3
# In seconds: the longest pause while a trial withholds a failure, which may be real.
_WITHHELD_PAUSE = 5.0
# In seconds: pauses end at a multiple of this, unless they are short.
_TICK = 0.05
_MIN_ALIGNED_PAUSE = 0.5


class CheckResult(NamedTuple):
    """The result of one run."""

    status: CheckStatus
    """`passing`, `warning` or `critical`."""
    output: str


class CheckRunner:
    """One check of one instance."""

    def __init__(
        self,
        plan: CheckPlan,
        chart: CheckStates,
        *,
        turns: trio.CapacityLimiter,
        rng: random.Random,
        note: Callable[[CheckResult], None] = lambda _: None,
        trial: CheckTrial | None = None,
        age: float = 0.0,
    ) -> None:
        """`turns` bounds the checks that run together; `note` is called with each result.

        `age` is that of the result in `chart`, in seconds.
        """
        self._age = age
        self.plan = plan
        self._chart = chart
        self._turns = turns
        self._rng = rng
        self._note = note
        self._trial = trial
        self._is_withheld = False
        self._verdict = CheckVerdict(
            rise=plan.rise,
            fall=plan.fall,
            warn=plan.warn,
            status=chart.admit(plan.name),
            consul=plan.consul,
        )
        self._critical_since: float | None = None
        # The longest patience that was reported since then.
        self._excused = 0.0
        # A reported result in place of a run, and the last reported output.
        self._report: CheckResult | None = None
        self._reported_output = ""
        self._is_reported = trio.Event()
        self._last = CheckResult("starting", "")
        self._ended_at: float | None = None
        self._overslept = 0.0

    @property
    def last(self) -> CheckRun:
        """The result of the last run or report."""
        ago = None if self._ended_at is None else trio.current_time() - self._ended_at
        return CheckRun(self.plan.name, *self._last, ago)

    def hear(self, status: CheckStatus, output: str) -> None:
        """Record a reported result; the next run comes an interval later."""
        self._report = CheckResult(status, output[:_OUTPUT_MOST])
        self._reported_output = self._report.output
        self._is_reported.set()

    async def run(self, *, crowd: int = 1) -> bool:
        """Check the instance; `crowd` checks begin together.

        Returns False when the instance has ended, and True if it must end because the check was
        critical for too long.
        """
        every, patient = self.plan.every, self._chart.patient
        spread = self._rng.uniform(0.0, every)
        is_known = self._verdict.status != "starting"
        valid_for = max(every - self._age, 0.0) if is_known else every
        if isinstance(self.plan.check, TtlCheck):
            pause, spread = valid_for, every
        elif not is_known or (self._trial and self._trial.is_open):
            pause = self._rng.uniform(0.0, min(every, crowd / _BEGUN))
        else:
            pause, spread = spread * valid_for / every, every
        while True:
            report = await self._wait(pause)
            if patient.status() is None:
                return False
            await self._apply_result(report or await self._probe())
            status = patient.status()
            if status is None:
                return False
            if self._is_over():
                return True
            pause = self._verdict.pause(every, is_awaited=status == "STARTING")
            if pause == every:
                pause, spread = spread, every
            if self._is_withheld:
                pause = min(pause, _WITHHELD_PAUSE)
            if report is None and isinstance(self.plan.check, TtlCheck):
                pause = max(pause, 1.0)  # a short TTL that has expired must not keep the peer busy

    async def _wait(self, pause: float) -> CheckResult | None:
        limit, since = self.plan.deregister_after, self._critical_since
        latest = inf if limit is None or since is None else since + limit
        if isinstance(self.plan.check, TtlCheck):
            with trio.move_on_at(min(trio.current_time() + pause, latest)):
                await self._is_reported.wait()
            self._is_reported = trio.Event()
        else:
            await trio.sleep_until(min(self._end_of(pause), latest))
        report, self._report = self._report, None
        return report

    def _end_of(self, pause: float) -> float:
        """Return when a pause ends; the next one makes up for the rounding."""
        if pause < _MIN_ALIGNED_PAUSE:
            return trio.current_time() + pause
        due = trio.current_time() + pause - self._overslept
        tick = ceil(due / _TICK) * _TICK
        self._overslept = tick - due
        return tick

    async def _probe(self) -> CheckResult:
        async with self._turns:
            result = await _run(self.plan, self._chart.patient.target)
        if self._reported_output:
            result = result._replace(
                output=f"{result.output}; the last report was: {self._reported_output}"
            )
        return result

    async def _apply_result(self, result: CheckResult) -> None:
        self._note(result)
        verdict, now, output = self._verdict, trio.current_time(), result.output
        self._last, self._ended_at = result, now
        verdict.apply_result(result.status, now)
        if self._trial is not None:
            self._is_withheld = self._trial.withholds(self.plan, result.status, verdict.status)
            if self._is_withheld:
                self._critical_since = None
                return
        if verdict.status != "critical":
            self._critical_since, self._excused = None, 0.0
        elif self._critical_since is None:
            self._critical_since = now
        is_held = verdict.patience > self._excused
        if verdict.patience:
            self._excused = verdict.patience
            why = f"it is flapping, so it must pass for {verdict.patience:g} s"
            output = f"{why}: {output}" if output else why
        await self._chart.note(self.plan.name, verdict.status, output, now, urgent=is_held)

    def _is_over(self) -> bool:
        limit, since = self.plan.deregister_after, self._critical_since
        return limit is not None and since is not None and trio.current_time() >= since + limit


async def follow(
    patient: CheckedInstance, plan: CheckPlan, *, turns: trio.CapacityLimiter, rng: random.Random
) -> None:
    """Run one check of an instance until the instance has ended."""
    await CheckRunner(plan, CheckStates(patient), turns=turns, rng=rng).run()


async def _run(plan: CheckPlan, target: CheckTarget) -> CheckResult:
    for _ in range(_TRIES):
        with trio.move_on_after(plan.timeout) as limit:
            return await _try(plan, target)
        # If this peer was blocked, the answer may have come in time.
        if trio.current_time() - limit.deadline < _LATE:
            break
    output = f"no response within {plan.timeout:g} s"
    if isinstance(plan.check, FunctionCheck) and plan.check.is_blocked:
        output += f": {STILL_RUNNING}"
    return CheckResult("critical", output)


async def _try(plan: CheckPlan, target: CheckTarget) -> CheckResult:
    try:
        output = await plan.check.run(target)
        # Checks of users may return None.
        return CheckResult("passing", (output or "")[:_OUTPUT_MOST])
    except CheckWarning as warning:
        return CheckResult("warning", describe(warning)[:_OUTPUT_MOST])
    # Each error of a user's function means that the service is not well; `sys.exit` must not end
    # the peer.
    except (Exception, SystemExit) as error:  # noqa: BLE001
        return CheckResult("critical", describe(error)[:_OUTPUT_MOST])
