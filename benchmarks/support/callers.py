"""The callers of `gray_failures`: each finds a server in its own way, and calls it once.

Arguments: the settings of an embedded peer as JSON, or `null` beside an agent of Consul; the path
of Consul's API to ask; the callers. It prints one `Call` per line, as JSON.
"""

import asyncio
import json
import random
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from typing import Any

import dns.exception
import dns.message
import dns.query
from campaigns.gray_matrix import PORT, SERVICE, Call

from benchmarks.support.report import say
from gossamer import NoInstanceError, PeerConfig, run_in_thread
from gossamer.client import attach

DNS_PORT = 8600
FRONTS = {
    "http": "127.0.0.1:8761",
    "consul": "127.0.0.1:8500",
    "dns": f"127.0.0.1:{DNS_PORT}",
    "xds": "127.0.0.1:18000",
}
ENVOY_LISTENER, NGINX_LISTENER = "127.0.0.1:10000", "127.0.0.1:8000"
_URL = f"http://{SERVICE}/"
TIMEOUT, INTERVAL = 1.0, 0.2
_FAILURES = OSError, HTTPException, IndexError, NoInstanceError, dns.exception.Timeout


def get(netloc: str, path: str = "/", **headers: str) -> str:
    """Return the body of a successful response."""
    with closing(HTTPConnection(netloc, timeout=TIMEOUT)) as connection:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return _body(response.status, response.read().decode())


def ask_dns() -> str:
    """Return one of the addresses in DNS."""
    query = dns.message.make_query(f"{SERVICE}.service.consul", "A")
    records = dns.query.udp(query, "127.0.0.1", TIMEOUT, DNS_PORT).answer[0]
    return f"{random.choice(list(records))}:{PORT}"


def ask_consul(path: str) -> str:
    """Return one of the addresses of a health or prepared query."""
    document = json.loads(get(FRONTS["consul"], path))
    entries = document["Nodes"] if isinstance(document, dict) else document
    return "{Address}:{Port}".format_map(random.choice(entries)["Service"])


def _body(status: int, text: str) -> str:
    if status != 200:
        raise HTTPException(status)
    return text


def by_httpx(stack: ExitStack, peer: Any) -> Callable[[], str]:
    """Return a function that calls the service by name with httpx."""
    import httpx

    from gossamer.contrib.httpx import transport

    client = stack.enter_context(httpx.Client(transport=transport(peer), timeout=TIMEOUT))

    def send() -> str:
        try:
            response = client.get(_URL)
        except httpx.HTTPError as error:
            raise HTTPException from error
        return _body(response.status_code, response.text)

    return send


def by_requests(stack: ExitStack, peer: Any) -> Callable[[], str]:
    """As `by_httpx`, with requests."""
    from gossamer.contrib.requests import session

    client = stack.enter_context(session(peer))

    def send() -> str:
        response = client.get(_URL, timeout=TIMEOUT)
        return _body(response.status_code, response.text)

    return send


def by_aiohttp(_: ExitStack, peer: Any) -> Callable[[], str]:
    """As `by_httpx`, with aiohttp; its event loop runs until the process is killed."""
    import aiohttp

    from gossamer.contrib.aiohttp import connector

    async def open_session() -> aiohttp.ClientSession:
        timeout = aiohttp.ClientTimeout(TIMEOUT)
        return aiohttp.ClientSession(connector=connector(peer), timeout=timeout)

    async def send() -> str:
        try:
            async with client.get(_URL) as response:
                return _body(response.status, await response.text())
        except aiohttp.ClientError as error:
            raise HTTPException from error

    loop = asyncio.new_event_loop()
    client = loop.run_until_complete(open_session())
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return lambda: asyncio.run_coroutine_threadsafe(send(), loop).result()


_BY_NAME = {"httpx": by_httpx, "requests": by_requests, "aiohttp": by_aiohttp}


def call(caller: str, send: Callable[[], str]) -> None:
    """Make one call, and print its result."""
    started_at = time.monotonic()
    server = None
    try:
        with suppress(*_FAILURES):
            server = send()
    finally:  # an unexpected error is a failed call too
        say(json.dumps(Call(caller, started_at, server)))


def main(settings: str, consul_path: str, *callers: str) -> None:
    """Call at a fixed rate until killed; no call waits for another."""
    finders = {
        "embedded": lambda: embedded.choose(SERVICE).netloc,
        "choose": lambda: embedded.choose(SERVICE).netloc,
        "attached": lambda: attached.choose(SERVICE).netloc,
        "DNS": ask_dns,
        "Consul API": partial(ask_consul, consul_path),
        "Envoy": lambda: ENVOY_LISTENER,
        "nginx": lambda: NGINX_LISTENER,
    }

    def sender(caller: str) -> Callable[[], str]:
        if caller in finders:
            return lambda: get(finders[caller](), Host=SERVICE)
        # With a peer of its own, so that no library learns from the calls of another.
        own = PeerConfig(name=f"{config['name']}-{caller}", join=config["join"], bind="0.0.0.0:0")
        return _BY_NAME[caller](stack, stack.enter_context(run_in_thread(own)))

    with ExitStack() as stack:
        if config := json.loads(settings):
            embedded = stack.enter_context(run_in_thread(PeerConfig(**config, **FRONTS)))
            attached = stack.enter_context(attach(FRONTS["http"]))
        senders = {caller: sender(caller) for caller in callers}
        while True:
            for caller, send in senders.items():
                threading.Thread(target=call, args=(caller, send)).start()
            time.sleep(INTERVAL - time.monotonic() % INTERVAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
