"""Integrations load when docs/contributing/core.md says that they do."""

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from manual import manual_page

_ROOT = Path(__file__).parents[1]
_FIRST_REQUEST = "the first HTTP request"
_PROGRAM = """
import json, sys
from contextlib import suppress
from http.client import HTTPConnection
from gossamer import ConfigError, PeerConfig, run_in_thread

settings, sends_request, packages = json.loads(sys.argv[1])
# Outside a pod, the source for Kubernetes is loaded and then refuses to start.
with suppress(ConfigError), run_in_thread(PeerConfig(bind="127.0.0.1:0", **settings)) as peer:
    if sends_request:
        connection = HTTPConnection(*peer.http_address)
        connection.request("GET", "/v1/info")
        assert connection.getresponse().status == 200
print(*(name for name in packages if "gossamer." + name.replace("/", ".") in sys.modules))
"""


def _table():
    """Return what the page says for each package: the events that load it."""
    section = manual_page("core.md").read_text().partition("## What loads when")[2]
    return dict(re.findall(r"^\| .+? \| `(\S+)` \| (.+) \|$", section, re.MULTILINE))


def test_the_page_lists_each_integration_of_a_peer():
    project = tomllib.loads((_ROOT / "pyproject.toml").read_text())
    contracts = {rule["name"]: rule for rule in project["tool"]["importlinter"]["contracts"]}
    modules = contracts["The core imports no integration"]["forbidden_modules"]
    packages = {name.removeprefix("gossamer.").replace(".", "/") for name in modules}
    assert set(_table()) == {name for name in packages if name.startswith("peers/")}


@pytest.mark.extras
@pytest.mark.processes
@pytest.mark.parametrize(
    ("event", "settings"),
    [
        ("a start that listens for HTTP", {"http": "127.0.0.1:0"}),
        (_FIRST_REQUEST, {"http": "127.0.0.1:0"}),
        *((f"`{name}`", {name: "127.0.0.1:0"}) for name in ("dns", "consul", "nacos", "xds")),
        ("`probes`", {"probes": "127.0.0.1:0"}),
        ("`containers`", {"containers": "unix:///nonexistent/engine.sock"}),
        ("`kubernetes`", {"kubernetes": True}),
    ],
)
def test_an_event_loads_only_what_the_page_says(event, settings, monkeypatch):
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    table = _table()
    order = json.dumps([settings, event == _FIRST_REQUEST, list(table)])
    loaded = subprocess.check_output([sys.executable, "-c", _PROGRAM, order], text=True).split()
    assert loaded == [package for package, events in table.items() if event in events]
