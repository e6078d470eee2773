"""Commands whose stdout and stderr are closed, full, or blocked."""

import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from real.command_line import LIMIT
from real.needed import sampled
from real.processes import GOSSAMER, RunningPeer, eventually, peers_in

from gossamer.cli.common.standard_streams import BUFFER_LIMIT, NonBlockingStream

pytestmark = pytest.mark.processes

LOOPBACK = ("--bind", "127.0.0.1:0", "--http", "127.0.0.1:0")
STOP, GO_ON = b"\x13", b"\x11"


@pytest.fixture(scope="module")
def seed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningPeer]:
    with peers_in(tmp_path_factory.mktemp("peers")) as peers:
        seed = peers.start("seed", "--profile", "local")
        seed.register("orders", "orders-1")
        yield seed


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Yield a stack that ends the test's processes."""
    with ExitStack() as stack:
        yield stack


def in_shell(redirection: str, *words: str, **options: Any) -> subprocess.Popen[bytes]:
    """Start a command with the shell's redirections."""
    script = f'exec "$@" {redirection}'
    return subprocess.Popen(["sh", "-c", script, "sh", *GOSSAMER, *words], **options)


def run_beside(stack: ExitStack, seed: RunningPeer, redirection: str, **options: Any) -> Any:
    """Start a peer that joins another one; it ends with the test."""
    process = in_shell(
        redirection, "run", "--name", "odd", "--join", seed.gossip, *LOOPBACK, **options
    )
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


@pytest.mark.parametrize(
    "redirection",
    sampled([">&-", "2>&-", "<&- >&- 2>&-", ">/dev/full 2>/dev/full"], in_ci=["2>&-"]),
)
def test_a_peer_serves_without_its_streams(
    seed: RunningPeer, stack: ExitStack, redirection: str
) -> None:
    """The peer lacks its ready line or its log, but otherwise runs and ends as usual."""
    process = run_beside(stack, seed, redirection, stdout=subprocess.DEVNULL)
    eventually(lambda: "odd" in seed.members("alive"), LIMIT)
    process.send_signal(signal.SIGTERM)
    assert process.wait(LIMIT) == 0
    assert seed.members()["odd"] == "left"


@pytest.mark.parametrize(
    ("redirection", "words", "code"),
    [
        (">&-", ["lookup", "orders"], 0),
        (">&-", ["services", "--json"], 0),
        ("2>&-", ["lookup", "none"], 1),
        ("2>/dev/full", ["lookup", "none"], 1),
        ("2>/dev/full", ["lookup"], 2),
        (">/dev/full 2>/dev/full", ["members"], 1),
        ("<&-", ["kv", "import", "-"], 1),
    ],
)
def test_a_command_without_its_streams_has_its_usual_exit_code(
    seed: RunningPeer, redirection: str, words: list[str], code: int
) -> None:
    """Output lost on a full disk is a failure; output to a closed stream is not."""
    with in_shell(
        redirection,
        *words,
        env={**os.environ, "GOSSAMER_HTTP": seed.http},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        _, err = process.communicate(timeout=LIMIT)
    assert process.returncode == code
    assert b"fault" not in err
    assert b"Exception" not in err


def test_a_program_that_a_command_starts_has_its_streams() -> None:
    """Otherwise the program's first file would get the number of stdout, and its output."""
    program = "import os; [os.fstat(number) for number in range(3)]; os._exit(7)"
    flags = ["--port", "1", "--grace", "0", "--bind", "127.0.0.1:0"]
    command = ["exec", "orders", *flags, "--", sys.executable, "-c", program]
    with in_shell("<&- >&- 2>&-", *command) as process:
        assert process.wait(LIMIT) == 7


def test_a_peer_goes_on_while_its_terminal_is_stopped(seed: RunningPeer, stack: ExitStack) -> None:
    """After Ctrl-S, every write to a terminal blocks, even that of the ready line."""
    ours, theirs = pty.openpty()
    stack.callback(os.close, ours)
    os.write(ours, STOP)
    process = run_beside(stack, seed, "", stdin=theirs, stdout=theirs, stderr=theirs)
    os.close(theirs)
    eventually(lambda: "odd" in seed.members("alive"), LIMIT)
    http = seed.ask("GET", "/v1/members")
    assert http[0] == 200
    process.send_signal(signal.SIGTERM)
    assert process.wait(LIMIT) == 0
    assert seed.members()["odd"] == "left"


def test_lines_that_nothing_reads_are_counted(stack: ExitStack) -> None:
    """The first lines are kept, and a line with the number of lost ones marks the gap."""
    read, write = os.pipe()
    stack.callback(os.close, write)
    reader = stack.enter_context(os.fdopen(read, encoding="utf-8"))
    log = NonBlockingStream(write)
    line = "x" * 999 + "\n"
    written = 2 * BUFFER_LIMIT // len(line)
    for _ in range(written):
        log.write(line)

    kept = 0
    while (read_back := reader.readline()) == line:
        kept += 1
    assert kept >= BUFFER_LIMIT // len(line)
    assert read_back.startswith(f"{written - kept} lines are missing here")
    log.write("later\n")
    assert reader.readline() == "later\n"


def test_a_warning_at_the_very_end_does_not_keep_the_process() -> None:
    """Python may warn while the interpreter ends, when no thread can start any more."""
    program = """
from gossamer.cli.common.standard_streams import never_wait

async def interrupted():
    pass

never_wait("stderr")
circle = [interrupted()]
circle.append(circle)
del circle
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=LIMIT, check=True
    )
    assert "never awaited" in done.stderr


def test_what_a_full_disk_refused_is_counted_when_there_is_room(
    tmp_path: Path, stack: ExitStack
) -> None:
    """The file descriptor stays the same, as when a real disk gets free space."""
    full = os.open("/dev/full", os.O_WRONLY)
    stack.callback(os.close, full)
    log = NonBlockingStream(full)
    log.write("lost\n")
    log.finish(LIMIT)
    file = tmp_path / "log"
    room = os.open(file, os.O_WRONLY | os.O_CREAT)
    os.dup2(room, full)
    os.close(room)
    log.write("lost too, since it tells that there is room\n")
    log.finish(LIMIT)
    log.write("kept\n")
    log.finish(LIMIT)
    gap, kept = file.read_text().splitlines()
    assert gap.startswith("2 lines are missing here")
    assert kept == "kept"
