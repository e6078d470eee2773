"""A server that finishes its answers after SIGTERM, and then exits with 0.

python finishing_server.py PORT http|tcp

`/big`, or the line `big` over TCP, gets 30 MB; all else gets two bytes.
"""

import signal
import socketserver
import sys
from contextlib import suppress

port, protocol = int(sys.argv[1]), sys.argv[2]


class Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        with suppress(ConnectionError):
            if not (line := self.rfile.readline()):
                return
            body = bytes(30_000_000) if b"big" in line else b"ok"
            if protocol == "http":
                while self.rfile.readline().strip():
                    pass
                self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body))
            self.wfile.write(body)


signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
with socketserver.ThreadingTCPServer(("127.0.0.1", port), Handler) as server:
    server.serve_forever()
