"""The methods of a peer that runs in another thread: one list for threads and asyncio.

A public method of `Peer` needs a line here and a row in the table of operations
(`peers/model/api/_operations.py`); a test names the methods that lack one.
If HTTP has a route for it, describe the request in `peers/sdk/client/_requests.py`, and add its
line to `peers/sdk/client/_clients.py`.
"""

from collections.abc import Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self, TypeVar, Unpack, overload

from gossamer.gossip import Address, Metric, Reason
from gossamer.peers.balancing.balancer import Finder
from gossamer.peers.balancing.policies import Policy, PolicyName
from gossamer.peers.model import (
    CheckPlan,
    FilterFields,
    Instance,
    Lookup,
    Registration,
    ServiceFields,
    spelled_out,
)
from gossamer.peers.model.api import KEY_VALUES, MESH_KEYS, PEER, WATCH
from gossamer.peers.runtime.encryption import KeyActions
from gossamer.peers.runtime.peer import Following, KeyValues, Peer
from gossamer.peers.runtime.settings import PeerConfig

from ._proxies import Calls, Remote, Shows, Waits


class RemoteKeys(Remote[KeyActions]):
    """`KeyActions` from any thread."""

    _operations = MESH_KEYS

    list = Calls(KeyActions.list)
    add = Calls(KeyActions.add)
    add_plain = Calls(KeyActions.add_plain)
    use = Calls(KeyActions.use)
    remove = Calls(KeyActions.remove)


class RemoteKeyValues(Remote[KeyValues]):
    """`KeyValues` from any thread, without its watches."""

    _operations = KEY_VALUES

    index = Shows[KeyValues, int](lambda kv: kv.index)
    reasons = Shows[KeyValues, tuple[Reason, ...]](lambda kv: kv.reasons)
    degraded = Shows[KeyValues, bool](lambda kv: kv.degraded)
    get = Calls(KeyValues.get)
    stamp = Calls(KeyValues.stamp)
    keys = Calls(KeyValues.keys)
    items = Calls(KeyValues.items)
    each = Calls(KeyValues.each)
    history = Calls(KeyValues.history)
    conflicts = Calls(KeyValues.conflicts)
    each_conflict = Calls(KeyValues.each_conflict)
    put = Calls(KeyValues.put)
    put_all = Calls(KeyValues.put_all)
    delete = Calls(KeyValues.delete)
    changed = Waits(KeyValues.changed)


# A generator would measure in the thread that reads it.
def _metrics(peer: Peer) -> Sequence[Metric]:
    """Return all that this peer measures, with its values at this moment."""
    return tuple(peer.metrics())


# `Finder` is the protocol of balancers: pyright does not see that the lines below fulfil it.
class PeerMethods(Remote[Peer], Finder):
    """The methods of `Peer`, for programs that do not run on trio."""

    _operations = PEER

    name = Shows[Peer, str](lambda peer: peer.name)
    config = Shows[Peer, PeerConfig](lambda peer: peer.config)
    address = Shows[Peer, Address](lambda peer: peer.address)
    addresses = Shows[Peer, dict[str, tuple[Address, ...]]](lambda peer: peer.addresses)
    http_address = Shows[Peer, Address | None](lambda peer: peer.http_address)
    is_running = Shows[Peer, bool](lambda peer: peer.is_running)

    knows = Calls(Peer.knows)
    traffic = Calls(Peer.traffic)
    services = Calls(Peer.services)
    condition = Calls(Peer.condition)
    convergence = Calls(Peer.convergence)

    if TYPE_CHECKING:
        # Pyright loses filters on the way through `Calls`.
        def lookup(
            self, service: str, *, all: bool = False, **filters: Unpack[FilterFields]
        ) -> Lookup: ...
        def choose(
            self,
            service: str,
            policy: PolicyName | Policy = "weighted",
            **filters: Unpack[FilterFields],
        ) -> Instance: ...
        # Mypy loses all overloads but the first.
        @overload
        def register_or_replace(self, wanted: Registration) -> tuple[Instance, bool]: ...
        @overload
        def register_or_replace(
            self, service: str, **fields: Unpack[ServiceFields]
        ) -> tuple[Instance, bool]: ...
        def register_or_replace(self, *args: Any, **fields: Any) -> Any: ...
    else:
        lookup = Calls(Peer.lookup)
        choose = Calls(Peer.choose)
        register_or_replace = Calls(Peer.register_or_replace)

    find = Calls(Peer.find)
    index = Calls(Peer.index)
    events = Calls(Peer.events)
    info = Calls(Peer.info)
    members = Calls(Peer.members)
    metrics = Calls(_metrics)
    statistics = Calls(Peer.statistics)
    reload = Calls(Peer.reload)

    _register = Calls(Peer.register)
    deregister = Calls(Peer.deregister)
    heartbeat = Calls(Peer.heartbeat)
    report = Calls(Peer.report)
    report_check = Calls(Peer.report_check)
    check_runs = Calls(Peer.check_runs)
    set_status = Calls(Peer.set_status)
    clear_status = Calls(Peer.clear_status)
    accept_loss = Calls(Peer.accept_loss)
    forget = Calls(Peer.forget)
    begin_maintenance = Calls(Peer.begin_maintenance)
    end_maintenance = Calls(Peer.end_maintenance)
    request_leave = Calls(Peer.request_leave)
    abort = Calls(Peer.abort)
    crash = Calls(Peer.crash)

    drain = Waits(Peer.drain)
    join = Waits(Peer.join)
    joined = Waits(Peer.joined)
    settled = Waits(Peer.settled)
    changed = Waits(Peer.changed)
    wait_for = Waits(Peer.wait_for)
    part = Waits(Peer.part)
    replicated = Waits(Peer.replicated)
    secure = Waits(Peer.secure)
    leave = Waits(Peer.leave)
    left = Waits(Peer.left)

    @spelled_out(Registration, CheckPlan)
    def register(self, service: str, **fields: Unpack[ServiceFields]) -> Instance:
        if (check := fields.get("check")) is not None:
            from gossamer.peers.runtime.health import as_check

            # An asynchronous check runs on the caller's loop, if it has one.
            fields["check"] = as_check(check)
        return self._register(service, **fields)

    register.__doc__ = Peer.register.__doc__

    @property
    def keys(self) -> RemoteKeys:
        """The encryption keys of the mesh; raises `Conflict` for a peer without a key file."""
        return RemoteKeys(self._target.keys, self._bridge)


Found = TypeVar("Found")


class EventWatchMethods:
    """The additional members of a watch of events."""

    # The type of the events does not say that the target is an `EventWatch`.
    place = Shows[Any, str](lambda watch: watch.place)


class WatchMethods(Remote[Following[Found]]):
    """A `Watch`, or a `KeyWatch`, for programs that do not run on trio."""

    _operations = WATCH

    index = Shows[Following[Any], int](lambda watch: watch.index)
    closed = Shows[Following[Any], bool](lambda watch: watch.closed)
    wait = Waits(Following[Any].wait)
    skip = Calls(Following[Any].skip)
    close = Calls(Following[Any].close)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    # Any thread may drop the last reference; the watch must end in the peer's thread.
    def __del__(self) -> None:
        self._bridge.post(self._target.close)
