"""What clients of Nacos send over gRPC: a type, headers, and a document in JSON."""

import json
from collections.abc import Iterator, Mapping
from typing import Any

import grpc

REQUEST = "/Request/request"
STREAM = "/BiRequestStream/requestBiStream"
# Without a pool of its own, two channels to one address share a connection.
OWN_CONNECTION = [("grpc.use_local_subchannel_pool", 1)]


def encode(
    type: str, body: object, headers: Mapping[str, str] | None = None, client_ip: str = ""
) -> bytes:
    """Return the bytes of a message; a `body` that is text is sent as it is."""
    metadata = _field(3, type.encode()) + _field(8, client_ip.encode())
    for name, value in (headers or {}).items():
        metadata += _field(7, _field(1, name.encode()) + _field(2, value.encode()))
    text = body if isinstance(body, str) else json.dumps(body)
    return _field(2, metadata) + _field(3, _field(2, text.encode()))


def decode(message: bytes) -> tuple[str, Any]:
    """Return the type of a message and its document."""
    parts = dict(_fields(message))
    metadata, body = dict(_fields(parts[2])), dict(_fields(parts[3]))
    return metadata[3].decode(), json.loads(body[2])


def _field(number: int, value: bytes) -> bytes:
    # All fields that Nacos uses are texts, bytes or messages, which look the same.
    return _varint(number << 3 | 2) + _varint(len(value)) + value


def _varint(number: int) -> bytes:
    found = bytearray()
    while number > 127:
        found.append(number & 127 | 128)
        number >>= 7
    return bytes([*found, number])


def _fields(message: bytes) -> Iterator[tuple[int, bytes]]:
    at = 0

    def varint() -> int:
        nonlocal at
        number = shift = 0
        while True:
            byte = message[at]
            at += 1
            number |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return number

    while at < len(message):
        number, size = varint() >> 3, varint()
        yield number, message[at : at + size]
        at += size


def raw_channel(netloc: str) -> grpc.Channel:
    """Return a channel with a connection of its own."""
    return grpc.insecure_channel(netloc, options=OWN_CONNECTION)
