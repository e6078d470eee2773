"""The programs of `fleet`: the web application, the callers, and the services that keep changing.

The variable `FLEET` has the addresses of the two seeds and of the three servers.
"""

import asyncio
import json
import os
import random
import sys
import time
from collections.abc import Awaitable, Callable
from itertools import count
from typing import Any

from gossamer import HttpCheck, PeerConfig, run_in_thread

SERVICE, PORT, DNS_PORT = "orders", 8000, 8600
WAYS = ("fixed list", "by name", "by DNS")
# In seconds.
WORK, CONNECT_TIMEOUT, TIMEOUT, DNS_TIMEOUT = 0.1, 1.0, 10.0, 0.5
CHANGES_PER_SECOND = 20
_OTHER_SERVICES = 10


def _addresses(role: str) -> list[str]:
    addresses: list[str] = json.loads(os.environ["FLEET"])[role]
    return addresses


def _config() -> PeerConfig:
    return PeerConfig(join=_addresses("seeds"))


def wsgi() -> Any:
    """Return a Flask application with the helper and a health check."""
    from flask import Flask

    from gossamer.contrib.flask import register

    def work() -> str:
        time.sleep(WORK)
        return "done"

    app = Flask(__name__)
    app.get("/")(work)
    app.get("/health", endpoint="health")(lambda: "ok")
    register(app, _config(), SERVICE, port=PORT, check=HttpCheck("/health"))
    return app


def keep_changing() -> None:
    """Change the instances of other services, until the process is killed."""
    with run_in_thread(_config()) as peer:
        for number in count():
            service = f"other-{number % _OTHER_SERVICES}"
            peer.register(service, id="one", port=80, metadata={"release": str(number)})
            time.sleep(random.expovariate(CHANGES_PER_SECOND))


async def make_calls() -> None:
    """Call in each way at a fixed rate, and print a line when a call begins and when it ends.

    A line of input has the name of the next phase, and its calls per second.
    """
    import dns.asyncresolver
    import dns.exception
    import httpx

    from gossamer.asyncio import open_peer
    from gossamer.contrib.httpx import async_transport

    resolver = dns.asyncresolver.Resolver(configure=False)
    resolver.nameservers, resolver.port = _addresses("seeds"), DNS_PORT
    resolver.timeout, resolver.lifetime = DNS_TIMEOUT, 4 * DNS_TIMEOUT
    timeout, limits = (
        httpx.Timeout(TIMEOUT, connect=CONNECT_TIMEOUT),
        httpx.Limits(max_connections=None),
    )
    plain = httpx.AsyncClient(timeout=timeout, limits=limits)
    servers, turns, numbers = _addresses("servers"), count(), count()

    async def try_in_turn(addresses: list[str]) -> httpx.Response:
        """Retry as the transport does: if the connection fails, but not after a read timeout."""
        *earlier, last = addresses
        for address in earlier:
            try:
                return await plain.get(f"http://{address}:{PORT}/")
            except httpx.ConnectTimeout, httpx.NetworkError, httpx.RemoteProtocolError:
                continue
        return await plain.get(f"http://{last}:{PORT}/")

    async def by_list() -> httpx.Response:
        first = next(turns) % len(servers)
        return await try_in_turn(servers[first:] + servers[:first])

    async def by_dns() -> httpx.Response:
        answer = await resolver.resolve(f"{SERVICE}.service.gossamer.")
        return await try_in_turn([record.address for record in answer])

    async def call(phase: str, way: str, send: Callable[[], Awaitable[httpx.Response]]) -> None:
        number = next(numbers)

        def record(failure: str) -> None:
            sys.stdout.write(json.dumps([number, phase, way, failure]) + "\n")
            sys.stdout.flush()

        record("unfinished")
        try:
            (await send()).raise_for_status()
        except (httpx.HTTPError, dns.exception.DNSException) as error:
            record(type(error).__name__)
        else:
            record("")

    loop, orders = asyncio.get_running_loop(), [("", 1.0)]
    loop.add_reader(0, lambda: orders.extend(map(json.loads, os.read(0, 4096).splitlines())))
    async with open_peer(_config()) as peer, asyncio.TaskGroup() as calls:
        transport = async_transport(peer, inner=httpx.AsyncHTTPTransport(limits=limits))
        named = httpx.AsyncClient(transport=transport, timeout=timeout)
        senders = by_list, lambda: named.get(f"http://{SERVICE}/"), by_dns
        due = loop.time()
        while True:
            for way, send in zip(WAYS, senders, strict=True):
                phase, rate = orders[-1]
                calls.create_task(call(phase, way, send))
                due += 1 / (rate * len(WAYS))
                await asyncio.sleep(due - loop.time())


if __name__ == "__main__":
    keep_changing() if sys.argv[1] == "changes" else asyncio.run(make_calls())
