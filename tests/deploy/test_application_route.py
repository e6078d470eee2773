"""The applications of the Kubernetes guide and their `startupProbe`, under real servers."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager

import httpx
import pytest
import yaml
from manual import code_blocks, manual_page, named_files
from real.command_line import gossamer
from real.ports import free_address, free_port
from real.processes import eventually, peers_in, throughout
from samples.deployed import manifests

pytestmark = [pytest.mark.processes, pytest.mark.extras]

PAGE = manual_page("containers.md")
DEPLOYMENT, POD_MONITOR = map(yaml.safe_load, code_blocks(PAGE, "yaml"))
[CONTAINER] = DEPLOYMENT["spec"]["template"]["spec"]["containers"]
PROBE = CONTAINER["startupProbe"]["httpGet"]
EMBEDDED, ATTACHED = (named_files(PAGE)[name] for name in ("payments.py", "invoices.py"))
LIMIT = 60.0

SLOW_START = """
import asyncio, contextlib, os

@contextlib.asynccontextmanager
async def load(app):
    while not os.path.exists("loaded"):
        await asyncio.sleep(0.05)
    yield
"""
SIGN_OF_LIFE = """
import pathlib, threading, time

def watch():
    while not (hasattr(app.state, "peer") and app.state.peer.lookup("payments")):
        time.sleep(0.05)
    pathlib.Path("up").touch()

threading.Thread(target=watch, daemon=True).start()
"""
NOTE_OF_SETTINGS = """
import contextlib, os, pathlib

@contextlib.asynccontextmanager
async def note(app):
    pathlib.Path(f"worker-{os.getpid()}").write_text(" ".join(app.state.peer.config.fronts))
    yield
