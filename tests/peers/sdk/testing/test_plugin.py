"""The fixture `gossamer_mesh` in users' test suites, with other plugins and settings."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.processes

SUITE = """
import asyncio

import pytest


def test_blocking(gossamer_mesh):
    gossamer_mesh.peers[0].register("orders", port=8080)
    assert gossamer_mesh.peers[2].wait_for("orders", timeout=60)


@pytest.mark.gossamer_mesh(1, zone="z")
def test_marked(gossamer_mesh):
    (peer,) = gossamer_mesh.peers
    assert peer.config.zone == "z"
"""

ON_TRIO = """
async def test_virtual(gossamer_mesh, autojump_clock):
    import trio

    gossamer_mesh.peers[0].register("orders", port=8080)
    assert await gossamer_mesh.peers[2].wait_for("orders")
    gossamer_mesh.crash(0)
    await trio.sleep(20)
    assert not gossamer_mesh.peers[2].lookup("orders")
"""


def run(folder: Path, suite: str, *options: str) -> str:
    (folder / "test_suite.py").write_text(suite)
    # The suite needs its own file, since pytest also looks in the folders above.
    (folder / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    # Other installed plugins would take seconds, and import other modules.
    command = [sys.executable, "-m", "pytest", "-q", "--strict-markers", "-p", "gossamer"]
    done = subprocess.run(
        [*command, "-p", "no:cacheprovider", *options],
        cwd=folder,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=200,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_a_suite_without_any_loop_has_the_fixture(tmp_path: Path) -> None:
    """The fixture needs no plugin for trio, and no settings."""
    output = run(tmp_path, SUITE)
    assert "2 passed" in output
    assert "offline" not in output  # the default has changed nothing


def test_a_test_on_trio_runs_in_virtual_time(tmp_path: Path) -> None:
    """Waiting takes no real time. Tests of both kinds can be in one file."""
    assert "3 passed" in run(tmp_path, SUITE + ON_TRIO, "-p", "trio", "-o", "trio_mode=true")


def test_a_suite_that_does_not_use_it_does_not_pay_for_it(tmp_path: Path) -> None:
    """Neither trio nor a peer is imported, but `pytest --fixtures` lists the fixture."""
    suite = """
def test_light():
    import sys
    assert not {"trio", "gossamer.peers", "gossamer.testing"} & set(sys.modules)
"""
    assert "1 passed" in run(tmp_path, suite)
    assert "gossamer_mesh" in run(tmp_path, suite, "--fixtures")


@pytest.mark.parametrize("mode", ["rewrite", "plain"])
def test_only_the_assertions_of_the_suite_are_rewritten(tmp_path, mode):
    # pytest does this for an installed wheel, but not for an editable install.
    (tmp_path / "conftest.py").write_text(
        'import pytest\npytest.register_assert_rewrite("gossamer.gossip")'
    )
    suite = f"""
def test_rewritten():
    import gossamer.gossip
    assert "@pytest_ar" not in vars(gossamer.gossip)
    assert ("@pytest_ar" in globals()) == {mode == "rewrite"}
"""
    assert "1 passed" in run(tmp_path, suite, f"--assert={mode}")


SHIPPED = """
import threading

from gossamer import PeerConfig
from gossamer.contrib.django import register

def plain(environ, start_response):
    start_response("200 OK", [])
    return []

app = register(plain, PeerConfig(name="real", bind="127.0.0.1:0"), "orders", port=8000)

def has_real_peer():
    return "gossamer real" in [thread.name for thread in threading.enumerate()]
"""


@pytest.mark.long
def test_an_imported_application_has_a_real_peer_only_in_a_suite_without_a_mesh(tmp_path):
    (tmp_path / "conftest.py").write_text("import orders")
    (tmp_path / "orders.py").write_text(SHIPPED)
    suite = """
from gossamer.contrib.django import peer  # pytest inspects it
from orders import app, has_real_peer

def test_served(gossamer_mesh):
    gossamer_mesh.serve(1, app)
    assert gossamer_mesh.peers[0].lookup("orders")[0].owner == "peer-1"
    assert not has_real_peer()
"""
    assert "1 passed" in run(tmp_path, suite, "-o", "gossamer_offline=false")
    suite = "from orders import has_real_peer\ndef test_plain(): assert has_real_peer()"
    assert "1 passed" in run(tmp_path, suite, "-o", "gossamer_offline=false")
