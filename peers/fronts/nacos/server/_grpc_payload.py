"""The one message of Nacos' gRPC: JSON with its type and some headers.

    message Payload { Metadata metadata = 2; google.protobuf.Any body = 3; }
    message Metadata { string type = 3; map<string, string> headers = 7; string clientIp = 8; }

The JSON is `Any.value`, field 2. This is too little to need the library of protobuf.

The envelope has the token, and is read first, at a small cost whatever it contains. The values of
the JSON are counted before they are made.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import count
from typing import Any, NamedTuple

from gossamer.peers.system.http import encode_json

MESSAGE_BYTES = 4 * 1024 * 1024
"""The largest message: JSON may need six bytes for each byte of a configuration."""
SMALL_BYTES = 64 * 1024
"""The largest JSON that is read before its sender is known."""

# Real clients send up to three fields and about ten headers.
_FIELDS_MOST = 128
_HEADER_FIELDS_MOST = 8
# Of JSON: a client listens to 3,000 configurations in one request, with five values each.
_VALUES_MOST = 100_000
_BYTES_OUTSIDE_TEXTS = 1024 * 1024
# How often and how far the headers are looked for in JSON that is not read yet.
_HEADERS_TRIES, _HEADERS_BYTES = 8, 16 * 1024

# The types on the wire: a number, 8 bytes, a length with as many bytes, and 4 bytes.
_NUMBER, _EIGHT, _BYTES, _FOUR = 0, 1, 2, 5
_LONGEST_NUMBER = 10


class Malformed(ValueError):
    """A message cannot be read."""


class Oversized(Malformed):
    """A message is beyond a limit, which the sentence names."""


class Payload(NamedTuple):
    """A message of a client."""

    type: str
    headers: Mapping[str, str]
    fields: Mapping[str, Any]

    def token(self) -> str:
        """Return the token, which some clients have in the JSON alone; empty for none."""
        return _token(self.headers) or _token(self.fields.get("headers"))


class Envelope(NamedTuple):
    """A message whose JSON is not read yet."""

    type: str
    headers: Mapping[str, str]
    body: bytes

    def token(self) -> str:
        """As `Payload.token`, without reading all of the JSON."""
        token, at, name = _token(self.headers), 0, b'"headers"'
        for _ in range(_HEADERS_TRIES):
            if token or (at := self.body.find(name, at)) < 0:
                break
            at += len(name)
            text = self.body[at : at + _HEADERS_BYTES].decode("utf-8", "replace")
            with suppress(ValueError, RecursionError):
                token = _token(json.JSONDecoder().raw_decode(text.lstrip(": \t\r\n"))[0])
        return token

    def open(self) -> Payload:
        """Return the whole content; raises `Malformed`."""
        if len(self.body) > _VALUES_MOST:
            _count_values(self.body)
        try:
            found = json.loads(self.body.decode("utf-8", "surrogatepass") or "{}")
        except (ValueError, RecursionError) as error:
            raise Malformed(str(error)) from None
        if not isinstance(found, dict):
            raise Malformed("the body is not an object")
        return Payload(self.type, self.headers, found)


def read_envelope(data: bytes) -> Envelope:
    """Return the parts of a message; raises `Malformed`."""
    try:
        parts = dict(_fields(data))
        if len(parts.get(2, b"")) > SMALL_BYTES:
            raise Oversized(f"the headers of a message may have at most {SMALL_BYTES} bytes")
        type_, headers = "", {}
        for number, value in _fields(parts.get(2, b"")):
            if number == 3:
                type_ = value.decode()
            elif number == 7:
                entry = dict(_fields(value, _HEADER_FIELDS_MOST))
                headers[entry.get(1, b"").decode()] = entry.get(2, b"").decode()
        return Envelope(type_, headers, dict(_fields(parts.get(3, b""))).get(2, b""))
    except (UnicodeError, IndexError) as error:
        raise Malformed(str(error)) from None


def read_payload(data: bytes) -> Payload:
    """Return the content of a message; raises `Malformed`."""
    return read_envelope(data).open()


def _token(headers: object) -> str:
    found = headers.get("accessToken") if isinstance(headers, Mapping) else None
    return found.encode("utf-8", "replace").decode() if isinstance(found, str) else ""


def _count_values(body: bytes) -> None:
    """Raise `Oversized` for JSON that would take long to read; long texts do not."""
    # Without escaped characters, every second piece between quotes is outside of all texts.
    plain = body.replace(b"\\\\", b"__").replace(b'\\"', b"__")
    if plain.count(b'"') <= 4 * _VALUES_MOST:
        outside = b"".join(plain.split(b'"')[::2])
        values = sum(map(outside.count, (b",", b"[", b"{")))
        if values <= _VALUES_MOST and len(outside) <= _BYTES_OUTSIDE_TEXTS:
            return
    raise Oversized(f"a message may have at most {_VALUES_MOST} values; split it into several")


def write_payload(
    type: str, fields: Mapping[str, object] | bytes, headers: Mapping[str, str] | None = None
) -> bytes:
    """Return a message; `fields` may be JSON already."""
    body = fields if isinstance(fields, bytes) else encode_json(fields)
    metadata = _field(3, type.encode())
    for name, value in (headers or {}).items():
        metadata += _field(7, _field(1, name.encode()) + _field(2, value.encode()))
    return _field(2, metadata) + _field(3, _field(2, body))


def _fields(data: bytes, most: int = _FIELDS_MOST) -> Iterator[tuple[int, bytes]]:
    """Yield the fields that are texts, bytes or messages; skip the others."""
    at = 0
    for seen in count():
        if at >= len(data):
            return
        if seen == most:
            raise Oversized(f"a part of a message may have at most {most} fields")
        key, at = _read_number(data, at)
        if key & 7 == _BYTES:
            length, at = _read_number(data, at)
            if at + length > len(data):
                raise Malformed("a field is not complete")
            yield key >> 3, data[at : at + length]
            at += length
        elif key & 7 == _NUMBER:
            _, at = _read_number(data, at)
        elif key & 7 in {_EIGHT, _FOUR}:
            at += 8 if key & 7 == _EIGHT else 4
        else:
            raise Malformed("a field has an unknown type")


def _read_number(data: bytes, at: int) -> tuple[int, int]:
    """Return a number, and where it ends: 7 bits in each byte, the lowest first."""
    number = 0
    for shift in range(_LONGEST_NUMBER):
        byte = data[at + shift]
        number |= (byte & 0x7F) << 7 * shift
        if byte < 0x80:
            return number, at + shift + 1
    raise Malformed("a number is too long")


def _field(number: int, value: bytes) -> bytes:
    length = len(value)
    head = bytearray([number << 3 | _BYTES])
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + value
