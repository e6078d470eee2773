"""The pipe through which Envoy tells the sidecar how its program responds."""

import os
from pathlib import Path

import trio

from gossamer.peers.model.response_log import MAX_BYTES


class ResponsePipe:
    """Keeps the latest of Envoy's lines."""

    def __init__(self, path: Path) -> None:
        """Create the pipe."""
        os.mkfifo(path, 0o600)
        self.path = path
        self._latest = bytearray()

    async def drain(self) -> None:
        """Read until cancelled; Envoy would keep in its memory what nobody reads."""
        # Also open for writing, so that the pipe does not end when Envoy restarts.
        async with trio.lowlevel.FdStream(os.open(self.path, os.O_RDWR)) as stream:
            async for data in stream:
                self._latest += data
                del self._latest[:-MAX_BYTES]

    def take(self) -> bytes:
        """Remove the whole lines, and return them."""
        return self._latest.take_bytes(self._latest.rfind(b"\n") + 1)
