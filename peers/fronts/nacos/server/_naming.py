"""Nacos' services, for HTTP and gRPC: registrations, lists, and beats.

An instance lives with the connection of its client, or with its beats, or it is persistent.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple
from zlib import crc32

import trio

from gossamer.peers.fronts.nacos.codec import (
    DEFAULT_GROUP,
    PUBLIC,
    endpoint_of,
    full_name,
    holder_of,
    is_persistent,
    read_instance,
    registry_name,
    show_host,
    silence_of,
    split_name,
)
from gossamer.peers.model import (
    IMPORT,
    BadInput,
    Canary,
    GossamerError,
    Instance,
    Lookup,
    NotFound,
    Registration,
    full_name as name_in_registry,
    split_name as split_namespace,
)
from gossamer.peers.model.api import BoundedMap, Catalog, register_lasting
from gossamer.peers.model.last_resorts import (
    LAST_RESORT,
    WEIGHT_0,
    canary_of,
    last_resorts,
    may_have_last_resorts,
)

from ._change_callbacks import Subscribers
from ._ephemeral_instances import EphemeralInstances, Store

# In seconds.
_TICK = 1.0
_LOOK_EVERY = 5.0
# Instances that are looked at in one slice.
_SLICE = 2000
# Services whose lists are kept; others are made anew for each answer.
_LISTS = 2048
# In place of an instance that cannot be shown.
_HIDDEN: Mapping[str, Any] = {"enabled": False}
# In milliseconds: how often clients ask for a list that is not pushed to them.
_CACHE_MILLIS = 10_000


class Service(NamedTuple):
    """A service as Nacos names it."""

    namespace: str
    """Empty for the default one."""
    group: str
    """`DEFAULT_GROUP` if the client gave none."""
    name: str

    def in_registry(self) -> str:
        """Return its full name in the registry, with its namespace."""
        namespace = "" if self.namespace == PUBLIC else self.namespace
        return name_in_registry(registry_name(self.group, self.name), namespace)


class _Listed(NamedTuple):
    """The hosts of a service, as they were at one index of the registry."""

    found: Lookup
    hosts: Sequence[Mapping[str, Any]]
    protect: float
    """The protect threshold."""
    time_ms: int
    """The lowest `lastRefTime` of this state."""
    canary: Canary | None
    may_have_last_resorts: bool

    def ranked(self, clusters: Collection[str] = ()) -> list[Mapping[str, Any]]:
        """Return the hosts of some clusters, or of all; last resorts among them are unhealthy."""
        selected = [
            (instance, host)
            for instance, host in zip(self.found, self.hosts, strict=True)
            if host is not _HIDDEN and (not clusters or host["clusterName"] in clusters)
        ]
        if not self.may_have_last_resorts:
            return [host for _, host in selected]
        reasons = nacos_last_resorts((instance for instance, _ in selected), self.canary)
        # Clients keep one host for each address, so a last resort must not hide its successor.
        taken = {host["instanceId"] for instance, host in selected if instance.id not in reasons}
        return [
            _with_rank(host, reasons.get(instance.id))
            for instance, host in selected
            if instance.id not in reasons or host["instanceId"] not in taken
        ]


def nacos_last_resorts(instances: Iterable[Instance], canary: Canary | None) -> dict[str, str]:
    """As `last_resorts`; Nacos' clients never call an instance of weight 0, so it needs no mark."""
    with_port = [instance for instance in instances if instance.port]
    with_weight = [instance for instance in with_port if instance.weight]
    reasons = last_resorts(with_port, canary, [with_weight], is_cached=True)
    return {key: reason for key, reason in reasons.items() if reason != WEIGHT_0}


def _with_rank(host: Mapping[str, Any], reason: str | None) -> Mapping[str, Any]:
    if reason is None:
        return host
    return {**host, "healthy": False, "metadata": {**host["metadata"], LAST_RESORT: reason}}


def _protected(hosts: list[Mapping[str, Any]], threshold: float) -> list[Mapping[str, Any]] | None:
    """Return the hosts as healthy if too few are: calls to all harm less than overloading these.

    Last resorts do not count and stay unhealthy; Nacos would have removed those of a vanished host.
    """
    health = [host["healthy"] for host in hosts if LAST_RESORT not in host["metadata"]]
    if all(health) or sum(health) / len(health) > threshold:
        return None
    return [{**host, "healthy": LAST_RESORT not in host["metadata"]} for host in hosts]


