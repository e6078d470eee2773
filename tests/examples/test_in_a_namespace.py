"""In `staging`, the manual's programs leave production's services of the same names alone."""

import re
import subprocess
import sys

import pytest

pytest.importorskip("fastapi")

from manual import code_blocks, manual_page, manual_pages
from real.command_line import GOSSAMER
from real.http_services import http_services

from gossamer import PeerConfig, run_in_thread

pytestmark = [pytest.mark.extras, pytest.mark.long, pytest.mark.sockets]

SERVICES = ("orders", "payments")
# Of these pages, the programs that end by themselves.
_PAGES = ("attach.md", "balance.md", "clients.md", "python.md")
_ENDS = re.compile(
    r"^(with (attach|Client|run_in_thread)|(asyncio|trio)\.run|print|peer\.wait_for)", re.MULTILINE
)
_HAS_HELPER = re.compile(r"^(live = lifespan|peer = register)\(.*PeerConfig\.local", re.MULTILINE)


def programs(pages, pattern):
    found = [
        pytest.param(block, id=f"{page.stem}-{number}")
        for page in pages
        for number, block in enumerate(code_blocks(page, "python"))
        if pattern.search(block)
    ]
    assert found
    return found


@pytest.fixture
def mesh():
    """A peer with both environments; afterwards, checks that production has noticed nothing."""
    config = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as peer, http_services("production", "staging") as servers:
        for server, namespace in zip(servers, ("", "staging"), strict=True):
            for service in SERVICES:
                peer.register(service, id=f"{service}-1", port=server.port, namespace=namespace)

        def production():
            return [event for event in peer.events() if event.service in SERVICES]

        before = production()
        yield peer
        assert (production(), servers[0].asked) == (before, [])


def beside(peer, program):
    """Return a program with the addresses of a peer."""
    config = 'PeerConfig(bind="127.0.0.1:0", join=["{}:{}"])'.format(*peer.address)
    program = program.replace("PeerConfig.local()", config)
    return re.sub(r"[\d.]+:8761", "{}:{}".format(*peer.http_address), program)


@pytest.mark.processes
@pytest.mark.parametrize("program", programs(map(manual_page, _PAGES), _ENDS))
def test_with_the_variable(mesh, monkeypatch, program):
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    monkeypatch.setenv("GOSSAMER_HTTP", "{}:{}".format(*mesh.http_address))
    subprocess.run([sys.executable, "-c", beside(mesh, program)], check=True, timeout=300)


@pytest.mark.processes
def test_under_exec(mesh):
    (program,) = (b for b in code_blocks(manual_page("attach.md"), "python") if "deregister" in b)
    options = (
        "--port",
        "none",
        "--namespace",
        "staging",
        "--http",
        "{}:{}".format(*mesh.http_address),
    )
    command = [
        *GOSSAMER,
        "exec",
        "job",
        *options,
        "--",
        sys.executable,
        "-c",
        beside(mesh, program),
    ]
    subprocess.run(command, check=True, timeout=300)
    assert not mesh.knows("staging/orders")


@pytest.mark.parametrize("by_argument", [False, True], ids=["variable", "argument"])
@pytest.mark.parametrize(
    "program",
    [
        each
        for each in programs(manual_pages(), _HAS_HELPER)
        if re.search(r"^app = (FastAPI|Flask)\(", each.values[0], re.MULTILINE)
    ],
)
@pytest.mark.gossamer_mesh(1)
def test_an_application_with_a_helper(gossamer_mesh, monkeypatch, program, by_argument):
    if by_argument:
        program = re.sub(r"(PeerConfig\.local\(\), \"\w+\")", r'\1, namespace="staging"', program)
    else:
        monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    service = re.search(r'PeerConfig\.local\(\), "(\w+)"', program)[1]
    peer = gossamer_mesh.peers[0]
    production = peer.register(service, port=8000, namespace="")
    names = {"__name__": "application"}
    exec(program, names)
    gossamer_mesh.serve(0, names["app"])
    assert list(peer.lookup(service, namespace="")) == [production]
    assert [each.id for each in peer.lookup(f"staging/{service}")] == [production.id]
