"""A program under a sidecar: `proxy_client.py PORT` answers `shop`, and calls what stdin names.

Each line is `get HOST`, `grpc TARGET`, or `envoy HOST`; it prints each answer as JSON.
"""

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import grpc


class Http(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"shop")

    def log_message(self, *_: object) -> None:
        """Log nothing."""


def call(how: str, target: str) -> str:
    try:
        if how == "grpc":
            # Else gRPC sends even such a target to the proxy, and asks no peer.
            options = [("grpc.enable_http_proxy", 0)] if target.startswith("xds:") else []
            with grpc.insecure_channel(target, options) as channel:
                return str(channel.unary_unary("/names/name")(b"", timeout=20), "ascii")
        request = Request(f"http://{target}/")
        if how == "envoy":
            request = Request(os.environ["http_proxy"], headers={"Host": target})
        with urlopen(request, timeout=20) as answer:
            return str(answer.read(), "ascii")
    except HTTPError as error:
        return f"{error.code} {error.read().decode()}"
    except grpc.RpcError as error:
        return f"{error.code().name} {error.details()}"


server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Http)
threading.Thread(target=server.serve_forever, daemon=True).start()
for line in sys.stdin:
    sys.stdout.write(f"{json.dumps(call(*line.split()))}\n")
    sys.stdout.flush()
