"""The connection of a worker to the keeper of its server; keeper.py has the rules.

They meet at a Unix socket whose name follows from the registration. The name is abstract: like a
port, it belongs to one network namespace, and ends with its process. The worker that can bind it
starts the keeper. Messages are pickles, so both sides talk only to processes of their own user.
"""

import errno
import hashlib
import inspect
import json
import os
import pickle
import select
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Any, NamedTuple

from gossamer.gossip import is_loopback
from gossamer.peers.model import (
    Check,
    CheckStatus,
    CheckTarget,
    GossamerError,
    Instance,
    Registration,
    ServiceFields,
    Unavailable,
    format_address,
    parse_advertise,
    split_name,
)
from gossamer.peers.runtime.settings import PeerConfig, parse_bind
from gossamer.peers.system.log import logger

from .masters import Master, Process, is_exiting, uwsgi
from .serving import Attached

# Raise it when messages change: after an upgrade and a reload, new workers meet an old keeper.
_VERSION = 2
_MESSAGE_LIMIT = 128 * 1024
# In characters of the output of a check.
_OUTPUT = 1024
# All in seconds.
_START = 20.0
_MEET = 2.0
_PAUSE = 0.01
_TICK = 1.0
# A signal waits this much longer than the grace for a keeper that does not answer.
_SLACK = 2.0

# The keeper takes these settings from the workers. The others are for one peer only, as `data_dir`.
_SHARED = (
    *("advertise", "join", "bootstrap_wait", "cluster", "zone", "key_file"),
    *("profile", "protocol", "registry", "allow_scripts", "dns_recursor"),
)
# The first process ends at once, so that the keeper is no child of a worker.
_PROGRAM = """\
import os, signal, sys
for number in signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2:
    signal.signal(number, signal.SIG_IGN)
if os.fork():
    os._exit(0)
sys.path[:] = sys.argv[3:]
from gossamer.peers.sdk.contrib.keeper import main
main(int(sys.argv[2]))
"""

CheckResult = tuple[CheckStatus, str]


class Hello(NamedTuple):
    """The first message of a worker."""

    process: Process
    master: Master
    settings: dict[str, Any]
    """The arguments for the keeper's peer."""
    attach: Callable[..., Any] | None
    """The function that takes them; None for a peer that joins the mesh."""
    address: str | None
    """The gossip address of the worker's peer, if it has one."""
    service: str
    fields: dict[str, Any]
    has_check: bool
    """Whether there is a check that only workers can run."""
    grace: float


def send(link: socket.socket, kind: str, value: object = None) -> None:
    """Send a message; if the other side has ended, `receive` says so."""
    with suppress(OSError):
        link.send(pickle.dumps((kind, value)), socket.MSG_NOSIGNAL)


def receive(link: socket.socket) -> tuple[str, Any]:
    """Return the next message; its kind is "end" if the other side has ended."""
    try:
        message: tuple[str, Any] = pickle.loads(link.recv(_MESSAGE_LIMIT))
    except (OSError, EOFError, pickle.UnpicklingError):
        return "end", None
    return message


def is_own_user(link: socket.socket) -> bool:
    """Whether the other side runs as the same user, and is a process that this one can see."""
    found = link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("iII"))
    pid, user, _ = struct.unpack("iII", found)
    # Inside a container, all users from outside may appear as `nobody`; their process id is 0.
    return bool(pid != 0 and user == os.geteuid())


class NoKeeper(Exception):
    """This server cannot have a keeper; the text says why."""


