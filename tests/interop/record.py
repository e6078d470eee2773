"""Record the requests of real Eureka clients, and the responses of a real Eureka server.

    python tests/interop/record.py     # after `make interop`

It writes `tests/support/vendors/eureka_life.json`.
The clients register, renew, fetch, go out of service and back, and stop.
Heartbeats and fetches that differ only in their times are recorded once per response.
"""

import gzip
import json
import re
import sys
import tempfile
import threading
from contextlib import ExitStack
from http.client import HTTPConnection, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests" / "support"))

from real.ports import free_port  # noqa: E402
from real.processes import eventually  # noqa: E402
from vendors.eureka_programs import QUICK, Programs  # noqa: E402

LIFE: Final = ROOT / "tests" / "support" / "vendors" / "eureka_life.json"
HEADERS: Final = ("Accept", "Content-Type", "X-Eureka-Accept")
_TIME = re.compile(r"\d{13}")


class Recorder:
    """A proxy for one client; `exchanges` records its requests and their responses."""

    def __init__(self, client: str, server: int) -> None:
        self.exchanges: list[dict[str, Any]] = []
        seen = set[str]()
        exchanges = self.exchanges

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def answer(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                connection = HTTPConnection("127.0.0.1", server)
                connection.request(self.command, self.path, body, dict(self.headers))
                answer = connection.getresponse()
                raw = answer.read()
                packed = answer.getheader("Content-Encoding") == "gzip"
                exchange = {
                    "client": client,
                    "method": self.command,
                    "path": self.path,
                    "headers": {name: self.headers[name] for name in HEADERS if self.headers[name]},
                    "body": body.decode(),
                    "status": answer.status,
                    "type": answer.getheader("Content-Type"),
                    "answer": (gzip.decompress(raw) if packed else raw).decode(),
                }
                alike = _TIME.sub("T", json.dumps(exchange))
                if self.command in ("POST", "DELETE") or alike not in seen:
                    seen.add(alike)
                    exchanges.append(exchange)
                self.pass_on(answer, raw)

            def pass_on(self, answer: HTTPResponse, raw: bytes) -> None:
                self.send_response(answer.status)
                for name, value in answer.getheaders():
                    if name.lower() not in ("transfer-encoding", "content-length", "connection"):
                        self.send_header(name, value)
                self.send_header("Content-Length", str(len(raw)))
                self.end_headers()
                self.wfile.write(raw)

            do_GET = do_POST = do_PUT = do_DELETE = answer  # noqa: N815 - the server's names

            def log_message(self, format: str, *arguments: Any) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{self._server.server_port}/eureka"

    def await_request(self, method: str, part: str, count: int = 1) -> None:
        """Wait until the client has sent `count` requests like this, with `part` in the path."""
        eventually(
            lambda: (
                count
                <= sum(each["method"] == method and part in each["path"] for each in self.exchanges)
            ),
            60,
            what=f"{method} …{part}",
        )


def record(programs: Programs) -> list[dict[str, Any]]:
    """Return the recorded exchanges of one client after another."""
    server = programs.server(free_port())
    server.await_ready("/eureka/apps")
    python = Recorder("python", server.port)
    client = programs.client("python", "python-shop", [python.url])
    python.await_request("PUT", "?status=UP")
    client.override("OUT_OF_SERVICE")
    python.await_request("PUT", "?status=OUT_OF_SERVICE")
    client.override("")
    python.await_request("POST", "", 2)
    client.stop()

    javascript = Recorder("javascript", server.port)
    client = programs.client("javascript", "javascript-shop", [javascript.url])
    javascript.await_request("PUT", "")
    javascript.await_request("GET", "/delta")
    client.stop()

    spring = Recorder("spring", server.port)
    service = programs.service("spring-shop", [spring.url], QUICK)
    spring.await_request("PUT", "?status=UP")
    service.await_ready("/call/spring-shop")
    service.set_status("OUT_OF_SERVICE")
    spring.await_request("PUT", "?value=OUT_OF_SERVICE")
    service.set_status("CANCEL_OVERRIDE")
    spring.await_request("POST", "", 2)
    service.stop()
    return [*python.exchanges, *javascript.exchanges, *spring.exchanges]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        exchanges = record(Programs(Path(directory), stack))
    LIFE.write_text(json.dumps(exchanges, indent=1) + "\n")
    sys.stdout.write(f"{len(exchanges)} exchanges are in {LIFE.relative_to(ROOT)}\n")
