"""The lowest versions of our libraries work, and one that would call a wrong host is refused."""

import os
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
from real.needed import outside_ci

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
USES = ["mesh", "commands", "calls aiohttp", "calls httpx", "calls requests"]
RARER = ["attached", "dns", "flask", "grpc", "http", "mdns", "patterns", "plots", "render", "tls"]
in_lowest = pytest.mark.skipif(
    not Path(sys.prefix, "floors.txt").exists(), reason="runs in `make lowest`"
)


def run_python(*arguments, cwd, first=()):
    paths = os.pathsep.join(map(str, [*first, ROOT / "tests" / "support"]))
    return subprocess.run(
        [sys.executable, *arguments],
        cwd=cwd,
        env={**os.environ, "PYTHONPATH": paths},
        capture_output=True,
        text=True,
        timeout=200,
        check=False,
    )


@pytest.mark.processes
def test_a_peer_starts_without_docstrings_and_reads_no_versions(tmp_path):
    program = """
import sys, gossamer
with gossamer.run_in_thread(gossamer.PeerConfig(bind="127.0.0.1:0")) as peer:
    peer.register("orders", port=80)
    print(peer.choose("orders").port, "importlib.metadata" in sys.modules)
for name in gossamer.__all__:
    getattr(gossamer, name)
"""
    done = run_python("-OO", "-c", program, cwd=tmp_path)
    assert (done.returncode, done.stdout) == (0, "80 False\n"), done.stderr


@pytest.mark.processes
@pytest.mark.skipif(not sysconfig.get_config_var("Py_GIL_DISABLED"), reason="runs in `make no-gil`")
def test_threads_share_an_encrypted_peer_without_the_gil(tmp_path):
    program = "import sys, uses; uses.mesh(); print(sys._is_gil_enabled())"
    done = run_python("-c", program, cwd=tmp_path, first=[HERE])
    assert done.stdout == "False\n", done.stderr


@in_lowest
@pytest.mark.processes
@pytest.mark.parametrize("use", [*USES, *(pytest.param(use, marks=outside_ci) for use in RARER)])
def test_the_floors_work(use, tmp_path):
    done = run_python(HERE / "uses.py", *use.split(), cwd=tmp_path)
    assert done.returncode == 0, done.stderr


@pytest.mark.extras
@pytest.mark.processes
@pytest.mark.parametrize(
    ("library", "missing", "client"),
    [
        ("requests", "adapters.HTTPAdapter.build_connection_pool_key_attributes", "requests"),
        ("aiohttp", "client_reqrep.ConnectionKey.server_hostname", "aiohttp"),
        ("httpcore", "NetworkStream", "httpx"),
    ],
)
def test_a_client_without_the_hooks_of_its_floor_is_refused(library, missing, client, tmp_path):
    program = f"import {library}, uses; del {library}.{missing}; uses.calls({client!r})"
    done = run_python("-c", program, cwd=tmp_path, first=[HERE])
    assert done.returncode == 1
    assert f"needs {library} " in done.stderr
