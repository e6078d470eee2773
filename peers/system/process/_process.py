"""The process in which a peer runs: its garbage collector, and its forks.

A forked process has copies of a peer's sockets and locks. The copy of a socket would keep its
port, or a client's connection, after the peer has closed it; the copy of a lock would keep a data
directory. So a forked process closes them.
"""

import gc
import os
import socket
from contextlib import suppress
from typing import Any

import trio

from gossamer.peers.inputs.forks import when_forked

# The number of new objects before Python searches them for garbage; then the number of these
# searches before one of older objects, and the number of those before one of all objects.
# So a search of the older ones has about 10,000 objects, and takes 10 ms, also in a large join.
_THRESHOLDS = 3_000, 1, 2_500


def collect_rarely() -> None:
    """Make Python's garbage collector run rarely, and skip all present objects.

    A full collection looks at every object. With thousands of connections or instances it takes
    50 ms and more, in which a peer answers no ping. It finds almost nothing, because a peer's
    objects have hardly any reference cycles. Nor has a start, so what it leaves behind stays:
    searching it would take 20 ms.
    Call this only in a process that runs nothing but a peer.
    """
    gc.freeze()
    gc.set_threshold(*_THRESHOLDS)


def close_when_forked[AnySocket: (socket.socket, trio.socket.SocketType)](
    opened: AnySocket,
) -> AnySocket:
    """Close the copies of a socket in forked processes; return the socket."""
    return when_forked(opened, _close)


# Unlike `close`, this does not call trio, whose loop belongs to the other process.
def _close(opened: socket.socket | trio.socket.SocketType) -> None:
    descriptor = opened.detach()
    if descriptor >= 0:
        os.close(descriptor)


# trio would give its next blocking call, such as a DNS query, to an idle thread of the parent. It
# forgets these itself only in Python's hook, which uWSGI does not run. The attributes are private.
def _forget_idle_threads(library: Any) -> None:
    with suppress(AttributeError):
        library._core._thread_cache.THREAD_CACHE._idle_workers.clear()


when_forked(trio, _forget_idle_threads)
