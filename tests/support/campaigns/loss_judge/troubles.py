"""Generates stories of partitions and outages, with the restarts and the churn around them."""

from random import Random
from string import ascii_lowercase

# In seconds: self-preservation is shortened, so that a story reaches its end.
PRESERVE_FOR = 100
ENDINGS = ("stops gracefully", "is killed", "loses power")
# The numbers of hosts with which each theme begins.
THEMES = {
    "even cut": (2, 4, 4, 4, 6, 6),
    "uneven cut": (3, 4, 5, 5, 6, 7),
    "outage": (3, 4, 5, 5, 6, 7),
    "churn": (3, 4, 5, 5, 6, 7),
    "partial return": (4, 5, 6, 7, 8),
    "seed name": (4, 5, 6),
    "one-way cut": (2, 3, 4, 5, 6),
    "stalls": (3, 4, 4, 5, 6),
    "two losses": (4, 5, 6, 7),
    "large mesh": (8, 10, 12, 14, 20),
}
_DETECT, _SETTLE, _END = 30, 15, 50
_CHANGES = ("", "", " under a new name", " with an empty disk")


def theme_of(seed):
    return [*THEMES][seed % len(THEMES)]


def troubles(seed):
    """Return the rows of a story."""
    return _Author(Random(seed)).write(theme_of(seed))


def listed(hosts):
    return ", ".join(sorted(hosts))


