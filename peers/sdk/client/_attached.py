"""`attach`: the methods of a peer in a thread, for a program beside a peer of another process.

This file has its life and its requests about the mesh, for threads and for event loops.
Services are in `_attached_services.py`, and keys in `_attached_kv.py`.
"""

import atexit
import os
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import fields as fields_of
from datetime import datetime
from functools import partial
from inspect import iscoroutinefunction
from time import monotonic, time
from typing import TYPE_CHECKING, Any, NoReturn, Self, TypeVar, Unpack

from gossamer.gossip import Address, set_module
from gossamer.peers.api_client import ApiRequest, ConnectionSettings
from gossamer.peers.inputs import Credentials, Json, clean_token, routes
from gossamer.peers.model import (
    AccessDenied,
    BadInput,
    Conflict,
    EventFields,
    EventFilter,
    Instance,
    Lookup,
    MemberTuple,
    PartedMember,
    Reason,
    Sample,
    ServiceTuple,
    Unavailable,
    WaitTimeout,
    check_subject,
    check_whole,
    full_name,
)
from gossamer.peers.model.api import Condition
from gossamer.peers.sdk.delegation import Delegation, delegated
from gossamer.peers.sdk.loops import in_thread

from . import _requests as requests
from ._attached_kv import AttachedKeyValues, AwaitedKeyValues
from ._attached_services import AttachedServices
from ._attachment_state import (
    AttachedWatch,
    Attachment,
    converted,
    request_method,
    seconds,
    too_few,
)
from ._awaitable_results import AwaitableTuple
from ._environment import arguments_from_env
from ._failover import PeerFailover
from ._peer_connection import EarlierRelease
from ._replica import lasting

if TYPE_CHECKING:
    from collections.abc import Iterable

    from gossamer.peers.model.broadcasts import Broadcast
    from gossamer.peers.model.queries import QueryResult
    from gossamer.peers.model.regions import RegionInfo

    from ._attached_streams import AttachedBroadcastWatch, AttachedEventWatch

    StrPath = str | os.PathLike[str]

# A base class only for pyright, which does not match descriptors against a protocol.
if TYPE_CHECKING:
    from gossamer.peers.sdk.protocols import Handle
else:
    Handle = object

Result = TypeVar("Result")


def _for_members(name: str, remedy: str) -> property:
    """Return an attribute that only a member has; `hasattr` says no, and the error says why."""

    def refuse(_: object) -> NoReturn:
        raise AttributeError(
            f"an attached program is no member of the mesh, so it has no {name}: {remedy}"
        )

    return property(refuse)


def _securing(durable: bool | None, replicas: int | None) -> ApiRequest[tuple[str, ...]]:
    """Return the request that secures all earlier changes; its result names who has them."""
    return ApiRequest(
        routes.batch(routes.securing(durable, replicas)),
        body={"operations": []},
        is_repeatable=False,  # the next peer cannot answer for the changes at this one
        read=lambda reply: tuple(reply.document.get("holders", ())),
    )


