"""A stream of server-sent events (`text/event-stream`), which can resume on a new connection."""

from collections.abc import Iterator
from typing import NamedTuple

from gossamer.peers.inputs import Json

from ._messages import MAX_BODY_BYTES, ApiRequest, parse_document

STREAM_TIMEOUT = 60.0
"""The longest silence in seconds; on an idle stream, a peer sends a comment every 15 s."""


class StreamEvent(NamedTuple):
    """An event, with the id after which a stream resumes."""

    document: Json | None
    """None if the event only marks a position."""
    id: str


class EventStream:
    """Turns the bytes of one connection after another into events."""

    def __init__(self, request: ApiRequest[object], *, resumes: bool = False) -> None:
        """With `resumes`, each new connection continues after the last complete event."""
        self._request = request
        self._resumes = resumes
        self._parser = EventStreamParser()
        self._partial_line = bytearray()

    @property
    def last_id(self) -> str:
        """The id of the last complete event."""
        return self._parser.id

    def begin(self) -> ApiRequest[object]:
        """Drop any incomplete event, and return the request for a new connection."""
        headers = {**self._request.headers, "Accept": "text/event-stream"}
        last_id, self._parser = self.last_id, EventStreamParser()
        self._partial_line.clear()
        if self._resumes and last_id:
            self._parser.id = headers["Last-Event-ID"] = last_id
        return self._request._replace(headers=headers)

    def feed(self, chunk: bytes) -> Iterator[StreamEvent]:
        """Yield the events that a chunk completes; raises `ValueError` if it is not from a peer."""
        self._partial_line += chunk
        if len(self._partial_line) > MAX_BODY_BYTES:
            raise ValueError("too long")
        if b"\n" not in chunk:
            return
        *lines, self._partial_line = self._partial_line.split(b"\n")
        for line in lines:
            text = line.rstrip(b"\r").decode("utf-8", "replace")
            if (data := self._parser.feed(text)) is not None:
                yield StreamEvent(parse_document(data), self.last_id)
            elif not text and self.last_id:
                yield StreamEvent(None, self.last_id)


class EventStreamParser:
    """Reads server-sent events, line by line."""

    def __init__(self) -> None:
        self._data: list[str] = []
        self._next_id: str | None = None
        self.id = ""
        """The id of the last complete event: a stream that breaks must continue behind that one."""

    def feed(self, line: str) -> str | None:
        """Read a line without its line feed; return an event's data if the line completes one."""
        if not line:
            if self._next_id is not None:
                self.id, self._next_id = self._next_id, None
            data, self._data = self._data, []
            return "\n".join(data) if data else None
        name, _, value = line.partition(":")
        value = value.removeprefix(" ")
        if name == "data":
            self._data.append(value)
        elif name == "id":
            self._next_id = value
        return None
