"""The mutations that `make mutants` tries."""

from pathlib import Path

import pytest
from campaigns.source_mutations import mutations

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


@pytest.mark.long
def test_the_mutants_of_a_real_file_compile():
    """A mutant with a syntax error would count as caught."""
    source = (Path(__file__).parents[1] / "peers/state/registry/ownership/_leases.py").read_bytes()
    mutants = {mutation.apply(source) for mutation in mutations(source)}
    assert len(mutants) > 50
    assert source not in mutants
    for mutant in mutants:
        compile(mutant, "mutant", "exec")
