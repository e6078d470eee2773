"""Tells all clients what has changed, several changes at a time."""

import logging
from collections import Counter
from contextlib import closing

import trio
from google.protobuf.message import DecodeError

from gossamer.peers.model import FAILOVER, RULE_KEYS, BadInput, one_name, ruled_service, split_name
from gossamer.peers.model.api import Catalog, KeyValueAccess, unguarded
from gossamer.peers.system.grpc import GrpcStream
from gossamer.peers.system.http import HttpError, shorten

from ._before_join import serve_before_join
from ._client_streams import DeltaXdsClient, Followers, XdsClient
from ._encoding import CLUSTER, ENDPOINTS, LISTENER, ROUTE
from ._requests import no_request
from ._resources import Resources
from ._restart_grace import RestartGrace
from ._virtual_hosts import HOSTS

_log = logging.getLogger("gossamer.xds")

# In seconds: the first change goes at once, and those that follow in this time go together.
_GATHERED = 0.02


class Discovery:
    """The clients of this peer, and the resources that they follow."""

    def __init__(self, catalog: Catalog, keys: KeyValueAccess) -> None:
        """`keys` have the traffic rules, whose changes clients need too."""
        self.counts = Counter[str]()
        self._catalog = catalog
        self._keys = keys
        self._grace = RestartGrace(catalog)
        self._resources = Resources(catalog, keys, self.counts, self._tell_listed)
        self._clients: dict[XdsClient, None] = {}
        self._followers = Followers()

    async def converse(self, stream: GrpcStream, *, has_changes: bool, only: str = "") -> None:
        """Serve a client until its stream ends; `only` is the type of a stream that has one."""
        make = DeltaXdsClient if has_changes else XdsClient
        client = make(
            stream, self._resources, self._followers, self._grace, self._note_refusal, only
        )
        self._clients[client] = None
        self.counts["xds_clients"] += 1
        try:
            if self._catalog.condition().answers:
                await client.serve()
            else:
                await serve_before_join(stream, self._catalog, has_changes=has_changes)
        except DecodeError:
            raise no_request() from None
        except BadInput as error:
            raise HttpError(400, str(error)) from None
        finally:
            del self._clients[client]
            self.counts["xds_clients"] -= 1

    def check_rights(self) -> None:
        """End the streams whose tokens no longer allow them, soon."""
        for client in self._clients:
            client.wake()

    def _note_refusal(self, client: XdsClient, kind: str, reason: str) -> None:
        self.counts["xds_rejected"] += 1
        name = kind.rpartition(".")[2]
        _log.warning(
            "%s at %s refuses a %s: %s", client.node or "a client", client.address, name,
            shorten(reason, 500), extra={"kind": ("Rejected", client.node, name)},
        )  # fmt: skip

    async def follow(self) -> None:
        """Send changes to the clients that they concern, until cancelled."""
        # If this starts again, they may have missed changes.
        self._resources.listings.forget_notes()
        for client in self._clients:
            for kind, known in client.kinds.items():
                client.look_at(kind, known.names)
        async with trio.open_nursery() as nursery:
            for prefix in RULE_KEYS:
                nursery.start_soon(self._follow_rules, prefix)
            nursery.start_soon(self._follow_accepted_losses)
            await self._follow_services()

    async def _follow_accepted_losses(self) -> None:
        """They empty kept pools, and may change no lookup."""
        with closing(unguarded(self._catalog).watch_events(kind="peer", last=0)) as history:
            async for event in history:
                if event.service is not None:
                    self._followers.tell(ENDPOINTS, event.service)

    async def _follow_rules(self, prefix: str) -> None:
        watch = self._keys.watch(prefix)
        try:
            async for found in watch:
                service = one_name(ruled_service(found.key))
                self._followers.tell(ENDPOINTS, service)
                self._followers.tell(ROUTE, service)
                if self._resources.listings.note(service):
                    self._tell_listed(split_name(service)[0])
        finally:
            watch.close()

    async def _follow_services(self) -> None:
        watch = unguarded(self._catalog).watch_names(region=FAILOVER)
        try:
            async for first in watch:
                changed = {first, *iter(watch.take, None)}
                listed = set()
                for service in sorted(changed):
                    await self._resources.pace.step()
                    self._followers.tell(ENDPOINTS, service)
                    if ":" in service:  # without this service, its name means a port of another
                        self._followers.tell(LISTENER, service)
                    if self._resources.listings.note(service):
                        listed.add(split_name(service)[0])
                for namespace in sorted(listed):
                    self._tell_listed(namespace)
                await trio.sleep(_GATHERED)
        finally:
            watch.close()

    def _tell_listed(self, namespace: str) -> None:
        """Tell those who follow all services of a namespace that one is new, gone or ruled."""
        self._followers.tell(CLUSTER, f"{namespace}/")
        self._followers.tell(ROUTE, f"{namespace}/")
        self._followers.tell(HOSTS, f"{namespace}/")