class AttachedMethods(AttachedServices):
    """The methods of an attached program that are the same in threads and on event loops."""

    def __init__(self, attachment: Attachment) -> None:
        super().__init__(attachment)
        self._lists: dict[object, Any] = {}

    address = _for_members("address", "info().address is that of its peer")
    addresses = _for_members("addresses", "info().addresses has those of its peer")
    http_address = _for_members("http_address", "info().http_address is that of its peer")
    config = _for_members("config", "info() has the cluster, zone and profile of its peer")
    metrics = _for_members("metrics", "use statistics(), or /metrics of its peer")
    keys = _for_members("encryption keys", "use the command gossamer keys; kv.keys() lists values")
    coordinates = _for_members("coordinates", "rtt() asks its peer for a distance")
    kept_broadcasts = _for_members("kept broadcasts", 'use broadcasts(since="")')
    members_without_broadcasts = _for_members("such list", "members() has the release of each")
    reload = _for_members("files to reload", "send SIGHUP to its peer")

    @property
    def name(self) -> str:
        """A name for this process, which is no member of the mesh."""
        return f"{socket.gethostname()}-{os.getpid()}"

    @property
    def attached_to(self) -> str | None:
        """The name of the peer that this program uses now; None while it has none."""
        return None if self._attachment.is_closed else self._attachment.link.peer

    @property
    def region(self) -> str | None:
        """The region of its peer; None if that has no name."""
        return self._replica.region

    @property
    def is_running(self) -> bool:
        """Whether it was not closed; it may be without a peer."""
        return not self._attachment.is_closed

    # For the keeper of a web server, which attaches in the same way.
    def _how_attached(self) -> tuple[Callable[..., Any], Json]:
        return attach, self._attachment.arguments

    def _undelegated(self) -> "AttachedPeer":
        direct = AttachedPeer(self._attachment)
        direct._delegation = Delegation()
        return direct

    def _expects_registry(self) -> bool | None:
        """Return None during the first attempt to reach a peer; there is no copy to wait for."""
        if not self.is_running or self._attachment.link.failure is not None:
            return False
        return False if self._is_joined() else None

    def _loop_form(self) -> "AsyncAttachedPeer":
        return AsyncAttachedPeer(self._attachment)

    def condition(self) -> Condition:
        """Return the state of this program: `joined` while it has a peer, with that one's reasons.

        `time` is this host's. `info` has the peer's own `conflict` and `failing`.
        """
        self._attachment.wait(self._is_joined, 0)  # a forked process connects now
        doubt, reasons = self._replica.doubt, self._replica.reasons
        return Condition(
            joined=doubt is None,
            isolated=any(each.code == "isolated" for each in reasons),
            reasons=reasons if doubt is None else (*reasons, doubt),
            leaving=not self.is_running,
            conflict=None,
            time=time(),
        )

    # Requests

    def services(self, namespace: str | None = None, *, region: str | None = None) -> ServiceTuple:
        """Ask the peer for the services of a namespace; without a peer, return the last list."""
        return self._list(requests.services(namespace, region=region), (namespace or "", region))

    def members(self) -> MemberTuple:
        """Ask the peer for all members; without a peer, return the last list."""
        return self._list(requests.members(), None)

    def _list(self, request: ApiRequest[Result], key: object) -> Result:
        try:
            found: Any = self._attachment.ask(request)
        except Unavailable as error:
            if (last := self._lists.get(key)) is None:
                raise
            found = type(last)(last, (*lasting(last.reasons), Reason("detached", str(error))))
        else:
            if len(self._lists) > 16:
                self._lists.clear()
            self._lists[key] = found
        return found  # type: ignore[no-any-return]

    rtt = request_method(requests.rtt)
    regions = request_method(requests.regions)
    info = request_method(requests.info)
    events = request_method(requests.events)
    accept_loss = request_method(requests.accept_loss)
    forget = request_method(requests.forget)
    begin_maintenance = request_method(requests.begin_maintenance)
    end_maintenance = request_method(requests.end_maintenance)
    answer = _for_members("answer", "embed a peer, or start its peer with --on query:NAME=COMMAND")

    def reasons_of(self, region: str | None) -> tuple[Reason, ...]:
        """Ask the peer why some answers about a region, or about all, may be out of date."""
        return self.services(region=region).reasons

    def watch_regions(self) -> "AttachedWatch[list[RegionInfo]]":
        """Return an iterator of `regions`: now, and within 2 s after a status or reason changes."""
        from gossamer.peers.model.regions import RegionInfo

        return AttachedWatch(
            self._attachment,
            "regions:",
            lambda topic, _: [*map(RegionInfo.from_json, topic.regions)],
        )

    def statistics(self) -> dict[str, int]:
        """Ask the peer for its counters."""
        return dict(self.info().counters)

    def convergence(self) -> tuple[Sample, ...]:
        """Ask the peer how well the mesh agreed in the last hour, as `Peer.convergence` says."""
        found = self._attachment.ask(ApiRequest(routes.CONVERGENCE, read=lambda r: r.document))
        known = {each.name for each in fields_of(Sample)}
        for each in found["samples"]:
            each["at"] = datetime.fromisoformat(each["at"]).timestamp()
        return tuple(Sample(**{name: each[name] for name in known}) for each in found["samples"])

    def watch_events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> "AttachedEventWatch":
        """Return an iterator of the events that `events` returns, and then of each new one.

        It has its own connection. After a failover it continues with an event of the kind `missed`.
        It raises `Unreachable` if there is no peer.
        """
        from ._attached_streams import AttachedEventWatch

        return AttachedEventWatch(self._attachment, since, last, EventFilter.read(**filters))

    def broadcast(self, name: str, payload: bytes | str = b"") -> "Broadcast":
        """Send a message to all peers of the region, as `broadcast` of a `Client` does."""
        from ._broadcasts import broadcast

        request = broadcast(name, payload)
        self._attachment.await_first_peer()
        return self._attachment.ask(request)

    def broadcasts(
        self, name: str | None = None, *, since: str | None = None
    ) -> "AttachedBroadcastWatch":
        """Return an iterator of the broadcasts of a name, or of all, from now on.

        `since` and the errors are as for a `Client`. It has a connection of its own.
        """
        from ._attached_streams import AttachedBroadcastWatch

        return AttachedBroadcastWatch(self._attachment, name, since)

    # Leaving

    def _close(self) -> None:
        try:
            self._end_all(None)
        finally:
            self._attachment.close()

    def request_leave(self) -> None:
        """Begin to `leave`; `left` returns when that is done. The peer runs on."""
        if self._attachment.leaving is None:
            thread = threading.Thread(target=self._close, name="gossamer leaves")
            thread.start()
            self._attachment.leaving = thread

    def abort(self) -> None:
        """End the connection without deregistering: instances stay until their leases end."""
        self._attachment.close()

    crash = abort

    # What threads block for, and event loops await

    def _secure(
        self, durable: bool | None, replicas: int | None, timeout: float | None
    ) -> tuple[str, ...]:
        return self._attachment.ask_aside(_securing(durable, replicas), seconds(timeout))

    def _replicate(self, instance: Instance, peers: int, ends: float) -> tuple[str, ...]:
        """Ask once who has an instance; the result is empty while they are too few."""
        check_whole("peers", peers, 1, 100)
        if instance.owner != self._attachment.connected().peer:
            raise Conflict(
                f"instance {instance.id!r} is owned by {instance.owner}: ask that peer", field="id"
            )
        try:
            return self._secure(False, peers, max(ends - monotonic(), 0))
        except Unavailable as error:
            if error.field != "replicas":
                raise
        return ()

    def _is_joined(self) -> bool:
        leases = self._attachment.leases
        return self._replica.doubt is None and (leases is None or leases.are_registered)


