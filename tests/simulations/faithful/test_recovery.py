"""`recovery` and `healing_max` under steady changes and overlapping faults."""

from bisect import bisect_right
from collections import defaultdict
from itertools import pairwise
from math import inf
from random import Random

import pytest
from real.needed import sampled

from gossamer.simulations import EventLog, SimulatedPeer, simulate
from gossamer.simulations.report import duration, summary_lines

pytestmark = pytest.mark.long

LIMIT = [{"measure": "healing_max", "at_most": 3}]
QUIET = {"peers": 4, "workload": {"instances": 0, "lookups": 0}, "expect": LIMIT}
# The simulator compares peers every 10 ms, and so does the oracle.
STEP = 0.01


def busy(*events, latency_ms=80, changes=50, **mesh):
    latency = {"kind": "constant", "low_ms": latency_ms}
    workload = {"instances": 10, "lookups": 0, "changes": changes}
    return {**QUIET, "network": {"latency": latency}, "workload": workload, "event": events, **mesh}


class Oracle:
    """Computes the times from the events of a run; it shares no code with the measurements.

    The `EventLog` has the faults, processes and member lists. It has no incarnations, and follows
    no change after its owner's crash, so each core's state is logged too, whenever it changes.
    """

    def __init__(self, scenario, monkeypatch):
        states, roots, log, set_alarm = [], {}, EventLog(), SimulatedPeer._set_alarm

        # A peer calls this after each input and command.
        def record(peer, deadline):
            set_alarm(peer, deadline)
            self._clock, core = peer._mesh.clock, peer.gossip
            if roots.get(peer.name) != core.root:
                roots[peer.name] = core.root
                heads = {owner: part.head for owner, part in core.parts.items() if part.version}
                states.append((self._clock.now, peer.name, (core.root[:8], heads)))

        monkeypatch.setattr(SimulatedPeer, "_set_alarm", record)
        self.report = simulate(scenario, events=log)
        self._end = scenario["duration"]
        self._peers = [f"p{peer}" for peer in range(scenario["peers"])]
        self._faults = [event for event in log if event["kind"] == "fault"]
        self._history = defaultdict(list)
        for at, peer, state in states:
            self._history["state", peer].append((at - self._clock.now + self._end, state))
        for event in log:
            if event["kind"] in ("peer", "member"):
                key = event["peer"], event.get("member")
                self._history[key].append((event["time"], event["status"]))
            if event.get("status") == "started":
                for member in self._peers:
                    self._history[event["peer"], member].append((event["time"], "unknown"))

    def recoveries(self):
        """Yield the time that each recovery took while no fault was active."""
        spans = [(fault["time"], fault["until"] or fault["time"]) for fault in self._faults]
        for ends, done in self._waits([until for _, until in spans], with_lists=True):
            over = [span for span in spans if span[1] in ends]
            cuts = sorted({ends[0], done, *(at for span in over for at in span if at > ends[0])})
            free = (gap for gap in pairwise(cuts) if not any(a <= gap[0] < b for a, b in over))
            yield sum(until - at for at, until in free)

    def healings(self):
        """Yield the time from each end of the last partition until the peers agreed."""
        spans = [(each["time"], each["until"]) for each in self._faults if each["action"] == "cut"]
        heals = [end for _, end in spans if not any(at <= end < until for at, until in spans)]
        for ends, done in self._waits(heals, with_lists=False):
            yield from (done - end for end in ends)

    def _waits(self, ends, *, with_lists):
        """Yield the ends of faults that share one agreement, and its time."""
        waiting = []
        for end, following in pairwise([*sorted(ends), inf]):
            waiting.append(end)
            done = self._caught_up(self._caught_up(end, with_lists), with_lists)
            if done < following:
                yield waiting, done
                waiting = []

    def _caught_up(self, since, with_lists):
        """Return when all peers had what one had at `since`, unless it was lost with that peer."""
        owed, time = {owner: max(self._heads(since, owner)) for owner in self._peers}, since
        while time < self._end:
            copies = ((self._heads(time, owner), head) for owner, head in owed.items())
            if (
                len({members for members, _ in self._states(time)}) == 1
                and all(min(heads) >= head or len(set(heads)) == 1 for heads, head in copies)
                and (not with_lists or self._lists_are_right(time))
            ):
                return time
            time += STEP
        return self._end

    def _at(self, time, key, default=None):
        index = bisect_right(self._history[key], time + 1e-6, key=lambda entry: entry[0])
        return self._history[key][index - 1][1] if index else default

    def _running(self, time):
        return [peer for peer in self._peers if self._at(time, (peer, None)) != "crashed"]

    def _states(self, time):
        return [self._at(time, ("state", peer)) for peer in self._running(time)]

    def _heads(self, time, owner):
        return [heads.get(owner, (-1, 0)) for _, heads in self._states(time)]

    def _lists_are_right(self, time):
        running = self._running(time)
        return all(
            self._at(time, (peer, member), "alive")
            in (["alive"] if member in running else ["dead", "unknown"])
            for peer in running
            for member in self._peers
            if member != peer
        )


