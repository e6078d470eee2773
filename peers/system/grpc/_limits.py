"""The limits of a gRPC server."""

from dataclasses import dataclass, fields
from math import isfinite
from typing import Self

from gossamer.peers.system.process import spare_descriptors

_FEWEST = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class GrpcLimits:
    """The limits of one gRPC server; sizes in bytes, times in seconds."""

    connections: int = 4096
    """Open connections; one more is closed without an answer."""

    encrypted_connections: int = 4096
    """The same with TLS, where each needs three file descriptors."""

    streams: int = 4096
    """Streams of all clients together; one more gets the status `RESOURCE_EXHAUSTED`."""

    calls: int = 1024
    """Calls that wait for their answers; one more gets the status `RESOURCE_EXHAUSTED`."""

    message_bytes: int = 10 * 1024 * 1024
    """A message from a client; a larger one gets the status `RESOURCE_EXHAUSTED`."""

    waiting_bytes: int = 32 * 1024 * 1024
    """The messages of all calls that wait; one more large one gets the same status."""

    unsent_bytes: int = 16 * 1024 * 1024
    """Messages of one stream that its client has not read; with more, the stream ends."""

    write_time: float = 20.0
    """For a client to read a message of a stream; then the stream ends."""

    silent_time: float = 20.0
    """Without a byte from a client; then the server sends a ping of HTTP/2."""

    ping_time: float = 10.0
    """For the answer to that ping; then the connection is closed."""

    @classmethod
    def of_process(cls) -> Self:
        """Return limits that fit the file descriptors of this process.

        At most a quarter of them are for gRPC, because HTTP may use half.
        """
        most, spare = cls().connections, spare_descriptors() // 4
        return cls(
            connections=min(most, max(spare, _FEWEST)),
            encrypted_connections=min(most, max(spare // 3, _FEWEST)),
        )

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            if not isfinite(value) or value <= 0:
                raise ValueError(f"{field.name} must be a number above 0, not {value!r}")
