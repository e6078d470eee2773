"""A peer whose installation is replaced or deleted while it runs."""

import re
import shutil
import signal
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from real.processes import RunningPeer, eventually

import gossamer

pytestmark = pytest.mark.processes

START = "import sys; sys.path.insert(0, {!r}); from gossamer.cli import main; main()"
# These would take the peer out of service, or never end.
SKIPPED = re.compile("leave|watch|follow|stream")
ESSENTIAL = re.compile("/health|/v1/(services|kv|info|members|drains|maintenance|reload)")


def delete(package):
    shutil.rmtree(package)


def replace(package):
    for path in package.rglob("*.py"):
        path.unlink()
        path.write_text("raise SystemExit('code of another release')")


@pytest.fixture
def package(tmp_path):
    return shutil.copytree(Path(gossamer.__file__).parent, tmp_path / "site" / "gossamer")


@pytest.fixture
def peer(package, tmp_path):
    flags = "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir", str(tmp_path / "data")
    program = [sys.executable, "-c", START.format(str(package.parent))]
    running = RunningPeer(tmp_path, "a", *flags, program=program)
    yield running
    running.kill()


def assert_survives_signals(peer):
    for number in (signal.SIGUSR1, signal.SIGHUP):
        peer.signal(number)
    eventually(lambda: "were not validated" in peer.log.read_text(), 30)
    peer.signal(signal.SIGTERM)
    assert peer.wait() == 0
    assert "Traceback" not in peer.log.read_text()


@pytest.mark.parametrize("change", [delete, replace])
def test_it_keeps_serving_and_asks_for_a_restart(peer, package, change):
    paths = peer.ask("GET", "/v1/openapi.json")[1]["paths"]
    change(package)

    peer.register("web", "web-1")
    assert peer.ask("PUT", "/v1/kv/color", {"a": 1})[0] == 201
    assert (peer.lookup("web"), peer.info()["failing"]) == ({"web-1"}, [])
    status, response = peer.ask("PUT", "/v1/kv/c?cas=0", {})
    assert (status, "restart it" in response["error"]) == (503, True)
    assert [component["name"] for component in peer.info()["failing"]] == ["installation"]
    checked = {"port": 1, "checks": [{"http": "/health"}]}
    assert peer.ask("PUT", "/v1/services/api/instances/api-1", checked)[0] == 503
    assert peer.ask("GET", "/v1/services/api?all=true")[1].get("instances", []) == []

    statuses = {}
    requests = [(method.upper(), path) for path in paths for method in paths[path]]
    for method, path in [*requests, ("GET", "/eureka/apps"), ("GET", "/"), ("GET", "/metrics")]:
        if not SKIPPED.search(path):
            statuses[method, path] = status_of(peer, method, re.sub("{.*?}", "x", path))
    assert 500 not in statuses.values(), statuses
    refused = [path for (_, path), status in statuses.items() if status == 503]
    assert not [path for path in refused if ESSENTIAL.match(path)]
    assert_survives_signals(peer)


def test_a_peer_that_has_not_loaded_http_yet_refuses_clearly(peer, package):
    replace(package)
    status, response = peer.ask("GET", "/v1/info")
    assert (status, "restart it" in response["error"]) == (503, True)
    assert_survives_signals(peer)


def status_of(peer, method, path):
    with closing(HTTPConnection(peer.http, timeout=30)) as connection:
        connection.request(method, path)
        return connection.getresponse().status
