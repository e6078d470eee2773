"""Chaos on the virtual clock."""

from dataclasses import replace

import pytest
from releases.versions import RELEASED

from gossamer.peers.model import DRAIN_KEYS
from gossamer.peers.state.disk import _journal
from gossamer.peers.state.kv._recovery import WriteRecovery
from gossamer.peers.state.registry import Registry

from .checker import KEYS_STAY
from .simulated.__main__ import main, make_plan, read_options
from .simulated.clients import SUBJECTS
from .simulated.clock_faults import CLOCK_KINDS, STEP_KINDS
from .simulated.plan import Plan, Turn, shrink
from .simulated.run import KINDS, run

SEEDS = range(12)
STEP_SEEDS = range(8)


def options_of(seed):
    return ["--seeds", str(seed), str(seed + 1)]


def plan_of(seed, *options):
    return make_plan(seed, read_options([*options_of(seed), *options]))


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_random_histories_break_no_promise(seed):
    result = run(plan_of(seed))
    assert not result.breaches
    assert not result.history.steps, "a step would excuse order and expiry"


@pytest.mark.long
@pytest.mark.parametrize("seed", STEP_SEEDS)
def test_steps_of_most_clocks_break_no_promise_beyond_their_window(seed):
    breaches, history, _ = run(plan_of(seed, "--steps"))
    assert not breaches
    assert max(step.window_end for step in history.steps) < history.rounds[-1].start


@pytest.mark.long
@pytest.mark.parametrize(("seed", "options"), [(31, "--steps"), (32, "")])
def test_unequal_peers_break_no_promise(seed, options):
    plan = plan_of(seed, *options.split())
    assert {"zone" in host for host in plan.settings} == {False, True}
    assert not run(plan).breaches


@pytest.mark.long
@pytest.mark.processes
def test_a_mesh_with_peers_of_the_last_release_breaks_no_promise():
    plan = plan_of(0, "--release", RELEASED)
    assert set(plan.releases) == {None, RELEASED}
    assert not run(plan).breaches


# Each names its faults, since the faults of a seed change with the generator.
REGRESSIONS = {
    "restart, then outage": (7688, "restart outage", ""),
    "loss, then restart": (10301, "loss restart", ""),
    "ballast wedges a peer after an outage": (2, "rolling outage", "--ballast always"),
    "ballast wedges a diskless peer": (6, "pause reseed", "--ballast always"),
    "hosts in 1970 degrade the peer that they refuse": (30005, "reseed kill boot", ""),
    "two returning disks wait for each other": (63209, "sleep outage boot sleep", ""),
    "an earlier edit beats a repeated registration": (63360, "restart reseed", ""),
    "a deregistration ends an override in a cut": (74178, "partial reseed", "--subjects plain-2"),
    "the first clock after a pause is a new one": (180121, "rolling kill freeze loss", ""),
    "an owner stops just after its standby's lease ends": (183027, "partial rolling", ""),
    "a takeover shortens an edited lease": (93035, "partial replace suspend", ""),
    "an expired lease is missing for 37 ms": (97241, "reseed", ""),
    "an expiry behind a cut ends a restarted owner's lease": (220321, "restart", ""),
}


@pytest.mark.long
@pytest.mark.parametrize(("seed", "faults", "options"), REGRESSIONS.values(), ids=REGRESSIONS)
def test_histories_that_once_broke_a_promise(seed, faults, options):
    plan = replace(plan_of(seed, *options.split()), rounds=tuple(enumerate(faults.split(), 1)))
    assert not run(plan).breaches


def test_these_seeds_bring_every_fault_and_every_client():
    plans = [plan_of(seed) for seed in SEEDS]
    assert {kind for plan in plans for _, kind in plan.rounds} == {*KINDS, *CLOCK_KINDS}
    assert {subject for plan in plans for subject in plan.subjects} == set(SUBJECTS)
    kinds = {kind for seed in STEP_SEEDS for _, kind in plan_of(seed, "--steps").rounds}
    assert kinds >= set(STEP_KINDS)


@pytest.mark.long
def test_a_planted_bug_is_found_and_shrunk(capsys, monkeypatch):
    monkeypatch.setattr(Registry, "set_status", lambda *_, **__: None)
    only = ["--only", "loss", "--rounds", "1", "--subjects", "plain-1"]
    assert main([*options_of(0), *only, "--trace", "plain-1"]) == 1
    trace, story = capsys.readouterr().out.split("broken:")
    assert "a.1 shows {'value': 'v1'" in trace
    assert story.count("a client") == 2
    assert "sets the override" in story


@pytest.mark.long
def test_a_peer_that_loses_drains_in_a_power_cut_is_found(capsys, monkeypatch):
    restore = WriteRecovery._restore_record

    def restore_without_drains(recovery, record, *details):
        if DRAIN_KEYS not in record:
            restore(recovery, record, *details)

    monkeypatch.setattr(WriteRecovery, "_restore_record", restore_without_drains)
    # Otherwise the other disks have the drain too, and bring it back.
    monkeypatch.setattr(_journal, "has_lasting", lambda _operations: False)
    only = ["--only", "outage", "--rounds", "1", "--subjects", "key-3", "host"]
    assert main([*options_of(23011), *only, "--no-shrink"]) == 1
    assert f"host, broken: {KEYS_STAY}" in capsys.readouterr().out


def test_shrinking_keeps_only_what_a_failure_needs():
    turns = tuple(Turn("x", number, step) for number in (1, 2, 3) for step in range(7))
    needed = (turns[8], turns[12])

    def fails(plan):
        used = turns if plan.turns is None else plan.turns
        return used if set(needed) <= set(used) and (2, "kill") in plan.rounds else None

    plan = Plan(0, ((1, "split"), (2, "kill"), (3, "loss")), ("x", "y"), ())
    assert shrink(plan, "x", fails) == Plan(0, ((2, "kill"),), ("x",), (), needed)
