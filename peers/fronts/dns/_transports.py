"""DNS by UDP and TCP.

An answer by UDP must come from the address to which the query was sent, or clients ignore it. A
socket for all addresses of a host would send it from the address that the route prefers. So on
Linux, each datagram is received with its destination, which the answer then uses as its source.
"""

import socket
import struct
import sys
from collections import Counter, OrderedDict
from collections.abc import Sequence
from time import perf_counter
from typing import Any

import trio

from gossamer.peers.model import is_wildcard
from gossamer.peers.model.api import BoundedMap
from gossamer.peers.system.process import (
    PatientListener,
    close_when_forked,
    gives_back,
    spare_descriptors,
)

from ._messages import QUERY_BYTES, MessageStream
from ._responder import DnsResponder, ResponseRateLimiter, Waiting

# The kernel's default has room for about 250 queries.
_RECEIVE_BUFFER = 1 << 20
_ANCILLARY = 64
_ADDRESSES = 256
_LINK_LOCAL = b"\xfe\x80"

Sender = tuple[Any, ...]
Path = Sequence[tuple[int, int, bytes]]
"""Ancillary data for `sendmsg`, which sets the source address of a datagram."""


class PlainSocket:
    """A socket at one address."""

    def __init__(self, own: socket.socket) -> None:
        self.own = own

    def receive(self, size: int) -> tuple[bytes, Path, Sender]:
        """Return a datagram, the way back, and its sender; raises `OSError`."""
        data, sender = self.own.recvfrom(size)
        return data, (), sender

    def send(self, data: bytes, path: Path, to: Sender) -> None:
        """Send a datagram; raises `OSError`."""
        self.own.sendto(data, to)


class WildcardSocket(PlainSocket):
    """A socket at all addresses of the host."""

    def __init__(self, own: socket.socket) -> None:
        super().__init__(own)
        self._paths = BoundedMap[bytes, Path](_ADDRESSES)
        if own.family == socket.AF_INET6:
            own.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        else:
            own.setsockopt(socket.IPPROTO_IP, socket.IP_PKTINFO, 1)

    def receive(self, size: int) -> tuple[bytes, Path, Sender]:
        """As for a plain socket."""
        data, ancillary, _, sender = self.own.recvmsg(size, _ANCILLARY)
        if not ancillary:
            return data, (), sender
        arrived = ancillary[0][2]
        path = self._paths.get(arrived)
        if path is None:
            path = [_way_back(*ancillary[0])]
            self._paths.keep(arrived, path)
        return data, path, sender

    def send(self, data: bytes, path: Path, to: Sender) -> None:
        """As for a plain socket."""
        self.own.sendmsg((data,), path, 0, to)


# The route chooses the interface, except for link-local addresses, which need one.
def _way_back(level: int, kind: int, arrived: bytes) -> tuple[int, int, bytes]:
    if level == socket.IPPROTO_IPV6:
        interface = arrived[16:] if arrived[:2] == _LINK_LOCAL else struct.pack("=I", 0)
        return level, socket.IPV6_PKTINFO, arrived[:16] + interface
    return level, kind, struct.pack("=I", 0) + arrived[4:8] + bytes(4)


def open_datagrams(host: str, port: int, family: socket.AddressFamily) -> PlainSocket:
    """Return a socket for datagrams; raises `OSError` if its address is taken."""
    own = close_when_forked(socket.socket(family, socket.SOCK_DGRAM))
    try:
        own.setblocking(False)
        if family == socket.AF_INET6:
            own.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER)
        own.bind((host, port))
        is_asked_anywhere = is_wildcard(host) and sys.platform == "linux"
        return WildcardSocket(own) if is_asked_anywhere else PlainSocket(own)
    except BaseException:
        own.close()
        raise


# UDP
#
# After one `wait_readable`, all datagrams that have arrived are answered, but only for a moment: a
# peer that is busy with clients would miss the probes of other peers, which would declare it dead.

# In seconds: for how long other tasks wait at most.
_TURN = 0.002
_BATCH = 64
# Answers in progress, of the ones that take time; clients beyond this limit repeat the query.
_WAITING = 256


