"""Generates the ordinary life of a fleet: hosts come and go, and the network is never cut."""

from random import Random
from string import ascii_lowercase

from .troubles import ENDINGS, PRESERVE_FOR, listed

_EVENTS = 5
_SMALLEST, _LARGEST = 3, 7


def ordinary_life(seed):
    """Return the rows of a story."""
    return _Fleet(Random(seed)).write()


class _Fleet:
    """The seeds keep their addresses; all other hosts are workers."""

    def __init__(self, rng):
        self._rng, self._rows = rng, []
        size, seeds = rng.randint(_SMALLEST, _LARGEST), rng.choice([1, 2, 2])
        self._seeds = list(ascii_lowercase[:seeds])
        self._workers = list(ascii_lowercase[seeds:size])
        self._unused, self._released = list(ascii_lowercase[size:]), []

    def write(self):
        rng = self._rng
        self._rows.append(f"self-preservation lasts {PRESERVE_FOR} s")
        self._rows.append(f"{listed(self._seeds)} are the seeds")
        if rng.random() < 0.3:
            self._rows.append(f"{listed(self._seeds)} have disks")
        if rng.random() < 0.5:
            self._rows.append(f"{listed(self._workers + self._unused)} have generated names")
        self._rows.append(f"{listed(self._seeds + self._workers)} form a mesh")
        weights = {
            self._spot_termination: 4,
            self._scale_out: 2,
            self._scale_in: 2,
            self._rolling_restart: 1,
            self._rollout: 1,
            self._blue_green: 1,
            self._job: 1,
            self._replace_seed: 1,
        }
        for event in rng.choices([*weights], weights.values(), k=_EVENTS):
            if steps := list(event()):
                self._rows.append("; ".join([*steps, self._pause(15, 15, 30, 70)]))
        return [*self._rows, "30 s pass"]

    def _pause(self, *seconds):
        return f"{self._rng.choice(seconds)} s pass"

    def _address(self):
        if self._released and (not self._unused or self._rng.random() < 0.25):
            return self._released.pop(self._rng.randrange(len(self._released)))
        return self._unused.pop(0)

    def _start(self):
        self._workers.append(self._address())
        return f"{self._workers[-1]} starts beside a"

    def _end(self, host, ending):
        self._workers.remove(host)
        self._released.append(host)
        return f"{host} {ending}"

    # Events

    def _spot_termination(self):
        yield self._end(self._rng.choice(self._workers), "loses power")
        yield self._pause(0, 15, 15, 30)
        yield self._start()

    def _scale_out(self):
        for _ in range(min(self._rng.randint(1, 2), _LARGEST - self._size)):
            yield self._start()

    def _scale_in(self):
        ending = self._rng.choice(ENDINGS)
        for _ in range(min(self._rng.randint(1, 3), self._size - _SMALLEST)):
            yield self._end(self._rng.choice(self._workers), ending)
            yield self._pause(0, 10)

    def _rolling_restart(self):
        ending = self._rng.choice(ENDINGS)
        for host in self._seeds + self._workers:
            yield f"{host} {ending}; {self._pause(0, 3)}; {host} restarts; 4 s pass"

    def _rollout(self):
        ending, starts_first = self._rng.choice(ENDINGS), self._rng.random() < 0.5
        pause = self._pause(3, 10)
        for host in list(self._workers):
            yield self._start() if starts_first else self._end(host, ending)
            yield pause
            yield self._end(host, ending) if starts_first else self._start()

    def _blue_green(self):
        ending, blue = self._rng.choice(ENDINGS), list(self._workers)
        yield from [self._start() for _ in blue]
        yield self._pause(5, 20)
        yield from [self._end(host, ending) for host in blue]

    def _job(self):
        job = self._address()
        self._released.append(job)
        yield f"the job {job} starts beside a; 8 s pass; {job} {self._rng.choice(ENDINGS)}"

    def _replace_seed(self):
        seed, ending = self._rng.choice(self._seeds), self._rng.choice(ENDINGS)
        yield f"{seed} {ending}; {self._pause(3, 20)}; {seed} restarts under a new name"

    @property
    def _size(self):
        return len(self._seeds) + len(self._workers)
