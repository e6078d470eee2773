"""Encoded answers that many clients share.

The same bytes follow each client's id and its question, whose letter case is kept. Each answer
begins with a random record, for clients that always use the first one. Round robin would not do:
all peers would begin with the same record, and the C library asks twice for a large answer.
So records must be able to change places: names are compressed with pointers into the question only,
never into other records.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import accumulate
from random import Random
from typing import NamedTuple

import dns.rcode
from dns.rdatatype import AAAA, A

from gossamer.peers.model.api import BoundedMap

from ._messages import HEAD, MOST_BY_TCP, OPT, DnsQuery

# A pointer to the name in the question.
ASKED = b"\xc0\x0c"

# Of a record: its type, class, time to live, and the size of its data.
_FIELDS = struct.Struct("!HHIH")

_ANSWER = 0x8000
AUTHORITATIVE = 0x0400
RECURSION_OFFERED = 0x0080
_TRUNCATED = 0x0200
_RECURSION_WANTED = 0x0100

# Not the shared generator, which a program may seed alike on all its hosts.
_random = Random()
_TURN_BITS = 30

Source = tuple[Callable[[], object], object]
"""A function, and the object that it returns as long as a reply is right."""
_Heads = tuple[tuple[bytes, bytes], tuple[bytes, bytes]]


class DnsRecord(NamedTuple):
    """One record of an answer."""

    wire: bytes
    address: bytes = b""
    """The record with the address of its target, for the additional section."""


def encode(owner: bytes, kind: int, ttl: int, data: bytes) -> bytes:
    """Return a record of the class IN."""
    return owner + _FIELDS.pack(kind, 1, ttl, len(data)) + data


class DnsReply:
    """The answer to one question, for all clients."""

    def __init__(
        self,
        records: Sequence[DnsRecord] = (),
        *,
        code: dns.rcode.Rcode = dns.rcode.NOERROR,
        flags: int = AUTHORITATIVE,
        authority: bytes = b"",
        truncate: bool = True,
        rotate: bool = True,
        source: Source | None = None,
    ) -> None:
        """With `truncate`, an answer without room for all records is marked as truncated, and
        clients ask again by TCP.

        With `rotate`, a random record comes first each time.
        `source` is what it was built from, if it depends on nothing else.
        """
        self.source = source
        self.code = code
        self._flags = _ANSWER | flags | code
        self._truncate = truncate
        self._answers = [each.wire for each in records]
        # Several instances may have one address.
        self._additional = list(dict.fromkeys(each.address for each in records if each.address))
        self._authority = authority
        self._parts = b"".join(self._answers), b"".join(self._additional)
        self.size = HEAD + len(OPT) + len(authority) + sum(map(len, self._parts))
        """In bytes, without the question."""
        self._heads = self._make_heads(len(self._answers), len(self._additional))
        self._turns = list(self._starts(records)) if rotate else [(0, 0)]

    @property
    def orders(self) -> int:
        """How many orders of the records there are."""
        return len(self._turns)

    @cached_property
    def addresses(self) -> Sequence[IPv4Address | IPv6Address]:
        """Those of its A and AAAA records."""
        records = (wire.removeprefix(ASKED) for wire in self._answers if wire.startswith(ASKED))
        return [
            ip_address(each[_FIELDS.size :])
            for each in records
            if _FIELDS.unpack_from(each)[0] in (A, AAAA)
        ]

    def to_wire(self, query: DnsQuery, most: int, turn: int | None = None) -> bytes:
        """Return the answer to a client that accepts at most `most` bytes.

        `turn` selects the order of the records; by default it is random.
        """
        if self.size + len(query.question) > most:
            heads, (answers, additional), turns = self._truncated(query, most)
        else:
            heads, (answers, additional), turns = self._heads, self._parts, self._turns
        if turn is None:
            turn = _random.getrandbits(_TURN_BITS)
        first, address = turns[turn % len(turns)]
        return b"".join(
            (
                query.id,
                heads[query.recursive][query.has_opt],
                query.question,
                answers[first:],
                answers[:first],
                self._authority,
                additional[address:],
                additional[:address],
                OPT if query.has_opt else b"",
            )
        )

    # A client that never uses TCP must get the same records each time: HAProxy removes servers that
    # it does not find again.
    def _truncated(
        self, query: DnsQuery, most: int
    ) -> tuple[_Heads, tuple[bytes, bytes], list[tuple[int, int]]]:
        """Return `_heads`, `_parts` and `_turns` for the records that fit."""
        space = most - HEAD - len(query.question) - len(self._authority) - len(OPT)
        answers = _fitting(self._answers, space)
        additional = _fitting(self._additional, space - sum(map(len, answers)))
        lacks = len(answers) < len(self._answers)
        # By TCP, the flag would make clients repeat the same query.
        flags = _TRUNCATED if lacks and self._truncate and most < MOST_BY_TCP else 0
        heads = self._make_heads(len(answers), len(additional), flags)
        return heads, (b"".join(answers), b"".join(additional)), self._turns[: len(answers) or 1]

    def _make_heads(self, answers: int, additional: int, flags: int = 0) -> _Heads:
        """Return flags and counts: without and with requested recursion, without and with OPT."""
        flags |= self._flags
        authority = bool(self._authority)
        plain, recursive = (
            (
                struct.pack("!5H", each, 1, answers, authority, additional),
                struct.pack("!5H", each, 1, answers, authority, additional + 1),
            )
            for each in (flags, flags | _RECURSION_WANTED)
        )
        return plain, recursive

    def _starts(self, records: Sequence[DnsRecord]) -> Iterator[tuple[int, int]]:
        """Yield where each record begins, and the record of its address."""
        addresses = dict(zip(self._additional, _offsets(self._additional), strict=True))
        for each, offset in zip(records, _offsets(self._answers), strict=True):
            yield offset, addresses.get(each.address, 0)
        if not records:
            yield 0, 0


def _offsets(records: Sequence[bytes]) -> list[int]:
    return list(accumulate(map(len, records[:-1]), initial=0)) if records else []


def _fitting(records: Sequence[bytes], space: int) -> Sequence[bytes]:
    """Return the first records that fit together."""
    for number, size in enumerate(accumulate(map(len, records))):
        if size > space:
            return records[:number]
    return records


def ask_by_tcp(query: DnsQuery) -> bytes:
    """Return a truncated answer without records, so that the client asks again by TCP."""
    flags = _ANSWER | _TRUNCATED | (_RECURSION_WANTED if query.recursive else 0)
    head = struct.pack("!5H", flags, 1, 0, 0, query.has_opt)
    return query.id + head + query.question + (OPT if query.has_opt else b"")


# Answers that are ready to be sent, except for the client's id
#
# Most clients send the same few questions in the same bytes. These are neither parsed nor answered
# anew: the bytes of a query lead to its answer, which is valid until its service changes.

_QUERIES = 1024
# The size of an answer in all orders of its records together.
_BYTES = 16 * 1024


class _Ready(NamedTuple):
    find: Callable[[], object]
    found: object
    answers: Sequence[bytes]
    """Without the id, and each with another record first."""


class ReadyAnswers:
    """Answers to clients by UDP, by the bytes of their queries without the id."""

    def __init__(self) -> None:
        self._kept = BoundedMap[bytes, _Ready](_QUERIES)

    def find(self, data: bytes) -> bytes | None:
        """Return the answer to a query, if it is ready."""
        ready = self._kept.get(data[2:])
        if ready is None or ready.find() is not ready.found:
            return None
        answers = ready.answers
        return data[:2] + answers[_random.getrandbits(_TURN_BITS) % len(answers)]

    def keep(self, data: bytes, query: DnsQuery, reply: DnsReply) -> None:
        """Keep the answer to a query, if other clients are likely to send the same bytes."""
        size = HEAD + len(query.question) + (len(OPT) if query.has_opt else 0)
        # Clients put a number of their own into their options, or into the case of the letters.
        is_usual = len(data) == size and query.question == query.key
        if reply.source is None or not is_usual or reply.size * reply.orders > _BYTES:
            return
        answers = (reply.to_wire(query, query.payload, turn)[2:] for turn in range(reply.orders))
        # A truncated answer has fewer orders, and each must be equally likely.
        self._kept.keep(data[2:], _Ready(*reply.source, list(dict.fromkeys(answers))))
