"""No extra overwrites files of other packages, and a missing one is named."""

import csv
from collections import defaultdict
from importlib.metadata import distributions

import pytest
from real.forking import run_program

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
def test_no_dependency_shares_a_file_with_a_package():
    owners = defaultdict(set)
    for package in distributions():
        for path, *_ in csv.reader((package.read_text("RECORD") or "").splitlines()):
            owners[path].add(package.name)
    assert owners["trio/__init__.py"] == {"trio"}
    assert {path: names for path, names in owners.items() if len(names) > 1} == {}


@pytest.mark.processes
@pytest.mark.parametrize(
    ("module", "port"), [("grpc", "xds"), ("google.protobuf", "xds"), ("google.protobuf", "http")]
)
def test_an_error_asks_for_the_extra(module, port):
    assert "the extra 'xds'" in run_program("-c", WITHOUT_MODULE, module, port)
