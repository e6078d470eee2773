"""The rules of ejection by call and second; `balancer/test_ejection.py` has their effect."""

from math import exp, inf
from random import Random
from types import SimpleNamespace

import pytest
from samples.balanced import instance

from gossamer.peers.balancing.policies import ServiceHealth, Target, Unknown
from gossamer.peers.balancing.policies._ejection import _Counts, _is_worse


class Service:
    """Instances a, b and c under one judge, whose jitter never shortens an ejection."""

    def __init__(self, eject_after=None, *, is_advice=False):
        self.reports = []
        self.health = ServiceHealth(
            eject_after,
            SimpleNamespace(random=lambda: 1),
            lambda _, ejection: self.reports.append(ejection and ejection.cause),
        )
        self.judge = self.health.judges_of([Unknown()], create=is_advice)[-1]
        self.targets = {name: Target(instance(port), -inf) for port, name in enumerate("abc")}
        self.now = 1000

    def record(self, name):
        return self.judge.record_of(self.targets[name])

    def blocks(self):
        """Return the seconds until each block ends."""
        seconds = {name: self.record(name).blocked_until - self.now for name in self.targets}
        return {name: left for name, left in seconds.items() if left > 0}

    def call(self, names, *, after=0, seconds=0):
        """Call these instances, and return the blocks; a capital letter is a failure."""
        self.now += after
        for name in names:
            target = self.targets[name.lower()]
            self._apply(self.judge.begin, target, self.now)
            if name.islower():
                self._apply(self.judge.succeed, target, self.now, seconds)
            else:
                self._apply(
                    self.judge.fail, target, self.now, seconds, "503", self.targets.values()
                )
        return self.blocks()

    def _apply(self, method, *arguments):
        blocks = self.blocks()
        version = self.health.version
        method(*arguments)
        assert self.blocks() == blocks or self.health.version > version
        assert self.judge.next_return(self.now) == self.now + min(
            self.blocks().values(), default=inf
        )


EJECT_A = "AAAAA" + "b" * 10


@pytest.mark.parametrize(
    ("eject_after", "calls", "blocks", "ejected"),
    [
        (None, "AAAAaAAAA", {}, 0),
        (None, "bbbbAAAAA", {"a": 300}, 0),
        (None, "AAAAbbA", {"a": 300}, 0),
        (None, "AAAAbbbA", {"a": 5}, 0),
        (None, "AAAAbbbA" + "b" * 7, {"a": 5}, 1),
        (None, "AAAA" + "b" * 10 + "A", {"a": 5}, 1),
        (None, EJECT_A[:-1], {"a": 1}, 0),
        (None, EJECT_A, {"a": 5}, 1),
        # Bad requests are forgotten once an instance that has failed too succeeds.
        (None, "AAAAABb", {}, 0),
        (None, "AB" * 5 + "c" * 20, {"a": 1, "b": 1}, 0),
        (None, "A" * 19 + "BC", {"a": 300, "c": 300}, 0),
        (None, EJECT_A + "BBBb", {"a": 5}, 1),
        (None, EJECT_A + "BBBb" * 3, {}, 0),
        (2, "AABB", {"a": 5, "b": 300}, 1),
        (2, "AAcBBccc", {"a": 5, "b": 5}, 2),
        (2, "AABcccB", {"a": 5, "b": 5}, 2),
        (2, "AAc" + "Bb" * 20, {"a": 5}, 1),
        (5, "AAAABbAAAA", {}, 0),
    ],
)
def test_calls_lead_to_blocks(eject_after, calls, blocks, ejected):
    service = Service(eject_after)
    assert service.call(calls) == blocks
    assert len(service.health.ejected(service.now)) == ejected


@pytest.mark.parametrize(
    ("witnesses", "backoffs"), [(60, [10, 20, 30, 30]), (1, [10, 20, 40, 80, 160, 300, 300])]
)
def test_failed_trials_double_an_ejection(witnesses, backoffs):
    service = Service()
    service.call(EJECT_A)
    for backoff in backoffs:
        assert service.call("b" * witnesses + "A", after=service.blocks()["a"]) == {"a": backoff}
    assert service.health.ejections == 1 + len(backoffs)
    assert service.reports == ["5 consecutive calls failed (503)"]
    # Without a success elsewhere, a failed trial proves nothing.
    assert service.call("A", after=300) == {"a": 300}
    assert service.call("b") == {"a": 1}


