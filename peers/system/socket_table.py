"""Reads the sockets of this network namespace from Linux's `/proc`; see proc_net(5).

The tables raise `OSError` on a system without them, so that unknown never looks like empty.
"""

import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

# /proc/net shows the namespace of the main thread, which need not be the caller's.
_TABLES = "/proc/thread-self/net"
# The states of <net/tcp_states.h>: LISTEN; and ESTABLISHED, SYN_RECV and CLOSE_WAIT.
_TCP_LISTEN = b"0A"
_TCP_CAN_SEND = (b"01", b"03", b"08")
# Linux gives a UDP socket the state CLOSE until it is connected.
_UNCONNECTED = b"07"
# The flags of a Unix listener.
_UNIX_LISTEN = b"00010000"


class TcpSocket(NamedTuple):
    """A listener, or this host's end of a connection."""

    address: IPv4Address | IPv6Address
    """The local address; one such as ::ffff:10.0.0.1 is converted to IPv4."""
    port: int
    is_ipv6_socket: bool
    inode: int
    can_send: bool
    """Whether it is a connection that this end has not closed."""
    has_unsent_data: bool
    """Whether the other end has not yet acknowledged all that was written."""


def tcp_listeners() -> Iterator[TcpSocket]:
    """Yield all TCP listeners."""
    for rows in _tables("tcp"):
        # Linux lists listeners first, and there may be many connections.
        yield from map(_parse, takewhile(lambda row: row[3] == _TCP_LISTEN, rows))


def tcp_connections(ports: Collection[int]) -> Iterator[TcpSocket]:
    """Yield the connections with one of these local ports, including those that are closing."""
    suffixes = tuple(b":%04X" % port for port in ports)
    for rows in _tables("tcp"):
        for row in rows:
            if row[1].endswith(suffixes) and row[3] != _TCP_LISTEN:
                yield _parse(row)


def udp_listeners() -> Iterator[tuple[IPv4Address | IPv6Address, int]]:
    """Yield the address and port of each UDP socket that takes datagrams from any sender."""
    for rows in _tables("udp"):
        for host, _, port in (row[1].partition(b":") for row in rows if row[3] == _UNCONNECTED):
            yield _parse_address(host), int(port, 16)


def unix_listeners() -> Iterator[int]:
    """Yield the inode of each Unix listener."""
    return (int(row[6]) for row in _rows("unix") if row[3:4] == [_UNIX_LISTEN])


def unix_listener_names() -> Iterator[str]:
    """Yield the address of each Unix listener, up to its first space; an abstract one has `@`."""
    rows = (row for row in _rows("unix") if row[3:4] == [_UNIX_LISTEN])
    return (name.decode(errors="replace") for row in rows for name in row[7:8])


def socket_inodes(pid: int) -> Iterator[int]:
    """Yield the sockets of a process; raises `PermissionError` for another user's."""
    with suppress(FileNotFoundError):  # it has exited
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                kind, _, inode = str(descriptor.readlink()).partition(":")
                if kind == "socket":
                    yield int(inode.strip("[]"))


def _tables(protocol: str) -> Iterator[Iterator[list[bytes]]]:
    if Path(_TABLES, f"{protocol}6").exists():  # a kernel may lack IPv6
        yield _rows(f"{protocol}6")
    yield _rows(protocol)


def _rows(table: str) -> Iterator[list[bytes]]:
    with Path(_TABLES, table).open("rb") as lines:
        next(lines, None)
        yield from map(bytes.split, lines)


def _parse(row: list[bytes]) -> TcpSocket:
    host, _, port = row[1].partition(b":")
    return TcpSocket(
        address=_parse_address(host),
        port=int(port, 16),
        is_ipv6_socket=len(host) > 8,
        inode=int(row[9]),
        can_send=row[3] in _TCP_CAN_SEND,
        has_unsent_data=int(row[4].partition(b":")[0], 16) > 1,  # a FIN counts as one byte
    )


def _parse_address(digits: bytes) -> IPv4Address | IPv6Address:
    """Parse hexadecimal 32-bit words, each in this machine's byte order."""
    words = [int(digits[start : start + 8], 16) for start in range(0, len(digits), 8)]
    packed = struct.pack(f"={len(words)}I", *words)
    if len(words) == 1:
        return IPv4Address(packed)
    address = IPv6Address(packed)
    return address.ipv4_mapped or address
