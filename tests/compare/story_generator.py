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
# Steady requests and stalls cost CPU time for each second, so their themes have no long waits.
THEMES = [
    {"cut": 1, "restart": 6, "stop": 1, "call": 2, "write": 1, "wait": 1},
    {"stop": 2, "restart": 4, "join": 2, "call": 2, "write": 1, "wait": 1},
    {"health": 5, "restart": 2, "stop": 1, "cut": 1, "call": 2},
    {"call": 4, "drain": 3, "restart": 3, "stop": 2, "join": 1, "wait": 1},
    {"cut": 3, "call": 3, "drain": 2, "write": 3, "restart": 2, "health": 1, "wait": 1},
    {"upgrade": 4, "restart": 1, "stop": 1, "health": 1, "call": 2, "drain": 1},
    {"reports": 3, "health": 3, "restart": 2, "upgrade": 1, "stop": 1, "cut": 1, "release": 1},
    {"heartbeats": 2, "tie": 1, "stop": 2, "restart": 2, "cut": 2, "health": 1, "call": 1},
    {"stall": 1, "stop": 3, "cut": 3, "write": 3, "pause": 1, "restart": 1},
    {"one_way": 3, "tcp": 3, "call": 1, "write": 1, "restart": 1},
    {"writer": 1, "blip": 4, "tie": 1, "restart": 2, "cut": 1, "join": 1},
]
# Each event is followed by enough time that its result rarely depends on timing.
_DETECT, _SETTLE, _SPREAD = "; 40 s pass", "; 20 s pass", "; 7 s pass"
_PLURALS = {"is": "are", "has a disk": "have disks", "has": "have", "is the seed": "are the seeds"}


