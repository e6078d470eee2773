"""The operations that every handle has, blocking and async; `Peer` documents each of them.

`DIFFERENCES` in `peers/model/api/_operation_rules.py` lists what is not shared, and
`tests/peers/sdk/test_contract.py` runs one suite against all handles.
"""

# ruff: noqa: ASYNC109 - a timeout has the same form in both protocols

from collections.abc import Iterator, Mapping, Sequence
from types import TracebackType
from typing import Protocol, Self, Unpack

from gossamer.gossip import Address, Reason, set_module
from gossamer.peers.balancing.policies import Policy, PolicyName
from gossamer.peers.model import (
    CheckRun,
    CheckStatus,
    EventFields,
    FailingRequests,
    FilterFields,
    HistoryEvent,
    Instance,
    KeyValue,
    KnownStatus,
    Lookup,
    LookupFields,
    MemberInfo,
    PartedMember,
    PeerInfo,
    Registration,
    RegistrationFields,
    ServiceFields,
    ServiceSummary,
    Traffic,
)
from gossamer.peers.model.api import Condition, DeregisterFields
from gossamer.peers.model.broadcasts import Broadcast
from gossamer.peers.model.queries import QueryResult
lazy from gossamer.peers.model.regions import RegionInfo


class Listing[Item](Protocol):
    """A list or a tuple that says why it may be incomplete."""

    @property
    def degraded(self) -> bool: ...
    @property
    def reasons(self) -> tuple[Reason, ...]: ...
    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[Item]: ...
    def __getitem__(self, index: int, /) -> Item: ...


