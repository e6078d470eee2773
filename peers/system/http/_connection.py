"""One client's connection: it reads requests and writes answers, one after the other.

h11 has the grammar and the state machine of HTTP/1.1, except for plain requests (`_fast_path.py`);
this file adds what h11 leaves to its user: bytes, time and size.

Time. One cancel scope spans the connection, and its deadline moves with the conversation.
`_phase` says what the connection waits for, and so what happens at the deadline: a
request that arrives too slowly (slowloris) gets 408, and an idle or unread connection is closed
without an answer. Moving a deadline costs 6 µs of the 100 that a request takes, so it stays
where it is good enough: a client may be idle for a second longer, or take as long to read as it
may be idle.

Size.  h11 bounds an incomplete head; this file bounds a head that arrives complete in one piece.
It counts bodies while they arrive, and does not rely on their Content-Length.

Closing. Closing a socket with unread input resets it, and a reset can overtake the answer.
So after a refusal the server closes its half first, and for a moment reads and discards the rest
of the input.
"""

import logging
import socket
import sys
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from dataclasses import replace
from math import inf
from typing import Literal

import h11
import trio

from gossamer.peers.model import BadInput, Conflict, Unavailable
from gossamer.peers.system.process import (
    UNSAVED,
    Acknowledge,
    Acknowledgement,
    GroupCommit,
    at_once,
    installation,
)

from ._access_control import AccessControl, RemoteEnd
from ._fast_path import PlainRequest, read_plain
from ._handler_tools import read_securing
from ._limits import HttpLimits, OpenConnections
from ._messages import Answer, Handler, HttpError, Pending, Request, Response, Streamed
from ._mounts import Site
from ._prepared import PreparedRequests
from ._request_checks import RequestAdmission, unpack
from ._response_writer import RefusalWords, ResponseWriter
from ._sockets import receive, send_at_once
from ._statistics import ServerCounters
from ._tls import TlsStream

_log = logging.getLogger("gossamer.http")

# A lookup's request has a few hundred bytes.
_RECEIVE_BYTES = 8 * 1024
# Empty lines before a request are to be ignored (RFC 9112, section 2.2).
_LINE_BREAKS = b"\r\n"

_Phase = Literal["idle", "head", "body", "answer", "write"]