# The arguments of a lookup that need nothing but the followed service.
_LOCAL_FILTERS = {"all", "tag", "metadata", "zone", "near"}
_NOT_JOINED = "this program has no peer"
_STILL_ATTACHED = "this program is still attached: wait longer"


class AttachedPeer(AttachedMethods, Handle):
    """A program's view of the mesh through a peer of another process; any thread may call it.

    Methods that wait block, take `timeout` in seconds, and raise `WaitTimeout` after it.
    `async with` gives an `AsyncAttachedPeer`, where they are awaited.
    """

    kv: AttachedKeyValues
    """The key-value store."""

    def __init__(self, attachment: Attachment) -> None:
        super().__init__(attachment)
        self.kv = AttachedKeyValues(attachment)

    @staticmethod
    def from_env(*, timeout: float = 10.0, first_wait: float = 2.0) -> "AttachedPeer":
        """As `attach`, with `GOSSAMER_HTTP` and the variables for tokens and TLS of commands."""
        return attach(**arguments_from_env(), timeout=timeout, first_wait=first_wait)

    def joined(self, timeout: float | None = None) -> None:
        """Return when this program has a peer, which has joined its mesh."""
        is_in_time = self._attachment.wait(self._is_joined, seconds(timeout))
        self._attachment.check_wait(is_in_time, timeout, _NOT_JOINED)

    settled = joined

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
        service = full_name(check_subject(service, "id")[0], namespace)
        is_in_time = self._attachment.wait(self._enough(service, count, region), seconds(timeout))
        self._attachment.check_wait(is_in_time, timeout, too_few(service, count))
        return self.lookup(service, region=region)

    def changed(
        self,
        service: str | None,
        index: int,
        timeout: float | None = None,
        *,
        region: str | None = None,
    ) -> int:
        """Return the index of a service as soon as it is not `index`."""
        is_in_time = self._attachment.wait(self._differs(service, index, region), seconds(timeout))
        self._attachment.check_wait(is_in_time, timeout, f"service {service!r} has not changed")
        return self.index(service, region=region)

    @delegated
    def drain(self, *, grace: float = 10.0, timeout: float | None = None) -> None:
        """End the instances of this program without failing a call, as `Peer.drain` does."""
        self._drain(grace, timeout)

    def secure(
        self,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        timeout: float | None = None,
    ) -> None:
        """Wait until all changes at the present peer survive its end, as `Peer.secure` does."""
        self._secure(durable, replicas, timeout)

    def replicated(
        self, instance: Instance, peers: int = 2, timeout: float | None = None
    ) -> tuple[str, ...]:
        """Return the names of that many other peers, once they hold an instance of its peer."""
        ends = monotonic() + seconds(timeout)
        while not (found := self._replicate(instance, peers, ends)):
            pass  # the peer has waited 5 s
        return found

    join = request_method(requests.join)
    part = request_method(requests.part)
    query = request_method(requests.query)

    def left(self, timeout: float | None = None) -> None:
        """Wait until this program is no longer attached."""
        if not self._attachment.wait(bool, seconds(timeout)):
            raise WaitTimeout(_STILL_ATTACHED)

    def close(self) -> None:
        """Deregister the instances of this program, and end the connection; the peer runs on.

        Lookups keep their last answers. A second call has no effect.
        """
        atexit.unregister(self.close)
        if self._attachment.leaving is not None:
            self._attachment.leaving.join()  # it may still be deregistering
        self._close()

    def leave(self, timeout: float | None = None) -> None:
        """As `close`, with a limit for the waiting."""
        seconds(timeout)
        self.request_leave()
        self.left(timeout)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> "AsyncAttachedPeer":
        return AsyncAttachedPeer(self._attachment)

    async def __aexit__(self, *_: object) -> None:
        await in_thread(self.close)


