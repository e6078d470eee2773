"""The keeper: a process beside a web server, which owns the server's instance.

A server may have no worker for many seconds, and its master runs no code of the application. So
the first worker starts a keeper, which has a peer of its own. All workers connect to it
(keeper_link.py).

**Registering.** Each new worker brings the registration, since a reload may change it. A server
that is `UP` stays so. A check that is a function runs in all workers, and passes if one passes.

**Calls of the program** (owner_calls.py). Its drain and its maintenance outlast all workers.
A drain holds until the program registers the instance again, or another master comes.

**The end of a worker, or of the server.** Both begin with the same signal, which the worker holds
back until the keeper answers. The first row that fits decides:

| the keeper sees                              | because                             | so          |
|----------------------------------------------|-------------------------------------|-------------|
| a signal of its own                          | systemd and Ctrl-C signal them all  | drain       |
| that each master has ended or closed its     | Gunicorn closes its socket before   | drain       |
| socket, and no other worker stays            | it stops its workers                |             |
| a master that still has its socket           | the same                            | pass it on  |
| a worker that stays                          | a stop signals all workers at once  | pass it on  |
| a new process of the master, still loading   | uvicorn and Granian start the new   | wait for it |
|                                              | worker before they stop the old one |             |
| none of these                                |                                     | drain       |

The first two rows need no word from a worker, so they also hold for one that is busy or killed.
After a drain, a worker that stays for some seconds shows that the server goes on: the keeper
registers it again.

**Its own end.** It ends when no master and no worker is left, or when no worker has come for long.
It stays in the server's process group, so whatever kills the whole server kills it too.
"""

import logging
import os
import select
import signal
import socket
import threading
import time
from contextlib import closing, suppress
from typing import Any

from gossamer.peers.model import GossamerError, Instance, NotFound, Unavailable, format_address
from gossamer.peers.runtime.settings import PeerConfig

from .keeper_link import CheckResult, Hello, is_own_user, receive, send
from .masters import Master, Process
from .serving import Attached, accepts, announce, follow_address

# All in seconds.
_TICK = 0.1
# A master has signalled all its workers after this time.
_SIGNALLED = 0.1
# A new worker has opened its port after this time, or has ended if it was stopped while it loaded.
_ESTABLISHED = 0.5
_GOES_ON = 3.0
_JOIN = 2.0
# The longest time without a worker, if the port refuses connections, and if it does not.
_VACANT_CLOSED = 30.0
_VACANT = 600.0


class _Worker:
    def __init__(self, hello: Hello) -> None:
        self.process, self.master = hello.process, hello.master.process
        self.since = time.monotonic()
        self.signalled_at: float | None = None
        self.is_released = False
        self.is_asked = False
        """Whether its check runs."""


