"""Answers the bytes of queries: from the registry or from recursors, within the client's limits."""

import logging
import secrets
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache, partial
from ipaddress import IPv6Address, ip_network

import dns.rcode
import trio

from gossamer.peers.model.api import Address, BoundedMap
from gossamer.peers.system.process import Refusals, open_socket

from ._answers import DnsAnswers, Later
from ._messages import HEAD, MOST_BY_TCP, DnsQuery, DnsRefusal, MessageStream, read_query, refuse
from ._reply_cache import DnsReply, ReadyAnswers, ask_by_tcp

# Protection against forged addresses
#
# An attacker can send datagrams with a victim's address, so that a name server sends large answers
# to the victim. So an address gets at most twice the bytes that it sends, and a small allowance;
# beyond that, answers are empty and marked as truncated. A client that connects by TCP has proved
# that the address is its own, and gets whole answers by UDP for a while.

_log = logging.getLogger("gossamer.dns")

# Answers up to this many times the size of a query do not use up the allowance.
FREE = 2
# The allowance of all unproven clients together, as a multiple of the allowance of one.
_TOGETHER = 16
_PROVEN_FOR = 3600.0
_SOURCES = 16_384
_ALL_CLIENTS = ""
# Seconds between two warnings; a flood has thousands of addresses.
_SILENCE = 60.0

_NO_RECURSOR = "The name is outside this peer's domains: give --dns-recursor for other names."
_NO_QUERY = "A peer responds only to well-formed standard queries."


class ResponseRateLimiter:
    """Limits how much each client gets by UDP."""

    def __init__(self, allowance: int) -> None:
        """`allowance` is in bytes per second; a new address begins with one second's worth."""
        self._allowance = allowance
        self._proven = BoundedMap[str, float](_SOURCES)
        # How many bytes were left, and when.
        self._left = BoundedMap[str, tuple[float, float]](_SOURCES)
        self._silent_until = float("-inf")

    def prove(self, host: str) -> None:
        """Note that a client has connected by TCP."""
        self._proven.keep(_source(host), trio.current_time() + _PROVEN_FOR)

    def grant(self, host: str, size: int) -> bool:
        """Whether an address may get an answer that uses up its allowance."""
        source, now = _source(host), trio.current_time()
        if self._proven.get(source, now) > now:
            return True
        if self._spend_budget(source, size, now, self._allowance) and self._spend_budget(
            _ALL_CLIENTS, size, now, self._allowance * _TOGETHER
        ):
            return True
        if now >= self._silent_until:
            self._silent_until = now + _SILENCE
            _log.warning(
                "%s exceeded the UDP rate limit, and gets empty responses until it connects over"
                " TCP: a client that cannot do that, such as HAProxy, needs tcp@ before the"
                " address of this server, or a larger allowance in dns_answers",
                host,
                extra={"about": host},
            )
        return False

    def _spend_budget(self, source: str, size: int, now: float, most: int) -> bool:
        left, since = self._left.get(source, (most, now))
        left = min(most, left + (now - since) * most)
        granted = size <= left
        self._left.keep(source, (left - size if granted else left, now))
        return granted


# A host can use any address of its IPv6 /64.
@lru_cache(maxsize=1024)
def _source(host: str) -> str:
    if ":" not in host:
        return host
    address = IPv6Address(host.partition("%")[0])
    return str(address.ipv4_mapped or ip_network((int(address), 64), strict=False))


# Questions for others: they are passed on as they are, and so are the answers.

# Clients ask again after 5 s, and there may be a second recursor.
_PATIENCE = 2.0
_ANSWER_BYTES = 65_535
# All other codes are about the server, and not about the name.
_KNOWS = (dns.rcode.NOERROR, dns.rcode.NXDOMAIN)


class Recursors:
    """Name servers for other domains."""

    def __init__(self, addresses: Sequence[Address], counts: Counter[str]) -> None:
        self._addresses = addresses
        self._counts = counts

    def __bool__(self) -> bool:
        return bool(self._addresses)

    async def ask(self, query: bytes, *, by_tcp: bool) -> bytes | None:
        """Return the answer of the first recursor that knows whether the name exists.

        If there is none, return the first refusal; None if no recursor answers.
        """
        self._counts["forwarded"] += 1
        # An attacker may know the client's id, and could forge an answer.
        number = secrets.token_bytes(2)
        asked = number + query[2:]
        refusal: bytes | None = None
        for address in self._addresses:
            with trio.move_on_after(_PATIENCE):
                try:
                    answer = await (_by_tcp if by_tcp else _by_udp)(asked, address)
                except OSError, trio.BrokenResourceError:
                    continue
                answer = query[:2] + answer[2:]
                if answer[3] & 15 in _KNOWS:
                    return answer
                refusal = refusal or answer
        self._counts["forwarded_in_vain"] += 1
        return refusal


def _is_answer(message: bytes, query: bytes) -> bool:
    return len(message) >= HEAD and message[:2] == query[:2] and bool(message[2] & 0x80)


