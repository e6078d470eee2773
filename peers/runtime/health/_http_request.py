"""Sends the request of a health check over HTTP, and reads the beginning of the answer."""

from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

import h11
import trio

from gossamer.peers.model import BadInput
from gossamer.peers.system.http_client import HttpExchange, encode_request

from ._base import CheckFailed, with_response

# In bytes and seconds: the part of an answer's body that is read, for the log.
_BODY_MOST = 4096
_BODY_TIME = 0.5
_REDIRECTS = (301, 302, 303, 307, 308)
_MAX_CACHED_LENGTH = 1024
_ANY_HOST = "host.invalid"


class CheckAnswer(NamedTuple):
    """The answer of a service."""

    status: int
    reason: str
    body: str
    """Its beginning."""
    location: str
    """The target of a redirect; else empty."""


def make_request(method: str, path: str, headers: Mapping[str, str], body: str) -> h11.Request:
    """Return the request for any host; raises `BadInput` if it cannot be sent."""
    given = {name.lower(): value.strip() for name, value in headers.items()}
    usual = {"host": _ANY_HOST, "user-agent": "gossamer", "accept": "*/*", "connection": "close"}
    if body:
        usual["content-length"] = str(len(body.encode()))
    try:
        return h11.Request(method=method, target=path, headers=list({**usual, **given}.items()))
    except h11.LocalProtocolError as error:
        raise BadInput("check", f"this HTTP request cannot be sent: {error}") from None


def request_bytes(
    method: str, path: str, host: str, headers: Mapping[str, str], body: str
) -> bytes:
    """Return the encoded request for one host."""
    size = len("".join([path, body, *headers, *headers.values()]))
    encode = _cached_template if size <= _MAX_CACHED_LENGTH else _template
    template = encode(method, path, tuple(headers.items()), body)
    return template.replace(f"host: {_ANY_HOST}".encode(), f"host: {host}".encode(), 1)


def _template(method: str, path: str, headers: tuple[tuple[str, str], ...], body: str) -> bytes:
    return encode_request(make_request(method, path, dict(headers), body), body.encode())


# Cached without the host, since all instances of a service get the same request.
_cached_template = lru_cache(maxsize=1024)(_template)


async def send_request(stream: trio.abc.Stream, request: bytes) -> CheckAnswer:
    """Return the answer; raises `CheckFailed` with the reason if there is no valid one."""
    exchange = HttpExchange(stream)
    try:
        await exchange.send(request)
        await exchange.receive_head()
    except trio.BrokenResourceError as error:
        raise CheckFailed(str(error.__cause__ or error)) from None
    except h11.RemoteProtocolError as error:
        why, _, quoted = str(error).partition(": ")
        raise with_response(CheckFailed(why), quoted) from None
    location = exchange.header("location") if exchange.status in _REDIRECTS else ""
    body = bytearray()
    # An error in the body does not change the result of the check.
    with suppress(trio.BrokenResourceError, h11.RemoteProtocolError):
        await _receive_beginning(exchange, body)
    beginning = body[:_BODY_MOST].decode(errors="replace").strip()
    return CheckAnswer(exchange.status, exchange.reason, beginning, location)


async def _receive_beginning(exchange: HttpExchange, body: bytearray) -> None:
    if (whole := exchange.whole_body()) is not None:  # it needs no timeout
        body += whole
        return
    left = trio.current_effective_deadline() - trio.current_time()
    with trio.move_on_after(min(_BODY_TIME, left / 2)):
        while len(body) < _BODY_MOST and (piece := await exchange.receive()):
            body += piece
