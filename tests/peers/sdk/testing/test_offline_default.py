"""Without a setting, a test runner's process stays out of a mesh that runs beside it."""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest
from manual import code_blocks, manual_page, named_files
from real.http_services import http_services
from real.needed import outside_ci

from gossamer import PeerConfig, run_in_thread

pytestmark = [pytest.mark.processes, pytest.mark.long, pytest.mark.extras]

NOTE = "Gossamer ran offline"
PYTEST = ["-q", "--strict-markers", "-p", "gossamer", "-p", "no:cacheprovider"]

SHOP = """
import httpx
from fastapi import FastAPI
from gossamer import PeerConfig
from gossamer.client import attach
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.httpx import transport

live = lifespan(PeerConfig.local(), "shop", port=8000)
app = FastAPI(lifespan=live)
mock = httpx.MockTransport(lambda request: httpx.Response(200, text=str(request.url)))

@app.post("/order")
def order():
    live.peer.kv.put("last-order", "test")
    attach().kv.put("attached", "test")
    return httpx.Client(transport=transport(live.peer, inner=mock)).post("http://payments/").text
"""

ORDER = """
from fastapi.testclient import TestClient
from shop import app

def test_order():
    with TestClient(app) as client:
        assert client.post("/order").json() == "http://payments/"
"""


@pytest.fixture
def beside(tmp_path, monkeypatch):
    """A mesh that the suites would join and attach to, and a function that runs Python."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "pytest.ini").write_text("[pytest]\n")
    config = PeerConfig(name="real", bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as peer, http_services("payments") as (payments,):
        for service in ("payments", "stock", "orders"):
            peer.register(service, port=payments.port)
        seeded = 'PeerConfig(bind="127.0.0.1:0", join=["{}:{}"])'.format(*peer.address)

        def run(files, *arguments, **variables):
            for name, text in files.items():
                (tmp_path / name).parent.mkdir(exist_ok=True)
                (tmp_path / name).write_text(text.replace("PeerConfig.local()", seeded))
            done = subprocess.run(
                [sys.executable, *arguments],
                cwd=tmp_path,
                env={**os.environ, "GOSSAMER_HTTP": "{}:{}".format(*peer.http_address)} | variables,
                capture_output=True,
                text=True,
                timeout=300,
                check=False,
            )
            assert done.returncode == 0, done.stdout + done.stderr
            return done.stdout

        def traces():
            members = {event.member for event in peer.events(kind="member")} - {"real"}
            return [*members, *peer.kv.keys(), *payments.asked]

        yield SimpleNamespace(run=run, traces=traces, peer=peer)


@pytest.mark.parametrize("workers", [[], ["-p", "xdist", "-n", "2"]], ids=["alone", "xdist"])
def test_the_manuals_tests_and_an_applications_leave_no_trace(beside, workers):
    pytest.importorskip("xdist")
    blocks = code_blocks(manual_page("testing.md"), "python")
    files = {f"test_{number}.py": block for number, block in enumerate(blocks)}
    files |= named_files(manual_page("first-calls.md"))
    files["checkout.toml"] = code_blocks(manual_page("scenarios.md"), "toml")[0]
    files |= {"shop.py": SHOP, "test_order.py": ORDER}
    output = beside.run(files, "-m", "pytest", *PYTEST, "-p", "trio", *workers)
    assert "6 passed" in output
    assert output.count(NOTE) == 1
    assert beside.traces() == []


_ALONE = """
import os
from gossamer import PeerConfig, run_in_thread

def test_members():
    with run_in_thread(PeerConfig.local()) as peer:
        assert (len(peer.members()) == 1) == (os.environ["EXPECTED"] == "offline")
"""


@pytest.mark.parametrize(
    ("setting", "variable", "expected"),
    [("false", "", "real"), ("true", "", "offline"), ("", "0", "real"), ("false", "1", "offline")],
)
def test_a_setting_or_the_variable_decides_without_a_note(beside, setting, variable, expected):
    options = ["-o", f"gossamer_offline={setting}"] if setting else []
    variables = {"GOSSAMER_OFFLINE": variable, "EXPECTED": expected}
    output = beside.run({"test_it.py": _ALONE}, "-m", "pytest", *PYTEST, *options, **variables)
    assert NOTE not in output
    assert bool(beside.traces()) == (expected == "real")


_FOR_REAL_PEERS = """
import subprocess, sys
import pytest, trio
from gossamer import NoInstanceError, PeerConfig, Unavailable, WaitTimeout, open_peer, run_in_thread
from gossamer.balance import Balancer

STEP = "gossamer_offline = false"

