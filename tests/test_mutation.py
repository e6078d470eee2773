"""The mutations that `make mutants` tries."""

from pathlib import Path

import pytest
from campaigns.mutant_runs import loaded_functions, patch_for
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
def test_each_mutant_of_a_real_file_is_other_code_for_its_function():
    """A mutant that cannot be installed would count as caught, and an unchanged one as survivor."""
    path = Path(__file__).resolve().parents[1] / "gossip/replication/_write_acks.py"
    loaded = loaded_functions(["gossamer.gossip.replication._write_acks"])
    changes = list(mutations(path.read_bytes()))
    assert len(changes) > 40
    for change in changes:
        function, code = patch_for(path, change, loaded)
        assert function.__qualname__ == change.function
        assert code != function.__code__
        assert code.co_freevars == function.__code__.co_freevars