async def _by_udp(query: bytes, address: Address) -> bytes:
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    with trio.socket.from_stdlib_socket(await open_socket(family, socket.SOCK_DGRAM)) as own:
        await own.connect(address)  # accept datagrams only from this address
        await own.send(query)
        while True:
            answer = await own.recv(_ANSWER_BYTES)
            if _is_answer(answer, query):
                return answer


async def _by_tcp(query: bytes, address: Address) -> bytes:
    stream = await trio.open_tcp_stream(*address)
    async with stream:
        messages = MessageStream(stream)
        await messages.send(query)
        answer = await messages.receive()
    if answer is None or not _is_answer(answer, query):
        raise OSError("the recursor sent no response")
    return answer


Waiting = Callable[[], Awaitable[bytes]]
"""Builds the bytes of an answer that takes time."""


class DnsResponder:
    """Returns the bytes of an answer to any bytes that a client sends."""

    def __init__(
        self,
        answers: DnsAnswers,
        ready: ReadyAnswers,
        recursors: Recursors,
        sources: ResponseRateLimiter,
        counts: Counter[str],
        *,
        refusals: Refusals,
    ) -> None:
        self._refusals = refusals
        self._answers = answers
        self._ready = ready
        self._recursors = recursors
        self._sources = sources
        self._counts = counts

    def respond(self, data: bytes, caller: str, *, by_tcp: bool = False) -> bytes | Waiting | None:
        """Return an answer, or a function that builds it; None if there is nothing to answer."""
        host = None if by_tcp else caller  # only a datagram has limits
        try:
            return self._respond(data, host, caller)
        except Exception:  # noqa: BLE001 - one client must not end a peer, whatever it sends
            return self._fail(data, host)

    def _respond(self, data: bytes, host: str | None, caller: str) -> bytes | Waiting | None:
        if host is not None and (answer := self._ready.find(data)) is not None:
            self._counts["answers_noerror"] += 1
            return self._limit(answer, data, host)
        query = read_query(data)
        if query is None:
            self._counts["ignored"] += 1
            return None
        if isinstance(query, DnsRefusal):
            return self._refuse(query, caller)
        try:
            reply = self._answers.find(query)
        except ValueError:
            return self._refuse(refuse(data, dns.rcode.FORMERR), caller)
        if isinstance(reply, DnsReply):
            answer = self._encode(reply, query, data, host)
            if host is not None:
                self._ready.keep(data, query, reply)
            return answer
        if reply is None and not self._recursors:
            return self._encode(self._refuse_name(caller), query, data, host)
        return partial(self._wait, reply, query, data, host, caller)

    def _fail(self, data: bytes, host: str | None) -> bytes:
        _log.exception("a query failed")
        query = read_query(data)
        assert isinstance(query, DnsQuery), "anything else was answered before"
        return self._encode(self._answers.refusal(dns.rcode.SERVFAIL), query, data, host)

    def _refuse(self, refusal: DnsRefusal, caller: str) -> bytes:
        status = dns.rcode.to_text(dns.rcode.Rcode(refusal.code))
        self._refusals.note("DNS", "a message", status, _NO_QUERY, caller=caller)
        self._count(refusal.code)
        return refusal.wire

    def _refuse_name(self, caller: str) -> DnsReply:
        self._refusals.note("DNS", "a query", "REFUSED", _NO_RECURSOR, caller=caller)
        return self._answers.refusal(dns.rcode.REFUSED)

    async def _wait(
        self, later: Later | None, query: DnsQuery, data: bytes, host: str | None, caller: str
    ) -> bytes:
        try:
            return await self._find_later(later, query, data, host, caller)
        except Exception:  # noqa: BLE001 - as above
            return self._fail(data, host)

    async def _find_later(
        self, later: Later | None, query: DnsQuery, data: bytes, host: str | None, caller: str
    ) -> bytes:
        reply = None if later is None else await later()
        if reply is None and self._recursors:
            answer = await self._recursors.ask(data, by_tcp=host is None)
            if answer is not None:
                return self._limit(answer, data, host)
            reply = self._answers.refusal(dns.rcode.SERVFAIL)
        return self._encode(reply or self._refuse_name(caller), query, data, host)

    def _encode(self, reply: DnsReply, query: DnsQuery, data: bytes, host: str | None) -> bytes:
        self._count(reply.code)
        if host is None:
            return reply.to_wire(query, MOST_BY_TCP)
        return self._limit(reply.to_wire(query, query.payload), data, host)

    def _limit(self, answer: bytes, data: bytes, host: str | None) -> bytes:
        if (
            host is None
            or len(answer) <= FREE * len(data)
            or self._sources.grant(host, len(answer))
        ):
            return answer
        self._counts["limited"] += 1
        query = read_query(data)
        assert isinstance(query, DnsQuery), "anything else has no answer that is larger"
        return ask_by_tcp(query)

    def _count(self, code: dns.rcode.Rcode) -> None:
        self._counts[_NAMES.get(code, "answers_other")] += 1


_NAMES = {
    getattr(dns.rcode, name.upper()): f"answers_{name}"
    for name in ("noerror", "nxdomain", "servfail", "refused", "formerr")
}
