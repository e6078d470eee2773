"""Warns if a server serves an application, but never runs the lifespan that would register it.

A lifespan does not know its application until it runs, and so cannot see requests. The evidence is
that this process has become a server, and no lifespan of that service has begun a while later.
"""

import threading
import time

from gossamer.peers.system.log import logger

from .desired_state import Spec
from .listeners import is_only_listener
from .masters import Role, find_role, is_under_test

# In seconds.
_POLL_INTERVAL = 1.0
_LIFESPAN_TIMEOUT = 5.0
_MAX_WATCH = 600.0

# By service, since `uvicorn.run("main:app")` imports the module twice, and runs one copy.
_begun: set[str] = set()
_watched: set[str] = set()


def note_lifespan(spec: Spec) -> None:
    """Note that a lifespan of this service has begun."""
    _begun.add(spec.service)


def expect_lifespan(spec: Spec) -> None:
    """Watch for it in a thread; call this in the thread that loads the application."""
    role = find_role()
    if role.may_serve and spec.service not in _watched and not is_under_test():
        _watched.add(spec.service)
        name = f"gossamer awaits the lifespan of {spec.service}"
        threading.Thread(target=_watch, args=(spec, role), name=name, daemon=True).start()


def _watch(spec: Spec, role: Role) -> None:
    started = idle_at = time.monotonic()
    while idle_at - started < _MAX_WATCH:
        time.sleep(_POLL_INTERVAL)
        if spec.service in _begun:
            return
        if not _is_serving(spec, role):
            idle_at = time.monotonic()
        elif time.monotonic() - idle_at > _LIFESPAN_TIMEOUT:
            logger.warning(
                "%s is not registered, because the server has not run its lifespan: pass it to the"
                " application, as in FastAPI(lifespan=...), and of mounted ones to the outermost;"
                " the server must run lifespans, which Daphne does not",
                spec.service,
            )
            return


def _is_serving(spec: Spec, role: Role) -> bool:
    if not role.is_loaded():
        return False
    # A server may only have imported the module of another service, which has another port.
    return (role.is_server and not _begun) or is_only_listener(spec.fields.get("port"))
