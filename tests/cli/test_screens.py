"""The everyday screens at 80 and 120 columns, for a mesh with each kind of program."""

import re
import signal
import sys
from contextlib import ExitStack, redirect_stderr, redirect_stdout, suppress
from io import StringIO
from types import SimpleNamespace

import pytest
from real.command_line import gossamer, spawn
from real.ports import free_address
from real.processes import eventually, peers_in
from rich.console import Console

from gossamer import PeerConfig, run_in_thread
from gossamer.cli import main
from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.top._screen import Screen
from gossamer.cli.top._screen_data import MeshView
from gossamer.client import attach

pytestmark = pytest.mark.processes

WIDTHS = 80, 120
ROWS = {"members": 4, "services": 3, "instances": 3, "lookup web --all": 1}


@pytest.fixture(scope="module")
def mesh(tmp_path_factory):
    """Yield a peer in the east with an attached and an embedded program; `web` is in the west."""
    folder = tmp_path_factory.mktemp("mesh")
    with peers_in(folder) as peers, ExitStack() as stack:
        east = peers.start("east-1", "--zone", "east")
        west = [peers.start(f"west-{n}", "--zone", "west", "--join", east.gossip) for n in (1, 2)]
        config = PeerConfig(name="vm-0eea3c85", bind="127.0.0.1:0", join=[east.gossip])
        stack.enter_context(run_in_thread(config)).register("orders", port=8001)
        stack.enter_context(attach(east.http)).register(
            "recommendations", address="192.168.100.100", port=8002
        )
        port = free_address().rpartition(":")[2]
        flags = "--port", port, "--http", west[0].http, "--check-http", "/"
        server = sys.executable, "-m", "http.server", port, "--bind", "127.0.0.1"
        web = spawn("exec", "web", *flags, "--", *server, cwd=folder)
        stack.callback(web.communicate)
        stack.callback(web.terminate)
        eventually(lambda: east.lookup("web") and east.lookup("orders"), 60)
        eventually(lambda: len(east.members("alive")) == 4 and not east.info()["degraded"], 60)
        yield SimpleNamespace(east=east, west=west, web_id=f"web-127.0.0.1-{port}")


class Terminal(StringIO):
    def isatty(self):
        return True


def draw_top(peer, service=None):
    view = MeshView(PeerClient(read_peer(peer.http, {})))
    view._service = service
    view._ask()
    view.events.extend(peer.ask("GET", "/v1/events")[1]["events"])
    console = Console()
    console.print(Screen(view).frame(console.width, 24))


@pytest.fixture
def screen(mesh, monkeypatch):
    """Return a function that returns a command's lines, and checks what holds for all screens."""

    def run(command, width):
        monkeypatch.setenv("COLUMNS", str(width))
        monkeypatch.setenv("TERM", "xterm")
        name, *arguments = command.split()
        with redirect_stdout(Terminal()) as out, redirect_stderr(out), suppress(SystemExit):
            if name == "top":
                draw_top(mesh.east, *arguments)
            else:
                main([name, *arguments, "--http", mesh.east.http])
        text = re.sub(r"\x1b\[[0-9;]*m", "", out.getvalue())
        assert not re.search("DOCTYPE|200 OK|'verified'|Error", text), text
        assert max(map(len, text.splitlines())) <= width, text
        return [" ".join(line.split()) for line in text.splitlines()]

    return run


def is_said_of(row, words, lines):
    return any(row in line and words in line for line in lines)


@pytest.mark.parametrize("width", WIDTHS)
def test_a_healthy_mesh_has_one_line_for_each_row(mesh, screen, width):
    for command, rows in ROWS.items():
        assert len(screen(command, width)) == 2 + rows
    for command in ("members", "top"):
        assert "vm-0eea3c85 (orders)" in " ".join(screen(command, width))
    assert any(
        re.fullmatch(rf"{mesh.web_id} \S+ UP west", line) for line in screen("top web", width)
    )
    assert any(line.endswith("of web reports UP") for line in screen("events", width))


def test_a_pipe_keeps_outputs_and_plain_names(mesh):
    for command in (["lookup", "web"], ["instances"], ["events"]):
        assert "200 OK" in gossamer(*command, http=mesh.east.http).out
    assert "orders" not in gossamer("members", http=mesh.east.http).out


def test_a_drain_is_noted_only_at_its_rows(mesh, screen):
    assert gossamer("maintenance", "on", "--zone", "west", "--force", http=mesh.east.http).code == 0
    try:
        eventually(lambda: not mesh.east.lookup("web"), 30)
        for width in WIDTHS:
            for command in ("instances", "lookup web --all", "top web"):
                assert is_said_of(mesh.web_id, "reports UP", screen(command, width))
            assert sum("orders" in line for line in screen("instances", width)) == 1
            members = screen("members", width)
            assert is_said_of("west-1", "drained with zone west", members)
            assert sum("east-1" in line for line in members) == 1
            assert "web 0 1" in screen("services", width)
    finally:
        gossamer("maintenance", "off", "--zone", "west", http=mesh.east.http)
    eventually(lambda: mesh.east.lookup("web"), 30)


def test_each_screen_names_a_partition(mesh, screen):
    """To the others, stopped peers are as silent as those behind a cut."""
    for peer in mesh.west:
        peer.signal(signal.SIGSTOP)
    try:
        eventually(lambda: len(mesh.east.members("dead")) == 2, 90)
        for width in WIDTHS:
            for command in (*ROWS, "info", "top"):
                text = " ".join(screen(command, width))
                assert "Suspected partition: 2 members in west are unreachable" in text
            assert is_said_of(mesh.web_id, "unverified", screen("instances", width))
            assert "may be gone" in " ".join(screen("events", width))
    finally:
        for peer in mesh.west:
            peer.signal(signal.SIGCONT)
    eventually(lambda: len(mesh.east.members("alive")) == 4, 60)