class UdpServer:
    """Answers the datagrams of one socket."""

    def __init__(self, own: PlainSocket, responder: DnsResponder, counts: Counter[str]) -> None:
        self._socket = own
        self._responder = responder
        self._counts = counts
        self._waiting = 0

    async def serve(self) -> None:
        """Answer until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    await trio.lowlevel.wait_readable(self._socket.own)
                    self._answer_some(nursery)
        finally:
            trio.lowlevel.notify_closing(self._socket.own)
            self._socket.own.close()

    def _answer_some(self, nursery: trio.Nursery) -> None:
        until = perf_counter() + _TURN
        for _ in range(_BATCH):
            try:
                # One byte more than the limit shows that a query is too long.
                data, path, sender = self._socket.receive(QUERY_BYTES + 1)
            except BlockingIOError:
                return
            except OSError:
                self._counts["receive_errors"] += 1
                continue
            self._counts["queries_udp"] += 1
            answer = self._responder.respond(data, sender[0])
            if isinstance(answer, bytes):
                self._send(answer, path, sender)
            elif answer is not None:
                if self._waiting < _WAITING:
                    nursery.start_soon(self._send_later, answer, path, sender)
                    self._waiting += 1
                else:
                    self._counts["answers_dropped"] += 1
            if perf_counter() > until:
                return

    async def _send_later(self, answer: Waiting, path: Path, to: Sender) -> None:
        try:
            self._send(await answer(), path, to)
        finally:
            self._waiting -= 1

    def _send(self, answer: bytes, path: Path, to: Sender) -> None:
        try:
            self._socket.send(answer, path, to)
        except OSError:  # the buffer is full, or there is no way back; the client asks again
            self._counts["answers_dropped"] += 1


# In seconds: between two queries, and for the client to read an answer.
_IDLE_TIME = 10.0
_MOST = 1024
_FEWEST = 4


def most_connections() -> int:
    """Return a limit that leaves file descriptors for HTTP and the rest of this process."""
    return max(_FEWEST, min(_MOST, spare_descriptors() // 4))


class TcpConnections:
    """The connections of all clients; at the limit, the one that is idle longest is closed."""

    def __init__(
        self,
        responder: DnsResponder,
        sources: ResponseRateLimiter,
        counts: Counter[str],
        *,
        most: int,
    ) -> None:
        self._responder = responder
        self._sources = sources
        self._counts = counts
        self._most = most
        # In the order in which they were last used.
        self._open: OrderedDict[trio.CancelScope, None] = OrderedDict()

    async def listen(self, listeners: list[trio.SocketListener]) -> None:
        """Serve all connections, until cancelled."""
        patient = [PatientListener(each, self._counts) for each in listeners]
        with gives_back(self._shed):
            await trio.serve_listeners(self.serve, patient)

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection until it is over."""
        if len(self._open) >= self._most:
            self._shed()
        self._counts["connections"] += 1
        self._counts["connections_open"] += 1
        with trio.CancelScope() as scope:
            self._open[scope] = None
            try:
                async with stream:
                    await self._answer(stream, scope)
            except OSError, trio.BrokenResourceError:
                pass  # the client is gone
            finally:
                self._open.pop(scope, None)
                self._counts["connections_open"] -= 1

    def _shed(self) -> bool:
        if not self._open:
            return False
        scope, _ = self._open.popitem(last=False)
        scope.cancel()
        self._counts["connections_shed"] += 1
        return True

    async def _answer(self, stream: trio.SocketStream, scope: trio.CancelScope) -> None:
        messages = MessageStream(stream)
        host = stream.socket.getpeername()[0]
        while True:
            with trio.move_on_after(_IDLE_TIME) as patience:
                query = await messages.receive()
            if patience.cancelled_caught or query is None:
                return
            self._counts["queries_tcp"] += 1
            self._sources.prove(host)
            if scope in self._open:
                self._open.move_to_end(scope)
            answer = self._responder.respond(query, host, by_tcp=True)
            if answer is None:
                return  # the client does not speak DNS
            if not isinstance(answer, bytes):
                answer = await answer()
            with trio.move_on_after(_IDLE_TIME) as patience:
                await messages.send(answer)
            if patience.cancelled_caught:
                return
