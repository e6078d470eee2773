"""Runs `gossamer import`, and reads its events."""

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Timer

import pytest

from real.command_line import spawn
from real.processes import RunningPeer

_LIMIT = 60.0


@contextmanager
def importing(address: str, peer: RunningPeer, *options: str) -> Iterator[subprocess.Popen[str]]:
    """Import from another registry while the block runs; it begins once everything is copied."""
    command = spawn("import", address, "--interval", "1", "--json", "--http", peer.http, *options)
    try:
        await_event(command, "complete")
        yield command
    finally:
        command.send_signal(signal.SIGINT)
        command.communicate(timeout=_LIMIT)


def await_event(command: subprocess.Popen[str], event: str, name: str | None = None) -> None:
    """Read the command's output until it reports this event, about the instance if one is given."""
    assert command.stdout is not None
    alarm = Timer(_LIMIT, command.kill)  # this ends the output, and with it the loop
    alarm.start()
    seen = []
    for line in command.stdout:
        seen.append(json.loads(line))
        if seen[-1]["event"] == event and name in (None, seen[-1]["id"]):
            break
    else:
        pytest.fail(f"no {event} of {name} in {_LIMIT} s, but {seen}")
    alarm.cancel()
