"""The parsers that we wrote: each input is read or refused, within caps on time and memory.

The usual tests try a few cases, and `make fuzz` tens of thousands; a failure names its case.
`dns/test_hostile.py` does the same for DNS.
"""

import os
import resource
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from random import Random
from typing import Any

import h11
import pytest
from campaigns.capped import memory_capped, time_capped
from campaigns.mutations import bytes_changed

from gossamer.peers.fronts.consul.server._filter import ENTRY, read_filter
from gossamer.peers.fronts.nacos.server._grpc_payload import (
    MESSAGE_BYTES,
    Malformed,
    read_envelope,
    write_payload,
)
from gossamer.peers.fronts.nacos.server._multipart import read_parts
from gossamer.peers.model import KV_VALUE_BYTES
from gossamer.peers.system.http import HttpError
from gossamer.peers.system.http._fast_path import read_plain
from gossamer.peers.system.http._parsing import parse_json, parse_query, parse_target

CASES = int(os.environ.get("GOSSAMER_FUZZ_CASES", "100")) // 4
SEED = os.environ.get("SEED", "1")
TOGETHER = min(CASES, 2500)
MEMORY = 32 * 1024 * 1024
# The growth of the whole process, which includes the memory of libraries in C.
GROWTH = 128 * 1024 * 1024


