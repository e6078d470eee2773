"""The operations that every handle has, blocking and async; `Peer` documents each of them.

`DIFFERENCES` in `peers/model/api/_operation_rules.py` lists what is not shared, and
`tests/peers/sdk/test_contract.py` runs one suite against all handles.
"""

# ruff: noqa: ASYNC109 - a timeout has the same form in both protocols

from collections.abc import Iterator, Mapping, Sequence
from types import TracebackType
from typing import Protocol, Self, TypeVar, Unpack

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
from gossamer.peers.model.regions import RegionInfo

Item_co = TypeVar("Item_co", covariant=True)


class Listing(Protocol[Item_co]):
    """A list or a tuple that says why it may be incomplete."""

    @property
    def degraded(self) -> bool: ...
    @property
    def reasons(self) -> tuple[Reason, ...]: ...
    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[Item_co]: ...
    def __getitem__(self, index: int, /) -> Item_co: ...


class Stream(Protocol[Item_co]):
    """An endless iterator, which `with` closes."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Item_co: ...
    def __enter__(self) -> Self: ...
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
        /,
    ) -> None: ...
    def close(self) -> None: ...


class AsyncStream(Protocol[Item_co]):
    """An endless async iterator, which `async with` closes."""

    def __aiter__(self) -> Self: ...
    async def __anext__(self) -> Item_co: ...
    async def __aenter__(self) -> Self: ...
    async def __aexit__(self, *error: object) -> None: ...
    async def aclose(self) -> None: ...


class KeyValueHandle(Protocol):
    """The key-value store of a `Handle`."""

    def get(self, key: str, *, region: str | None = None) -> KeyValue | None: ...
    def stamp(self, key: str) -> str: ...
    def keys(self, prefix: str = "", *, region: str | None = None) -> Listing[str]: ...
    def items(self, prefix: str = "", *, region: str | None = None) -> Listing[KeyValue]: ...
    def history(self, key: str) -> Listing[KeyValue]: ...
    def conflicts(self, prefix: str = "") -> Listing[KeyValue]: ...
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
    ) -> KeyValue: ...
    def put_all(
        self,
        values: Mapping[str, str | None],
        *,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> Sequence[KeyValue]: ...
    def delete(
        self,
        key: str,
        *,
        stamp: str | None = None,
        cas: str | int | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> bool: ...
    def watch(self, prefix: str = "") -> Stream[KeyValue]: ...


class AsyncKeyValueHandle(Protocol):
    """The key-value store of an `AsyncHandle`."""

    async def get(self, key: str, *, region: str | None = None) -> KeyValue | None: ...
    async def stamp(self, key: str) -> str: ...
    async def keys(self, prefix: str = "", *, region: str | None = None) -> Listing[str]: ...
    async def items(self, prefix: str = "", *, region: str | None = None) -> Listing[KeyValue]: ...
    async def history(self, key: str) -> Listing[KeyValue]: ...
    async def conflicts(self, prefix: str = "") -> Listing[KeyValue]: ...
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
    ) -> KeyValue: ...
    async def put_all(
        self,
        values: Mapping[str, str | None],
        *,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> Sequence[KeyValue]: ...
    async def delete(
        self,
        key: str,
        *,
        stamp: str | None = None,
        cas: str | int | None = None,
        durable: bool | None = None,
        replicas: int | None = None,
    ) -> bool: ...
    def watch(self, prefix: str = "") -> AsyncStream[KeyValue]: ...


class Handle(Protocol):
    """A handle whose calls block: `ThreadedPeer`, `AttachedPeer` or `Client`."""

    @property
    def kv(self) -> KeyValueHandle: ...
    def lookup(
        self, service: str, *, all: bool = False, **filters: Unpack[LookupFields]
    ) -> Lookup: ...
    def choose(
        self,
        service: str,
        policy: PolicyName | Policy = "weighted",
        **filters: Unpack[FilterFields],
    ) -> Instance: ...
    def knows(
        self, service: str, *, namespace: str | None = None, region: str | None = None
    ) -> bool: ...
    def find(
        self, service: str, id: str, *, owner: str | None = None, namespace: str | None = None
    ) -> Instance: ...
    def wait_for(
        self,
        service: str,
        count: int = 1,
        timeout: float | None = None,
        *,
        namespace: str | None = None,
        region: str | None = None,
    ) -> Lookup: ...
    def services(
        self, namespace: str | None = None, *, region: str | None = None
    ) -> Listing[ServiceSummary]: ...
    def members(self) -> Listing[MemberInfo]: ...
    def regions(self) -> Sequence[RegionInfo]: ...
    def info(self) -> PeerInfo: ...
    def rtt(self, a: str, b: str | None = None) -> float | None: ...
    def events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> Sequence[HistoryEvent]: ...
    def register(
        self,
        service: str,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        **fields: Unpack[RegistrationFields],
    ) -> Instance: ...
    def deregister(self, service: str, id: str, **fields: Unpack[DeregisterFields]) -> Instance: ...
    def heartbeat(self, service: str, id: str, *, namespace: str | None = None) -> None: ...
    def report(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        output: str | None = None,
        namespace: str | None = None,
    ) -> Instance: ...
    def report_check(
        self, service: str, id: str, check: str, status: CheckStatus, *, output: str | None = None
    ) -> None: ...
    def check_runs(self, service: str, id: str) -> Sequence[CheckRun]: ...
    def set_status(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        reason: str | None = None,
        expires: float | None = None,
        namespace: str | None = None,
    ) -> Instance: ...
    def clear_status(self, service: str, id: str, *, namespace: str | None = None) -> Instance: ...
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
    ) -> Instance: ...
    def clear_failing(self, service: str, id: str, *, namespace: str | None = None) -> Instance: ...
    def begin_maintenance(self, reason: str | None = None) -> None: ...
    def end_maintenance(self) -> None: ...
    def join(self, seeds: list[str] | tuple[str, ...]) -> Sequence[Address]: ...
    def part(self, members: list[str] | tuple[str, ...]) -> Sequence[PartedMember]: ...
    def accept_loss(self, service: str | None = None, *, region: str | None = None) -> int: ...
    def forget(
        self, name: str | None = None, *, dead: bool = False, never_heard: bool = False
    ) -> int: ...
    def broadcast(self, name: str, payload: bytes | str = b"") -> Broadcast: ...
    def query(
        self,
        name: str,
        payload: bytes | str = b"",
        *,
        timeout: float = 2.0,
        members: str | Sequence[str] | None = None,
        zone: str | None = None,
        service: str | None = None,
    ) -> QueryResult: ...
    def watch(
        self, service: str | None = None, *, namespace: str | None = None, region: str | None = None
    ) -> Stream[Lookup]: ...
    def watch_events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> Stream[HistoryEvent]: ...
    def broadcasts(
        self, name: str | None = None, *, since: str | None = None
    ) -> Stream[Broadcast]: ...


class AsyncHandle(Protocol):
    """A handle whose calls are awaited: `AsyncClient`, or the result of `as_async`."""

    @property
    def kv(self) -> AsyncKeyValueHandle: ...
    async def lookup(
        self, service: str, *, all: bool = False, **filters: Unpack[LookupFields]
    ) -> Lookup: ...
    async def choose(
        self,
        service: str,
        policy: PolicyName | Policy = "weighted",
        **filters: Unpack[FilterFields],
    ) -> Instance: ...
    async def knows(
        self, service: str, *, namespace: str | None = None, region: str | None = None
    ) -> bool: ...
    async def find(
        self, service: str, id: str, *, owner: str | None = None, namespace: str | None = None
    ) -> Instance: ...
    async def wait_for(
        self,
        service: str,
        count: int = 1,
        timeout: float | None = None,
        *,
        namespace: str | None = None,
        region: str | None = None,
    ) -> Lookup: ...
    async def services(
        self, namespace: str | None = None, *, region: str | None = None
    ) -> Listing[ServiceSummary]: ...
    async def members(self) -> Listing[MemberInfo]: ...
    async def regions(self) -> Sequence[RegionInfo]: ...
    async def info(self) -> PeerInfo: ...
    async def rtt(self, a: str, b: str | None = None) -> float | None: ...
    async def events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> Sequence[HistoryEvent]: ...
    async def register(
        self,
        service: str,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        **fields: Unpack[RegistrationFields],
    ) -> Instance: ...
    async def deregister(
        self, service: str, id: str, **fields: Unpack[DeregisterFields]
    ) -> Instance: ...
    async def heartbeat(self, service: str, id: str, *, namespace: str | None = None) -> None: ...
    async def report(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        output: str | None = None,
        namespace: str | None = None,
    ) -> Instance: ...
    async def report_check(
        self, service: str, id: str, check: str, status: CheckStatus, *, output: str | None = None
    ) -> None: ...
    async def check_runs(self, service: str, id: str) -> Sequence[CheckRun]: ...
    async def set_status(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        reason: str | None = None,
        expires: float | None = None,
        namespace: str | None = None,
    ) -> Instance: ...
    async def clear_status(
        self, service: str, id: str, *, namespace: str | None = None
    ) -> Instance: ...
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
    ) -> Instance: ...
    async def clear_failing(
        self, service: str, id: str, *, namespace: str | None = None
    ) -> Instance: ...
    async def begin_maintenance(self, reason: str | None = None) -> None: ...
    async def end_maintenance(self) -> None: ...
    async def join(self, seeds: list[str] | tuple[str, ...]) -> Sequence[Address]: ...
    async def part(self, members: list[str] | tuple[str, ...]) -> Sequence[PartedMember]: ...
    async def accept_loss(
        self, service: str | None = None, *, region: str | None = None
    ) -> int: ...
    async def forget(
        self, name: str | None = None, *, dead: bool = False, never_heard: bool = False
    ) -> int: ...
    async def broadcast(self, name: str, payload: bytes | str = b"") -> Broadcast: ...
    async def query(
        self,
        name: str,
        payload: bytes | str = b"",
        *,
        timeout: float = 2.0,
        members: str | Sequence[str] | None = None,
        zone: str | None = None,
        service: str | None = None,
    ) -> QueryResult: ...
    def watch(
        self, service: str | None = None, *, namespace: str | None = None, region: str | None = None
    ) -> AsyncStream[Lookup]: ...
    def watch_events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> AsyncStream[HistoryEvent]: ...
    def broadcasts(
        self, name: str | None = None, *, since: str | None = None
    ) -> AsyncStream[Broadcast]: ...


class AsyncView(AsyncHandle, Protocol):
    """The result of `as_async`, which also has the calls that need a local registry."""

    async def register(
        self,
        service: str,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        **fields: Unpack[ServiceFields],
    ) -> Instance: ...
    async def register_or_replace(self, wanted: Registration) -> tuple[Instance, bool]: ...
    async def traffic(self, service: str) -> Traffic | None: ...
    async def index(self, service: str | None, *, region: str | None = None) -> int: ...
    async def changed(
        self,
        service: str | None,
        index: int,
        timeout: float | None = None,
        *,
        region: str | None = None,
    ) -> int: ...
    async def condition(self) -> Condition: ...
    async def joined(self, timeout: float | None = None) -> None: ...
    async def secure(
        self,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        timeout: float | None = None,
    ) -> None: ...
    async def replicated(
        self, instance: Instance, peers: int = 2, timeout: float | None = None
    ) -> tuple[str, ...]: ...
    async def drain(self, *, grace: float = 10.0, timeout: float | None = None) -> None: ...
    async def leave(self, timeout: float | None = None) -> None: ...


set_module("gossamer", AsyncHandle, AsyncView, Handle)
