"""Queries to members, and their results."""

from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import field
from typing import Self

from gossamer.gossip import Reason, late_dataclass, set_module

from ._documents import QueryResultJson
from ._errors import BadInput
from ._instance import read_reasons, show_reasons
from .broadcasts import check_broadcast_name

QUERY_BYTES = 1024
"""The limit of a payload, and of an answer: each travels in one datagram."""
REACHABILITY = "gossamer-reachability"
"""The name of a query that can have no handler: each member replies so at once."""


def check_answered_name(name: object) -> str:
    """Return the name of a query that may have a handler; raises `BadInput`."""
    if name == REACHABILITY:
        raise BadInput("name", f"{name} is the name of a built-in query: choose another")
    return check_broadcast_name(name)


@late_dataclass(frozen=True, slots=True)
class Query:
    """A query, as a handler gets it."""

    name: str
    payload: bytes
    sender: str
    """The member that asks."""

    @property
    def text(self) -> str:
        """The payload as text; bytes that are not UTF-8 become U+FFFD."""
        return self.payload.decode(errors="replace")


@late_dataclass(frozen=True, slots=True)
class QueryResult:
    """The result of a query. Each chosen member is in `answers`, `silent` or `not_asked`."""

    answers: Mapping[str, bytes]
    """By member."""
    silent: tuple[str, ...]
    """The members that were asked and did not respond, for whatever reason."""
    no_handler: tuple[str, ...]
    """Those of `silent` that have no handler for this name."""
    failed: Mapping[str, str]
    """Those of `silent` whose handler failed, timed out or returned too much, and why."""
    no_reply: Mapping[str, str]
    """The rest of `silent`, with the faults that this peer knows, such as `suspect`; or ''."""
    not_asked: Mapping[str, str]
    """The members that could not be asked, and why: `dead` or `no member`."""
    reasons: tuple[Reason, ...] = field(default=(), compare=False)
    """Why the asking peer may not have known all members, such as `not-joined` or `alone`."""

    @property
    def degraded(self) -> bool:
        """Whether it has `reasons`."""
        return bool(self.reasons)

    @property
    def texts(self) -> dict[str, str]:
        """The responses as text; bytes that are not UTF-8 become U+FFFD."""
        return {name: data.decode(errors="replace") for name, data in self.answers.items()}

    @classmethod
    def from_json(cls, shown: QueryResultJson) -> Self:
        """Read the document that `to_json` returns."""
        answers = {name: text.encode() for name, text in shown["answers"].items()}
        answers |= {name: b64decode(text) for name, text in shown["base64"].items()}
        silent, no_handler = tuple(shown["silent"]), tuple(shown["no_handler"])
        failed, no_reply, not_asked = shown["failed"], shown["no_reply"], shown["not_asked"]
        reasons = read_reasons(shown) if shown.get("reasons") else ()
        return cls(answers, silent, no_handler, failed, no_reply, not_asked, reasons)

    def to_json(self) -> QueryResultJson:
        """Return the document of `gossamer query --json`."""
        texts = self.texts
        return {
            "answers": texts,
            "silent": list(self.silent),
            "no_handler": list(self.no_handler),
            "failed": dict(self.failed),
            "no_reply": dict(self.no_reply),
            "not_asked": dict(self.not_asked),
            "base64": {
                name: b64encode(data).decode()
                for name, data in self.answers.items()
                if texts[name].encode() != data
            },
            **show_reasons(self.reasons),
        }


set_module("gossamer", Query, QueryResult)
