"""Queries: one peer asks many members, whose handlers may take time.

    asker                           member
    Query                     -->           starts its handler
    Query, again              -->
                              <--   Reply   WORKING; or BUSY, if the handler could not start yet
                              <--   Reply   ANSWER, FAILED or NO_HANDLER; again for each repetition

The asker repeats the datagram until it has a final reply, so nothing else needs a repair.
It paces itself: replies must not fill its socket, and no member may spend this peer's account of
datagrams on queries, since probes need it too.

A process counts its queries upwards. A member remembers the latest ones with their replies, and of
each asker the highest number that it has forgotten. So a handler runs at most once for a query,
however late a copy arrives.
Load this module on first use.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable
from math import inf

from gossamer.gossip.context import Context
from gossamer.gossip.messages import QueryReply, QueryRequest, ReplyKind
from gossamer.gossip.state import Member
from gossamer.gossip.util import Backoff, BoundedMap

Finish = Callable[[ReplyKind, bytes], None]
Starter = Callable[[QueryRequest, str, Finish], ReplyKind]
"""Gets a query and its sender; returns WORKING if it calls `Finish` later, BUSY or NO_HANDLER."""

REMEMBERED = 1024
# So many datagrams in so many seconds: to all members together, and to one of them.
_TO_ALL = 64, 0.008
_TO_ONE = 32, 0.25
# In seconds. The pause between repetitions doubles, but leaves time for about `_TRIES` of them.
_FIRST_PAUSE = 0.04
_LONGEST_PAUSE = 1.0
_TRIES = 16


class _Pace:
    """Counts datagrams by member, in windows of time."""

    def __init__(self, limit: int, window: float) -> None:
        self._limit, self._window = limit, window
        self._counts = Counter[str]()
        self.ends = -inf

    def take(self, now: float, member: str = "", share: float = 1) -> bool:
        if now >= self.ends:
            self.ends = now + self._window
            self._counts.clear()
        if self._counts[member] >= share * self._limit:
            return False
        self._counts[member] += 1
        return True


class QueryCall:
    """One open query of this peer."""

    def __init__(self, request: QueryRequest, awaited: dict[str, int], now: float) -> None:
        self.request = request
        self.awaited = awaited
        """By name, the nonces of the members without a final reply."""
        self.replies: dict[str, QueryReply] = {}
        """The latest reply of each member."""
        self.completed: Callable[[], None] = lambda: None
        """Called when no member is awaited any more."""
        self.heard: dict[str, float] = {}
        self.deadline = now + request.budget / 1000
        self.unsent = deque(awaited)
        self.repeat_at = now
        longest_pause = min(max(request.budget / 1000 / _TRIES, 0.01), _LONGEST_PAUSE)
        self.backoff = Backoff(_FIRST_PAUSE, longest_pause)


class Queries:
    """Sends the queries of this peer, and hands those of members to `starter`."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.starter: Starter = lambda *_: ReplyKind.NO_HANDLER
        self.open: dict[int, QueryCall] = {}
        self._count = 0
        self._to_all, self._to_one = _Pace(*_TO_ALL), _Pace(*_TO_ONE)
        # By the asker's name and nonce, and the query's number; the oldest first.
        self._replies: dict[tuple[str, int, int], QueryReply] = {}
        self._forgotten = BoundedMap[tuple[str, int], int](context.config.member_limit)

    def ask(
        self, name: str, payload: bytes, members: Iterable[str], within: float, now: float
    ) -> QueryCall:
        """Open a query to members, which may include this peer; `advance` it, and `close` it."""
        self._count += 1
        me, rows = self.context.me, self.context.table.rows
        awaited = {each: (me if each == me.name else rows[each]).nonce for each in members}
        request = QueryRequest(self._count, name, payload, round(within * 1000))
        call = self.open[self._count] = QueryCall(request, awaited, now)
        return call

    def advance(self, call: QueryCall, now: float) -> float | None:
        """Send what is due; return when to call again, or None if the query has ended."""
        if now >= call.deadline:
            return None
        if not call.unsent and now >= call.repeat_at:
            call.unsent.extend(call.awaited)
        if call.unsent:
            first = call.request
            budget = round((call.deadline - now) * 1000)
            request = QueryRequest(first.sequence, first.name, first.payload, budget)
            while call.unsent:
                name = call.unsent[0]
                if name in call.awaited:
                    if not self._to_all.take(now):
                        return min(self._to_all.ends, call.deadline)
                    self._send_request(call, name, request, now)
                call.unsent.popleft()
            call.repeat_at = now + call.backoff.next_delay()
        return min(call.repeat_at, call.deadline) if call.awaited else None

    def close(self, call: QueryCall, now: float) -> None:
        """End a query. A member that was at work, but has not said so lately, has no reply."""
        del self.open[call.request.sequence]
        for name in call.awaited:
            if now - call.heard.get(name, now) > max(_TRIES // 2 * call.backoff.longest, 0.5):
                del call.replies[name]

    def receive(self, message: QueryRequest | QueryReply, row: Member, now: float) -> None:
        """Handle a message of a member."""
        if isinstance(message, QueryReply):
            self._note(message, row.name, row.nonce, now)
        else:
            self._handle(message, row.name, row.nonce, lambda reply: self._send(row, reply))

    def _send_request(self, call: QueryCall, name: str, request: QueryRequest, now: float) -> None:
        me, row = self.context.me, self.context.table.get(name)
        if name == me.name:
            self._handle(request, name, me.nonce, lambda it: self._note(it, name, me.nonce, now))
        elif row is None or not row.status.living or row.nonce != call.awaited[name]:
            # A later process with this name would run the handler a second time.
            del call.awaited[name]
            call.replies.pop(name, None)
        # Waiting for slow handlers must leave room for new queries.
        elif self._to_one.take(now, name, 0.5 if name in call.replies else 1):
            self._send(row, request)

    def _send(self, row: Member, message: QueryRequest | QueryReply) -> None:
        self.context.outbox.send(row.address, row.epoch, [message], [])

    def _note(self, reply: QueryReply, name: str, nonce: int, now: float) -> None:
        call = self.open.get(reply.sequence)
        if call is None or call.awaited.get(name) != nonce:
            return
        call.replies[name], call.heard[name] = reply, now
        if reply.kind not in (ReplyKind.WORKING, ReplyKind.BUSY):
            del call.awaited[name]
            if not call.awaited:
                call.completed()

    def _handle(
        self, request: QueryRequest, name: str, nonce: int, send: Callable[[QueryReply], None]
    ) -> None:
        key = name, nonce, request.sequence
        if key in self._replies:
            send(self._replies[key])
            return
        if request.sequence <= self._forgotten.get(key[:2], 0):
            send(QueryReply(request.sequence, ReplyKind.FAILED, b"it has forgotten this query"))
            return

        def finish(kind: ReplyKind, data: bytes) -> None:
            reply.kind, reply.data = kind, data
            send(reply)

        reply = QueryReply(request.sequence, self.starter(request, name, finish))
        if reply.kind is not ReplyKind.WORKING:
            send(reply)
            return
        self._replies[key] = reply
        if len(self._replies) > REMEMBERED:
            oldest = next(iter(self._replies))
            del self._replies[oldest]
            self._forgotten.keep(oldest[:2], max(oldest[2], self._forgotten.get(oldest[:2], 0)))
