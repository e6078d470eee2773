"""Gossamer installs trio, so anyio runs a project's tests on it too."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.processes

HINT = "Gossamer installs trio"
SUITE = """
import asyncio, pytest

@pytest.mark.anyio
@pytest.mark.parametrize("seconds", [0, 0.01])
async def test_asyncio(seconds):
    await asyncio.sleep(seconds)

@pytest.mark.anyio
async def test_broken_everywhere():
    assert False

@pytest.mark.parametrize("band", ["trio"])
def test_broken_without_anyio(band):
    assert False

@pytest.mark.parametrize("anyio_backend", ["trio"])
async def test_broken_on_its_chosen_backend(anyio_backend):
    assert False

class TestBothBackends:
    @pytest.fixture(params=["asyncio", "trio"])
    def anyio_backend(self, request):
        return request.param

    async def test_broken_on_trio(self, anyio_backend):
        assert anyio_backend == "asyncio"
"""


@pytest.fixture
def run_suite(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "test_app.py").write_text(SUITE)

    def run(*flags):
        command = [sys.executable, "-m", "pytest", "-p", "anyio", "-p", "gossamer", *flags]
        return subprocess.run(
            command, cwd=tmp_path, capture_output=True, text=True, timeout=200, check=False
        ).stdout

    return run


def test_the_remedy_is_printed_once_and_works(run_suite, tmp_path):
    output = run_suite("-k", "test_asyncio", "-p", "xdist", "-n", "1")
    assert "2 failed, 2 passed" in output
    assert output.count(HINT) == 1
    remedy = output.partition("conftest.py:\n")[2].partition("\n=")[0]
    (tmp_path / "conftest.py").write_text(remedy)
    output = run_suite("-k", "test_asyncio")
    assert "= 2 passed" in output
    assert HINT not in output


def test_other_failures_get_no_hint(run_suite):
    output = run_suite("-k", "broken")
    assert "5 failed" in output
    assert HINT not in output