async def test_a_wait_ends(autojump_clock):
    async with open_peer(PeerConfig.local()) as peer:
        began = trio.current_time()
        with trio.fail_after(60), pytest.raises(Unavailable, match=STEP):
            await peer.wait_for("payments")
        assert trio.current_time() - began == pytest.approx(5)

async def test_a_wait_in_a_test_mesh_goes_on(gossamer_mesh, autojump_clock):
    with pytest.raises(trio.TooSlowError), trio.fail_after(10):
        await gossamer_mesh.peers[0].wait_for("payments")

def test_other_errors_name_the_step():
    with run_in_thread(PeerConfig.local()) as peer:
        with pytest.raises(WaitTimeout, match=STEP):
            peer.wait_for("payments", timeout=0.01)
        with pytest.raises(NoInstanceError, match=STEP):
            peer.choose("payments")
        with pytest.raises(NoInstanceError, match=STEP), Balancer(peer, "payments").call():
            pass

def test_a_child_process_is_real():
    script = "from gossamer.client import attach; attach().kv.put('child', 'x')"
    subprocess.run([sys.executable, "-c", script], check=True)
"""


def test_a_suite_for_real_peers_learns_the_step(beside):
    options = "-p", "trio", "-o", "trio_mode=true"
    output = beside.run({"test_it.py": _FOR_REAL_PEERS}, "-m", "pytest", *PYTEST, *options)
    assert "4 passed" in output
    assert beside.traces() == ["child"]


_GOES_ON = """
import sys, pytest
from gossamer.client import attach

assert pytest.main([*sys.argv[1:], "test_order.py"]) == 0
attach().kv.put("after-the-run", "x")
sys.modules["test_order"].unused.peer.kv.put("from-a-tests-thread", "x")
"""
_UNUSED = """
from shop import PeerConfig, lifespan
unused = lifespan(PeerConfig.local(), "shop", port=8000)
"""


def test_the_default_ends_with_the_run_but_not_for_the_handles_of_tests(beside):
    files = {"shop.py": SHOP, "test_order.py": ORDER + _UNUSED, "main.py": _GOES_ON}
    assert NOTE in beside.run(files, "main.py", *PYTEST)
    assert beside.traces() == ["after-the-run"]


_WRITES = """
from gossamer.client import Client, Unreachable, attach

def write():
    attach().kv.put("attached", "test")
    try:
        Client().kv.put("client", "test")
    except Unreachable:
        pass
"""

_CASES = """
from writes import write
from {} as Case

class First(Case):
    def test_write(self):
        write()

class Second(First):
    pass

if __name__ == "__main__":
    from unittest import main
    main()
"""

_MANAGE = """
import gossamer.client
from django.core.management import execute_from_command_line

if __name__ == "__main__":
    execute_from_command_line()
"""

_SELF_TEST = """
import unittest
from writes import write

unittest.TextTestRunner().run(unittest.FunctionTestCase(write))
"""

_PROJECT = {
    "writes.py": _WRITES,
    "test_plain.py": _CASES.format("unittest import TestCase"),
    "test_django.py": _CASES.format("django.test import SimpleTestCase"),
    "settings.py": 'SECRET_KEY = "x"',
    "manage.py": _MANAGE,
    "server.py": _SELF_TEST,
    "testimonials.py": _SELF_TEST,
    "worker.py": "import django, writes; writes.write()",
    "jobs/manage.py": "import sys; sys.path.append('.'); import writes; writes.write()",
    "test_traffic.py": "from unittest import mock; import writes; writes.write()",
}


@pytest.mark.parametrize(
    "line",
    [
        "-m unittest test_plain",
        "test_plain.py",
        pytest.param("manage.py test test_django", marks=outside_ci),
        "manage.py test test_django --parallel 2",
        pytest.param("-m django test test_django --parallel 2", marks=outside_ci),
    ],
)
def test_other_runners_leave_no_trace(beside, line):
    beside.run(_PROJECT, *line.split(), DJANGO_SETTINGS_MODULE="settings")
    assert beside.traces() == []


@pytest.mark.parametrize(
    ("line", "variable"),
    [
        ("-m unittest test_plain", "0"),
        ("server.py", ""),
        ("testimonials.py", ""),
        ("worker.py test", ""),
        ("jobs/manage.py test", ""),
        ("test_traffic.py", ""),
        ("manage.py shell -c __import__('writes').write() -v0", ""),
    ],
)
def test_other_programs_stay_online(beside, line, variable):
    variables = {"DJANGO_SETTINGS_MODULE": "settings", "GOSSAMER_OFFLINE": variable}
    beside.run(_PROJECT, *line.split(), **variables)
    assert beside.traces() == ["attached", "client"]
