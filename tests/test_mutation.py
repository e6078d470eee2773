"""The mutations that `make mutants` tries, and the runs that judge them."""

import ast
import subprocess
from pathlib import Path

import pytest
from campaigns.mutant_runs import probe, run_tests
from campaigns.source_mutations import mutations, with_probes
from real.namespaces import unavailable

_SOURCE = """
LIMIT = 1 + 2

class Lease:
    def renew(self, now):
        text = "é"; self.end = now + 1
        if now < self.end and not self.paused:
            return min(now, 2)
""".encode()


def test_each_mutation_changes_one_place_in_a_function():
    original = _SOURCE.decode().splitlines()
    changed = [
        line.strip()
        for mutation in mutations(_SOURCE)
        for line in mutation.apply(_SOURCE).decode().splitlines()
        if line not in original
    ]
    assert changed == [
        'text = "é"; pass',
        'text = "é"; self.end = (now)',
        "if (False):",
        "if (not self.paused):",
        "if (now < self.end):",
        "if (now <= self.end) and not self.paused:",
        "if now < self.end and (self.paused):",
        "return (max)(now, 2)",
    ]


def test_recovery_means_except_blocks_and_timers():
    source = b"async def f():\n try: send()\n except OSError: close()\n await sleep(1)"
    recovery = [change.before for change in mutations(source) if change.is_recovery]
    assert recovery == ["close()", "await sleep(1)"]


@pytest.mark.long
def test_each_mutant_of_a_real_file_is_other_code():
    """A mutant that does not compile would count as caught, and an unchanged one as survivor."""
    source = (Path(__file__).parents[1] / "gossip/replication/_write_acks.py").read_bytes()
    changes = list(mutations(source))
    assert len(changes) > 40
    original = ast.dump(ast.parse(source))
    for change in changes:
        assert ast.dump(ast.parse(change.apply(source))) != original


_TESTS = """
import fcntl, subprocess, sys, time

def test_child():
    program = "import os, shop.price as price; os._exit(price.AMOUNT)"
    assert subprocess.call([sys.executable, "-c", program], env={}) == 1

def test_orphan():
    lock = open("lock", "w")
    fcntl.flock(lock, fcntl.LOCK_EX)
    subprocess.Popen(["sleep", "100"], stdout=lock, start_new_session=True)

def test_hang():
    time.sleep(100)
"""


@pytest.mark.processes
@pytest.mark.namespaces
def test_children_see_a_change_and_end_with_the_run(tmp_path, monkeypatch):
    if reason := unavailable():
        pytest.skip(reason)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).with_name("support")))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    price = tmp_path / "shop" / "price.py"
    price.parent.mkdir()
    price.with_name("__init__.py").touch()
    price.write_text("AMOUNT = 1")
    Path("test_shop.py").write_text(_TESTS)
    changed = with_probes(b"AMOUNT = 2\nif not AMOUNT:\n pass", {1: probe(7), 3: probe(8)})
    timeouts = {"orphan": 60, "child": 60, "hang": 0.2}

    results = run_tests(
        ["test_shop.py"],
        {price: changed},
        timeouts={f"test_shop.py::test_{name}": seconds for name, seconds in timeouts.items()},
        probed_package=price.parent,
    )

    outcomes = [(result.outcome, result.probes) for result in results]
    assert outcomes == [("passed", []), ("failed", [7]), ("unfinished", [])]
    assert price.read_text() == "AMOUNT = 1"
    assert not price.with_name("__pycache__").exists()
    assert subprocess.call(["flock", "--timeout=30", "lock", "true"]) == 0
