"""Bodies that are compressed or incomplete."""

import gzip

import pytest
from virtual.http_wire import Wire
from virtual.small_site import LIMITS

ECHO = "/echo/a"


def echoed(plain: bytes) -> bytes:
    return b"('a', '')" + plain


@pytest.mark.parametrize("coding", ["gzip", "X-GZip", "identity, gzip"])
async def test_a_packed_body_is_unpacked(wire: Wire, coding: str) -> None:
    """The handler gets the plain body, even if the client compressed it in two pieces."""
    packed = gzip.compress(b'{"port": ') + gzip.compress(b"80}")
    reply = await wire.ask("POST", ECHO, packed, Content_Encoding=coding)
    assert (reply.status, reply.body) == (200, echoed(b'{"port": 80}'))


async def test_a_body_may_say_that_it_has_no_coding(wire: Wire) -> None:
    """Some clients always send `Content-Encoding: identity`."""
    reply = await wire.ask("PUT", ECHO, b"plain", Content_Encoding="identity")
    assert reply.body == echoed(b"plain")


@pytest.mark.parametrize("coding", ["br", "deflate", "gzip, gzip", "zstd"])
async def test_another_coding_is_refused_with_the_known_one(wire: Wire, coding: str) -> None:
    """The peer would store text that no client can read."""
    reply = await wire.ask("PUT", ECHO, b"\x0b\x02\x80", Content_Encoding=coding)
    assert (reply.status, reply.headers["accept-encoding"]) == (415, "gzip")
    assert coding in reply.error


@pytest.mark.parametrize("size", [LIMITS.body_bytes, LIMITS.body_bytes + 1, 10_000_000])
async def test_the_limit_holds_for_what_was_packed(wire: Wire, size: int) -> None:
    """Ten million zeros compress to ten thousand bytes."""
    packed = gzip.compress(bytes(size))[: LIMITS.body_bytes]
    reply = await wire.ask("PUT", ECHO, packed, Content_Encoding="gzip")
    assert reply.status == (200 if size <= LIMITS.body_bytes else 413)


@pytest.mark.parametrize(
    "sent",
    [b"plain", gzip.compress(b"broken off")[:-3], gzip.compress(b"one") + b"two"],
    ids=["plain", "broken off", "more behind it"],
)
async def test_a_broken_packed_body_is_refused(wire: Wire, sent: bytes) -> None:
    """A part of a body would be worse than none."""
    reply = await wire.ask("PUT", ECHO, sent, Content_Encoding="gzip")
    assert reply.status == 400
    assert "gzip" in reply.error


async def test_a_part_never_replaces_the_whole(wire: Wire) -> None:
    """A client that resumes an upload sends only the rest."""
    reply = await wire.ask("PUT", ECHO, b"rest", Content_Range="bytes 6-9/10")
    assert reply.status == 400
    assert "send the whole" in reply.error
    assert (await wire.ask("PUT", ECHO, b"whole")).status == 200
