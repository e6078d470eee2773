"""Broadcasts over HTTP: a request sends one, and a stream of events receives them.

The id of an event is `PLACE@BEGAN`: how far the stream has read in this process, and when its first
connection began, in milliseconds of the mesh's time. It also comes without an event, at once and in
each pause, so that a client can always continue. If the place is gone, or is of another process,
a notice comes first, and then those kept broadcasts that were sent since BEGAN.
"""

import json
import re
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Annotated, TypedDict

from gossamer.peers.model import Unavailable
from gossamer.peers.model.api import BroadcastStream, Catalog
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Parameter,
    Request,
    Response,
    Route,
    Send,
    Streamed,
    json_response,
    next_event,
)

from ._shared import NativeLimits

if TYPE_CHECKING:
    from gossamer.peers.model.broadcasts import Broadcast

# Events are sent together up to this size, which takes 1 to 3 ms.
_SLICE_BYTES = 32 * 1024
_EVENT_BYTES = 256
_EVENT_ID = r"(.+)@([0-9]{1,15})"
# In seconds, by the limit that is reached. Room returns when old broadcasts are withdrawn.
_RETRY_AFTER: dict[str | None, bytes] = {"rate": b"1", "broadcasts": b"10"}
_SINCE = Parameter("since", "The id of a broadcast to begin behind; empty for all that are kept.")
_LAST_ID = Parameter("Last-Event-ID", "The id of the last event, to continue behind it.")


class SentJson(TypedDict):
    """A broadcast that was sent."""

    name: str
    id: str
    sender: str
    at: str
    earlier_release: Annotated[list[str], "The members before 0.11.0, which do not get it."]


class BroadcastRoutes:
    """Sends and receives broadcasts."""

    def __init__(self, catalog: Catalog, limits: NativeLimits) -> None:
        self._catalog = catalog
        self._limits = limits

    def routes(self) -> list[Route]:
        """Return the routes."""
        full = {429: "The peer has sent too many; Retry-After says when to try again."}
        sending = Contract(body=bytes, answer=SentJson, refusals=full)
        following = Contract(
            query=(_SINCE,), headers=(_LAST_ID,), answer=str, content_type="text/event-stream"
        )
        return [
            Route("POST", "/v1/broadcasts/{name}", self._send, sending),
            Route("GET", "/v1/broadcasts/{name}", self._follow, following),
            Route("GET", "/v1/broadcasts", self._follow, following),
        ]

    def _send(self, request: Request) -> Response:
        """Send the body, of any type and up to 16 KiB, to all peers of this region."""
        try:
            sent = self._catalog.broadcast(request.parameters["name"], request.body).to_json()
        except Unavailable as error:
            if (wait := _RETRY_AFTER.get(error.field)) is None:
                raise
            raise HttpError(429, str(error), error.field, ((b"Retry-After", wait),)) from None
        earlier = self._catalog.members_without_broadcasts()
        shown = {name: sent[name] for name in ("name", "id", "sender", "at")}
        return json_response({**shown, "earlier_release": earlier})

    def _follow(self, request: Request) -> Streamed:
        """Send an event `broadcast` for each broadcast from now on, or for each of one name.

        Its data has name, id, sender, at and text; and base64, if the payload is not UTF-8.
        An event `missed` says that you have missed some.
        """
        since = request.arguments.get("since", "now")
        if again := request.header(b"last-event-id"):
            since = again.decode("latin-1")
        # Who names a broadcast, or asks for all that are kept, wants those from before now too.
        began = int(1000 * self._catalog.condition().time) if since == "now" else 0
        if found := re.fullmatch(_EVENT_ID, since):
            since, began = found[1], int(found[2])
        watch = self._catalog.broadcasts(request.parameters.get("name"), since=since)
        # Otherwise a proxy may hold the answer back until its end, which never comes.
        headers = ((b"Cache-Control", b"no-store"), (b"X-Accel-Buffering", b"no"))
        write = partial(_send_all, watch, began, self._limits.keep_alive)
        return Streamed(b"text/event-stream; charset=utf-8", write, headers)


async def _send_all(watch: BroadcastStream, began: int, keep_alive: float, send: Send) -> None:
    def place() -> bytes:
        return b"id: %b@%d\n\n" % (watch.place.encode(), began)

    def event(found: "Broadcast") -> bytes:
        kind = b"broadcast" if found.name else b"missed"
        # In ASCII: some clients also end a line at U+2028.
        data = json.dumps(found.to_json(), separators=(",", ":")).encode()
        return b"event: %b\ndata: %b\n%b" % (kind, data, place())

    with closing(watch):
        found = watch.take()
        # Only for the kept ones behind a notice: else a wrong clock could hide some without a word.
        oldest = began if found is not None and not found.name else 0
        while True:
            events, size = [], 0
            while found is not None:
                if not found.at or round(1000 * found.at) >= oldest:
                    events.append(event(found))
                size += len(found.payload) + _EVENT_BYTES
                found = watch.take() if size < _SLICE_BYTES else None
            await send(b"".join(events) or place())
            if size < _SLICE_BYTES:
                oldest = 0
            if (found := await next_event(watch, keep_alive, send, place)) is None:
                return
