"""Registers a web application while a server runs it, for the web frameworks of this package.

**As one instance:** its id follows from service, address and port. A server of one process
registers it at its own peer. Workers come and go, so they leave it to a process that lives as long
as their master; keeper.py has the rules. Where there can be no keeper, all workers register the
same instance, which stays while one of them lives. When the address changes, so does the id:
another host may have had the former address too, or get it.

**With a peer in each process that serves,** for lookups. A peer has a thread, and threads do not
survive a fork. So if a master loads the application, each worker starts its peer after the fork.

**Until the callers know that it stops:** servers close their port as soon as they receive a signal,
and only then notify their application. Callers in between would be refused. So the signal reaches
the server only after the service has been drained.
"""

import _thread
import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from inspect import Parameter, iscoroutinefunction, signature
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, runtime_checkable

from gossamer.peers.model import (
    Changed,
    ConfigError,
    GossamerError,
    Instance,
    NotFound,
    ServiceFields,
    Unavailable,
    check_grace,
    split_name,
)
from gossamer.peers.runtime.settings import PeerConfig
from gossamer.peers.system.log import logger

from .masters import find_master, preloading, uwsgi
from .owner_calls import accept_former_id, forward_drain, forward_to_owner, own_drain
from .signals import SignalDelay

if TYPE_CHECKING:
    from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

    # An attached program needs no trio.
    from gossamer.peers.sdk.embedding import ThreadedPeer

    from .keeper_link import KeeperLink

# Seconds between two attempts to connect to a new server, at first and after `_PATIENCE`.
_PAUSE = 0.05
_LONG_PAUSE = 1.0
# Seconds until the log says that the server does not accept connections.
_PATIENCE = 10.0
_CONNECT_TIMEOUT = 2.0
# Seconds that a worker waits for its port: above the usual grace, below Gunicorn's time-out.
_HANDOVER = 12.0

# The key of the peer in the environment of WSGI, and in the scope of ASGI.
_KEY = "gossamer.peer"


@runtime_checkable
class Attached(Protocol):
    """What `gossamer.client.attach` returns; it has the methods of a peer."""

    def _how_attached(self) -> tuple[Callable[..., Any], dict[str, Any]]: ...


class Listing:
    """The instance of a server, as one of its processes sees it."""

    def __init__(self, peer: Any, service: str, grace: float, fields: ServiceFields) -> None:
        """Register nothing yet; call it in the server's own thread."""
        self._peer = peer
        self._service = service
        self._fields = fields
        self._made = time.time()
        self._instance: Instance | None = None
        self._is_closed = False
        self._master = find_master()
        self.link: KeeperLink | None = None
        """The connection to the keeper; None if this process registers the instance itself."""
        if self._master is not None and not fields.get("permanent"):
            from . import keeper_link

            try:
                self.link = keeper_link.KeeperLink(peer, self._master, service, fields, grace)
            except keeper_link.NoKeeper as why:
                self._do_without(why)

    def register(self) -> None:
        """Register the server; with a `link`, this waits for the keeper."""
        if self.link is not None:
            from .keeper_link import NoKeeper

            try:
                self.link.open()
            except NoKeeper as why:
                self._do_without(why)
        peer, keeper_link = self._peer, self.link
        if keeper_link is None:
            self._instance = announce(peer, self._service, self._fields)
        else:
            forward_drain(peer, keeper_link)
        if isinstance(peer, Attached):
            return
        if keeper_link is not None:
            forward_to_owner(peer, keeper_link)
            accept_former_id(peer, self._service, partial(keeper_link.call, "find"))
            return
        accept_former_id(peer, self._service, lambda: self._instance)
        fields = self._fields.copy()
        if (check := fields.get("check")) is not None:
            from gossamer.peers.runtime.health import as_check

            fields["check"] = as_check(check)  # an asynchronous one stays on this thread's loop
        name = f"gossamer follows the address of {self._service}"
        threading.Thread(target=self._follow, args=(fields,), name=name, daemon=True).start()

    def close(self) -> None:
        """Note that this process serves no longer."""
        self._is_closed = True
        if self.link is not None:
            self.link.close()

    def _follow(self, fields: ServiceFields) -> None:
        while self._instance is not None and self._peer.is_running and not self._is_closed:
            self._instance = follow_address(self._peer, self._instance, fields)
            time.sleep(_LONG_PAUSE)

    def ask_to_stop(self, release: Callable[[], None]) -> None:
        """Have another thread call `release` when the keeper lets this worker stop."""
        assert self.link is not None
        assert self._master is not None
        # `uvicorn --reload` stops its worker in the same way for a reload and for its own end.
        if self._master.reloads and _has_changed_code(self._made):
            _in_thread(release)
        else:
            self.link.ask_to_stop(release)

    def _do_without(self, why: Exception) -> None:
        self.link = None
        logger.warning(
            "%s is listed only while one of its workers runs, because it has no keeper: %s",
            self._service,
            why,
            extra={"peer": self._peer.name},
        )


