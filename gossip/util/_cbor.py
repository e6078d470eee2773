"""Strict CBOR: the few types that the wire needs, and nothing else.

Arrays, texts, byte strings, integers, booleans and null; no maps, floats or tags (RFC 8949).
Tags are refused before their content is decoded: with the decoder's defaults, a regular expression
in tag 35 takes 311 ms to compile, and a bignum in tag 2 takes any amount of memory.
`decode` encodes its result again and compares the bytes. This refuses trailing bytes and lengths
in a longer form than necessary, so that each value has exactly one encoding.
"""

from typing import Any, NoReturn

import cbor2

# The tags for which cbor2 has decoders of its own; all others reach `tag_hook`.
_BUILT_IN_TAGS = (
    *(0, 1, 2, 3, 4, 5, 25, 28, 29, 30, 35, 36, 37, 52, 54),
    *(100, 256, 258, 260, 261, 1004, 43000, 55799),
)

# cbor2 counts the nesting below the outermost array. The items of messages need three levels; two
# more are for later versions, whose items may be arrays themselves.
_DEPTH_LIMIT = 5


class Malformed(ValueError):
    """The bytes are not exactly one value of the permitted types; nothing was changed."""


class Unknown(Malformed):
    """The bytes are valid, but of a kind that only later versions understand."""


def _refuse_tag(_decoder: object, _value: object = None) -> NoReturn:
    raise Malformed("semantic tags are refused")


_REFUSALS: dict[int, Any] = dict.fromkeys(_BUILT_IN_TAGS, _refuse_tag)


def encode(value: object) -> bytes:
    """Return the only valid encoding of `value`."""
    return cbor2.dumps(value)


def decode(data: bytes) -> object:
    """Return the value that `data` encodes, or raise `Malformed`.

    Check the types of the result with `type(x) is`: `bool` is a subclass of `int`, and only such a
    check refuses floats.
    """
    try:
        value: object = cbor2.loads(
            data,
            tag_hook=_refuse_tag,
            semantic_decoders=_REFUSALS,
            max_depth=_DEPTH_LIMIT,
            allow_indefinite=False,
            allow_duplicate_keys=False,
            strict_hashable_types=True,
        )
        if cbor2.dumps(value) != data:
            raise Malformed("trailing bytes, or a non-minimal encoding")
    except Malformed:
        raise
    # cbor2 raises errors of its own classes. Hostile input may also trigger a ValueError, an
    # OverflowError or a RecursionError in it, which must not end the process.
    except Exception as error:
        raise Malformed(str(error)) from error
    return value


try:
    decode(encode(0))
except Malformed as error:  # an older one lacks some options, so all input would count as malformed
    raise ImportError("Gossamer needs cbor2 6.3 or later") from error


def known_items(items: list[object], known: int) -> list[object]:
    """Return the first `known` items of an array, without those that a later version appended.

    Raises `Malformed` if there are fewer.
    """
    if len(items) < known:
        raise Malformed("an array has fewer items than it needs")
    return items[:known] if len(items) > known else items


def split_tail(items: list[object], known: int, limit: int) -> bytes:
    """Return the items behind the first `known` ones as an encoded array; empty if there are none.

    Keep it as it is and pass it to `join_tail`: items of a later version then travel through this
    peer unread. Raises `Malformed` if they take more than `limit` bytes.
    """
    if len(items) <= known:
        return b""
    tail = encode(items[known:])
    if len(tail) > limit:
        raise Malformed(f"the items after the first {known} take more than {limit} bytes")
    return tail


def join_tail(items: list[object], tail: bytes) -> bytes:
    """Return the encoding of one array: the known items, followed by the items of `tail`."""
    if not tail:
        return encode(items)
    data = encode(items)
    known, start = _array_head(data)
    more, tail_start = _array_head(tail)
    return _encode_head(known + more) + data[start:] + tail[tail_start:]


# Return the number of items of an array, and the offset of the first (RFC 8949, section 3).
def _array_head(data: bytes) -> tuple[int, int]:
    size = data[0] & 0x1F
    if size < 24:
        return size, 1
    width = 1 << (size - 24)
    return int.from_bytes(data[1 : 1 + width], "big"), 1 + width


def _encode_head(count: int) -> bytes:
    if count < 24:
        return bytes([0x80 | count])
    if count < 256:
        return bytes([0x98, count])
    return b"\x99" + count.to_bytes(2, "big")


def whole(value: object, limit: int) -> int:
    """Return `value` if it is an integer from 0 to `limit`, else raise `Malformed`."""
    if type(value) is not int or not 0 <= value <= limit:
        raise Malformed("an integer is out of range or of the wrong type")
    return value


def text(value: object, limit: int) -> str:
    """Return `value` if it is a text of at most `limit` bytes, else raise `Malformed`."""
    if type(value) is not str or len(value) > limit or len(value.encode()) > limit:
        raise Malformed("a string is too long or of the wrong type")
    return value


def blob(value: object, limit: int) -> bytes:
    """Return `value` if it is a byte string of at most `limit` bytes, else raise `Malformed`."""
    if type(value) is not bytes or len(value) > limit:
        raise Malformed("a byte string is too long or of the wrong type")
    return value


def array(value: object, length: int | None = None) -> list[object]:
    """Return `value` if it is an array (of exactly `length` items), else raise `Malformed`."""
    if type(value) is not list or (length is not None and len(value) != length):
        raise Malformed("an array has the wrong length or type")
    return value
