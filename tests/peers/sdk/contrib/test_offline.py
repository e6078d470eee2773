"""`GOSSAMER_OFFLINE` keeps unit tests out of the mesh; it stays on, so each case is a process."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from manual import code_blocks, manual_page
from real.processes import eventually
from real.web_servers import servers_in

from gossamer import ConfigError, PeerConfig, start_peer

pytestmark = [pytest.mark.processes, pytest.mark.long, pytest.mark.extras]


@pytest.mark.extras
def test_the_suite_of_a_service_passes_and_stays_out_of_the_mesh(peer, tmp_path, monkeypatch):
    pytest.importorskip("respx")
    shutil.copy(Path(__file__).with_name("offline_suite.py"), tmp_path / "test_suite.py")
    (tmp_path / "conftest.py").write_text("import os\nassert os.environ['GOSSAMER_OFFLINE']")
    (tmp_path / "pytest.ini").write_text("[pytest]\ngossamer_offline = true\n")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("SEED", "{}:{}".format(*peer.address))
    members = len(peer.members())
    command = [sys.executable, "-m", "pytest", "-q", "-p", "gossamer", "--basetemp=temp"]
    result = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=200, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stderr.count("GOSSAMER_OFFLINE is set") == 1
    assert len(peer.members()) == members
    assert not (tmp_path / "state").exists()


_CALL_THE_MANUALS_SERVICE = """
import responses, respx
from fastapi.testclient import TestClient
from shop import factory, main, startup

with respx.mock, responses.mock, TestClient(startup.app), TestClient(main.create_app()) as client:
    respx.get("http://payments/balance").respond(text="7")
    responses.get("http://payments/balance", body="8")
    print(client.get("/balance").json(), factory.create_app().test_client().get("/balance").text)
"""


@pytest.mark.extras
def test_the_manuals_service_of_several_modules_runs(tmp_path):
    pytest.importorskip("respx")
    (tmp_path / "shop").mkdir()
    for block in code_blocks(manual_page("python.md"), "python"):
        if block.startswith("# shop/"):
            (tmp_path / block.split()[1]).write_text(block)
    command = [sys.executable, "-c", _CALL_THE_MANUALS_SERVICE]
    environment = {**os.environ, "GOSSAMER_OFFLINE": " 'True' "}
    assert subprocess.check_output(command, cwd=tmp_path, env=environment, timeout=120) == b"7 8\n"


@pytest.mark.parametrize(
    "command",
    [
        "run --name by-run --http 127.0.0.1:0 OPTIONS",
        pytest.param("exec orders --port 1 OPTIONS -- sleep 100", marks=pytest.mark.outside_ci),
    ],
)
def test_commands_ignore_it(peer, tmp_path, monkeypatch, command):
    options = "--bind 127.0.0.1:0 --join {}:{}".format(*peer.address)
    (tmp_path / "command.py").write_text("from gossamer.cli import main; main()")
    earlier = {member.name for member in peer.members()}
    with servers_in(tmp_path) as start:
        with monkeypatch.context() as patch:
            patch.setenv("GOSSAMER_OFFLINE", "1")
            start("command", *command.replace("OPTIONS", options).split())
        eventually(lambda: {member.name for member in peer.members()} - earlier, 60)


_SWITCH_AFTER_A_CALL = """
import os, httpx
from gossamer import PeerConfig, run_in_thread
from gossamer.contrib.httpx import transport

echo = httpx.MockTransport(lambda request: httpx.Response(200, text=str(request.url)))
with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as peer:
    peer.register("stock", address="127.0.0.1", port=1)
    client = httpx.Client(transport=transport(peer, inner=echo))
    print(client.get("http://stock/").text)
    os.environ["GOSSAMER_OFFLINE"] = "1"
    print(client.get("http://stock/").text)
"""


def test_it_stops_a_client_that_has_made_calls():
    urls = subprocess.check_output([sys.executable, "-c", _SWITCH_AFTER_A_CALL], timeout=120)
    assert urls.split() == [b"http://127.0.0.1:1/", b"http://stock/"]


def test_a_value_that_is_no_boolean_is_refused(monkeypatch):
    monkeypatch.setenv("GOSSAMER_OFFLINE", "ture")
    with pytest.raises(ConfigError, match="GOSSAMER_OFFLINE must be true or false"):
        start_peer(PeerConfig(bind="127.0.0.1:0"))
