"""`gossamer run` ends although a bug has stopped its event loop or one of its queues."""

import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

pytestmark = pytest.mark.processes

# In seconds. Tests stop waiting as soon as the process has ended.
LIMIT = 60.0

_PROGRAM = """
import signal, time, trio
from gossamer.cli import main
from gossamer.cli.commands import run
from gossamer.cli.common import watchdog
from gossamer.gossip import _runner
from gossamer.peers.state.registry import Registry

def spin():
    while True:
        try:
            1 / 0
        except Exception:
            pass

def block():
    handler = signal.getsignal(signal.SIGTERM)
    print("blocked", flush=True)
    while signal.getsignal(signal.SIGTERM) is handler:
        time.sleep(0.01)
    time.sleep(0.5)  # an earlier SIGTERM would be a copy
    print("signalled", flush=True)
    for _ in range(6000):  # Python handles a signal that came just before a sleep only after it
        time.sleep(0.1)

def fail_ticks():
    Registry.deadline, Registry.tick = 0.0, lambda *_: 1 / 0

def plant():
    trio.lowlevel.current_trio_token().run_sync_soon({bug})

run.notify_ready = plant
{settings}
main(["run", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"])
"""


@contextmanager
def run_with(bug, settings=""):
    command = [sys.executable, "-c", _PROGRAM.format(bug=bug, settings=settings)]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_second_signal_ends_a_blocked_loop():
    with run_with("block") as process:
        for awaited in ("blocked\n", "signalled\n"):
            assert awaited in iter(process.stdout.readline, "")
            process.send_signal(signal.SIGTERM)
        assert process.wait(LIMIT) == 130


def test_a_spinning_loop_prints_its_stack_and_exits_with_1():
    with run_with("spin", "watchdog.MAX_PASS_CPU_TIME = 1.0") as process:
        _, log = process.communicate(timeout=LIMIT)
    assert process.returncode == 1
    assert "the event loop has spun" in log
    assert "in spin" in log


def test_a_queue_without_progress_makes_it_leave_and_exit_with_1():
    quickly = "_runner.MAX_FAILED_TICKS, run._STUCK_INTERVAL = 2, 0.05"
    with run_with("fail_ticks", quickly) as process:
        _, log = process.communicate(timeout=LIMIT)
    assert process.returncode == 1
    assert "leaving" in log
    assert "registry cannot make progress" in log
