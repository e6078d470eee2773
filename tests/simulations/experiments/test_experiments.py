"""The papers' experiments, in short form, against theory; the bounds are wide on purpose."""

import subprocess
import sys
from math import exp, log, log2, log10
from pathlib import Path
from random import Random
from statistics import mean, median

import pytest
from real.needed import outside_ci

from gossamer.simulations.experiments import Comparison, ExperimentResult, Options, difference
from gossamer.simulations.experiments._models import (
    limited_queue,
    monger,
    monger_pull,
    rounds_to_all,
    transmit_limit,
    two_way,
)
from gossamer.simulations.experiments.epidemics import experiment as epidemics
from gossamer.simulations.experiments.lifeguard2017 import (
    LIFEGUARD_2017,
    Trial,
    experiment as lifeguard,
    interval,
)
from gossamer.simulations.experiments.swim2002 import (
    SWIM_2002,
    detect,
    experiment as swim,
    infect,
)

_QUICK = Options(quick=True)


@pytest.fixture(scope="module")
def swim_found() -> ExperimentResult:
    return swim(_QUICK)


@pytest.fixture(scope="module")
def lifeguard_found() -> ExperimentResult:
    return lifeguard(_QUICK)


@pytest.fixture(scope="module")
def epidemics_found() -> ExperimentResult:
    return epidemics(_QUICK)


# SWIM 2002


@outside_ci
@pytest.mark.long
@pytest.mark.parametrize("n", [8, 16])
def test_the_first_detection_takes_what_the_analysis_says(
    swim_found: ExperimentResult, n: int
) -> None:
    """The expected number of periods until a ping to the crashed member is 1/(1-(1-1/n)^(n-1))."""
    expected = 1 / (1 - (1 - 1 / n) ** (n - 1))
    assert swim_found.figures[f"detection.{n}"] == pytest.approx(expected, rel=0.25)


@outside_ci
@pytest.mark.long
@pytest.mark.parametrize("n", [8, 16])
def test_a_crash_is_noticed_within_two_periods_on_average(
    swim_found: ExperimentResult, n: int
) -> None:
    """The ping comes after (n-1)/n periods on average, and the verdict one period later."""
    assert swim_found.figures[f"until accused.{n}"] == pytest.approx(1 + (n - 1) / n, rel=0.2)


@outside_ci
@pytest.mark.long
@pytest.mark.parametrize("n", [8, 28])
def test_the_load_is_a_ping_and_an_ack_whatever_the_size(
    swim_found: ExperimentResult, n: int
) -> None:
    """Each member sends 2.0 datagrams per period."""
    assert swim_found.figures[f"load.{n}"] == pytest.approx(2.0, abs=0.1)


@outside_ci
@pytest.mark.long
def test_loss_costs_the_messages_and_the_probes_that_theory_says(
    swim_found: ExperimentResult,
) -> None:
    """At 10 % loss and one relay: 2.55 messages per period, and 6.5 % of the probes fail."""
    assert swim_found.figures["load.28.0.1.1"] == pytest.approx(2.55, rel=0.05)
    assert swim_found.figures["failed.28.0.1.1"] == pytest.approx(0.0653, rel=0.4)


@outside_ci
@pytest.mark.long
@pytest.mark.parametrize("n", [16])
def test_news_spread_like_pings_and_acks_that_carry_them(
    swim_found: ExperimentResult, n: int
) -> None:
    """The median and the last member agree with a model without packets."""
    figures = swim_found.figures
    assert figures[f"infection.{n}"] == pytest.approx(figures[f"model.{n}"], rel=0.25)
    assert figures[f"infection last.{n}"] == pytest.approx(figures[f"model last.{n}"], rel=0.25)


# Lifeguard 2017


@outside_ci
@pytest.mark.long
def test_lifeguard_has_fewer_false_positives_than_swim(lifeguard_found: ExperimentResult) -> None:
    """The paper measured 1.5 % of SWIM's number; this short run only requires a tenth."""
    figures = lifeguard_found.figures
    assert figures["false.SWIM"] >= 20
    assert figures["false.Lifeguard"] <= figures["false.SWIM"] / 10
    assert figures["false.LHA-Suspicion"] <= figures["false.SWIM"] / 5


@outside_ci
@pytest.mark.long
def test_false_positives_are_raised_by_the_slow(lifeguard_found: ExperimentResult) -> None:
    """Healthy members report next to none (in the paper, 0.4 % of them)."""
    figures = lifeguard_found.figures
    assert figures["false at healthy.SWIM"] <= figures["false.SWIM"] / 10


