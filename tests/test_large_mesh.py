"""The harness for large meshes, at a small size."""

import subprocess
import sys
from pathlib import Path

import pytest

HARNESS = Path(__file__).parents[1] / "benchmarks" / "large_mesh.py"


@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="it binds many loopback addresses")
def test_a_real_peer_follows_light_members() -> None:
    """It fails if the peer does not reach the mesh's digest, or lacks instances of the rollout."""
    options = "--members 15 --instances 60 --zones 3 --seconds 0.1 --steps member rollout zone"
    command = [sys.executable, str(HARNESS), *options.split()]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "| processor time: the zone returns |" in done.stdout
