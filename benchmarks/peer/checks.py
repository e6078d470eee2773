"""Measure the cost of health checks for a peer: 1,000 and 10,000 instances, each every 10 s.

    python -m benchmarks checks
    python -m benchmarks checks --instances 5000 --kind tcp

All instances are one program with one port, on another core than the peer, if there is one.

The figures are:

- CPU: CPU time of the peer, in percent of one core.
- runs: finished checks per second; it should be a tenth of the instances.
- lag: the duration of passes of the peer's event loop; new input has to wait for their end.
- down: instances that are not `UP` at the end, although their service answers.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from urllib.request import urlopen

import trio

from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu
from gossamer.cli.bench.peer_processes import PeerProcess

INTERVAL = 10
# Clients that register at the same time.
REGISTERING = 16
# One thread and no library, so that it needs little CPU time.
SERVER = """
import socket
listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
print(listener.getsockname()[1], flush=True)
while True:
    stream, _ = listener.accept()
    try:
        if stream.recv(4096):
            stream.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: 2\\r\\n\\r\\nok")
    except OSError:
        pass
    stream.close()
"""


async def register(
    http: str, port: int, kind: str, instances: int, interval: float = INTERVAL
) -> None:
    """Register instances of one service."""
    host, _, number = http.rpartition(":")
    check = {"http": "/health"} if kind == "http" else {kind: True}
    body = json.dumps({"port": port, "checks": [{**check, "interval": interval}]})
    left = iter(range(instances))

    async def register_next() -> None:
        for each in left:
            async with await trio.open_tcp_stream(host, int(number)) as stream:
                head = f"PUT /v1/services/checked/instances/{each} HTTP/1.1\r\nHost: peer\r\n"
                head += f"Connection: close\r\nContent-Length: {len(body)}\r\n\r\n"
                await stream.send_all((head + body).encode())
                answer = await stream.receive_some()
                assert answer[9:12] == b"201", answer

    async with trio.open_nursery() as nursery:
        for _ in range(REGISTERING):
            nursery.start_soon(register_next)


def passes(http: str) -> Iterator[tuple[float, float]]:
    """Yield bounds in seconds, each with the number of passes of the event loop below it."""
    with urlopen(f"http://{http}/metrics") as answer:
        metrics = answer.read().decode()
    for bound, count in re.findall(r'gossamer_loop_lag_seconds_bucket{le="(.*?)"} (\S+)', metrics):
        yield float(bound), float(count)


def runs(http: str) -> float:
    """Return the number of finished checks."""
    with urlopen(f"http://{http}/metrics") as answer:
        metrics = answer.read().decode()
    return sum(map(float, re.findall(r"gossamer_check_runs_total{.*?} (\S+)", metrics)))


def measure(kind: str, instances: int, seconds: float) -> dict[str, float]:
    """Run the measurement, and return the figures by label."""
    side = Side("here", ROOT)
    own, *others = sorted(os.sched_getaffinity(0))
    services = subprocess.Popen([sys.executable, "-c", SERVER], stdout=subprocess.PIPE)
    peer = PeerProcess("checking", http="127.0.0.1:0", python=side.python, source=side.root / "src")
    try:
        assert services.stdout is not None
        assert peer.http is not None
        port = int(services.stdout.readline())
        if others:
            os.sched_setaffinity(peer.pid, {own})
            os.sched_setaffinity(services.pid, others)
        trio.run(partial(register, peer.http, port, kind, instances))
        time.sleep(2 * INTERVAL)  # all were checked, and their checks are spread over the interval
        lags, ended, busy = dict(passes(peer.http)), runs(peer.http), cpu(peer.pid)
        time.sleep(seconds)
        busy, ended = cpu(peer.pid) - busy, runs(peer.http) - ended
        lags = {bound: count - lags[bound] for bound, count in passes(peer.http)}
        with urlopen(f"http://{peer.http}/v1/services/checked") as answer:
            up = len(json.load(answer)["instances"])
    finally:
        peer.end()
        services.kill()
        services.wait()
    rare = lags[float("inf")] * 0.999
    return {
        "CPU, %": 100 * busy / seconds,
        "runs a second": ended / seconds,
        "lag, p99.9, at most, ms": 1000 * min(each for each, n in lags.items() if n >= rare),
        "down": instances - up,
    }


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--instances", type=int, nargs="+", default=[1000, 10_000])
    parser.add_argument("--kind", choices=("http", "tcp"), nargs="+", default=["http", "tcp"])
    parser.add_argument("--seconds", type=float, default=30.0)
    given = parser.parse_args()
    sides = [(kind, count) for kind in given.kind for count in given.instances]
    tables = [measure(kind, count, given.seconds) for kind, count in sides]
    heads = "".join(f"{f'{count:,} {kind}':>14}" for kind, count in sides)
    sys.stdout.write(f"{'':28}{heads}\n")
    for label in tables[0]:
        sys.stdout.write(f"{label:28}{''.join(f'{table[label]:14.1f}' for table in tables)}\n")


if __name__ == "__main__":
    main()
