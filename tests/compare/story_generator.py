"""Generates stories from the steps of `stories/stages.py`.

A story sets up a mesh with a leased, a plain and a permanent instance, and then has a few events.
Most of these follow one theme, since a rule shows only when several related events meet.
"""

import re
from random import Random

_EVENTS = 6
_HOSTS = "abcdefgh"
_LIFETIMES = {"o1": ", TTL 300 s", "o2": "", "o3": ", permanent"}
# The weight of each kind of event. A story begins with its theme's first kind.
_THEMES = [
    {"cut": 1, "restart": 6, "stop": 1, "call": 2, "write": 1, "wait": 1},
    {"stop": 2, "restart": 4, "join": 2, "call": 2, "write": 1, "wait": 1},
    {"health": 5, "restart": 2, "stop": 1, "cut": 1, "call": 2},
    {"call": 4, "drain": 3, "restart": 3, "stop": 2, "join": 1, "wait": 1},
    {"cut": 3, "call": 3, "drain": 2, "write": 3, "restart": 2, "health": 1, "wait": 1},
]
# Each event is followed by enough time that its result rarely depends on timing.
_DETECT, _SETTLE, _SPREAD = "; 40 s pass", "; 20 s pass", "; 7 s pass"
_PLURALS = {"is": "are", "has a disk": "have disks", "has": "have", "is the seed": "are the seeds"}


def generate(seed):
    """Return the rows of a story."""
    return _Author(Random(seed), _THEMES[seed % len(_THEMES)]).write()


def is_possible(rows):
    """Return whether only running peers act, and cuts neither overlap nor miss a new host."""
    known, running, is_cut = set(), set(), False
    for step in "; ".join(rows).split("; "):
        hosts = set(re.findall(rf"(?:^|, |at )([{_HOSTS}])\b", step))
        if " form " in step:
            known, running = set(hosts), set(hosts)
        elif re.search("a disk|disks|seed|zone|grace of", step):
            continue
        elif " starts" in step:
            if is_cut or hosts <= known:
                return False
            known |= hosts
            running |= hosts
        elif not hosts <= known:
            return False
        elif " restart" in step:
            running |= hosts
        elif " cut " in step:
            if is_cut == bool(hosts):
                return False
            is_cut = not is_cut
        elif not hosts <= running:
            return False
        elif re.search("power|killed|gracefully", step):
            running -= hosts
    return bool(running)


def _clause(subjects, verb, rest=""):
    if len(subjects) > 1:
        verb = _PLURALS.get(verb, verb.removesuffix("s"))
    return f"{', '.join(subjects)} {verb} {rest}".strip()


class _Author:
    def __init__(self, rng, theme):
        self._rng, self._theme = rng, theme
        self._hosts = _HOSTS[: rng.choice([2, 3, 3, 4, 4, 4, 5, 6])]
        self._check = ", checked" if "health" in theme or rng.random() < 0.4 else ""
        self._rows = []

    def write(self):
        rows = self._rows
        rows += [*self._settings(), f"{', '.join(self._hosts)} form a mesh"]
        rows += [f"{self._host()} {self._registration(instance)}" for instance in _LIFETIMES]
        kinds, length = list(self._theme), len(rows) + _EVENTS
        kind = kinds[0]
        while len(rows) < length:
            row = getattr(self, f"_{kind}")()
            if is_possible([*rows, row]):
                rows.append(row)
            [kind] = self._rng.choices(kinds, self._theme.values())
        return rows

    def _host(self):
        return self._rng.choice(self._hosts)

    def _some(self, items, *sizes):
        """Return a sample that has one of the sizes, or any."""
        size = self._rng.choice([*sizes, self._rng.randint(1, len(items))])
        return sorted(self._rng.sample(list(items), size))

    def _settings(self):
        hosts, size = self._hosts, len(self._hosts)
        chances = {
            _clause(self._some(hosts, size), "has a disk"): 0.6,
            _clause(self._some(hosts, 2, size), "is the seed"): 0.6,
            _clause(self._some(hosts, size // 2), "is", "in zone east"): 0.3,
            _clause(self._some(hosts, size), "has", "a restart grace of 30 s"): 0.3,
        }
        return [row for row, chance in chances.items() if self._rng.random() < chance]

    def _registration(self, instance, place=""):
        return f"registers {instance}{place}{_LIFETIMES[instance]}{self._check}"

    def _ending(self, hosts):
        endings = [("is", "killed"), ("loses", "power"), ("stops", "gracefully")]
        return _clause(hosts, *self._rng.choice(endings))

    # Events

    def _cut(self):
        if is_possible([*self._rows, "the cut ends"]):
            return "the cut ends" + _SETTLE
        side = self._some(self._hosts[1:], len(self._hosts) // 2)
        return _clause(side, "is", "cut off") + _DETECT

    def _stop(self):
        return self._ending(self._some(self._hosts, 1)) + self._rng.choice([_DETECT, _SETTLE])

    def _restart(self):
        hosts = self._some(self._hosts, 1, 1, 1)
        change = self._rng.choice(["", "", "", "under a new name", "with an empty disk"])
        restart = _clause(hosts, "restarts", change) + _SETTLE
        if downtime := self._rng.choice([0, 0, 0, 1, 3, 12, 45]):
            return f"{self._ending(hosts)}; {downtime} s pass; {restart}"
        return restart

    def _join(self):
        return f"{self._rng.choice(_HOSTS[-2:])} starts{_SETTLE}"

    def _wait(self):
        """Outlast the delay of a disk's copy, the lease, or self-preservation."""
        return f"{self._rng.choice([2, 2, 6, 16])} min pass"

    def _health(self):
        state = self._rng.choice(["healthy", "healthy", "slow", "slow", "frozen", "broken"])
        return _clause(self._some(_LIFETIMES), "is", state) + _SETTLE

    def _call(self):
        host, instance = self._host(), self._rng.choice(list(_LIFETIMES))
        calls = [
            *[f"{host} {self._registration(instance)}", f"{host} gets a heartbeat"] * 3,
            f"{host} {self._registration(instance, ' at 10.1.0.9')}",
            f"{host} deregisters {instance}",
            f"{host} raises the weight of {instance}",
            f"accept-loss at {host}",
        ]
        return self._rng.choice(calls) + _SPREAD

    def _drain(self):
        instance = self._rng.choice(list(_LIFETIMES))
        target = self._rng.choice([instance, f"the host of {instance}", "itself"])
        drained = re.findall(r" drains (.+?);", " ".join(self._rows))
        call = self._rng.choice([f"drains {target}", *(f"undrains {each}" for each in drained)])
        return f"{self._host()} {call}{_SPREAD}"

    def _write(self):
        write = f"writes x={len(self._rows)}"
        calls = [write, f"{write} with cas", "deletes x"]
        return f"{self._host()} {self._rng.choice(calls)}{_SPREAD}"
