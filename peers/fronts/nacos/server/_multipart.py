"""Reads a form of the type `multipart/form-data` (RFC 7578), as `curl -F` sends it."""

import re
from collections.abc import Iterator

from gossamer.peers.system.http import HttpError

_BOUNDARY = re.compile(rb'\s*multipart/form-data.{0,200}?boundary="?([^";]{1,70})', re.IGNORECASE)
_NAME = re.compile(rb';\s?name=(?:"([^"]*)"|([^;\s]+))', re.IGNORECASE)
_HEAD_BYTES = 2048


def boundary_of(content_type: bytes | None) -> bytes | None:
    """Return what divides the parts of a body; None for another type."""
    found = None if content_type is None else _BOUNDARY.match(content_type)
    return None if found is None else found[1].rstrip()


def read_parts(body: bytes, boundary: bytes, most: int) -> Iterator[tuple[str, str]]:
    """Yield the name and the value of each field; raises 400."""
    _, *parts = (b"\r\n" + body).split(b"\r\n--" + boundary, most + 1)
    if not parts or not parts.pop().startswith(b"--"):
        raise HttpError(400, f"The form is truncated, or has more than {most} parameters")
    for part in parts:
        head, mark, value = part.partition(b"\r\n\r\n")
        name = _NAME.search(head[:_HEAD_BYTES])
        if not mark or name is None:
            raise HttpError(400, "A part of the form has no name")
        try:
            yield (name[1] or name[2] or b"").decode(), value.decode()
        except UnicodeError:
            raise HttpError(400, "The parameters are not UTF-8") from None
