"""Asks Linux who listens at one port; see sock_diag(7).

A table of `socket_table.py` takes milliseconds to read, which is too long for watching a port.
"""

import errno
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import lru_cache
from ipaddress import IPv6Address, ip_address

# From <linux/netlink.h> and <linux/sock_diag.h>. The flags are NLM_F_REQUEST and NLM_F_DUMP.
_NETLINK_SOCK_DIAG, _BY_FAMILY, _DUMP = 4, 20, 0x301
# An `nlmsghdr` with length, type and flags; and an `inet_diag_req_v2` with family, protocol, a bit
# for each state, and the local port.
_REQUEST = struct.Struct("=IHH8x BB2xIH46x")
# The length and type of a message; and in an `inet_diag_msg`, the family and the local address.
_HEADER = struct.Struct("=IH")
_LISTENER = struct.Struct("=16x B7x16s")
# The states of <net/tcp_states.h>: LISTEN; and CLOSE, which a UDP socket has until it is connected.
_STATES = {socket.IPPROTO_TCP: 1 << 10, socket.IPPROTO_UDP: 1 << 7}
_DATAGRAM_BYTES = 32_768


class PortListeners:
    """The TCP and UDP servers at a port of this host; raises `OSError` on other systems."""

    def __init__(self, port: int) -> None:
        if sys.platform != "linux":
            raise OSError(errno.ENOSYS, "only Linux lists listeners")
        self._requests = [
            _REQUEST.pack(
                _REQUEST.size, _BY_FAMILY, _DUMP, family, protocol, states, socket.htons(port)
            )
            for protocol, states in _STATES.items()
            for family in (socket.AF_INET, socket.AF_INET6)
        ]
        self._kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG)

    def close(self) -> None:
        """Close the socket to the kernel."""
        self._kernel.close()

    def has_one_for(self, address: str) -> bool:
        """Return whether one listens at an address or a wildcard; for a host name, any counts."""
        for request in self._requests:
            self._kernel.send(request)
            listeners = list(self._read_response())
            if any(_may_serve(*listener, address) for listener in listeners):
                self._requests.sort(key=request.__ne__)  # next time, one request is enough
                return True
        return False

    def _read_response(self) -> Iterator[tuple[int, bytes]]:
        while data := self._kernel.recv(_DATAGRAM_BYTES):
            while data:
                length, kind = _HEADER.unpack_from(data)
                if kind != _BY_FAMILY:  # the end, or the error of a kernel without this table
                    return
                yield _LISTENER.unpack_from(data)
                data = data[length:]


def has_listener(address: str, port: int) -> bool:
    """Return whether this host lists a server for an address, without connecting to it.

    It is False for a port behind a NAT rule, and on other systems than Linux.
    """
    with suppress(OSError), closing(PortListeners(port)) as listeners:
        return listeners.has_one_for(address)
    return False


@lru_cache(maxsize=16)
def _may_serve(family: int, packed: bytes, address: str) -> bool:
    bound = ip_address(packed[:4] if family == socket.AF_INET else packed)
    if isinstance(bound, IPv6Address):
        bound = bound.ipv4_mapped or bound
    try:
        return bound.is_unspecified or bound.packed == ip_address(address).packed
    except ValueError:
        return True