def _has_changed_code(since: float) -> bool:
    for module in list(sys.modules.values()):
        with suppress(OSError, TypeError, KeyError):
            if Path(vars(module)["__file__"]).stat().st_mtime > since:
                return True
    return False


# For signal handlers: `Thread.start` waits for the thread, which gevent forbids there.
def _in_thread(function: Callable[[], None]) -> None:
    _thread.start_new_thread(function, ())


class ServedApplication:
    """An application that is registered as a service while a server runs it."""

    def __init__(
        self,
        peer: "PeerConfig | ThreadedPeer | Attached",
        service: str,
        grace: float,
        fields: ServiceFields,
    ) -> None:
        """Start nothing yet; raises `BadInput` for an invalid grace."""
        self._grace = check_grace("grace", grace)
        self._given = peer
        self._service = service
        self._fields = fields
        self._peer: Any = None
        self._signals = SignalDelay(self._prepare)
        self._listing: Listing | None = None

    @property
    def peer(self) -> Any:
        """The peer of this process; raises `Unavailable` in a process that does not serve."""
        if self._peer is None:
            raise Unavailable(
                f"{self._service} has no peer in this process, since it does not serve requests:"
                " start one with start_peer"
            )
        return self._peer

    def start(self) -> None:
        """Start the peer, unless one was given, and register; call it in a process that serves."""
        if isinstance(self._given, PeerConfig):
            self._peer = _start_peer(self._given.beside_others())
        else:
            self._peer = self._given
        self._listing = Listing(self._peer, self._service, self._grace, self._fields)
        self._listing.register()
        self._signals.is_worker = self._listing.link is not None
        self._signals.install_handlers()
        self._signals.begin_again_later()

    def close(self) -> None:
        """Undo `start`, in a process that turns out not to serve."""
        self._signals.end()
        if self._listing is not None:
            self._listing.close()
        if self._peer is not None and self._peer.is_running:
            self._drain(lambda: None)

    def wrap(self, application: Callable[..., Any]) -> Callable[..., Any]:
        """Return the application with `gossamer.peer` in its environment (WSGI) or scope (ASGI)."""
        if _is_asgi(application):
            return self._wrap_asgi(application)
        return self._wrap_wsgi(application)

    def _wrap_asgi(self, application: Callable[..., Any]) -> Callable[..., Any]:
        is_called = False

        async def call(scope: dict[str, Any], receive: object, send: object) -> None:
            nonlocal is_called
            if self._peer is not None:
                if not is_called:
                    # uvicorn loads an application before it sets its signal handlers.
                    is_called = True
                    self._signals.install_handlers()
                scope = {**scope, _KEY: self._peer}
            await application(scope, receive, send)

        return call

    def _wrap_wsgi(self, application: "WSGIApplication") -> "WSGIApplication":
        def call(environ: "WSGIEnvironment", start_response: "StartResponse") -> Iterable[bytes]:
            if self._peer is not None:
                environ[_KEY] = self._peer
            return application(environ, start_response)

        return call

    # The main thread continues to serve requests.
    def _prepare(self, pass_on: Callable[[], None]) -> None:
        if self._listing is not None and self._listing.link is not None:
            self._listing.ask_to_stop(partial(self._drain, pass_on))
        else:
            _in_thread(partial(self._drain, pass_on))

    # The peer leaves before the server stops, because some servers end without running `atexit`.
    # The last requests can still look up services: a closed peer answers from its last state.
    def _drain(self, pass_on: Callable[[], None]) -> None:
        try:
            own_drain(self.peer)(grace=self._grace)
            if self._peer is not self._given:
                self.peer.close()
        finally:
            pass_on()


# At a reload the new worker may need the only port, which the old one has until it is drained.
def _start_peer(config: PeerConfig) -> "ThreadedPeer":
    from gossamer.peers.sdk.embedding import start_peer

    deadline = time.monotonic() + _HANDOVER
    while True:
        try:
            return start_peer(config)
        except ConfigError as error:
            if error.field != "bind" or find_master() is None or time.monotonic() > deadline:
                raise
        time.sleep(4 * _PAUSE)


