"""Peers with different settings, releases and keys agree on the instances that they share."""

import pytest
from campaigns.mixed.plans import CALLS, FAULTS, Plan, Step, plan_of
from campaigns.mixed.runs import run, shrink
from campaigns.peer_settings import CHOICES

from gossamer.peers.state.registry.entries import _record_copies
from gossamer.peers.state.registry.writes import RemoteOpQueue

SEEDS = range(8)


def _case(seed):
    """Git extracts an earlier release."""
    return pytest.param(seed, marks=[pytest.mark.processes] if plan_of(seed).releases else [])


@pytest.mark.long
@pytest.mark.parametrize("seed", [_case(seed) for seed in SEEDS])
def test_random_histories_end_in_agreement(seed, autojump_clock):
    """The fixture tells CI not to retry it."""
    assert run(plan_of(seed)) is None


def test_these_seeds_bring_every_setting_and_every_step():
    plans = [plan_of(seed) for seed in SEEDS]
    hosts = [host for plan in plans for host in plan.hosts]
    assert {name for host in hosts for name in host} == {*CHOICES, "release", "keys"}
    assert {step.kind for plan in plans for step in plan.steps} == {*CALLS, *FAULTS} - {"rest"}


@pytest.fixture
def one_attempt(monkeypatch):
    monkeypatch.setattr("campaigns.mixed.invariants._SETTLING", (0,))


def _register(service, host, **fields):
    return Step(service, "register", host, {"address": "10.9.0.1", "source": "http", **fields})


@pytest.mark.long
def test_a_copy_that_forgets_its_supplier_is_found_and_shrunk(monkeypatch, one_attempt):
    monkeypatch.setattr(_record_copies, "with_supplier", lambda record, _owner: record)
    needed = [_register("s", 1, lifetime="permanent"), Step("", "end", 1, "stops")]
    hosts = [{"zone": "z1"}, {}]
    plan = Plan(0, hosts, [_register("other", 0), Step("", "wait", 0, 5), *needed])
    breach = run(plan)
    assert (breach.what, breach.service) == ("its zone is from nowhere", "s")
    assert shrink(plan, breach) == Plan(0, hosts, needed)


@pytest.mark.long
def test_departed_owners_crowd_out_no_live_one(one_attempt):
    hosts = [{}, {"keeps_name": False}, {"keeps_name": False, "owners_per_instance": 2}]
    steps = [_register("s", host, source="process") for host in (0, 2)]
    steps += [Step("s", "edit", 1, {"tags": ["e"]})]
    steps += [Step("", "restart", 1, ("stops", 0)), Step("", "restart", 2, ("crashes", 0))]
    assert run(Plan(0, hosts, [*steps, Step("", "wait", 0, 25)])) is None


@pytest.mark.long
def test_a_queue_that_waits_for_a_dead_co_owner_loses_no_deregistration(one_attempt):
    services = [f"s{number}" for number in range(6)]
    steps = [_register(each, host, lifetime="permanent") for host in (2, 0) for each in services]
    steps += [Step("", "end", 2, "vanishes"), Step("", "wait", 0, 25)]
    steps += [Step(service, "deregister", 1) for service in services]
    assert run(Plan(0, [{}, {"overrides": 2}, {}], steps)) is None


@pytest.mark.long
def test_a_queue_that_never_rests_is_found(monkeypatch, one_attempt):
    monkeypatch.setattr(RemoteOpQueue, "make_room", lambda *_: True)
    steps = [_register(service, 1, lifetime="ttl") for service in "ab"]
    steps += [Step("", "end", 1, "crashes"), Step("", "wait", 0, 5)]
    steps += [Step(service, "deregister", 0) for service in "ab"]
    assert run(Plan(0, [{"overrides": 1}, {}], steps)).what == "the writes go on"
