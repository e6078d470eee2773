"""Receives and sends on the connections of clients, with one system call each.

Trio's own stream tries to receive before it waits, although a client has hardly ever sent its next
request by then, and it passes the event loop once more after it has sent.
Here only receiving passes the loop. Connections with TLS or in memory use their own methods,
and so do all on Windows, where a socket is not a file.
"""

import os
from collections.abc import Sequence

import trio

from gossamer.peers.inputs.windows import WINDOWS

from ._limits import PIECE_BYTES


async def receive(stream: trio.abc.ReceiveStream, most: int) -> bytes:
    """Return the next bytes, up to `most`; raises the errors of `receive_some`."""
    if WINDOWS or type(stream) is not trio.SocketStream:
        return bytes(await stream.receive_some(most))
    while True:
        await trio.lowlevel.wait_readable(stream.socket)
        try:
            return os.read(stream.socket.fileno(), most)
        except BlockingIOError:
            continue
        except OSError as error:
            raise trio.BrokenResourceError from error


def send_at_once(stream: trio.abc.SendStream, parts: Sequence[bytes]) -> Sequence[bytes]:
    """Send what the system takes without a wait; return the rest."""
    if WINDOWS or type(stream) is not trio.SocketStream or sum(map(len, parts)) > PIECE_BYTES:
        return parts
    data = b"".join(parts)
    try:
        sent = os.write(stream.socket.fileno(), data)
    except OSError:  # `send_all` waits, or raises the error
        return parts
    return (data[sent:],) if sent < len(data) else ()
