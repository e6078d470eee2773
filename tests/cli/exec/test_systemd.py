"""`gossamer exec` in a systemd unit; the tests play systemd's part.

The behaviour of systemd is in sd_listen_fds(3), sd_notify(3), sd_watchdog_enabled(3) and
systemd.exec(5).
"""

import json
import os
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from real.needed import outside_ci
from real.processes import GOSSAMER

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(sys.platform != "linux", reason="systemd runs on Linux"),
]

LIMIT = 60.0

# Starts a service as systemd does: sockets from 3 on, and the process's own id in the variables.
START = """
import fcntl, os, sys
sockets, words = list(map(int, sys.argv[1].split())), sys.argv[2:]
copies = [fcntl.fcntl(given, fcntl.F_DUPFD_CLOEXEC, 3 + len(sockets)) for given in sockets]
for given in sockets:
    os.close(given)
for number, copy in enumerate(copies, 3):
    os.dup2(copy, number)
for name in ("LISTEN_PID", "WATCHDOG_PID", "SYSTEMD_EXEC_PID"):
    os.environ[name] = str(os.getpid())
os.execv(words[0], words)
"""

# A service that uses all of this, like libsystemd. It sends the name of the socket to each caller,
# and waits until systemd has read its notifications.
SERVICE = """
import json, os, select, socket, sys
own = str(os.getpid())
numbers = {each: os.environ[each] == own for each in ("LISTEN_PID", "WATCHDOG_PID")}
names = os.environ["LISTEN_FDNAMES"].split(":")
sockets = {socket.socket(fileno=3 + n): name for n, name in enumerate(names)}
with open(sys.argv[1], "w") as file:
    json.dump({**numbers, "other": "LISTEN_PIDFDID" in os.environ}, file)
systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
systemd.connect(os.environ["NOTIFY_SOCKET"].replace("@", "\\0"))
systemd.send(f"READY=1\\nSTATUS=serves\\nMAINPID={own}".encode())
systemd.send(b"WATCHDOG=1")
reads, writes = os.pipe()
socket.send_fds(systemd, [b"BARRIER=1"], [writes])
os.close(writes)
os.read(reads, 1)
systemd.send(b"STATUS=has waited")
while True:
    for ready in select.select(list(sockets), [], [])[0]:
        caller, _ = ready.accept()
        caller.sendall(sockets[ready].encode())
        caller.close()
"""


class Systemd:
    """The socket on which systemd receives notifications."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self._socket.settimeout(LIMIT)

    def read(self) -> tuple[str, int]:
        """Return a notification, and the id of the process that sent it."""
        said, attached, _, _ = self._socket.recvmsg(4096, 1024)
        sender = 0
        for _, kind, data in attached:
            if kind == socket.SCM_RIGHTS:
                os.close(struct.unpack("i", data)[0])
            else:
                sender = struct.unpack("3i", data)[0]
        return said.decode(), sender

    def close(self) -> None:
        self._socket.close()


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def start(
    stack: ExitStack, systemd: Systemd | None, listeners: dict[str, socket.socket], *command: str
) -> subprocess.Popen[bytes]:
    """Start a service under `exec`, as systemd does."""
    sockets = [listener.fileno() for listener in listeners.values()]
    environment: dict[str, Any] = {
        **os.environ,
        "GOSSAMER_HTTP": "",
        "LISTEN_FDS": str(len(listeners)),
        "LISTEN_FDNAMES": ":".join(listeners),
        "LISTEN_PIDFDID": "1234",
        "WATCHDOG_USEC": "30000000",
    }
    if systemd is not None:
        environment["NOTIFY_SOCKET"] = str(systemd.path)
    flags = ["--port", "8080", "--grace", "0", "--bind", "127.0.0.1:0", "--profile", "local"]
    starter = [sys.executable, "-c", START, " ".join(map(str, sockets))]
    process = subprocess.Popen(
        [*starter, *GOSSAMER, "exec", "orders", *flags, "--", *command],
        env=environment,
        pass_fds=sockets,
    )
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def test_a_unit_works_as_without_exec(stack: ExitStack, tmp_path: Path) -> None:
    """The command gets its sockets and watchdog; its notifications have the main process's id."""
    systemd = Systemd(tmp_path / "notify")
    stack.callback(systemd.close)
    listeners = {
        name: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for name in ("web", "api")
    }
    found = tmp_path / "found"
    process = start(stack, systemd, listeners, sys.executable, "-c", SERVICE, str(found))

    told = [systemd.read() for _ in range(4)]
    assert told == [
        ("READY=1\nSTATUS=serves", process.pid),
        ("WATCHDOG=1", process.pid),
        ("BARRIER=1", process.pid),
        ("STATUS=has waited", process.pid),
    ]
    assert json.loads(found.read_text()) == {
        "LISTEN_PID": True,
        "WATCHDOG_PID": True,
        "other": False,
    }
    for name, listener in listeners.items():
        with socket.create_connection(listener.getsockname(), LIMIT) as caller:
            assert caller.recv(10) == name.encode()

    process.terminate()
    assert process.wait(LIMIT) == -signal.SIGTERM  # systemd counts this as success


@pytest.mark.parametrize(
    ("end", "code"), [pytest.param("exit 143", 143, marks=outside_ci), ("kill -9 $$", 137)]
)
def test_a_failure_stays_one(stack: ExitStack, end: str, code: int) -> None:
    """`exec` repeats only signals that systemd counts as success."""
    assert start(stack, None, {}, "sh", "-c", end).wait(LIMIT) == code


def test_only_the_command_keeps_a_socket(stack: ExitStack) -> None:
    """With Accept=yes the socket is a connection, whose other end waits until all copies close."""
    ours, theirs = socket.socketpair()
    stack.callback(ours.close)
    process = start(stack, None, {"connection": theirs}, "sh", "-c", "exec 3>&-; exec sleep 60")
    theirs.close()
    ours.settimeout(LIMIT)
    assert ours.recv(1) == b""
    assert process.poll() is None
    process.terminate()
    process.wait(LIMIT)