def store_instance(catalog: Catalog, wanted: Registration) -> Instance:
    """Register an instance; one without a lease is to outlive this peer."""
    if wanted.ttl is None:
        return register_lasting(catalog, wanted)
    return catalog.register_or_replace(wanted)[0]


class Naming:
    """The services of the mesh as clients of Nacos see them."""

    def __init__(
        self,
        catalog: Catalog,
        *,
        own: Catalog | None = None,
        protect: Callable[[Service], float] = lambda _: 0.0,
        store: Store = store_instance,
        lost: Callable[[Instance], None] = lambda _: None,
    ) -> None:
        """`catalog` checks the rights of the present caller; `own` is for work between requests.

        `protect` returns the protect threshold of a service, and `store` registers an instance.
        `lost` is called with each instance that has ended with its connection.
        """
        self._catalog = catalog
        self._protect = protect
        self._own = own or catalog
        self._subscribers = Subscribers[str]()
        self._lives = EphemeralInstances(self._own, store, lost, self._subscribers)
        self._register = store
        self._listed = BoundedMap[str, _Listed](_LISTS)
        self._latest_ms = 0
        # The namespaces with instances that send their beats to this peer.
        self._beaten = {""}

    # Changes

    def register(
        self, service: Service, wanted: Mapping[str, object], *, holder: str | None
    ) -> None:
        """Register an instance as clients write it; `holder` is the connection that it lives with.

        A holder has one instance of a service: another registration replaces it. Without a holder
        the instance lives with its beats, or is persistent if `ephemeral` is false.
        Raises `BadInput` with Nacos' sentence, and the errors of `register_or_replace`.
        """
        if holder is None:
            self._store(self._read(service, wanted, ""))
        else:
            self.replace(service, [wanted], holder=holder)

    def replace(
        self, service: Service, wanted: Sequence[Mapping[str, object]], *, holder: str
    ) -> None:
        """Register instances in place of all others that the connection has of this service."""
        for _ in self.replacing(service, wanted, holder=holder):
            pass

    def replacing(
        self, service: Service, wanted: Iterable[Mapping[str, object]], *, holder: str
    ) -> Iterator[None]:
        """As `replace`, with a step for each instance."""
        name, mark = service.in_registry(), self._lives.mark(holder)
        # All are checked before the first one changes anything.
        found = []
        for each in wanted:
            found.append(self._read(service, each, mark))
            yield
        former = self._lives.of(holder, name)
        taken: dict[str, int] = {}
        for sent in found:
            registration = self._with_free_id(sent, mark, taken)
            place = name, self._store(registration).id
            former.discard(place)
            if registration.ttl is not None:
                self._lives.keep(holder, place, registration)
            yield
        for place in former:
            self._lives.end(holder, place, self._catalog)
            yield

    def _with_free_id(self, wanted: Registration, mark: str, taken: dict[str, int]) -> Registration:
        """Return a registration that replaces no other one of its batch, nor of another cluster.

        `taken` counts the ids of the batch.
        """
        usual, cluster = str(wanted.id), endpoint_of(wanted).cluster
        longer = f"{usual}-{crc32(cluster.encode(errors='replace')):08x}"
        chosen = usual
        with suppress(NotFound):
            found = self._own.find(wanted.full_name, usual)
            is_other = usual in taken or holder_of(found) not in {"", mark}
            if is_other and endpoint_of(found).cluster != cluster:
                chosen = longer
        count = taken[chosen] = taken.get(chosen, 0) + 1
        chosen += f"-{count}" if count > 1 else ""
        return wanted if chosen == usual else replace(wanted, id=chosen)

    def holds(self, holder: str, service: Service) -> bool:
        """Whether a connection has instances of a service."""
        return bool(self._lives.of(holder, service.in_registry()))

    def _read(self, service: Service, wanted: Mapping[str, object], mark: str) -> Registration:
        found = read_instance(service.in_registry(), wanted, holder=mark)
        # As in Nacos, a service is ephemeral or persistent as a whole.
        others = self._own.lookup(found.full_name, all=True, portless=True)
        other = next((each for each in others if each.source == "nacos"), None)
        if other is not None and is_persistent(other) == (found.ttl is not None):
            kinds = ("persistent", "ephemeral") if found.ttl else ("ephemeral", "persistent")
            raise BadInput(
                "ephemeral",
                f"errCode: 400, errMsg: Current service {full_name(service.group, service.name)}"
                f" is {kinds[0]} service, can't register {kinds[1]} instance. ",
            )
        return found

    def _store(self, wanted: Registration) -> Instance:
        instance = self._register(self._catalog, wanted)
        if wanted.ttl is not None:
            self._beaten.add(wanted.namespace or "")
        return instance

    def deregister(
        self, service: Service, wanted: Mapping[str, object], *, holder: str | None
    ) -> None:
        """End an instance, if there is one.

        A connection ends what it has of this service, whatever address is given, and nothing else.
        """
        name = service.in_registry()
        if holder is not None:
            self.replace(service, (), holder=holder)
            return
        sent = read_instance(name, wanted)
        try:
            found = self._own.find(name, str(sent.id))
            is_meant = is_persistent(found) == (sent.ttl is None) and not holder_of(found)
        except NotFound:
            is_meant = sent.ttl is None  # it may be away with its peer, and return
        if is_meant:
            with suppress(NotFound):
                self._catalog.deregister(name, str(sent.id))

    def has(self, service: Service, wanted: Mapping[str, object]) -> bool:
        """Whether this peer knows an instance."""
        name = service.in_registry()
        with suppress(NotFound):
            self._own.find(name, str(read_instance(name, wanted).id))
            return True
        return False

    def beat(self, service: Service, beat: Mapping[str, object], *, is_full: bool) -> int | None:
        """Renew an instance that lives with its beats, and return its interval in milliseconds.

        An unknown instance is registered if the beat is a full one; else the result is None, and
        the client registers it again.
        """
        if not beat.get("ip"):
            return None
        name = service.in_registry()
        sent = read_instance(name, beat)
        try:
            found = self._own.find(name, str(sent.id))
            if found.source == IMPORT:
                raise NotFound("the client must register it here")
            self._catalog.heartbeat(name, found.id)
            self._beaten.add(sent.namespace or "")
        except NotFound:
            if not is_full:
                return None
            found = self._store(sent)
        if found.own_status == "DOWN" and found.ttl is not None:
            self._catalog.report(name, found.id, "UP")
        return int(show_host(found)["instanceHeartBeatInterval"])

    def release(self, holder: str) -> None:
        """End the instances of a connection that has ended, unless they were registered anew.

        Do not call it because this peer stops, but `abandon`.
        """
        for _ in self.releasing(holder):
            pass

    def releasing(self, holder: str) -> Iterator[None]:
        """As `release`, with a step for each instance."""
        return self._lives.releasing(holder)

    def abandon(self, holder: str) -> None:
        """Renew the instances of a connection no more, so that they stay for their lease."""
        self._lives.abandon(holder)

    async def mark_silent_instances(self) -> None:
        """Set instances to `DOWN` that have sent no beats for too long."""
        seen = 0
        for namespace in list(self._beaten):
            services = self._own.services(namespace)
            if namespace and not services:
                self._beaten.discard(namespace)
            for service in services:
                found = self._own.lookup(service.name, all=True, portless=True)
                for each in found:
                    if each.source == "nacos" and each.ttl and each.own_status == "UP":
                        self._mark_if_silent(each)
                seen += len(found)
                if seen > _SLICE:
                    seen = 0
                    await trio.lowlevel.checkpoint()

    def _mark_if_silent(self, instance: Instance) -> None:
        if holder_of(instance):
            return
        place = instance.service, instance.id
        silence = self._own.silence(*place)
        if silence is not None and silence > silence_of(instance):
            with suppress(GossamerError):
                self._own.report(*place, "DOWN", output="it has sent no beat in time")

    # Lists

    def show(
        self, service: Service, *, clusters: str = "", healthy_only: bool = False
    ) -> dict[str, object]:
        """Return `serviceInfo` as gRPC has it; HTTP changes `name`.

        Clients ignore a list that is no later than their own, which may be from another peer. So
        `lastRefTime` is the time of the response, as in Nacos, and each change raises it.
        """
        listed = self._list(service)
        wanted = {each.strip() for each in clusters.split(",")} - {""}
        hosts = [host for host in listed.ranked(wanted) if host["enabled"]]
        is_protected = False
        if healthy_only:
            hosts = [host for host in hosts if host["healthy"]]
        elif listed.protect and (protected := _protected(hosts, listed.protect)):
            is_protected = True
            hosts = protected
        return {
            "name": service.name,
            "groupName": service.group,
            "clusters": clusters,
            "cacheMillis": _CACHE_MILLIS,
            "hosts": hosts,
            "lastRefTime": max(listed.time_ms, self._now_ms()),
            "checksum": "",
            "allIps": False,
            "reachProtectionThreshold": is_protected,
            "valid": True,
        }

    def _now_ms(self) -> int:
        """Return a timestamp that does not fall when the clock is set back."""
        self._latest_ms = max(self._latest_ms, round(self._own.condition().time * 1000))
        return self._latest_ms

    def _show(self, instance: Instance) -> Mapping[str, Any]:
        try:
            return show_host(instance)
        except Exception as error:  # noqa: BLE001 - one instance must not hide the others
            self._own.set_aside(instance, error, by="nacos")
            return _HIDDEN

    def hosts(self, service: Service) -> Sequence[Mapping[str, Any]]:
        """Return all instances of a service, also the disabled ones."""
        return self._list(service).ranked()

    def _list(self, service: Service) -> _Listed:
        name = service.in_registry()
        found, last = self._catalog.lookup(name, all=True, portless=True), self._listed.get(name)
        protect = self._protect(service)
        if last is not None and (last.found.index, last.protect) == (found.index, protect):
            return last
        time_ms = self._now_ms() + 1  # later than a response in this millisecond
        if last is not None:
            time_ms = max(time_ms, last.time_ms + 1)
        # The registry has the same objects for unchanged instances.
        known = {} if last is None else dict(zip(map(id, last.found), last.hosts, strict=True))
        hosts = []
        for each in found:
            host = known.get(id(each))
            if host is None:
                time_ms = max(time_ms, round(each.updated_at * 1000) + 1)
                host = self._show(each)
            hosts.append(host)
        canary = canary_of([self._own.traffic(name)])
        is_ranked = may_have_last_resorts(found, canary)
        listed = _Listed(found, hosts, protect, time_ms, canary, is_ranked)
        self._listed.keep(name, listed)
        return listed

    def names(self, namespace: str, group: str, *, page: int, size: int) -> tuple[int, list[str]]:
        """Return how many services a group has, and the names of one page, from page 1 on."""
        group = group or DEFAULT_GROUP
        services = self._catalog.services("" if namespace == PUBLIC else namespace)
        places = (split_name(split_namespace(each.name)[1]) for each in services)
        found = [name for its_group, name in places if its_group == group]
        first = max(page - 1, 0) * size
        return len(found), found[first : first + size]

    # Changes of services

    def subscribe(self, service: Service, changed: Callable[[], None]) -> Callable[[], None]:
        """Call `changed` after each change of a service; the result ends that."""
        return self._subscribers.add(service.in_registry(), changed)

    async def follow(self) -> None:
        """Tell subscribers of changes, and keep instances alive, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_alive)
            while True:
                await self._subscribers.wait(until_some=True)
                async with trio.open_nursery() as following:
                    following.start_soon(self._follow)
                    await self._subscribers.wait(until_some=False)
                    following.cancel_scope.cancel()

    async def _follow(self) -> None:
        # One watch, however many namespaces clients name. It begins with the present state, so
        # that nothing is missed.
        watch = self._own.watch_names()
        try:
            async for service in watch:
                self._subscribers.tell(service)
        finally:
            watch.close()

    async def _keep_alive(self) -> None:
        look_at = trio.current_time() + _LOOK_EVERY
        while True:
            await trio.sleep(_TICK)
            while self._lives.renew_some():
                await trio.lowlevel.checkpoint()
            now = trio.current_time()
            # After a stop of this process, the beats that queue up come first.
            if look_at <= now < look_at + _LOOK_EVERY:
                await self.mark_silent_instances()
            if look_at <= now:
                look_at = now + _LOOK_EVERY