def overlapping(rng):
    """Return a cut, and three faults that begin during it or soon after it."""
    others = [
        {"cut": [1, "rest"], "for": rng.uniform(0.5, 2)},
        {"pause": 1, "for": rng.uniform(0.5, 3)},
        {"hold": 1, "for": rng.uniform(0.5, 3)},
        {"disturb": 1, "loss": 0.6, "for": rng.uniform(0.5, 3)},
        {"crash": 1, "for": rng.uniform(0.5, 3)},
        {"crash": 1},
    ]
    cut = {"at": 0.5, "for": rng.uniform(1, 2), "cut": [rng.choice([1, 2]), "rest"]}
    return [cut, *({"at": rng.uniform(0.6, 3.5), **fault} for fault in rng.sample(others, 3))]


@pytest.mark.parametrize("seed", sampled(range(20), in_ci=[0, 1, 2]))
def test_the_times_are_those_of_the_raw_events(seed, monkeypatch):
    rng = Random(seed)
    # No packet may arrive at the instant of a comparison, where events do not show what came first.
    load = {"latency_ms": rng.choice([40.37, 80.37]), "changes": rng.choice([20, 50])}
    oracle = Oracle(busy(*overlapping(rng), **load, peers=5, duration=14, seed=seed), monkeypatch)
    report, [limit] = oracle.report, oracle.report.expectations
    recoveries, healings = list(oracle.recoveries()), list(oracle.healings())

    for times, expected in (report.recovery.times, recoveries), (report.healing.times, healings):
        assert times.count == len(expected)
        assert times.mean.seconds == pytest.approx(sum(expected) / len(expected), abs=STEP)
    longest = limit.more_than or limit.measured
    assert longest == pytest.approx(max(recoveries + healings), abs=STEP)
    assert duration(longest) in dict(summary_lines(report))["recovery"]


def test_the_times_do_not_depend_on_the_length_of_the_run():
    """With 100 changes a second and 160 ms of latency, digests are never equal."""
    cut = {"at": 0.5, "for": 1, "cut": [2, "rest"]}

    short, long = (simulate(busy(cut, latency_ms=160, changes=100, duration=end)) for end in (6, 8))

    assert short.recovery == long.recovery
    assert short.healing == long.healing
    assert long.recovery.times.max.seconds < 4


def test_steady_exports_do_not_delay_the_recovery_of_regions():
    """The digests of the bridges are never equal either."""
    regions = {
        "region": [{"name": "eu", "bridges": 1}, {"name": "us", "bridges": 1}],
        "link": [{"latency": {"kind": "constant", "low_ms": 300}}],
    }
    delay = {"at": 1, "for": 0.1, "disturb": "p1", "lag_ms": 1}

    report = simulate(busy(delay, latency_ms=1, changes=40, duration=6, **regions))

    assert report.recovery.times.max.seconds < 2


def test_the_change_of_a_crashed_owner_is_waited_for():
    """p3 has missed it, and cannot fetch it; later changes of other owners arrive."""
    events = [
        {"at": 0.1, "for": 2, "cut": ["p3", "rest"]},
        {"at": 0.1, "block": "p3", "transport": "stream"},
        {"at": 0.2, "stop": "db"},
        {"at": 2.2, "crash": "p0"},
        {"at": 3, "burst": {"registrations": 5}},
    ]
    mesh = {"service": [{"name": "db", "peers": "p0"}], "workload": {"instances": 0, "probes": 0}}

    report = simulate({**QUIET, **mesh, "duration": 12, "event": events})

    assert (report.series.alive[-1], report.series.dead[-1], report.converged) == (6, 3, False)
    assert report.recovery.times.max.censored


def test_the_summary_begins_with_the_time_that_the_limit_judges():
    """The partition ends during a pause."""
    events = [{"at": 2, "for": 10, "cut": ["p0", "rest"]}, {"at": 11, "for": 10, "pause": "p1"}]

    report = simulate({**QUIET, "duration": 25, "event": events})

    [limit] = report.expectations
    assert (limit.status, limit.measured) == ("missed", pytest.approx(9, abs=0.5))
    assert dict(summary_lines(report))["recovery"].startswith(duration(limit.measured))
    assert f"{duration(report.recovery.times.max.seconds)} without the time in" in str(report)


def test_a_healing_that_the_next_partition_interrupts_is_measured():
    """Its time includes that partition."""
    cuts = {"at": 1, "for": 1, "every": 1.01, "times": 2, "cut": ["p0", "rest"]}

    report = simulate(busy(cuts, changes=10, duration=9))

    assert (report.healing.times.count, report.healing.times.censored) == (2, 0)
    assert report.expectations[0].measured == pytest.approx(
        report.recovery.times.max.seconds + 1, abs=0.5
    )


def test_the_end_of_a_harmless_event_does_not_shorten_a_recovery():
    crash = {"at": 1, "crash": "p0", "host": True}
    skew = {"at": 0, "for": 4, "skew": "p1", "seconds": 0.001}

    alone, both = (
        simulate({**QUIET, "duration": 12, "event": events}).recovery.times.max.seconds
        for events in ([crash], [crash, skew])
    )

    assert both == pytest.approx(alone, abs=0.1)