@outside_ci
@pytest.mark.long
def test_lifeguard_is_no_slower_to_find_the_dead(lifeguard_found: ExperimentResult) -> None:
    """The median is 0.69 + 1 + 5·log10(32) seconds, with and without Lifeguard."""
    expected = 0.69 + 1 + 5 * log10(32)
    for name in ("SWIM", "LHA-Suspicion", "Lifeguard"):
        assert lifeguard_found.figures[f"first.{name}"] == pytest.approx(expected, rel=0.1)


@outside_ci
@pytest.mark.long
def test_a_smaller_alpha_is_faster_in_proportion(lifeguard_found: ExperimentResult) -> None:
    """Alpha 4 takes some 83 % of the time of alpha 5."""
    assert lifeguard_found.figures["alpha.4"] == pytest.approx(83, abs=6)


def test_short_blocks_hurt_nobody() -> None:
    """Blocks of a quarter of the probe timeout end before any message is late."""
    costs = interval(Trial("SWIM", 4, 128, 256, 1, members=16, lasts=10.0))
    assert (costs.false, costs.false_at_healthy) == (0, 0)


def test_configurations_differ_in_lifeguards_parts_alone() -> None:
    """With all parts the configuration is Lifeguard, and without any it is SWIM."""
    base = LIFEGUARD_2017["SWIM"]
    changes = {
        name: {key: value for key, value in settings.items() if base.get(key) != value}
        for name, settings in LIFEGUARD_2017.items()
    }
    assert changes["SWIM"] == {}
    together = changes["LHA-Probe"] | changes["LHA-Suspicion"] | changes["Buddy"]
    assert changes["Lifeguard"] == together
    assert len(together) == 4
    assert not any(value is True for value in SWIM_2002.values())


# Epidemics


@pytest.mark.long
@pytest.mark.parametrize(
    ("k", "residue", "traffic"), [pytest.param(1, 0.18, 1.7, marks=outside_ci), (2, 0.037, 3.3)]
)
def test_rumors_leave_out_as_many_as_in_demers_table(
    epidemics_found: ExperimentResult, k: int, residue: float, traffic: float
) -> None:
    """The figures agree with table 1 of the paper within a tenth, and with s = e^-m."""
    figures = epidemics_found.figures
    assert figures[f"residue.1.{k}"] == pytest.approx(residue, rel=0.1)
    assert figures[f"traffic.1.{k}"] == pytest.approx(traffic, rel=0.05)
    assert figures[f"residue.1.{k}"] == pytest.approx(exp(-traffic), rel=0.1)


@pytest.mark.long
def test_blind_rumors_and_pulled_ones_match_their_tables() -> None:
    """The figures agree with table 2 for k = 3 and table 3 for k = 1, within wider bounds."""
    rng = Random(1)
    blind = [monger(1000, 3, rng, blind=True) for _ in range(30)]
    assert mean(run.residue for run in blind) == pytest.approx(0.060, rel=0.2)
    assert mean(run.last for run in blind) == pytest.approx(32, rel=0.2)
    pulled = [monger_pull(1000, 1, rng) for _ in range(20)]
    assert mean(run.residue for run in pulled) == pytest.approx(0.031, rel=0.3)
    assert mean(run.traffic for run in pulled) == pytest.approx(2.7, rel=0.1)


@pytest.mark.long
@pytest.mark.parametrize("n", [16, 128])
def test_rounds_follow_their_logarithms(epidemics_found: ExperimentResult, n: int) -> None:
    """Push needs log2 n + ln n rounds, and about one more; push-pull is the fastest."""
    figures = epidemics_found.figures
    assert 0 <= figures[f"push.{n}"] - (log2(n) + log(n)) <= 2
    assert figures[f"push-pull.{n}"] < figures[f"pull.{n}"] < figures[f"push.{n}"]


@pytest.mark.long
@pytest.mark.parametrize("n", [16, 64])
def test_random_phases_beat_rounds_in_step(epidemics_found: ExperimentResult, n: int) -> None:
    """memberlist's random tickers, and our rounds, need fewer than log4 n + ln n / 3 in step."""
    figures = epidemics_found.figures
    assert figures[f"in step.{n}"] == pytest.approx(log(n, 4) + log(n) / 3, rel=0.3)
    assert figures[f"random phases.{n}"] < figures[f"in step.{n}"]
    assert figures[f"rounds.{n}"] < figures[f"in step.{n}"]


@pytest.mark.long
@pytest.mark.parametrize("n", [16, 64])
def test_our_rule_is_faster_than_rounds_for_no_more_copies(
    epidemics_found: ExperimentResult, n: int
) -> None:
    """Updates take milliseconds, not rounds of 200 ms, within memberlist's limit of copies."""
    figures = epidemics_found.figures
    assert figures[f"own ms.{n}"] < 20
    assert figures[f"own copies.{n}"] <= transmit_limit(4, n)


