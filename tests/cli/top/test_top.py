"""`gossamer top`: its keys, its frames in any size, and the whole program on a terminal."""

import os
import pty
import re
import struct
import subprocess
import termios
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from fcntl import ioctl
from pathlib import Path
from typing import Any

import pytest
from real.command_line import LIMIT, gossamer
from real.processes import GOSSAMER, Peers, eventually
from rich.console import Console

from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.top._screen import Screen
from gossamer.cli.top._screen_data import MeshView
from gossamer.cli.top.command import split_keys
from gossamer.peers.inputs import routes


@pytest.fixture
def peers(tmp_path: Path) -> Iterator[Peers]:
    """Yield a starter of peers, which end with the test."""
    with ExitStack() as stack:
        yield Peers(tmp_path, stack)


def member(name: str, root: str = "aa", status: str = "alive") -> dict[str, object]:
    """Return a member in the form of a peer's response."""
    return {"name": name, "root": root, "status": status}


def instance(id: str, status: str = "UP") -> dict[str, object]:
    """Return an instance in the form of a peer's response."""
    return {
        "id": id, "address": "10.0.0.7", "port": 8080, "status": status, "zone": "z1",
        "own_status": status, "tags": [], "verified": True,
    }  # fmt: skip


def test_long_lists_are_fetched_again_only_when_a_member_changes(monkeypatch) -> None:
    """Otherwise they wait for their turn, which is seconds away."""
    client, asked, counts = PeerClient(read_peer("127.0.0.1:1", {})), [], {"alive": 2000}

    def ask(_: PeerClient, request: Any) -> dict[str, Any]:
        asked.append(request)
        if request == routes.INFO:
            return {"members": dict(counts), "root": "aa", "counters": defaultdict(int)}
        return {"members": [member(f"p{n}") for n in range(2000)], "services": []}

    monkeypatch.setattr(PeerClient, "ask", ask)
    monkeypatch.setattr("gossamer.cli.top._screen_data.monotonic", lambda: 0.0)
    view = MeshView(client)
    view._ask()
    view._ask()
    assert asked.count(routes.MEMBERS) == 1
    counts["dead"] = 1
    view._ask()
    assert asked.count(routes.MEMBERS) == 2


@pytest.mark.parametrize(
    ("names", "rates"),
    [(("operations_written", "operations_received"), {"changes": 50}), (("records",), {})],
    ids=["counted", "older peer"],
)
def test_the_rate_of_changes_counts_operations(monkeypatch, names, rates) -> None:
    view = MeshView(PeerClient(read_peer("127.0.0.1:1", {})))
    for second in (1, 3):
        monkeypatch.setattr("gossamer.cli.top._screen_data.monotonic", lambda at=second: at)
        view._measure(dict.fromkeys(names, 25 * second))
    assert view.rates == rates


@pytest.fixture
def mesh() -> MeshView:
    """Return the view of a mesh with 30 members and 40 services."""
    mesh = MeshView(PeerClient(read_peer("127.0.0.1:1", {})))
    mesh.info = {
        "name": "p1", "root": "aa", "services": 40, "instances": 80,
        "reasons": [{"code": "loss", "text": "many members do not answer"}],
    }  # fmt: skip
    mesh.members = [member(f"p{n}", "aa" if n < 20 else "bb") for n in range(1, 30)]
    mesh.members.append(member("p30", status="dead"))
    mesh.services = [
        {"name": f"service-{n}", "instances": 2, "up": 1, "statuses": {"UP": 1, "DOWN": 1}}
        for n in range(40)
    ]
    mesh.events.append(
        {"at": "2026-01-31T12:00:00.000Z", "level": "info", "text": "\x1b[2Jone was registered"}
    )
    return mesh


def draw(screen: Screen, width: int = 80, height: int = 24) -> list[str]:
    """Return the lines of a frame."""
    console = Console(width=width, height=height, color_system=None, force_terminal=False)
    with console.capture() as captured:
        console.print(screen.frame(width, height))
    return captured.get().rstrip("\n").split("\n")


