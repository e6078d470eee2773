"""Runs the commands of the setting `on` for broadcasts, queries, members and services.

- A command is the user's own text, run by `sh`. What comes from the mesh is only on its standard
  input and in variables.
- All handlers share one queue, and run one at a time; with `on_parallel` each has its own. A full
  queue drops the oldest run of the handler that has the most, so a later run is left to be told.
- A handler is told how many events it has missed, until one of its runs succeeds.
- A handler of `missed` runs after each notice of missed broadcasts, and each dropped broadcast.
  No other handler runs for a notice: it has no name, so a missed `flush` would start `reboot`.
- A handler of a service or of `missed` restores a state, so it is retried with backoff until it
  succeeds.
- These, and a handler of members, wait in the queue at most once. They pause between runs, so a
  burst of changes starts few processes. Members and instances are read when the run starts.
- A query leaves the queue when its asker stops waiting. A command that has started goes on, since
  it may be halfway through a change. So does one whose response is too long; the asker learns that
  at once.
- A peer on which strangers could start commands does not start.
"""

import json
import os
import re
import shutil
from collections import Counter, deque
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import cycle
from math import inf
from pathlib import Path

import trio

from gossamer.gossip import Backoff, compose, slotted, the_command, the_setting
from gossamer.peers.inputs import at_home
from gossamer.peers.inputs.windows import refuse_on_windows
from gossamer.peers.model import (
    FAILOVER,
    ConfigError,
    GossamerError,
    Instance,
    format_address,
    is_wildcard,
)
from gossamer.peers.model.broadcasts import Broadcast
from gossamer.peers.model.queries import QUERY_BYTES, Query
from gossamer.peers.runtime.settings import PeerConfig, exposed_apis, has_key, is_local
from gossamer.peers.runtime.settings.handlers import Handler, read_handlers
from gossamer.peers.system.log import logger
from gossamer.peers.system.process.commands import describe_status, run_command

from ._fronts_and_sources import time_to_be_found
from ._peer import Peer
from ._queries import LoggedFailure

# The most broadcasts and queries in a queue; other handlers wait there once at most.
QUEUE_LIMIT = 1024
# The most changes of members that wait for one handler.
CHANGE_LIMIT = 16_384
# In bytes: the end of standard error that the log shows.
_SHOWN = 500
# In seconds: before and after a debounced run, and from SIGTERM to SIGKILL.
_SETTLE, _PAUSE, _GRACE = 0.1, 1.0, 1.0
# In seconds.
_MAX_RETRY_DELAY = 60.0
_SHELL = "/bin/sh"
_TOO_LONG = f"its response is longer than {QUERY_BYTES} bytes"
# Without timestamps and check output, whose changes must not start a handler.
_JSON_FIELDS = ("id", "address", "port", "zone", "weight", "tags", "metadata", "region")
_CHANGES = ("joined", "moved", "suspected", "died", "left", "returned", "forgotten")
# Of the peer's variables, a handler gets only these: others are secrets, or settings of this peer.
_PASSED_ON = ("GOSSAMER_HTTP", "GOSSAMER_CACERT", "GOSSAMER_TLS_SERVER_NAME", "GOSSAMER_NAMESPACE")
# The first word of a command, if it is a program whose name the shell does not change.
_PROGRAM = re.compile(r"""\s*(?:(['"])([\w ./+-]+)\1|((?:~/)?[\w./+-]+))(?=$|[\s;|&])(?!\s*\()""")
_JOINED_MISSED = re.compile(r",\s*missed=")
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")


async def check_handlers(config: PeerConfig, *, accepts_plain: bool | None = None) -> None:
    """Raise `ConfigError` if strangers could start the handlers, or if a command cannot run.

    Without `accepts_plain`, it reads the key file to find that out.
    """
    refuse_on_windows("a peer with handlers", lambda text: ConfigError("on", text))
    if not is_local(config.listens_at[0]):
        remedy = compose("or keep gossip on this host with 127.0.0.1 in ", the_setting("bind"))
        danger = "on lets each host that reaches the gossip port start commands here"
        if not has_key(config):
            raise ConfigError(
                "on", compose(f"{danger}: give ", the_setting("key_file"), ", ", remedy)
            )
        if accepts_plain is None and config.key_file is not None:
            from gossamer.peers.runtime.encryption import read_key_file

            accepts_plain = read_key_file(config.key_file).plain
        if accepts_plain:
            raise ConfigError(
                "on",
                compose(
                    f"{danger}, since the key file accepts plain text: first run '",
                    the_command("keys remove"),
                    " plain', ",
                    remedy,
                ),
            )
    if config.http_token_file is None and config.http_client_ca is None:
        for front, address in exposed_apis(config):
            raise ConfigError(
                "on",
                compose(
                    f"on lets each host that reaches {address} start commands here: give"
                    " tokens with ",
                    the_setting("http_token_file"),
                    ", or 127.0.0.1 in ",
                    the_setting(front),
                ),
            )
    for handler in read_handlers(config.on):
        if _JOINED_MISSED.search(handler.command):
            logger.warning(
                "on %s: the text after 'missed=' is part of this command; in GOSSAMER_ON, a missed"
                " handler must begin a line",
                handler.event,
            )
        if fault := await _find_fault(handler.command):
            raise ConfigError("on", f"on {handler.event}: {fault}")


