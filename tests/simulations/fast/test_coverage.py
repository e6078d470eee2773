"""The fast model reads each value of a scenario, refuses it, or says that it ignores it."""

from dataclasses import fields, replace
from functools import cache

import pytest

pytest.importorskip("numpy")

from gossamer.gossip import GossipConfig
from gossamer.simulations import Costs, Scenario, ScenarioError, load_scenario, simulate
from gossamer.simulations.fast._coverage import LABELS
from gossamer.simulations.fast._generated_partitions import Partition
from gossamer.simulations.report import verdict
from gossamer.simulations.scenario import (
    Latency,
    NamedMember,
    NetworkSettings,
    WorkloadSettings,
    Zone,
    ZonePath,
    from_document,
)
from gossamer.simulations.sweep import make_plan, tabulate
from gossamer.simulations.sweep._run import attempt

pytestmark = [pytest.mark.extras, pytest.mark.long]

# It has all that the model computes, so each value that the model reads changes a figure.
BASE = from_document(
    {
        "peers": 24,
        "duration": 200,
        "zone": [{"name": "a"}, {"name": "b"}],
        "network": {"loss": 0.05, "reordering": 0.1},
        "workload": {"registrations": 0.02},
        "event": [{"at": 1, "for": 150, "cut": ["3", "rest"]}, {"at": 160, "crash": "1"}],
    },
    "base",
)
REGIONS = load_scenario("region-loss")
CONFIG = GossipConfig(name="p0")
SLOW = Latency(low_ms=5, high_ms=9)
TABLES = {"network": NetworkSettings, "workload": WorkloadSettings, "settings": GossipConfig}
NAMES = [field.name for field in fields(Scenario) if field.name not in {*TABLES, *LABELS}] + [
    f"{table}.{field.name}"
    for table, kind in TABLES.items()
    for field in fields(kind)
    if field.type not in (str, "str")  # a scenario cannot set the names of a peer
]
# Other values, where `other_value` cannot derive one.
VALUES = {
    "profile": "wan",
    "start": "together",
    "costs": Costs.builtin(),
    "zones": (Zone(name="a-much-longer-name"),),
    "events": (),
    "disks": ("all",),
    "registry": {"preserve_for": 1},
    "members": (NamedMember(name="db", number=0, host="big"),),
    "network.latency": SLOW,
    "network.paths": (ZonePath(zones=("a", "b"), latency=SLOW),),
    "network.bandwidth_mbit": 1,
    "settings.packet_limit": 1200,
    "settings.awareness_limit": 1,
    **{
        name: getattr(REGIONS, name)
        for name in ("services", "callers", "expectations", "regions", "links")
    },
}


def other_value(name, value):
    if name in VALUES:
        return VALUES[name]
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value - 1 if value > 1 else value + 1
    return 0.9 * value or 0.05


def with_other(name):
    table, _, key = name.rpartition(".")
    if table == "settings":
        return replace(BASE, settings={key: other_value(name, getattr(CONFIG, key))})
    owner = getattr(BASE, table) if table else BASE
    changed = replace(owner, **{key: other_value(name, getattr(owner, key))})
    return replace(BASE, **{table: changed}) if table else changed


def figures(report):
    return report.digest, report.healing, report.traffic


@cache
def base_figures():
    return figures(simulate(BASE, model="fast"))


REFUSED = {
    "start", "hosts", "services", "expectations", "regions", "network.bandwidth_mbit",
    "settings.eager", "settings.rounds",
}  # fmt: skip


@pytest.mark.parametrize("name", NAMES)
def test_each_value_changes_a_figure_or_is_named(name):
    if name in REFUSED:
        with pytest.raises(ScenarioError, match="does not cover"):
            simulate(with_other(name), model="fast")
        return
    report = simulate(with_other(name), model="fast")

    is_read = figures(report) != base_figures()
    is_named = any(name in text for text in report.ignored)
    assert is_read != is_named
    assert all(text in report.model_warning for text in report.ignored)
    if is_read and name.startswith("settings."):
        assert name in report.extrapolated[0]


def test_a_run_without_the_writes_of_its_scenario_is_a_warning():
    report = simulate("kv-partition", model="fast")

    word, why = verdict(report)
    assert word == "WARNING"
    assert "left out the scenario's writes" in why
    assert "0 changes waited" not in str(report)


def test_changes_stop_in_time_to_arrive():
    """A change takes 0.1 s here, so one of the last would be in flight at the end."""
    changes = {"peers": 12, "duration": 5, "network": {"latency": {"low_ms": 40, "high_ms": 60}}}
    scenario = from_document({**changes, "workload": {"registrations": 36}}, "test")
    assert simulate(scenario, model="fast").converged


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"sides": (12, 12)}, "from 32 peers"),
        ({"sides": (150, 150)}, "up to 256 peers"),
        ({"sides": (1, 63)}, "sides up to 1:8"),
        ({"sides": (10,) * 5}, "up to 4 sides"),
        ({"sides": (6, 26)}, "the last death"),
        ({"seconds": 1}, "cuts of 2 to 180 s"),
        ({"loss": 0.2}, "up to 10 % loss"),
        ({"latency_ms": 80}, "up to 50 ms"),
    ],
)
def test_what_lies_outside_the_comparison_is_marked(changes, reason):
    compared = Partition(sides=(64, 64), seconds=20)
    assert not simulate(compared.scenario(1), model="fast").extrapolated

    remarks = simulate(replace(compared, **changes).scenario(1), model="fast").extrapolated
    assert reason in remarks[0]


def test_a_sweep_says_which_runs_are_extrapolated():
    plan = make_plan("kv-partition", {"settle": ["0.5", "1"]}, seeds=1, model="fast")
    table = tabulate(plan, {run.fingerprint: attempt(run.scenario, "fast") for run in plan.runs})

    remarks = "\n".join(table.model_remarks())
    assert "In 1 of 2 runs, extrapolated: all figures" in remarks
    assert "left out the scenario's writes" in remarks
