"""A first scenario: from `--help`, and as a mapping in Python."""

import json
import re
import tomllib
from types import MappingProxyType

import pytest
from manual import code_blocks, manual_page
from real.command_line import gossamer
from samples.scenario_files import simulate_text

from gossamer.simulations import simulate
from gossamer.simulations.scenario import ScenarioError


@pytest.mark.long
def test_the_scenario_of_the_help_runs_alike_from_a_file_and_a_mapping():
    lines = re.findall(r"^ *\w+ = .*", gossamer("simulate", "--help").out, re.MULTILINE)
    assert len(lines) == 3
    text, shorter = "\n".join(lines), {"duration": 11}

    report = simulate(tomllib.loads(text) | shorter)

    assert report.timeline[0].what == "cut eu (6 peers) from us (6 peers)"
    assert report.digest == simulate_text(text, **shorter).digest


@pytest.mark.long
def test_the_program_of_the_guide_runs():
    [program], names = code_blocks(manual_page("simulate.md"), "python"), {}
    exec(program, names)
    assert names["report"].healing.heals == 1


@pytest.mark.long
def test_the_first_example_of_the_reference_counts_the_partition(capsys):
    exec(code_blocks(manual_page("python-simulation.md"), "py")[0], {})

    converged, to_all, to_reachable = capsys.readouterr().out.split()
    assert converged == "True"
    assert float(to_all) > 10
    assert float(to_reachable) < 1


@pytest.mark.long
def test_the_search_of_the_guide_keeps_a_failing_run_that_the_command_repeats(
    tmp_path, monkeypatch
):
    [program], names = code_blocks(manual_page("sweeps.md"), "py"), {}
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["search.py", "1"])

    with pytest.raises(SystemExit, match="1"):
        exec(re.sub(r'(?<="healing_max", at_most = )\d+', "0", program), names)
    repeated = gossamer("simulate", "./seed-0.toml", "--json", "--no-advise")

    assert repeated.code == 1
    assert json.loads(repeated.out)["digest"] == names["report"].digest


@pytest.mark.long
def test_the_first_rehearsal_finds_and_repairs_a_hidden_dependency(tmp_path):
    page, file = manual_page("first-rehearsal.md"), tmp_path / "shop.toml"
    first, services = code_blocks(page, "toml")
    [shown] = code_blocks(page, "text")
    [repair] = re.findall("give `redis` the instances `(.*?)`", page.read_text())
    hidden = re.sub(r"(?ms)^service = \[.*?^]\n", services, first)

    file.write_text(hidden)
    found = gossamer("simulate", str(file))
    file.write_text(hidden.replace("{ frankfurt = 2 }", repair))
    repaired = gossamer("simulate", str(file))

    assert [part for part in shown.split("…") if part not in found.out] == []
    assert (found.code, repaired.code) == (1, 0)


@pytest.mark.parametrize("text", ['zones = ["eu"]', "peers = 0", "event = [{ duration = 3 }]"])
def test_a_mapping_has_the_errors_of_a_file(text):
    with pytest.raises(ScenarioError) as of_file:
        simulate_text(text)
    with pytest.raises(ScenarioError) as of_mapping:
        simulate(tomllib.loads(text))
    assert str(of_mapping.value) == re.sub(r"^.*?:1:", "scenario:", str(of_file.value))


@pytest.mark.parametrize(
    ("guess", "meant"),
    [("failed_calls", "unreached"), ("error_rate", "unreached"), ("failover", "failover_max")],
)
def test_an_unknown_measure_gets_the_one_that_was_meant(guess, meant):
    with pytest.raises(ScenarioError, match=f"did you mean {meant}"):
        simulate({"expect": [{"measure": guess, "at_most": 0}]})


@pytest.mark.parametrize(
    ("document", "words"),
    [({"peers": None}, "not None"), ({"zone": {"eu"}}, "of type set"), ({1: 2}, "no such key")],
)
def test_a_value_that_no_file_can_have_is_named(document, words):
    with pytest.raises(ScenarioError, match=words):
        simulate(document)


def test_tuples_and_other_mappings_are_lists_and_tables():
    event = MappingProxyType({"at": 0, "cut": ("p0", "p1")})
    assert simulate({"peers": 2, "duration": 0.1, "event": (event,)}).healing.unhealed
