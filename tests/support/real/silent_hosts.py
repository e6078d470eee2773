"""HTTP servers on loopback whose host can vanish: a socket filter of Linux drops their packets."""

import ctypes
import fcntl
import socket
import ssl
import struct
import sys
import termios
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import parse_headers
from itertools import count

from gossamer.peers.balancing.policies import MIN_SILENCE
from real.http_clients import open_client

PHASES = "connect", "idle", "waiting", "stream"
_ATTACH_FILTER = 26
_DETACH_FILTER = 27
# The BPF program "return 0".
_DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
_numbers = count()


def _drop_packets(sock):
    program = struct.pack("HP", 1, ctypes.addressof(_DROP_ALL))
    sock.setsockopt(socket.SOL_SOCKET, _ATTACH_FILTER, program)


def can_vanish():
    """Return whether this process may filter the packets of its TCP sockets."""
    if sys.platform == "linux":
        with suppress(OSError), socket.socket() as sock:
            _drop_packets(sock)
            return True
    return False


def _read_body(reader, headers):
    if "Transfer-Encoding" not in headers:
        reader.read(int(headers.get("Content-Length", 0)))
        return
    while length := int(reader.readline(), 16):
        reader.read(length + 2)
    reader.readline()


class Server:
    """Responds with its name. In the phase `holds`, a request waits for `resume`."""

    def __init__(self, name, certificate=None):
        self.name = name
        self.holds = None
        """`upload`, `waiting` or `stream`."""
        self.methods = []
        self.connections = []
        self.resume = threading.Event()
        self._held = threading.Semaphore(0)
        self._tls = certificate and ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if certificate:
            self._tls.load_cert_chain(certificate)
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=256)
        self.port = self._listener.getsockname()[1]
        self._threads = []
        self._start(self._accept)

    def open_connections(self):
        return [connection for connection in self.connections if connection.fileno() >= 0]

    def wait_until_held(self, requests=1):
        for _ in range(requests):
            assert self._held.acquire(timeout=30)

    def takes(self, call):
        """Wait until one more request is held; return False if the call ends instead."""
        deadline = time.monotonic() + 30
        while not self._held.acquire(timeout=0.05):
            if call.done():
                return False
            assert time.monotonic() < deadline
        return True

    def vanish(self):
        _drop_packets(self._listener)
        for connection in self.open_connections():
            # The filter stops no retransmissions of this side, so there must be none.
            while any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4))):
                time.sleep(0.01)
            _drop_packets(connection)

    def reappear(self):
        for sock in (self._listener, *self.connections):
            with suppress(OSError):
                sock.setsockopt(socket.SOL_SOCKET, _DETACH_FILTER, 0)
        self.resume.set()

    def close(self):
        self.reappear()
        for sock in (self._listener, *self.connections):
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
        for thread in self._threads:
            thread.join(10)
        self._listener.close()

    def _start(self, function, *args):
        thread = threading.Thread(target=function, args=args, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _accept(self):
        with suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if self._tls:
                    connection = self._tls.wrap_socket(connection, True, False)
                self.connections.append(connection)
                self._start(self._serve, connection)

    def _serve(self, connection):
        with suppress(OSError, ValueError), connection, connection.makefile("rb") as reader:
            while line := reader.readline():
                headers = parse_headers(reader)
                self.methods.append(line.split()[0].decode())
                self._hold("upload")
                _read_body(reader, headers)
                self._hold("waiting")
                head = f"HTTP/1.1 200 OK\r\nContent-Length: {len(self.name)}\r\n\r\n"
                connection.sendall(head.encode())
                self._hold("stream")
                connection.sendall(self.name.encode())

    def _hold(self, phase):
        if self.holds == phase:
            self._held.release()
            self.resume.wait()


class Site:
    """A client, and a service `orders` of its own. Calls prefer the server `first` to `second`."""

    def __init__(self, stack, library, peer, certificate, tls, options):
        self.library = library
        self.peer = peer
        self.namespace = f"site-{next(_numbers)}"
        self._stack = stack
        self._certificate = certificate if tls else None
        options = {"namespace": self.namespace, "zone": "first", "eject_after": 0, **options}
        self.client = stack.enter_context(open_client(library, peer, certificate, **options))
        self._threads = stack.enter_context(ThreadPoolExecutor(128))
        self.first = self.add_server("first")
        self.second = self.add_server("second")

    def add_server(self, name):
        server = self._stack.enter_context(closing(Server(name, self._certificate)))
        self.register(server, self.peer)
        return server

    def register(self, server, peer):
        scheme = "https" if self._certificate else "http"
        fields = {"id": server.name, "zone": server.name, "port": server.port, "scheme": scheme}
        peer.register("orders", namespace=self.namespace, address="127.0.0.1", **fields)

    def deregister(self, server):
        self.peer.deregister("orders", server.name, namespace=self.namespace)

    def start(self, method, **arguments):
        """Return the future of a call."""
        return self._threads.submit(self.client.call, method, **arguments)

    def start_held(self, phase, method, **arguments):
        """Return the future of a call that the first server holds in this phase."""
        self.first.holds = phase
        for _ in range(10):
            began = time.monotonic()
            call = self.start(method, **arguments)
            if self.first.takes(call):
                return call
            # If this process stalls for the short limit, a connect rightly moves.
            assert call.result() == b"second"
            assert time.monotonic() - began >= MIN_SILENCE
        raise AssertionError("each connect has moved")

    def vanish_in(self, phase, method, **arguments):
        """Return the future of a call whose host has just vanished, in one of `PHASES`."""
        if phase == "idle":
            assert self.client.call("GET") == b"first"
        if phase in ("connect", "idle"):
            self.first.vanish()
            return self.start(method, **arguments)
        call = self.start_held(phase, method, **arguments)
        self.first.vanish()
        return call


@contextmanager
def open_site(library, peer, certificate, *, tls=False, **options):
    """Yield a `Site`; `options` go to the client's adapter."""
    with ExitStack() as stack:
        yield Site(stack, library, peer, certificate, tls, options)
