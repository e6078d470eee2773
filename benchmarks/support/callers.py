"""The callers of `gray_failures`: each finds a server in its own way, and calls it once.

Arguments: the settings of an embedded peer as JSON, or `null` beside an agent of Consul; the path
of Consul's API to ask; the callers. It prints one `Call` per line, as JSON.
"""

import json
import random
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException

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
ENVOY_LISTENER = "127.0.0.1:10000"
TIMEOUT, INTERVAL = 1.0, 0.2
_FAILURES = OSError, HTTPException, IndexError, NoInstanceError, dns.exception.Timeout


def get(netloc: str, path: str = "/", **headers: str) -> str:
    """Return the body of a successful response."""
    with closing(HTTPConnection(netloc, timeout=TIMEOUT)) as connection:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        if response.status != 200:
            raise HTTPException(response.status)
        return response.read().decode()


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


def call(caller: str, find: Callable[[], str]) -> None:
    """Make one call, and print its result."""
    started_at = time.monotonic()
    server = None
    try:
        with suppress(*_FAILURES):
            server = get(find(), Host=SERVICE)
    finally:  # an unexpected error is a failed call too
        say(json.dumps(Call(caller, started_at, server)))


def main(settings: str, consul_path: str, *callers: str) -> None:
    """Call at a fixed rate until killed; no call waits for another."""
    finders = {
        "embedded": lambda: embedded.choose(SERVICE).netloc,
        "attached": lambda: attached.choose(SERVICE).netloc,
        "DNS": ask_dns,
        "Consul API": partial(ask_consul, consul_path),
        "Envoy": lambda: ENVOY_LISTENER,
    }
    with ExitStack() as stack:
        if config := json.loads(settings):
            embedded = stack.enter_context(run_in_thread(PeerConfig(**config, **FRONTS)))
            attached = stack.enter_context(attach(FRONTS["http"]))
        while True:
            for caller in callers:
                threading.Thread(target=call, args=(caller, finders[caller])).start()
            time.sleep(INTERVAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
