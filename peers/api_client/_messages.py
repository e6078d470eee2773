"""A request, and its two outcomes: a reply or a failure."""

import json
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Generic, NamedTuple, TypeVar

from gossamer.peers.inputs import Json
from gossamer.peers.inputs.routes import RequestLine

Result_co = TypeVar("Result_co", covariant=True)

MAX_BODY_BYTES = 256 * 1024 * 1024
"""The limit for a body, one chunk of it, or one line of a stream."""
UNSAVED = "x-gossamer-unsaved"
"""The header that marks a lasting change which neither a disk nor another peer has yet."""


class Reply(NamedTuple):
    """The response of a peer; look up headers in lower case."""

    status: int
    headers: Mapping[str, str]
    document: Json


class Failure(NamedTuple):
    """A request without a readable response."""

    why: str
    was_sent: bool


class ApiRequest(NamedTuple, Generic[Result_co]):  # noqa: UP046 - mypy infers no covariance here
    """A request, and how its response is read."""

    line: RequestLine
    read: Callable[[Reply], Result_co]
    headers: Mapping[str, str] = MappingProxyType({})
    body: Json | bytes | None = None
    """A document, or bytes that are sent unchanged."""
    is_repeatable: bool = True
    """Whether it may be retried at the next peer if the response was lost."""
    is_personal: bool = False
    """Whether it is for one particular peer, so that it must not fail over."""
    accepts: tuple[int, ...] = ()
    """Statuses from 400 that are no error here."""
    waits: float = 0.0
    """For how many seconds the peer may wait before it responds."""


def parse_document(data: bytes | str) -> Json:
    """Return the JSON object in a body, `{}` if it is empty; raises `ValueError`."""
    try:
        document = json.loads(data) if data else {}
    except RecursionError:
        raise ValueError("nested too deeply") from None
    if not isinstance(document, dict):
        raise ValueError("not a JSON object")
    return document