class Keeper:
    """Keeps the instance of one server, by the rules of this file."""

    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self._links: dict[socket.socket, _Worker | None] = {}
        self._masters: dict[Process, Master] = {}
        self._hello: Hello | None = None
        self._peer: Any = None
        self._instance: Instance | None = None
        # The fields of the hello that is registered; None if the next one has to be registered.
        self._registered: dict[str, Any] | None = None
        self._is_withdrawn = False
        self._maintenance: dict[str, str | None] | None = None
        self._drained_at: float | None = None
        self._occupied_at = self._probed_at = time.monotonic()
        self._is_signalled = False
        # Checks run in other threads.
        self._changed = threading.Condition()
        self._verdict: CheckResult = ("critical", "no worker has run the check")
        self._results: list[CheckResult] = []

    def run(self) -> None:
        """Return when the server has ended."""
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT):
            signal.signal(number, self._note_signal)
        try:
            while self._turn():
                pass
        finally:
            self._listener.close()
            self._drain()

    def _note_signal(self, *_: object) -> None:
        self._is_signalled = True

    def _turn(self) -> bool:
        ready, _, _ = select.select([self._listener, *self._links], [], [], _TICK)
        with self._changed:
            for link in ready:
                if link is self._listener:
                    self._accept()
                else:
                    self._read(link)
            if not ready:
                # The children of a worker may keep its connection open.
                for link, worker in self._workers().items():
                    if not worker.process.is_alive:
                        self._drop(link)
            self._follow()
            self._decide(time.monotonic())
            return self._is_needed(time.monotonic())

    def _workers(self) -> dict[socket.socket, _Worker]:
        return {link: each for link, each in self._links.items() if each is not None}

    def _accept(self) -> None:
        link, _ = self._listener.accept()
        if is_own_user(link):
            link.settimeout(_JOIN)  # a worker that reads nothing must not stop the keeper
            self._links[link] = None
        else:
            link.close()

    def _drop(self, link: socket.socket) -> None:
        del self._links[link]
        link.close()
        self._changed.notify_all()

    def _read(self, link: socket.socket) -> None:
        worker = self._links[link]
        match receive(link):
            case ("hello", hello):
                self._welcome(link, hello)
            case ("call", (name, value)):
                try:
                    send(link, "done", self._call(name, value))
                except GossamerError as error:
                    send(link, "refused", error)
            case ("signalled", _) if worker is not None:
                worker.signalled_at = time.monotonic()
            case ("checked", result) if worker is not None:
                worker.is_asked = False
                self._results.append(result)
                self._changed.notify_all()
            case _:
                self._drop(link)

    def _call(self, name: str, value: Any) -> object:
        peer = self._peer
        if name == "drain":
            self._is_withdrawn, self._registered = True, None
            if peer is not None and self._instance is not None:
                with suppress(NotFound):
                    return peer.deregister(self._instance.service, self._instance.id, drain=value)
            return None
        if name == "change":
            found = self._find()
            is_own = found is not None and (found.service, found.id) == (value.service, value.id)
            return peer.register_or_replace(value)[0] if is_own else None
        if name == "check_runs":
            return peer and peer.check_runs(*value)
        if name == "maintain":
            if peer is not None and value is None:
                peer.end_maintenance()
            elif peer is not None:
                peer.begin_maintenance(**value)
            self._maintenance = value
        return self._find()

    def _follow(self) -> None:
        if self._peer is None or self._instance is None or self._hello is None:
            return
        if not self._is_withdrawn:
            fields = self._fields(self._hello)
            self._instance = follow_address(self._peer, self._instance, fields)
            return
        with suppress(GossamerError):
            listed = self._peer.lookup(self._instance.service)
            self._is_withdrawn = all(each.id != self._instance.id for each in listed)

    def _fields(self, hello: Hello) -> Any:
        return {**hello.fields, "check": self._check} if hello.has_check else dict(hello.fields)

    def _welcome(self, link: socket.socket, hello: Hello) -> None:
        known = self._masters.get(hello.master.process)
        if known is None:
            self._is_withdrawn = False
            if self._drained_at is not None:
                self._maintenance = None
        try:
            # A worker that was loading when its server stopped must not register it again.
            if self._drained_at is None or known is None:
                self._register(hello)
        except (GossamerError, TypeError) as error:
            # An attached keeper may be without a peer, and registers again when it has one.
            if self._instance is None or not isinstance(error, Unavailable):
                send(link, "refused", error)
                self._drop(link)
                return
        if known is None or hello.master.listener is not None:
            self._masters[hello.master.process] = hello.master
        self._hello = hello
        self._links[link] = _Worker(hello)
        is_member = self._peer is not None and hello.attach is None
        address = format_address(self._peer.address) if is_member else None
        send(link, "welcome", (self._find(), address))

    def _register(self, hello: Hello) -> None:
        before, former, found = self._hello, self._peer, self._find()
        # An attached one stays: its end would deregister the instance.
        is_new = before is not None and before.settings != hello.settings
        if former is None or (is_new and not (hello.attach or isinstance(former, Attached))):
            self._peer = _open_peer(hello)
            self._registered = None
            if self._maintenance is not None and hello.attach is None:
                self._peer.begin_maintenance(**self._maintenance)
        if not self._is_withdrawn:
            self._announce(hello, found)
        self._drained_at = None
        if former is not None and former is not self._peer:
            with suppress(GossamerError):
                if not self._is_withdrawn:
                    self._peer.replicated(self._instance, 1, timeout=_JOIN)
            former.close()

    def _announce(self, hello: Hello, found: Instance | None) -> None:
        is_same = self._registered == hello.fields
        # As each registration, a new worker ends what the program has reported before.
        if is_same and found is not None and found.own_status in {"STARTING", "UP"}:
            return
        fields = self._fields(hello)
        if found is not None and fields.get("status") in {None, "STARTING"}:
            is_checked = "check" in fields or "status" in fields
            if found.own_status == "UP" or (not is_checked and accepts(found)):
                fields["status"] = "UP"
        self._instance = announce(self._peer, hello.service, fields)
        self._registered = hello.fields

    def _find(self) -> Instance | None:
        if self._peer is not None and self._instance is not None:
            with suppress(GossamerError):
                found: Instance = self._peer.find(self._instance.service, self._instance.id)
                return found
        return None

    def _decide(self, now: float) -> None:
        if self._hello is None:
            return
        workers = self._workers()
        listens = {process: each.is_listening for process, each in self._masters.items()}
        staying = [
            each.since
            for each in workers.values()
            if each.signalled_at is None and listens[each.master] is not False
        ]
        has_master = any(each.is_alive and state is not False for each, state in listens.items())
        if self._is_signalled or not (has_master or staying):
            self._is_signalled = False
            self._drain()
        elif self._drained_at is not None and staying:
            since = max(self._drained_at, min(staying))
            if now - since > _GOES_ON:
                self._register(self._hello)
        goes_on = any(listens.values()) or now - min(staying, default=now) > _ESTABLISHED
        for link, worker in workers.items():
            if worker.signalled_at is None or worker.is_released:
                continue
            waited = now - worker.signalled_at
            if self._drained_at is None:
                if waited < _SIGNALLED:
                    continue
                if not (goes_on or staying or self._has_successor(worker)):
                    self._drain()
                elif not goes_on and waited < self._hello.grace:
                    continue
            worker.is_released = True
            send(link, "release")

    def _has_successor(self, worker: _Worker) -> bool:
        known = {each.process for each in self._workers().values()}
        return any(
            child.started > worker.process.started
            and child not in known
            and child.pid != os.getpid()  # a master with the id 1 adopts the keeper
            for child in worker.master.children()
        )

    def _drain(self) -> None:
        peer, self._peer = self._peer, None
        if peer is not None:
            # The peer leaves now: with the master, a container or a unit of systemd ends too.
            with suppress(GossamerError), closing(peer):  # the server must be able to stop
                peer.drain(grace=0 if self._hello is None else self._hello.grace)
            self._drained_at = time.monotonic()

    def _is_needed(self, now: float) -> bool:
        if self._peer is not None and not self._peer.is_running:
            return False  # the workers start another keeper
        used = {each.master for each in self._workers().values()}
        self._masters = {
            process: each
            for process, each in self._masters.items()
            if process in used or process.is_alive
        }
        if self._links:
            self._occupied_at = self._probed_at = now
            return True
        if not self._masters:
            return False
        if now - self._probed_at < _VACANT_CLOSED:
            return True
        self._probed_at = now
        return now - self._occupied_at < _VACANT and not _refuses(self._find())

    def _check(self) -> str:
        """Run the check in all workers; while there is none, repeat the last result."""

        def is_decided() -> bool:
            return any(status == "passing" for status, _ in self._results) or not any(
                each.is_asked for each in self._workers().values()
            )

        with self._changed:
            assert self._hello is not None
            self._results = []
            for link, worker in self._workers().items():
                if not worker.is_asked:
                    worker.is_asked = True
                    send(link, "check", self._find())
            if not self._changed.wait_for(is_decided, self._hello.fields.get("timeout", 2.0)):
                self._results.append(("critical", "no worker has finished the check in time"))
            status, output = self._verdict = min(self._results, key=_gravity, default=self._verdict)
        if status == "passing":
            return output
        from gossamer.peers.runtime.health import CheckFailed, CheckWarning

        raise CheckWarning(output) if status == "warning" else CheckFailed(output)


def _gravity(result: CheckResult) -> int:
    return ("passing", "warning", "critical").index(result[0])


def _open_peer(hello: Hello) -> Any:
    if hello.attach is not None:
        return hello.attach(**hello.settings)
    from gossamer.peers.sdk.embedding import start_peer

    settings = hello.settings
    if not settings["join"]:
        settings = {**settings, "join": [hello.address]}
    peer = start_peer(PeerConfig(**settings).beside_others())
    # The id has the peer's address, which may change when it meets the first other peer.
    with suppress(GossamerError):
        peer.joined(timeout=_JOIN)
    return peer


def _refuses(instance: Instance | None) -> bool:
    if instance is None:
        return True
    try:
        socket.create_connection((instance.address, instance.port), _TICK).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return False


def main(descriptor: int) -> None:
    """Keep the server whose workers connect to a listening socket."""
    logging.basicConfig(format="%(asctime)s %(levelname)s gossamer keeper: %(message)s")
    Keeper(socket.socket(fileno=descriptor)).run()