class _Author:
    def __init__(self, rng):
        self._rng, self._rows = rng, [f"self-preservation lasts {PRESERVE_FOR} s"]
        self._running, self._servers, self._seeds, self._zones = [], [], [], []
        self._unused = list(ascii_lowercase)

    def write(self, theme):
        rng, size = self._rng, self._rng.choice(THEMES[theme])
        self._running = hosts = [self._unused.pop(0) for _ in range(size)]
        self._seeds = ["a", *rng.sample(hosts[1:], min(size - 1, rng.choice([0, 1, 1, 2])))]
        role = "have the seed name" if theme == "seed name" else "are the seeds"
        self._rows.append(f"{listed(self._seeds)} {role}")
        others = [host for host in hosts if host not in self._seeds]
        if others and size < 6 and theme != "stalls" and rng.random() < 0.35:
            self._servers = rng.sample(others, min(len(others), rng.choice([1, 2])))
            self._rows.append(f"{listed(self._servers)} run web servers")
        if rng.random() < 0.4:
            self._rows.append(f"{listed(self._some(1, size))} have disks")
        elif others and rng.random() < 0.5:
            self._rows.append(f"{listed(others)} have generated names")
        if theme == "uneven cut" and size > 4 and rng.random() < 0.4:
            self._zones = [hosts[n::3] for n in range(3)]
            self._rows += [f"{listed(x)} are in zone z{n}" for n, x in enumerate(self._zones)]
        self._rows.append(f"{listed(hosts)} form a mesh")
        getattr(self, "_" + theme.replace(" ", "_").replace("-", "_"))()
        return self._rows

    def _some(self, least, most):
        return self._rng.sample(self._running, self._rng.randint(least, most))

    def _add(self, row, seconds=_SETTLE):
        self._rows.append(f"{row}; {seconds} s pass")

    def _events(self, count, **weights):
        for kind in self._rng.choices([*weights], weights.values(), k=count):
            getattr(self, f"_{kind}")()

    # Themes

    def _even_cut(self):
        half = len(self._running) // 2
        self._cut(self._some(half, half))
        self._live_through_cut(4)

    def _uneven_cut(self):
        sides = self._zones[: self._rng.choice([1, 2])]
        self._cut(*sides or [self._some(1, (len(self._running) - 1) // 2)])
        self._live_through_cut(4)

    def _outage(self):
        self._recover(self._lose_most(), self._rng.choice([0.5, 0.75, 1, 1]), replaced=0.45)
        if self._rng.random() < 0.2:
            self._add(f"accept-loss at {self._rng.choice(self._running)}")
        self._events(1, restart=2, job=1, end=1)
        self._rows.append(f"{PRESERVE_FOR} s pass")

    def _churn(self):
        self._events(4, restart=1, grow=1, job=2, end=3, replace=4)
        self._rows.append(f"{_END} s pass")

    def _partial_return(self):
        lost = self._lose_most()
        self._recover(lost[: self._rng.randint(1, len(lost) - 1)], 1, replaced=0)
        self._events(2, restart=3, flap=1, grow=1, job=1)
        self._rows.append(f"{_END} s pass")

    def _seed_name(self):
        """The name follows the running hosts, as a cloud's list of instances does."""
        if self._rng.random() < 0.5:
            self._recover(self._lose_most(), 0.75, replaced=1)
        else:
            self._cut(self._some(1, len(self._running) // 2))
            self._events(2, restart=2, grow=1)
        self._add(f"{listed(self._rng.sample(self._running, 1))} have the seed name", PRESERVE_FOR)
        self._add("the cut ends", _END)

    def _one_way_cut(self):
        self._add(f"{listed(self._some(1, len(self._running) - 1))} can only send", 2 * _DETECT)
        self._live_through_cut(1)

    def _stalls(self):
        self._events(self._rng.choice([0, 1]), stall=1)
        if self._rng.random() < 0.6:
            self._add(f"{listed(self._some(1, len(self._running) // 2))} are cut off", 0)
        else:
            self._power_off(self._some(1, len(self._running) // 2), 0)
        self._events(2, stall=1)
        self._rows.append(f"{_END} s pass")
        self._add("the cut ends", _END)

    def _two_losses(self):
        rng, first = self._rng, self._some(1, len(self._running) // 2)
        between = rng.choice(["outage", "cut", "healed cut"])
        if between == "outage":
            self._power_off(first, _DETECT)
            self._recover(first, rng.choice([0, 0.5, 1]), replaced=0.7)
        else:
            self._cut(first)
        if between == "healed cut":
            self._add("the cut ends", rng.choice([5, _DETECT]))
        rest = [host for host in self._running if between != "cut" or host not in first]
        self._cut(rng.sample(rest, rng.randint(1, len(rest) // 2)))
        self._live_through_cut(1)

    def _large_mesh(self):
        size = len(self._running)
        if self._rng.random() < 0.5:
            self._cut(self._some(size // 3, size // 2))
            self._events(2, restart=4, flap=1, grow=1, end=1)
            self._add("the cut ends", _DETECT)
        else:
            self._recover(self._lose_most(), self._rng.choice([0.5, 1]), replaced=0.3)
            self._rows.append(f"{_DETECT} s pass")

    # Their parts

    def _cut(self, *sides):
        self._add("; ".join(f"{listed(side)} are cut off" for side in sides), _DETECT)

    def _live_through_cut(self, events):
        self._events(events, restart=6, flap=1, grow=1, job=1, end=1)
        self._rows.append(f"{self._rng.choice([40, 40, PRESERVE_FOR])} s pass")
        self._add("the cut ends", _END)

    def _power_off(self, hosts, seconds):
        self._running = [host for host in self._running if host not in hosts]
        self._add(f"{listed(hosts)} lose power", seconds)

    def _lose_most(self):
        lost = self._some(len(self._running) // 2, len(self._running) - 1)
        self._power_off(lost, _DETECT + _SETTLE)
        return lost

    def _recover(self, lost, share, *, replaced):
        """Bring a share of the lost hosts back, some of them as new hosts."""
        rng, steps = self._rng, []
        for host in lost:
            if rng.random() >= share:
                continue
            # Two addresses are left for later events.
            if rng.random() < replaced / (3 if host in self._seeds else 1) and self._unused[2:]:
                steps.append(self._new_host())
            else:
                steps.append(f"{host} restarts{rng.choice(_CHANGES)}")
                self._running.append(host)
        if steps:
            self._add(f"; {rng.choice([0, 0, 2, 10])} s pass; ".join(steps))

    def _new_host(self):
        host, neighbor = self._unused.pop(0), self._rng.choice(self._running)
        self._running.append(host)
        return f"{host} starts beside {neighbor}"

    # Events

    def _restart(self):
        rng, host = self._rng, self._rng.choice(self._running)
        if host in self._servers and rng.random() < 0.5:
            self._add(f"{host} reloads")
        else:
            ending, downtime = rng.choice(ENDINGS), rng.choice([0, 1, 3, 20])
            self._add(f"{host} {ending}; {downtime} s pass; {host} restarts{rng.choice(_CHANGES)}")

    def _flap(self):
        self._add(f"{self._rng.choice(self._running)} is silent for 20 s")

    def _stall(self):
        if self._rng.random() < 0.5:
            self._add(f"{self._rng.choice(self._running)} stalls for 20 s")
        else:
            hosts = listed(self._some(1, len(self._running)))
            self._add(f"{hosts} stall 8 times for {self._rng.choice([1, 2])} s")

    def _grow(self):
        self._add(self._new_host())

    def _job(self):
        ending = self._rng.choice(ENDINGS)
        job, neighbor = self._unused.pop(0), self._rng.choice(self._running)
        self._add(f"the job {job} starts beside {neighbor}; 8 s pass; {job} {ending}", _DETECT - 5)

    def _end(self):
        if len(self._running) > 2:
            host = self._running.pop(self._rng.randrange(len(self._running)))
            self._add(f"{host} {self._rng.choice(ENDINGS)}", _SETTLE + 5)

    def _replace(self):
        """Terminate a host without a leave; a seed's successor gets its address."""
        host = self._rng.choice(self._running)
        if host in self._seeds:
            self._add(f"{host} loses power; 20 s pass; {host} restarts under a new name")
        else:
            self._running.remove(host)
            steps = [f"{host} loses power", self._new_host()]
            self._rng.shuffle(steps)
            self._add("; 15 s pass; ".join(steps))
