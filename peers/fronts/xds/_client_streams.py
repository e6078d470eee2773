"""The streams of clients, and what each one has received.

There are two forms of the protocol. In the older one, the state of the world, each response
replaces the last one of its type; only routes and endpoints may be sent one by one. In the newer
one, a response has the changes alone.
A client acknowledges each response with the response's nonce, or refuses it with a reason, and then
keeps what it had.

Each client has one task, which reads its requests and sends its responses; others only tell it
which names to look at. Its rights are checked before each response, and every few seconds.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from itertools import count
from math import inf
from typing import Any, Final

import trio
from envoy.service.discovery.v3.discovery_pb2 import (
    DeltaDiscoveryRequest,
    DeltaDiscoveryResponse,
    DiscoveryRequest,
    DiscoveryResponse,
)

from gossamer.peers.model import ALL_NAMESPACES, one_namespace, split_name
from gossamer.peers.system.grpc import GrpcStream
from gossamer.peers.system.http import EVERYTHING, HttpError, shorten

from ._encoding import CLUSTER, ENDPOINTS, LISTENER, ROUTE, Resource
from ._requests import (
    CANARY,
    LOOK_AGAIN,
    check_answer,
    check_names,
    check_namespaces,
    check_size,
    is_small,
    require_reading,
    service_of,
)
from ._resources import ClientLocality, Listing, Resources
from ._restart_grace import RestartGrace
from ._routes import ALL_SERVICES

# Clients create a cluster before they ask for its endpoints.
KINDS: Final = (CLUSTER, ENDPOINTS, LISTENER, ROUTE)
# In a response of the older form, a missing one of these counts as removed.
_WHOLE: Final = {CLUSTER, LISTENER}
_EVERYTHING: Final = "*"
# The resources that are made from all services of a namespace.
_LISTED: Final = ((CLUSTER, _EVERYTHING), (ROUTE, ALL_SERVICES))
# In seconds: for the first request, which may have the token.
_FIRST_WITHIN: Final = 5.0
# In seconds: a client with news to send still reads the requests that wait.
_MOMENT: Final = 1e-3
# This peer's versions are shorter, so a longer one differs also when it is cut.
_VERSION_LENGTH: Final = 32


class Subscription:
    """The resources of one type that a client follows."""

    def __init__(self) -> None:
        self.names: dict[str, str] = {}
        """Each with the full name of its service, or with `NAMESPACE/` if it is about all."""
        self.sent: dict[str, str] = {}
        """The versions that the client has received."""
        self.stale: set[str] = set()
        """The names whose resources may differ from these."""
        self.former: set[str] = set()
        """The resources that it keeps from an earlier stream, since this peer is in doubt."""
        self.is_new = True
        """Whether the client waits for a first response, also if that has nothing."""
        self.nonce = ""


class Followers:
    """The clients that follow each service, with the names that they have for it.

    Without it, each change would read the subscriptions of all clients from cold memory.
    """

    def __init__(self) -> None:
        self._clients: dict[tuple[str, str], dict[tuple[XdsClient, str], None]] = {}

    def add(self, kind: str, service: str, client: "XdsClient", name: str) -> None:
        """Note that a client follows a resource."""
        self._clients.setdefault((kind, service), {})[client, name] = None

    def remove(self, kind: str, service: str, client: "XdsClient", name: str) -> None:
        """Note that it no longer does."""
        del self._clients[kind, service][client, name]
        if not self._clients[kind, service]:
            del self._clients[kind, service]

    def tell(self, kind: str, service: str) -> None:
        """Have the followers of a service look at their resources of a type."""
        for client, name in self._clients.get((kind, service), ()):
            client.look_at(kind, (name,))


class XdsClient:
    """A client with a stream, in the older form of the protocol."""

    _nonces = count(1)

    def __init__(
        self,
        stream: GrpcStream,
        resources: Resources,
        followers: Followers,
        grace: RestartGrace,
        refused: Callable[["XdsClient", str, str], None],
    ) -> None:
        """`refused` is called with the type and the reason when the client refuses resources.

        Raises `HttpError` for an unknown token.
        """
        self.address = stream.call.client.address
        self.node = ""
        self.kinds: dict[str, Subscription] = {}
        self._place = ClientLocality()
        self._has_begun = False
        self._token = ""
        self._caller = stream.call.identify()
        # How many of its names are in each.
        self._namespaces = Counter[str]()
        self._needs_listing = False
        self._listing: Listing | None = None
        self._waiting = trio.CancelScope()
        self._is_woken = False
        self._stream = stream
        self._resources = resources
        self._pace = resources.pace
        self._followers = followers
        self._grace = grace
        self._refused = refused

    async def serve(self) -> None:
        """Serve the stream until it ends; raises `HttpError`, `BadInput` or `DecodeError`."""
        pause = _FIRST_WITHIN
        try:
            while True:
                message: bytes | None = b""
                with trio.move_on_after(_MOMENT if self._is_woken else pause) as self._waiting:
                    message = await anext(self._stream, None)
                if message is None:
                    return
                self._is_woken = False
                await self._pace.step()
                if not self._waiting.cancelled_caught:
                    await self._read(message)
                elif not self._has_begun:
                    self._require_caller()
                self._check_rights()
                await self._update()
                is_in_doubt = any(each.former for each in self.kinds.values())
                pause = LOOK_AGAIN if is_in_doubt or self._caller.scopes is not EVERYTHING else inf
        finally:
            with trio.CancelScope(shield=True):
                for kind, known in self.kinds.items():
                    await self._drop(kind, known, list(known.names))

    def look_at(self, kind: str, names: Iterable[str]) -> None:
        """Send these resources soon, if they have changed."""
        self.kinds[kind].stale.update(names)
        self._needs_listing |= kind != ENDPOINTS
        self.wake()

    def wake(self) -> None:
        """Check the client's rights soon, and send what is stale."""
        if self._has_begun:
            self._is_woken = True
            self._waiting.cancel()

    # Rights

    def _require_caller(self) -> None:
        """Raise 401 or 403 unless the client may read some namespace."""
        self._caller = self._stream.call.identify(self._token)
        require_reading(self._caller, (ALL_NAMESPACES,))

    def _check_rights(self) -> None:
        self._caller = self._stream.call.identify(self._token)
        if self._has_begun:
            require_reading(self._caller, self._namespaces or (self._place.namespace,))

    # Requests

    async def _read(self, message: bytes) -> None:
        if not is_small(message):
            self._require_caller()
        await check_size(message, self._pace)
        await self._hear(message)

    async def _hear(self, message: bytes) -> None:
        request: Any = DiscoveryRequest.FromString(message)
        kind, known = request.type_url, self._read_subscription(request)
        if known is None or (request.response_nonce and request.response_nonce != known.nonce):
            return  # another type, or the answer to an older response
        names = set(request.resource_names)
        is_first = not request.response_nonce
        if not names and (is_first or _EVERYTHING in known.names):
            names = {_EVERYTHING}
        await self._follow(kind, known, names)
        # A client that has connected again has everything already, perhaps from another peer; it
        # waits for an answer nevertheless.
        known.is_new = is_first
        if is_first and request.version_info and kind == ENDPOINTS:
            known.former = set(known.names)

    def _read_subscription(self, request: Any) -> Subscription | None:
        """Read what all requests have; return the subscription, or None for an unknown type."""
        if request.HasField("node"):
            self._read_node(request.node)
        self._has_begun = True
        if not self._caller.scopes:
            self._require_caller()
        if request.type_url not in KINDS:
            return None
        if request.HasField("error_detail"):
            self._refused(self, request.type_url, request.error_detail.message)
        return self.kinds.setdefault(request.type_url, Subscription())

    def _read_node(self, node: Any) -> None:
        """Read who the client is; raises `BadInput` for a namespace that cannot exist."""
        namespace = one_namespace([_text_in(node, "namespace")])
        if not self._has_begun:
            self.node = shorten(node.id)
            # An instance's zone is shorter, so a longer one differs also when it is cut.
            self._place = ClientLocality(shorten(node.locality.zone), namespace)
            # gRPC's own clients can send no header with a token.
            self._token = _text_in(node, "token")
        elif namespace and namespace != self._place.namespace:
            raise HttpError(400, "A stream has the namespace of its first request; begin another.")

    async def _follow(self, kind: str, known: Subscription, names: set[str]) -> None:
        """Follow exactly these names from now on."""
        if kind not in _WHOLE:
            names.discard(_EVERYTHING)
        if names == known.names.keys():
            return
        check_names(names)
        await self._drop(kind, known, known.names.keys() - names)
        for name in names - known.names.keys():
            await self._pace.step()
            is_listed = name == _EVERYTHING or (kind, name) in _LISTED
            namespace = self._place.namespace
            service = f"{namespace}/" if is_listed else service_of(name, namespace)
            known.names[name] = service
            known.stale.add(name)
            self._followers.add(kind, service, self, name)
            self._namespaces[split_name(service)[0]] += 1
            check_namespaces(self._namespaces)
        self._needs_listing |= kind != ENDPOINTS

    async def _drop(self, kind: str, known: Subscription, names: Iterable[str]) -> None:
        for name in names:
            await self._pace.step()
            service = known.names.pop(name)
            self._followers.remove(kind, service, self, name)
            namespace, _ = split_name(service)
            self._namespaces[namespace] -= 1
            if not self._namespaces[namespace]:
                del self._namespaces[namespace]
            if _EVERYTHING not in known.names:
                known.sent.pop(name, None)
                known.former.discard(name)

    # Responses

    async def _update(self) -> None:
        """Send the resources that have changed."""
        if any(each.former for each in self.kinds.values()) and self._grace.is_sure():
            for each in self.kinds.values():
                each.stale |= each.former
                each.former = set()
            self._needs_listing = True
        if self._needs_listing:
            self._needs_listing = False
            await self._renew_listing()
        for kind in KINDS:
            known = self.kinds.get(kind)
            if known is None or not (known.stale or known.is_new):
                continue
            if kind != ROUTE or known.is_new or not self._lacks_canary():
                await self._update_kind(kind, known)

    async def _renew_listing(self) -> None:
        """Get the services of the namespace; clusters and route are made from the same ones."""
        wanted = [
            (known, name)
            for kind, name in _LISTED
            if (known := self.kinds.get(kind)) is not None and name in known.names
        ]
        if not wanted:
            return
        found = await self._resources.listing(self._place.namespace)
        if CLUSTER in self.kinds:
            found = await self._resources.widen(found, self.kinds[CLUSTER].former)
        if self._listing is None or not (found is self._listing or found.equals(self._listing)):
            self._listing = found
            for known, name in wanted:
                known.stale.add(name)

    async def _update_kind(self, kind: str, known: Subscription) -> None:
        stale, known.stale = known.stale, set()
        is_new, known.is_new = known.is_new, False
        names: Mapping[str, object] = known.names
        if _EVERYTHING in names:
            listed = self._listing.clusters if kind == CLUSTER and self._listing else {}
            names = {name: None for name in (*listed, *names) if name != _EVERYTHING}
            # The content of a cluster never changes.
            stale |= names.keys() if is_new else names.keys() - known.sent.keys()
        changed, size = {}, 0
        for name in sorted(stale & names.keys()):
            await self._pace.step()
            if kind == ENDPOINTS and name in known.former:
                if self._grace.covers(known.names[name]):
                    continue
                known.former.discard(name)
            found = await self._get(kind, name)
            if known.sent.get(name) != found.version:
                changed[name] = found
                check_answer(size := size + found.size)
        gone = known.sent.keys() - names.keys() if is_new or kind == CLUSTER else set()
        if changed or gone or (is_new and not (kind == ENDPOINTS and known.former)):
            known.nonce = str(next(self._nonces))
            response = await self._respond(kind, known.nonce, names, changed, gone)
            await self._pace.step()
            self._stream.send(response.SerializeToString())
            known.sent.update({name: each.version for name, each in changed.items()})
            for name in gone:
                del known.sent[name]

    async def _get(self, kind: str, name: str) -> Resource:
        if (kind, name) != (ROUTE, ALL_SERVICES):
            return self._resources.get(kind, name, self._place)
        assert self._listing is not None, "it is renewed first"
        found = await self._resources.route(self._listing)
        await self._pace.step()  # all clients have waited for it
        return found

    def _lacks_canary(self) -> bool:
        """Whether requests would fail that a new route leads to a canary.

        Envoy uses a new cluster only when it has the cluster's endpoints.
        """
        clusters, endpoints = self.kinds.get(CLUSTER), self.kinds.get(ENDPOINTS)
        if clusters is None or _EVERYTHING not in clusters.names:
            return False  # gRPC keeps the calls until then
        known = () if endpoints is None else endpoints.sent
        return any(each.endswith(CANARY) and each not in known for each in clusters.sent)

    async def _respond(
        self,
        kind: str,
        nonce: str,
        names: Iterable[str],
        changed: Mapping[str, Resource],
        _: Iterable[str],
        /,
    ) -> Any:
        response = DiscoveryResponse(version_info=nonce, type_url=kind, nonce=nonce)
        for name in names if kind in _WHOLE else changed:
            await self._pace.step()
            response.resources.append((changed.get(name) or await self._get(kind, name)).packed)
        return response


