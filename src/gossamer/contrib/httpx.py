"""Transports for httpx that call services by name: `http://orders/`."""

from gossamer.peers.sdk.contrib.httpx import (
    async_transport as async_transport,
    transport as transport,
)
