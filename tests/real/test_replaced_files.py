"""A peer whose installation is replaced or deleted while it runs."""

import re
import shutil
import signal
import sys
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import h11
import pytest
from real.needed import sampled
from real.processes import RunningPeer, eventually

import gossamer

pytestmark = pytest.mark.processes

START = "import sys; sys.path.insert(0, {!r}); from gossamer.cli import main; main()"
# These would take the peer out of service, or never end.
SKIPPED = re.compile("leave|watch|follow|stream")
WITHOUT_TEMPORARY_FILES = "import tempfile; tempfile.TemporaryFile = lambda **_: open('/', 'wb'); "


def delete(site):
    shutil.rmtree(site)


def replace(site):
    for path in site.rglob("*.py"):
        path.unlink()
        path.write_text("raise SystemExit('code of another release')")


@pytest.fixture
def site(tmp_path):
    for package in (gossamer, h11):
        shutil.copytree(Path(package.__file__).parent, tmp_path / "site" / package.__name__)
    return tmp_path / "site"


@contextmanager
def running(site, prelude=""):
    """Yield a peer that has had no request yet, and has tried to copy its modules."""
    flags = "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--log-level", "debug"
    program = [sys.executable, "-c", prelude + START.format(str(site))]
    peer = RunningPeer(
        site.parent, "a", *flags, "--data-dir", str(site.parent / "data"), program=program
    )
    try:
        eventually(lambda: "modules that load on first use" in peer.log.read_text(), 30)
        yield peer
    finally:
        peer.kill()


def assert_survives_signals(peer, reload_message):
    for number in (signal.SIGUSR1, signal.SIGHUP):
        peer.signal(number)
    eventually(lambda: reload_message in peer.log.read_text(), 30)
    peer.signal(signal.SIGTERM)
    assert peer.wait() == 0
    assert "Traceback" not in peer.log.read_text()


@pytest.mark.parametrize("change", sampled([delete, replace], in_ci=[replace]))
def test_it_keeps_serving_all_routes_but_the_dashboard(site, change):
    with running(site) as peer:
        change(site)

        peer.register("web", "web-1")
        assert peer.ask("PUT", "/v1/kv/c?cas=0", {})[0] == 201
        checked = {"port": 1, "checks": [{"http": "/health"}], "ttl": 60}
        assert peer.ask("PUT", "/v1/services/api/instances/api-1", checked)[0] == 201
        assert status_of(peer, "PUT", "/v1/services/api/instances/api-1/heartbeat") < 300
        assert (peer.lookup("web"), peer.info()["failing"]) == ({"web-1"}, [])

        paths = peer.ask("GET", "/v1/openapi.json")[1]["paths"]
        requests = [(method.upper(), path) for path in paths for method in paths[path]]
        statuses = {
            (method, path): status_of(peer, method, re.sub("{.*?}", "x", path))
            for method, path in [*requests, ("GET", "/eureka/apps"), ("GET", "/metrics")]
            if not SKIPPED.search(path)
        }
        failed = {path: status for (_, path), status in statuses.items() if status in (500, 503)}
        assert failed == {"/": 503, "/dashboard/{file}": 503}
        assert [component["name"] for component in peer.info()["failing"]] == ["installation"]
        assert_survives_signals(peer, "reload: ")


def test_without_a_copy_of_its_modules_it_refuses_clearly(site):
    with running(site, WITHOUT_TEMPORARY_FILES) as peer:
        replace(site)
        status, response = peer.ask("GET", "/v1/info")
        assert (status, "restart it" in response["error"]) == (503, True)
        assert_survives_signals(peer, "were not validated")


def status_of(peer, method, path):
    with closing(HTTPConnection(peer.http, timeout=30)) as connection:
        connection.request(method, path)
        return connection.getresponse().status
