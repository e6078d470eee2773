"""An older library works, or the error names it and the version needed."""

import os
import re
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

import click
import pytest
from real.command_line import gossamer
from real.needed import outside_ci

from gossamer._libraries import FLOORS, needs

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
DEVELOPMENT_EXTRAS = {"coverage", "dev", "dist", "docs", "examples", "test", "test-all"}
OLDER = [
    line.split(" | ")
    for line in (HERE / "older.txt").read_text().splitlines()
    if not line.startswith("#")
]
# Only the environment of `make lowest` has it.
OLDER_FOLDER = Path(sys.prefix, "older")
in_lowest = pytest.mark.skipif(not OLDER_FOLDER.exists(), reason="runs in `make lowest`")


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


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that makes a library's metadata show another version."""

    def install(name, version):
        metadata = tmp_path / f"{name}-{version}.dist-info" / "METADATA"
        metadata.parent.mkdir()
        metadata.write_text(f"Name: {name}\nVersion: {version}\n")
        monkeypatch.syspath_prepend(tmp_path)

    return install


def test_errors_name_the_floors_of_pyproject():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    groups = [project["dependencies"], *map(extras.get, extras.keys() - DEVELOPMENT_EXTRAS)]
    required = {re.sub(r"\[.*\]", "", requirement) for group in groups for requirement in group}
    assert required - {"gossamer"} == {f"{name}>={floor}" for name, floor in FLOORS.items()}


@pytest.mark.parametrize("version", ["5.9.0", "6.2.11", "6.0rc1", "5.4.6+deb12"])
def test_an_error_names_a_library_below_its_floor(install, version):
    install("cbor2", version)
    advice = f"needs cbor2 {FLOORS['cbor2']} or later (found {version}): pip install 'cbor2>="
    with pytest.raises(ImportError, match=re.escape(advice)), needs("trio", "cbor2"):
        raise TypeError


@pytest.mark.parametrize("version", [FLOORS["cbor2"], "6.30", "10.0.post1", "unknown"])
def test_any_other_version_leaves_the_error_as_it_is(install, version):
    install("cbor2", version)
    with pytest.raises(TypeError), needs("cbor2"):
        raise TypeError


def test_a_command_that_crashes_names_an_outdated_library(install, monkeypatch):
    install("click", "7.1.2")
    monkeypatch.delattr(click.Context, "get_help")
    outcome = gossamer("--help-all")
    assert outcome.code == 1
    assert re.search(r"AttributeError.*needs click .* \(found 7.1.2\)", outcome.err)
    assert "GOSSAMER_DEBUG=1" in outcome.err  # the library may not be the cause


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
@pytest.mark.skipif(not sysconfig.get_config_var("Py_GIL_DISABLED"), reason="runs in `make newest`")
def test_threads_share_an_encrypted_peer_without_the_gil(tmp_path):
    program = "import sys, uses; uses.mesh(); print(sys._is_gil_enabled())"
    done = run_python("-c", program, cwd=tmp_path, first=[HERE])
    assert done.stdout == "False\n", done.stderr


@in_lowest
@pytest.mark.processes
@pytest.mark.parametrize(
    "use",
    ["mesh", "commands", "calls aiohttp", "calls httpx", "calls requests"]
    + [pytest.param(use, marks=outside_ci) for use in ("grpc", "http", "mdns", "plots", "render")],
)
def test_the_floors_work(use, tmp_path):
    done = run_python(HERE / "uses.py", *use.split(), cwd=tmp_path)
    assert done.returncode == 0, done.stderr


@in_lowest
@pytest.mark.processes
@pytest.mark.parametrize(
    ("library", "use", "outcome"),
    [
        pytest.param(packages.split()[0], use, outcome, marks=() if in_ci else outside_ci)
        for packages, use, outcome, *in_ci in OLDER
    ],
)
def test_an_older_library_works_or_is_named(library, use, outcome, tmp_path):
    folder = OLDER_FOLDER / library
    assert folder.exists()
    done = run_python(HERE / "uses.py", *use.split(), cwd=tmp_path, first=[folder])
    assert (done.returncode == 0) == (outcome == "works"), done.stderr
    if outcome == "refused":
        name, version = library.split("==")
        assert f"needs {name} {FLOORS[name]} or later (found {version})" in done.stderr
