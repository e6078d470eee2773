"""The log lines about one instance's checks, for a peer and for `gossamer exec --http`."""

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial

import trio

from gossamer.peers.model import UNNAMED, CheckState, InstanceStatus, KnownStatus, gravest
from gossamer.peers.system.log import logger

from ._response_times import CheckResult

# In characters: the part of an output that the log shows.
_LOGGED = 200
# In seconds: for this long, it is normal that an instance that is `STARTING` fails its checks.
_STARTUP_TIME = 10.0


class CheckLog:
    """Logs each report with its cause; a failure at the start is a warning only if it lasts."""

    def __init__(self) -> None:
        self._quiet_until = trio.current_time() + _STARTUP_TIME
        self._deferred_warning: Callable[[], None] | None = None

    def note_report(
        self,
        peer: str,
        subject: tuple[str, str],
        before: InstanceStatus | None,
        status: KnownStatus,
        checks: Sequence[CheckState],
    ) -> None:
        """Log the new status of the instance with this service and id, or else the new output."""
        what, extra = log_context(peer, subject)
        decisive = gravest(checks)
        said = f": {decisive.output.splitlines()[0][:_LOGGED]}" if decisive.output else ""
        name = "" if decisive.name == UNNAMED else f" {decisive.name}"
        log = logger.info if decisive.status == "passing" else logger.warning
        self._deferred_warning = None
        if before != status:
            log("%s is %s, as its check%s says%s", what, status, name, said, extra=extra)
            return
        line = "check%s of %s is %s%s", name, what, decisive.status, said
        if status == "STARTING" and trio.current_time() < self._quiet_until:
            self._deferred_warning = partial(log, *line, extra=extra)
            log = logger.info
        log(*line, extra=extra)

    def note_result(self, result: CheckResult) -> None:
        """Repeat a failure at the start as a warning, once it has lasted."""
        is_due = result.status == "critical" and trio.current_time() >= self._quiet_until
        if is_due and self._deferred_warning is not None:
            self._deferred_warning()
            self._deferred_warning = None


class ResponseLog:
    """Logs what a service sends with the failures of one check, whenever that changes."""

    def __init__(self) -> None:
        self._quiet_until = trio.current_time() + _STARTUP_TIME
        self._logged: tuple[CheckResult, int] | None = None

    def note_result(self, result: CheckResult, *, is_starting: bool) -> None:
        """Log the response in a result, unless the last one was the same."""
        is_normal = is_starting and trio.current_time() < self._quiet_until
        level = logging.INFO if is_normal else logging.WARNING
        if result.response and (result, level) != self._logged:
            extra = {"event": "CheckResponse", "about": result.output}
            logger.log(level, "a check got %s: %s", result.output, result.response, extra=extra)
        self._logged = result, level


def log_context(peer: str, subject: tuple[str, str]) -> tuple[str, Mapping[str, object]]:
    """Return how the log names an instance, and the `extra` of a line about its checks."""
    service, instance_id = subject
    extra = {"peer": peer, "event": "Check", "about": subject}
    return f"instance {instance_id} of {service}", extra
