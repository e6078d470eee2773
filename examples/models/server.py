"""Stands in for a model server: it counts slowly, has four slots, and dies at SIGTERM."""

import json
import time
from argparse import ArgumentParser
from collections.abc import Iterator
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Semaphore

SECONDS_PER_TOKEN = 0.02
slots = Semaphore(4)


def generate(tokens: int) -> Iterator[str]:
    """Yield the tokens of a completion."""
    for number in range(1, tokens + 1):
        time.sleep(SECONDS_PER_TOKEN)
        yield f"{number} "


class Handler(BaseHTTPRequestHandler):
    """Serves as much of OpenAI's chat API as load.py needs."""

    def do_GET(self) -> None:
        """Respond to a health check, even if all slots are busy."""
        self._start_response(HTTPStatus.OK if self.path == "/health" else HTTPStatus.NOT_FOUND)

    def do_POST(self) -> None:
        """Generate a completion, or decline it before any work is done."""
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if not slots.acquire(blocking=False):
            self._start_response(HTTPStatus.TOO_MANY_REQUESTS)
            return
        respond = self._stream if request.get("stream") else self._complete
        try:
            with suppress(ConnectionError):  # the caller has gone
                respond(generate(request.get("max_tokens", 10)))
        finally:
            slots.release()

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Keep the terminal free for the messages of `gossamer exec`."""

    def _start_response(self, status: HTTPStatus, content_type: str = "text/plain") -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()

    def _complete(self, tokens: Iterator[str]) -> None:
        message = {"role": "assistant", "content": "".join(tokens)}
        choice = {"index": 0, "message": message, "finish_reason": "length"}
        self._start_response(HTTPStatus.OK, "application/json")
        self.wfile.write(json.dumps({"choices": [choice]}).encode())

    def _stream(self, tokens: Iterator[str]) -> None:
        self._start_response(HTTPStatus.OK, "text/event-stream")
        for token in tokens:
            self._send_chunk({"content": token}, None)
        self._send_chunk({}, "length")
        self.wfile.write(b"data: [DONE]\n\n")

    def _send_chunk(self, delta: dict[str, str], finish_reason: str | None) -> None:
        chunk = {"choices": [{"index": 0, "delta": delta, "finish_reason": finish_reason}]}
        self.wfile.write(f"data: {json.dumps(chunk)}\n\n".encode())


if __name__ == "__main__":
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, required=True)
    address = "127.0.0.1", parser.parse_args().port
    with ThreadingHTTPServer(address, Handler) as server, suppress(KeyboardInterrupt):
        server.serve_forever()
