"""The methods of a peer that runs in another thread: one list for threads and asyncio.

A public method of `Peer` needs a line here and a row in the table of operations
(`peers/model/api/_operation_rules.py`); a test names the methods that lack one.
If HTTP has a route for it, describe the request in `peers/sdk/client/_requests.py`, and add its
line to `peers/sdk/client/_clients.py`.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self, TypeVar, Unpack, overload

from gossamer.gossip import Address, Metric, Reason
from gossamer.peers.balancing.policies import Policy, PolicyName
from gossamer.peers.model import (
    CheckPlan,
    FilterFields,
    Finder,
    Instance,
    Lookup,
    LookupFields,
    Registration,
    ServiceFields,
    spelled_out,
)
from gossamer.peers.model.api import KEY_VALUES, PEER, WATCH
from gossamer.peers.runtime.peer import Following, KeyValues, Peer
from gossamer.peers.runtime.settings import PeerConfig

from ._proxies import ProxiedAsyncMethod, ProxiedMethod, ProxiedProperty, ProxiedWrite, ThreadProxy
from ._thread_bridge import ThreadBridge

if TYPE_CHECKING:
    from gossamer.peers.model.queries import Query

    from ._remote_keys import RemoteKeys


class RemoteKeyValues(ThreadProxy[KeyValues]):
    """`KeyValues` from any thread, without its watches."""

    _operations = KEY_VALUES

    def __init__(self, peer: Peer, bridge: ThreadBridge) -> None:
        super().__init__(peer.kv, bridge)
        self._peer = peer

    index = ProxiedProperty[KeyValues, int](lambda kv: kv.index)
    reasons = ProxiedProperty[KeyValues, tuple[Reason, ...]](lambda kv: kv.reasons)
    degraded = ProxiedProperty[KeyValues, bool](lambda kv: kv.degraded)
    get = ProxiedMethod(KeyValues.get)
    stamp = ProxiedMethod(KeyValues.stamp)
    keys = ProxiedMethod(KeyValues.keys)
    items = ProxiedMethod(KeyValues.items)
    each = ProxiedMethod(KeyValues.each)
    history = ProxiedMethod(KeyValues.history)
    conflicts = ProxiedMethod(KeyValues.conflicts)
    each_conflict = ProxiedMethod(KeyValues.each_conflict)
    changed = ProxiedAsyncMethod(KeyValues.changed)

    # Their types depend on `cas`, and on how the program waits; the subclasses have them.
    if not TYPE_CHECKING:
        put = ProxiedWrite(KeyValues.put)
        put_all = ProxiedWrite(KeyValues.put_all)
        delete = ProxiedWrite(KeyValues.delete)


# A generator would measure in the thread that reads it.
def _metrics(peer: Peer) -> Sequence[Metric]:
    """Return all that this peer measures, with its values at this moment."""
    return tuple(peer.metrics())


# `Finder` is the protocol of balancers: pyright does not see that the lines below fulfil it.
class PeerMethods(ThreadProxy[Peer], Finder):
    """The methods of `Peer`, for programs that do not run on trio."""

    _operations = PEER

    name = ProxiedProperty[Peer, str](lambda peer: peer.name)
    config = ProxiedProperty[Peer, PeerConfig](lambda peer: peer.config)
    address = ProxiedProperty[Peer, Address](lambda peer: peer.address)
    addresses = ProxiedProperty[Peer, dict[str, tuple[Address, ...]]](lambda peer: peer.addresses)
    http_address = ProxiedProperty[Peer, Address | None](lambda peer: peer.http_address)
    is_running = ProxiedProperty[Peer, bool](lambda peer: peer.is_running)
    region = ProxiedProperty[Peer, str | None](lambda peer: peer.region)

    regions = ProxiedMethod(Peer.regions)
    knows = ProxiedMethod(Peer.knows)
    traffic = ProxiedMethod(Peer.traffic)
    services = ProxiedMethod(Peer.services)
    condition = ProxiedMethod(Peer.condition)
    convergence = ProxiedMethod(Peer.convergence)
    rtt = ProxiedMethod(Peer.rtt)
    distances = ProxiedMethod(Peer.distances)
    coordinates = ProxiedMethod(Peer.coordinates)

    if TYPE_CHECKING:
        # Pyright loses filters on the way through `ProxiedMethod`.
        def lookup(
            self, service: str, *, all: bool = False, **filters: Unpack[LookupFields]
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
        lookup = ProxiedMethod(Peer.lookup)
        choose = ProxiedMethod(Peer.choose)
        register_or_replace = ProxiedMethod(Peer.register_or_replace)

    find = ProxiedMethod(Peer.find)
    index = ProxiedMethod(Peer.index)
    events = ProxiedMethod(Peer.events)
    info = ProxiedMethod(Peer.info)
    members = ProxiedMethod(Peer.members)
    metrics = ProxiedMethod(_metrics)
    statistics = ProxiedMethod(Peer.statistics)
    reload = ProxiedMethod(Peer.reload)

    _register = ProxiedWrite(Peer.register)
    _peer = ProxiedProperty[Peer, Peer](lambda peer: peer)
    deregister = ProxiedMethod(Peer.deregister)
    heartbeat = ProxiedMethod(Peer.heartbeat)
    report = ProxiedMethod(Peer.report)
    report_check = ProxiedMethod(Peer.report_check)
    check_runs = ProxiedMethod(Peer.check_runs)
    set_status = ProxiedMethod(Peer.set_status)
    clear_status = ProxiedMethod(Peer.clear_status)
    mark_failing = ProxiedMethod(Peer.mark_failing)
    clear_failing = ProxiedMethod(Peer.clear_failing)
    broadcast = ProxiedMethod(Peer.broadcast)
    members_without_broadcasts = ProxiedMethod(Peer.members_without_broadcasts)
    kept_broadcasts = ProxiedMethod(Peer.kept_broadcasts)
    accept_loss = ProxiedMethod(Peer.accept_loss)
    forget = ProxiedMethod(Peer.forget)
    begin_maintenance = ProxiedMethod(Peer.begin_maintenance)
    end_maintenance = ProxiedMethod(Peer.end_maintenance)
    request_leave = ProxiedMethod(Peer.request_leave)
    abort = ProxiedMethod(Peer.abort)
    crash = ProxiedMethod(Peer.crash)

    drain = ProxiedAsyncMethod(Peer.drain)
    join = ProxiedAsyncMethod(Peer.join)
    joined = ProxiedAsyncMethod(Peer.joined)
    settled = ProxiedAsyncMethod(Peer.settled)
    changed = ProxiedAsyncMethod(Peer.changed)
    wait_for = ProxiedAsyncMethod(Peer.wait_for)
    part = ProxiedAsyncMethod(Peer.part)
    replicated = ProxiedAsyncMethod(Peer.replicated)
    secure = ProxiedAsyncMethod(Peer.secure)
    query = ProxiedAsyncMethod(Peer.query)
    leave = ProxiedAsyncMethod(Peer.leave)
    left = ProxiedAsyncMethod(Peer.left)

    @spelled_out(Registration, CheckPlan)
    def register(self, service: str, **fields: Unpack[ServiceFields]) -> Instance:
        if (check := fields.get("check")) is not None:
            from gossamer.peers.runtime.health import as_check

            # An asynchronous check runs on the caller's loop, if it has one.
            fields["check"] = as_check(check)
        instance: Instance = self._register(service, **fields)
        return instance

    register.__doc__ = Peer.register.__doc__

    def _table_owner(self) -> Peer:
        """For balancers: the object that keeps the results of calls."""
        return self._target

    def answer(self, name: str, function: "Callable[[Query], object]") -> Callable[[], None]:
        return self._bridge.call(self._target._answering(name, function))

    answer.__doc__ = Peer.answer.__doc__

    @property
    def keys(self) -> "RemoteKeys":
        """The encryption keys of the mesh; raises `Conflict` for a peer without a key file."""
        from ._remote_keys import RemoteKeys

        return RemoteKeys(self._target.keys, self._bridge)


Found = TypeVar("Found")


class EventWatchMethods:
    """The additional members of a watch of events, or of broadcasts."""

    # The type of the events does not say that the target is an `EventWatch`.
    place = ProxiedProperty[Any, str](lambda watch: watch.place)


class WatchMethods(ThreadProxy[Following[Found]]):
    """A `Watch`, or a `KeyWatch`, for programs that do not run on trio."""

    _operations = WATCH

    index = ProxiedProperty[Following[Any], int](lambda watch: watch.index)
    closed = ProxiedProperty[Following[Any], bool](lambda watch: watch.closed)
    wait = ProxiedAsyncMethod(Following[Any].wait)
    skip = ProxiedMethod(Following[Any].skip)
    close = ProxiedMethod(Following[Any].close)

    @property
    def _has_ended(self) -> bool:
        return self.closed or self._bridge.is_abandoned

    # `wait` would cost the peer's thread a task for each change.
    @contextmanager
    def _waking(self, wake: Callable[[], object]) -> Iterator[bool]:
        """Call `wake` at the next change or the end, perhaps twice; yield whether to wait."""
        self._bridge.sleepers.add(wake)
        try:
            yield self._target._notify(wake) and not self._bridge.is_abandoned
        finally:
            self._target._stop_notifying(wake)
            self._bridge.sleepers.discard(wake)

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
