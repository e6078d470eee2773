"""Valid scenarios, and how their values are read."""

import os
import pickle
import subprocess
import sys
from dataclasses import replace
from importlib.resources import files
from pathlib import Path
from typing import Final

import pytest
from samples.scenario_files import DOCUMENT, complete_example

from gossamer.gossip import GossipConfig
from gossamer.simulations.scenario import (
    BlockAction,
    CrashAction,
    CutAction,
    DisturbAction,
    Event,
    Expectation,
    HealAction,
    HoldAction,
    JoinAction,
    Latency,
    LeaveAction,
    NamedService,
    NetworkSettings,
    PauseAction,
    RestartAction,
    Scenario,
    ScenarioError,
    ServiceCaller,
    SkewAction,
    SlowAction,
    WorkloadSettings,
    Zone,
    ZonePath,
    builtin_names,
    describe,
    load_scenario,
    parameter_names,
)
from gossamer.simulations.scenario._events import ACTIONS, MOMENTS
from gossamer.simulations.scenario._expectations import EXPECT, MEASURES
from gossamer.simulations.scenario._parameters import LATENCY, NETWORK, WORKLOAD
from gossamer.simulations.scenario._read import TOP
from gossamer.simulations.scenario._services import CALLER, SERVICE


def read(directory: Path, text: str, **changes: str) -> Scenario:
    file = directory / "mine.toml"
    file.write_text(text)
    return load_scenario(str(file), changes)


def test_the_complete_example_says_what_it_says(tmp_path: Path) -> None:
    """Every key in the documented example reaches its field in the scenario."""
    scenario = read(tmp_path, complete_example())

    assert replace(scenario, parameters={}) == Scenario(
        name="two-regions",
        summary="Two regions with a slow link that fails, while one of them is being upgraded.",
        peers=48,
        hosts=24,
        cores=4,
        duration=110,
        seed=7,
        profile="lan",
        start="settled",
        network=NetworkSettings(
            latency=Latency(kind="uniform", low_ms=0.2, high_ms=0.6),
            paths=(
                ZonePath(
                    zones=("north", "south"),
                    latency=Latency(kind="lognormal", low_ms=40, high_ms=90),
                ),
            ),
            loss=0.01,
            duplication=0.001,
            reordering=0.02,
            reordering_ms=10,
            bandwidth_mbit=100,
            queue_kib=512,
        ),
        zones=(Zone(name="north", share=2), Zone(name="south", share=1)),
        settings={"probe_interval": 2, "gossip_nodes": 5},
        workload=WorkloadSettings(
            services=20,
            zipf=1.1,
            instances=48,
            registrations=0.5,
            changes=0.5,
            deregistrations=0.2,
            lookups=2,
            watchers=3,
            writes=10,
            keys=200,
        ),
        services=(NamedService(name="checkout", instances=6, peers=("north",), lease=30),),
        callers=(
            ServiceCaller(
                service="checkout",
                lookups=5,
                peers=("south", "p0"),
                policy="peak-ewma",
                retries=2,
                timeout=1,
            ),
        ),
        events=(
            Event(at=5, action=RestartAction(who=("20%",), down=1.5, apart=2, graceful=True)),
            Event(
                at=10,
                action=CutAction(groups=(("north",), ("south",))),
                lasts=15,
                times=2,
                every=40,
            ),
            Event(
                at=30,
                action=CutAction(groups=(("p0..p3",), ("rest",)), one_way=True),
                lasts=5,
            ),
            Event(at=31, action=CrashAction(who=("p5", "2"), host=True)),
            Event(at=32, action=LeaveAction(who=("p6", "p7"), apart=0.5)),
            Event(at=33, action=JoinAction(count=4, apart=1)),
            Event(at=40, action=PauseAction(who=("2",)), lasts=5),
            Event(at=41, action=SlowAction(who=("10%",), each_ms=30), lasts=10),
            Event(at=42, action=HoldAction(who=("p10",)), lasts=3),
            Event(at=43, action=BlockAction(who=("p11",), transport="udp", above=1280), lasts=10),
            Event(
                at=44,
                action=DisturbAction(
                    who=("south",), loss=0.2, duplication=0.1, reordering=0.1, lag_ms=20
                ),
            ),
            Event(at=45, action=SkewAction(who=("p12",), seconds=-30)),
            Event(at=70, action=HealAction()),
        ),
        expectations=(
            Expectation(measure="dead_verified_for", event="crash", service="checkout", at_most=30),
        ),
    )


