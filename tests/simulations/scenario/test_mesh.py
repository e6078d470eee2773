"""Scenarios on the mesh of another file."""

from pathlib import Path

import pytest

from gossamer.simulations.scenario import CutAction, Scenario, builtin_names, load_scenario

MESH = """
peers = 12
profile = "wan"
network.latency = { low_ms = 5, high_ms = 9 }
zone = [{ name = "north" }, { name = "south" }, { name = "west" }]
workload = { instances = 0, registrations = 7 }
service = [{ name = "shop", instances = { south = 2 } }]
caller = [{ service = "shop" }]
event = [{ at = 1, heal = true }]
"""


def on_mesh(directory: Path, scenario: str, **changes: str) -> Scenario:
    file = directory / "mesh.toml"
    file.write_text(MESH)
    return load_scenario(scenario, changes, mesh=file)


@pytest.mark.parametrize("name", sorted({*builtin_names()} - {"one-host", "region-loss"}))
def test_each_builtin_takes_the_mesh_of_a_file(tmp_path: Path, name: str) -> None:
    """The mesh and its services are the file's, and the events and the load the scenario's."""
    alone, there = load_scenario(name), on_mesh(tmp_path, name)
    assert (there.name, there.duration) == (name, alone.duration)
    assert (there.peers, there.profile, len(there.zones)) == (12, "wan", 3)
    assert [each.name for each in there.services] == ["shop"]
    assert there.network.latency.low_ms == 5
    assert there.network.loss == alone.network.loss
    assert there.workload.instances == 0
    assert len(there.events) == len(alone.events)


def test_a_zone_of_the_scenario_becomes_one_of_the_mesh(tmp_path: Path) -> None:
    """Without `--set`, it is the zone in the same place."""
    [event] = on_mesh(tmp_path, "partition").events
    assert event.action == CutAction(groups=(("north",), ("rest",)))
    [event] = on_mesh(tmp_path, "partition", zone="west").events
    assert event.action == CutAction(groups=(("west",), ("rest",)))


def test_a_parameter_keeps_its_place(tmp_path: Path) -> None:
    """A value that `--set` changes in the scenario is not replaced by the file's."""
    assert on_mesh(tmp_path, "propagate", registrations="3").workload.registrations == 3
    assert on_mesh(tmp_path, "crash").workload.registrations == 7


def test_parameters_of_the_replaced_mesh_go_with_it(tmp_path: Path) -> None:
    """Nothing refers to them any more, which is no mistake here."""
    file = tmp_path / "scenario.toml"
    zones = "".join(f"[[zone]]\nname = 'z{number}'\n" for number in range(9))
    file.write_text(f"peers = '$size'\n[parameters]\nsize = 40\n{zones}")
    assert "size" not in on_mesh(tmp_path, str(file)).parameters