async def _find_fault(command: str) -> str | None:
    said = bytearray()
    if await run_command([_SHELL, "-n", "-c", command], os.environ, said.extend):
        return f"the shell cannot read the command ({_last_words(said)})"
    found = _PROGRAM.match(command)
    program = found and (found[2] or at_home(found[3]))
    if not program or shutil.which(program):
        return None
    if "/" in program:
        return f"{program} does not exist, or is not executable"
    # It may be a word of the shell, such as `cd` or `while`.
    asking = [_SHELL, "-c", 'command -v -- "$0"', program]
    return f"{program} is not in PATH" if await run_command(asking, os.environ, None) else None


@slotted
class _Run:
    """One run of a handler."""

    handler: Handler
    read: Callable[[], bytes | None]
    """Returns the input when it is the run's turn; None if there is nothing to do."""
    sender: str
    done: trio.Event
    """Set when the run ends, or earlier if its response is too long."""
    broadcast: Broadcast | None = None
    answer: bytes = b""
    fault: str | None = None

    @property
    def is_too_long(self) -> bool:
        return len(self.answer) > QUERY_BYTES

    def keep_answer(self, piece: bytes) -> None:
        self.answer += piece[: QUERY_BYTES + 1 - len(self.answer)]
        if self.is_too_long:
            self.done.set()


class _Queue:
    """The runs that wait for one worker."""

    def __init__(self) -> None:
        self.runs = deque[_Run]()
        self._droppable = Counter[Handler]()
        self._worker = trio.lowlevel.ParkingLot()

    def put(self, run: _Run) -> _Run | None:
        """Append a run; return the one that was dropped for it, if any."""
        self.runs.append(run)
        self._droppable[run.handler] += bool(run.sender)
        self._worker.unpark()
        if self._droppable.total() <= QUEUE_LIMIT:
            return None
        [(busiest, _)] = self._droppable.most_common(1)
        return self.remove(next(each for each in self.runs if each.handler == busiest))

    async def get(self) -> _Run:
        while not self.runs:
            await self._worker.park()
        return self.remove(self.runs[0])

    def remove(self, run: _Run) -> _Run:
        self.runs.remove(run)
        self._droppable[run.handler] -= bool(run.sender)
        return run


