"""Where the attempts of one call go, after ejections and after any sequence of failures."""

from dataclasses import replace
from itertools import product
from random import Random

import pytest
from samples.balanced import instance, lookup

from gossamer.peers.balancing.policies import PICKERS, Pool, PoolRules
from gossamer.peers.balancing.policies._retries import FailureKind, Itinerary
from gossamer.peers.model import NoInstanceError


@pytest.mark.long
@pytest.mark.parametrize("policy", ["p2c", "round-robin", "ring"])
def test_retries_try_each_instance_once_and_ejected_ones_last(policy):
    local = lookup(instance(1), instance(2), instance(3, verified=False))
    remote = [lookup(replace(instance(4), region="us"))]
    pool = Pool(PoolRules(PICKERS[policy], failures=1), Random(1))
    pool.give(pool.begin_call(local, 100, barred=["2", "3"]), 100, 0.01, False)
    tried = []
    while pool.has_untried(tried, 100, None):
        tried.append(pool.begin_call(local, 100, "key", tried).name)
    assert tried == ["2", "3", "1"]
    with pytest.raises(NoInstanceError):
        pool.begin_call(local, 100, "key", tried)

    # Other regions are looked up at most ten times a second.
    assert not pool.has_untried(tried, 100, list)
    assert not pool.has_untried(tried, 100.05, remote.copy)
    assert pool.has_untried(tried, 100.1, remote.copy)
    tried.append(pool.begin_elsewhere(remote, 101, "key", tried).name)
    assert not pool.has_untried(tried, 101, remote.copy)
    assert pool.begin_elsewhere(remote, 101, "key", tried) is None
    pool.give(pool.begin_call(local, 101), 101, 0.01, False)
    for now, port in [(101, 4), (101.05, 4), (101.1, 3)]:
        assert pool.begin_call(local, now, failover=remote.copy).instance.port == port
        remote.clear()


@pytest.mark.parametrize(
    ("failures", "retries", "attempts"),
    [
        ("UNSENT UNSENT UNSENT", 9, "abc"),
        ("UNSENT UNSENT", 1, "ab"),
        ("UNSENT BROKEN BROKEN", 9, "abc"),
        ("BROKEN BROKEN", 9, "ab"),
        ("SILENT UNSENT SILENT", 1, "aba"),
        ("UNSENT SILENT UNSENT UNSENT", 9, "abcb"),
        ("SILENT SILENT SILENT", 1, "abb"),
        ("SILENT timeout", 1, "ab"),
        *(
            (f"SILENT {end}", retries, "ab")
            for end, retries in product(["FINAL", "CALLER", "late"], [1, 9])
        ),
    ],
)
def test_a_call_returns_once_to_the_silent_host_that_it_left(failures, retries, attempts):
    itinerary = Itinerary(retries)
    budget = iter([True, False])
    begun = []

    def begin_attempt():
        untried = [name for name in "abc" if name not in itinerary.tried]
        itinerary.tried += untried[:1]
        begun.extend(untried[:1])
        return bool(untried)

    begin_attempt()
    results = [
        itinerary.retry(
            getattr(FailureKind, failure, FailureKind.UNSENT),
            timed_out=failure in ("SILENT", "timeout"),
            seconds_left=0 if failure == "late" else 1,
            take_from_budget=budget.__next__,
            begin_attempt=begin_attempt,
        )
        for failure in failures.split()
    ]
    assert "".join(begun) == attempts
    assert results == [True] * (len(attempts) - 1) + [False]