def test_a_service_has_instances_in_each_zone(tmp_path: Path) -> None:
    """The table names zones with their numbers of instances; 0 is like a zone that is absent."""
    zones = "".join(f"[[zone]]\nname = '{name}'\n" for name in ("a.b", "south", "west"))
    counts = "{ 'a.b' = 3, south = 1, west = 0 }"

    scenario = read(tmp_path, f"{zones}[[service]]\nname = 'shop'\ninstances = {counts}")

    assert scenario.services == (
        NamedService(name="shop", instances=3, peers=("a.b",)),
        NamedService(name="shop", instances=1, peers=("south",)),
    )


def test_an_empty_file_is_a_healthy_mesh(tmp_path: Path) -> None:
    """Every key has a default, and the file's name becomes the scenario's name."""
    scenario = read(tmp_path, "")

    assert replace(scenario, parameters={}) == Scenario(
        name="mine", summary="", peers=64, duration=60
    )


@pytest.mark.parametrize(
    ("text", "events"),
    [
        ("duration = 20\n[[event]]\nat = 0\nevery = 5\njoin = 1", 4),
        ("duration = 20\n[[event]]\nat = 4.9\nevery = 5\njoin = 1", 4),
        ("duration = 20\n[[event]]\nat = 5\nevery = 5\njoin = 1", 3),
        ("duration = 20\n[[event]]\nat = 5\nevery = 5\ntimes = 2\njoin = 1", 2),
        ("duration = 20\n[[event]]\nat = 5\nevery = 5\ntimes = 3\njoin = 1", 3),
        ("duration = 20\n[[event]]\nat = 5\nevery = 15\njoin = 1", 1),
        ("duration = 20\n[[event]]\nat = 5\njoin = 1", 1),
        ("duration = 0.3\n[[event]]\nat = 0\nevery = 0.1\njoin = 1", 3),
    ],
)
def test_an_event_comes_again_until_the_end(tmp_path: Path, text: str, events: int) -> None:
    """With only `every`, an event repeats until the scenario's end, but not at that moment."""
    (event,) = read(tmp_path, text).events

    assert event.times == events


@pytest.mark.parametrize(
    "text",
    [
        "peers = 1",
        "peers = 1_000_000\n[[event]]\nat = 1\ncut = ['50%', 'rest']",
        "peers = 2\n[[event]]\nat = 1\ncut = ['p0', 'p1']",
        "duration = 86_400\n[[event]]\nat = 86_399.9\ncrash = 'all'",
        "duration = 0.001",
        "[[event]]\nat = 0\nfor = 100\ncut = ['p0', 'rest']",
        "[[event]]\nat = 0\nfor = 2\nevery = 2\ncut = ['p0', 'rest']",
        "[[event]]\nat = 1\njoin = 2\n[[event]]\nat = 1\ncrash = 'p65'",
        "[[event]]\nat = 1\njoin = 1\nevery = 1\n[[event]]\nat = 5.5\ncrash = 'p68'",
        "[network]\nloss = 1\nduplication = 1",
        "[network.latency]\nlow_ms = 0\nhigh_ms = 0",
        "[[zone]]\nname = 'a'\n[[network.path]]\nzones = ['a', 'a']\nlatency = {}",
        "[workload]\ninstances = 0\nlookups = 0",
        "seed = 9_223_372_036_854_775_807",
        f"[[service]]\nname = '{'x' * 60}'\ninstances = 10_000\npeers = ['p63', 'rest']",
        "[[service]]\nname = 'ä b'\n[[caller]]\nservice = 'ä b'\nlookups = 0\npeers = 64",
        "hosts = 4\n[[service]]\nname = 's'\npeers = 'h3'",
        "".join(f"[[service]]\nname = 's{number}'\n" for number in range(100)),
        "[parameters]\nx = true\n[[event]]\nat = 1\nheal = '$x'",
    ],
)
def test_values_at_their_limits_are_taken(tmp_path: Path, text: str) -> None:
    """The largest and smallest valid values are accepted."""
    assert read(tmp_path, text).peers >= 1


def test_parameters_stand_for_values_anywhere(tmp_path: Path) -> None:
    """A `$name` can replace a number, a word of a group, a whole group or a setting."""
    text = """
    peers = "$count"
    summary = "$count stays as it is"
    [parameters]
    count = 9
    who = "p3"
    interval = 2
    [settings]
    probe_interval = "$interval"
    [[event]]
    at = 1
    cut = [["p0", "$who"], "rest"]
    [[event]]
    at = 2
    crash = "$who"
    """

    scenario = read(tmp_path, text, who="20%", count="10")

    assert scenario.peers == 10
    assert scenario.summary == "$count stays as it is"
    assert scenario.settings == {"probe_interval": 2}
    assert [event.action for event in scenario.events] == [
        CutAction(groups=(("p0", "20%"), ("rest",))),
        CrashAction(who=("20%",)),
    ]
    own = {"count": 10, "who": "20%", "interval": 2}
    assert scenario.parameters.items() >= own.items()
    assert scenario.parameters["settings.probe_interval"] == 2


