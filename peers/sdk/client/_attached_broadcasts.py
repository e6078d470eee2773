"""The broadcasts of an attached program: each watch has a thread, and a connection of its own.

The thread reads ahead only a little. The rest waits at the peer, which says what a slow reader has
missed. After a break the thread connects to the program's present peer, for as long as it takes.
"""

import json
import os
import threading
import weakref
from collections import deque
from contextlib import closing, suppress
from dataclasses import replace
from time import monotonic

from gossamer.gossip import set_module
from gossamer.peers.inputs import EventStreamParser
from gossamer.peers.model import GossamerError, WaitTimeout
from gossamer.peers.model.broadcasts import Broadcast

from ._attachment_state import AttachedFollowing, Attachment, seconds
from ._blocking_http import Connection, why
from ._broadcasts import EachOnce, stream
from ._failover import AccessDenied, Unreachable, read_reply

_AHEAD = 1000
# In seconds: between two looks at the attachment; and the longest silence of a peer.
_LOOK_AGAIN = 0.2
_SILENCE = 60.0
_AFTER_REFUSAL = 2.0
_BROKEN = (OSError, ValueError, LookupError, StopIteration)


class _Receiver:
    """Reads the stream in a thread; it is apart from its watch, so that you can drop that."""

    def __init__(self, attachment: Attachment, name: str | None, since: str | None) -> None:
        self.attachment = attachment
        self.received = deque[tuple[Broadcast, str]]()
        """Each with the place behind it."""
        self.place = ""
        self.error: GossamerError | None = None
        self.closed = threading.Event()
        self._question = stream(name, since)
        self._once = EachOnce()
        self._events, self._rest = EventStreamParser(), b""
        self._process = 0
        attachment.await_first_peer()
        self.keep_running(self._open())

    def keep_running(self, connection: Connection | None = None) -> None:
        """Start the thread, at first and after a fork."""
        if self._process != os.getpid():
            self._process = os.getpid()
            name = "gossamer broadcasts"
            threading.Thread(target=self._run, args=(connection,), name=name, daemon=True).start()

    def _open(self) -> Connection:
        last, self._events, self._rest = self._events.id, EventStreamParser(), b""
        self._events.id = last
        connection = self.attachment.connect(self.attachment.access.timeout)
        try:
            headers = {**self._question.headers, "Last-Event-ID": last}
            connection.send(replace(self._question, headers=headers))
            if connection.read_head() != 200:
                read_reply(self._question, connection.read_reply())
            self._pieces = connection.pieces()
            while not self._events.id:  # without it, a break could not be told from a beginning
                self._receive(next(self._pieces))
        except BaseException as error:
            connection.close()
            if isinstance(error, _BROKEN):
                raise Unreachable(f"the peer does not answer ({why(error)})") from None
            raise
        return connection

    def _run(self, connection: Connection | None) -> None:
        while connection is not None or not self._ends(_LOOK_AGAIN):
            try:
                with closing(connection or self._open()) as opened:
                    self.error = None
                    self._read(opened)
            except _BROKEN:
                pass
            except GossamerError as error:
                if isinstance(error, AccessDenied) or error.field == "release":
                    self.error = error
                    self.attachment.replica.notify()
                    self._ends(_AFTER_REFUSAL)
            connection = None

    def _ends(self, wait: float) -> bool:
        return self.closed.wait(wait) or self.attachment.is_closed

    def _read(self, connection: Connection) -> None:
        link, heard = self.attachment.link, monotonic()
        while not self._ends(_LOOK_AGAIN if len(self.received) >= _AHEAD else 0):
            if len(self.received) >= _AHEAD:
                continue
            if connection.wait(_LOOK_AGAIN):
                self._receive(next(self._pieces))
                heard = monotonic()
            elif link.server != connection.server or monotonic() - heard > _SILENCE:
                return

    def _receive(self, piece: bytes) -> None:
        *lines, self._rest = (self._rest + piece).split(b"\n")
        for line in lines:
            data = self._events.feed(line.decode())
            if data is not None and (found := self._once.read(json.loads(data))) is not None:
                self.received.append((found, self._events.id))
            elif not self.received:
                self.place = self._events.id
        self.attachment.replica.notify()


class AttachedBroadcastWatch(AttachedFollowing[Broadcast]):
    """An endless iterator of broadcasts, for `for` and `async for`: each at most once.

    Where you may have missed some, as at the next peer, it yields a notice, which has `missed` and
    an empty name. It raises if the present peer refuses the stream, and you can go on after that.
    It ends when you close it or drop it, or when the program is no longer attached.
    """

    def __init__(self, attachment: Attachment, name: str | None, since: str | None) -> None:
        self._attachment = attachment
        self._receiver = _Receiver(attachment, name, since)
        weakref.finalize(self, self._receiver.closed.set)

    @property
    def closed(self) -> bool:
        """Whether it has ended."""
        return self._receiver.closed.is_set() or self._attachment.is_closed

    @property
    def place(self) -> str:
        """How far you have read, to continue from with `since` at any peer."""
        return self._receiver.place

    def _is_ready(self) -> bool:
        receiver = self._receiver
        receiver.keep_running()
        return bool(receiver.received or receiver.error) or self.closed

    def wait(self, timeout: float | None = None) -> None:
        """Block until a broadcast is unread, or the watch has ended; raises `WaitTimeout`."""
        if not self._attachment.wait(self._is_ready, seconds(timeout)):
            raise WaitTimeout(f"no broadcast has come after {timeout:g} s: wait longer")

    def take(self) -> Broadcast | None:
        """Return the next broadcast if there is one, without waiting."""
        receiver = self._receiver
        receiver.keep_running()
        with suppress(IndexError):
            found, receiver.place = receiver.received.popleft()
            return found
        if (error := receiver.error) is not None:
            receiver.error = None
            raise error
        return None

    def close(self) -> None:
        """End it."""
        self._receiver.closed.set()
        self._attachment.replica.notify()


set_module("gossamer.client", AttachedBroadcastWatch)
