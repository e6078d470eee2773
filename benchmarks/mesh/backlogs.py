"""Measure how a real replica catches up over a slow link; it needs root, nftables and `tc`.

    python -m benchmarks backlogs
    python -m benchmarks backlogs --receiver DIR    # DIR is another checkout

The writer has an uplink of 2 Mbit/s. Each second, it writes 40 kB and registers an instance.
After 10 s, it also imports 3 MB. All values are random bytes.
Each line has the receiver's traffic, the age of the oldest instance that it lacked, and its marks.
"""

import io
import random
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, redirect_stdout
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from real.lab import open_network_lab
from real.lab_peers import LabPeer
from real.processes import eventually

from benchmarks.mesh.transfers import counter, reno_host, start
from benchmarks.support.checkouts import ROOT
from benchmarks.support.options import argument_parser

_SLOW_LINK = "tc qdisc add dev eth0 root tbf rate 2mbit burst 16kb latency 200ms"
_PERIOD = 10


def put(peer: LabPeer, key: str, size: int) -> None:
    """Write a random value; call it on the peer's host."""
    with closing(HTTPConnection(peer.http)) as connection:
        headers = {"Content-Type": "application/octet-stream"}
        connection.request("PUT", f"/v1/kv/{key}", random.randbytes(size), headers)
        response = connection.getresponse()
        assert response.status < 300, response.read()


def measure(writer: LabPeer, receiver: LabPeer, seconds: int, keys: int) -> Iterator[str]:
    """Write, and yield a line for each period."""
    registered_at: list[float] = []
    for first in range(0, seconds, _PERIOD):
        before = counter([receiver], "stream_bytes_received")
        began, delay, marks = time.monotonic(), 0.0, set[str]()
        if first == _PERIOD:
            for number in range(15):
                writer.host.call(partial(put, writer, f"imported/{number}", 200_000))
        for second in range(first, first + _PERIOD):
            due = time.monotonic() + 1
            writer.host.call(partial(put, writer, f"busy/{second % keys}", 40_000))
            writer.ask("PUT", f"/v1/services/ticks/instances/i{second}", {"port": 1000 + second})
            registered_at.append(time.monotonic())
            time.sleep(max(0, due - time.monotonic()))
            if lacked := registered_at[len(receiver.lookup("ticks")) :]:
                delay = max(delay, time.monotonic() - lacked[0])
            marks.update(receiver.reasons())
        received, now = counter([receiver], "stream_bytes_received") - before, time.monotonic()
        yield (
            f"{now - registered_at[0]:4.0f} s {received / (now - began) / 1000:5.0f} kB/s"
            f" {delay:4.0f} s behind {' '.join(sorted(marks))}"
        )


def main() -> None:
    """Start two peers, and measure."""
    parser = argument_parser(__doc__)
    parser.add_argument("--writer", type=Path, default=ROOT, help="its checkout")
    parser.add_argument("--receiver", type=Path, default=ROOT, help="its checkout")
    parser.add_argument("--seconds", type=int, default=90)
    parser.add_argument("--keys", type=int, default=1, help="the writer rewrites these in turn")
    options = parser.parse_args()
    out = sys.stdout
    with (
        tempfile.TemporaryDirectory() as directory,
        redirect_stdout(io.StringIO()),  # the logs of the peers
        open_network_lab(Path(directory)) as lab,
    ):
        writer = start(options.writer, reno_host(lab), "writer", "home", [])
        receiver = start(options.receiver, reno_host(lab), "receiver", "home", [writer])
        eventually(lambda: receiver.is_calm(2), 60)
        writer.host.run(*_SLOW_LINK.split()).check_returncode()
        for line in measure(writer, receiver, options.seconds, options.keys):
            out.write(f"{line}\n")
            out.flush()


if __name__ == "__main__":
    main()
