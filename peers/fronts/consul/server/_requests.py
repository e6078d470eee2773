"""Reads the queries and bodies of Consul's clients, whose values have many spellings."""

import json
import re
from collections.abc import Callable, Generator, Iterator
from functools import partial
from urllib.parse import parse_qsl

import trio

from gossamer.peers.fronts.consul.codec import Fields, namespaces_in, read_fields
from gossamer.peers.model import read_duration
from gossamer.peers.system.http import (
    Answer,
    Handler,
    HttpError,
    Pending,
    Query,
    Request,
    Response,
    shorten,
)

from ._indexes import RoundedIndex

_PARAMETERS_MOST = 64
# For bodies in JSON. The output of a check may be longer, but is no work: it is cut off.
_BODY_BYTES = 64 * 1024
# The steps in one slice; none takes more than some 0.2 ms.
_STEPS = 64
_FLAGS = {"": True, "1": True, "t": True, "true": True, "0": False, "f": False, "false": False}
_INDEX_MOST = (1 << 64) - 1
# As Lua prints 15 or 16 digits; a plus sign that is not escaped arrives as a space.
_ROUNDED = re.compile(r"([1-9](?:\.[0-9]{1,15})?)[eE][+ ]?0?(1[45])")
# In seconds.
_WAIT = 300.0
_WAIT_MOST = 600.0

Steps = Generator[None, None, Response]
"""It yields after each small step, such as one instance, and returns the answer."""


def read_query(request: Request) -> Query:
    """Return the parameters of a request; raise an error for one that this peer cannot follow."""
    query = Query()
    try:
        pairs = parse_qsl(
            request.query, keep_blank_values=True, errors="strict", max_num_fields=_PARAMETERS_MOST
        )
    except ValueError:
        raise HttpError(400, "The query is not UTF-8, or has too many parameters") from None
    for name, value in pairs:
        query.add(name, value)
    if "stale" in query and "consistent" in query:
        raise HttpError(400, "Cannot specify ?stale with ?consistent, conflicting semantics.")
    return query


def done() -> Response:
    """Return the answer to a change; clients would try to parse an empty body as JSON."""
    return Response(200, content_type=b"text/plain; charset=utf-8")


def read_flag(query: Query, name: str) -> bool:
    """Return whether a parameter is on; one without a value is."""
    flag = _FLAGS.get(query.get(name, "0").lower())
    if flag is None:
        raise HttpError(400, f"Invalid value for ?{name}", name)
    return flag


def read_wait(query: Query) -> tuple[int | None, float]:
    """Return the index that the client knows, and for how many seconds it waits for another one.

    Without an index it does not wait. A time of 0 means the default one, as at an agent.
    """
    index = _read_index(query.get("index") or "0")
    wait = read_duration(query.get("wait") or _WAIT)
    if not isinstance(wait, float) or wait < 0:
        raise HttpError(400, "Invalid wait time", "wait")
    return index or None, min(wait or _WAIT, _WAIT_MOST)


def _read_index(text: str) -> int:
    if text.isascii() and text.isdigit() and len(text) <= 40 and int(text) <= _INDEX_MOST:
        return int(text)
    if rounded := _ROUNDED.fullmatch(text):
        return RoundedIndex(float(f"{rounded[1]}e{rounded[2]}"))
    raise HttpError(400, "Invalid index", "index")


def read_body(request: Request, objects: type | None = None) -> object:
    """Return the JSON value of a body, whatever its content type; raise 400 for anything else.

    `objects` makes each object from its pairs, in place of `dict`.
    """
    if len(request.body) > _BODY_BYTES and request.segments[1:4] != ("agent", "check", "update"):
        raise HttpError(413, f"The body has more than {_BODY_BYTES} bytes: send less", "body")
    try:
        return json.loads(request.body, object_pairs_hook=objects)
    except (ValueError, RecursionError) as error:
        raise HttpError(400, f"Request decode failed: {shorten(str(error))}") from None


def read_namespaces(request: Request) -> Iterator[object]:
    """Yield the namespaces that a body names."""
    # Nearly no body names one; its names may have any case, underscores, escapes and UTF-16.
    plain = request.body.lower().translate(None, b"_\0")
    if b"namespace" in plain or b'"ns"' in plain or b"\\u" in plain:
        yield from namespaces_in(read_body(request, tuple))


def read_fields_of(request: Request, what: str) -> Fields:
    """Return the fields of a body, without those that are null."""
    fields = read_fields(read_body(request), what)
    return {name: value for name, value in fields.items() if value is not None}


def in_slices(handler: Callable[[Request], Steps]) -> Handler:
    """Return a handler that answers at once if it has few steps, and else lets others run too."""

    def handle(request: Request) -> Answer:
        steps = handler(request)
        return _run_slice(steps) or Pending(partial(_finish, steps), abandoned=False)

    return handle


async def _finish(steps: Steps) -> Response:
    while True:
        await trio.lowlevel.checkpoint()
        if (answer := _run_slice(steps)) is not None:
            return answer


def _run_slice(steps: Steps) -> Response | None:
    try:
        for _ in range(_STEPS):
            next(steps)
    except StopIteration as end:
        answer: Response = end.value
        return answer
    return None
