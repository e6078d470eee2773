"""Measure the memory of Flask under Gunicorn: without a helper, embedded, preloaded and attached.

    python -m benchmarks web_memory [--replacements N ...]

Each server has four workers, which look a service up and then collect all garbage, as Python does
sooner or later. Another peer replaces the 30 instances of that service in turn, under new ids.

A figure adds up the anonymous memory of the master, the workers and the keeper; a page that they
share counts once. It leaves out mapped files, whose share depends on the machine's other programs.
"""

import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import psutil
from real.ports import free_port
from real.processes import eventually

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm, memory
from benchmarks.support.report import say
from gossamer import PeerConfig, ThreadedPeer, run_in_thread
from gossamer.peers import format_address

WORKERS = 4
INSTANCES = 30
SETTLING_TIME = 10.0

APPLICATION = """
import flask
app = flask.Flask(__name__)
"""
HELPER = """
from gossamer.contrib.flask import register
live = register(app, peer, "shop", port={port})
"""
EMBEDDED = """
from gossamer import PeerConfig
peer = PeerConfig(bind="127.0.0.1:0", join=["{seed}"])
"""
ATTACHED = """
from gossamer.client import attach
peer = attach("{http}")
"""
GUNICORN_HOOKS = """
import gc, os, pathlib
def post_worker_init(worker):
    import shop
    if hasattr(shop, "live"):
        shop.live.wait_for("orders")
    gc.collect()
    pathlib.Path(f"{os.getpid()}.worker").touch()
"""


class Server(NamedTuple):
    """What a server adds to the application, and to the options of Gunicorn."""

    source: str
    options: tuple[str, ...] = ()


SERVERS = {
    "without a helper": Server(""),
    "embedded": Server(EMBEDDED + HELPER),
    "embedded, with `--preload`": Server(EMBEDDED + HELPER, ("--preload",)),
    "attached": Server(ATTACHED + HELPER),
}


@contextmanager
def serving(server: Server, peer: ThreadedPeer) -> Iterator[Path]:
    """Run a server, and yield its working directory."""
    port = free_port()
    assert peer.http_address is not None
    seed, http = format_address(peer.address), format_address(peer.http_address)
    program = APPLICATION + server.source.format(port=port, seed=seed, http=http)
    options = [f"--workers={WORKERS}", f"--bind=127.0.0.1:{port}", "--log-level=warning"]
    with TemporaryDirectory() as name:
        directory = Path(name).resolve()
        (directory / "shop.py").write_text(program)
        (directory / "gunicorn.conf.py").write_text(GUNICORN_HOOKS)
        command = [sys.executable, "-m", "gunicorn", *options, *server.options, "shop:app"]
        with subprocess.Popen(command, cwd=directory) as master:
            try:
                eventually(lambda: len(list(directory.glob("*.worker"))) == WORKERS, 60)
                yield directory
            finally:
                master.terminate()


def server_memory(directory: Path) -> float:
    """Return the MiB of all processes that run in a directory; a keeper is no child of a master."""
    return sum(
        memory(process.pid).anonymous
        for process in psutil.process_iter(["cwd"])
        if process.info["cwd"] == str(directory)
    )


def print_row(title: str, directories: list[Path]) -> None:
    """Print the memory of each server, once it has settled."""
    time.sleep(SETTLING_TIME)
    say(f"| {title} | {' | '.join(f'{server_memory(path):.0f} MiB' for path in directories)} |")


def main() -> None:
    """Print the table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--replacements", type=int, nargs="+", default=[2000, 12_000])
    counts = parser.parse_args().replacements
    clean_up_at_sigterm()
    config = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as peer, ExitStack() as stack:
        for number in range(INSTANCES):
            peer.register("orders", id=f"orders-{number}", port=8000 + number)
        directories = [stack.enter_context(serving(server, peer)) for server in SERVERS.values()]
        say(f"| the whole server | {' | '.join(SERVERS)} |\n{'|---' * (len(SERVERS) + 1)}|")
        print_row("at the start", directories)
        for number in range(max(counts)):
            port = peer.deregister("orders", f"orders-{number}").port
            peer.register("orders", id=f"orders-{number + INSTANCES}", port=port)
            time.sleep(0.01)  # so that the workers get each change, and not a snapshot
            if number + 1 in counts:
                print_row(f"after {number + 1:,} replacements", directories)


if __name__ == "__main__":
    main()
