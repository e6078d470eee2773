"""Finds the configuration of a Django project's peer in a process that does not serve.

Only servers import `wsgi.py`, which has it. Other processes import that module at the first use of
the handle, and `register` ends the import there: nothing is registered, and Python forgets the
module, so a server that starts later in this process, such as `runserver`, imports it anew.
"""

import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from importlib import import_module
from importlib.util import find_spec
from typing import Any

from gossamer.peers.model import Unavailable
from gossamer.peers.model.own_namespace import OwnNamespace

from .helper_peer import AnyHandle
from .server_peer import PeerLocator, ProcessPeers, ServerPeer
from .simulated import SimulatedServer, current_server

_is_searching = ContextVar("is_searching", default=False)
_lock = threading.RLock()


class _EndOfSearch(BaseException):
    """Ends the import; a project's `except Exception` must not catch it."""

    def __init__(self, peers: ProcessPeers) -> None:
        self.peers = peers


def end_search(peers: ProcessPeers) -> None:
    """If the handle is importing the caller's module, end that import, and give it the peers."""
    if _is_searching.get():
        raise _EndOfSearch(peers)


class _UnconfiguredPeers:
    """What the project's handle has until `register` is called, or its first use finds that."""

    @property
    def name(self) -> str:
        return socket.gethostname()

    def running(self) -> None:
        return None

    def simulated_server(self) -> SimulatedServer | None:
        return current_server.get()

    @property
    def own_namespace(self) -> OwnNamespace:
        return self._configured().own_namespace

    def current(self) -> AnyHandle:
        return self._configured().current()

    def _configured(self) -> PeerLocator:
        with _lock:
            if project_handle._peers is self:
                project_handle._peers = _search()
        return project_handle._peers


project_handle = ServerPeer(_UnconfiguredPeers())
"""The handle of the project's `register`, whether or not this process has called that."""


def _search() -> ProcessPeers:
    """Return the peers of the project's `register`; raises `Unavailable` that says why not."""
    if "django.apps" not in sys.modules or _is_searching.get():
        raise _no_peer("it is used before register in wsgi.py or asgi.py: use it later")
    from django.apps import apps
    from django.conf import settings

    if not apps.ready:
        raise _no_peer("Django has not finished its setup: use the handle in a view or a task")
    modules = list(dict.fromkeys(_entry_modules(settings)))
    with _searching(settings):
        for module in modules:
            try:
                import_module(module)
            except _EndOfSearch as end:
                return end.peers
    raise _no_peer(
        f"register has not been called in {' or '.join(modules) or 'wsgi.py'}: let the setting"
        " WSGI_APPLICATION or ASGI_APPLICATION name the module that calls it"
    )


def _no_peer(cause: str) -> Unavailable:
    return Unavailable(f"gossamer.contrib.django.peer has no configuration, because {cause}")


def _entry_modules(settings: Any) -> Iterator[str]:
    """Yield the modules that the settings name, then those of `startproject` above the settings."""
    for name in ("WSGI_APPLICATION", "ASGI_APPLICATION"):
        if path := getattr(settings, name, None):
            yield path.rpartition(".")[0]
    package = settings.SETTINGS_MODULE or ""
    while package:
        package = package.rpartition(".")[0]
        names = (f"{package}.{name}".lstrip(".") for name in ("wsgi", "asgi"))
        yield from filter(find_spec, names)


@contextmanager
def _searching(settings: Any) -> Iterator[None]:
    # `get_wsgi_application` repeats Django's setup, which would replace a worker's log handlers.
    logging_config, settings.LOGGING_CONFIG = settings.LOGGING_CONFIG, None
    token = _is_searching.set(True)
    try:
        yield
    finally:
        _is_searching.reset(token)
        settings.LOGGING_CONFIG = logging_config
