"""A run or a sweep as a gate of CI: it can fail, and says so if it cannot."""

import pytest
from real.command_line import gossamer

pytestmark = pytest.mark.long

# About half of the calls fail.
GATE = """
peers = 2
duration = 8
workload = { instances = 0, lookups = 0 }
service = [{ name = "db", peers = "p0" }]
caller = [{ service = "db", lookups = 3 }]
event = [{ at = 1, for = 4, stop = "db" }]
"""


def gate(directory, measure, limit):
    file = directory / "gate.toml"
    file.write_text(f'{GATE}expect = [{{ measure = "{measure}", at_most = {limit} }}]')
    return str(file)


@pytest.mark.parametrize(
    ("measure", "limit", "word", "text"),
    [
        ("unreached", '"5%"', "FAILED", "missed the limit of unreached"),
        ("unreached", '"95%"', "OK", "met all expectations"),
        ("unreached", 5, "WARNING", 'cannot be missed (did you mean "5%"?)'),
        ("rate", 1, "WARNING", "100 % for rate cannot be missed"),
        ("outage", 500, "WARNING", "cannot be missed in a run of 8 s"),
    ],
)
def test_a_limit_can_be_missed_or_warns(tmp_path, measure, limit, word, text):
    run = gossamer("simulate", gate(tmp_path, measure, limit), "--no-advise")

    [verdict] = [line for line in run.out.splitlines() if line.startswith(word)]
    assert text in verdict
    assert run.code == (word == "FAILED")


@pytest.mark.processes
@pytest.mark.parametrize(
    ("limit", "last_line", "code"),
    [('"5%"', "2 of 2 runs missed the limit of unreached", 1), (5, "0 of 2 runs missed", 0)],
)
def test_a_sweep_ends_with_its_misses(tmp_path, limit, last_line, code):
    file = gate(tmp_path, "unreached", limit)
    command = ("simulate", "sweep", file, "--seeds", "2", "--workers", "1", "--out", str(tmp_path))

    for options, expected in (((), 0), (("--fail-on-miss",), code)):
        sweep = gossamer(*command, *options)
        assert sweep.code == expected
        assert last_line in sweep.err.splitlines()[-1]
        assert ("cannot be missed" in sweep.err) == (limit == 5)


@pytest.mark.processes
@pytest.mark.parametrize(
    ("measure", "column", "code"),
    [
        ("false_deaths", "false-deaths", 0),
        ("false_suspicions", "false-suspicions", 0),
        ("diverged", "runs-diverged", 1),
    ],
)
def test_a_sweep_ends_with_the_runs_that_did_not_converge(tmp_path, measure, column, code):
    file = tmp_path / "cut.toml"
    file.write_text(f"""
    peers = 3
    duration = 4
    workload = {{ registrations = 3, lookups = 0 }}
    event = [{{ at = 1, cut = ["p0", "rest"] }}]
    expect = [{{ measure = "{measure}", at_most = 0 }}]
    """)
    options = "--seeds", "1", "--out", str(tmp_path), "--fail-on-miss"

    sweep = gossamer("simulate", "sweep", str(file), *options)

    assert sweep.err.endswith("; 1 of 1 runs did not converge.\n")
    assert sweep.code == code
    assert column in sweep.out
    if not code:  # only the limit adds this column, so it must not move the others
        assert sweep.out.index(column) > sweep.out.index("bytes-per-peer")


@pytest.mark.extras
def test_a_sweep_refuses_what_the_fast_model_cannot_run(tmp_path):
    options = "--peers", "3000", "--vary", "eager=true,false", "--out", str(tmp_path)
    sweep = gossamer("simulate", "sweep", "propagate", *options)
    assert (sweep.code, list(tmp_path.iterdir())) == (2, [])
    assert "does not cover eager = false" in sweep.err
