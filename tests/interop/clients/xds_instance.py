"""An instance that answers with its name: `xds_instance.py NAME ADDRESS http|grpc`.

It prints its address and port, and serves until it is killed. Each answer takes a while, so that
calls are always in progress. With the name `broken`, it fails every call; with a name that begins
with `empty`, it responds to gRPC with `NOT_FOUND`.
"""

import sys
import time
from concurrent import futures
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import grpc

name, address, protocol = sys.argv[1:]


def answer() -> bytes:
    time.sleep(0.01)
    return name.encode()


class Http(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1  # an answer in one piece
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        found = answer()
        self.send_response(500 if name == "broken" else 200)
        self.send_header("Content-Length", str(len(found)))
        self.end_headers()
        self.wfile.write(found)

    def log_message(self, *_: object) -> None:
        """Log nothing."""


class Names(grpc.GenericRpcHandler):
    def service(self, _: object) -> Any:
        return grpc.unary_unary_rpc_method_handler(respond)


def respond(_: object, context: Any) -> bytes:
    if name == "broken":
        context.abort(grpc.StatusCode.UNAVAILABLE, name)
    if name.startswith("empty"):
        context.abort(grpc.StatusCode.NOT_FOUND, answer().decode())
    return answer()


def say(port: int) -> None:
    sys.stdout.write(f"{address} {port}\n")
    sys.stdout.flush()


if protocol == "http":
    http = ThreadingHTTPServer((address, 0), Http)
    say(http.server_port)
    http.serve_forever()
else:
    server = grpc.server(futures.ThreadPoolExecutor(8))
    server.add_generic_rpc_handlers((Names(),))
    say(server.add_insecure_port(f"{address}:0"))
    server.start()
    server.wait_for_termination()