@pytest.mark.parametrize("is_needed", [False, True])
@pytest.mark.parametrize(("healthy_seconds", "backoff"), [(30, 10), (31, 5)])
def test_a_return_is_slow_and_on_probation(healthy_seconds, backoff, is_needed):
    service = Service()
    target = service.targets["a"]
    service.call(EJECT_A)
    if is_needed:
        service.judge.retry_soon([target], service.now)
        assert service.blocks() == {"a": 1}
    assert service.call("a", after=5) == {}
    assert service.reports[1:] == [None]
    assert target.warmth_at(service.now + 5, 10) == (1 if is_needed else 0.5)
    assert service.call(EJECT_A, after=healthy_seconds) == {"a": backoff}
    assert target.is_ejected(service.now)
    assert not target.is_ejected(service.now + backoff)
    service.call("a", after=backoff)
    assert target.warmth_at(service.now, 10) == 0.1


def test_only_a_call_that_began_after_the_block_counts():
    service = Service()
    target = service.targets["a"]
    service.call(EJECT_A)
    service.judge.abandon(target, service.now)
    assert service.call("Aa", after=1, seconds=2) == {"a": 4}
    assert service.record("a").streak == 5
    assert service.call("A", seconds=1) == {"a": 4}
    assert service.record("a").streak == 6
    service.now += 4
    service.judge.begin(target, service.now)
    assert service.blocks() == {"a": 5}
    service.judge.abandon(target, service.now)
    assert service.blocks() == {}
    assert not service.record("a").is_on_trial
    assert service.call("bA", seconds=1) == {"a": 10}
    assert service.call("a") == {}


@pytest.mark.parametrize(("seconds", "is_known"), [(305, True), (306, False)])
def test_an_instance_that_never_gets_its_trial_is_forgotten(seconds, is_known):
    service = Service()
    service.call(EJECT_A)
    service.call("BBBBB", after=seconds)
    assert (service.record("a") in service.judge.blocked) == is_known
    assert (service.record("a").ejection is not None) == is_known


def test_an_ejection_by_comparison_is_undone_when_the_best_instance_needs_help():
    service = Service()
    unreliable = "bbbbbaA" * 15
    assert service.call(unreliable) == {"a": 5}
    assert service.reports == ["50% of calls failed, against 0% elsewhere (503)"]
    assert "a" in service.call("aCCCcCCCCcBBBBb")
    assert "a" not in service.call("BBb")
    assert service.targets["a"].warmth_at(service.now, 10) == 1
    assert "a" not in service.call("b" * 100 + unreliable, after=29)
    assert "a" in service.call("aA", after=1)


def test_a_slower_success_pauses_the_advice_on_timeouts():
    service = Service(is_advice=True)
    assert service.call("b" + EJECT_A, seconds=1) == {"a": 5}
    assert service.call("b", seconds=2) == {}
    assert service.targets["a"].warmth_at(service.now, 10) == 1
    assert service.call(EJECT_A, after=29, seconds=1) == {}
    assert service.call("AAAA", after=1, seconds=1) == {}
    assert "a" in service.call("A", seconds=1)


def test_the_number_of_judges_is_bounded():
    health = ServiceHealth(None, Random(1))
    judges = [health.judges_of([patience], create=True) for patience in range(40)]
    assert len(set(judges)) == 33
    assert health.judges_of([0]) == judges[0]
    assert health.judges_of([38, 39]) == judges[39]


def test_counts_and_latencies_decay_exponentially():
    rng = Random(1)
    counts = _Counts()
    target = Target(instance(1), 0)
    calls = []
    now = 100
    latency = 0
    for _ in range(60):
        pause = rng.choice([0, 1, 20])
        now += pause
        calls.append((now, rng.randrange(2)))
        counts.add(now, 1, calls[-1][1])
        weights = [(exp((at - now) / 30), has_failed) for at, has_failed in calls]
        assert counts.calls == pytest.approx(sum(weight for weight, _ in weights))
        assert counts.failures == pytest.approx(sum(weight * failed for weight, failed in weights))
        seconds = rng.random()
        latency = seconds + max(0, latency - seconds) * exp(-pause / 10)
        target.measure(seconds, now)
        assert target.expected(now + 10) == pytest.approx(latency * exp(-1))
    successes = counts.calls - counts.failures
    counts.forget_failures(100)
    assert (counts.calls, counts.failures) == (successes, 0)


@pytest.mark.parametrize(
    ("calls", "failures", "candidates", "is_worse"),
    [
        # Pairs around the limits of the G-statistic, the excess, and the odds ratio.
        (100, (10, 0), 1, False), (100, (11, 0), 1, True),
        (100, (14, 0), 16, False), (100, (15, 0), 16, True),
        (10_000, (199, 0), 1, False), (10_000, (200, 0), 1, True),
        (1000, (749, 500), 1, False), (1000, (750, 500), 1, True),
    ],
)  # fmt: skip
def test_a_difference_must_be_significant_and_large(calls, failures, candidates, is_worse):
    counts = [
        SimpleNamespace(calls=calls, failures=count, share=count / calls) for count in failures
    ]
    assert _is_worse(*counts, candidates) == is_worse