@pytest.mark.parametrize(("width", "height"), [(80, 24), (120, 40), (200, 60)])
def test_a_frame_fills_the_terminal(mesh: MeshView, width: int, height: int) -> None:
    """A frame never exceeds the terminal, and reasons for doubt are at its top."""
    lines = draw(Screen(mesh), width, height)
    assert len(lines) <= height
    assert max(map(len, lines)) <= width
    assert "p1" in lines[0]
    assert "many members do not answer" in lines[1]
    assert any("service-0" in line for line in lines)
    assert any("one was registered" in line for line in lines)
    assert "\x1b" not in "".join(lines)


def test_members_with_one_digest_have_one_letter(mesh: MeshView) -> None:
    """A partition therefore shows as two letters; dead members have a sign of their own."""
    shown = "\n".join(draw(Screen(mesh), 200, 60))
    assert set(re.findall(r"(\S) p\d+ ", shown)) == {"A", "B", "✕"}
    assert "A p1 " in shown
    assert "B p20 " in shown


def test_keys_choose_filter_and_open(mesh: MeshView, monkeypatch: pytest.MonkeyPatch) -> None:
    """Text after a slash filters the list, and Enter opens the selected service."""
    screen = Screen(mesh)
    for key in ("/", "3", "enter", "down", "down"):
        screen.press(key)
    shown = "\n".join(draw(screen))
    assert "service-3" in shown
    assert "service-4 " not in shown
    monkeypatch.setattr(MeshView, "_ask_quietly", lambda _: None)  # no peer listens there
    screen.press("enter")
    assert mesh.service == "service-23"
    mesh.instances = [instance("one"), instance("two", "DOWN")]
    shown = "\n".join(draw(screen))
    assert "instances of service-23" in shown
    assert "DOWN" in shown
    screen.press("escape")
    assert "instances of" not in "\n".join(draw(screen))
    screen.press("q")
    assert screen.is_over


LONG = "the disk of the shop's database is being replaced, which takes until the evening of Friday"


def right_of(lines: list[str], text: str) -> str:
    """Return the text from a certain word on, joined across folded lines."""
    first = next(number for number, line in enumerate(lines) if text in line)
    place = lines[first].index(text)
    return " ".join(" ".join(line[place:] for line in lines[first:]).split())


@pytest.mark.parametrize(("width", "height"), [(80, 24), (140, 40)])
def test_reasons_are_whole_where_there_is_room(mesh: MeshView, width: int, height: int) -> None:
    """Long reasons continue on the next line, and the frame still fits the terminal."""
    mesh.info["reasons"] = [{"code": "loss", "text": LONG}]
    mesh._service = "shop"
    override = {"status": "DOWN", "by": "p2", "reason": LONG}
    mesh.instances = [instance("one"), {**instance("two", "DOWN"), "override": override}]
    lines = draw(Screen(mesh), width, height)
    assert len(lines) <= height
    assert max(map(len, lines)) <= width
    assert right_of(lines, "degraded").startswith(f"degraded: {LONG}")
    assert right_of(lines, "DOWN by").startswith(f"DOWN by p2 ({LONG})")


def test_a_partition_has_one_warning(mesh: MeshView) -> None:
    mesh.info["reasons"] = [{"code": code, "text": LONG} for code in ("loss", "unverified")]
    mesh.overview = mesh.overview._replace(partition="Suspected partition")
    partition, warning, following = draw(Screen(mesh))[1:4]
    assert partition.strip() == "Suspected partition"
    assert warning.strip() == "degraded: this peer may be cut off; see 'gossamer info'"
    assert "degraded" not in following


def test_a_host_that_is_cut_off_has_one_warning(mesh: MeshView) -> None:
    """The loss of one host is not called a partition."""
    mesh.info["reasons"] = [{"code": code, "text": LONG} for code in ("loss", "unverified")]
    warnings = [line.strip() for line in draw(Screen(mesh)) if "degraded" in line]
    assert warnings == ["degraded: this peer may be cut off; see 'gossamer info'"]


def test_many_instances_have_a_line_each(mesh: MeshView) -> None:
    """The reasons are cut then, and the frame still fits the terminal."""
    mesh._service = "shop"
    override = {"status": "DOWN", "by": "p2", "reason": LONG}
    mesh.instances = [{**instance(f"i{n}", "DOWN"), "override": override} for n in range(50)]
    screen = Screen(mesh)
    for _ in range(6):
        lines = draw(screen)
        assert len(lines) <= 24
        assert sum("DOWN by p2" in line for line in lines) > 5
        screen.press("page-down")
    assert any(line.startswith("i49 ") for line in lines)


