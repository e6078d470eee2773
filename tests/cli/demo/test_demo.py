"""`gossamer demo`: whole peers, real measurements, and an end by itself."""

import re
import signal
from collections.abc import Callable
from io import StringIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from real.command_line import LIMIT, gossamer, in_terminal, spawn
from rich.console import Console

from gossamer.cli.demo import command
from gossamer.cli.demo._mesh import DemoMesh, DemoPeer
from gossamer.cli.demo._screen import DemoScreen
from gossamer.gossip import Reason

pytestmark = pytest.mark.processes


def test_the_demo_tells_what_it_measured(tmp_path: Path) -> None:
    """The shortest demo converges, answers every lookup, and saves a picture."""
    picture = tmp_path / "demo.svg"
    ended = gossamer("demo", "--for", "3", "--json", "--save-svg", str(picture))
    summary = ended.json()
    assert summary["converged"]
    assert summary["missed"] == []
    assert summary["peers"] == 8
    assert summary["lookups"]["asked"] == summary["lookups"]["answered"] > 0
    assert summary["packets"]["lost"] > 0
    steps = {"join", "crash", "restart", "cut", "heal_registrations", "heal_roots", "leave"}
    assert summary["milliseconds"].keys() >= steps
    assert 3 <= summary["seconds"] < LIMIT
    assert "<svg" in picture.read_text("utf-8")


def test_a_pipe_gets_plain_lines() -> None:
    """Without a terminal, each event is one line with its time, and no screen is drawn."""
    ended = gossamer("demo", "--for", "3")
    assert (ended.code, ended.err) == (0, "")
    assert "\x1b" not in ended.out
    assert re.search(r"^ +\d+\.\d\d s  dover crashes", ended.out, re.MULTILINE)
    asked = re.search(r"^([\d,]+) of ([\d,]+) lookups were answered", ended.out, re.MULTILINE)
    assert asked is not None
    assert asked[1] == asked[2]
    assert "In the end all peers agreed." in ended.out


@pytest.mark.long
def test_a_terminal_gets_a_live_view() -> None:
    """The view shows peers, lookups and events in 80 × 24 characters; the last frame stays."""
    shown = in_terminal("demo", "--for", "3")
    frames = shown.split("\x1b[?1049l")
    assert len(frames) == 2, "the alternate screen is not left once"
    last = re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]", "", frames[1])
    for text in ("aarhus", "dover (run 2)", "left", "7 peers", "unanswered", "after"):
        assert text in last
    lines = last[: last.index("lookups were answered")].splitlines()
    assert max(map(len, lines)) <= 80
    assert "× partition ×" in frames[0]


@pytest.mark.parametrize(
    ("code", "said"),
    [("loss", "may be cut off"), ("stalled", "too busy"), ("not-joined", "not joined")],
)
def test_a_box_says_why_answers_may_be_wrong(code: str, said: str) -> None:
    """The box has a short text for each reason, because the whole sentence would not fit."""
    info = SimpleNamespace(
        reasons=(Reason(code, "a whole sentence"),),
        members={"alive": 4},
        instances=2,
        root="ab" * 16,
    )
    peer: Any = SimpleNamespace(info=lambda: info)
    out = Console(width=20, file=StringIO())
    nothing: Any = None
    out.print(DemoScreen(nothing, nothing)._panel(DemoPeer("hull", "10.0.0.8", "running", peer)))
    assert f"● {said}" in out.file.getvalue()


@pytest.mark.parametrize("seconds", ["2.9", "0", "-1", "1e9"])
def test_a_time_that_cannot_be_is_refused(seconds: str) -> None:
    """The demo refuses times that are too short to show anything, or absurdly long."""
    ended = gossamer("demo", "--for", seconds)
    assert (ended.code, ended.out, ended.err.count("\n")) == (2, "", 1)
    assert "3" in ended.err


def test_a_mesh_that_does_not_agree_ends_with_1(monkeypatch: pytest.MonkeyPatch) -> None:
    """The error names the steps that did not finish in time, and the JSON document does too."""

    async def never(
        _mesh: object, true: Callable[[], bool], within: float, since: float | None = None
    ) -> None:
        return None

    monkeypatch.setattr(DemoMesh, "until", never)
    monkeypatch.setattr(command, "LEAST", 0.5)
    ended = gossamer("demo", "--for", "0.5", "--json")
    assert ended.code == 1
    assert '"converged": false' in ended.out
    assert "crash" in ended.err
    assert ended.err.count("\n") == 1


def test_an_interrupted_demo_ends_with_130() -> None:
    """After Ctrl-C, the demo stops its peers and prints no traceback."""
    process = spawn("demo")
    with process:
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            assert "8 peers run" in process.stdout.readline()
            process.send_signal(signal.SIGINT)
            assert process.wait(LIMIT) == 130
            assert process.stderr.read().strip() == ""
        finally:
            process.kill()
