"""Loopback ports for a test that listens later, or again after a restart.

A port that the system has chosen is safe only while it is bound: then any outgoing connection of
any process may get it. So these ports are below the system's range, and each belongs to one test
process until that ends.
"""

import fcntl
import os
import random
import socket
import tempfile
from pathlib import Path

# Above Consul's ports for sidecars, and below Linux's 32768.
_PORTS = range(22000, 32000)
# A process reserves port N by a lock on byte N. Closing the file would release all of them.
_LOCKS = os.open(
    Path(tempfile.gettempdir(), f"gossamer-test-ports-{os.getuid()}"), os.O_WRONLY | os.O_CREAT
)
# A generator of its own, since tests seed the shared one.
_untried = random.Random().sample(_PORTS, len(_PORTS))


def _reserve(port: int) -> bool:
    _untried.remove(port)
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        try:
            fcntl.lockf(_LOCKS, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def free_port(*, also_above: int = 0) -> int:
    """Return a port that is free for TCP and UDP, as is the one `also_above` higher."""
    while True:
        port = _untried[0]
        if _reserve(port):
            other = port + also_above
            if other == port or (other in _untried and _reserve(other)):
                return port


def free_address() -> str:
    """Return `free_port` as `HOST:PORT`."""
    return f"127.0.0.1:{free_port()}"