def repeated(rng: Random, parts: Sequence[bytes], most: int) -> bytes:
    """Return some parts again and again; one case in twenty is close to the largest size."""
    unit = b"".join(rng.choices(parts, k=rng.choice((1, 1, 2, 4))))
    size = most >> (rng.randrange(3) if rng.random() < 0.05 else rng.randrange(5, 14))
    return unit * (size // len(unit))


def damaged(rng: Random, data: bytes) -> bytes:
    return bytes_changed(data, rng) if data and rng.random() < 0.4 else data


# JSON, in bodies of HTTP and in messages of Nacos

VALUES = (b"{},", b"[],", b"1,", b"1.5e3,", b'"",', b'"\\"",', b'{"a":1},', b"9" * 4000 + b",")
CHUNKS = (*VALUES, b"[", b'{"a":', b"\\\\", b"\\ud800", b'"', b" ", b'"headers":', b"9", b"\xff")


def json_text(rng: Random, most: int) -> bytes:
    frame = rng.choice((b'{"a":[%b0]}', b'{"a":"%b"}', b'{"headers":{"accessToken":[%b0]}}', b"%b"))
    return damaged(rng, frame % repeated(rng, rng.choice((VALUES, CHUNKS)), most - 100))


def json_body(rng: Random) -> bytes:
    return json_text(rng, KV_VALUE_BYTES)


def read_json(data: bytes) -> None:
    with suppress(HttpError):
        parse_json(data)


# Nacos' payload

FIELDS = (b"\x08\x01", b"\x12\0", b"\x1a\0", b"\x3a\0", b"\x3a\x04\x0a\0\x12\0", b"\x80", b"\xff")


def field(number: int, value: bytes) -> bytes:
    head, length = bytearray([number << 3 | 2]), len(value)
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + value


def payload(rng: Random) -> bytes:
    if rng.random() < 0.5:
        return damaged(rng, write_payload("InstanceRequest", json_text(rng, MESSAGE_BYTES)))
    data = repeated(rng, FIELDS, MESSAGE_BYTES - 100)
    for number in rng.choice(((), (2,), (3,), (7, 2), (3, 2))):
        data = field(number, data)
    return damaged(rng, data)


def read_nacos(data: bytes) -> None:
    with suppress(Malformed):
        envelope = read_envelope(data)
        envelope.token().encode()
        envelope.open().token().encode()


# Nacos' multipart forms

PARTS = (b"\r\n--x", b"\r\n", b"; name=", b'"', b"a", b"\xff", b"\r\n--x\r\nA: b; name=a\r\n\r\n")


def multipart(rng: Random) -> bytes:
    return damaged(rng, b"--x\r\n%b\r\n--x--" % repeated(rng, PARTS, 3 * KV_VALUE_BYTES))


def read_multipart(data: bytes) -> None:
    with suppress(HttpError):
        assert len(list(read_parts(data, b"x", 64))) <= 64


# Consul's filter

SELECTORS = (
    *("Service.Service", "Service.Meta.k", 'Service.Meta["k"]', "Service.Meta", "Service.Tags"),
    *("Service.Port", "Checks.Status", "Checks.ServiceTags", "Checks", "Node", "Service.Weights"),
    *("Service.TaggedAddresses.lan.Port", "Service.EnableTagOverride", "Service.Tags.a"),
)
OPERATORS = ("==", "!=", "in", "not in", "contains", "is empty", "is not empty", "not matches")
CONSTANTS = ("a", "1", "-1.5", "true", '"\\ud800"', "``", '"\\x"', "9" * 400, *SELECTORS[:3])
PATTERNS = (
    *("a", ".", "\\pL", "\\PN", "[^a]", "\\w", "(?i)", "[\\x{100}-\\x{10ffff}]", "(a|b)", "\\b"),
    *("*", "+", "?", "{2}", "{30}", "{1,300}", "{1000}", "|", "(", ")", "(.*a)", "\\Q", "\\C"),
)
DOCUMENT = {
    "Node": {"Node": "n", "Meta": {}},
    "Service": {
        "Service": "web",
        "Tags": ["a"],
        "Meta": {"k": "ab" * 512},
        "Port": 1,
        "TaggedAddresses": {"lan": {"Port": 1}},
        "EnableTagOverride": False,
    },
    "Checks": [{"Status": "passing", "ServiceTags": []}] * 8,
}


def condition(rng: Random) -> str:
    if rng.random() < 0.5:
        pattern = "".join(rng.choices(PATTERNS, k=rng.randrange(1, 5)))
        return f"Service.Meta.k matches `{pattern * rng.choice((1, 1, 1, 8, 100))}`"
    operator = rng.choice(OPERATORS)
    value = "" if "empty" in operator else rng.choice(CONSTANTS)
    return f"{rng.choice(SELECTORS)} {operator} {value}"


def consul_filter(rng: Random) -> bytes:
    conditions = [condition(rng) for _ in range(rng.choice((1, 1, 3)))]
    text = rng.choice((" or ", " and ", " or not ")).join(conditions * rng.choice((1, 1, 10, 30)))
    depth = rng.choice((0, 0, 0, 3, 30, 1500))
    return damaged(rng, ("(" * depth + text + ")" * depth).encode())


def read_consul(data: bytes) -> None:
    with suppress(HttpError):
        assert read_filter(data.decode("utf-8", "replace"), ENTRY)(DOCUMENT) in {True, False}


# The lean path of HTTP

TARGETS = (b"/", b"a", b"%", b"%41", b"%ff", b"?", b"&", b"tag=", b"meta.a=", b"#", b"://", b"+")
HEADERS = (
    *(b"Host: y", b"Content-Length: 3", b"Content-Length: 03", b"Connection: keep-alive", b"a:"),
    *(b"Connection: close", b"Transfer-Encoding: chunked", b"Expect: 100-continue", b" a", b"\t"),
    *(b"a: " + b" " * 900 + b"b", b"Upgrade: h2c", b"a: b\nc: d", b"a: b\rc", b"Accept: */*"),
)


def plain_request(rng: Random) -> bytes:
    target = rng.choice((b"/v1/services/a?", b"/", b"http")) + repeated(rng, TARGETS, 7000)
    body = rng.choice((b"", b"abc", b"\r\n\r\n"))
    lines = [b"Host: x", *rng.choices(HEADERS, k=rng.randrange(3))]
    lines += [b"Content-Length: %d" % len(body)] * bool(body)
    first = b"%b %b HTTP/1.1" % (rng.choice((b"GET", b"PUT", b"POST", b"DELETE")), target)
    return damaged(rng, b"\r\n".join([first, *lines, b"", body]))


def read_http(data: bytes) -> None:
    found = read_plain(data)
    if found is None:
        return
    server = h11.Connection(h11.SERVER)
    server.receive_data(data)
    head: Any = server.next_event()
    assert (head.method, head.target, tuple(head.headers)) == found[:3]
    body = b""
    while isinstance(event := server.next_event(), h11.Data):
        body += event.data
    assert (type(event), body, server.trailing_data[0]) == (h11.EndOfMessage, found.body, b"")
    with suppress(HttpError):
        parse_query(parse_target(found.target)[1], ("meta.",), repeated=("tag",))


def peak_bytes() -> int:
    unit = 1 if sys.platform == "darwin" else 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


@pytest.mark.long
@pytest.mark.parametrize("first", range(0, CASES, TOGETHER))
@pytest.mark.parametrize(
    ("make", "read"),
    [
        (payload, read_nacos),
        (multipart, read_multipart),
        (consul_filter, read_consul),
        (plain_request, read_http),
        (json_body, read_json),
    ],
)
def test_each_input_is_read_or_refused_at_a_bounded_cost(
    make: Callable[[Random], bytes], read: Callable[[bytes], None], first: int
) -> None:
    read_consul(b"Service.Service matches a")  # the import of RE2 is not the cost of an input
    before = peak_bytes()
    for case in range(first, first + TOGETHER):
        data = make(Random(f"{SEED}/{case}"))
        try:
            with time_capped():
                read(data)
            with memory_capped(MEMORY):
                read(data)
            assert peak_bytes() - before < GROWTH
        except BaseException as error:
            error.add_note(f"SEED={SEED}, case {case}: {len(data)} bytes, {data[:200]!r}")
            raise
