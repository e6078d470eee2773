"""A server receives a signal to stop only after its service has been drained."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import product
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from real.processes import eventually

from gossamer import ThreadedPeer
from gossamer.contrib.django import register
from gossamer.peers.inputs import stop_signals
from gossamer.peers.sdk.contrib.signals import SignalDelay


@pytest.fixture
def received() -> Iterator[list[int]]:
    """The signals that reach the server."""
    found: list[int] = []
    before = signal.signal(signal.SIGTERM, lambda number, _: found.append(number))
    yield found
    signal.signal(signal.SIGTERM, before)


@pytest.fixture
def clock(monkeypatch):
    """The clock by which a signal is a copy; it stands still until the test sets `now`."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(stop_signals, "time", clock)
    return clock


def stop() -> None:
    os.kill(os.getpid(), signal.SIGTERM)


def test_a_signal_waits_for_the_preparation(received: list[int]) -> None:
    """The server receives it once, when the preparation has ended."""
    ready: list[Callable[[], None]] = []
    delay = SignalDelay(lambda pass_on, _: ready.append(pass_on))
    delay.install_handlers()
    stop()
    assert (len(ready), received) == (1, [])
    ready[0]()
    assert received == [signal.SIGTERM]
    delay.end()


@pytest.mark.sockets
def test_a_server_may_set_its_handlers_late(peer: ThreadedPeer, received: list[int]) -> None:
    """uvicorn sets its handlers after loading the application.

    It still receives the signal only after the instance is deregistered.
    """
    instances = []

    async def application(scope: Any, receive: Any, send: Any) -> None:
        """Serve nothing."""

    registered = register(application, peer, "late", port=1, status="UP")
    signal.signal(signal.SIGTERM, lambda *_: instances.append(len(peer.lookup("late"))))
    trio.run(registered, {"type": "lifespan"}, None, None)
    stop()
    eventually(lambda: bool(instances), 60)
    assert (instances, received) == ([0], [])


def test_a_second_signal_is_not_delayed(received: list[int], clock) -> None:
    """The server receives it immediately, and nothing more at the end of the preparation."""
    ready: list[Callable[[], None]] = []
    delay = SignalDelay(lambda pass_on, _: ready.append(pass_on))
    delay.install_handlers()
    stop()
    clock.now = 0.49
    stop()
    assert received == []
    clock.now = 0.5
    stop()
    assert received == [signal.SIGTERM]
    ready[0]()
    assert (len(ready), received) == (1, [signal.SIGTERM])
    delay.end()


def test_a_second_ctrl_c_is_never_a_copy(received, clock):
    before = signal.signal(signal.SIGINT, lambda number, _: received.append(number))
    delay = SignalDelay(lambda *_: None)
    delay.install_handlers()
    signal.raise_signal(signal.SIGINT)
    signal.raise_signal(signal.SIGINT)
    delay.end()
    signal.signal(signal.SIGINT, before)
    assert received == [signal.SIGINT]


def stop_after(steps):
    """Set handlers in this order, send a signal with copies, and return what has run."""
    events = []
    delays = []
    waiting = []

    def chain(name):
        previous = signal.getsignal(signal.SIGTERM)
        signal.signal(signal.SIGTERM, lambda *args: (events.append(name), previous(*args)))

    signal.signal(signal.SIGTERM, lambda *_: events.append("server"))
    for index, step in enumerate(steps):
        if step == "handler":
            chain(index)
        elif step == "helper":
            delays.append(SignalDelay(lambda pass_on, _: waiting.append(pass_on)))
            delays[-1].install_handlers()
        else:
            for delay in delays:
                delay.install_handlers()
    stop()
    while waiting:
        stop()
        events.append("drained")
        waiting.pop()()
    stop()
    for delay in delays:
        delay.end()
    return events


def test_each_handler_runs_once_in_any_order_of_helpers_and_handlers(received, clock):
    for steps in product(["helper", "handler", "reinstall"], repeat=5):
        if "helper" in steps:
            events = stop_after(steps)
            handlers = [index for index, step in enumerate(steps) if step == "handler"]
            assert [event for event in events[:-1] if event != "drained"] == handlers[::-1], steps
            assert (events.count("drained"), events[-1]) == (steps.count("helper"), "server"), steps


def test_a_worker_waits_also_at_a_second_sigterm(received: list[int], clock) -> None:
    """systemd signals all processes, and then the master signals its workers."""
    ready: list[Callable[[], None]] = []
    delay = SignalDelay(lambda pass_on, _: ready.append(pass_on))
    delay.is_worker = True
    delay.install_handlers()
    stop()
    clock.now = 1
    stop()
    assert (len(ready), received) == (1, [])
    ready[0]()
    assert received == [signal.SIGTERM]
    delay.end()


@pytest.mark.sockets
def test_the_signal_of_an_event_loop_waits_too(received: list[int]) -> None:
    """Other signals reach the loop meanwhile."""

    async def serve() -> list[str]:
        loop, seen = asyncio.get_running_loop(), asyncio.Queue[str]()
        loop.add_signal_handler(signal.SIGTERM, seen.put_nowait, "stop")
        loop.add_signal_handler(signal.SIGUSR1, seen.put_nowait, "other")
        ready: list[Callable[[], None]] = []
        delay = SignalDelay(lambda pass_on, _: ready.append(pass_on))
        delay.install_handlers()
        stop()
        os.kill(os.getpid(), signal.SIGUSR1)
        first = await seen.get()
        ready[0]()
        second = await seen.get()
        delay.end()
        return [first, second]

    assert asyncio.run(serve()) == ["other", "stop"]


def test_the_end_restores_the_handlers_of_the_server(received: list[int]) -> None:
    """A process that continues stops at the first signal."""
    delay = SignalDelay(lambda *_: pytest.fail("it has ended"))
    delay.install_handlers()
    delay.end()
    stop()
    assert received == [signal.SIGTERM]


@pytest.mark.processes
def test_a_server_that_has_ended_receives_nothing() -> None:
    """The server's handler would raise while Python waits for the preparation.

    Python would then print a traceback.
    """
    program = """
import os, signal, sys, threading
from gossamer.peers.sdk.contrib.signals import SignalDelay

def prepare(pass_on, _):
    def wait():
        threading.main_thread().join()
        pass_on()
    threading.Thread(target=wait).start()

signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
SignalDelay(prepare).install_handlers()
os.kill(os.getpid(), signal.SIGTERM)
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