class Connection:
    """The server's side of one connection; `serve` returns when it is over and closed."""

    def __init__(
        self,
        stream: trio.abc.HalfCloseableStream,
        site: Site,
        limits: HttpLimits,
        counts: ServerCounters,
        others: OpenConnections,
        client: RemoteEnd,
        access: AccessControl | None,
        *,
        group_commit: GroupCommit | None,
        acknowledge: Acknowledge | None,
        prepared: PreparedRequests,
    ) -> None:
        self._group_commit = group_commit
        self._acknowledge = acknowledge
        self._stream = stream
        self._limits = limits
        self._counts = counts
        self._others = others
        self._h11 = _protocol(limits)
        self._scope = trio.CancelScope()
        self._is_shed = False
        self._is_followed = False  # whether its answer is an event stream
        self._on_close: Callable[[], object] | None = None
        self._phase: _Phase = "idle"
        self._buffered = 0  # bytes given to h11 since the head began; at least what it holds
        self._answering = ResponseWriter(self._h11, counts)
        self._refusals = RefusalWords(site, limits, client.address)
        self._admission = RequestAdmission(
            self._refusals, self._answering, limits, client, access, prepared
        )
        self.since = trio.current_time()
        """When its present phase began."""

    def has_input(self) -> bool:
        """Whether bytes have arrived that were not read yet."""
        return _has_input(self._stream)

    def shed(self) -> None:
        """Close it immediately, without an answer."""
        self._is_shed = True
        self._scope.cancel()

    async def serve(self) -> None:
        """Answer requests until either side ends the connection."""
        try:
            with self._scope:
                await self._converse()
            if self._scope.cancelled_caught and not self._is_shed:
                # It may still be shed meanwhile.
                with trio.CancelScope() as self._scope:
                    await self._give_up()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass  # the client is gone
        finally:
            self._others.remove(self)
            if self._on_close is not None:
                self._on_close()
            await trio.aclose_forcefully(self._stream)

    async def refuse(self, error: HttpError) -> None:
        """Send a refusal without reading a request, and close."""
        try:
            with trio.move_on_after(self._limits.linger_time):
                await self._refuse(error)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        finally:
            await trio.aclose_forcefully(self._stream)

    async def _converse(self) -> None:
        self._expect("idle", self._limits.head_time)
        if isinstance(self._stream, TlsStream) and await self._stream.is_skipped():
            self._admission.note_skipped_tls()
        try:
            while (head := await self._receive_head()) is not None:
                self._counts["requests"] += 1
                if not await self._exchange(head):
                    return
                self._begin_next()
                self._expect("idle", self._limits.idle_time, slack=1.0)
        except h11.RemoteProtocolError as error:
            await self._refuse(self._refusals.malformed(error))
        except HttpError as error:
            await self._refuse(error)

    async def _serve_prepared(self) -> bytes:
        """Respond to prepared requests until other bytes arrive, and return those."""
        while True:
            data = await receive(self._stream, _RECEIVE_BYTES)
            if (prepared := self._admission.find_prepared(data)) is None:
                return data
            await self._others.turns.admit_request()
            self._answering.prepare_for_request(prepared.head)
            self._answering.since = trio.current_time()
            try:
                response = self._admission.repeat(prepared)
            except Exception:  # noqa: BLE001 - an error in one route must not end the peer
                response = self._failed("GET")
            if response is None:
                return data
            self._counts["requests"] += 1
            await self._respond(response)
            self._expect("idle", self._limits.idle_time, slack=1.0)

    async def _exchange(self, head: h11.Request | PlainRequest) -> bool:
        """Answer one request; return whether another may follow."""
        self._answering.prepare_for_request(head)
        if not isinstance(head, PlainRequest):
            self._admission.check_framing(head)
        answer: Answer | None = None
        acknowledgement: Acknowledgement | None = None
        try:
            handler, request = self._admission.admit(head)
        except HttpError as error:
            if self._h11.they_are_waiting_for_100_continue:
                raise  # the client has not sent its body, and is not asked for it
            await self._receive_body(head)
            answer = self._refusals.answer(error)
        else:
            request.body = await self._receive_body(head)
            self._answering.since = trio.current_time()
            answer, acknowledgement = await self._handle(handler, request)
            if isinstance(head, PlainRequest) and isinstance(answer, Response):
                self._admission.prepare(head, answer)
        if isinstance(answer, Pending):
            if answer.abandoned:
                self._answering.since = None
            if answer.is_short:
                self._expect("answer", self._limits.write_time, slack=self._limits.idle_time)
            else:
                self._expect("answer", inf)
            with self._others.answering(self, waits=answer.abandoned):
                answer = await self._wait(answer)
        if isinstance(answer, Streamed):
            if isinstance(head, PlainRequest):
                self._leave_to_h11(head)
            with self._others.answering(self, waits=True):
                return await self._send_stream(answer)
        if answer is None:
            return False
        if acknowledgement is not None and acknowledgement.is_due and answer.status < 400:
            answer = await self._when_safe(answer, acknowledgement)
        await self._respond(answer)
        return self._may_go_on()

    def _leave_to_h11(self, request: PlainRequest) -> None:
        """Have h11 read a plain request too, since it writes the answer."""
        self._feed(request.received)
        for _ in range(3 if request.body else 2):  # the head, the body and its end
            self._h11.next_event()
        self._answering.is_plain = False

    def _begin_next(self) -> None:
        """Prepare for the next request, some of whose bytes may have arrived already."""
        if not self._buffered:
            self._refusals.prepare_for_request(b"")
            return
        received, has_ended = self._h11.trailing_data
        ahead = received.lstrip(_LINE_BREAKS)
        if len(ahead) == len(received):
            if self._h11.our_state is h11.DONE:
                self._h11.start_next_cycle()
        else:
            # h11 would take the empty line for a request.
            self._h11 = self._answering.protocol = _protocol(self._limits)
            if ahead:
                self._h11.receive_data(ahead)
            if has_ended:
                self._h11.receive_data(b"")
        self._buffered = len(ahead)
        self._refusals.prepare_for_request(ahead)

    def _may_go_on(self) -> bool:
        if self._answering.is_plain:
            return True  # it has left h11 idle
        return self._h11.our_state is h11.DONE and self._h11.their_state is h11.DONE

    # Receiving

    async def _receive_head(self) -> h11.Request | PlainRequest | None:
        has_begun = False
        while True:
            if self._buffered:
                if not has_begun:
                    await self._others.turns.admit_request()
                    has_begun = True
                await self._others.turns.take_for(self._buffered)
                event = self._h11.next_event()
                if isinstance(event, h11.Request):
                    self._check_head_size()
                    return event
                if event is not h11.NEED_DATA:
                    return None
                if self._phase == "idle":
                    self._expect("head", self._limits.head_time)
                data = await receive(self._stream, _RECEIVE_BYTES)
            else:
                if not (data := await self._serve_prepared()):
                    return None
                data = data.lstrip(_LINE_BREAKS)
                if not data:
                    continue
            self._refusals.note(data)
            if not self._buffered and (plain := self._read_plain(data)) is not None:
                others = self._others
                await (others.turns if plain.method == b"GET" else others.changes).admit_request()
                return plain
            self._feed(data)

    def _read_plain(self, received: bytes) -> PlainRequest | None:
        found = read_plain(received)
        if found is None or len(found.body) > self._limits.body_bytes:
            return None
        return found if len(received) - len(found.body) <= self._limits.head_bytes else None

    def _check_head_size(self) -> None:
        most = self._limits.head_bytes
        if self._buffered > most and self._buffered - len(self._h11.trailing_data[0]) > most:
            raise self._refusals.large_head()

    async def _receive_body(self, head: h11.Request | PlainRequest) -> bytes:
        if isinstance(head, PlainRequest):
            return head.body
        event = self._h11.next_event()
        if isinstance(event, h11.EndOfMessage):
            return b""
        self._expect("body", self._limits.body_time)
        body = bytearray()
        with ExitStack() as places:
            while not isinstance(event, h11.EndOfMessage):
                if isinstance(event, h11.Data):
                    was_large = len(body) > self._limits.body_bytes
                    body += event.data
                    if not self._refusals.takes(len(body)):
                        raise self._refusals.large_body()
                    if len(body) > self._limits.body_bytes and not was_large:
                        places.enter_context(self._others.receiving_large())
                else:
                    await self._receive_more()
                event = self._h11.next_event()
        return bytes(body)

    async def _receive_more(self) -> None:
        if self._h11.they_are_waiting_for_100_continue:
            go_on = h11.InformationalResponse(status_code=100, headers=[], reason=b"Continue")
            await self._stream.send_all(self._h11.send(go_on))
        self._feed(await receive(self._stream, _RECEIVE_BYTES))
        await self._others.turns.take_for(self._buffered)

    def _feed(self, data: bytes | bytearray) -> None:
        self._buffered += len(data)
        self._h11.receive_data(bytes(data))

    # Answering

    async def _handle(
        self, handler: Handler, request: Request
    ) -> tuple[Answer, Acknowledgement | None]:
        try:
            unpack(request, self._refusals)
            acknowledgement = None if request.method == "GET" else self._follow_changes(request)
            if self._group_commit is None or request.method == "GET":
                answer = handler(request)
            else:
                answer = await self._group_commit.handle(handler, request)
            if not isinstance(answer, Response):
                self._others.check_capacity(waits=isinstance(answer, Streamed) or answer.abandoned)
            return answer, acknowledgement
        except HttpError as error:
            return self._refusals.answer(error), None
        except Unavailable as error:  # the peer stopped before the commit
            return self._refusals.answer(HttpError(503, str(error))), None
        except Exception:  # noqa: BLE001 - an error in one route must not end the peer
            return self._failed(request.method), None

    def _follow_changes(self, request: Request) -> Acknowledgement | None:
        if self._acknowledge is None:
            return None
        try:
            return self._acknowledge(*read_securing(request))
        except (BadInput, Conflict) as error:
            status = 409 if isinstance(error, Conflict) else 400
            raise HttpError(status, str(error), error.field) from None

    async def _when_safe(self, response: Response, acknowledgement: Acknowledgement) -> Response:
        """Return the response to a change when that is safe, or with the mark that it is not."""
        self._expect("answer", self._limits.write_time, slack=self._limits.idle_time)
        try:
            # The change is made, so no limit may refuse this wait.
            with self._others.answering(self, waits=True):
                is_safe = await acknowledgement.wait()
                await self._others.turns.admit_request()  # one write to the disk ends many waits
        except Unavailable as error:
            return self._refusals.answer(HttpError(503, str(error), error.field))
        if is_safe:
            return response
        return replace(response, headers=(*response.headers, (UNSAVED.encode(), b"true")))

    def _failed(self, what: str) -> Response:
        if reason := installation.explain(sys.exception()):
            return self._refusals.answer(HttpError(503, reason))
        _log.exception("a %s request failed", what)
        return self._refusals.answer(
            HttpError(500, "The peer failed to handle this request; see its log for the reason.")
        )

    async def _wait(self, pending: Pending) -> Response | None:
        """Wait for the answer and return it; return None if the client went away."""
        if not pending.abandoned:
            return await self._wait_guarded(pending)
        response: Response | None = None
        if pending.is_short:
            response = await self._wait_guarded(pending)
            await self._others.turns.admit_request()  # one write to the disk ends many waits
            return response
        refusals: list[HttpError] = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch_client, nursery.cancel_scope)
            if self._admission.can_lose_rights:
                nursery.start_soon(self._watch_caller, nursery.cancel_scope, refusals)
            response = await self._wait_guarded(pending)
            await self._others.turns.take_turn()
            nursery.cancel_scope.cancel()
        return self._refusals.answer(refusals[0]) if refusals else response

    async def _wait_guarded(self, pending: Pending) -> Response:
        try:
            response = await pending.wait()
            if pending.abandoned:
                # The token may have been revoked during the wait.
                self._admission.check_caller()
            return response
        except HttpError as error:
            return self._refusals.answer(error)
        except Exception:  # noqa: BLE001 - as above
            return self._failed("waiting")

    async def _watch_caller(self, waiting: trio.CancelScope, refusals: list[HttpError]) -> None:
        """Cancel `waiting` when the caller has lost its right, and add the reason to `refusals`."""
        try:
            await self._admission.follow_caller()
        except HttpError as error:
            refusals.append(error)
            waiting.cancel()

    async def _watch_client(
        self, waiting: trio.CancelScope, on_input: Callable[[], object] | None = None
    ) -> None:
        """Cancel `waiting` when the client goes away."""
        ahead = 0
        try:
            while ahead <= self._limits.ahead_bytes:
                data = await self._stream.receive_some(_RECEIVE_BYTES)
                if not data:
                    break
                ahead += len(data)
                self._feed(data)
                if on_input is not None:
                    on_input()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        waiting.cancel()

    async def _respond(self, response: Response, *, close: bool = False) -> None:
        data = self._answering.whole(response, close=close)
        try:
            if rest := send_at_once(self._stream, data):
                await self._write(*rest)
        finally:
            if response.then is not None:
                response.then()

    async def _send_stream(self, answer: Streamed) -> bool:
        self._is_followed, self._on_close = True, answer.on_close
        await self._write(self._answering.head(answer))
        self._expect("answer", inf)
        if self._answering.has_body:
            completed = False
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch_client, nursery.cancel_scope, answer.on_input)
                if self._admission.can_lose_rights:
                    nursery.start_soon(self._watch_caller, nursery.cancel_scope, [])
                completed = await self._write_guarded(answer.write)
                nursery.cancel_scope.cancel()
            if not completed:
                return False
        await self._write(self._answering.end())
        self._is_followed = False
        return self._may_go_on()

    async def _write_guarded(
        self, write: Callable[[Callable[[bytes], Awaitable[None]]], Awaitable[None]]
    ) -> bool:
        """Return whether the stream is complete; a broken one must not end like a complete one."""
        try:
            await write(self._send_piece)
        except HttpError, trio.BrokenResourceError, trio.ClosedResourceError:
            return False  # the client may not go on, or is gone
        except Exception:  # noqa: BLE001 - as above; only closing can show it
            self._failed("streaming")
            return False
        return True

    async def _send_piece(self, piece: bytes) -> None:
        await self._others.turns.take_turn()
        self._admission.check_caller()
        await self._write(*self._answering.piece(piece))
        self._expect("answer", inf)

    async def _write(self, *parts: bytes) -> None:
        self._expect("write", self._limits.write_time, slack=self._limits.idle_time)
        await self._others.turns.send(self._stream, parts)

    # Ending

    def _expect(self, phase: _Phase, seconds: float, slack: float = 0.0) -> None:
        self._phase = phase
        self.since = now = trio.current_time()
        self._others.renew(self, idle=phase == "idle")
        # A deadline that is already within the slack stays.
        if not seconds <= self._scope.deadline - now <= seconds + slack:
            self._scope.deadline = now + seconds + min(slack, 1.0)

    async def _give_up(self) -> None:
        self._counts["timeouts"] += 1
        self._counts["streams_dropped"] += self._is_followed
        if self._phase in {"head", "body"}:
            await self.refuse(
                HttpError(
                    408, f"The request's {self._phase} took too long; send it without pauses."
                )
            )

    async def _refuse(self, error: HttpError) -> None:
        if self._h11.our_state not in {h11.IDLE, h11.SEND_RESPONSE}:
            return
        await self._respond(self._refusals.answer(error), close=True)
        with trio.move_on_after(self._limits.linger_time):
            await self._stream.send_eof()
            discarded = 0
            while discarded < self._limits.linger_bytes:
                data = await self._stream.receive_some(_RECEIVE_BYTES)
                if not data:
                    return
                discarded += len(data)


def _protocol(limits: HttpLimits) -> h11.Connection:
    return h11.Connection(h11.SERVER, max_incomplete_event_size=limits.head_bytes)


def _has_input(stream: trio.abc.ReceiveStream) -> bool:
    """Whether bytes have arrived on a socket that were not read yet."""
    if isinstance(stream, TlsStream):
        stream = stream.transport
    if not isinstance(stream, trio.SocketStream):
        return False
    try:
        with at_once(stream.socket) as own:
            return bool(own.recv(1, socket.MSG_PEEK))
    except OSError:  # there is nothing, or the client is gone
        return False