def generate(seed):
    """Return the rows of a story."""
    return _Author(Random(seed), THEMES[seed % len(THEMES)]).write()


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
        elif re.search("(?<!for a) restart", step):
            running |= hosts
        elif "TCP" in step:
            if not is_cut:
                return False
        elif re.search(" cut | can only ", step):
            if is_cut == bool(hosts):
                return False
            is_cut = not is_cut
        elif not hosts <= running:
            return False
        elif re.search("power|killed| stops? ", step):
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
        check = ", checked" if "health" in theme or rng.random() < 0.4 else ""
        self._options = {instance: lifetime + check for instance, lifetime in _LIFETIMES.items()}
        # By instance: the hosts at which it registers first.
        self._homes = {instance: [self._host()] for instance in _LIFETIMES}
        if "heartbeats" in theme:
            self._options["o1"] = ", TTL 30 s" + rng.choice(["", check])
        if "reports" in theme:
            self._options["o2"] = self._ttl_checks()
            self._homes["o2"] = sorted(
                rng.sample(self._hosts, min(len(self._hosts), rng.choice([2, 2, 3])))
            )
        self._writing_host = None
        self._rows = []

    def write(self):
        rows = self._rows
        rows += [*self._settings(), f"{', '.join(self._hosts)} form a mesh"]
        rows += [self._registration(hosts, instance) for instance, hosts in self._homes.items()]
        if "tie" in self._theme or self._rng.random() < 0.3:
            rows.append("; ".join(f"a writes k{each[1]}=1 for {each}" for each in _LIFETIMES))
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
        # A grace has no effect without a disk.
        needs_grace = next(iter(self._theme)) == "upgrade"
        with_disks = hosts if needs_grace else self._some(hosts, size, size)
        disks = _clause(with_disks, "has a disk")
        grace = f"{disks}; {_clause(with_disks, 'has', 'a restart grace of 30 s')}"
        chances = {
            grace if needs_grace or self._rng.random() < 0.4 else disks: 1 if needs_grace else 0.6,
            _clause(self._some(hosts, 2, size), "is the seed"): 0.6,
            _clause(self._some(hosts, size // 2), "is", "in zone east"): 0.3,
        }
        return [row for row, chance in chances.items() if self._rng.random() < chance]

    def _registration(self, hosts, instance, place=""):
        return _clause(hosts, "registers", f"{instance}{place}{self._options[instance]}")

    def _ttl_checks(self):
        checks = self._rng.choice(["1 TTL check", "2 TTL checks", "3 TTL checks"])
        removal = self._rng.choice(["", "", ", removed after 20 s"])
        return f", {checks} of {self._rng.choice([12, 12, 30])} s{removal}"

    def _route(self, hosts):
        """Return a client's peers, as `Route` reads them."""
        hosts = self._rng.sample(hosts, len(hosts))
        each = " and ".join(hosts)
        return self._rng.choice([hosts[0], " or ".join(hosts), each, f"{each} in turn"])

    def _is_cut(self):
        return is_possible([*self._rows, "the cut ends"])

    def _side(self):
        return self._some(self._hosts[1:], len(self._hosts) // 2)

    def _ending(self, hosts):
        endings = [("is", "killed"), ("loses", "power"), ("stops", "gracefully")]
        return _clause(hosts, *self._rng.choice(endings))

    # Events

    def _cut(self):
        if self._is_cut():
            return "the cut ends" + _SETTLE
        return _clause(self._side(), "is", "cut off") + _DETECT

    def _one_way(self):
        if self._is_cut():
            return self._cut()
        direction = self._rng.choice(["receive", "receive", "send"])
        return f"{', '.join(self._some(self._hosts[1:], 1, 1))} can only {direction}{_DETECT}"

    def _tcp(self):
        if self._is_cut():
            return self._cut()
        return f"{self._cut()}; only TCP returns{_DETECT}"

    def _blip(self):
        """Let a side miss a change, in a cut that is too short for a death."""
        # The next write of the steady writer would reveal a gap in that peer's own changes.
        host = self._rng.choice([host for host in self._hosts if host != self._writing_host])
        instance = self._rng.choice(list(_LIFETIMES))
        call = self._rng.choice([f"writes x={len(self._rows)}", f"drains {instance}"])
        return f"{_clause(self._side(), 'is', 'cut off')}; {host} {call}; the cut ends{_SETTLE}"

    def _stall(self):
        rhythm = self._rng.choice(["0.5 s in every 1 s", "1 s in every 2 s", "3 s in every 5 s"])
        stalls = _clause(self._some(self._hosts, len(self._hosts)), "stalls", f"for {rhythm}")
        has_stalled = any(" in every " in row for row in self._rows)
        return self._rng.choice([stalls, *["the stalls end"] * has_stalled]) + _SETTLE

    def _pause(self):
        return f"{self._host()} pauses for {self._rng.choice([5, 45])} s{_SETTLE}"

    def _stop(self):
        return self._ending(self._some(self._hosts, 1)) + self._rng.choice([_DETECT, _SETTLE])

    def _restart(self):
        hosts = self._some(self._hosts, 1, 1, 1)
        change = self._rng.choice(["", "", "", "under a new name", "with an empty disk"])
        restart = _clause(hosts, "restarts", change) + _SETTLE
        if downtime := self._rng.choice([0, 0, 0, 1, 3, 12, 45]):
            return f"{self._ending(hosts)}; {downtime} s pass; {restart}"
        return restart

    def _upgrade(self):
        """Restart an owner within its grace or after it; mostly that of `o2`, which needs one."""
        host = self._rng.choice(self._homes[self._rng.choice(["o1", "o2", "o2", "o2", "o3"])])
        how = self._rng.choice(["gracefully", "for a restart"])
        downtime = self._rng.choice([2, 12, 12, 45])
        return f"{host} stops {how}; {downtime} s pass; {host} restarts{_SETTLE}"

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
            *[self._registration([host], instance), f"{host} gets a heartbeat"] * 3,
            self._registration([host], instance, " at 10.1.0.9"),
            f"{host} deregisters {instance}",
            f"{host} raises the weight of {instance}",
            f"accept-loss at {host}",
        ]
        return self._rng.choice(calls) + _SPREAD

    def _heartbeats(self):
        return f"o1 sends heartbeats to {self._route(self._rng.sample(self._hosts, 2))}{_DETECT}"

    def _reports(self):
        return f"o2 reports to {self._route(self._homes['o2'])}{_DETECT}"

    def _release(self):
        """Register `o2` again with other checks."""
        checks = self._rng.choice([self._ttl_checks(), ", checked"])
        return f"{self._rng.choice(self._homes['o2'])} registers o2{checks}{_SETTLE}"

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

    def _tie(self):
        """Write a key that ends with an instance."""
        instance = self._rng.choice(list(_LIFETIMES))
        return f"{self._host()} writes k{instance[1]}={len(self._rows)} for {instance}{_SPREAD}"

    def _writer(self):
        self._writing_host = self._host()
        return f"{self._writing_host} keeps writing y{_SPREAD}"