def test_enter_opens_an_instance(mesh: MeshView) -> None:
    """The view has everything about the instance; arrows scroll it, and Esc goes back."""
    mesh._service = "shop"
    check = {
        "name": "tcp", "status": "critical", "since": "2026-01-31T12:00:00.000Z", "output": LONG,
    }  # fmt: skip
    two = {**instance("two", "STARTING"), "checks": [check], "metadata": {"team": "a"}}
    mesh.instances = [instance("one"), {**two, "verified": False, "owner": "p2", "tags": ["v2"]}]
    screen = Screen(mesh)
    screen.press("down")
    screen.press("enter")
    lines = draw(screen, height=40)
    assert any("two of shop" in line for line in lines)
    assert LONG in right_of(lines, "tcp is critical")
    assert right_of(lines, "team=a").startswith("team=a")
    assert "its peer cannot confirm it" in right_of(lines, "unverified")
    low = draw(screen, height=14)
    assert len(low) <= 14
    screen.press("page-down")
    assert draw(screen, height=14) != low
    mesh.instances = [instance("one")]
    assert any("This instance is gone" in line for line in draw(screen))
    screen.press("escape")
    assert any("instances of shop" in line for line in draw(screen))


def test_the_letters_are_explained(mesh: MeshView) -> None:
    """The question mark shows and hides the explanation."""
    screen = Screen(mesh)
    screen.press("?")
    assert "with the same records" in "\n".join(draw(screen))
    screen.press("?")
    assert "with the same records" not in "\n".join(draw(screen))


def test_instances_of_a_lost_peer_are_doubtful(mesh: MeshView) -> None:
    """The last status of a lost peer's instance may be outdated, so it shows as unverified."""
    mesh.services = [{"name": "shop", "instances": 3, "up": 3, "statuses": {"UP": 3}}]
    mesh.unverified = {"shop": 2}
    assert right_of(draw(Screen(mesh)), "3 of 3").startswith("3 of 3 UP 2 unverified")


def test_an_empty_mesh_is_shown_too(mesh: MeshView) -> None:
    """The frame then has a sentence instead of a list, and every key still works."""
    mesh.services = []
    screen = Screen(mesh)
    for key in ("down", "enter", "up", "page-down", "escape", "x"):
        screen.press(key)
    assert any("No service is registered" in line for line in draw(screen))


@pytest.mark.parametrize(
    ("sent", "keys"),
    [
        ("q", ["q"]),
        ("\x1b[A\x1b[B", ["up", "down"]),
        ("\x1b", ["escape"]),
        ("/ä\r", ["/", "ä", "enter"]),
        ("\x1b[15~x", ["x"]),
        ("\x1b[1;5Cq", ["q"]),
        ("\x01", []),
    ],
)
def test_keys_have_names(sent: str, keys: list[str]) -> None:
    """Unknown key sequences are ignored, without any effect on the next keys."""
    assert split_keys(sent) == keys


def test_it_needs_a_terminal() -> None:
    """In a pipe, the error names the commands to use instead."""
    ended = gossamer("top")
    assert ended.code == 2
    assert "gossamer events" in ended.err


@pytest.mark.processes
def test_it_shows_a_peer_until_q(peers: Peers) -> None:
    """New registrations appear; at the end, the real terminal has its former settings."""
    peer = peers.start("a")
    ours, theirs = pty.openpty()
    ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
    before = termios.tcgetattr(theirs)
    environment: dict[str, Any] = {**os.environ, "TERM": "xterm-256color"}
    process = subprocess.Popen(
        [*GOSSAMER, "top", "--http", peer.http],
        stdin=theirs, stdout=theirs, stderr=theirs, env=environment,
    )  # fmt: skip
    shown = b""
    try:

        def shows(text: bytes) -> bool:
            nonlocal shown
            shown += os.read(ours, 65_536)
            return text in shown

        eventually(lambda: shows(b"No service is registered"), LIMIT)
        gossamer("register", "orders", "--port", "80", http=peer.http)
        eventually(lambda: shows(b"1 of 1 UP"), LIMIT)
        os.write(ours, b"q")
        assert process.wait(LIMIT) == 0
        assert termios.tcgetattr(theirs) == before
    finally:
        process.kill()
        process.wait()
        os.close(ours)
        os.close(theirs)
