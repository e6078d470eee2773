"""Invariants of ejection, over generated services and faults on a virtual clock."""

import asyncio
import os
from collections import Counter
from dataclasses import replace
from heapq import heappop, heappush
from itertools import count, cycle
from random import Random

import pytest
from samples.balanced import instance, lookup

from gossamer.balance import Balancer
from gossamer.peers.balancing.balancer import CallTable, Deadline
from gossamer.peers.model import ALL_REGIONS, Lookup, Traffic

_SEEDS = range(int(os.environ.get("CASES", "24")))
# In these, one instance gets an unlikely share of the bad requests.
_UNLUCKY_SEEDS = 53, 113, 128, 138, 192, 205, 214, 223, 234, 292, 338, 382, 471, 491, 560
_POLICIES = ["p2c", "least-outstanding", "weighted", "random", "round-robin", "peak-ewma"]
_LATENCY = 0.1


class Service:
    """A peer with one service in two regions, and a caller of it.

    `respond(port)` returns the duration of a call, and `ok`, `error` or `cancelled`.
    """

    name, region = "caller", "eu"

    def __init__(self, seed, local, remote=(), rate=20.0, **options):
        self.rng, self.rate, self.now = Random(seed), rate, 0.0
        self.show(local, remote)
        self.balancer = Balancer(
            self, "orders", clock=lambda: self.now, rng=Random(seed + 1), **options
        )
        self.in_flight = Counter()
        self._ends, self._order = [], count()

    def show(self, local, remote=()):
        local = [replace(listed, region="eu") for listed in local]
        remote = [replace(listed, region="us") for listed in remote]
        self._local, self._all = lookup(*local), Lookup("orders", [*local, *remote])

    def lookup(self, service, region=None):
        return self._all if region == ALL_REGIONS else self._local

    def traffic(self, service):
        return Traffic(failover=("us",)) if len(self._all) > len(self._local) else None

    def run(self, seconds, respond):
        """Make calls for a time; return those of each port, and the share that failed."""
        calls, failed, until = Counter(), 0, self.now + seconds
        while (begins := self.now + self.rng.expovariate(self.rate)) < until:
            self._advance(begins)
            call = self.balancer.call()
            port = call.__enter__().port
            duration, outcome = respond(port)
            heappush(self._ends, (begins + duration, next(self._order), call, port, outcome))
            self.in_flight[port] += 1
            calls[port] += 1
            failed += outcome != "ok"
        self._advance(until)
        return calls, failed / max(calls.total(), 1)

    def _advance(self, until):
        while self._ends and self._ends[0][0] <= until:
            self.now, _, call, port, outcome = heappop(self._ends)
            self.in_flight[port] -= 1
            error = {"error": OSError(), "cancelled": asyncio.CancelledError()}.get(outcome)
            call.__exit__(error and type(error), error, None)
        self.now = until

    def broken(self, ports, fault="error", bad_requests=0.0):
        """Return a `respond` in which some ports have a fault, and some requests fail anywhere."""

        def respond(port):
            if self.rng.random() < bad_requests:
                return _LATENCY, "error"
            if port not in ports or (fault == "flaky" and self.rng.random() < 0.5):
                return _LATENCY, "ok"
            return (1.0, "cancelled") if fault == "hang" else (0.001, "error")

        return respond

    @property
    def ejections(self):
        return self.balancer.statistics()["ejections"]


def instances(number, **fields):
    return [instance(port, **fields) for port in range(1, number + 1)]


def assert_equal_shares(calls, number):
    assert len(calls) == number
    expected = calls.total() / number
    assert all(abs(got - expected) < 5 * expected**0.5 for got in calls.values()), calls


@pytest.mark.long
@pytest.mark.parametrize("seed", _SEEDS)
def test_failures_end_while_any_instance_works_and_shares_return_after_a_repair(seed):
    rng = Random(seed)
    number, fault = rng.randint(2, 6), rng.choice(["error", "hang", "flaky"])
    broken = set(rng.sample(range(1, number + 1), rng.randint(1, number - 1)))
    policy = rng.choice(_POLICIES)
    service = Service(seed, instances(number), policy=policy)
    service.run(rng.choice([0, 30]), service.broken(()))

    service.run(40, service.broken(broken, fault))
    calls, failed = service.run(40, service.broken(broken, fault))
    assert failed < (0.08 if fault == "flaky" else 0.03), (fault, policy, broken, calls)

    service.run(45, service.broken(()))
    calls, _ = service.run(30, service.broken(()))
    if policy != "peak-ewma":  # it follows latencies, which take longer to forget
        assert_equal_shares(calls, number)