class KeeperLink:
    """Has the keeper register this worker's server, and starts a keeper whenever there is none."""

    def __init__(
        self, peer: Any, master: Master, service: str, fields: ServiceFields, grace: float
    ) -> None:
        """Call it on the event loop of the application, if there is one; raises `NoKeeper`."""
        self._peer = peer
        self._check = fields.get("check")
        plain = _plain({name: each for name, each in fields.items() if name != "check"})
        has_ttl = any("ttl" in each for each in plain.get("checks") or ())
        # A function needs none of this, which loads trio; under gevent that fails.
        if self._check is not None and not inspect.isroutine(self._check):
            from gossamer.peers.runtime.health import TtlCheck, as_check

            has_ttl |= isinstance(as_check(self._check), TtlCheck)  # raises `BadInput`
        place = [plain.get(name) for name in ("namespace", "id", "address", "port")]
        if isinstance(peer, Attached):
            attach, settings = peer._how_attached()
            settings = _plain(settings)
        elif has_ttl:
            raise NoKeeper("only the peer that runs a check with a ttl takes its reports")
        else:
            attach, settings = None, _settings(peer.config)
            # Servers at different addresses of one host may have the same port.
            place += [settings["cluster"], settings["advertise"], parse_bind(peer.config.bind)[0]]
        is_ours = type(self._check).__module__.partition(".")[0] == "gossamer"
        if is_ours and isinstance(self._check, Check):
            plain["check"], self._check = self._check, None
        process = Process.find(os.getpid())
        assert process is not None  # the master was found in the same way
        has_check = self._check is not None
        address = None if attach else format_address(peer.address)
        self._hello = Hello(
            process, master, settings, attach, address, service, plain, has_check, grace
        )
        digest = hashlib.sha256(json.dumps([os.geteuid(), service, place]).encode()).hexdigest()
        self._name = f"\0gossamer-keeper-{_VERSION}-{digest[:32]}"
        self._loop: Any = None
        with suppress(KeyError, RuntimeError):
            self._loop = sys.modules["asyncio"].get_running_loop()
        self._link: socket.socket | None = None
        self._release: Callable[[], None] | None = None
        self._deadline = inf
        self._is_closed = False

    def open(self) -> None:
        """Return when the server is registered; raises `NoKeeper`, and the errors of `register`."""
        self._connect()
        threading.Thread(target=self._serve, name="gossamer hears its keeper", daemon=True).start()

    def close(self) -> None:
        """Tell the keeper that this worker has ended."""
        self._is_closed = True
        if self._link is not None:
            with suppress(OSError):
                self._link.shutdown(socket.SHUT_RDWR)

    @property
    def is_ending(self) -> bool:
        """Whether this worker is about to end, or the caller is a part of its end."""
        return self._is_closed or self._deadline != inf or is_exiting()

    def call(self, name: str, value: object = None) -> Any:
        """Have the keeper act on the instance; raises its error, or `Unavailable`."""
        if self._is_closed or os.getpid() != self._hello.process.pid:
            return None
        # A connection of its own, so that any thread can wait for its answer.
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as link:
            link.settimeout(_START)
            if link.connect_ex(self._name) == 0 and is_own_user(link):
                send(link, "call", (name, value))
                kind, answer = receive(link)
                if kind == "done":
                    return answer
                if kind == "refused":
                    raise answer
        raise Unavailable(f"the keeper of {self._hello.service} does not answer: try again")

    def change(self, wanted: Registration) -> Instance | None:
        """Have the keeper change the server's instance; returns None for any other instance."""
        if split_name(wanted.service)[1] != split_name(self._hello.service)[1]:
            return None
        changed: Instance | None = self.call("change", wanted)
        return changed

    def ask_to_stop(self, release: Callable[[], None]) -> None:
        """Have another thread call `release` when this worker may stop; for a signal handler."""
        self._deadline = time.monotonic() + self._hello.grace + _SLACK
        self._release = release
        if self._link is None:
            threading.Thread(target=release).start()
        else:
            send(self._link, "signalled")

    def _connect(self) -> None:
        deadline = time.monotonic() + _START
        try:
            # The second attempt is for a keeper that was just ending.
            for _ in range(2):
                link = self._reach(deadline)
                link.settimeout(_START)
                send(link, "hello", self._hello)
                kind, value = receive(link)
                if kind == "welcome":
                    self._link = link
                    self._meet(*value)
                    return
                link.close()
                if kind == "refused":
                    raise value
                if time.monotonic() > deadline:
                    break
        except OSError as error:
            raise NoKeeper(str(error)) from None
        raise NoKeeper("its process has ended, or does not answer")

    def _reach(self, deadline: float) -> socket.socket:
        while time.monotonic() < deadline:
            link = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            link.settimeout(_START)  # else a socket with a full backlog blocks for ever
            if link.connect_ex(self._name) == 0:
                if is_own_user(link):
                    return link
                link.close()
                raise NoKeeper("another user or container has its socket")
            with link:
                try:
                    link.bind(self._name)
                except OSError as error:
                    if error.errno != errno.EADDRINUSE:
                        raise
                    time.sleep(_PAUSE)  # another worker was faster
                    continue
                link.listen(socket.SOMAXCONN)
                # Connected first: a keeper without any connection ends.
                first = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
                first.connect(self._name)
                _start_keeper(link, self._hello.service)
                return first
        raise NoKeeper("its socket takes no connection")

    # The program may report on its instance right away, so its own peer has to know that.
    def _meet(self, instance: Instance | None, keeper: str | None) -> None:
        # The keeper may have no other way into the mesh, or this peer none to the keeper.
        if keeper is not None:
            with suppress(GossamerError):
                self._finish(self._peer.join([keeper]))
        deadline = time.monotonic() + _MEET
        while instance is not None and time.monotonic() < deadline:
            with suppress(GossamerError):
                self._peer.find(instance.service, instance.id)
                return
            time.sleep(_PAUSE)

    def _serve(self) -> None:
        while (link := self._link) is not None:
            has_message = select.select([link], [], [], _TICK)[0]
            kind, value = receive(link) if has_message else ("", None)
            if kind == "check":
                threading.Thread(target=self._run_check, args=(link, value), daemon=True).start()
            elif kind == "end":
                self._link = None
                link.close()
                if not self._is_closed and self._deadline == inf:
                    self._replace_keeper()
            if kind in {"release", "end"} or time.monotonic() > self._deadline:
                release, self._release = self._release, None
                if release is not None:
                    release()

    def _replace_keeper(self) -> None:
        try:
            self._connect()
        except (NoKeeper, GossamerError) as error:
            logger.error(
                "%s is not registered any more, because its keeper has ended and no other starts"
                " (%s): reload the server",
                self._hello.service,
                error,
                extra={"peer": self._peer.name},
            )

    def _run_check(self, link: socket.socket, instance: Instance) -> None:
        result: CheckResult
        try:
            if isinstance(self._check, Check):
                import trio

                target = CheckTarget(instance.address, instance.port, ip=instance.ip)
                found: object = trio.run(self._check.run, target)
            else:
                assert self._check is not None
                found = self._finish(self._check())
            result = "passing", found[:_OUTPUT] if isinstance(found, str) else ""
            if inspect.isgenerator(found) or inspect.isasyncgen(found):
                result = "critical", "the check returned a generator, whose code has not run"
            if found is False:
                result = "critical", "the check returned False"
        except BaseException as error:  # noqa: BLE001 - every error fails a check
            is_warning = any(each.__name__ == "CheckWarning" for each in type(error).__mro__)
            output = str(error)[:_OUTPUT] or type(error).__name__
            result = "warning" if is_warning else "critical", output
        send(link, "checked", result)

    def _finish(self, found: object) -> object:
        """Return the result of a call; if that is awaitable, the application's loop awaits it."""
        if not inspect.isawaitable(found):
            return found
        import asyncio

        async def wait() -> object:
            async with asyncio.timeout(self._hello.fields.get("timeout", _MEET)):
                return await found

        if self._loop is None:
            return asyncio.run(wait())
        return asyncio.run_coroutine_threadsafe(wait(), self._loop).result()


