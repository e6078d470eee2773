"""Measure lookups from several threads while the registry changes.

    python -m benchmarks threads
    python -m benchmarks threads --threads 8 --changes 500 --pause 0

One peer has 100 services with 10 instances each. Its event loop changes one instance after
another. Each thread looks up all services ten times, and then pauses, like a program that waits
for I/O.
There are no locks: the peer replaces the answer for a service as a whole.

Python runs one thread at a time. Without pauses, the peer's event loop gets only its share of the
time, and makes fewer changes.
"""

import threading
import time
from dataclasses import dataclass

import trio

from benchmarks.support.options import argument_parser
from gossamer import Peer, PeerConfig, open_peer

SERVICES = [f"s{number}" for number in range(100)]
INSTANCES = 10


@dataclass
class Reader:
    """One thread, with the number of its lookups."""

    pause: float
    lookups: int = 0

    def read(self, peer: Peer, stop: threading.Event) -> None:
        """Look up all services until `stop` is set."""
        while not stop.is_set():
            for _ in range(10):
                for service in SERVICES:
                    found = peer.lookup(service)
                    assert len(found) == INSTANCES, found
            self.lookups += 10 * len(SERVICES)
            time.sleep(self.pause)


async def change(peer: Peer, rate: int, seconds: float) -> int:
    """Change `rate` instances per second, and return the number of changes."""
    began, done = trio.current_time(), 0
    while (passed := trio.current_time() - began) < seconds:
        # At most 20 ms' worth of changes in one step, so that the event loop does not block.
        for number in range(done, min(int(rate * passed), done + rate // 50)):
            place = number % (len(SERVICES) * INSTANCES)
            service, port = SERVICES[place % len(SERVICES)], 1 + place // len(SERVICES)
            peer.register(service, port=port, weight=1 + number % 1000)
            done += 1
        await trio.sleep(0.005)
    return done


async def measure(threads: int, rate: int, seconds: float, pause: float) -> None:
    """Print the changes per second, and the lookups per second of each thread."""
    async with open_peer(PeerConfig(name="a", bind="127.0.0.1:0")) as peer:
        for service in SERVICES:
            for port in range(1, INSTANCES + 1):
                peer.register(service, port=port)
        stop, readers = threading.Event(), [Reader(pause) for _ in range(threads)]
        async with trio.open_nursery() as nursery:
            for reader in readers:
                nursery.start_soon(trio.to_thread.run_sync, reader.read, peer, stop)
            changes = await change(peer, rate, seconds)
            stop.set()
    print(f"{changes / seconds:,.0f} changes a second; lookups a second in each thread:")
    print(*(f"{reader.lookups / seconds:,.0f}" for reader in readers), sep="  ")


def main() -> None:
    """Measure with the options of the command line."""
    parser = argument_parser(__doc__)
    parser.add_argument("--threads", type=int, default=4)
    parser.add_argument("--changes", type=int, default=1000, help="changes per second")
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--pause", type=float, default=0.005, help="seconds after 1,000 lookups")
    given = parser.parse_args()
    trio.run(measure, given.threads, given.changes, given.seconds, given.pause)


if __name__ == "__main__":
    main()
