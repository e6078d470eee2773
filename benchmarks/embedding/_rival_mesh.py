"""A mesh of `rivals.py`: member processes of any library, and what each of them has seen.

A member gets the arguments `NAME HOST SETTINGS [SEED]`, and publishes each line of its input as its
version. It prints lines of three words, of which the last is a Unix timestamp:

    address HOST:PORT AT     it listens there
    published VERSION AT     it began to publish a version
    NAME STATE AT            its application saw a member's version, `suspect` or `removed`

The members take the timestamps, so the delay until this process reads a line is in no figure.
"""

import json
import os
import random
import signal
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import count, takewhile
from typing import NamedTuple

from real.lab import Host, NetworkLab

from benchmarks.support.checkouts import BUILT
from benchmarks.support.processes import cpu

LOG = BUILT / "rivals.log"
SUSPECT, REMOVED = "suspect", "removed"
_JOIN_TIMEOUT = 60.0

Delays = list[float | None]
"""The seconds until each other member saw one change or fault, or None if it did not in time."""


class Contender(NamedTuple):
    """A library with its settings."""

    label: str
    command: Sequence[str]
    environment: Mapping[str, str]
    settings: Mapping[str, float]


class Member:
    """One process, and its reports by their first word."""

    def __init__(
        self, contender: Contender, name: str, seeds: Sequence[str], host: Host | None
    ) -> None:
        self.name, self.host = name, host
        self.reports: defaultdict[str, list[tuple[str, float]]] = defaultdict(list)
        prefix, address, environment = [], "127.0.0.1", contender.environment
        if host is not None:
            prefix, address = host.prefix, host.address
            environment = {**environment, "GOSSAMER_TRUST_NETWORK": "gossip"}
        arguments = [name, address, json.dumps(contender.settings), *seeds]
        with LOG.open("ab") as log:
            self.process = subprocess.Popen(
                [*prefix, *contender.command, *arguments],
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                bufsize=0,
            )
        os.set_blocking(self.process.stdout.fileno(), False)

    def read(self) -> None:
        """Take the new reports; they are whole lines, since short writes to a pipe are atomic."""
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} exited with {self.process.returncode}; see {LOG}")
        for line in (self.process.stdout.readall() or b"").decode().splitlines():
            subject, state, at = line.split()
            self.reports[subject].append((state, float(at)))

    def lists(self, other: Member) -> bool:
        """Return whether it now sees a member as healthy."""
        states = self.reports[other.name]
        return other is self or (bool(states) and states[-1][0].isdigit())

    def delay(self, subject: str, since: float, matches: Callable[[str], bool]) -> float | None:
        """Return the seconds until its first matching report, if there is one."""
        delays = (at - since for state, at in self.reports[subject] if matches(state))
        return next((delay for delay in delays if delay >= 0), None)

    def lasting_delay(self, subject: str, since: float, states: Sequence[str]) -> float | None:
        """Return the seconds until it saw one of the states for good; 0 if it did before."""
        last = [*takewhile(lambda report: report[0] in states, reversed(self.reports[subject]))]
        return max(0.0, last[-1][1] - since) if last else None

    @contextmanager
    def stalling(self, seconds: float, first_after: float) -> Iterator[None]:
        """Stop and continue the process in turns of `seconds`; it stays stopped at the end."""
        is_over = threading.Event()

        def stall() -> None:
            for turn in count():
                due = began + first_after + turn * seconds
                if is_over.wait(due - time.monotonic()):
                    return
                self.process.send_signal(signal.SIGCONT if turn % 2 else signal.SIGSTOP)

        began, thread = time.monotonic(), threading.Thread(target=stall)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()
            self.process.send_signal(signal.SIGSTOP)

    def kill(self) -> None:
        """End the process, even if it is stopped."""
        with self.process:
            self.process.kill()


