"""Follows the services of a Nacos cluster, by its HTTP interface.

Version 3 has switched off many routes of version 2. So lists of everything are asked for at one
path after the other, until the server has one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from functools import partial
from typing import Any, TypeVar

import trio

from gossamer.peers.fronts.nacos.codec import full_name, read_instance, registry_name, split_name
from gossamer.peers.model import IMPORT, BadInput, KnownStatus, Registration
from gossamer.peers.runtime.sources import Api, ApiRefusal, ApiStream, ApiUnavailable
from gossamer.peers.system.inputs import Credentials, Json, query_of

from ._eureka import RegistryUnavailable
from ._listed_instances import ForeignEntry, Key
from ._polling import RegistryServers, WholeListing, ask_all

# In seconds: how late an answer may be.
_LATE = 15.0
# In seconds: how long a server waits for a changed configuration.
_WAIT = 30
WHOLE = {"pageNo": 1, "pageSize": 100_000}
"""One page of everything: an entry could move from one page to the other between two requests."""
# Requests a second: the port of each stays taken for a minute.
_FREQUENCY = 300
# The statuses of a path that a server does not have, or has switched off.
_ABSENT = frozenset({404, 410, 501})

T = TypeVar("T")
Form = Mapping[str, str]


class NacosServers:
    """Calls the servers of one cluster, beginning with the one that answered last."""

    def __init__(
        self, addresses: Iterable[str], access: Credentials, user: Form | None, namespace: str
    ) -> None:
        """`user` has a `username` and a `password`.

        Raises ValueError with a sentence about the wrong address, or about a file of `access`.
        """
        self.namespace = namespace or None
        self._user = user
        self.peers: set[str] = set()
        """The mesh's own peers as `NAME@ADDRESS`, which must not be copied."""
        self._others: set[Api] = set()
        self._token: Mapping[str, str] = {}
        self._login = trio.Lock()
        kind, example = "a Nacos server", "nacos://10.0.0.5:8848"
        self._apis = RegistryServers(addresses, access, self._headers, kind=kind, example=example)

    @property
    def url(self) -> str:
        """The server that answered last."""
        return self._apis.url

    def _headers(self) -> Mapping[str, str]:
        return {"Long-Pulling-Timeout": str(1000 * _WAIT), **self._token}

    async def ask(
        self,
        *paths: str,
        form: Form | None = None,
        read: Callable[[ApiStream], Awaitable[T]] = ApiStream.document,
    ) -> T:
        """Return the answer at the first path that the server has; raises `RegistryUnavailable`.

        The server may hold a request with a form until there is a change.
        """
        within = _LATE + (0 if form is None else _WAIT)
        return await self._apis.ask(partial(self._try, paths, form, read), within)

    async def _try(
        self,
        paths: Collection[str],
        form: Form | None,
        read: Callable[[ApiStream], Awaitable[T]],
        api: Api,
    ) -> T:
        await self._check(api)
        *earlier, last = (partial(self._call, api, path, form, read) for path in paths)
        for call in earlier:
            try:
                return await call()
            except ApiRefusal as error:
                if error.status not in _ABSENT:
                    raise
        return await last()

    async def _check(self, api: Api) -> None:
        """Raise `ApiUnavailable` for a peer of this mesh, which must not copy itself."""
        if api not in self._others:
            try:
                state = await self._call(api, "v1/console/server/state", None, ApiStream.document)
            except ApiRefusal:  # version 3
                state = {}
            if isinstance(state, dict) and not self.peers.isdisjoint(state.get("members", ())):
                raise ApiUnavailable("it is a peer of this mesh")
            self._others.add(api)

    async def _call(
        self, api: Api, path: str, form: Form | None, read: Callable[[ApiStream], Awaitable[T]]
    ) -> T:
        token = self._token
        try:
            async with api.stream(f"/nacos/{path}", form) as stream:
                return await read(stream)
        except ApiRefusal as error:
            if error.status != 403:
                raise
        if self._user is None:
            raise ApiUnavailable("it wants a user: set NACOS_USERNAME and NACOS_PASSWORD")
        async with self._login:
            if self._token is token:  # it has none yet, or has expired
                await self._log_in(api, self._user)
        async with api.stream(f"/nacos/{path}", form) as stream:
            return await read(stream)

    async def _log_in(self, api: Api, user: Form) -> None:
        try:
            async with api.stream("/nacos/v1/auth/users/login", user) as stream:
                found = await stream.document()
        except ApiRefusal:  # some versions answer a wrong password with 500
            raise ApiUnavailable("it refuses NACOS_USERNAME and NACOS_PASSWORD") from None
        self._token = {"Authorization": f"Bearer {found['accessToken']}"}


