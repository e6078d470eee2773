"""`POST /v1/follow`: the stream from which an attached program keeps its answers.

A client follows *topics*: `service:orders`, `namespace:staging`, `key:app/mode` and `prefix:app/`.
The stream has one JSON object a line. A topic comes whole at first, and then only its changes:

    {"session": ID, "peer": NAME, "life": ID, "resumed": BOOL, "regions": true}      first
    {"topic": TOPIC, "whole": BOOL, "partial": BOOL}      the next lines belong to it
    {"service": NAME, "reasons", "meant", "traffic", "whole", "removed": [ID]}
    {"instance": INSTANCE}                     new or changed, of the service before
    {"key": KEY_VALUE}
    {"refused": STATUS, "error", "field"}      the caller may not read the topic
    {"shared": TOPIC}                          another client has the instance that it dropped
    {"synced": [REASON], "region": NAME}       apply all since the last one; also a sign of life

**Failover.** The first line has `unfound` while a new peer without seeds has no other member, and
`synced` has `maintenance` while the peer is in maintenance.

**Regions.** A second line in a topic `service:` or `namespace:` is a value of `?region=`. With `*`,
a removed instance is named by the lines REGION and ID, and `regions` of a service is their order.
Its `links` ranks the link to each of them, for failover.
The topic `regions:` has the list of `/v1/regions` in its first line, anew with each sign of life.

**One connection.** Any byte from the client, such as an empty line, ends the stream in order. The
client sends other requests, and then names its session to go on where it was, with the topics to
add or to drop. So each change is an ordinary request, with its own scopes and limits.

**Own instances.** With `instance:` and the lines SERVICE, ID and ADDRESS:PORT, a client says that
it renews this instance, and gets it whenever it changes. So the last of several clients can end it.
When the last one loses its connection, the peer checks whether the program was killed.

**Partial** topics come whole again later, and until then the client keeps what they lack. A peer
without seeds is ready at once, although a mesh may find it a moment later.

**Scopes** are checked for each topic whenever something of it is sent. A session has no rights.

**Only a ready peer** answers, and it ends the stream when it leaves.
"""

import os
from collections.abc import Callable
from typing import Annotated, TypedDict

from gossamer.peers.model import (
    ID_LENGTH,
    KV_KEY_BYTES,
    BadInput,
    read_region,
)
from gossamer.peers.model.api import Catalog, KeyValueAccess
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Remedies,
    Request,
    Response,
    Route,
    Send,
    Streamed,
)

from ._attach_session import (
    Programs,
    Session,
    Sessions,
    Subscribe,
    SubscribeInRegion,
    Wake,
    may_see_peer,
    why_not_ready,
)
from ._shared import error_response

# In one request, so that it does not stop the loop for long.
_ADDED_MOST = 256
_KINDS = ("service", "namespace", "key", "prefix", "instance", "regions")


class FollowJson(TypedDict, total=False):
    """The topics to follow: `service:NAME`, `namespace:NAME`, `key:KEY` or `prefix:PREFIX`."""

    add: list[str]
    drop: list[str]
    session: Annotated[str | None, "The session of the last stream, whose topics stay."]


class FollowMount:
    """The sessions of attached programs."""

    name = "follow"
    prefixes = ("/v1/follow",)
    skips_empty = False
    remedies = Remedies(unknown_path="use POST /v1/follow", large_body="add fewer topics at once")

    def __init__(
        self,
        peer: str,
        kv: KeyValueAccess,
        services: SubscribeInRegion,
        keys: Subscribe,
        is_new: Callable[[], bool],
        in_maintenance: Callable[[], bool],
        is_only_member: Callable[[], bool],
        programs: Programs,
    ) -> None:
        """`is_new` says whether the peer has begun a mesh so lately that another may find it."""
        self._sessions = Sessions(kv, services, keys, is_new, in_maintenance, programs)
        self._is_new = is_new
        self._is_only_member = is_only_member
        self._hello = {"peer": peer, "life": os.urandom(8).hex(), "regions": True}

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the route."""

        def follow(request: Request) -> Streamed:
            """Stream the current services and keys, then each change, as JSON Lines.

            It is for `gossamer.client.attach`. An empty line from the client ends the stream.
            """
            return self._follow(catalog, request)

        contract = Contract(body=FollowJson, answer=str, content_type="application/x-ndjson")
        return [Route("POST", "/v1/follow", follow, contract)]

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the form that all native errors have."""
        return error_response(error)

    def _follow(self, catalog: Catalog, request: Request) -> Streamed:
        added, dropped = _read_topics(request, "add"), _read_topics(request, "drop")
        name = request.fields.get("session")
        if not isinstance(name, str | None):
            raise HttpError(400, "session must be the text from the last stream.", "session")
        if (why := why_not_ready(catalog)) is not None:
            raise HttpError(503, f"This peer is not ready: {why}.")
        wake = Wake()
        paused: Session | None = None

        async def write(send: Send) -> None:
            nonlocal paused
            resumed = self._sessions.resume(name or "")
            session = resumed or Session(self._sessions, catalog)
            is_paused = False
            try:
                for topic in dropped:
                    session.release(topic)
                for topic in added:
                    session.add(topic)
                hello = {**self._hello, "session": session.id, "resumed": resumed is not None}
                if self._is_new() and self._is_only_member():
                    hello["unfound"] = True
                if not may_see_peer():
                    hello["peer"] = ""
                is_paused = await session.stream(hello, wake, send)
            finally:
                # After a broken stream, nobody knows what the client has.
                if is_paused:
                    self._sessions.pause(paused := session)
                else:
                    session.close()

        # A program can also be killed between two streams.
        def end_paused() -> None:
            if paused is not None and paused.is_paused:
                self._sessions.end(paused)

        headers = ((b"Cache-Control", b"no-store"), (b"X-Accel-Buffering", b"no"))
        return Streamed(b"application/x-ndjson", write, headers, wake.interrupt, end_paused)


def _read_topics(request: Request, field: str) -> list[str]:
    topics = request.fields.get(field, [])
    if not isinstance(topics, list) or len(topics) > _ADDED_MOST:
        raise HttpError(400, f"{field} must be a list of at most {_ADDED_MOST} topics.", field)
    for each in topics:
        kind, colon, name = each.partition(":") if isinstance(each, str) else ("", "", "")
        names = [name] if kind in {"key", "prefix"} else name.split("\n")
        most = KV_KEY_BYTES if kind in {"key", "prefix"} else ID_LENGTH
        if kind not in _KINDS or not colon or max(map(len, names)) > most:
            raise HttpError(400, "A topic is service:, namespace:, key: or prefix:NAME.", field)
        if kind in {"service", "instance"} and (not names[0] or names[0].endswith("/")):
            raise HttpError(400, f"A topic {kind}: needs the name of a service.", field)
        if kind == "instance" and len(names) != 3:
            raise HttpError(400, "A topic instance: has the lines service, id and place.", field)
        if kind in {"service", "namespace"}:
            try:
                read_region(name.partition("\n")[2])
            except BadInput as error:
                raise HttpError(400, str(error), field) from None
    return topics
