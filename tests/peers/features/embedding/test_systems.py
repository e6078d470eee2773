"""Other systems than Linux, in models of them.

On Windows, programs can simulate, and use a peer on another host, but cannot start one. In its
model, the interpreter reports that system, and lacks the modules and functions that Python lacks
there. `real/macos.py` is the model of macOS, in which `make macos` runs many more tests.
"""

import json
import signal
import subprocess
import sys

import pytest
from real.processes import GOSSAMER_ON_MACOS

from gossamer import PeerConfig, run_in_thread
from gossamer.cli.commands.watch import _end_all

pytestmark = pytest.mark.processes

# Imported before the changes below, so that Python's own modules and the dependencies work as
# usual.
_PRETEND = """
import asyncio, concurrent.futures.process, ctypes, http.client, multiprocessing, os, signal
import socket, ssl, subprocess, sys, tempfile
import anyio._backends._asyncio, click, httpx, ifaddr, rich.console, trio
# `multiprocessing` still works as on Linux, so it keeps its POSIX names.
if "sweep" in sys.argv:
    from multiprocessing import popen_fork, popen_spawn_posix, resource_tracker
    from types import SimpleNamespace
    popen_fork.os = SimpleNamespace(**vars(os))
    popen_fork.signal = SimpleNamespace(**vars(signal))
    resource_tracker.ensure_running()
for name in ("fcntl", "posix", "pty", "pwd", "resource", "termios", "tty"):
    sys.modules[name] = None
missing = {
    os: "O_CLOEXEC O_NOCTTY O_NOFOLLOW WNOHANG fchmod fork geteuid killpg pread pwrite sysconf"
    " O_NONBLOCK fchown getuid register_at_fork sched_getaffinity uname",
    signal: "SIGCHLD SIGHUP SIGKILL SIGQUIT SIGUSR1 SIGUSR2 pthread_sigmask sigwait"
    " SIGALRM SIGPIPE SIGVTALRM SIGWINCH setitimer",
    socket: "AF_NETLINK CMSG_SPACE SCM_RIGHTS SO_PASSCRED SO_REUSEPORT",
}
for module, names in missing.items():
    for name in names.split():
        if hasattr(module, name):
            delattr(module, name)
sys.platform = "win32"
"""
_COMMAND = "from gossamer.cli import main; main()"


def on_windows(program: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Run a program on the simulated Windows."""
    return subprocess.run(
        [sys.executable, "-c", _PRETEND + program, *words],
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


def test_clients_and_commands_ask_a_peer_elsewhere() -> None:
    """On Windows, both kinds of client and the command line work."""
    program = """
from gossamer.client import AsyncClient, Client
with Client(sys.argv[1]) as client:
    client.register("orders", port=8080, id="o-1")
    print(client.lookup("orders")[0].port)
async def ask():
    async with AsyncClient(sys.argv[1]) as client:
        print((await client.lookup("orders"))[0].id)
asyncio.run(ask())
from gossamer.cli import main
main(["lookup", "orders", "--one", "--http", sys.argv[1]])
"""
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        host, port = peer.addresses["http"][0]
        ended = on_windows(program, f"{host}:{port}")
    assert ended.stdout.split() == ["8080", "o-1", "127.0.0.1:8080"], ended.stderr


@pytest.mark.parametrize(
    "program",
    [
        "import gossamer; gossamer.start_peer(gossamer.PeerConfig())",
        *(
            f"from gossamer.cli import main; main({words})"
            for words in (["run"], ["exec", "orders", "--port", "1", "--", "x"], ["keygen", "key"])
        ),
    ],
)
def test_a_peer_says_where_it_runs(program: str) -> None:
    """On Windows, starting a peer gives an error of one sentence, not a failed import."""
    ended = on_windows(program)
    assert ended.returncode
    last = ended.stderr.splitlines()[-1]
    assert "his needs Linux or macOS: on Windows run it in WSL" in last


@pytest.mark.parametrize("option", ["--help", "--help-all"])
def test_help_on_windows(option):
    ended = on_windows(_COMMAND, option)
    assert ended.returncode == 0, ended.stderr
    assert "simulate" in ended.stdout


def test_a_simulation_on_windows_does_not_know_its_memory(tmp_path):
    # Without plots: matplotlib would take the model at its word.
    program = f"sys.modules['matplotlib'] = None; {_COMMAND}"
    options = ["--peers", "4", "--no-advise", "--verbose", "--out", str(tmp_path)]
    ended = on_windows(program, "simulate", "crash", *options)
    assert ended.returncode == 0, ended.stderr
    assert "MiB at most" not in ended.stdout
    assert json.loads((tmp_path / "report.json").read_text())["work"]["peak_rss_mib"] is None


@pytest.mark.outside_ci
def test_a_sweep_on_windows(tmp_path):
    options = ["--peers", "4", "--seeds", "1", "--out", str(tmp_path)]
    ended = on_windows(_COMMAND, "simulate", "sweep", "crash", *options)
    assert ended.returncode == 0, ended.stderr
    assert len((tmp_path / "runs.csv").read_text().splitlines()) == 2


def test_a_bug_is_not_blamed_on_windows():
    ended = on_windows("from gossamer.cli.entry_point import end; end(KeyError('peer'))")
    assert "This is a bug in gossamer (KeyError" in ended.stderr


def test_exec_on_macos_starts_its_command_and_ends_with_it():
    options = ["--port", "8080", "--bind", "127.0.0.1:0"]
    command = ["sh", "-c", "echo started; exit 7"]
    ended = subprocess.run(
        [*GOSSAMER_ON_MACOS, "exec", "orders", *options, "--", *command],
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    assert (ended.returncode, ended.stdout) == (7, "started\n"), ended.stderr


def test_on_macos_a_handler_of_which_only_zombies_remain_has_ended(monkeypatch):
    sent = []

    def killpg(_group, number):
        sent.append(number)
        if number != signal.SIGTERM:
            raise PermissionError

    monkeypatch.setattr("os.killpg", killpg)
    _end_all(12345, signal.SIGTERM)
    assert sent == [signal.SIGTERM, 0]
