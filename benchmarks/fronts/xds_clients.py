"""Measure what a peer needs for many clients of Envoy's protocol, and how soon they have a change.

    python -m benchmarks xds_clients

1,000 clients with a stream each follow 100 services at one peer, as programs with gRPC do, and
instances change at another peer. The table has what the followed peer needs for that, and how long
it takes to answer pings, before the changes and with them.
"""

import json
import re
import sys
import tempfile
import time
from bisect import bisect_left
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPConnection
from multiprocessing import get_context
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from real.ports import free_port
from real.processes import Peers, RunningPeer, eventually

from benchmarks.support.options import argument_parser
from benchmarks.support.pings import Pinger
from benchmarks.support.processes import cpu
from benchmarks.support.report import quantile

# In seconds.
LIMIT = 30.0
# Each is a new Python, since the library of gRPC does not work in a copy of this process.
spawning = get_context("spawn")

Rows = list[tuple[str, str]]


def print_rows(rows: Rows) -> None:
    """Print a table."""
    sys.stdout.write("".join(f"  {label:52}{figure}\n" for label, figure in rows))
    sys.stdout.flush()


def start_peers(directory: Path, stack: ExitStack) -> tuple[RunningPeer, RunningPeer, int]:
    """Return a peer that clients follow, another one, and the port for xDS of the first."""
    peers, port = Peers(directory, stack), free_port()
    followed = peers.start("followed", "--xds", f"127.0.0.1:{port}")
    return followed, peers.start("other", "--join", followed.gossip), port


def show(seconds: Sequence[float]) -> str:
    """Return the median and the longest time."""
    return f"{1000 * quantile([*seconds], 0.5):.1f} ms, at most {1000 * max(seconds):.1f} ms"


_STREAM = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources"
# Clients that begin at the same time.
_AT_ONCE = 50
# In seconds: how long clients may take for the last changes.
_LATEST = 5.0
# Each change gives an instance the next port.
_FIRST_PORT = 10_000

Heard = list[tuple[int, float]]
"""The ports that a client heard of, and when."""


def follow(xds: int, clients: int, services: int, told: Connection) -> None:
    """Follow a service with each client, until told to end; then tell what they heard."""
    import asyncio

    import grpc.aio

    from gossamer.peers.fronts.xds._messages import (
        ClusterLoadAssignment,
        DiscoveryRequest,
        DiscoveryResponse,
    )

    names = "listener.v3.Listener", "route.v3.RouteConfiguration", "cluster.v3.Cluster"
    endpoints = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
    kinds = [*(f"type.googleapis.com/envoy.config.{name}" for name in names), endpoints]
    heard: list[Heard] = [[] for _ in range(clients)]
    size = 0

    async def ask(stream: Any, service: str, kind: str, **fields: str) -> None:
        await stream.write(DiscoveryRequest(type_url=kind, resource_names=[service], **fields))

    async def hear(stream: Any, service: str) -> Any:
        """Return the next response, and acknowledge it."""
        found = await stream.read()
        accepted = {"version_info": found.version_info, "response_nonce": found.nonce}
        await ask(stream, service, found.type_url, **accepted)
        return found

    async def begin(service: str, room: asyncio.Semaphore) -> Any:
        # Else all clients of this process share a connection.
        options = [("grpc.use_local_subchannel_pool", 1)]
        channel = grpc.aio.insecure_channel(f"127.0.0.1:{xds}", options=options)
        messages = DiscoveryRequest.SerializeToString, DiscoveryResponse.FromString
        stream: Any = channel.stream_stream(_STREAM, *messages)()
        async with room:
            for kind in kinds:
                await ask(stream, service, kind)
                await hear(stream, service)
        return stream

    async def listen(stream: Any, service: str, ports: Heard) -> None:
        nonlocal size
        while True:
            found = await hear(stream, service)
            size += found.ByteSize()
            if found.type_url == endpoints:
                (group,) = ClusterLoadAssignment.FromString(found.resources[0].value).endpoints
                port = group.lb_endpoints[0].endpoint.address.socket_address.port_value
                ports.append((port, time.monotonic()))

    async def main() -> None:
        room = asyncio.Semaphore(_AT_ONCE)
        followed = [f"service-{number % services}" for number in range(clients)]
        streams = await asyncio.gather(*(begin(service, room) for service in followed))
        tasks = [asyncio.create_task(each) for each in map(listen, streams, followed, heard)]
        told.send("ready")
        await asyncio.to_thread(told.recv)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    asyncio.run(main())
    told.send((heard, size))


