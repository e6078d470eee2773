"""Chaos on the virtual clock."""

import pytest

from gossamer.peers.model import DRAIN_KEYS
from gossamer.peers.state.kv._recovery import WriteRecovery
from gossamer.peers.state.registry import Registry

from .checker import KEYS_STAY
from .simulated.__main__ import main, make_plan, read_options
from .simulated.clients import SUBJECTS
from .simulated.clock_faults import CLOCK_KINDS
from .simulated.plan import Plan, Turn, shrink
from .simulated.run import KINDS, run

SEEDS = range(12)


def options_of(seed):
    return ["--seeds", str(seed), str(seed + 1)]


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_random_histories_break_no_promise(seed):
    assert main([*options_of(seed), "--no-shrink"]) == 0


@pytest.mark.long
@pytest.mark.parametrize("seed", [1038, 1063])
def test_no_peer_corrects_its_time_so_late_that_it_shows_an_expired_key(seed):
    assert main([*options_of(seed), "--no-shrink", "--no-clock-faults", "--ballast", "never"]) == 0


@pytest.mark.long
@pytest.mark.parametrize("seed", [227, 7424, 7688, 8358, 8435, 10301, 13132])
def test_histories_that_once_broke_a_promise(seed):
    assert main([*options_of(seed), "--no-shrink", "--no-clock-faults", "--ballast", "never"]) == 0


@pytest.mark.long
@pytest.mark.parametrize("seed", [2, 6])
def test_ballast_that_once_wedged_a_restarted_peer(seed):
    assert main([*options_of(seed), "--no-shrink", "--ballast", "always"]) == 0


@pytest.mark.long
def test_hosts_that_boot_in_1970_do_not_degrade_the_peer_that_they_refuse():
    assert main([*options_of(30005), "--no-shrink"]) == 0


@pytest.mark.long
@pytest.mark.parametrize("seed", [62111, 62137, 63209])
def test_histories_with_clock_faults_that_once_broke_a_promise(seed):
    assert main([*options_of(seed), "--no-shrink"]) == 0


@pytest.mark.long
def test_an_earlier_edit_does_not_beat_a_repeated_registration_after_a_restart():
    assert main([*options_of(63360), "--no-shrink"]) == 0


@pytest.mark.long
def test_a_lease_that_expired_on_disk_does_not_end_a_new_one_after_a_step_back():
    assert main([*options_of(74171), "--no-shrink"]) == 0


@pytest.mark.long
def test_a_deregistration_that_only_one_peer_knows_ends_an_override_behind_a_cut():
    assert main([*options_of(74178), "--no-shrink", "--subjects", "plain-2"]) == 0


@pytest.mark.long
def test_a_step_back_does_not_revive_the_override_of_an_expired_lease():
    assert main([*options_of(74072), "--no-shrink"]) == 0


@pytest.mark.long
def test_a_service_that_registers_two_addresses_at_once_ends_at_the_right_one():
    assert main([*options_of(73055), "--no-shrink"]) == 0


@pytest.mark.long
def test_peers_that_count_the_clocks_of_dead_members_step_with_the_second_half_of_the_hosts():
    assert main([*options_of(73211), "--no-shrink", "--subjects", "leased-2"]) == 0


@pytest.mark.long
@pytest.mark.parametrize(("earlier", "steps"), [("replace", 2), ("wipe", 1)])
def test_only_dead_members_make_two_steps_of_a_staggered_correction(earlier, steps):
    plan = Plan(73211, ((1, earlier), (3, "stagger")), (), (None,) * 6)
    assert [step.seconds for step in run(plan).history.steps] == [-600] * steps


def test_these_seeds_bring_every_fault_and_every_client():
    plans = [make_plan(seed, read_options(options_of(seed))) for seed in SEEDS]
    assert {kind for plan in plans for _, kind in plan.rounds} == {*KINDS, *CLOCK_KINDS}
    assert {subject for plan in plans for subject in plan.subjects} == set(SUBJECTS)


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
