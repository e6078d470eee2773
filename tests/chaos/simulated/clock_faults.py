"""The clock faults that hosts have.

Each fault records what the manual excuses for it: a step of most clocks, or a peer that cannot know
the mesh's time yet. A wrong clock at a minority of connected hosts excuses nothing.
"""

import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from random import Random

from tests.chaos.faults import Faults
from tests.chaos.history import ClockStep, Request, Subject

from .site import SimulatedHost, SimulatedSite

CLOCK_KINDS = ["freeze", "suspend", "boot", "ahead"]
"""The methods of `ClockFaults` in which most clocks stay right."""
STEP_KINDS = ["clock", "leap", "stagger", "freeze_most"]
"""Those in which most clocks step; only the second campaign has them."""

_HOUR = 3600
_DAY = 24 * _HOUR
# Seconds after a window in which leases end that it has prolonged.
_AFTER_WINDOW = 15
# Keys that the faults write themselves, since clients rarely write at the right moment and place.
_EXPIRING = Subject("key-expiring", "key", 12)
_DELETED = Subject("key-deleted", "key")


def choose_clock_rounds(seed: int, other_kinds: Sequence[str]) -> list[str]:
    """Return the rounds that end a seed: for odd ones a clock fault, and perhaps another fault."""
    if seed % 2 == 0:
        return []
    rng = Random(f"{seed} clock faults")
    kind = CLOCK_KINDS[seed // 2 % len(CLOCK_KINDS)]
    return [kind, *rng.sample(other_kinds, rng.randint(0, 1))]


def choose_step_rounds(seed: int, other_kinds: Sequence[str]) -> list[str]:
    """Return a fault, a step, perhaps a fault in its window, and one after the window."""
    rng = Random(f"{seed} steps")
    # These cause the bounds that outlast the window; test_clock_faults.py has their histories.
    before = [kind for kind in other_kinds if kind != "replace"]
    within = [kind for kind in other_kinds if kind != "outage"]
    return [
        rng.choice(before),
        STEP_KINDS[seed % len(STEP_KINDS)],
        *rng.sample(within, rng.randint(0, 1)),
        "outlast_window",
        rng.choice(other_kinds),
    ]


class ClockFaults(Faults):
    """Pauses machines, and sets their clocks."""

    def __init__(
        self,
        site: SimulatedSite,
        seed: int,
        wait_until_ready: Callable[[list[SimulatedHost]], None],
    ) -> None:
        super().__init__(site, seed, wait_until_ready)
        self._site = site

    def clock(self) -> None:
        """Correct the clocks of all hosts by ten minutes, one after the other."""
        seconds = self._random.choice([600, -600])
        self._wait(3, 5)
        self._step(self._random.sample(self._hosts, len(self._hosts)), seconds)
        self._wait(3, 5)

    def freeze(self) -> None:
        """Pause a machine with all its clocks; NTP sets them some time later."""
        self._freeze(self._random.sample(self._hosts, 1))

    def freeze_most(self) -> None:
        """Pause so many machines that the mesh's time falls behind with them."""
        self._freeze(self._random.sample(self._hosts, 4))

    def _freeze(self, hosts: list[SimulatedHost]) -> None:
        others = [host for host in self._hosts if host not in hosts]
        seconds, this = self._random.uniform(5, 50), self._history.rounds[-1]
        with self._preferring(hosts):
            self._wait(2, 6)
            self._write(_EXPIRING, hosts[0])
            self._wait(0, 3)
        self._split([hosts, others])
        self._note(f"{len(hosts)} machines pause with all their clocks for {seconds:.0f} s")
        for host in hosts:
            host.send(signal.SIGSTOP)
        paused_at = self._history.now()
        with self._resting_sometimes():
            self._sleep(seconds)
            resumed_at = self._history.now()
            for host in hosts:
                host.stop_clocks(seconds)
                host.send(signal.SIGCONT)
            self._heal()
            self._wait(1, 25)
        if len(hosts) > len(others):
            self._history.steps.append(ClockStep(paused_at, resumed_at, -seconds))
            self._step(hosts, seconds)
        else:
            this.unsynchronized = {host.peer.life.name: resumed_at for host in hosts}
            self._set_clocks(hosts, seconds)
        self._wait(3, 5)

    def suspend(self) -> None:
        """Do as `sleep`, and stop the monotonic clock too, as Linux does."""
        self._site.sleep_stops_clock = True
        self.sleep()

    def boot(self) -> None:
        """Reboot hosts into 1970 or two weeks back; NTP sets their clocks some time later."""
        hosts = self._random.sample(self._hosts, self._random.randint(1, 2))
        self._wait(2, 4)
        self._random.choice([self._kill, self._terminate])(hosts)
        seconds = self._random.choice([hosts[0].process.wall() - 30, 14 * _DAY])
        self._set_clocks(hosts, -seconds)
        for host in hosts:
            self._start([host])
            self._history.rounds[-1].unsynchronized[host.peer.life.name] = self._history.now()
        with self._preferring(hosts):
            self._wait(3, 20)
            self._set_clocks(hosts, seconds)
            self._wait(3, 5)

    def ahead(self) -> None:
        """Set the clock of one host hours ahead for a while."""
        hosts, seconds = [self._random.choice(self._hosts)], self._random.randint(1, 20) * _HOUR
        with self._preferring(hosts):
            self._wait(2, 4)
            self._set_clocks(hosts, seconds)
            self._wait(10, 20)
            self._set_clocks(hosts, -seconds)
            self._wait(3, 5)

    def leap(self) -> None:
        """Set all clocks days ahead, and usually back, while one peer is down."""
        hosts = self._random.sample(self._hosts, len(self._hosts))
        seconds = self._random.choice([3, 31, 400]) * _DAY
        self._write(_DELETED, hosts[0])
        self._wait(3, 5)
        self._terminate(hosts[:1])
        self._wait(0, 4)
        self._write(_DELETED, hosts[1], deletes=True)
        self._wait(0, 4)
        with self._resting_sometimes():
            self._step(hosts, seconds)
            self._wait(15, 25)
            if self._random.random() < 0.7:
                self._step(hosts, -seconds)
                self._wait(15, 25)
            self._start(hosts[:1])
            self._wait(3, 5)

    def stagger(self) -> None:
        """Correct the clocks of all hosts by ten minutes, in two groups.

        They are minutes apart, unless the first sets the mesh's time back: a peer that notices
        such a step over a minute late is among the bounds that outlast the window.
        """
        hosts, size = self._random.sample(self._hosts, len(self._hosts)), self._random.randint(2, 4)
        seconds = self._random.choice([600, -600])
        # Of two middle clocks, the earlier one is the mesh's time.
        first_decides = 2 * size > len(hosts) or (2 * size == len(hosts) and seconds < 0)
        self._wait(3, 5)
        (self._step if first_decides else self._set_clocks)(hosts[:size], seconds)
        self._wait(5, 10)
        with self._resting():
            self._wait(*(20, 35) if first_decides and seconds < 0 else (100, 130))
        (self._set_clocks if first_decides else self._step)(hosts[size:], seconds)
        self._wait(3, 5)

    def outlast_window(self) -> None:
        """Rest until order and expiry hold again.

        After a leap back that would take days, so the clocks catch up by another leap.
        """
        steps = self._history.steps
        if steps and (leap := steps[-1]).seconds <= -_DAY:
            steps[-1] = replace(leap, undone_at=self._history.now())
            self._step(self._hosts, -leap.seconds)
        window_end = max((step.window_end for step in steps), default=0)
        seconds = window_end + _AFTER_WINDOW - self._history.now()
        if seconds > 0:
            self._note(f"the clients rest for {seconds:.0f} s, until the window is over")
            with self._resting():
                self._sleep(seconds)

    def _write(self, subject: Subject, host: SimulatedHost, *, deletes: bool = False) -> None:
        history, now = self._history, host.process.now
        value = None if deletes else f"r{len(history.rounds)}"
        if value is None:
            host.store.delete(subject.name, now=now)
        else:
            host.store.put(subject.name, value, ttl=subject.ttl or None, now=now)
        host.process.drain()
        if subject not in history.subjects:
            history.subjects.append(subject)
        time, life = history.now(), host.peer.life.name
        history.requests.append(Request(time, time, life, subject.name, "write", value))

    def _step(self, hosts: list[SimulatedHost], seconds: float) -> None:
        """Set clocks so that the mesh's time follows."""
        start = self._history.now()
        self._set_clocks(hosts, seconds)
        self._history.steps.append(ClockStep(start, self._history.now(), seconds))

    def _set_clocks(self, hosts: list[SimulatedHost], seconds: float) -> None:
        for host in hosts:
            self._note(f"the clock of {host.name} moves by {seconds:.0f} s")
            host.move_clocks(ahead=seconds)
            self._wait(0, 1)

    @contextmanager
    def _preferring(self, hosts: list[SimulatedHost]) -> Iterator[None]:
        """Let these hosts get most calls."""
        for host in hosts:
            host.weight = 10
        yield
        for host in hosts:
            host.weight = 1

    @contextmanager
    def _resting(self, *, is_quiet: bool = True) -> Iterator[None]:
        """Let the clients make no decisions, so that no later write hides what a fault does."""
        self._site.is_quiet = is_quiet
        yield
        self._site.is_quiet = False

    def _resting_sometimes(self) -> AbstractContextManager[None]:
        return self._resting(is_quiet=self._random.random() < 0.6)
