"""Runs a health check in a program whose instance belongs to a peer of another process.

Functions need no trio, which does not run under gevent.
"""

import inspect
import logging
from functools import partial
from typing import Any

from gossamer.peers.model import Check, CheckStatus, CheckTarget, Instance, response_in

from .loops import awaiting, run_in_trio

_log = logging.getLogger("gossamer")

CheckResult = tuple[CheckStatus, str]

_OUTPUT_LENGTH = 1024


class ProgramCheck:
    """A check that other threads can run; an async one runs on the loop that made this object."""

    def __init__(self, check: Any, timeout: float) -> None:
        self._check, self._timeout = check, timeout
        self._await = awaiting(timeout)
        self._logged = ""

    def call(self) -> object:
        """Call a check that is a function, and return its result."""
        result = self._check()
        if inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise TypeError("the check returned a generator, whose code has not run")
        return self._await(result) if inspect.isawaitable(result) else result

    def run(self, instance: Instance) -> CheckResult:
        """Run the check once; return its status and output."""
        try:
            if isinstance(self._check, Check):
                target = CheckTarget(instance.address, instance.port, ip=instance.ip)
                result = run_in_trio(partial(self._check.run, target), self._timeout)
            else:
                result = self.call()
        except BaseException as error:  # noqa: BLE001 - any error of the program fails its check
            is_warning = any(kind.__name__ == "CheckWarning" for kind in type(error).__mro__)
            output = str(error)[:_OUTPUT_LENGTH] or type(error).__name__
            if (response := response_in(error)) and response != self._logged:
                _log.warning("a check got %s: %s", output, response)
                self._logged = response
            return "warning" if is_warning else "critical", output
        if result is False:
            return "critical", "the check returned False"
        return "passing", result[:_OUTPUT_LENGTH] if isinstance(result, str) else ""