@pytest.mark.long
@pytest.mark.parametrize("seed", _SEEDS)
def test_calls_reach_the_only_working_instance_in_any_rank_or_region(seed):
    rng = Random(seed)
    local = instances(rng.randint(1, 5))
    spares = [instance(11, weight=0), replace(instance(12), suspect=True)]
    spares += [instance(13, verified=False), instance(14)]
    works, fault = rng.choice(spares).port, rng.choice(["error", "hang"])
    service = Service(seed, local + spares[:3], spares[3:], policy=rng.choice(_POLICIES))
    broken = {listed.port for listed in local + spares} - {works}

    service.run(15, service.broken(broken, fault))
    calls, failed = service.run(60, service.broken(broken, fault))
    assert failed < 0.05, (works, fault, calls)

    service.run(31, service.broken(()))
    assert set(service.run(20, service.broken(()))[0]) <= {listed.port for listed in local}


@pytest.mark.long
@pytest.mark.parametrize("seed", sorted({*_SEEDS, *_UNLUCKY_SEEDS}))
def test_requests_that_fail_everywhere_eject_nobody(seed):
    rng = Random(seed)
    number, share = rng.randint(2, 6), rng.choice([0.05, 0.2, 0.5, 0.8, 1.0])
    service = Service(seed, instances(number), policy=rng.choice(_POLICIES[:-1]))
    service.run(rng.choice([0, 30]), service.broken(()))
    service.run(rng.choice([1, 40]), service.broken((), bad_requests=share))
    assert_equal_shares(service.run(10, service.broken(()))[0], number)
    assert service.ejections == 0


@pytest.mark.long
@pytest.mark.parametrize("seed", _SEEDS)
def test_a_broken_instance_is_found_among_bad_requests(seed):
    rng = Random(seed)
    number, share = rng.randint(2, 5), rng.choice([0.05, 0.2, 0.5])
    service = Service(seed, instances(number), policy=rng.choice(_POLICIES))
    respond = service.broken({1}, bad_requests=share)
    service.run(20, respond)
    calls, _ = service.run(40, respond)
    assert calls[1] / calls.total() < 0.05, (share, calls)


@pytest.mark.long
@pytest.mark.parametrize("seed", _SEEDS)
def test_under_overload_ejection_fails_no_more_calls_than_none(seed):
    rng = Random(seed)
    capacities = [rng.randint(1, 4) for _ in range(rng.randint(2, 5))]
    rate = rng.choice([0.7, 1.0, 2.0]) * sum(capacities) / 0.25
    policy = rng.choice(["p2c", "weighted", "round-robin"])

    def failed_share(**options):
        service = Service(seed, instances(len(capacities)), rate=rate, policy=policy, **options)

        def respond(port):
            is_full = service.in_flight[port] >= capacities[port - 1]
            return (0.0, "error") if is_full else (0.25, "ok")

        return service.run(60, respond)[1]

    assert failed_share() < failed_share(eject_after=0) + 0.03, (capacities, rate, policy)


def test_an_ejected_instance_that_was_repaired_replaces_one_that_breaks():
    service = Service(1, instances(2), rate=5)
    service.run(70, service.broken({1}))
    service.run(3, service.broken({2}))
    assert service.run(60, service.broken({2}))[1] < 0.03


def test_a_new_registration_starts_clean():
    service = Service(1, instances(2), slow_start=0)
    service.run(45, service.broken({1}))
    service.show([replace(instance(1), registered_at=45.0), instance(2)])
    assert_equal_shares(service.run(3, service.broken(()))[0], 2)


@pytest.mark.parametrize("limit", [{"tag": "v1"}, {"region": "eu"}])
def test_failures_cross_no_filter_and_no_explicit_region(limit):
    others = [instance(8)] if "tag" in limit else []
    service = Service(1, instances(2, tags=("v1",)) + others, [instance(9)], **limit)
    assert set(service.run(10, service.broken({1, 2}))[0]) == {1, 2}


@pytest.mark.parametrize(("eject_after", "failures"), [(0, 50), (2, 2), (20, 20)])
def test_eject_after_counts_consecutive_failures(eject_after, failures):
    service = Service(1, instances(2), policy="round-robin", eject_after=eject_after)
    for _ in range(100):
        with (call := service.balancer.call()) as chosen:
            if chosen.port == 1:
                call.fail()
    assert service.balancer.statistics()["failures"] == failures


