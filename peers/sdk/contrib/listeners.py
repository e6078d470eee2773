"""Finds out whether a port is open, and whether this process is the one that listens."""

import os
import socket
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

from gossamer.peers.model import Instance

from .masters import Process

_CONNECT_TIMEOUT = 2.0
# As /proc/net shows the state of a TCP listener, and the flags of a Unix one.
_TCP_LISTEN = b"0A"
_UNIX_LISTEN = b"00010000"


class Listener(Enum):
    """Who listens on a port."""

    SELF = auto()
    """This process, or a child of it."""
    OTHER = auto()
    """Another process, which cannot be a proxy for this one, because this one listens nowhere."""
    NOBODY = auto()
    """Nobody on this host, and this process listens nowhere else."""
    UNKNOWN = auto()


def accepts(instance: Instance) -> bool:
    """Return whether the port of an instance accepts a connection."""
    try:
        socket.create_connection((instance.address, instance.port), _CONNECT_TIMEOUT).close()
    except OSError:
        return False
    return True


def who_listens(port: object, peer_ports: Collection[int]) -> Listener:
    """Return who listens on a port; the `peer_ports` of this process serve no application."""
    process = Process.find(os.getpid())
    # A server that embeds Python, such as NGINX Unit, may pass requests without a socket.
    if process is None or not sys.orig_argv:
        return Listener.UNKNOWN
    try:
        ports = dict(_tcp_listeners())
        own = {inode for member in (process, *process.children()) for inode in _sockets(member)}
        own_ports = {ports[inode] for inode in own & ports.keys()}
        if port in own_ports:
            return Listener.SELF
        if own_ports.difference(peer_ports) or not own.isdisjoint(_unix_listeners()):
            return Listener.UNKNOWN
    except OSError:
        return Listener.UNKNOWN
    return Listener.OTHER if port in ports.values() else Listener.NOBODY


def is_only_listener(port: object) -> bool:
    """Return whether this process listens on a port itself, and not for workers that it started."""
    process = Process.find(os.getpid())
    if process is None:
        return False
    try:
        inodes = {inode for inode, number in _tcp_listeners() if number == port}
        holders = [
            member
            for member in (process, *process.children())
            if inodes and not inodes.isdisjoint(_sockets(member))
        ]
    except OSError:
        return False
    return holders == [process]


def _tcp_listeners() -> Iterator[tuple[int, int]]:
    """Yield the inode and port of each listener."""
    for table in ("tcp", "tcp6"):
        for row in _rows(table):
            if row[3] != _TCP_LISTEN:
                break  # Linux lists listeners first, and there may be many connections
            yield int(row[9]), int(row[1].rpartition(b":")[2], 16)


def _unix_listeners() -> Iterator[int]:
    return (int(row[6]) for row in _rows("unix") if row[3:4] == [_UNIX_LISTEN])


def _rows(table: str) -> Iterator[list[bytes]]:
    with suppress(FileNotFoundError), Path("/proc/net", table).open("rb") as lines:
        next(lines, None)
        yield from map(bytes.split, lines)


def _sockets(process: Process) -> Iterator[int]:
    with suppress(FileNotFoundError):  # a child has exited
        for descriptor in Path(f"/proc/{process.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                kind, _, inode = str(descriptor.readlink()).partition(":")
                if kind == "socket":
                    yield int(inode.strip("[]"))
