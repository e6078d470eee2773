"""A fake Eureka server: it returns the recorded responses of a real one (`old_registry.json`).

The real server was the one of Spring Cloud 2025.0.0, with four instances: two of orders, one of
payments, and itself. The second recording was made after one instance of orders had ended, another
had started, and the one of payments had been taken out of service.
"""

import gzip
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

ANSWERS: list[dict[str, Any]] = json.loads(Path(__file__).with_suffix(".json").read_text())
"""The two recordings, each with its responses by path."""


class OldRegistry:
    """A running server; `moment` selects one of the two recordings."""

    def __init__(self) -> None:
        self.moment = 0
        self.damages = False
        """Whether it damages its compressed responses."""
        self.ahead = 0.0
        """How many seconds its clock is ahead."""
        self.authorization: str | None = None
        """The `Authorization` header of the last request."""
        self.url = ""

    def find(self, path: str) -> Any:
        """Return the response for a path, or None."""
        return ANSWERS[self.moment].get(path.removeprefix("/eureka/"))


@contextmanager
def old_registry() -> Iterator[OldRegistry]:
    """Serve on loopback until the block ends."""
    registry = OldRegistry()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            registry.authorization = self.headers["Authorization"]
            answer = registry.find(self.path)
            body = b"" if answer is None else gzip.compress(json.dumps(answer).encode())
            if registry.damages:
                body = body[:20] + b"\xff" * len(body[20:])
            self.send_response(404 if answer is None else 200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Encoding", "gzip")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def date_time_string(self, timestamp: float | None = None) -> str:
            return super().date_time_string(time.time() + registry.ahead)

        def log_message(self, format: str, *arguments: Any) -> None:
            pass  # keep the tests' output clean

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        registry.url = f"127.0.0.1:{server.server_address[1]}"
        thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield registry
        finally:
            server.shutdown()
            thread.join()
