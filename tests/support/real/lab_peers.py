"""The peers of a laboratory: they run on its hosts, and so do the requests to them."""

import re
import shutil
import signal
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from real import shifted_clock
from real.command_line import Outcome, gossamer
from real.namespaces import inside
from real.processes import GOSSAMER, RunningPeer, eventually
from real.shifted_clock import Clock
lazy from real.lab import Host

# How many last lines of each log are shown with a failing test.
_SHOWN = 30
# How the name of a host's additional peer begins.
NEIGHBOR = "beside-"


class LabPeer(RunningPeer):
    """A `gossamer run` process on a host; tests can set its clock if it started with `clock=`."""

    def __init__(
        self,
        host: Host,
        name: str,
        *flags: str,
        clock: float | None,
        data: Path | None,
        serves: bool,
        program: Sequence[str] = GOSSAMER,
    ) -> None:
        self.host = host
        self.data = data
        self._clock: Clock | None = None
        if clock is not None:
            self._clock = Clock.in_directory(host.directory, clock)
            program = [sys.executable, "-P", shifted_clock.__file__, str(self._clock.path)]
        if data is not None:
            flags = ("--data-dir", str(data), *flags)
        super().__init__(
            host.directory, name, *flags, prefix=host.prefix, program=program, serves=serves
        )

    @property
    def clock(self) -> Clock:
        """The peer's wall clock; only peers started with `clock=` have one that tests can set."""
        assert self._clock is not None, "start the peer with clock=0 to set its clock later"
        return self._clock

    def ask(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> tuple[int, Any]:
        """Send one request from the peer's host; return the status and the JSON of the response."""
        return inside(self.host.namespace, partial(super().ask, method, path, body))

    def gossamer(self, *arguments: str) -> Outcome:
        """Run a `gossamer` command against this peer, on its host."""
        return inside(self.host.namespace, partial(gossamer, *arguments, http=self.http))

    def reasons(self) -> dict[str, str]:
        """Return why the peer reports itself as degraded: the text of each reason, by code."""
        info = self.info()
        reasons = {reason["code"]: reason["text"] for reason in info["reasons"]}
        assert info["degraded"] == bool(reasons), info
        return reasons

    def is_calm(self, alive: int) -> bool:
        """Whether it lists this many members, all alive, and neither reasons nor faulty paths."""
        statuses = list(self.members().values())
        return statuses == ["alive"] * alive and not self.reasons() and not self.info()["paths"]

    def members(self, *statuses: str) -> dict[str, str]:
        """Return the status of each member that the test has started itself."""
        members = super().members(*statuses)
        return {name: status for name, status in members.items() if not name.startswith(NEIGHBOR)}

    def member(self, name: str) -> dict[str, Any]:
        """Return the peer's entry for a member; empty if it lists no such member."""
        members = self.ask("GET", "/v1/members")[1]["members"]
        found: list[dict[str, Any]] = [each for each in members if each["name"] == name]
        return found[0] if found else {}

    def logged(self, pattern: str) -> list[str]:
        """Return the lines of its log that match a regular expression."""
        return [line for line in self.log.read_text().splitlines() if re.search(pattern, line)]

    def kill(self) -> None:
        """End the process with SIGKILL, and print the end of its log for a failing test."""
        super().kill()
        lines = self.log.read_text().splitlines()[-_SHOWN:]
        sys.stdout.write("\n".join([f"--- {self.name} at {self.host.address}", *lines, ""]))

    def ended(self, limit: float = 30.0) -> tuple[int, str]:
        """Wait until the process ends by itself; return its exit code and its log."""
        eventually(lambda: self.process.poll() is not None, limit, what=f"{self.name} to end")
        return self.process.returncode, self.log.read_text()

    def stop(self) -> None:
        """Have the peer leave, and wait for its end."""
        self.signal(signal.SIGTERM)
        assert self.wait() == 0, self.log.read_text()

    def copy_data(self) -> Path:
        """Copy its data directory, as a cloned machine would; return the copy."""
        assert self.data is not None, "the peer has no data directory"
        number = len(list(self.data.parent.glob(f"{self.data.name}-copy*")))
        return Path(shutil.copytree(self.data, f"{self.data}-copy{number}"))