@pytest.mark.parametrize(
    ("network", "expected"),
    [
        ("", Latency(kind="uniform", low_ms=5, high_ms=15)),
        ("kind = 'constant'", Latency(kind="constant", low_ms=10, high_ms=10)),
        (
            "kind = 'lognormal'\nlow_ms = 2\nhigh_ms = 8",
            Latency(kind="lognormal", low_ms=10, high_ms=40),
        ),
    ],
)
def test_latency_moves_the_distribution(tmp_path: Path, network: str, expected: Latency) -> None:
    """A changed latency keeps the file's kind of distribution."""
    scenario = read(tmp_path, f"[network.latency]\n{network}", latency="10")

    assert scenario.network.latency == expected
    assert scenario.parameters["latency"] == 10


@pytest.mark.long
@pytest.mark.parametrize("name", builtin_names())
def test_each_builtin_loads_and_is_told_of(name: str) -> None:
    """Each has a summary, 64 peers and a minute, and can be pickled for other processes."""
    scenario = load_scenario(name)

    assert (scenario.name, scenario.peers, scenario.duration) == (name, 64, 60)
    assert pickle.loads(pickle.dumps(scenario)) == scenario == load_scenario(name, {})
    told = describe(name)
    assert (told.name, told.summary) == (name, scenario.summary)
    assert told.summary.endswith("?")
    assert set(told.parameters) - {"peers", "duration"} == {
        key for key in scenario.parameters if key not in load_scenario("lossy").parameters
    }
    assert all(scenario.parameters[key] == value for key, value in told.parameters.items())


def test_the_builtins_stand_in_their_order() -> None:
    """The documentation lists the names in this order."""
    assert builtin_names() == (
        "join", "propagate", "crash", "partition", "asymmetric", "flapping-link", "churn",
        "restart-storm", "slow-peers", "lossy", "rolling-deploy", "one-host", "mass-death",
        "kv-partition", "zone-loss", "region-loss", "partial-partition", "gray-host", "lossy-link",
    )  # fmt: skip


# For each parameter, another value that is valid in every built-in scenario.
OTHERS: Final = {
    "profile": "local", "start": "together", "network.latency.kind": "constant",
    "network.bandwidth_mbit": "1000", "network.latency.low_ms": "0.1",
    "network.latency.high_ms": "1",
    "settings.probe_timeout": "0.4", "settings.nack_share": "0.5", "settings.gather": "0.01",
    "settings.packet_limit": "1300", "settings.part_records": "19999",
    "settings.part_bytes": "1000000", "duration": "70", "loss": "0.5",
    "victims": "5", "hosts": "4", "unheard": "p1..p3", "share": "25%",
    "network.duplication": "0.5", "network.reordering": "0.5", "zone": "zone-b",
    "home": "us", "bridge": "us.bridges", "region": "ap", "other": "zone-b",
    "host_loss": "0.5", "link_loss": "0.5",
}  # fmt: skip


@pytest.mark.long
@pytest.mark.parametrize("name", builtin_names())
def test_every_parameter_of_a_builtin_can_be_set(name: str) -> None:
    """You can change every parameter that the report lists, and it then shows the new value."""
    before = load_scenario(name).parameters

    for key, value in before.items():
        taken = name == "propagate" and key.removeprefix("workload.") in before
        if (taken and key.startswith("workload.")) or key == "service":  # it has only one
            continue
        match value:
            case bool():
                text = str(not value).lower()
            case int() | float():
                text = OTHERS.get(key, str(value + 1))
            case _:
                text = OTHERS[key]
        after = load_scenario(name, {key: text}).parameters
        assert after[key] != value, key
        assert str(after[key]).lower() in {text, f"{text}.0"}, key


@pytest.mark.parametrize("name", builtin_names())
def test_what_was_in_force_can_be_given_again(name: str) -> None:
    """You can pass a report's parameters as changes, and get the same scenario."""
    once = load_scenario(name, {"peers": "80", "loss": "0.03", "latency": "4"})
    twice = {"latency"} | (
        {f"workload.{key}" for key in once.parameters} if name == "propagate" else set()
    )
    changes = {
        key: str(value).lower() for key, value in once.parameters.items() if key not in twice
    }

    again = load_scenario(name, changes)

    assert replace(again, settings={}) == replace(once, settings={})
    assert GossipConfig.profile("lan", name="a", **again.settings) == GossipConfig(name="a")


