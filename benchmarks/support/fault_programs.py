"""The server and the caller of `reality_faults`, attached to the peers in their plan.

Arguments: `serve` or `call`, and the plan as JSON. Both print a line when they are ready.
The server responds with 500 from one SIGUSR1 to the next. The caller then reads the time of its
end, and prints whether each call succeeded.
"""

import json
import random
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import httpx

from gossamer.client import attach
from gossamer.contrib.httpx import transport

SERVICE = "orders"
_PORT = 8080


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1  # the response is one packet
    is_broken = False

    def do_GET(self) -> None:
        self.send_response(500 if self.is_broken else 200)
        self.send_header("Content-Length", "1000")
        self.end_headers()
        self.wfile.write(bytes(1000))

    def log_message(self, format: str, *args: Any) -> None:
        pass


class _Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, request: Any, client_address: Any) -> None:
        pass  # a caller has given up


def serve(peers: list[str], address: str, zone: str, ttl: float) -> None:
    """Register an instance, and serve until killed."""

    def toggle(*_: object) -> None:
        _Handler.is_broken = not _Handler.is_broken

    signal.signal(signal.SIGUSR1, toggle)
    with _Server((address, _PORT), _Handler) as server, attach(peers) as peer:
        peer.register(SERVICE, address=address, port=_PORT, zone=zone, ttl=ttl)
        _say("ready")
        server.serve_forever()


def call(peers: list[str], instances: int, rate: float, timeout: float, retries: int) -> None:
    """Call at random times; no call waits for another."""

    def succeeds() -> bool:
        try:
            return client.get(f"http://{SERVICE}/").is_success
        except httpx.TransportError:
            return False

    with attach(peers) as peer, ThreadPoolExecutor(100) as pool:
        peer.wait_for(SERVICE, count=instances, timeout=60)
        client = httpx.Client(transport=transport(peer, retries=retries), timeout=timeout)
        _say("ready")
        end, next_at, calls = float(sys.stdin.readline()), time.monotonic(), []
        while (next_at := next_at + random.expovariate(rate)) < end:
            time.sleep(max(0.0, next_at - time.monotonic()))
            calls.append(pool.submit(succeeds))
        _say([future.result() for future in calls])


def _say(document: object) -> None:
    sys.stdout.write(json.dumps(document) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    (serve if sys.argv[1] == "serve" else call)(**json.loads(sys.argv[2]))