def _is_asgi(application: Callable[..., Any]) -> bool:
    """Return whether a server calls it with `scope, receive, send`, and awaits it."""
    call = type(application).__call__
    if iscoroutinefunction(application) or iscoroutinefunction(call):
        return True
    try:
        parameters = signature(application).parameters.values()
    except (TypeError, ValueError):
        return False
    # Some wrappers are plain functions that return an awaitable. WSGI has two arguments.
    return len([each for each in parameters if each.default is Parameter.empty]) == 3


def when_serving(start: Callable[[], object]) -> None:
    """Call `start` now, or in each worker if this process only loads the application."""
    if (server := uwsgi()) is not None and server.worker_id() == 0:
        theirs = getattr(server, "post_fork_hook", lambda: None)
        server.post_fork_hook = lambda: (server.worker_id() and start(), theirs())
        return
    application = preloading()
    if application is None:
        start()
        return
    # Gunicorn makes its configuration anew at a reload, with all hooks; the application stays.
    load, started_in = application.wsgi, os.getpid()

    def load_and_start() -> object:
        nonlocal started_in
        if started_in != os.getpid():
            started_in = os.getpid()
            start()
        return load()

    application.wsgi = load_and_start


def announce(peer: Any, service: str, fields: ServiceFields) -> Instance:
    """Register the service of a server that is about to listen.

    The instance becomes `UP` as soon as its port accepts a connection. If `fields` have a status
    or a check, these decide instead.
    """
    given: ServiceFields = {**fields}
    is_own = "status" in fields or fields.get("check") is not None
    if not is_own:
        given["status"] = "STARTING"
    instance: Instance = peer.register(service, **given)
    if not is_own:
        name = f"gossamer waits for {service}"
        threading.Thread(target=_await_port, args=(peer, instance), name=name, daemon=True).start()
    return instance


def follow_address(peer: Any, instance: Instance, fields: ServiceFields) -> Instance:
    """Return what `announce` has registered, under a new id if its peer has moved since."""
    is_fixed = fields.get("id") or fields.get("address") or fields.get("permanent")
    if is_fixed or not hasattr(peer, "address") or peer.address[0] == instance.address:
        return instance
    with suppress(GossamerError):
        old = peer.find(instance.service, instance.id, owner=peer.name)
        # An override would not come along, and a drain has to go on.
        if old.address == instance.address or old.override or old.status == "OUT_OF_SERVICE":
            return instance
        name = split_name(old.service)[1]
        given: ServiceFields = {**fields, "id": f"{name}-{old.address}-{old.port}"}
        if old.own_status != "STARTING":
            given["status"] = old.own_status
        instance = announce(peer, old.service, given)
        if instance.id != old.id:
            peer.deregister(old.service, old.id, owner=peer.name)
    return instance


def _await_port(peer: Any, instance: Instance) -> None:
    began, pause = time.monotonic(), _PAUSE
    while not accepts(instance):
        if not peer.is_running:
            return
        try:
            # The address may have changed: other peers report at which one they reach this host.
            instance = peer.find(instance.service, instance.id)
        except NotFound:
            return
        except Unavailable:
            pass  # an attached program has no peer at the moment
        if pause == _PAUSE and time.monotonic() - began > _PATIENCE:
            pause = _LONG_PAUSE
            logger.warning(
                "%s stays STARTING, because nothing accepts connections at %s: let your server"
                " listen there, or register the address and port that callers use; if this host"
                " cannot reach them, register with status='UP'",
                instance.service,
                instance.netloc,
                extra={"peer": peer.name},
            )
        time.sleep(pause)
    try:
        _set_up(peer, instance)
    except GossamerError:
        pass  # the peer or the registration has ended


def accepts(instance: Instance) -> bool:
    """Return whether the port of an instance accepts a connection."""
    try:
        socket.create_connection((instance.address, instance.port), _CONNECT_TIMEOUT).close()
    except OSError:
        return False
    return True


# Unlike `report`, a replacement is refused if a drain begins at the same moment.
def _set_up(peer: Any, instance: Instance) -> None:
    while (found := peer.find(instance.service, instance.id)).own_status == "STARTING":
        try:
            peer.register_or_replace(found.change(status="UP"))
        except Changed:
            continue