def test_settings_have_short_names_too() -> None:
    """A setting has the same value under its short and its full name, and so has `loss`."""
    short = load_scenario("lossy", {"probe_interval": "2", "loss": "0.2", "stop_guard": "false"})
    long = load_scenario(
        "lossy",
        {"settings.probe_interval": "2", "network.loss": "0.2", "settings.stop_guard": "false"},
    )

    assert short == long
    assert short.settings == {"probe_interval": 2, "stop_guard": False}
    assert short.parameters["loss"] == short.network.loss == 0.2


def test_every_name_is_listed_once() -> None:
    """The names for completion begin with the scenario's own, then the common ones."""
    names = parameter_names("partition")

    assert names[:4] == ("cut_at", "cut_for", "zone", "peers")
    assert len(set(names)) == len(names)


@pytest.mark.processes
def test_hashes_do_not_show_in_a_scenario() -> None:
    """The order of sets in Python must not influence a scenario."""
    program = (
        "from gossamer.simulations.scenario import load_scenario as load\n"
        "print([load(name) for name in ('partition', 'churn', 'asymmetric')])"
    )

    told = {
        subprocess.run(
            [sys.executable, "-c", program],
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            check=True,
        ).stdout
        for seed in ("1", "2")
    }

    assert len(told) == 1


def test_the_reference_names_every_key() -> None:
    """The manual and the complete example contain every key; `region-loss` has some."""
    regions = (files("gossamer.simulations.scenario") / "builtin/region-loss.toml").read_text()
    page = DOCUMENT.read_text("utf-8")
    disks = (DOCUMENT.parents[2] / "examples/power-failure.toml").read_text()
    examples = complete_example() + regions + disks + "".join(page.split("```")[1::2])
    options = {option for options in ACTIONS.values() for option in options}
    tables = {*NETWORK, *LATENCY, *WORKLOAD, *SERVICE, *CALLER, *EXPECT, *TOP}
    for key in {*tables, *ACTIONS, *options, *MOMENTS}:
        assert f"`{key}" in page or f"[{key}]" in page, key
        if key not in ("left_out", "place"):  # `from-mesh` writes these, and its tests use them
            assert f"{key} = " in examples or f"[{key}]" in examples, key
    for measure in MEASURES:
        assert f"`{measure}`" in page, measure


def test_a_program_gives_numbers_as_numbers(tmp_path: Path) -> None:
    """Numbers have the same effect as their text on the command line; a path may be a `Path`."""
    given: dict[str, int | float | str | bool] = {"peers": 8, "loss": 1e-05, "duration": 12.5}
    given |= {"stop_guard": False, "profile": "wan"}
    texts = {"peers": "8", "loss": "0.00001", "duration": "12.5", "stop_guard": "false"}
    assert load_scenario("lossy", given) == load_scenario("lossy", {**texts, "profile": "wan"})
    file = tmp_path / "mine.toml"
    file.write_text("peers = 3")
    assert load_scenario(file, {"peers": 4}).peers == 4
    with pytest.raises(ScenarioError, match="parameter peers: must be a number, a string, true"):
        load_scenario("lossy", {"peers": None})  # type: ignore[dict-item]
    with pytest.raises(ScenarioError, match="peers: must be from 1 to"):
        load_scenario("lossy", {"peers": 10**8})


def test_times_of_settings_may_have_units(tmp_path: Path) -> None:
    """Settings accept units like all other times; texts may contain any character."""
    limit = '[[expect]]\nmeasure = "healing_max"\nat_most = "1m"\n'
    assert read(tmp_path, limit).expectations[0].at_most == 60
    text = 'summary = "two\N{NO-BREAK SPACE}peers"\n[settings]\nprobe_interval = "1500ms"\n'
    assert read(tmp_path, text).settings == {"probe_interval": 1.5}
    changed = read(tmp_path, "", **{"settings.probe_interval": "2s"})
    assert changed.settings == {"probe_interval": 2}


@pytest.mark.parametrize(
    ("written", "meant"), [("7", 7.0), ("7ms", 7.0), ("0.5s", 500.0), ("1500us", None)]
)
def test_a_time_with_a_unit_means_the_same_where_milliseconds_belong(
    tmp_path: Path, written: str, meant: float | None
) -> None:
    """A parameter accepts units too, although its definition does not say where it is used."""
    text = """
    [parameters]
    lag = 5
    [network]
    latency = {kind = "constant", low_ms = "$lag"}
    """
    if meant is None:
        with pytest.raises(ScenarioError, match="parameter lag: must be a number, not"):
            read(tmp_path, text, lag=written)
        return
    assert read(tmp_path, text, lag=written).network.latency.low_ms == meant
    assert read(tmp_path, "", latency=written).parameters["latency"] == meant
    with pytest.raises(ScenarioError, match="a time such as '5ms', not '7'"):
        read(tmp_path, '[network]\nreordering_ms = "7"')
