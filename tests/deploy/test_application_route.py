"""The route that the Kubernetes guide gives to a `startupProbe`, as printed, under uvicorn."""

import os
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
LIMIT = 60.0


@contextmanager
def pod(directory, *, is_attached=False, **variables):
    """Run the application, and yield a function that returns the status of the probe."""
    source = named_files(PAGE)["payments.py"]
    if is_attached:
        source = source.replace("PeerConfig.from_env()", "AttachedPeer.from_env()")
        source = f"from gossamer.client import AttachedPeer\n{source}"
    port = free_port()
    (directory / "payments.py").write_text(source.replace("8000", str(port)))
    own = {"POD_IP": "127.0.0.1", "GOSSAMER_BIND": free_address(), "UVICORN_PORT": str(port)}
    command = [word.replace("0.0.0.0", "127.0.0.1") for word in CONTAINER["command"]]
    url = f"http://127.0.0.1:{port}{CONTAINER['startupProbe']['httpGet']['path']}"

    def probe():
        try:
            return httpx.get(url, timeout=LIMIT, trust_env=False).status_code
        except httpx.ConnectError:
            return None

    environment = os.environ | own | variables
    with subprocess.Popen([sys.executable, "-m", *command], cwd=directory, env=environment) as app:
        try:
            yield probe
        finally:
            app.kill()


def test_an_embedded_peer_starts_only_with_the_right_key(tmp_path):
    right, wrong = str(tmp_path / "right.key"), str(tmp_path / "wrong.key")
    for key in (right, wrong):
        gossamer("keygen", key)
    with peers_in(tmp_path) as peers:
        seed = peers.start("seed", "--key-file", right)
        with pod(tmp_path, GOSSAMER_JOIN=seed.gossip, GOSSAMER_KEY_FILE=right) as probe:
            eventually(lambda: probe() == 200, LIMIT)
            eventually(lambda: seed.lookup("payments"), LIMIT)
        # After the wait, it founds a mesh of its own, and lists itself there.
        refused = {"GOSSAMER_KEY_FILE": wrong, "GOSSAMER_BOOTSTRAP_WAIT": "1"}
        with pod(tmp_path, GOSSAMER_JOIN=seed.gossip, **refused) as probe:
            eventually(probe, LIMIT)
            throughout(lambda: probe() == 503, 3)


def test_an_attached_program_starts_once_its_peer_runs(tmp_path):
    address = free_address()
    with pod(tmp_path, is_attached=True, GOSSAMER_HTTP=address) as probe:
        eventually(lambda: probe() == 503, LIMIT)
        with peers_in(tmp_path) as peers:
            peer = peers.start("node", http=address)
            eventually(lambda: probe() == 200, LIMIT)
            assert peer.lookup("payments")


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
