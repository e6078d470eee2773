"""Plain requests, which are nearly all: parsed and answered without h11, in a tenth of the time.

A plain request has arrived in one piece, with nothing behind it. It has no header that changes how
the body is sent, or that ends the connection.
h11 reads all other requests, and writes answers in pieces. It would read each plain request with
the same result; a test compares the two.
"""

import re
from functools import lru_cache
from typing import NamedTuple

from ._messages import Headers

# The methods of the registry's own routes. HEAD has an answer without its body.
_LINE = re.compile(rb"(GET|PUT|POST|DELETE) ([!-~]+) HTTP/1\.1")
_NAME = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_VALUE = re.compile(rb"[ -~]*")
_LENGTH = re.compile(rb"[0-9]{1,9}")
_FRAMING = frozenset({b"transfer-encoding", b"expect"})
# The headers of programs have 50 to 500 bytes.
_HEADERS_BYTES = 1024


class PlainRequest(NamedTuple):
    """A complete request; its other fields are those of `h11.Request`."""

    method: bytes
    target: bytes
    headers: Headers
    body: bytes
    received: bytes
    """All of its bytes."""


def read_plain(received: bytes) -> PlainRequest | None:
    """Return the request that is exactly these bytes; None if h11 has to read them."""
    head, end, body = received.partition(b"\r\n\r\n")
    first, _, lines = head.partition(b"\r\n")
    line = _LINE.fullmatch(first)
    if line is None or not end or len(lines) > _HEADERS_BYTES:
        return None
    headers, length = _read_headers(lines)
    if length != len(body):
        return None
    return PlainRequest(line[1], line[2], headers, body, received)


# Cached, since a client sends the same headers with nearly all of its requests.
@lru_cache(maxsize=256)
def _read_headers(lines: bytes) -> tuple[Headers, int | None]:
    """Return the headers and the size of the body; None as the size if h11 has to read them."""
    headers: list[tuple[bytes, bytes]] = []
    hosts, length = 0, None
    for line in lines.split(b"\r\n"):
        name, colon, value = line.partition(b":")
        name, value = name.lower(), value.strip(b" \t")
        if not (colon and _NAME.fullmatch(name) and _VALUE.fullmatch(value)) or name in _FRAMING:
            return (), None
        if name == b"connection" and value.lower() != b"keep-alive":
            return (), None
        if name == b"content-length":
            if length is not None or not _LENGTH.fullmatch(value):
                return (), None
            length = int(value)
        hosts += name == b"host"
        headers.append((name, value))
    return tuple(headers), (length or 0) if hosts == 1 else None


def write_head(status: int, reason: bytes, headers: Headers) -> bytes:
    """Return the head of an answer, as h11 writes it; raises `ValueError` for a line break."""
    lines = b"".join([b"%b: %b\r\n" % each for each in headers])
    if not lines.count(b"\n") == lines.count(b"\r") == len(headers):
        raise ValueError(f"a header has a line break: {lines!r}")
    return b"HTTP/1.1 %d %b\r\n%b\r\n" % (status, reason, lines)
