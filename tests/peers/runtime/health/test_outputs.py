"""When the changing outputs of a failing check are published, and logged."""

import pytest
import trio

from gossamer.peers.model import UNNAMED, CheckState
from gossamer.peers.runtime.health import CheckLog
from gossamer.peers.runtime.health._response_times import CheckResult
from gossamer.peers.runtime.health._runner import CheckStates


class Instance:
    def __init__(self, status):
        self._status = status
        self.outputs = []

    def status(self):
        return self._status

    async def report(self, status, checks):
        self.outputs += [check.output for check in checks]


async def published_seconds(own_status, result):
    """Return the seconds whose outputs are published, if each run has another one."""
    instance = Instance(own_status)
    states = CheckStates(instance)
    states.admit("http")
    for second in range(240):
        await states.note("http", result, str(second), second)
    return list(map(int, instance.outputs))


@pytest.mark.parametrize(
    ("own_status", "seconds"),
    [("STARTING", [0, 1, 2, 5, 12, 27, 58, 118, 236]), ("DOWN", [0, 60, 120])],
)
async def test_only_a_starting_instance_publishes_its_first_outputs_sooner(own_status, seconds):
    assert await published_seconds(own_status, "critical") == seconds


async def test_an_undecided_check_publishes_no_output():
    """After a restart, that would let a service that has broken meanwhile show as UP."""
    assert await published_seconds("STARTING", "starting") == []


@pytest.mark.parametrize(("result", "warnings"), [("critical", 1), ("passing", 0)])
async def test_a_failure_at_the_start_is_one_warning_if_it_lasts(
    autojump_clock, caplog, result, warnings
):
    log = CheckLog()
    failure = CheckState(UNNAMED, "critical", "refused")
    log.note_report("p1", ("orders", "a"), "STARTING", "STARTING", [failure])
    log.note_result(CheckResult("critical", "refused"))
    assert not caplog.messages
    await trio.sleep(10)
    for _ in range(2):
        log.note_result(CheckResult(result, ""))
    assert caplog.messages == ["check of instance a of orders is critical: refused"] * warnings
