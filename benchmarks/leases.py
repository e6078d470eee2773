"""Measure a peer with thousands of Eureka clients, which register and renew their leases.

    python benchmarks/leases.py                        # this checkout alone
    python benchmarks/leases.py --against ../before    # another checkout beside it

A peer gets 10,000 instances of 100 services; each renews its lease every 30 s, and 100 more
register every second.
Each call has its own connection, since Eureka's clients close theirs after 30 s.
At the end, another peer shows whether the mesh has all instances.
The called peer has the first core for itself.

The figures are:

- filling: registrations per second from 64 simultaneous clients.
- processor: processor time of the called peer, while leases are renewed and instances register.
- lag: the duration of passes of its event loop; new input has to wait for their end.
- ping: the round trip of pings of the mesh's protocol, which another process sends.
- failed: calls without the answer that Eureka's clients expect.
- lost: instances that the other peer does not have at the end.
"""

import argparse
import json
import os
import re
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from urllib.request import urlopen

import trio
from checkouts import HERE, Side, cpu, quantile
from pings import Pinger

from gossamer.cli.bench.peer_processes import PeerProcess

SERVICES = [f"leased-{number:02}" for number in range(100)]
RENEWED_EVERY = 30.0
# Simultaneous clients while the peer is filled.
FILLING = 64
_CENTER = "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo"


class Clients:
    """Clients of Eureka, each with one instance."""

    def __init__(self, http: str) -> None:
        host, _, port = http.rpartition(":")
        self._address = host, int(port)
        self.number = 0
        self.failed = 0

    async def register(self) -> None:
        """Register one more instance."""
        number = self.number
        self.number += 1
        service = SERVICES[number % len(SERVICES)]
        host = f"10.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}"
        instance = {
            "instanceId": f"i{number:05}",
            "hostName": host,
            "app": service.upper(),
            "ipAddr": host,
            "status": "UP",
            "port": {"$": 8080, "@enabled": "true"},
            "securePort": {"$": 443, "@enabled": "false"},
            "dataCenterInfo": {"@class": _CENTER, "name": "MyOwn"},
            "leaseInfo": {"renewalIntervalInSecs": 30, "durationInSecs": 90},
            "metadata": {"management.port": "8080"},
            "homePageUrl": f"http://{host}:8080/",
            "vipAddress": service,
        }
        body = json.dumps({"instance": instance})
        await self._call(f"POST /eureka/apps/{service.upper()}", body, b"204")

    async def renew(self, number: int) -> None:
        """Renew the lease of an instance."""
        app = SERVICES[number % len(SERVICES)].upper()
        await self._call(f"PUT /eureka/apps/{app}/i{number:05}?status=UP", "", b"200")

    async def _call(self, request: str, body: str, expected: bytes) -> None:
        head = (
            f"{request} HTTP/1.1\r\nHost: peer\r\nConnection: close\r\nContent-Length: {len(body)}"
        )
        answer = b""
        try:
            with trio.fail_after(10):
                stream = await trio.open_tcp_stream(*self._address)
                async with stream:
                    await stream.send_all(f"{head}\r\n\r\n{body}".encode())
                    answer = await stream.receive_some()
        except (OSError, trio.BrokenResourceError, trio.TooSlowError):
            pass
        self.failed += answer[9:12] != expected


async def fill(clients: Clients, instances: int) -> None:
    """Register `instances` instances as fast as the peer accepts them."""

    async def register_next() -> None:
        while clients.number < instances:
            await clients.register()

    async with trio.open_nursery() as nursery:
        for _ in range(FILLING):
            nursery.start_soon(register_next)


async def live(clients: Clients, registrations: float, seconds: float) -> None:
    """Renew all leases at equal intervals, and register further instances."""
    began, renewed, registered = trio.current_time(), 0.0, 0.0
    async with trio.open_nursery() as nursery:
        while (passed := trio.current_time() - began) < seconds:
            while registered < passed * registrations:
                nursery.start_soon(clients.register)
                registered += 1
            while renewed < passed * clients.number / RENEWED_EVERY:
                nursery.start_soon(clients.renew, int(renewed) % clients.number)
                renewed += 1
            await trio.sleep(0.005)


def passes(http: str) -> Iterator[tuple[float, float]]:
    """Yield bounds in seconds, each with the number of passes of the event loop below it."""
    with urlopen(f"http://{http}/metrics") as answer:
        metrics = answer.read().decode()
    for bound, count in re.findall(r'gossamer_loop_lag_seconds_bucket{le="(.*?)"} (\S+)', metrics):
        yield float(bound), float(count)


def measure(
    side: Side, *, instances: int, registrations: float, seconds: float
) -> dict[str, float]:
    """Run the measurement, and return the figures by label."""
    own, *others = sorted(os.sched_getaffinity(0))
    start = partial(PeerProcess, python=side.python, source=side.root / "src")
    called = start("called", http="127.0.0.1:0")
    processes = [called]
    try:
        other = start("other", called.address)
        processes.append(other)
        if others:
            os.sched_setaffinity(called.pid, {own})
            os.sched_setaffinity(0, others)
        assert called.http is not None
        clients, pinger = Clients(called.http), Pinger(called.address)
        began = time.monotonic()
        trio.run(fill, clients, instances)
        filled = time.monotonic() - began

        before, busy = dict(passes(called.http)), cpu(called.pid)

        async def both() -> None:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.to_thread.run_sync, pinger.keep_on, seconds)
                nursery.start_soon(live, clients, registrations, seconds)

        trio.run(both)
        busy = (cpu(called.pid) - busy) / seconds
        lags = {bound: count - before[bound] for bound, count in passes(called.http)}
        time.sleep(2.0)  # the last registrations still spread
        found = other.ask("count")["instances"]
    finally:
        for process in processes:
            process.end()
        os.sched_setaffinity(0, {own, *others})
    rare = lags[float("inf")] * 0.999
    return {
        "filling, registrations a second": instances / filled,
        "processor, %": 100 * busy,
        "lag, p99.9, at most, ms": 1000 * min(each for each, n in lags.items() if n >= rare),
        "ping, p99, ms": quantile(pinger.round_trips(), 0.99),
        "instances in the end": clients.number,
        "failed": clients.failed,
        "lost": clients.number - found,
    }


def main() -> None:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--instances", type=int, default=10_000)
    parser.add_argument(
        "--registrations", type=float, default=100.0, help="registrations per second"
    )
    parser.add_argument("--seconds", type=float, default=90.0)
    given = parser.parse_args()
    sides = [Side("here", HERE.parent)]
    if given.against is not None:
        sides.insert(0, Side("before", given.against.resolve()))
    tables = [
        measure(
            side,
            instances=given.instances,
            registrations=given.registrations,
            seconds=given.seconds,
        )
        for side in sides
    ]
    sys.stdout.write(" " * 45 + "".join(f"{side.label:>12}" for side in sides) + "\n")
    for label in tables[0]:
        sys.stdout.write(f"{label:45}{''.join(f'{table[label]:12.1f}' for table in tables)}\n")


if __name__ == "__main__":
    main()
