"""Lets a program act on its server's instance through the peer that it gave to a helper.

**A keeper owns the instance,** but `drain`, maintenance and `check_runs` work only at the owner,
and a change would end with the worker. So the worker's peer passes them on, and waits until its own
lookups show the result. A worker that is ending passes on neither drain nor maintenance: the keeper
decides whether the server ends too.

**The id was `SERVICE-PEER`** in release 0.1.0. Calls that find nothing under this id, or with this
peer as `owner`, mean the server's instance.

The methods are replaced in this one object, because the program may have it already.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from inspect import isawaitable
from typing import TYPE_CHECKING, Any

from gossamer.peers.model import (
    GossamerError,
    Instance,
    NotFound,
    Registration,
    Unavailable,
    WaitTimeout,
    check_grace,
    split_name,
)

if TYPE_CHECKING:
    from .keeper_link import KeeperLink

# In seconds.
_PAUSE = 0.005
_ARRIVAL = 2.0
_LOOK = 0.5

_TAKE_AN_ID = (
    *("find", "report", "heartbeat", "report_check", "check_runs"),
    *("set_status", "clear_status", "deregister"),
)


def own_drain(peer: Any) -> Callable[..., Any]:
    """Return the `drain` that ends only what this process has registered itself."""
    drain: Callable[..., Any] = getattr(peer.drain, "own", peer.drain)
    return drain


def forward_drain(peer: Any, link: "KeeperLink") -> None:
    """Make `peer.drain` end the server's instance too."""
    theirs = peer.drain

    @wraps(theirs)
    def drain(*, grace: float = 10.0, timeout: float | None = None) -> Any:
        grace, began = check_grace("grace", grace), time.monotonic()
        instance = link.call("drain", grace) if peer.is_running and not link.is_ending else None
        rest = theirs(grace=grace, timeout=timeout)

        def wait() -> None:
            is_limited = timeout is not None and timeout < grace + _ARRIVAL
            deadline = began + (timeout or 0 if is_limited else grace + _ARRIVAL)
            if instance is not None and not _shows(peer, instance, None, deadline) and is_limited:
                raise WaitTimeout(f"this server has not drained after {timeout:g} s: wait longer")

        async def wait_on_loop() -> None:
            import asyncio

            await rest
            await asyncio.to_thread(wait)

        return wait_on_loop() if isawaitable(rest) else wait()

    vars(drain)["own"] = own_drain(peer)
    peer.drain = drain


def forward_to_owner(peer: Any, link: "KeeperLink") -> None:
    """Make maintenance, changes and `check_runs` of an embedded peer reach the keeper's peer."""
    begin, end, runs = peer.begin_maintenance, peer.end_maintenance, peer.check_runs
    replace = peer.register_or_replace

    def maintain(arguments: dict[str, str | None] | None) -> None:
        if (instance := link.call("maintain", arguments)) is not None:
            _shows(peer, instance, instance.stamp, time.monotonic() + _ARRIVAL)

    @wraps(begin)
    def begin_maintenance(reason: str | None = None, *, by: str | None = None) -> None:
        begin(reason, by=by)
        if not link.is_ending:
            maintain({"reason": reason, "by": peer.name if by is None else by})

    @wraps(end)
    def end_maintenance() -> None:
        end()
        maintain(None)

    @wraps(runs)
    def check_runs(service: str, id: str) -> Any:
        with suppress(NotFound):
            return runs(service, id)
        return link.call("check_runs", (service, id)) or runs(service, id)

    @wraps(replace)
    def register_or_replace(*args: Any, **fields: Any) -> Any:
        wanted, *more = [*args, *fields.values()] or [None]
        is_change = isinstance(wanted, Registration) and wanted.is_change and not more
        if is_change and peer.is_running and (instance := link.change(wanted)) is not None:
            _shows(peer, instance, instance.stamp, time.monotonic() + _ARRIVAL)
            return instance, False
        return replace(*args, **fields)

    # `gossamer maintenance` calls none of these methods.
    def follow_operators() -> None:
        passed = None
        while peer.is_running and not link.is_ending:
            with suppress(GossamerError):
                if (now := peer.info().maintenance) != passed:
                    maintain(None if now is None else {"reason": now.reason, "by": now.by})
                    passed = now
            time.sleep(_LOOK)

    if peer.addresses:
        threading.Thread(target=follow_operators, daemon=True).start()
    peer.begin_maintenance, peer.end_maintenance = begin_maintenance, end_maintenance
    peer.check_runs, peer.register_or_replace = check_runs, register_or_replace


def accept_former_id(peer: Any, service: str, present: Callable[[], Instance | None]) -> None:
    """Make the methods that take an id find the `present` instance as this peer's own."""
    bare = split_name(service)[1]
    former = f"{bare}-{peer.name}"

    def translated(theirs: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(theirs)
        def call(service: str, id: str, *args: Any, **more: Any) -> Any:
            try:
                return theirs(service, id, *args, **more)
            except NotFound:
                is_own = more.get("owner") == peer.name
                is_meant = (id == former or is_own) and split_name(service)[1] == bare
                instance = present() if is_meant else None
                if instance is None or id not in {former, instance.id}:
                    raise
            if is_own:
                more["owner"] = instance.owner
            return theirs(service, instance.id, *args, **more)

        return call

    for name in _TAKE_AN_ID:
        setattr(peer, name, translated(getattr(peer, name)))


def _shows(peer: Any, instance: Instance, stamp: str | None, deadline: float) -> bool:
    """Return whether the peer shows an instance with a stamp in time; None is for its end."""
    # With an owner, `find` leaves maintenance out.
    owner = instance.owner if stamp is None else None
    while peer.is_running:
        try:
            if peer.find(instance.service, instance.id, owner=owner).stamp == stamp:
                break
        except (NotFound, Unavailable):
            break
        if time.monotonic() > deadline:
            return False
        time.sleep(_PAUSE)
    return True