def change(peer: RunningPeer, services: int, rate: int, seconds: float) -> list[float]:
    """Change the instances of all services in turn; return when each change began."""
    connection = HTTPConnection(peer.http, timeout=LIMIT)
    began, times = time.monotonic(), []
    for number in range(int(rate * seconds)):
        time.sleep(max(0.0, began + number / rate - time.monotonic()))
        times.append(time.monotonic())
        body = json.dumps({"port": _FIRST_PORT + number, "address": "127.0.0.1"})
        path = f"/v1/services/service-{number % services}/instances/one"
        connection.request("PUT", path, body)
        answer = connection.getresponse()
        assert answer.status == 200, answer.read()
        answer.read()
    connection.close()
    return times


def delays(changes: Sequence[float], heard: Sequence[Heard], services: int) -> list[float]:
    """Return the seconds from each change until the last client of its service had it."""
    found = []
    for number, began in enumerate(changes):
        # If the next change of the service has overtaken this one, that counts.
        change = _FIRST_PORT + number, 0.0
        followers = heard[number % services :: services]
        if any(each[-1:] < [change] for each in followers):
            sys.exit(
                f"A client did not hear of a change within {_LATEST} s; the machine is too busy."
            )
        found.append(max(each[bisect_left(each, change)][1] for each in followers) - began)
    return found


def missed(peer: RunningPeer) -> float:
    """Return how many pings of a peer had no answer in time."""
    with urlopen(f"http://{peer.http}/metrics") as answer:
        text = answer.read().decode()
    return sum(map(float, re.findall(r"^gossamer_probes_total{.+?} (.+)$", text, re.MULTILINE)))


def measure(directory: Path, clients: int, services: int, rate: int, seconds: float) -> Rows:
    """Change instances that many clients follow."""
    with ExitStack() as stack:
        followed, other, xds = start_peers(directory, stack)
        for number in range(services):
            other.register(f"service-{number}", "one", port=1, address="127.0.0.1")
        eventually(lambda: followed.lookup(f"service-{services - 1}"), LIMIT)
        ours, theirs = spawning.Pipe()
        arguments = xds, clients, services, theirs
        process = spawning.Process(target=follow, args=arguments, daemon=True)
        process.start()
        stack.callback(process.kill)
        assert ours.poll(2 * LIMIT), "the clients cannot begin"
        ours.recv()

        pinger = Pinger(followed.gossip)
        pinger.ping()
        pinger.listen(time.monotonic() + 1)  # for the epoch

        def ping(seconds: float) -> None:
            pinger.keep_on(seconds)
            pinger.listen(time.monotonic() + 1)

        ping(5)
        quiet = len(pinger.round_trips())
        late, busy, began = missed(other), cpu(followed.process.pid), time.monotonic()
        with ThreadPoolExecutor() as pool:
            pinging = pool.submit(ping, seconds)
            changes = change(other, services, rate, seconds)
            took = time.monotonic() - began
            busy = cpu(followed.process.pid) - busy
            pinging.result()
        late = missed(other) - late
        time.sleep(_LATEST)
        ours.send("end")
        heard, size = ours.recv()
    pings = [each / 1000 for each in pinger.round_trips()]
    return [
        ("changes a second", f"{len(changes) / took:.0f}"),
        ("CPU time of the peer in a second", f"{1000 * busy / took:.0f} ms"),
        ("CPU time of the peer for a change", f"{1000 * busy / len(changes):.1f} ms"),
        ("messages to the clients in a second", f"{size / took / 1000:.0f} kB"),
        ("a change is at its last client after", show(delays(changes, heard, services))),
        ("answers to pings before the changes", show(pings[1:quiet])),
        ("answers to pings with the changes", show(pings[quiet:])),
        ("pings of the other peer without an answer in time", f"{late:.0f}"),
    ]


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--clients", type=int, default=1000)
    parser.add_argument("--services", type=int, default=100)
    parser.add_argument("--changes", type=int, default=100, help="in a second")
    parser.add_argument("--seconds", type=float, default=20.0, help="with changes")
    given = parser.parse_args()
    # Each service has a client.
    services = min(given.services, given.clients)
    with tempfile.TemporaryDirectory() as name:
        print_rows(measure(Path(name), given.clients, services, given.changes, given.seconds))


if __name__ == "__main__":
    main()
