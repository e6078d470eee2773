"""A cable that delays, loses, duplicates and reorders frames: `relay.py ONE_END OTHER_END`.

It runs as a process in its own namespace and copies frames between two interfaces. Its standard
input gives the faults of each direction, as lines of JSON.
"""

import heapq
import json
import random
import selectors
import socket
import sys
import time
from dataclasses import dataclass
from itertools import count
from typing import Final

_ALL_PROTOCOLS: Final = 0x0003
_IGNORE_OUTGOING: Final = 23
_SOL_PACKET: Final = 263
_FRAME: Final = 65_536
# The capacity of the cable in frames; it drops any more, as every queue does.
_WAITING: Final = 10_000
# In seconds: the longest queue before a cable of limited rate.
_QUEUE: Final = 0.3


@dataclass(slots=True)
class Shape:
    """The faults of one direction; delays are in seconds, the others are shares of all frames."""

    delay: float = 0.0
    jitter: float = 0.0
    loss: float = 0.0
    duplicate: float = 0.0
    rate: float = 0.0
    """Bytes a second; 0 means any number."""


def _end(interface: str) -> socket.socket:
    end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ALL_PROTOCOLS))
    end.setsockopt(_SOL_PACKET, _IGNORE_OUTGOING, 1)
    end.bind((interface, 0))
    end.setblocking(False)
    return end


def _say_ready() -> None:
    sys.stdout.write("ready\n")
    sys.stdout.flush()


def main(interfaces: tuple[str, str]) -> None:
    """Copy frames until standard input ends."""
    ends = [_end(interface) for interface in interfaces]
    shapes = [Shape(), Shape()]
    waiting: list[tuple[float, int, int, bytes]] = []
    free_at = [0.0, 0.0]
    order = count()
    rng = random.Random(1)
    selector = selectors.DefaultSelector()
    for number, end in enumerate(ends):
        selector.register(end, selectors.EVENT_READ, number)
    selector.register(sys.stdin, selectors.EVENT_READ, None)
    _say_ready()
    while True:
        pause = max(0.0, waiting[0][0] - time.monotonic()) if waiting else None
        for key, _ in selector.select(pause):
            if key.data is None:
                line = sys.stdin.readline()
                if not line:
                    return
                shapes = [Shape(**shape) for shape in json.loads(line)]
                _say_ready()
                continue
            frame = ends[key.data].recv(_FRAME)
            shape = shapes[key.data]
            if rng.random() < shape.loss or len(waiting) >= _WAITING:
                continue
            leaves = max(free_at[key.data], time.monotonic())
            if leaves > time.monotonic() + _QUEUE:
                continue
            free_at[key.data] = leaves = leaves + (len(frame) / shape.rate if shape.rate else 0)
            for _ in range(2 if rng.random() < shape.duplicate else 1):
                at = leaves + shape.delay + rng.random() * shape.jitter
                heapq.heappush(waiting, (at, next(order), 1 - key.data, frame))
        while waiting and waiting[0][0] <= time.monotonic():
            _, _, towards, frame = heapq.heappop(waiting)
            try:
                ends[towards].send(frame)
            except OSError:
                pass  # that end is down, or its queue is full: the frame is lost


if __name__ == "__main__":
    main((sys.argv[1], sys.argv[2]))