class DeltaXdsClient(XdsClient):
    """A client with a stream, in the newer form of the protocol."""

    async def _hear(self, message: bytes) -> None:
        request: Any = DeltaDiscoveryRequest.FromString(message)
        kind, known = request.type_url, self._read_subscription(request)
        if known is None:
            return
        wanted = set(request.resource_names_subscribe)
        unwanted = set(request.resource_names_unsubscribe)
        if known.is_new:
            wanted = wanted or {_EVERYTHING}
        elif not wanted and not unwanted:
            return
        await self._follow(kind, known, (known.names.keys() | wanted) - unwanted)
        if known.is_new:
            await self._believe(kind, known, request.initial_resource_versions)
            return
        for name in wanted | unwanted:
            # The client has dropped it, or wants it again.
            known.sent.pop(name, None)
            known.former.discard(name)
        known.stale |= wanted & known.names.keys()

    async def _believe(self, kind: str, known: Subscription, versions: Mapping[str, str]) -> None:
        """Note what the client has from an earlier stream."""
        check_names(versions)
        keeps_clusters = kind == CLUSTER and _EVERYTHING in known.names
        for name in versions:
            await self._pace.step()
            known.sent[name] = versions[name][:_VERSION_LENGTH]
            service = service_of(name)
            is_own = keeps_clusters and split_name(service)[0] == self._place.namespace
            if (is_own and self._grace.covers(service)) or (
                kind == ENDPOINTS and name in known.names
            ):
                known.former.add(name)

    async def _respond(
        self,
        kind: str,
        nonce: str,
        _: Iterable[str],
        changed: Mapping[str, Resource],
        gone: Iterable[str],
        /,
    ) -> Any:
        response = DeltaDiscoveryResponse(
            type_url=kind, nonce=nonce, removed_resources=sorted(gone)
        )
        for name, found in changed.items():
            await self._pace.step()
            response.resources.add(name=name, version=found.version, resource=found.packed)
        return response


def _text_in(node: Any, key: str) -> str:
    """Return a text of a node's metadata; empty if there is none."""
    value = node.metadata.fields.get(key)
    if value is not None and value.WhichOneof("kind") not in {"string_value", "null_value"}:
        raise HttpError(400, f"The {key} in the metadata of a node must be text.")
    return "" if value is None else str(value.string_value)
