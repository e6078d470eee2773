"""Encodes documents with long lists in steps, between which the event loop goes on."""

from gossamer.peers.system.http import Pacer, encode_json

# Items of a list that are encoded at once; few instances have more than 8 KiB.
_ITEMS = 200
_NESTED = frozenset({dict, list})


def is_long(document: object) -> bool:
    """Whether a document has a list that is too long to encode at once."""
    if isinstance(document, dict):
        return any(map(is_long, [each for each in document.values() if type(each) in _NESTED]))
    return isinstance(document, list) and len(document) > _ITEMS


async def encode_in_steps(document: object, pacer: Pacer) -> bytes:
    """As `encode_json`."""
    if not is_long(document):
        return encode_json(document)
    if isinstance(document, dict):
        members = [
            (encode_json(key), await encode_in_steps(value, pacer))
            for key, value in document.items()
        ]
        return b"{%b}" % b",".join(map(b":".join, members))
    assert isinstance(document, list), "nothing else is long"
    parts = []
    for first in range(0, len(document), _ITEMS):
        parts.append(encode_json(document[first : first + _ITEMS])[1:-1])
        await pacer.large_step()
    return b"[%b]" % b",".join(parts)