class Mesh:
    """The members of one contender; the first is the seed, and never fails.

    They run on loopback, or each on its own host of a laboratory.
    """

    def __init__(self, stack: ExitStack, contender: Contender, lab: NetworkLab | None) -> None:
        self.members: list[Member] = []
        self.start_costs: list[float] = []
        self._stack, self._contender, self._lab = stack, contender, lab
        self._started: list[Member] = []
        self._failed_at: dict[str, float] = {}
        self._versions = count(1)

    def _wait(self, condition: Callable[[], object], timeout: float) -> bool:
        deadline = time.monotonic() + timeout
        while True:
            for member in self.members:
                member.read()
            if condition():
                return True
            if time.monotonic() > deadline:
                return False
            time.sleep(0.02)

    def _publish(self, member: Member) -> int:
        version = next(self._versions)
        member.process.stdin.write(b"%d\n" % version)
        return version

    def add_member(self, host: Host | None = None) -> None:
        """Start a member, by default on a new host; note its CPU time until it sees the seed."""
        seeds = [seed.reports["address"][0][0] for seed in self.members[:1]]
        if host is None and self._lab is not None:
            host = self._lab.host()
        member = Member(self._contender, f"m{len(self._started)}", seeds, host)
        self._stack.callback(member.kill)
        self._started.append(member)
        self.members.append(member)
        seed = self.members[0]
        if not self._wait(lambda: member.reports["address"] and member.lists(seed), _JOIN_TIMEOUT):
            raise RuntimeError(f"{member.name} did not join; see {LOG}")
        if seeds:
            self.start_costs.append(cpu(member.process.pid))

    def converge(self) -> None:
        """Wait until all members list each other."""

        def missed() -> list[Member]:
            members = self.members
            return [one for one in members if not all(other.lists(one) for other in members)]

        deadline = time.monotonic() + _JOIN_TIMEOUT
        while not self._wait(lambda: not missed(), 1.0):
            if time.monotonic() > deadline:
                raise RuntimeError("the members did not find each other")
            # Gossip can miss a member, and a new version is quicker than the next full sync.
            for member in missed():
                self._publish(member)

    def change(self, changes: int, interval: float, timeout: float) -> list[Delays]:
        """Let the members publish in turn. A later version also delivers those that it replaces."""
        published = []
        for turn in range(changes):
            owner = self.members[turn % len(self.members)]
            published.append((owner, self._publish(owner)))
            # The jitter keeps the changes out of phase with the gossip rounds.
            time.sleep(interval * random.uniform(0.8, 1.2))

        def delays(owner: Member, version: int) -> Delays:
            def has_version(state: str) -> bool:
                return state.isdigit() and int(state) >= version

            began = dict(owner.reports["published"]).get(str(version), time.time())
            return self._delays(owner, began, has_version, timeout)

        self._wait(lambda: all(None not in delays(*change) for change in published), timeout)
        return [delays(*change) for change in published]

    def kill(self, victim: Member) -> None:
        """The fault of a process that crashes."""
        victim.process.send_signal(signal.SIGKILL)

    def stop(self, victim: Member) -> None:
        """The fault of a process that hangs, while its host still accepts connections."""
        victim.process.send_signal(signal.SIGSTOP)

    def drop(self, victim: Member) -> None:
        """The fault of a host that loses its power or its cable."""
        self._lab.cut([victim.host], [member.host for member in self.members])

    def fail(self, fault: Callable[[Mesh, Member], None], timeout: float) -> tuple[Delays, Delays]:
        """Let a member fail; return the delays until the others avoid it, and remove it."""
        victim = self.members.pop(1)
        began = self._failed_at[victim.name] = time.time()
        fault(self, victim)

        def delays(*states: str) -> Delays:
            return self._delays(victim, began, lambda state: state in states, timeout)

        self._wait(lambda: None not in delays(REMOVED), timeout)
        victim.kill()
        return delays(SUSPECT, REMOVED), delays(REMOVED)

    def drop_last_host(self, timeout: float) -> Delays:
        """Drop the packets of the newest host; return the delays until all its members are avoided.

        The mesh is of no further use.
        """
        victims = [member for member in self.members if member.host is self.members[-1].host]
        del self.members[-len(victims) :]
        began = time.time()
        self.drop(victims[0])

        def delays() -> Delays:
            return [
                delay
                for victim in victims
                for delay in self._delays(victim, began, {SUSPECT, REMOVED}.__contains__, timeout)
            ]

        self._wait(lambda: None not in delays(), timeout)
        return delays()

    def fail_while_stalling(
        self, stall: float, after: float, timeout: float
    ) -> tuple[Delays, Delays]:
        """Stall all members, and stop one for good `after` some seconds; return as `fail` does.

        Each member has its own phase. Stalls can cause false verdicts, so only a lasting one
        counts. The mesh is of no further use.
        """
        phases = {
            member: 2 * stall * number / len(self.members)
            for number, member in enumerate(self.members)
        }
        victim = self.members.pop(1)

        def delays(*states: str) -> Delays:
            return [member.lasting_delay(victim.name, began, states) for member in self.members]

        with ExitStack() as stalls:
            for member in self.members:
                stalls.enter_context(member.stalling(stall, phases[member]))
            with victim.stalling(stall, phases[victim]):
                self._wait(lambda: False, after)
            began = self._failed_at[victim.name] = time.time()
            # The victim's last refutation may still wait at a stalled member.
            self._wait(lambda: False, 2 * stall)
            self._wait(lambda: None not in delays(REMOVED), timeout - 2 * stall)
        return delays(SUSPECT, REMOVED), delays(REMOVED)

    def _delays(
        self, owner: Member, since: float, matches: Callable[[str], bool], timeout: float
    ) -> Delays:
        others = (member for member in self.members if member is not owner)
        delays = (member.delay(owner.name, since, matches) for member in others)
        return [None if delay is None or delay > timeout else delay for delay in delays]

    def false_removals(self) -> int:
        """Return how often a member removed another one that had not failed."""
        return sum(
            state == REMOVED and at < self._failed_at.get(subject, float("inf"))
            for member in self._started
            for subject, reports in member.reports.items()
            for state, at in reports
        )
