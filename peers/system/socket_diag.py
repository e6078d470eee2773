"""Asks Linux for the sockets at some ports; see sock_diag(7).

A table of `socket_table.py` takes milliseconds to read, which is too long for watching a port.
"""

import errno
import socket
import struct
import sys
from collections.abc import Collection, Iterator
from functools import lru_cache
from ipaddress import IPv6Address, ip_address
from itertools import batched
from typing import NamedTuple

FAMILIES = socket.AF_INET, socket.AF_INET6
# The states of <net/tcp_states.h>. A UDP socket has CLOSE until it is connected.
ESTABLISHED, CLOSE, CLOSE_WAIT, LISTEN = 1, 7, 8, 10

# From <linux/netlink.h> and <linux/sock_diag.h>. The flags are NLM_F_REQUEST and NLM_F_DUMP.
_NETLINK_SOCK_DIAG, _BY_FAMILY, _DUMP = 4, 20, 0x301
# From <linux/inet_diag.h>: the attributes of a filter and of `tcp_info`, and two filter operations.
_FILTER, _INFO, _JUMP, _PORT_IS = 1, 2, 1, 11
# An `nlmsghdr` with length, type and flags; and an `inet_diag_req_v2` with family, protocol, a bit
# for each attribute and each state, and the local port.
_REQUEST = struct.Struct("=IHH8x BBBxIH46x")
# An operation, and the bytes by which the filter advances if it holds, and if not.
_OPERATION = struct.Struct("=BBH")
# The length and type of a message, and of an attribute.
_HEADER, _ATTRIBUTE = struct.Struct("=IH"), struct.Struct("=HH")
# The fields of `Socket` in an `inet_diag_msg`.
_SOCKET = struct.Struct("=16x BB2xH2x16s20x Q4xI8xI")
# In a `tcp_info` attribute: the milliseconds since the connection last sent, and received data.
_SILENCES = struct.Struct("=48xI4xI")
_DATAGRAM_BYTES = 32_768
# The length of a filter has 16 bits.
_PORTS_PER_REQUEST = 4096


class Socket(NamedTuple):
    """A listener, or this host's end of a connection."""

    family: int
    state: int
    port: int
    address: bytes
    cookie: int
    """A number that no other socket has."""
    queue: int
    """The connections that a listener has not taken, or the bytes that are not read."""
    inode: int
    """0 for a connection that no program has taken."""
    sent_ago_ms: int = 0
    received_ago_ms: int = 0


class SocketDiag:
    """A connection to the kernel; raises `OSError` on other systems than Linux."""

    def __init__(self) -> None:
        if sys.platform != "linux":
            raise OSError(errno.ENOSYS, "only Linux lists sockets")
        self._kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG)

    def close(self) -> None:
        """Close the connection."""
        self._kernel.close()

    def ask(self, request: bytes) -> list[Socket]:
        """Return the sockets for one of `requests_for`; none if the kernel lacks that table."""
        self._kernel.send(request)
        found: list[Socket] = []
        while data := self._kernel.recv(_DATAGRAM_BYTES):
            start = 0
            while start < len(data):
                length, kind = _HEADER.unpack_from(data, start)
                if kind != _BY_FAMILY:  # the end, or an error
                    return found
                found.append(_read_socket(data, start, start + length))
                start += length
        return found


def requests_for(
    ports: Collection[int],
    states: Collection[int],
    *,
    families: Collection[int] = FAMILIES,
    protocol: int = socket.IPPROTO_TCP,
    with_times: bool = False,
) -> Iterator[bytes]:
    """Yield the requests for the sockets with one of these local ports and states."""
    attributes, bits = with_times << (_INFO - 1), sum(1 << state for state in states)
    for some in batched(ports, _PORTS_PER_REQUEST, strict=False):
        port, code = (some[0], b"") if len(some) == 1 else (0, _filter_for(some))
        for family in families:
            fields = family, protocol, attributes, bits, socket.htons(port)
            yield _REQUEST.pack(_REQUEST.size + len(code), _BY_FAMILY, _DUMP, *fields) + code


def _filter_for(ports: Collection[int]) -> bytes:
    """Return a filter that jumps to its end for one of the ports, and else runs past that end."""
    steps, rest = [], 12 * len(ports) - 4
    for port in ports:
        steps += [_OPERATION.pack(_PORT_IS, 8, 12), _OPERATION.pack(0, 0, port)]
        if rest := rest - 8:
            steps.append(_OPERATION.pack(_JUMP, 4, rest))
            rest -= 4
    code = b"".join(steps)
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(code), _FILTER) + code


def _read_socket(data: bytes, start: int, end: int) -> Socket:
    family, state, port, *others = _SOCKET.unpack_from(data, start)
    start += _SOCKET.size
    while state != LISTEN and start < end:
        length, kind = _ATTRIBUTE.unpack_from(data, start)
        if kind == _INFO:
            others += _SILENCES.unpack_from(data, start)
            break
        start += (length + 3) & ~3
    return Socket(family, state, socket.ntohs(port), *others)


@lru_cache(maxsize=16)
def may_serve(family: int, packed: bytes, address: str) -> bool:
    """Return whether a listener takes connections to an address; for a host name, any does."""
    bound = ip_address(packed[:4] if family == socket.AF_INET else packed)
    if isinstance(bound, IPv6Address):
        bound = bound.ipv4_mapped or bound
    try:
        return bound.is_unspecified or bound.packed == ip_address(address).packed
    except ValueError:
        return True