class Handlers:
    """The handlers of one peer."""

    def __init__(self, peer: Peer) -> None:
        self._peer = peer
        self._all = read_handlers(peer.config.on)
        self._queues = [_Queue() for _ in range(len(self._all) if peer.config.on_parallel else 1)]
        self._queue_of = dict(zip(self._all, cycle(self._queues)))
        self._missed = Counter[Handler]()
        # All broadcasts that were missed or dropped, and the tasks that wait for more.
        self._lost = 0
        self._more_lost = trio.lowlevel.ParkingLot()
        self._environment = _environment(peer)
        # A program that embeds the peer may change its directory later.
        self._directory = ""
        with suppress(OSError):
            self._directory = str(Path.cwd())

    async def serve(self, *, task_status: trio.TaskStatus[None]) -> None:
        """Run the handlers until the peer begins to leave."""
        peer = self._peer
        if peer._keys is not None and not is_local(peer.config.listens_at[0]):
            peer._keys.has_handlers = True
        async with trio.open_nursery() as nursery:
            peer._life.when_leaving(lambda _: nursery.cancel_scope.cancel())

            def keep(task: Callable[[], Awaitable[None]]) -> None:
                nursery.start_soon(peer.supervisor.keep, "handlers", task)

            for queue in self._queues:
                keep(partial(self._work, queue))
            if any(each.kind in ("broadcast", "missed") for each in self._all):
                keep(partial(self._follow_broadcasts, peer.broadcasts(since="")))
            for handler in self._all:
                if handler.kind == "query":
                    peer.answer(handler.name, partial(self._answer, handler))
                elif handler.kind == "missed":
                    keep(partial(self._follow_lost, handler))
                elif handler.kind == "member":
                    keep(partial(self._follow_members, handler))
                elif handler.kind == "service":
                    keep(partial(self._follow_service, handler))
            task_status.started()

    # Events

    async def _follow_broadcasts(self, watch: AsyncIterable[Broadcast]) -> None:
        # One watch for all names keeps their order.
        handlers = [each for each in self._all if each.kind == "broadcast"]
        async for found in watch:
            if found.missed:
                self._lose(found.missed)
            for handler in handlers:
                if found.missed:
                    self._miss(handler, found.missed, "they did not reach this peer in time")
                if found.name == handler.name:
                    self._submit(handler, partial(bytes, found.payload), found.sender, found)

    def _lose(self, count: int) -> None:
        self._lost += count
        self._more_lost.unpark_all()

    async def _follow_lost(self, handler: Handler) -> None:
        counted, backoff = 0, Backoff(_PAUSE, _MAX_RETRY_DELAY)
        while self._peer.is_running:
            with trio.move_on_after(backoff.last or inf):
                while counted == self._lost:
                    await self._more_lost.park()
            await trio.sleep(_SETTLE)
            # A later loss needs another run: older broadcasts may wait behind this one, and would
            # undo what it has reloaded.
            self._missed[handler] += self._lost - counted
            counted = self._lost
            if await self._run_and_pause(handler, bytes):
                backoff.reset()
            else:
                backoff.next_delay()

    async def _answer(self, handler: Handler, query: Query) -> bytes:
        run = self._submit(handler, lambda: query.payload, query.sender)
        try:
            await run.done.wait()
        finally:
            if run in self._queue_of[handler].runs:
                self._queue_of[handler].remove(run)
                self._miss(handler, 1, "the sender stopped waiting while other handlers ran")
        if run.is_too_long:
            raise LoggedFailure(_TOO_LONG)
        if run.fault is not None:
            raise LoggedFailure(run.fault)
        return run.answer

    async def _follow_members(self, handler: Handler) -> None:
        peer = self._peer
        lines = deque([_line(peer.name, format_address(peer.address), "joined")], CHANGE_LIMIT)
        changed = trio.Event()

        def read() -> bytes:
            return b"".join([lines.popleft() for _ in range(len(lines))])

        async def repeat() -> None:
            nonlocal changed
            while peer.is_running:
                while not lines:
                    changed = trio.Event()
                    await changed.wait()
                await self._run_debounced(handler, read)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(repeat)
            async for event in peer.watch_events(kind="member"):
                if event.kind == "missed" or len(lines) == CHANGE_LIMIT:
                    self._miss(handler, 1, "members change faster than it runs")
                if event.change in _CHANGES:
                    lines.append(_line(event.member, event.address, event.change))
                    changed.set()

    async def _await_first_lookup(self, service: str) -> None:
        """Wait while a service may only seem to have no instances."""
        while not self._peer.condition().joined:
            with suppress(GossamerError):
                await self._peer.joined()
                break
            await trio.sleep(_PAUSE)
        with (
            trio.move_on_after(time_to_be_found(self._peer)),
            self._peer.watch(service, region=FAILOVER) as watch,
        ):
            async for instances in watch:
                if instances:
                    break

    async def _follow_service(self, handler: Handler) -> None:
        await self._await_first_lookup(handler.name)
        last: bytes | None = None

        def read() -> bytes | None:
            nonlocal last
            watch.skip()
            instances = self._peer.lookup(handler.name, region=FAILOVER)
            earlier, last = last, render(instances)
            return None if last == earlier else last

        render = _instances_as_json if self._peer.config.on_json else _instances_as_lines
        backoff = Backoff(_PAUSE, _MAX_RETRY_DELAY)
        with self._peer.watch(handler.name, region=FAILOVER) as watch:
            while self._peer.is_running:
                with trio.move_on_after(backoff.last or inf):
                    await watch.wait()
                if await self._run_debounced(handler, read):
                    backoff.reset()
                else:
                    last = None
                    backoff.next_delay()

    async def _run_debounced(self, handler: Handler, read: Callable[[], bytes | None]) -> bool:
        """Run a handler between two pauses; return False if it failed."""
        await trio.sleep(_SETTLE)
        return await self._run_and_pause(handler, read)

    async def _run_and_pause(self, handler: Handler, read: Callable[[], bytes | None]) -> bool:
        run = self._submit(handler, read)
        await run.done.wait()
        await trio.sleep(_PAUSE)
        return run.fault is None

    # The queues

    def _submit(
        self,
        handler: Handler,
        read: Callable[[], bytes | None],
        sender: str = "",
        broadcast: Broadcast | None = None,
    ) -> _Run:
        run = _Run(handler, read, sender, trio.Event(), broadcast)
        if dropped := self._queue_of[handler].put(run):
            dropped.fault = f"{QUEUE_LIMIT} handler runs are waiting"
            dropped.done.set()
            self._miss(dropped.handler, 1, dropped.fault)
            if dropped.broadcast is not None:
                self._lose(1)
        return run

    def _miss(self, handler: Handler, count: int, why: str) -> None:
        self._missed[handler] += count
        self._warn(handler, "missed", f"has missed events ({self._missed[handler]} so far): {why}")

    def _warn(self, handler: Handler, topic: str, text: str) -> None:
        extra = {"peer": self._peer.name, "event": "Handler", "about": handler, "topic": topic}
        logger.warning("the handler of %s %s", handler.event, text, extra=extra)

    async def _work(self, queue: _Queue) -> None:
        while True:
            run = await queue.get()
            try:
                if (given := run.read()) is not None:
                    await self._run(run, given)
            except trio.Cancelled:
                self._warn(run.handler, "interrupted", "was interrupted: the peer is stopping")
                for handler, count in Counter(each.handler for each in queue.runs).items():
                    self._warn(
                        handler, "dropped", f"drops waiting runs ({count}): the peer is stopping"
                    )
                raise
            finally:
                run.done.set()

    async def _run(self, run: _Run, given: bytes) -> None:
        handler, limit = run.handler, self._peer.config.on_timeout
        missed = self._missed.pop(handler, 0)
        facts = {
            "GOSSAMER_EVENT": handler.kind,
            "GOSSAMER_EVENT_NAME": handler.name,
            "GOSSAMER_EVENT_SENDER": _escape(run.sender),
            "GOSSAMER_EVENT_SELF": self._peer.name,
            "GOSSAMER_EVENT_MISSED": str(missed),
        }
        if run.broadcast is not None:
            facts["GOSSAMER_EVENT_ID"] = run.broadcast.id
            facts["GOSSAMER_EVENT_AT"] = f"{run.broadcast.at:.3f}"
        errors = b""
        scope = trio.move_on_after(limit)

        def keep_errors(piece: bytes) -> None:
            nonlocal errors
            errors = (errors + piece)[-_SHOWN:]

        run.fault = "the peer is stopping"
        try:
            with scope:
                status = await run_command(
                    [_SHELL, "-c", handler.command],
                    self._environment | facts,
                    run.keep_answer if handler.kind == "query" else None,
                    keep_errors,
                    given=given,
                    directory=self._directory if os.access(self._directory, os.X_OK) else None,
                    grace=_GRACE,
                    leaves_children=True,
                )
                run.fault = describe_status(status) if status else None
        except OSError as error:
            run.fault = f"it cannot start ({error.strerror})"
        if scope.cancelled_caught:
            run.fault = f"it timed out after {limit:g} s"
        if run.fault is not None:
            self._missed[handler] += missed  # it may not have reloaded its state
            said = f": {_last_words(errors)}" if errors.strip() else ""
            self._warn(handler, run.fault, f"has failed: {run.fault}{said}")
        elif run.is_too_long:
            self._warn(handler, _TOO_LONG, f"has succeeded, but {_TOO_LONG}")