class AsyncAttachedPeer(AttachedMethods):
    """As `AttachedPeer`, on asyncio or trio: methods that wait are awaited.

    Changes are plain calls, which block the loop until the peer responds; `as_async` avoids that.
    """

    def __init__(self, attachment: Attachment) -> None:
        super().__init__(attachment)
        self.kv = AwaitedKeyValues(attachment)
        """The key-value store, whose `changed` is awaited."""

    join = request_method(converted(requests.join, AwaitableTuple[Address]))
    part = request_method(converted(requests.part, AwaitableTuple[PartedMember]))

    def _may_block(self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> bool:
        """For `as_async`: whether a call may wait for the peer."""
        if name in {"lookup", "choose"} and len(args) == 1 and kwargs.keys() <= _LOCAL_FILTERS:
            rules = self._rules.get(args[0])
            return args[0] not in self._up or (rules is not None and bool(rules.failover))
        return not iscoroutinefunction(getattr(self, name))

    async def joined(self, timeout: float | None = None) -> None:  # noqa: ASYNC109 - as in threads
        """Return when this program has a peer, which has joined its mesh."""
        is_in_time = await self._attachment.wait_async(self._is_joined, seconds(timeout))
        self._attachment.check_wait(is_in_time, timeout, _NOT_JOINED)

    settled = joined

    async def wait_for(
        self,
        service: str,
        count: int = 1,
        timeout: float | None = None,  # noqa: ASYNC109
        *,
        namespace: str | None = None,
        region: str | None = None,
    ) -> Lookup:
        """Return the lookup of a service as soon as it has that many instances `UP`."""
        service = full_name(check_subject(service, "id")[0], namespace)
        is_enough = self._enough(service, count, region)
        is_in_time = await self._attachment.wait_async(is_enough, seconds(timeout))
        self._attachment.check_wait(is_in_time, timeout, too_few(service, count))
        return self.lookup(service, region=region)

    async def changed(
        self,
        service: str | None,
        index: int,
        timeout: float | None = None,  # noqa: ASYNC109
        *,
        region: str | None = None,
    ) -> int:
        """Return the index of a service as soon as it is not `index`."""
        differs = self._differs(service, index, region)
        is_in_time = await self._attachment.wait_async(differs, seconds(timeout))
        self._attachment.check_wait(is_in_time, timeout, f"service {service!r} has not changed")
        return self.index(service, region=region)

    async def drain(
        self,
        *,
        grace: float = 10.0,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> None:
        """End the instances of this program without failing a call, as `Peer.drain` does."""
        await in_thread(partial(AttachedPeer(self._attachment).drain, grace=grace, timeout=timeout))

    async def secure(
        self,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> None:
        """Wait until all changes at the present peer survive its end, as `Peer.secure` does."""
        await in_thread(partial(self._secure, durable, replicas, timeout), may_abandon=True)

    async def replicated(
        self,
        instance: Instance,
        peers: int = 2,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> tuple[str, ...]:
        """Return the names of that many other peers, once they hold an instance of its peer."""
        ask = partial(self._replicate, instance, peers, monotonic() + seconds(timeout))
        while not (found := await in_thread(ask, may_abandon=True)):
            pass  # the peer has waited 5 s
        return found

    async def query(self, name: str, payload: bytes | str = b"", **choices: Any) -> "QueryResult":
        """Ask members through the peer, with the arguments of `Peer.query`."""
        request = requests.query(name, payload, **choices)
        return await in_thread(partial(self._attachment.ask, request), may_abandon=True)

    async def left(self, timeout: float | None = None) -> None:  # noqa: ASYNC109
        """Wait until this program is no longer attached."""
        if not await self._attachment.wait_async(bool, seconds(timeout)):
            raise WaitTimeout(_STILL_ATTACHED)

    async def leave(self, timeout: float | None = None) -> None:  # noqa: ASYNC109
        """Deregister the instances of this program, and end the connection; the peer runs on."""
        seconds(timeout)
        self.request_leave()
        await self.left(timeout)


def attach(
    peers: "str | Iterable[str] | None" = None,
    *,
    token: str | None = None,
    ca: "StrPath | None" = None,
    certificate: "StrPath | None" = None,
    key: "StrPath | None" = None,
    timeout: float = 10.0,
    first_wait: float = 2.0,
) -> AttachedPeer:
    """Attach this program to a peer of another process, until `close` or the program's end.

        with attach(["127.0.0.1:8761"]) as peer:
            peer.register("orders", port=8080)
            payments = peer.choose("payments")

    It opens no port, follows the services and keys that you ask for, and answers from memory.
    `peers`, `token`, `ca`, `certificate` and `key` are as for `Client`.
    `timeout` bounds each request. `first_wait` bounds this call, and the first read of a service or
    key; in the thread of an event loop these wait 0.25 s at most.
    If no peer answers, it goes on trying. Raises `BadInput`; and `AccessDenied` or `Unavailable` if
    all peers refuse the token, or are of an earlier release.
    """
    servers = PeerFailover(peers)
    if not 0 < seconds(timeout) <= 86_400:
        raise BadInput("timeout", f"timeout must be between 0 and 86400 seconds, not {timeout!r}")
    try:
        given = Credentials(None if token is None else clean_token(token), ca, certificate, key)
    except ValueError as error:
        raise BadInput("token", f"token {error}") from None
    try:
        has_tls = any(each.scheme == "https" for each in servers.in_order())
        access = ConnectionSettings(given.headers(), given.tls() if has_tls else None, timeout)
    except ValueError as error:
        raise BadInput("ca", str(error)) from None
    attachment = Attachment(servers, access, seconds(first_wait, "first_wait"))
    attachment.arguments = {
        "peers": [each.written for each in servers.in_order()],
        "token": token,
        "ca": ca,
        "certificate": certificate,
        "key": key,
        "timeout": timeout,
        "first_wait": first_wait,
    }
    peer, link = AttachedPeer(attachment), attachment.link
    attachment.wait_briefly(lambda: peer._is_joined() or link.failure is not None)
    if isinstance(failure := link.failure, EarlierRelease | AccessDenied):
        attachment.close()
        raise failure
    atexit.register(peer.close)
    return peer


set_module("gossamer.client", AsyncAttachedPeer, AttachedPeer)
