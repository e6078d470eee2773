"""On Windows, programs can use a peer on another host, but cannot start one.

These tests simulate Windows: the interpreter reports that system, and lacks the modules and
functions that Python lacks there.
"""

import subprocess
import sys

import pytest

from gossamer import PeerConfig, run_in_thread

pytestmark = pytest.mark.processes

# Imported before the changes below, so that Python's own modules and the dependencies work as
# usual.
_PRETEND = """
import asyncio, concurrent.futures.process, ctypes, http.client, multiprocessing, os, signal
import socket, ssl, subprocess, sys, tempfile
import anyio._backends._asyncio, click, httpx, rich.console, trio
for name in ("fcntl", "posix", "pty", "pwd", "resource", "termios", "tty"):
    sys.modules[name] = None
missing = {
    os: "O_CLOEXEC O_NOCTTY O_NOFOLLOW WNOHANG fchmod fork geteuid killpg pread pwrite sysconf",
    signal: "SIGCHLD SIGHUP SIGKILL SIGQUIT SIGUSR1 SIGUSR2 pthread_sigmask sigwait",
    socket: "AF_NETLINK CMSG_SPACE SCM_RIGHTS SO_PASSCRED SO_REUSEPORT",
}
for module, names in missing.items():
    for name in names.split():
        if hasattr(module, name):
            delattr(module, name)
sys.platform = "win32"
"""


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
