"""Web servers as processes, which run a program that the test provides."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from manual import code_blocks, manual_page

from gossamer import PeerConfig, ThreadedPeer, run_in_thread
from real.http_services import http_services

_INSTANCES = 10_000 if os.environ.get("GOSSAMER_INTEROP") else 300

StartServer = Callable[..., subprocess.Popen[bytes]]
"""Starts `python -m …` with the given arguments."""

# Tests ask these routes which peer serves them, and what it finds.
_ROUTES = {
    "asgi": """
from fastapi import Request

@app.get("/")
async def answer(request: Request) -> str:
    return request.app.state.peer.name

@app.get("/payments")
async def payments(request: Request) -> list[str]:
    return [instance.address for instance in request.app.state.peer.lookup("payments")]
""",
    "flask": """
from flask import request

@app.get("/")
def answer() -> str:
    return request.environ["gossamer.peer"].name
""",
    "django": "",
}


def documented(module: str, service: str, port: str, seed: str) -> str:
    """Return the first program in python.md that uses a helper, with a seed and these routes."""
    blocks = code_blocks(manual_page("python.md"), "python")
    program = next(block for block in blocks if f"gossamer.contrib.{module} " in block)
    for theirs, ours in (
        ("PeerConfig.local()", f'PeerConfig(bind="127.0.0.1:0", join=["{seed}"])'),
        ('"orders"', repr(service)),
        ("port=port" if module == "asgi" else "port=8000", f"port={port}"),
    ):
        assert theirs in program
        program = program.replace(theirs, ours)
    return program.partition("@app.get")[0] + _ROUTES[module]


@contextmanager
def filled_registry() -> Iterator[ThreadedPeer]:
    """Yield a peer with many instances, of which only that of `payments` responds."""
    config = PeerConfig(name="caller", bind="127.0.0.1:0")
    with run_in_thread(config) as peer, http_services("payments") as (payments,):
        for number in range(1, _INSTANCES):
            peer.register(f"filler-{number % 100}", port=number)
        peer.register("payments", port=payments.port)
        yield peer


@contextmanager
def servers_in(directory: Path) -> Iterator[StartServer]:
    """Yield a function that starts servers in a directory; they end with the block.

    Each server has its own session, so that its child processes end as well.
    """
    with ExitStack() as stack:

        def start(*arguments: str) -> subprocess.Popen[bytes]:
            log = stack.enter_context((directory / "servers.log").open("ab"))
            process = subprocess.Popen(
                [sys.executable, "-m", *arguments],
                cwd=directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            stack.callback(_end, process)
            return process

        yield start


def _end(process: subprocess.Popen[bytes]) -> None:
    try:
        os.killpg(process.pid, signal.SIGKILL)
    except ProcessLookupError:
        pass  # all have ended
    process.wait()
