"""Measure how soon calls leave a killed server, for each way to register it.

    python -m benchmarks kills [--kills N] [--ways WAY ...]

Each way gets a new mesh with default settings, on loopback: two `gossamer run` processes, and a
caller with an embedded peer. The service has one healthy instance, and one server process that
joins or attaches to the first peer. Once the caller has picked it for a second, it gets SIGKILL.
A time ends when 100 calls of `choose` at the caller no longer pick it.

It prints a table in Markdown, and needs Linux, Flask and Gunicorn.
"""

import logging
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from real.ports import free_port

from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM, clean_up_at_sigterm, running
from benchmarks.support.report import log, say
from gossamer import PeerConfig, ThreadedPeer, run_in_thread

# In seconds: the goal for each kill; the wait before one; and the longest wait for any change.
GOAL, SETTLE, LIMIT = 0.2, 1.0, 60.0

SERVER = """
import os, pathlib, signal, socket
port = int(os.environ["PORT"])
pathlib.Path("pid").write_text(str(os.getpid()))
listener = socket.create_server(("127.0.0.1", port))
if handle := os.environ["HANDLE"]:
    from gossamer import PeerConfig, start_peer
    from gossamer.client import attach
    peer = attach(os.environ["HTTP"]) if handle == "attached" else start_peer(
        PeerConfig(bind="127.0.0.1:0", join=[os.environ["SEED"]]))
    peer.register(os.environ["SERVICE"], port=port)
signal.pause()
"""
APPLICATION = """
import os, flask
from gossamer import PeerConfig
from gossamer.client import attach
from gossamer.contrib.flask import register
app = flask.Flask("shop")
peer = attach(os.environ["HTTP"]) if os.environ["HANDLE"] == "attached" else PeerConfig(
    bind="127.0.0.1:0", join=[os.environ["SEED"]])
register(app, peer, os.environ["SERVICE"], port=int(os.environ["PORT"]))
"""
# Words for the shell, which has the variables of the programs above.
PLAIN = '"$PYTHON" server.py'
GUNICORN = '"$PYTHON" -m gunicorn --workers 2 --bind "127.0.0.1:$PORT" application:app'
EXEC = f'"$PYTHON" -c "{PROGRAM}" exec "$SERVICE" --port "$PORT"'
OWN_PEER, RUNNING_PEER = f'{EXEC} --bind 127.0.0.1:0 --join "$SEED" --', f'{EXEC} --http "$HTTP" --'


class Way(NamedTuple):
    """A way to register a server, and to kill it."""

    label: str
    command: str
    handle: str = ""
    kills_all: bool = True
    """Whether all its processes are killed, as with a container, or only the server."""


WAYS = {
    "embedded": Way("an embedded peer", PLAIN, "embedded"),
    "embedded-web": Way("the same, in Gunicorn with two workers", GUNICORN, "embedded"),
    "attached": Way("`attach`", PLAIN, "attached"),
    "attached-web": Way("the same, in Gunicorn with two workers", GUNICORN, "attached"),
    "exec": Way("`exec` with its own peer", f"{OWN_PEER} {PLAIN}", kills_all=False),
    "exec-all": Way("the same, if `exec` is killed too", f"{OWN_PEER} {PLAIN}"),
    "exec-http": Way("`exec --http`", f"{RUNNING_PEER} {PLAIN}", kills_all=False),
    "exec-http-all": Way("the same, if `exec` is killed too", f"{RUNNING_PEER} {PLAIN}"),
    "exec-script": Way(
        "the same, if a script outlives its server",
        f"{RUNNING_PEER} sh -c '{PLAIN}; sleep {LIMIT:g}'",
        kills_all=False,
    ),
}


@contextmanager
def serving(way: Way, variables: dict[str, str]) -> Iterator[tuple[int, Path]]:
    """Run a server; yield its process group, and the file with the id of the server's process."""
    with TemporaryDirectory() as folder:
        Path(folder, "server.py").write_text(SERVER)
        Path(folder, "application.py").write_text(APPLICATION)
        with subprocess.Popen(
            ["/bin/sh", "-c", f"exec {way.command}"],
            env={**os.environ, **variables, "HANDLE": way.handle, "PYTHON": sys.executable},
            cwd=folder,
            stderr=subprocess.DEVNULL,
            process_group=0,
        ) as process:
            try:
                yield process.pid, Path(folder, "pid")
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGTERM)


def await_choice(caller: ThreadedPeer, service: str, port: int, *, is_picked: bool) -> float:
    """Return the time of the change from which `choose` picks a port, or no longer does."""
    while True:
        now, index = time.monotonic(), caller.index(service)
        if any(caller.choose(service).port == port for _ in range(100)) == is_picked:
            return now
        caller.changed(service, index, LIMIT)


def measure(way: Way, kills: int) -> list[float]:
    """Return the seconds from each kill until the caller avoids the server."""
    side, times = Side("now", ROOT), []
    with ExitStack() as stack:
        first = stack.enter_context(running(side))
        stack.enter_context(running(side, "--join", first.gossip))
        config = PeerConfig(bind="127.0.0.1:0", join=[first.gossip])
        caller = stack.enter_context(run_in_thread(config))
        caller.joined(LIMIT)
        for number in range(kills):
            service, port = f"shop-{number}", free_port()
            caller.register(service, port=1)
            variables = {"SEED": first.gossip, "HTTP": first.http, "SERVICE": service}
            with serving(way, {**variables, "PORT": str(port)}) as (group, pid_file):
                await_choice(caller, service, port, is_picked=True)
                time.sleep(SETTLE + number / kills)  # also varies the phase of all timers
                victim = -group if way.kills_all else int(pid_file.read_text())
                began = time.monotonic()
                os.kill(victim, signal.SIGKILL)
                times.append(await_choice(caller, service, port, is_picked=False) - began)
    return times


def main() -> None:
    """Print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--kills", type=int, default=20, help="for each way")
    parser.add_argument("--ways", nargs="+", choices=WAYS, default=list(WAYS))
    given = parser.parse_args()
    clean_up_at_sigterm()
    logging.getLogger("gossamer").setLevel(logging.ERROR)  # the caller would log each death
    say(
        f"| the server is registered by | median | slowest | within {GOAL:g} s |\n|---|---|---|---|"
    )
    for name in given.ways:
        times = measure(WAYS[name], given.kills)
        log(f"{name}, in ms: {' '.join(f'{1000 * seconds:.0f}' for seconds in times)}")
        figures = f"{1000 * median(times):,.0f} ms | {1000 * max(times):,.0f} ms"
        in_time = sum(seconds <= GOAL for seconds in times)
        say(f"| {WAYS[name].label} | {figures} | {in_time} of {len(times)} |")


if __name__ == "__main__":
    main()
