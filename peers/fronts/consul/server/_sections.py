"""Sections: the parts of an encoded list, each with its share of the list's index.

The lists that programs watch to learn of any change have one section for each service, so that a
change costs only the encoding of its own service.
"""

import re
from collections.abc import Generator, Sequence
from typing import NamedTuple
from zlib import crc32

from gossamer.peers.system.http import encode_json

from ._mapping import Document

LOCAL = re.compile(rb'"(?:Output":"(?:[^"\\]+|\\.)*+"|CreateIndex":\d+,"ModifyIndex":\d+)')
"""What two peers may show differently for long: outputs, and when they learnt of a change."""
# The items whose checksums are computed in one slice.
_SLICE = 400
# The bytes of a section without its text.
_OVERHEAD = 300


class Section(NamedTuple):
    """Some encoded items of a list."""

    text: bytes
    shared: int
    """A checksum of what all peers show alike; a sum, since the order depends on the peer."""
    is_local: bool
    """Whether the text has other parts too."""

    @property
    def size(self) -> int:
        """The bytes that it takes."""
        return _OVERHEAD + len(self.text)


def join_items(pieces: Sequence[bytes]) -> Generator[None, None, Section]:
    """Return the section of some encoded items; yield after each slice."""
    shared, is_local = 0, False
    for number, piece in enumerate(pieces, 1):
        alike, found = LOCAL.subn(b"", piece)
        shared, is_local = shared + crc32(alike) ** 2, is_local or found > 0
        if number % _SLICE == 0:
            yield
    return Section(b",".join(pieces), shared, is_local)


def encode_registration(entry: Document) -> bytes:
    """Return what a service has registered of its entry in the catalog.

    That excludes its node, which a heartbeat at another peer may change.
    """
    values = [value for name, value in entry.items() if name.startswith("Service")]
    return encode_json([entry["ServiceAddress"] or entry["Address"], *values])
