"""Pulses on real sockets, which need neither the other process nor a timer of the loop."""

import socket
import sys
from contextlib import asynccontextmanager
from math import inf
from pathlib import Path
from select import select

import pytest
import trio
from virtual.whole_peers import until

from gossamer.peers.runtime.network._frames import FrameStream
from gossamer.peers.runtime.network._pulses import link_of

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has pulses"),
]


def open_descriptors():
    return len([*Path("/proc/self/fd").iterdir()])


@asynccontextmanager
async def open_lifeline():
    """Yield the link of the end that sends pulses, the stream of each end, and the other link."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ends = socket.create_connection(listener.getsockname()), listener.accept()[0]
    far, near = (trio.SocketStream(trio.socket.from_stdlib_socket(end)) for end in ends)
    async with near, far, trio.open_nursery() as nursery:
        link, far_link = (link_of(end, nursery, lambda: None) for end in (near, far))
        if link is None:
            pytest.skip("this system has no timerfd")
        yield link, near, far, far_link
        nursery.cancel_scope.cancel()


async def test_the_kernel_acknowledges_pulses_and_wakes_its_process_only_for_the_end():
    async with open_lifeline() as (link, near, far, far_link):
        far_link.ignore_pulses()
        assert link.heard() > 0
        for _ in range(3):
            before = link.heard()
            link.pulse()
            await until(lambda before=before: link.heard() > before, 10)
        for _ in range(4 * 120):  # those of a whole lifeline
            link.pulse()
        assert select([far.socket], [], [], 0.05)[0] == []

        await near.aclose()
        with trio.fail_after(10):
            assert await FrameStream(far).receive() is None


@pytest.mark.parametrize("platform", ["darwin", "freebsd14", "win32"])
async def test_other_systems_have_no_link_even_with_a_timerfd(monkeypatch, platform):
    near, far = trio.socket.socketpair()
    with near, far, monkeypatch.context() as patch:
        stream = trio.SocketStream(near)
        patch.setattr(sys, "platform", platform)
        assert link_of(stream, None, lambda: None) is None


async def test_the_timer_is_no_deadline_of_the_loop_and_ends_with_the_stream():
    descriptors, calls, deadlines = open_descriptors(), trio.Semaphore(0), []

    class Deadlines(trio.abc.Instrument):
        def before_io_wait(self, timeout):
            deadlines.append(trio.lowlevel.current_statistics().seconds_to_next_deadline)

    async with open_lifeline() as (link, *_):
        trio.lowlevel.add_instrument(Deadlines())
        link.repeat(0.01, lambda _: calls.release())
        for _ in range(3):
            await calls.acquire()
    assert set(deadlines) == {inf}
    assert open_descriptors() == descriptors