@pytest.mark.parametrize("in_step", [True, False])
def test_the_smallest_epidemics_end(in_step: bool) -> None:
    """With two members, one contact is enough, and neither sends an update to itself."""
    rng = Random(1)
    assert rounds_to_all(2, "push", rng) == 1
    assert len(two_way(2, rng, in_step=in_step)) == 2
    heard, sends = limited_queue(2, 3, 1, rng, in_step=in_step)
    assert len(heard) == 2
    assert sends == 1.0
    assert median(heard) > 0


# Reports


@pytest.mark.long
@outside_ci
def test_the_same_seed_gives_the_same_tables(epidemics_found: ExperimentResult) -> None:
    """The figures are equal, and so is the text."""
    assert epidemics(_QUICK).text("x") == epidemics_found.text("x")


@pytest.mark.long
def test_the_same_seed_gives_the_same_trials() -> None:
    """Crashes and blocks repeat exactly, in meshes that share nothing."""
    trial = Trial("SWIM", 2, 2048, 256, 1, members=8, lasts=5.0)
    assert interval(trial) == interval(trial)
    assert detect((3, 8)) == detect((3, 8)) != detect((4, 8))


@pytest.mark.processes
@outside_ci
def test_trials_are_the_same_on_however_many_cores() -> None:
    """The results come in the order of the tasks."""
    tasks = [(seed, 8, 6) for seed in range(3)]
    found = Options().trials(infect, tasks)
    assert Options(jobs=2).trials(infect, tasks) == found
    assert len(found) == 3


def test_another_seed_gives_others() -> None:
    """All randomness comes from the seed."""
    trial = (16, 2000)
    rngs = [Options(seed=seed).rng("a", *trial).random() for seed in (1, 2)]
    assert rngs[0] != rngs[1]
    assert Options(seed=1).rng("a", *trial).random() == rngs[0]


@outside_ci
@pytest.mark.long
def test_each_experiment_says_what_is_compared(
    swim_found: ExperimentResult,
    lifeguard_found: ExperimentResult,
    epidemics_found: ExperimentResult,
) -> None:
    """Each comparison with a paper names its source, the differences, and their reason."""
    for found in (swim_found, lifeguard_found, epidemics_found):
        text = found.text("the command")
        assert "Source: " in text
        assert "Made by `the command`" in text
        assert found.same
        assert found.differs
        for table in found.tables:
            assert table.rows
            assert table.why
            assert f"## {table.heading}" in text


def test_a_table_shows_what_counts() -> None:
    """Cells have three digits, powers for small numbers, and a dash for none; rows must fit."""
    table = Comparison("Heading", ["a", "b"])
    table.add(1.23456, 0.0000123)
    table.add(None, 123456)
    assert table.text().splitlines()[2:] == [
        "| a    | b       |",
        "| ---- | ------- |",
        "| 1.23 | 1.2e-05 |",
        "| –    | 123,456 |",
    ]
    with pytest.raises(ValueError, match="1 cells do not fit 2 columns"):
        table.add(1)


@pytest.mark.parametrize(
    ("paper", "ours", "shown"),
    [(2.0, 2.1, "+5 %"), (2.0, 1.0, "-50 %"), (0.0, 0.0, ""), (0.0, 1.0, "more than 0"),
     (0.1, 2.0, "×20")],
)  # fmt: skip
def test_differences_are_relative_to_the_paper(paper: float, ours: float, shown: str) -> None:
    """Differences are percentages, or factors where a percentage would be unreadable."""
    assert difference(paper, ours) == shown


@outside_ci
@pytest.mark.processes
@pytest.mark.long
def test_an_experiment_runs_from_the_command_line(tmp_path: Path) -> None:
    """The command prints its tables, writes them to a file, and names itself without paths."""
    module = "gossamer.simulations.experiments.epidemics"
    run = subprocess.run(
        [sys.executable, "-m", module, "--quick", "--seed", "7", "--out", str(tmp_path / "new")],
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    written = (tmp_path / "new" / "epidemics.md").read_text("utf-8")
    assert run.stdout == written
    assert f"Made by `python -m {module} --seed 7 --quick`." in written
    assert str(tmp_path) not in written
    assert not run.stderr


@pytest.mark.parametrize("name", ["swim2002", "lifeguard2017", "epidemics"])
def test_the_full_results_are_kept(name: str) -> None:
    """The committed tables come from the full experiment, and name its command."""
    results = Path(__file__).resolve().parents[3] / "simulations" / "experiments" / "results"
    text = (results / f"{name}.md").read_text("utf-8")
    assert f"Made by `python -m gossamer.simulations.experiments.{name} --seed 1`." in text
    assert "Why: " in text
