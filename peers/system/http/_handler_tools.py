"""Tools for handlers: conditional requests, changes that wait until they are safe, event streams.

Conditional requests follow RFC 9110, section 13. A `GET` with `If-None-Match` gets 304 if the
client has the answer already, and a change with `If-Match` or `If-None-Match` is refused if the
state has changed meanwhile. For a `GET`, a tag may be weak (`W/"..."`), as some proxies make it;
for a change it must not be.
"""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial, wraps
from typing import Annotated

import trio

from gossamer.peers.model import read_region

from ._messages import Answer, Handler, HttpError, Pending, Request, Response, Send, find_header
from ._parsing import parse_query, read_flag
from ._router import Parameter

_ANY = "*"
_TAG = re.compile(rb'(W/)?"([\x21\x23-\x7e\x80-\xff]*)"')
_CONDITIONS = frozenset({b"if-match", b"if-none-match"})


def required_tag(request: Request, present: str, field: str) -> str | None:
    """Return the tag that a state must have for a change, by `If-Match`; None if any will do.

    `present` is its present tag, or empty if there is no state yet. Raises 400 that names `field`.
    """
    wanted = _read_strictly(request, b"if-match", field)
    if wanted is None:
        return None
    return present if _matches(present, wanted) else wanted[0]


def is_excluded(request: Request, present: str, field: str) -> bool:
    """Whether `If-None-Match` forbids to change a state with this tag; arguments as above."""
    return _matches(present, _read_strictly(request, b"if-none-match", field) or ())


def on_condition(handler: Handler) -> Handler:
    """Wrap the handler of a `GET`, to answer 304 if the client has the answer already.

    Use it for routes whose `ETag` changes with each byte of the answer.
    """

    @wraps(handler)
    def handle(request: Request) -> Answer:
        answer = handler(request)
        if _CONDITIONS.isdisjoint([name for name, _ in request.headers]):
            return answer  # nearly always
        if isinstance(answer, Pending):
            answer.wait = partial(wait_for, request, answer.wait)
        return _apply_conditions(request, answer) if isinstance(answer, Response) else answer

    async def wait_for(request: Request, wait: Callable[[], Awaitable[Response]]) -> Response:
        return _apply_conditions(request, await wait())

    return handle


def _apply_conditions(request: Request, answer: Response) -> Response:
    present = (find_header(answer.headers, b"ETag") or b"").decode("latin-1").strip('"')
    if answer.status != 200 or not present:
        return answer
    wanted, known = (_read(request, name) or () for name in (b"if-match", b"if-none-match"))
    if wanted and not _matches(present, wanted):
        raise HttpError(412, "The ETag has changed; retry without If-Match.", "If-Match")
    if _matches(present, [each.removeprefix("W/") for each in known]):
        return Response(304, headers=answer.headers, then=answer.then)
    return answer


def _matches(present: str, tags: Sequence[str]) -> bool:
    return bool(present) and (present in tags or _ANY in tags)


def _read_strictly(request: Request, header: bytes, field: str) -> Sequence[str] | None:
    tags = _read(request, header)
    if tags is not None and not tags:
        name = header.decode().title()
        raise HttpError(400, f"{name} must be * or an ETag, in quotes as you received it.", field)
    return tags


def _read(request: Request, header: bytes) -> Sequence[str] | None:
    """Return the tags in a header; None if there is no header, and no tags if it is malformed.

    Weak tags keep their `W/`, so that they equal no strong ones.
    """
    lines = [value for name, value in request.headers if name == header]
    if not lines:
        return None
    given = b",".join(lines)
    if given.strip() == b"*":
        return (_ANY,)
    tags = [(weak + tag).decode("latin-1") for weak, tag in _TAG.findall(given)]
    return () if _TAG.sub(b"", given).strip(b" \t,") else tags


# Changes that are answered when they are safe: on disk, or at other peers

SECURING = (
    Parameter(
        "durable",
        "Respond when the peer's disk has synced the change; `false` skips the default wait.",
        bool,
    ),
    Parameter(
        "replicas",
        "Respond when this many peers outside this web server have the change.",
        Annotated[int, ("minimum", 0), ("maximum", 100)],
    ),
)
_SECURING_PAIR = re.compile(r"(?:^|&)((?:durable|replicas)(?:=[^&]*)?)(?=&|$)")


def read_securing(request: Request) -> tuple[bool | None, int | None]:
    """Return `durable` and `replicas` of any API's request; None for one that is not given."""
    if not (pairs := _SECURING_PAIR.findall(request.query)):
        return None, None
    query, replicas = parse_query("&".join(pairs), ("durable", "replicas")), None
    if "replicas" in query:
        if not (query["replicas"].isascii() and query["replicas"].isdigit()):
            raise HttpError(400, "replicas must be an integer from 0 to 100.", "replicas")
        replicas = int(query["replicas"][:9])
    return read_flag(query, "durable") if "durable" in query else None, replicas


def translating[Error: Exception](
    handler: Handler, kind: type[Error], as_http: Callable[[Error], HttpError]
) -> Handler:
    """Wrap a handler, to turn errors of a kind into HTTP's, also in answers that wait."""

    @wraps(handler)
    def handle(request: Request) -> Answer:
        try:
            answer = handler(request)
        except kind as error:
            raise as_http(error) from error
        if isinstance(answer, Pending):
            answer.wait = partial(wait_for, answer.wait)
        return answer

    async def wait_for(wait: Callable[[], Awaitable[Response]]) -> Response:
        try:
            return await wait()
        except kind as error:
            raise as_http(error) from error

    return handle


def _comment() -> bytes:
    return b": still here\n\n"


async def next_event[T](
    watch: AsyncIterator[T],
    keep_alive: float,
    send: Send,
    still: Callable[[], bytes] = _comment,
) -> T | None:
    """Return the next item of a watch, for a stream of events; None if the watch has ended.

    After each `keep_alive` seconds of silence it sends `still()`, which is no event, so that no
    proxy closes the connection as dead.
    """
    while True:
        with trio.move_on_after(keep_alive):
            return await anext(watch, None)
        await send(still())


OWN_REGION = Parameter("region", "The region of this peer; a change for another one is refused.")


def in_own_region(handler: Handler, own: Callable[[], str | None]) -> Handler:
    """Wrap the handler of a change, to refuse it if `?region=` names another region."""

    @wraps(handler)
    def handle(request: Request) -> Answer:
        if "region" in request.arguments:
            region = read_region(request.arguments["region"])
            if region not in {None, own()}:
                raise HttpError(
                    400,
                    f"This peer changes only its own region, and {region!r} is not its name:"
                    " send the change to a peer of that region. Nothing was changed.",
                    "region",
                )
        return handler(request)

    return handle
