"""Measure a peer that serves many clients of Nacos over gRPC.

    python -m benchmarks nacos_clients

All clients run in one program, with a connection each. Each registers its instances, asks every
5 seconds whether its connection is healthy, and subscribes to the first service. Then one instance
of that service changes again and again. A second peer pings the first one meanwhile.

The figures are:

- registered: the time until all clients are connected and registered, and the CPU time;
- memory: what the peer needs for that;
- idle: the CPU time of the peer in a second without changes;
- all know: the time from the request that changes an instance until the last client has the push;
- pings: how long the first peer took for the slowest answer to a ping of the second one, and how
  many pings it did not answer in time.
"""

import argparse
import asyncio
import re
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import grpc
from real.processes import Peers
from vendors.nacos_programs import nacos_port
from vendors.nacos_wire import OWN_CONNECTION, REQUEST, STREAM, encode

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu, memory
from benchmarks.support.report import quantile

# In seconds.
LONGEST = 60.0
IDLE = 10.0
HEALTH = 5.0
# The clients that connect at the same time.
AT_ONCE = 50
GROUP = {"namespace": "public", "groupName": "DEFAULT_GROUP"}


class Client:
    """A client with a connection of its own."""

    def __init__(self, netloc: str, number: int, service: str, instances: int) -> None:
        self._channel = grpc.aio.insecure_channel(netloc, options=OWN_CONNECTION)
        self._request = self._channel.unary_unary(REQUEST)
        self._stream: Any = self._channel.stream_stream(STREAM)()
        self._service = service
        self._ip = f"10.0.{number // 250}.{number % 250 + 1}"
        self._ports = range(8000, 8000 + instances)
        self.build = ""
        """The last build of the followed service that the client heard of."""
        self.hears = asyncio.Event()

    async def start(self, followed: str) -> None:
        """Connect, register, and follow a service."""
        await self._call("ServerCheckRequest", {})
        setup = {"clientVersion": "Nacos-Python-Client:v3.2.0", "abilityTable": {}}
        await self._stream.write(encode("ConnectionSetupRequest", setup))
        await self._stream.read()  # The server has set up the connection.
        await self.register("first")
        asked = {**GROUP, "serviceName": followed, "subscribe": True, "clusters": ""}
        await self._call("SubscribeServiceRequest", asked)

    async def register(self, build: str) -> None:
        """Register all instances, the first one with this build."""
        instances = [
            {"ip": self._ip, "port": port, "metadata": {"build": build} if port == 8000 else {}}
            for port in self._ports
        ]
        body = {**GROUP, "serviceName": self._service, "type": "batchRegisterInstance"}
        await self._call("BatchInstanceRequest", {**body, "instances": instances})

    async def listen(self) -> None:
        """Answer pushes until cancelled."""
        while (push := await self._stream.read()) is not grpc.aio.EOF:
            number = re.search(rb'"requestId": ?"(.*?)"', push)
            if number is not None:
                answer = {"requestId": number[1].decode(), "resultCode": 200}
                await self._stream.write(encode("NotifySubscriberResponse", answer))
            self.build = b" ".join(re.findall(rb'"build": ?"(\d+)"', push)).decode()
            self.hears.set()

    async def check(self) -> None:
        """Ask again and again whether the connection is healthy."""
        while True:
            await asyncio.sleep(HEALTH)
            await self._call("HealthCheckRequest", {})

    async def _call(self, kind: str, body: object) -> None:
        answer = await self._request(encode(kind, body), timeout=LONGEST)
        assert b'"success": true' in answer or b'"success":true' in answer, answer


async def measure(given: argparse.Namespace, netloc: str, pid: int) -> dict[str, float]:
    """Return the figures by their labels."""
    services = [f"service-{number}" for number in range(given.services)]
    each = given.instances // given.clients
    clients = [
        Client(netloc, number, services[number % len(services)], each)
        for number in range(given.clients)
    ]
    room, before = asyncio.Semaphore(AT_ONCE), memory(pid).private

    tasks = []

    async def start(client: Client) -> None:
        async with room:
            await client.start(services[0])
        tasks.extend(asyncio.create_task(act()) for act in (client.listen, client.check))

    busy, began = cpu(pid), time.monotonic()
    await asyncio.gather(*map(start, clients))
    figures = {
        "registered, s": time.monotonic() - began,
        "registered, CPU time, s": cpu(pid) - busy,
    }
    await asyncio.sleep(IDLE)
    figures["memory, MiB"] = memory(pid).private - before
    busy = cpu(pid)
    await asyncio.sleep(IDLE)
    figures["idle, CPU time, ms a second"] = 1000 * (cpu(pid) - busy) / IDLE

    async def hear(client: Client, build: str) -> None:
        while build not in client.build.split():
            client.hears.clear()
            await client.hears.wait()

    delays, costs = [], []
    for number in range(given.changes):
        busy, began = cpu(pid), time.monotonic()
        await clients[0].register(str(number))
        async with asyncio.timeout(LONGEST):
            await asyncio.gather(*(hear(each, str(number)) for each in clients))
        delays.append(1000 * (time.monotonic() - began))
        costs.append(1000 * (cpu(pid) - busy))
    for task in tasks:
        task.cancel()
    figures["all know, median, ms"] = quantile(delays, 0.5)
    figures["all know, longest, ms"] = max(delays)
    figures["CPU time for a change, ms"] = quantile(costs, 0.5)
    return figures


def pings(http: str) -> dict[str, float]:
    """Return how a peer's pings were answered, from its metrics."""
    with urlopen(f"http://{http}/metrics") as answer:
        text = answer.read().decode()
    name = "gossamer_probe_round_trip_seconds_bucket"
    found = re.findall(rf'^{name}{{le="(.+?)"}} (.+)$', text, re.MULTILINE)
    slowest = next(bound for bound, count in found if count == found[-1][1])
    missed = re.findall(r"^gossamer_probes_total{.+?} (.+)$", text, re.MULTILINE)
    return {
        "pings": float(found[-1][1]),
        "pings, slowest answer, at most ms": 1000 * float(slowest),
        "pings without an answer in time": sum(map(float, missed)),
    }


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--clients", type=int, default=500)
    parser.add_argument("--instances", type=int, default=5000, help="of all clients together")
    parser.add_argument("--services", type=int, default=100)
    parser.add_argument("--changes", type=int, default=20)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        peers, port = Peers(Path(name), stack), nacos_port()
        first = peers.start("first", "--nacos", f"127.0.0.1:{port}")
        second = peers.start("second", "--join", first.gossip)
        netloc = f"127.0.0.1:{port + 1000}"
        figures = asyncio.run(measure(given, netloc, first.process.pid))
        figures |= pings(second.http)
    for label, figure in figures.items():
        sys.stdout.write(f"{label:40}{figure:10.1f}\n")


if __name__ == "__main__":
    main()