class Stream[Item](Protocol):
    """An endless iterator, which `with` closes."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Item: ...
    def __enter__(self) -> Self: ...
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
        /,
    ) -> None: ...
    def close(self) -> None: ...


class AsyncStream[Item](Protocol):
    """An endless async iterator, which `async with` closes."""

    def __aiter__(self) -> Self: ...
    async def __anext__(self) -> Item: ...
    async def __aenter__(self) -> Self: ...
    async def __aexit__(self, *error: object) -> None: ...
    async def aclose(self) -> None: ...


class KeyValueHandle(Protocol):
    """The key-value store of a `Handle`."""

    def get(self, key: str, *, region: str | None = None) -> KeyValue | None:
        """Return the value of a key, with its stamp and writer; None if it has none."""
        ...

    def stamp(self, key: str) -> str:
        """Return the stamp of a key's value; empty if it has none."""
        ...

    def keys(self, prefix: str = "", *, region: str | None = None) -> Listing[str]:
        """Return the keys that begin with a prefix, in order."""
        ...

    def items(self, prefix: str = "", *, region: str | None = None) -> Listing[KeyValue]:
        """Return the values of all keys that begin with a prefix, in the order of the keys."""
        ...

    def history(self, key: str) -> Listing[KeyValue]:
        """Return the last ten writes of a key, the latest first, deletions included."""
        ...

    def conflicts(self, prefix: str = "") -> Listing[KeyValue]:
        """Return the values of the last day that lost to a concurrent write."""
        ...

    def put(
        self,
        key: str,
        value: bytes | str,
        *,
        content_type: str | None = None,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        stamp: str | None = None,
        cas: str | int | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> KeyValue:
        """Write a value, and return it with its stamp."""
        ...

    def put_all(
        self,
        values: Mapping[str, str | None],
        *,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> Sequence[KeyValue]:
        """Write up to 64 keys atomically; None deletes a key."""
        ...

    def delete(
        self,
        key: str,
        *,
        stamp: str | None = None,
        cas: str | int | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> bool:
        """Delete a key; return whether it had a value."""
        ...

    def watch(self, prefix: str = "") -> Stream[KeyValue]:
        """Return an iterator of the values under a prefix: the current ones, then each change."""
        ...


class AsyncKeyValueHandle(Protocol):
    """The key-value store of an `AsyncHandle`."""

    async def get(self, key: str, *, region: str | None = None) -> KeyValue | None:
        """Return the value of a key, with its stamp and writer; None if it has none."""
        ...

    async def stamp(self, key: str) -> str:
        """Return the stamp of a key's value; empty if it has none."""
        ...

    async def keys(self, prefix: str = "", *, region: str | None = None) -> Listing[str]:
        """Return the keys that begin with a prefix, in order."""
        ...

    async def items(self, prefix: str = "", *, region: str | None = None) -> Listing[KeyValue]:
        """Return the values of all keys that begin with a prefix, in the order of the keys."""
        ...

    async def history(self, key: str) -> Listing[KeyValue]:
        """Return the last ten writes of a key, the latest first, deletions included."""
        ...

    async def conflicts(self, prefix: str = "") -> Listing[KeyValue]:
        """Return the values of the last day that lost to a concurrent write."""
        ...

    async def put(
        self,
        key: str,
        value: bytes | str,
        *,
        content_type: str | None = None,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        stamp: str | None = None,
        cas: str | int | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> KeyValue:
        """Write a value, and return it with its stamp."""
        ...

    async def put_all(
        self,
        values: Mapping[str, str | None],
        *,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> Sequence[KeyValue]:
        """Write up to 64 keys atomically; None deletes a key."""
        ...

    async def delete(
        self,
        key: str,
        *,
        stamp: str | None = None,
        cas: str | int | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> bool:
        """Delete a key; return whether it had a value."""
        ...

    def watch(self, prefix: str = "") -> AsyncStream[KeyValue]:
        """Return an iterator of the values under a prefix: the current ones, then each change."""
        ...


class Handle(Protocol):
    """A handle whose calls block: `ThreadedPeer`, `AttachedPeer` or `Client`."""

    @property
    def kv(self) -> KeyValueHandle:
        """The key-value store, which all peers of the mesh share."""
        ...

    def lookup(self, service: str, *, all: bool = False, **filters: Unpack[LookupFields]) -> Lookup:
        """Return the instances of a service that are `UP`; empty for an unknown service."""
        ...

    def choose(
        self,
        service: str,
        policy: PolicyName | Policy = "weighted",
        **filters: Unpack[FilterFields],
    ) -> Instance:
        """Return one instance that is `UP`; raises `NoInstanceError` when there is none."""
        ...

    def knows(
        self, service: str, *, namespace: str | None = None, region: str | None = None
    ) -> bool:
        """Return whether a service has an instance, of any status."""
        ...

    def find(
        self, service: str, id: str, *, owner: str | None = None, namespace: str | None = None
    ) -> Instance:
        """Return one instance of any status; raises `NotFound`."""
        ...

    def wait_for(
        self,
        service: str,
        count: int = 1,
        timeout: float | None = None,
        *,
        namespace: str | None = None,
        region: str | None = None,
    ) -> Lookup:
        """Return the lookup of a service as soon as it has that many instances `UP`."""
        ...

    def services(
        self, namespace: str | None = None, *, region: str | None = None
    ) -> Listing[ServiceSummary]:
        """Return every service of a namespace that has an instance, by its full name."""
        ...

    def members(self) -> Listing[MemberInfo]:
        """Return all members by name, this peer included."""
        ...

    def regions(self) -> Sequence[RegionInfo]:
        """Return the local region, then the others, the nearest first; empty without a name."""
        ...

    def info(self) -> PeerInfo:
        """Return the state of the peer and its view of the mesh."""
        ...

    def rtt(self, a: str, b: str | None = None) -> float | None:
        """Return the estimated round trip between two members, in seconds; `b` is this peer."""
        ...

    def events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> Sequence[HistoryEvent]:
        """Return this peer's event history, oldest first."""
        ...

    def register(
        self,
        service: str,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        **fields: Unpack[RegistrationFields],
    ) -> Instance:
        """Register an instance, or replace it."""
        ...

    def deregister(self, service: str, id: str, **fields: Unpack[DeregisterFields]) -> Instance:
        """Deregister an instance of any owner, and return it."""
        ...

    def heartbeat(self, service: str, id: str, *, namespace: str | None = None) -> None:
        """Renew an instance's lease, at any peer."""
        ...

    def report(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        output: str | None = None,
        namespace: str | None = None,
    ) -> Instance:
        """Set the service's own status, with a line or two of output, at any peer."""
        ...

    def report_check(
        self,
        service: str,
        id: str,
        check: str,
        status: CheckStatus,
        *,
        output: str | None = None,
        namespace: str | None = None,
    ) -> None:
        """Report the result of a check with a `ttl`: `passing`, `warning` or `critical`."""
        ...

    def check_runs(
        self, service: str, id: str, *, namespace: str | None = None
    ) -> Sequence[CheckRun]:
        """Return the latest result of each check of an instance, with its full output."""
        ...

    def set_status(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        reason: str | None = None,
        expires: float | None = None,
        namespace: str | None = None,
    ) -> Instance:
        """Override the status of an instance of any owner, until it is cleared or expires."""
        ...

    def clear_status(self, service: str, id: str, *, namespace: str | None = None) -> Instance:
        """Clear an instance's status override; raises `NotFound`."""
        ...

    def mark_failing(
        self,
        service: str,
        id: str,
        reason: str | None = None,
        *,
        expires: float | None = None,
        tentative: bool = False,
        requests: FailingRequests | None = None,
        namespace: str | None = None,
    ) -> Instance:
        """Mark an instance of this peer as `failing`, so that callers prefer the others."""
        ...

    def clear_failing(self, service: str, id: str, *, namespace: str | None = None) -> Instance:
        """Clear the mark of `mark_failing` before it expires; raises as that does."""
        ...

    def begin_maintenance(self, reason: str | None = None) -> None:
        """Take the peer out of service, with all its current and future instances."""
        ...

    def end_maintenance(self) -> None:
        """Put the peer back into service; does nothing if it is in service."""
        ...

    def join(self, seeds: list[str] | tuple[str, ...]) -> Sequence[Address]:
        """Join through more seeds, which the peer keeps from then on; return their addresses."""
        ...

    def part(self, members: list[str] | tuple[str, ...]) -> Sequence[PartedMember]:
        """Split members off into a separate mesh, persistently; return the result for each."""
        ...

    def accept_loss(
        self, service: str | None = None, *, namespace: str | None = None, region: str | None = None
    ) -> int:
        """Drop the instances that self-preservation keeps, at all peers; return how many."""
        ...

    def forget(
        self, name: str | None = None, *, dead: bool = False, never_heard: bool = False
    ) -> int:
        """Remove a member that is gone, or all `dead` ones, at all peers; return how many."""
        ...

    def broadcast(self, name: str, payload: bytes | str = b"") -> Broadcast:
        """Send a message to all peers of this region, this one included; text is sent as UTF-8."""
        ...

    def query(
        self,
        name: str,
        payload: bytes | str = b"",
        *,
        timeout: float = 2.0,
        members: str | Sequence[str] | None = None,
        zone: str | None = None,
        service: str | None = None,
        namespace: str | None = None,
    ) -> QueryResult:
        """Query members, this peer too; return when all have replied, or after `timeout`."""
        ...

    def watch(
        self, service: str | None = None, *, namespace: str | None = None, region: str | None = None
    ) -> Stream[Lookup]:
        """Return an iterator of lookups of a service, or of each service that changes."""
        ...

    def watch_events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> Stream[HistoryEvent]:
        """Return an iterator of the events that `events` returns, and then of each new event."""
        ...

    def broadcasts(self, name: str | None = None, *, since: str | None = None) -> Stream[Broadcast]:
        """Return an iterator of the broadcasts of a name, or of all, with notices of gaps."""
        ...


class AsyncHandle(Protocol):
    """A handle whose calls are awaited: `AsyncClient`, or the result of `as_async`."""

    @property
    def kv(self) -> AsyncKeyValueHandle:
        """The key-value store, which all peers of the mesh share."""
        ...

    async def lookup(
        self, service: str, *, all: bool = False, **filters: Unpack[LookupFields]
    ) -> Lookup:
        """Return the instances of a service that are `UP`; empty for an unknown service."""
        ...

    async def choose(
        self,
        service: str,
        policy: PolicyName | Policy = "weighted",
        **filters: Unpack[FilterFields],
    ) -> Instance:
        """Return one instance that is `UP`; raises `NoInstanceError` when there is none."""
        ...

    async def knows(
        self, service: str, *, namespace: str | None = None, region: str | None = None
    ) -> bool:
        """Return whether a service has an instance, of any status."""
        ...

    async def find(
        self, service: str, id: str, *, owner: str | None = None, namespace: str | None = None
    ) -> Instance:
        """Return one instance of any status; raises `NotFound`."""
        ...

    async def wait_for(
        self,
        service: str,
        count: int = 1,
        timeout: float | None = None,
        *,
        namespace: str | None = None,
        region: str | None = None,
    ) -> Lookup:
        """Return the lookup of a service as soon as it has that many instances `UP`."""
        ...

    async def services(
        self, namespace: str | None = None, *, region: str | None = None
    ) -> Listing[ServiceSummary]:
        """Return every service of a namespace that has an instance, by its full name."""
        ...

    async def members(self) -> Listing[MemberInfo]:
        """Return all members by name, this peer included."""
        ...

    async def regions(self) -> Sequence[RegionInfo]:
        """Return the local region, then the others, the nearest first; empty without a name."""
        ...

    async def info(self) -> PeerInfo:
        """Return the state of the peer and its view of the mesh."""
        ...

    async def rtt(self, a: str, b: str | None = None) -> float | None:
        """Return the estimated round trip between two members, in seconds; `b` is this peer."""
        ...

    async def events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> Sequence[HistoryEvent]:
        """Return this peer's event history, oldest first."""
        ...

    async def register(
        self,
        service: str,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        **fields: Unpack[RegistrationFields],
    ) -> Instance:
        """Register an instance, or replace it."""
        ...

    async def deregister(
        self, service: str, id: str, **fields: Unpack[DeregisterFields]
    ) -> Instance:
        """Deregister an instance of any owner, and return it."""
        ...

    async def heartbeat(self, service: str, id: str, *, namespace: str | None = None) -> None:
        """Renew an instance's lease, at any peer."""
        ...

    async def report(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        output: str | None = None,
        namespace: str | None = None,
    ) -> Instance:
        """Set the service's own status, with a line or two of output, at any peer."""
        ...

    async def report_check(
        self,
        service: str,
        id: str,
        check: str,
        status: CheckStatus,
        *,
        output: str | None = None,
        namespace: str | None = None,
    ) -> None:
        """Report the result of a check with a `ttl`: `passing`, `warning` or `critical`."""
        ...

    async def check_runs(
        self, service: str, id: str, *, namespace: str | None = None
    ) -> Sequence[CheckRun]:
        """Return the latest result of each check of an instance, with its full output."""
        ...

    async def set_status(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        reason: str | None = None,
        expires: float | None = None,
        namespace: str | None = None,
    ) -> Instance:
        """Override the status of an instance of any owner, until it is cleared or expires."""
        ...

    async def clear_status(
        self, service: str, id: str, *, namespace: str | None = None
    ) -> Instance:
        """Clear an instance's status override; raises `NotFound`."""
        ...

    async def mark_failing(
        self,
        service: str,
        id: str,
        reason: str | None = None,
        *,
        expires: float | None = None,
        tentative: bool = False,
        requests: FailingRequests | None = None,
        namespace: str | None = None,
    ) -> Instance:
        """Mark an instance of this peer as `failing`, so that callers prefer the others."""
        ...

    async def clear_failing(
        self, service: str, id: str, *, namespace: str | None = None
    ) -> Instance:
        """Clear the mark of `mark_failing` before it expires; raises as that does."""
        ...

    async def begin_maintenance(self, reason: str | None = None) -> None:
        """Take the peer out of service, with all its current and future instances."""
        ...

    async def end_maintenance(self) -> None:
        """Put the peer back into service; does nothing if it is in service."""
        ...

    async def join(self, seeds: list[str] | tuple[str, ...]) -> Sequence[Address]:
        """Join through more seeds, which the peer keeps from then on; return their addresses."""
        ...

    async def part(self, members: list[str] | tuple[str, ...]) -> Sequence[PartedMember]:
        """Split members off into a separate mesh, persistently; return the result for each."""
        ...

    async def accept_loss(
        self, service: str | None = None, *, namespace: str | None = None, region: str | None = None
    ) -> int:
        """Drop the instances that self-preservation keeps, at all peers; return how many."""
        ...

    async def forget(
        self, name: str | None = None, *, dead: bool = False, never_heard: bool = False
    ) -> int:
        """Remove a member that is gone, or all `dead` ones, at all peers; return how many."""
        ...

    async def broadcast(self, name: str, payload: bytes | str = b"") -> Broadcast:
        """Send a message to all peers of this region, this one included; text is sent as UTF-8."""
        ...

    async def query(
        self,
        name: str,
        payload: bytes | str = b"",
        *,
        timeout: float = 2.0,
        members: str | Sequence[str] | None = None,
        zone: str | None = None,
        service: str | None = None,
        namespace: str | None = None,
    ) -> QueryResult:
        """Query members, this peer too; return when all have replied, or after `timeout`."""
        ...

    def watch(
        self, service: str | None = None, *, namespace: str | None = None, region: str | None = None
    ) -> AsyncStream[Lookup]:
        """Return an iterator of lookups of a service, or of each service that changes."""
        ...

    def watch_events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> AsyncStream[HistoryEvent]:
        """Return an iterator of the events that `events` returns, and then of each new event."""
        ...

    def broadcasts(
        self, name: str | None = None, *, since: str | None = None
    ) -> AsyncStream[Broadcast]:
        """Return an iterator of the broadcasts of a name, or of all, with notices of gaps."""
        ...


class AsyncView(AsyncHandle, Protocol):
    """The result of `as_async`, which also has the calls that need a local registry."""

    async def register(
        self,
        service: str,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        **fields: Unpack[ServiceFields],
    ) -> Instance:
        """Register an instance, or replace it."""
        ...

    async def register_or_replace(self, wanted: Registration) -> tuple[Instance, bool]:
        """As `register`; also return whether the instance is new."""
        ...

    async def traffic(self, service: str, *, namespace: str | None = None) -> Traffic | None:
        """Return the traffic rules of a service; None if it never had any."""
        ...

    async def index(
        self, service: str | None, *, namespace: str | None = None, region: str | None = None
    ) -> int:
        """Return the index of a service, or of the registry, which grows with every change."""
        ...

    async def changed(
        self,
        service: str | None,
        index: int,
        timeout: float | None = None,
        *,
        namespace: str | None = None,
        region: str | None = None,
    ) -> int:
        """Return the index of a service, or of the registry, as soon as it is not `index`."""
        ...

    async def condition(self) -> Condition:
        """Return the state of the peer in its mesh; takes microseconds."""
        ...

    async def joined(self, timeout: float | None = None) -> None:
        """Wait until this peer has met another one, or has started a new mesh."""
        ...

    async def secure(
        self,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        timeout: float | None = None,
    ) -> None:
        """Wait until all changes that you have made at this peer survive its failure."""
        ...

    async def replicated(
        self, instance: Instance, peers: int = 2, timeout: float | None = None
    ) -> tuple[str, ...]:
        """Wait until that many other peers have replicated an instance; return their names."""
        ...

    async def drain(self, *, grace: float = 10.0, timeout: float | None = None) -> None:
        """Gracefully deregister all instances that this program has registered."""
        ...

    async def leave(self, timeout: float | None = None) -> None:
        """Leave gracefully: inform the other peers, wait for their acknowledgements, and stop."""
        ...


set_module("gossamer", AsyncHandle, AsyncView, Handle)
