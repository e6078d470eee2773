"""Generates worlds: a service of 1 to 10 servers, its callers, and up to three faults.

Consecutive seeds take turns through the families. Times are seconds since the start.
"""

from math import exp, inf, log
from random import Random
from typing import NamedTuple

FIRST_CALL, END = 10.0, 250.0
_SERVER_FAULTS = "slow", "weak", "shared", "frozen", "crashing", "erroring", "warming"
FAMILIES = "peak", *_SERVER_FAULTS, "peak+fault", "faults"


class Span(NamedTuple):
    """A time in which a fault affects a server, or the load."""

    effect: str
    begin: float
    end: float
    size: float = 0.0
    """Seconds for `delay`, a factor for `work` and `cold`, a share for `errors` and `load`."""
    ramp: float = 0.0
    """The seconds in which it builds up; `cold` wears off in them."""

    def covers(self, now):
        return self.begin <= now < self.end

    def progress(self, now):
        return min((now - self.begin) / self.ramp, 1.0) if self.ramp else 1.0


class Call(NamedTuple):
    """A call brings its random numbers, so that both commits get the same ones."""

    time: float
    work: float
    luck: float
    """From 0 to 1: decides its share of a delay, and whether it meets an error."""
    choice: float
    """From 0 to 1: decides its server, or the process that sends it."""


class World:
    def __init__(self, seed):
        self.seed, self.family = seed, FAMILIES[seed % len(FAMILIES)]
        self._rng = rng = Random(seed)
        self.size = rng.choice([1, 2, 2, 3, 3, 3, 4, 5, 6, 8, 10])
        self.workers, self._work = rng.choice([(1, 0.2), (1, 0.5), (2, 0.5)])
        self._capacity = self.size * self.workers / self._work
        self._load = round(rng.uniform(0.05, 0.75), 2)
        self.timeout = rng.choice([2, 5, 5, 10, 10, 30, 60])
        self.processes = rng.choice([1, 4, 16])
        # Callers with a pool of threads send less when responses are slow.
        self.max_open_calls = rng.choice([inf, inf, rng.randint(3, 15) * self._capacity])
        self.list_callers_retry = rng.random() < 0.5
        self.skips_abandoned_calls = rng.random() < 0.3
        self.checks_wait_in_queue = rng.random() < 0.85
        self.spans_by_server = [[] for _ in range(self.size)]
        self._peaks = []
        faults = [*_SERVER_FAULTS, "dead"]
        mixtures = {
            "peak+fault": ["peak", rng.choice(faults)],
            "faults": rng.sample(faults, rng.choice([2, 2, 3])),
        }
        self._descriptions = [self._add(kind) for kind in mixtures.get(self.family, [self.family])]

    def __str__(self):
        setup = (
            f"{self.size} at {self._load:.0%} load, callers wait {self.timeout} s"
            + ", in a pool" * (self.max_open_calls < inf)
            + ", abandoned calls are skipped" * self.skips_abandoned_calls
            + ", checks bypass the queue" * (not self.checks_wait_in_queue)
        )
        return "; ".join([setup, *self._descriptions])

    def calls(self, rng):
        """Yield calls that arrive at random (Poisson)."""
        now = FIRST_CALL
        while now < END:
            load = self._load
            for peak in self._peaks:
                if peak.covers(now):
                    load += (peak.size - load) * peak.progress(now)
            yield Call(now, self._work * (0.5 + rng.random()), rng.random(), rng.random())
            now += rng.expovariate(load * self._capacity)

    def _log_uniform(self, low, high):
        return exp(self._rng.uniform(log(low), log(high)))

    def _add(self, kind):
        """Add a fault, and return its description."""
        rng = self._rng
        begin, ramp = rng.uniform(20, 80), rng.choice([0, 30])
        end = begin + rng.choice([self._log_uniform(20, 120), 2 * END])
        servers = rng.sample(self.spans_by_server, rng.choice([1, rng.randint(1, self.size)]))
        if kind == "peak":
            load, end = self._log_uniform(0.95, 1.8), begin + ramp + self._log_uniform(15, 100)
            self._peaks.append(Span("load", begin, end, load, ramp))
            text = f"a peak of {load:.0%}"
        elif kind in ("slow", "weak", "shared"):
            # A delay also affects an idle server; more work shows only under load.
            effect = {"slow": "delay", "weak": "work"}.get(kind) or rng.choice(["delay", "work"])
            size = self._log_uniform(2, 20)
            if kind == "shared":
                servers, size = self.spans_by_server, self._log_uniform(1.5, 8)
                end = begin + ramp + self._log_uniform(15, 100)
            for spans in servers:
                spans.append(Span(effect, begin, end, size * rng.uniform(0.8, 1.2), ramp))
            unit = "s of delay" if effect == "delay" else "times the work"
            text = f"{len(servers)} with {size:.1f} {unit}"
        elif kind == "erroring":
            share = rng.choice([0.2, 0.5, 0.8, 1.0])
            for spans in servers:
                spans.append(Span("errors", begin, end, share))
            text = f"{len(servers)} with {share:.0%} errors"
        elif kind == "warming":
            return self._add_rolling_restart(begin)
        elif kind == "dead" or (kind == "frozen" and rng.random() < 0.6):
            for spans in servers:
                spans.append(Span(kind, begin, end))
            text = f"{len(servers)} {kind}"
        else:
            return self._add_repeated("dead" if kind == "crashing" else kind, servers, begin)
        return f"{text} from {begin:.0f} to {min(end, END):.0f} s"

    def _add_rolling_restart(self, begin):
        factor, gap = self._log_uniform(2, 15), self._log_uniform(5, 30)
        for number, spans in enumerate(self.spans_by_server):
            back = begin + number * gap + 4
            spans.extend([Span("dead", back - 4, back), Span("cold", back, back + 30, factor, 30)])
        return f"one restarts every {gap:.0f} s, and begins with {factor:.1f} times the work"

    def _add_repeated(self, effect, servers, begin):
        uptime, downtime = self._log_uniform(8, 60), self._log_uniform(3, 20)
        for spans in servers:
            now = begin - self._rng.uniform(0, 10)
            while now < END:
                spans.append(Span(effect, now, now + downtime))
                now += downtime + uptime * self._rng.uniform(0.5, 1.5)
        return f"{len(servers)} {effect} for {downtime:.0f} s in every {uptime + downtime:.0f} s"