def _environment(peer: Peer) -> dict[str, str]:
    found = {
        name: value
        for name, value in os.environ.items()
        if name in _PASSED_ON or not name.startswith(("GOSSAMER_", "NOTIFY_SOCKET"))
    }
    has_tls = peer.config.http_cert is not None
    # Only the user knows the name in the certificate.
    if peer.http_address is not None and not (has_tls and found.get("GOSSAMER_HTTP")):
        host, port = peer.http_address
        if is_wildcard(host):
            host = "::1" if ":" in host else "127.0.0.1"
        found["GOSSAMER_HTTP"] = ("https://" if has_tls else "") + format_address((host, port))
    return found


def _instances_as_json(instances: Iterable[Instance]) -> bytes:
    documents = (instance.to_json() for instance in instances)
    rows = [{field: document.get(field) for field in _JSON_FIELDS} for document in documents]
    return json.dumps(rows).encode() + b"\n"


def _instances_as_lines(instances: Iterable[Instance]) -> bytes:
    return b"".join(map(_instance_line, instances))


def _instance_line(instance: Instance) -> bytes:
    metadata = ",".join(f"{key}={value}" for key, value in sorted(instance.metadata.items()))
    location = instance.address, instance.port, instance.zone
    return _line(instance.id, *location, instance.weight, ",".join(instance.tags), metadata)


def _line(*fields: object) -> bytes:
    # The shell's `read` would skip an empty field.
    texts = ("-" if each in (None, "") else _escape(str(each)) for each in fields)
    return "\t".join(texts).encode(errors="replace") + b"\n"


def _escape(text: str) -> str:
    return _CONTROL.sub(lambda found: repr(found[0])[1:-1], text)


def _last_words(said: bytes | bytearray) -> str:
    return _escape(" ".join(said[-_SHOWN:].decode(errors="replace").split()))
