"""A server with long answers: `stream_server.py NAME PORT http|grpc`.

With HTTP, a POST gets its name, and so does each message of a WebSocket; `GET /N` gets N MiB.
With gRPC, each message of a stream gets its name. On SIGTERM it finishes the calls that it has.
"""

import signal
import sys
import threading
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha1
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from random import Random

name, port, protocol = sys.argv[1].encode(), int(sys.argv[2]), sys.argv[3]


class Http(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        self._begin(200, {"Content-Length": str(len(name))})
        self.wfile.write(name)

    def do_GET(self) -> None:
        if key := self.headers["Sec-WebSocket-Key"]:
            self._converse(key)
            return
        count = int(self.path[1:])
        self._begin(200, {"Content-Length": str(count << 20), "Name": name.decode()})
        for number in range(count):
            self.wfile.write(Random(number).randbytes(1 << 20))

    def _converse(self, key: str) -> None:
        proof = sha1(f"{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encode(), usedforsecurity=False)
        headers = {"Sec-WebSocket-Accept": b64encode(proof.digest()).decode()}
        self._begin(101, {**headers, "Connection": "Upgrade", "Upgrade": "websocket"})
        while self.rfile.read(6):  # an empty message, with its mask
            self.wfile.write(bytes([0x81, len(name)]) + name)
        self.close_connection = True

    def _begin(self, status: int, headers: dict[str, str]) -> None:
        self.send_response(status)
        for each in headers.items():
            self.send_header(*each)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Log nothing."""


def await_end() -> None:
    signal.sigwait({signal.SIGTERM})
    sys.stdout.write("ends\n")
    sys.stdout.flush()


signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
if protocol == "http":
    with ThreadingHTTPServer(("127.0.0.1", port), Http) as http:
        http.daemon_threads = False
        threading.Thread(target=http.serve_forever, args=[0.05]).start()
        await_end()
        http.shutdown()
else:
    import grpc

    server = grpc.server(ThreadPoolExecutor(8))
    names = grpc.stream_stream_rpc_method_handler(lambda asked, _: (name for _ in asked))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("names", {"all": names})])
    server.add_insecure_port(f"127.0.0.1:{port}")
    server.start()
    await_end()
    server.stop(600).wait()
