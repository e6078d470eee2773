"""Malformed queries: each gets a valid answer or none, and leaves no memory behind.

`make test-all` tries a few thousand cases, `make fuzz` 200,000; a failure names its case.
"""

import gc
import os
import struct
import tracemalloc
from collections.abc import Callable
from random import Random

import dns.exception
import dns.message
import pytest
from campaigns.capped import memory_capped, time_capped
from campaigns.mutations import bytes_changed
from virtual.resolvers import HOST, Resolver

from gossamer.peers import Peer

# Twice as many cases as for each kind of gossip message.
CASES = 2 * int(os.environ.get("GOSSAMER_FUZZ_CASES", "2500"))
SEED = os.environ.get("SEED", "1")
# Cases of one test; it takes half a minute on a busy machine.
TOGETHER = min(CASES, 20_000)
# Caches reach their limits within the first cases.
WARM_UP = TOGETHER // 4
GROWTH = 256 * 1024
# Cases under the caps on time and memory: a few in `make test`.
CAPPED = CASES // 100 if CASES <= 5000 else CASES // 4
MEMORY = 2 * 1024 * 1024
MOST_BY_TCP = 65_535

NAMES = (
    "orders.service.gossamer",
    "v2.Orders.service.consul",
    "_orders._tcp.service.gossamer",
    "nothing.service.z1.gossamer",
    "0a000001.addr.consul",
    "example.com",
)
KINDS = ("A", "AAAA", "SRV", "TXT", "ANY", "SOA", "NS", "PTR", "TYPE65280")


def valid(rng: Random) -> bytes:
    """A query as clients send it."""
    payload = rng.choice((0, 512, 1232, 4096, 65_535))
    query = dns.message.make_query(
        rng.choice(NAMES), rng.choice(KINDS), use_edns=rng.choice((None, 0, 0, 1)), payload=payload
    )
    return query.to_wire()


def head(rng: Random, questions: int = 1, others: int = 0) -> bytes:
    return rng.randbytes(2) + struct.pack("!5H", 0x0100, questions, 0, 0, others)


def changed(rng: Random) -> bytes:
    """A query with a few bytes changed, cut off or doubled."""
    return bytes_changed(valid(rng), rng)


def cut(rng: Random) -> bytes:
    """The beginning of a query."""
    data = valid(rng)
    return data[: rng.randrange(len(data))]


def looping(rng: Random) -> bytes:
    """A name whose compression pointers lead to themselves or in circles."""
    size = rng.randrange(1, 40)
    pointers = [struct.pack("!H", 0xC000 | 12 + 2 * rng.randrange(size)) for _ in range(size)]
    name = rng.choice((b"", b"\3www", b"\6orders\7service")) + b"".join(pointers)
    return head(rng, others=rng.choice((0, 1, 500))) + name + b"\0\1\0\1" * rng.randrange(3)


def odd_names(rng: Random) -> bytes:
    """Labels with any bytes in them, zeros too, and names of any length."""
    name = b""
    for _ in range(rng.randrange(1, 140)):
        label = rng.randbytes(rng.choice((1, 1, 2, 5, 63)))
        name += bytes((len(label),)) + label
    end = rng.choice((b"\0", b"\7service\x08gossamer\0", b"\6orders\7service\x08gossamer\0"))
    return head(rng) + name + end + struct.pack("!HH", rng.randrange(70), 1)


def large(rng: Random) -> bytes:
    """A message of the maximum size for TCP, full of records, questions or random bytes."""
    count = rng.choice((1, 5000))
    record = rng.choice((b"\0\0\x29\4\xd0\0\0\0\0\0\0", b"\xc0\x0c\0\1\0\1\0\0\0\0\0\0", b"\0"))
    data = head(rng, rng.choice((1, count)), count) + b"\1a\0\0\1\0\1" + record * 6000
    return rng.choice((data, head(rng) + rng.randbytes(65_535)))[:MOST_BY_TCP]


def noise(rng: Random) -> bytes:
    """Any bytes."""
    return rng.randbytes(rng.randrange(80))


MAKERS: tuple[Callable[[Random], bytes], ...] = (
    *(valid, changed, changed, changed, cut, looping, odd_names, odd_names, noise, large),
)


def read(data: bytes) -> dns.message.Message | None:
    """Return the query as dnspython reads it, or None if it is damaged or too long."""
    if len(data) > 1232:
        return None  # dnspython reads thousands of records in it, which takes long
    try:
        return dns.message.from_wire(data)
    except dns.exception.DNSException, ValueError:
        return None


async def try_one(resolver: Resolver, rng: Random) -> tuple[bytes, bytes | None]:
    """Send the query of one case, and return it with its answer."""
    data = rng.choice(MAKERS)(rng)
    host = None if rng.random() < 0.5 else HOST
    answer = await resolver.send(data, host)
    if answer is None:
        assert len(data) < 12 or data[2] & 0x80, "only what is no query goes without an answer"
    else:
        assert answer[:2] == data[:2]
        assert len(answer) <= (MOST_BY_TCP if host is None else 8192)
    return data, answer


def check(data: bytes, answer: bytes) -> None:
    """Check that dnspython can read the answer and matches it to the query."""
    message = dns.message.from_wire(answer)
    query = read(data)
    if message.question and query is not None:
        assert query.is_response(message)


@pytest.mark.long
@pytest.mark.parametrize("first", range(0, CASES, TOGETHER))
async def test_whatever_comes_is_answered_or_ignored(
    resolver: Resolver, peer: Peer, first: int
) -> None:
    """Nothing raises, every answer can be read, and memory does not grow."""
    for number in range(1, 4):
        peer.register("orders", address=f"10.1.0.{number}", port=80, tags=["v2"])
    traced = 0
    try:
        for case in range(TOGETHER):
            if case == WARM_UP:
                gc.collect()
                tracemalloc.start()
            if case == 2 * WARM_UP:
                gc.collect()
                traced, _ = tracemalloc.get_traced_memory()
            try:
                data, answer = await try_one(resolver, Random(f"{SEED}/{first + case}"))
                # dnspython caches names, which would count as growth: do not read the other
                # answers.
                if answer is not None and case < WARM_UP:
                    check(data, answer)
            except Exception as error:
                error.add_note(f"SEED={SEED}, case {first + case}")
                raise
        gc.collect()
        assert tracemalloc.get_traced_memory()[0] - traced < GROWTH
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("first", range(0, CAPPED, 5000))
async def test_each_query_has_a_bounded_cost(resolver: Resolver, peer: Peer, first: int) -> None:
    """No query takes much time or memory, not even for a moment."""
    peer.register("orders", address="10.1.0.1", port=80, tags=["v2"])
    for case in range(first, min(first + 5000, CAPPED)):
        rng = Random(f"{SEED}/{case}")
        data, host = rng.choice(MAKERS)(rng), rng.choice((None, HOST))
        try:
            with time_capped():
                await resolver.send(data, host)
            with memory_capped(MEMORY):
                await resolver.send(data, host)
        except BaseException as error:
            error.add_note(f"SEED={SEED}, case {case}: {data[:200]!r}")
            raise