"""
SERVERS = {
    "uvicorn": CONTAINER["command"],
    "gunicorn": ["gunicorn", "payments:app", "--worker-class=uvicorn.workers.UvicornWorker"],
}


@contextmanager
def pod(directory, source, *, route=None, server="uvicorn", workers=1, **variables):
    """Run an application, and yield a function that returns the status of the probe."""
    port, probes = free_port(), variables.get("GOSSAMER_PROBES") or free_address()
    (directory / "payments.py").write_text(source.replace("8000", str(port)))
    own = {"GOSSAMER_BIND": "127.0.0.1:0", "GOSSAMER_PROBES": probes, "UVICORN_PORT": str(port)}
    own |= {"GUNICORN_CMD_ARGS": f"--bind=127.0.0.1:{port}", "XDG_RUNTIME_DIR": str(directory)}
    command = [word.replace("0.0.0.0", "127.0.0.1") for word in SERVERS[server]]
    url = f"http://127.0.0.1:{port}{route}" if route else f"http://{probes}{PROBE['path']}"

    def probe():
        try:
            return httpx.get(url, timeout=LIMIT, trust_env=False).status_code
        except httpx.ConnectError:
            return None

    command = [sys.executable, "-m", *command, f"--workers={workers}"]
    how = {"cwd": directory, "env": os.environ | own | variables, "start_new_session": True}
    with subprocess.Popen(command, **how) as app:
        try:
            yield probe
        finally:
            os.killpg(app.pid, signal.SIGKILL)


@pytest.fixture
def seed(tmp_path, monkeypatch):
    for name in ("right.key", "wrong.key"):
        gossamer("keygen", str(tmp_path / name))
    with peers_in(tmp_path) as peers:
        seed = peers.start("seed", "--key-file", str(tmp_path / "right.key"))
        monkeypatch.setenv("GOSSAMER_JOIN", seed.gossip)
        monkeypatch.setenv("GOSSAMER_KEY_FILE", "right.key")
        yield seed


@pytest.mark.parametrize("workers", [1, 2])
def test_the_probe_passes_once_the_server_is_listed_and_keeps_passing(tmp_path, seed, workers):
    source = EMBEDDED.replace("port=8000", "port=8000, inner=load")
    with pod(tmp_path, SLOW_START + source, workers=workers) as probe:
        eventually(lambda: len(seed.members()) > 1, LIMIT)
        eventually(probe, LIMIT)
        throughout(lambda: probe() == 503, 1)
        (tmp_path / "loaded").touch()
        eventually(lambda: probe() == 200, LIMIT)
        eventually(lambda: seed.lookup("payments"), LIMIT)
        gossamer("drain", "payments", *seed.lookup("payments"), http=seed.http)
        eventually(lambda: not seed.lookup("payments"), LIMIT)
        throughout(lambda: probe() == 200, 1)


def test_the_probe_of_a_drained_server_passes_at_its_next_worker_too(tmp_path, seed):
    source = NOTE_OF_SETTINGS + EMBEDDED.replace("port=8000", "port=8000, inner=note")
    with pod(tmp_path, source, server="gunicorn") as probe:
        eventually(lambda: probe() == 200, LIMIT)
        eventually(lambda: seed.lookup("payments"), LIMIT)
        gossamer("drain", "payments", *seed.lookup("payments"), http=seed.http)
        throughout(lambda: probe() == 200, 1)
        [first] = tmp_path.glob("worker-*")
        os.kill(int(first.name.removeprefix("worker-")), signal.SIGKILL)
        eventually(lambda: len([*tmp_path.glob("worker-*")]) == 2, LIMIT)
        eventually(lambda: probe() == 200, LIMIT)
        assert not seed.lookup("payments")


@pytest.mark.parametrize("server", SERVERS)
def test_workers_keep_their_settings_and_take_the_port_once_it_is_free(tmp_path, seed, server):
    source = NOTE_OF_SETTINGS + EMBEDDED.replace("port=8000", "port=8000, inner=note")

    def fronts():
        return [file.read_text() for file in tmp_path.glob("worker-*")]

    with socket.create_server(("127.0.0.1", 0)) as sibling:
        address = "{}:{}".format(*sibling.getsockname())
        with pod(tmp_path, source, server=server, workers=2, GOSSAMER_PROBES=address) as probe:
            eventually(lambda: fronts() == ["probes", "probes"], LIMIT)
            sibling.close()
            eventually(lambda: probe() == 200, LIMIT)


# Without the guide's long wait, the peer founds a mesh of its own, and lists the server there.
@pytest.mark.parametrize("workers", [1, 2])
def test_the_probe_fails_with_a_wrong_key(tmp_path, seed, workers):
    refused = {"GOSSAMER_KEY_FILE": "wrong.key", "GOSSAMER_BOOTSTRAP_WAIT": "1"}
    with pod(tmp_path, EMBEDDED + SIGN_OF_LIFE, workers=workers, **refused) as probe:
        eventually((tmp_path / "up").exists, LIMIT)
        throughout(lambda: probe() == 503, 2)
    assert not seed.lookup("payments")


@pytest.mark.parametrize("is_own_seed", [False, True], ids=["no-seeds", "its-own-seed"])
def test_the_probe_passes_at_the_first_member_of_a_mesh(tmp_path, is_own_seed):
    address = free_address()
    seeds = {"GOSSAMER_JOIN": address} if is_own_seed else {}
    with pod(tmp_path, EMBEDDED, workers=2, GOSSAMER_BIND=address, **seeds) as probe:
        eventually(lambda: probe() == 200, LIMIT)


def test_an_attached_program_starts_once_its_peer_runs(tmp_path):
    address = free_address()
    with pod(tmp_path, ATTACHED, route="/listed", GOSSAMER_HTTP=address) as probe:
        eventually(lambda: probe() == 503, LIMIT)
        with peers_in(tmp_path) as peers:
            peer = peers.start("node", http=address)
            eventually(lambda: probe() == 200, LIMIT)
            assert peer.lookup("invoices")
        eventually(lambda: probe() == 503, LIMIT)


def test_the_probe_has_the_port_that_the_peer_opens():
    assert {"name": "GOSSAMER_PROBES", "value": f"0.0.0.0:{PROBE['port']}"} in CONTAINER["env"]


def test_the_objects_fit_the_chart():
    validator = pytest.importorskip("kubernetes_validate")
    validator.validate(DEPLOYMENT, validator.latest_version(), strict=True)
    selector = POD_MONITOR["spec"]["selector"]["matchLabels"]
    [endpoint] = POD_MONITOR["spec"]["podMetricsEndpoints"]
    template = manifests()["DaemonSet/gossamer-node"]["spec"]["template"]
    # The plain manifests belong to no release.
    labels = {"app.kubernetes.io/instance": "gossamer", **template["metadata"]["labels"]}
    assert selector.items() <= labels.items()
    assert {"name": endpoint["port"], "containerPort": 8762} in (
        template["spec"]["containers"][0]["ports"]
    )
