"""Only xds-protos overwrites files of other packages, and nobody is told to install it unwarned."""

import csv
import re
from collections import defaultdict
from importlib.metadata import distributions
from pathlib import Path

import pytest
from real.forking import run_program

ROOT = Path(__file__).parents[2]
OWN_ENVIRONMENT = "~/gossamer-xds/bin/pip install '.[xds]'"
WARNING = "overwrites files of OpenTelemetry"
WITHOUT_MODULE = """
import sys, gossamer, httpx

sys.modules[sys.argv[1]] = None
try:
    config = gossamer.PeerConfig(bind="127.0.0.1:0", **{sys.argv[2]: "127.0.0.1:0"})
    with gossamer.run_in_thread(config) as peer:
        url = f"http://{peer.info().http_address}/v3/discovery:clusters"
        print(httpx.post(url, json={}, timeout=60, trust_env=False).text)
except gossamer.ConfigError as error:
    print(error)
"""


@pytest.mark.extras
def test_no_other_dependency_shares_a_file_with_a_package():
    owners = defaultdict(set)
    for package in distributions():
        if (name := package.name.replace("_", "-")) != "xds-protos":
            for path, *_ in csv.reader((package.read_text("RECORD") or "").splitlines()):
                owners[path].add(name)
    assert owners["trio/__init__.py"] == {"trio"}
    assert {path: names for path, names in owners.items() if len(names) > 1} == {}


def test_instructions_install_the_extra_in_an_environment_of_its_own():
    patterns = "README.md", "docs/**/*.md", "examples/**/*.md", "examples/**/*.py"
    text = "".join(path.read_text() for pattern in patterns for path in ROOT.glob(pattern))
    extras = re.findall(r"(?:\.|gossamer)\[[\w,-]*xds", text)
    assert len(extras) == text.count(OWN_ENVIRONMENT) > 0


@pytest.mark.processes
@pytest.mark.parametrize(("module", "port"), [("grpc", "xds"), ("envoy", "xds"), ("envoy", "http")])
def test_an_error_that_asks_for_the_extra_warns(module, port):
    error = run_program("-c", WITHOUT_MODULE, module, port)
    assert OWN_ENVIRONMENT in error
    assert WARNING in error