def _settings(config: PeerConfig) -> dict[str, Any]:
    if config.advertise is not None and parse_advertise(config.advertise)[2]:
        raise NoKeeper("advertise has a port, which leads to one peer only")
    settings = {name: getattr(config, name) for name in _SHARED}
    if not config.takes_any_port:
        host, ports = parse_bind(config.bind)
        settings["bind"] = config.bind
        if len(ports) == 1 and ports[0] != 0:
            # A firewall may let only this port pass.
            if host != "localhost" and not is_loopback(host):
                raise NoKeeper("bind has one port, and a keeper needs another: give a range")
            settings["bind"] = format_address((host, 0))
    return _plain(settings)


def _plain(values: Mapping[str, object]) -> dict[str, Any]:
    """Return values without the classes of the application, which the keeper must not load."""

    def simplify(value: object) -> object:
        if isinstance(value, os.PathLike):
            return os.fspath(value)
        if isinstance(value, Mapping):
            return dict(value)
        if isinstance(value, Iterable):
            return list(value)
        raise NoKeeper(f"a {type(value).__name__} cannot be passed to another process")

    found: dict[str, Any] = json.loads(json.dumps(values, default=simplify))
    return found


def _start_keeper(listener: socket.socket, service: str) -> None:
    if getattr(sys, "frozen", False):
        raise NoKeeper("a frozen program has no Python to run it")
    python = Path(sys.executable)
    if uwsgi() is not None and not python.name.startswith("python"):
        python = Path(sys.prefix, "bin", "python{}.{}".format(*sys.version_info))
    descriptor = listener.fileno()
    # `ps` shows the title.
    words = [f"gossamer keeper of {service}", str(descriptor), *map(str, sys.path)]
    subprocess.run(
        [python, "-P", "-c", _PROGRAM, *words],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        pass_fds=[descriptor],
        check=False,
    )
