"""Short commands run without the garbage collector, and long ones get it back."""

import subprocess
import sys

import pytest

PROGRAM = """
import gc, sys, gossamer
usual = gc.get_threshold()
import gossamer.cli
before = gc.get_stats()
import gossamer.cli.commands.lookup, gossamer.cli.commands.register
assert gc.get_stats() == before
assert "gossamer.peers.model" not in sys.modules
objects = [[] for _ in range(100_000)]
assert (gc.get_threshold(), gc.callbacks) == (usual, [])
"""


@pytest.mark.processes
def test_only_the_first_collection_is_delayed():
    subprocess.run([sys.executable, "-c", PROGRAM], check=True, timeout=60)
