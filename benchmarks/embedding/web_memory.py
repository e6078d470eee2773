"""Measure the memory of Flask under Gunicorn: without a helper, embedded and attached.

    python -m benchmarks web_memory [--replacements N ...]

The server has four workers, and its mesh one more peer. The first row adds up the proportional
set size of the master, the workers and the keeper.
That peer then replaces the 30 instances of a service in turn, under new ids. The other rows have
the median growth of a worker, which has looked that service up.
"""

import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import psutil
from real.ports import free_port
from real.processes import eventually

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import memory
from benchmarks.support.report import say
from gossamer import PeerConfig, ThreadedPeer, run_in_thread
from gossamer.peers import format_address

WORKERS = 4
INSTANCES = 30
SETTLING_TIME = 10.0

APPLICATION = """
import flask, os, pathlib
app = flask.Flask(__name__)
{helper}
pathlib.Path(f"{{os.getpid()}}.worker").touch()
"""
HELPER = """
from gossamer.contrib.flask import register
register(app, peer, "shop", port={port}).wait_for("orders")
"""
HELPERS = {
    "without a helper": "",
    "embedded": "from gossamer import PeerConfig\n"
    "peer = PeerConfig(bind='127.0.0.1:0', join=['{seed}'])" + HELPER,
    "attached": "from gossamer.client import attach\npeer = attach('{http}')" + HELPER,
}


@contextmanager
def serving(helper: str, peer: ThreadedPeer) -> Iterator[Path]:
    """Run a server, and yield its working directory."""
    port = free_port()
    assert peer.http_address is not None
    seed, http = format_address(peer.address), format_address(peer.http_address)
    program = APPLICATION.format(helper=helper.format(port=port, seed=seed, http=http))
    options = [f"--workers={WORKERS}", f"--bind=127.0.0.1:{port}", "--log-level=warning"]
    with TemporaryDirectory() as name:
        directory = Path(name).resolve()
        (directory / "shop.py").write_text(program)
        command = [sys.executable, "-m", "gunicorn", *options, "shop:app"]
        with subprocess.Popen(command, cwd=directory) as server:
            try:
                eventually(lambda: len(worker_ids(directory)) == WORKERS, 60)
                time.sleep(SETTLING_TIME)
                yield directory
            finally:
                server.terminate()


def worker_ids(directory: Path) -> list[int]:
    """Return the process ids of the workers that have loaded the application."""
    return [int(file.stem) for file in directory.glob("*.worker")]


def worker_memory(directory: Path) -> float:
    """Return the median resident memory of a server's workers, in MiB."""
    return median(memory(pid).resident for pid in worker_ids(directory))


def server_memory(helper: str, peer: ThreadedPeer) -> float:
    """Return the MiB of a server that runs alone, since two would share their libraries."""
    with serving(helper, peer) as directory:
        # The keeper is no child of the master.
        processes = [
            process
            for process in psutil.process_iter(["cwd"])
            if process.info["cwd"] == str(directory)
        ]
        return sum(process.memory_full_info().pss for process in processes) / 2**20


def print_row(title: str, sizes: list[float]) -> None:
    """Print one size for each kind of server."""
    say(f"| {title} | {' | '.join(f'{round(size)} MiB' for size in sizes)} |")


def main() -> None:
    """Print the table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--replacements", type=int, nargs="+", default=[2000, 12_000])
    counts = parser.parse_args().replacements
    config = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as peer, ExitStack() as stack:
        for number in range(INSTANCES):
            peer.register("orders", id=f"orders-{number}", port=8000 + number)
        say(f"| measurement | {' | '.join(HELPERS)} |\n|---|---|---|---|")
        print_row("at the start", [server_memory(helper, peer) for helper in HELPERS.values()])

        servers = [stack.enter_context(serving(helper, peer)) for helper in HELPERS.values()]
        before = {server: worker_memory(server) for server in servers}
        for number in range(max(counts)):
            port = peer.deregister("orders", f"orders-{number}").port
            peer.register("orders", id=f"orders-{number + INSTANCES}", port=port)
            time.sleep(0.01)  # so that the workers get each change, and not a snapshot
            if number + 1 in counts:
                time.sleep(SETTLING_TIME)
                growth = [worker_memory(server) - before[server] for server in servers]
                print_row(f"growth of a worker after {number + 1:,} replacements", growth)


if __name__ == "__main__":
    main()