class NacosRegistry:
    """Keeps the listing of a Nacos cluster up to date."""

    ahead = 0.0
    life = 0

    def __init__(self, servers: NacosServers, groups: Collection[str]) -> None:
        """Without `groups`, follow the services of all groups."""
        self.listing = WholeListing()
        self._servers = servers
        self._groups = groups
        self._answered: str | None = None
        """The server that gave the last listing; None after a failure."""
        self._reads = 0

    @property
    def url(self) -> str:
        """The server that answers."""
        return self._servers.url

    def service_of(self, key: Key) -> str:
        """Return the name of a service in the mesh."""
        return key[0]

    def read(self, entry: ForeignEntry) -> tuple[Registration, KnownStatus | None]:
        """Return the registration of an instance; Nacos does not list those that are disabled."""
        if "/" in entry.key[0]:
            raise BadInput(
                "service", "the slash in its name would move it into another namespace; rename it"
            )
        return read_instance(entry.key[0], entry.document, source=IMPORT), None

    async def weigh(self) -> None:
        """Do nothing: Nacos finds the silent instances."""

    async def fetch_all(self) -> None:
        """Fetch the present state; raises `RegistryUnavailable`."""
        await self.fetch()

    async def fetch(self) -> None:
        """Fetch the present state; raises `RegistryUnavailable`."""
        before, self._answered = self._answered, None
        try:
            found = await self._read_all()
        except (KeyError, TypeError, AttributeError):
            raise RegistryUnavailable(f"{self.url} is not a Nacos server") from None
        self._answered = self.url
        # Another server, or one that has restarted, may not know all instances yet.
        self.listing.replace(found, is_complete=self._answered == before)

    async def _read_all(self) -> list[ForeignEntry]:
        namespace = {"namespaceId": self._servers.namespace}
        names = await self._names(namespace)
        await trio.sleep(len(names) / _FREQUENCY)
        queries = [query_of({"serviceName": each, **namespace}) for each in sorted(names)]
        paths = [f"v1/ns/instance/list{each}" for each in queries]
        lists: list[Json] = await ask_all([partial(self._servers.ask, path) for path in paths])
        self._reads += 1
        return [
            self._read_entry(registry_name(*split_name(each["name"])), host)
            for each in lists
            # Two clients may have registered the same address: a healthy one counts.
            for host in sorted(each["hosts"], key=lambda host: bool(host["healthy"]))
        ]

    async def _names(self, namespace: Mapping[str, str | None]) -> set[str]:
        """Return the names of all services, with their groups."""
        if not self._groups:
            query = query_of({**WHOLE, "withInstances": "false", **namespace})
            paths = (f"v3/admin/ns/service/list{query}", f"v1/ns/catalog/services{query}")
            answer: Json = await self._servers.ask(*paths)
            listed = answer["data"]["pageItems"] if "data" in answer else answer["serviceList"]
            return {full_name(each["groupName"], each["name"]) for each in listed}
        found = set()
        for group in self._groups:
            query = query_of({**WHOLE, "groupName": group, **namespace})
            answer = await self._servers.ask(f"v1/ns/service/list{query}")
            found |= {full_name(group, name) for name in answer["doms"]}
        return found

    def _read_entry(self, service: str, host: Mapping[str, Any]) -> ForeignEntry:
        """Return a host as an entry; it registered anew if it was missing before, or unhealthy."""
        status = "UP" if host["healthy"] else "DOWN"
        try:
            read = read_instance(service, host)
            name, place = str(read.id), (read.address, read.port)
        except BadInput:  # the copy of the instance reports it
            name, place = str(host["instanceId"]), None
        before = self.listing.entries.get((service, name))
        stays = before is not None and (before.status, status) != ("DOWN", "UP")
        registered = before.registered if before is not None and stays else self._reads
        return ForeignEntry((service, name), status, registered, host, place)