def test_eject_after_counts_errors_and_timeouts_in_one_streak():
    service = Service(1, instances(2), policy="round-robin", eject_after=4)
    balancer, timed_out = service.balancer, cycle([False, True])
    for _ in range(40):
        attempt, began = balancer.begin(None, ())
        is_broken = attempt.instance.port == 1
        attempt.timed_out = is_broken and next(timed_out)
        balancer.end(attempt, began, not is_broken)
    assert (balancer.statistics()["failures"], service.ejections) == (4, 1)


def test_with_eject_after_ejections_grow_to_five_minutes():
    service = Service(1, instances(2), rate=5, eject_after=5)
    service.run(320, service.broken({1}))
    assert service.run(300, service.broken({1}))[0][1] <= 2


def call_within(service, seconds, latencies, broken=(), client=None):
    """Make one call under a deadline, by default with a new client; return its port."""
    attempt, began = service.balancer.begin(None, (), client or Deadline())
    port = attempt.instance.port
    latency = latencies.get(port, 0.001)
    service.now += min(latency, seconds)
    attempt.timed_out = latency > seconds
    service.balancer.end(attempt, began, None if attempt.timed_out else port not in broken)
    return port


def test_clients_of_one_request_learn_from_their_deadlines():
    service, hung = Service(1, instances(2), policy="round-robin"), {1: 600}
    assert [call_within(service, 0.3, hung) for _ in range(40)].count(1) == 5


@pytest.mark.parametrize("seed", range(8))
def test_patient_new_clients_keep_a_slow_instance_beside_impatient_ones(seed):
    service, slow = Service(seed, instances(2), policy="random"), {1: 0.4}
    deadlines = service.rng.choices([0.3, 30], k=400)
    calls = [(seconds, call_within(service, seconds, slow)) for seconds in deadlines]
    ports = [port for seconds, port in calls if seconds == 30]
    assert ports.count(1) > 0.4 * len(ports)


@pytest.mark.parametrize(
    "other",
    [
        {"local": [instance(1), instance(2)]},
        {"local": [instance(1), instance(2, weight=0)]},
        {"local": [instance(1)], "remote": [instance(2)]},
    ],
    ids=["ejected", "standby", "abroad"],
)
def test_deadlines_of_others_send_no_patient_client_to_a_worse_instance(other):
    service, slow = Service(1, policy="round-robin", **other), {1: 0.4}
    broken = {2} if other["local"][-1] == instance(2) else ()
    regular = Deadline()
    for _ in range(40):
        call_within(service, 30, {}, broken, regular)
    for _ in range(8):
        call_within(service, 0.3, {1: 600}, broken)
    assert [call_within(service, 30, slow, broken) for _ in range(2)] == [1, 1]


def test_four_failures_eject_nobody_however_many_calls_succeed_elsewhere():
    service, calls = Service(1, instances(2), policy="weighted"), count()
    service.show([instance(1), instance(2, weight=20)])
    service.run(20, lambda port: (0.0, "error" if port == 1 and next(calls) < 4 else "ok"))
    assert (service.balancer.statistics()["failures"], service.ejections) == (4, 0)


def test_an_early_cancellation_is_no_failure():
    service = Service(1, instances(2))
    service.run(5, service.broken(()))
    service.run(10, lambda port: (_LATENCY, "cancelled" if port == 1 else "ok"))
    assert service.balancer.statistics()["failures"] == 0


@pytest.mark.parametrize("number", [2, 3, 40])
def test_an_instance_that_fails_every_second_call_is_ejected(number):
    service, calls = Service(1, instances(number)), count()
    for _ in range(120 * number):
        with (call := service.balancer.call()) as chosen:
            if chosen.port == 1 and next(calls) % 2:
                call.fail()
    assert service.balancer.statistics()["failures"] < 20


def test_the_table_of_a_peer_forgets_the_service_that_was_used_longest_ago():
    peer = Service(1, instances(1))
    table = CallTable.of(peer)
    first, second = (table.shared_results(peer, name, None, ()) for name in "ab")
    for number in range(999):
        assert table.shared_results(peer, "a", None, ()) is first
        table.shared_results(peer, str(number), None, ())
    assert table.shared_results(peer, "b", None, ()) is not second
