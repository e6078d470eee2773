"""Follows the containers of an engine.

The source subscribes to events before it lists the containers, so it misses no change in between.
After an event it lists all containers again, and reads the details of new and changed ones.
It also lists them once a minute, since events can be lost.
A stop applies at once, without a list: dockerd removes its socket before it stops its containers.
Some engines, such as Podman 4.3, send no event when the result of a health check changes. So, if a
container has such a check, the source lists the healthy ones every few seconds.
A container that cannot be read keeps its last details, or after a restart its stored instances.
"""

import socket
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple, cast
from urllib.parse import quote

import trio

from gossamer.peers.model import BadInput, Registration, is_loopback
from gossamer.peers.model.api import SourceCatalog
from gossamer.peers.runtime.sources import (
    Api,
    ApiRefusal,
    ApiUnavailable,
    RemoteReconciler,
    RemoteSource,
    SourceInstance,
    Subject,
)
from gossamer.peers.system.log import logger
from gossamer.peers.system.process import name_some

from ._exits import PODMAN_API, Event, Exits, has_ended
from ._inspections import Inspections
from ._options import read_engine
from ._registrator_variables import (
    Unclaimed,
    container_in_id,
    failure_output,
    has_address,
    name_of,
    network_of,
    offers_of,
    share_ports,
    unregistered_names,
    withheld_variables,
)

# The oldest version with the fields used here, as in Docker 19.03 and Podman 3.
_VERSION = 1, 40
_EVENTS = "/events?filters=" + quote('{"type":["container","network"]}')
# Podman lists paused containers only on request.
_RUNNING = "/containers/json?filters=" + quote('{"status":["running","paused"]}')
_HEALTHY = "/containers/json?filters=" + quote('{"health":["healthy"]}')
# In seconds. The engine may start to send events only after the first list.
_LOOK_FIRST = 1.0
_LOOK_EVERY = 60.0
_ASK_HEALTH_EVERY = 5.0
# Other changes wait while the source finds out whether a container has crashed.
_EXIT_TIMEOUT = 5.0
# The start of a container causes several events.
_GATHER = 0.1
# A container that still runs this long after its own stop timeout has ignored the signal.
_STOP_MARGIN = 120.0
# For a container without a limit. If its exit is missed, the stop must still be forgotten.
_MAX_STOP_TIMEOUT = 86400.0
# Events that do not change a container, such as those of each health check.
_IDLE = ("exec", "top", "attach", "detach", "resize", "copy", "archive", "export", "commit")


class _Stop(NamedTuple):
    """A stop signal or an exit, which only an event reveals."""

    started_at: object
    """The `StartedAt` of the run that it ends; None if the container was not known yet."""
    expires_at: float
    has_exited: bool


class ContainerSource(RemoteSource):
    """The services in the containers of one engine."""

    name = "container"
    _inspections: Inspections

    def __init__(self, engine: str, *, peer: str) -> None:
        """Raises `ConfigError` if `engine` is not the URL of one."""
        super().__init__(f"the engine {engine}", peer=peer)
        place, self._options = read_engine(engine)
        self._api = Api(place)
        self._version = ""
        self._exits = Exits(self._api)
        self._host = socket.gethostname()
        # By the containers' ids: the last list, and the details that need not be read again.
        self._containers: dict[str, Mapping[str, Any]] = {}
        self._names: dict[str, str | None] = {}
        self._has_listed = False
        # The names of running containers without details; None for one that the list did not name.
        self._unread = frozenset[str | None]()
        self._unchanged: set[str] = set()
        self._offers: dict[str, tuple[SourceInstance, ...]] = {}
        # Whether a container only keeps the network of others.
        self._keeps: dict[str, bool] = {}
        self._stops: dict[str, _Stop] = {}
        self._changed = trio.Event()
        self._warnings: set[str] = set()

    async def serve(
        self,
        catalog: SourceCatalog,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """As `RemoteSource.serve`."""
        async with trio.open_nursery() as nursery:
            self._inspections = Inspections(nursery, self._inspect, self._wake)
            await super().serve(catalog, task_status=task_status)

    def reload(self) -> None:
        """Read all containers again."""
        self._relist()
        super().reload()

    def _relist(self) -> None:
        self._unchanged.clear()
        self._changed.set()

    # A method, because each pass replaces the event.
    def _wake(self) -> None:
        self._changed.set()

    async def _follow(self, reconciler: RemoteReconciler) -> None:
        """Follow the containers until the stream of events fails."""
        self._unchanged.clear()
        self._keeps.clear()
        # The start of another run may have been missed.
        self._stops = {name: stop for name, stop in self._stops.items() if stop.started_at}
        version = await self._api.get("/version")
        self._version = _choose_version(version)
        self._exits = Exits(self._api, self._version, version)
        async with self._api.stream(self._version + _EVENTS) as events:
            failure: Exception = ApiUnavailable("the event stream was closed")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._keep_listing, reconciler)
                try:
                    while (document := await events.next()) is not None:
                        if (event := Event.read(document)) and not event.action.startswith(_IDLE):
                            await self._handle(event, reconciler)
                except Exception as error:  # noqa: BLE001 - raised below, outside a group
                    failure = error
                nursery.cancel_scope.cancel()
        if isinstance(failure, ApiRefusal):  # it may refuse only the events
            await self._look(reconciler)
        else:
            self._inspections.keep_only(())
        raise failure

    async def _keep_listing(self, reconciler: RemoteReconciler) -> None:
        patience = _LOOK_FIRST
        while True:
            try:
                self._changed = trio.Event()
                await self._look(reconciler)
                self._note(self._describe_unreadable())
                await self._await_change(patience)
                patience = _LOOK_EVERY
            except Exception as error:  # noqa: BLE001 - events must still be read
                self._unchanged.clear()
                await self._back_off(error)

    async def _look(self, reconciler: RemoteReconciler) -> None:
        """Give the reconciler the services of the running containers."""
        with reconciler.listing():
            await self._read_containers(reconciler)
            self._offer_all(reconciler)

    def _describe_unreadable(self) -> str | None:
        problems = [
            f"container {self._names[name] or name[:12]} cannot be read: {error}"
            for name, error in self._inspections.errors().items()
        ]
        return name_some(problems) or None

    async def _read_containers(self, reconciler: RemoteReconciler) -> None:
        self._names = await self._list(_RUNNING)
        self._inspections.keep_only(self._names)
        containers = {}
        for name in self._names:
            container = await self._details(name)
            if container and not has_ended(container):
                containers[name] = container
        unread = self._find_unread(containers)
        missing = self._find_missing(containers, unread, reconciler)
        crashed = [name for name in missing if await self._has_crashed(name)]
        for name in set(crashed) - self._stops.keys():
            reconciler.note_failed(missing[name])
        self._containers, self._unread, self._has_listed = containers, unread, True
        self._unchanged &= self._names.keys()
        self._keeps = {name: keeps for name, keeps in self._keeps.items() if name in self._names}
        self._stops = {name: stop for name, stop in self._stops.items() if self._holds(name, stop)}

    async def _details(self, name: str) -> Mapping[str, Any] | None:
        """Return the present details of a container, or else its last ones."""
        is_current = name in self._unchanged and name in self._containers
        if not is_current and name not in self._inspections.pending:
            self._unchanged.add(name)  # first, since an event may arrive during the request
            await self._inspections.start(name)
        if (details := self._inspections.take(name)) is None:
            return self._containers.get(name)
        if name not in self._unchanged:
            self._changed.set()  # they may be older than the last event
        return details

    def _find_unread(self, containers: Mapping[str, Mapping[str, Any]]) -> frozenset[str | None]:
        """Return the names of the running containers whose ports are unknown."""
        unread = set(self._inspections.pending) - containers.keys()
        unread |= {name for name, details in containers.items() if network_of(details) in unread}
        return frozenset(self._names[name] for name in unread)

    async def _has_crashed(self, name: str) -> bool:
        with trio.move_on_after(_EXIT_TIMEOUT):
            return await self._exits.has_crashed(name)
        return False

    def _find_missing(
        self,
        running: Mapping[str, Mapping[str, Any]],
        unread: Collection[str | None],
        reconciler: RemoteReconciler,
    ) -> dict[str, list[Subject]]:
        """Return the instances whose container has stopped running, by its id or name."""
        if self._has_listed:
            return {
                name: [offer.subject for offer in offers]
                for name, offers in self._offers.items()
                if offers and name not in running and name not in self._stops
            }
        # Those of the peer's earlier life name their containers only in their ids.
        names = {*map(name_of, running.values()), *unread}
        missing: dict[str, list[Subject]] = {}
        for subject in reconciler.registered():
            if (name := container_in_id(subject[1], self._host)) and name not in names:
                missing.setdefault(name, []).append(subject)
        return missing

    def _holds(self, name: str, stop: _Stop) -> bool:
        """Whether a stop still applies, according to the list that was just read."""
        if trio.current_time() >= stop.expires_at:
            return False
        container = self._containers.get(name)
        return container is None or stop.started_at in (None, _started_at(container))

    def _offer_all(self, reconciler: RemoteReconciler) -> None:
        exited = {name for name, stop in self._stops.items() if stop.has_exited}
        containers = {
            name: details for name, details in self._containers.items() if name not in exited
        }
        keepers = [name for name, is_keeper in self._keeps.items() if is_keeper]
        ports, unclaimed = share_ports(containers, keepers)
        self._offers = {}
        left_out: dict[str, str] = {}
        for name, container in containers.items():
            only, stopping = ports.get(name), name in self._stops
            self._offers[name] = tuple(
                offers_of(
                    container, self._host, only=only, options=self._options, stopping=stopping
                )
            )
            left_out |= unregistered_names(container, only, self._options)
        offers, duplicates = self._unique_offers()
        reconciler.may_be_unread = partial(_may_belong, self._unread, self._host)
        reconciler.want([*offers, *map(_unclaimed, unclaimed)], complete=not self._unread)
        reconciler.leave_out(left_out | duplicates)
        warnings = set(self._find_warnings(reconciler.default_address))
        for warning in sorted(warnings - self._warnings):
            extra = {"peer": self._peer, "about": warning, "topic": "containers"}
            logger.warning("%s", warning, extra=extra)
        self._warnings = warnings

    def _unique_offers(self) -> tuple[list[SourceInstance], dict[str, str]]:
        """Return one offer for each id, and the causes for the others.

        Of containers with the same `SERVICE_ID`, the oldest one that is not stopping has it.
        """

        def rank(name: str) -> tuple[bool, str, str]:
            return name in self._stops, str(self._containers[name].get("Created")), name

        offers = []
        holders: dict[Subject, str] = {}
        duplicates = {}
        for name in sorted(self._offers, key=rank):
            container = f"container {name_of(self._containers[name])}"
            for offer in self._offers[name]:
                if (holder := holders.get(offer.subject)) is None:
                    holders[offer.subject] = container
                    offers.append(offer)
                else:
                    service = offer.registration.service
                    duplicates[f"{service} of {container}"] = f"{holder} has the same id"
        return offers, duplicates

    def _find_warnings(self, home: str) -> Iterator[str]:
        is_bridged = any(has_address(container, home) for container in self._containers.values())
        for name, offers in self._offers.items():
            container = self._containers[name]
            if offers and (variables := withheld_variables(container, self._options)):
                yield (
                    f"container {name_of(container)}: not publishing {', '.join(variables)}; to"
                    " publish one as metadata, make it a label, or add env-metadata=NAME to the"
                    " engine's URL"
                )
            if offers and (output := failure_output(container)):
                yield f"container {name_of(container)}: its health check printed: {output}"
            for offer in offers:
                address, port = offer.registration.address, offer.registration.port
                if address is None and is_bridged:
                    yield (
                        f"published ports are registered at {home}, which is this peer's container"
                        " and not the host: add the option address=HOST to the engine's URL"
                    )
                elif address is not None and is_loopback(address):
                    yield (
                        f"container {name_of(container)}: port {port} is bound to {address}, so"
                        " only lookups on this host return it"
                    )

    async def _list(self, path: str) -> dict[str, str | None]:
        """Return the names of the containers at a path of the API, by their ids."""
        listed = await self._api.get(self._version + path)
        try:
            return {str(entry["Id"]): _listed_name(entry) for entry in listed}
        except (KeyError, TypeError) as error:
            raise ApiUnavailable(f"its list has an unexpected format ({error!r})") from None

    async def _inspect(self, name: str) -> Mapping[str, Any]:
        """Return the engine's description of a container; empty if it is not usable."""
        try:
            found = await self._api.get(f"{self._version}/containers/{quote(name)}/json")
        except ApiRefusal as error:
            if error.status == 404:
                return {}  # it has just ended, or not fully started; an event will follow
            raise
        try:
            is_on_host = found["HostConfig"].get("NetworkMode") == "host"
            if (is_on_host or self._options.network is not None) and found.get("Image"):
                found["Config"]["ExposedPorts"] = await self._exposed(found)
            if owner := network_of(found):
                await self._ask_if_keeper(owner)
            list(offers_of(found, self._host, options=self._options))
            unregistered_names(found, None, self._options)
            has_address(found, "")
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            extra = {"peer": self._peer, "about": name, "topic": "containers"}
            logger.error("cannot read container %.12s: %r", name, error, extra=extra)
            return {}
        return cast("Mapping[str, Any]", found)

    async def _exposed(self, container: Mapping[str, Any]) -> Any:
        """Return the exposed ports of a container; Podman 4 has them only at the image."""
        exposed = container["Config"].get("ExposedPorts")
        if exposed:
            return exposed
        try:
            image = await self._api.get(f"{self._version}/images/{quote(container['Image'])}/json")
        except ApiRefusal:  # an image may be removed while its containers run
            return exposed
        return (image.get("Config") or {}).get("ExposedPorts")

    async def _ask_if_keeper(self, name: str) -> None:
        """Only Podman's own API marks the container that keeps the network of a pod."""
        if name not in self._keeps:
            try:
                details = await self._api.get(f"{PODMAN_API}/containers/{quote(name)}/json")
            except ApiRefusal:
                details = {}
            self._keeps[name] = isinstance(details, dict) and details.get("IsInfra") is True

    async def _await_change(self, patience: float) -> None:
        """Return after a change, or when all details must be read again."""
        with trio.move_on_after(patience) as timeout:
            while not self._changed.is_set():
                with trio.move_on_after(_ASK_HEALTH_EVERY) as pause:
                    await self._changed.wait()
                if pause.cancelled_caught and await self._has_turned():
                    return
        if timeout.cancelled_caught:
            self._unchanged.clear()
        await trio.sleep(_GATHER)

    async def _has_turned(self) -> bool:
        """Whether the result of a health check has changed; its container is then read again."""
        said = {
            name: offers[0].status
            for name, offers in self._offers.items()
            if offers and name not in self._stops
        }
        checked = {name: status == "UP" for name, status in said.items() if status is not None}
        if not checked:
            return False
        healthy = set(await self._list(_HEALTHY))
        turned = [name for name, was_healthy in checked.items() if was_healthy != (name in healthy)]
        self._unchanged.difference_update(turned)
        return bool(turned)

    async def _handle(self, event: Event, reconciler: RemoteReconciler) -> None:
        """Apply a stop, and have the container of an event read again."""
        name = event.container
        self._unchanged.discard(name)
        if event.is_exit:
            offers = self._offers.get(name)
            if offers and name not in self._stops and await self._exits.is_crash(event):
                reconciler.note_failed(offer.subject for offer in offers)
            self._stop(name, reconciler, has_exited=True)
            if name in self._inspections.pending:
                self._changed.set()
            return
        if self._exits.is_stop_request(event, self._containers.get(name, {})):
            self._stop(name, reconciler, has_exited=False)
        elif event.action in ("start", "restart") and self._stops.pop(name, None) is not None:
            self._containers.pop(name, None)  # these are the details of the run that has stopped
        self._changed.set()

    def _stop(self, name: str, reconciler: RemoteReconciler, *, has_exited: bool) -> None:
        container = self._containers.get(name, {})
        timeout = 0.0 if has_exited else _stop_timeout(container)
        expires_at = trio.current_time() + timeout + _STOP_MARGIN
        self._stops[name] = _Stop(_started_at(container), expires_at, has_exited)
        if name in self._containers:
            self._offer_all(reconciler)
        if has_exited:
            self._containers.pop(name, None)


def _listed_name(entry: Mapping[str, Any]) -> str | None:
    # Docker also lists the aliases of links, as `/other/alias`.
    names = (str(name).removeprefix("/") for name in entry.get("Names") or ())
    return next((name for name in names if "/" not in name), None)


def _may_belong(containers: Collection[str | None], host: str, subject: Subject) -> bool:
    """Whether an instance may be of a container with one of these names; only default ids tell."""
    name = container_in_id(subject[1], host)
    return name is None or name in containers or None in containers


def _started_at(container: Mapping[str, Any]) -> object:
    return container.get("State", {}).get("StartedAt")


def _stop_timeout(container: Mapping[str, Any]) -> float:
    """Return the seconds for which the engine waits for a container to exit; 0 if unknown."""
    match container:
        case {"Config": {"StopTimeout": int(seconds)}}:
            return _MAX_STOP_TIMEOUT if seconds < 0 else seconds
    return 0.0


def _choose_version(document: Any) -> str:
    """Return the version of the API to use: the oldest one that both sides support."""
    try:
        oldest = tuple(map(int, str(document.get("MinAPIVersion") or "0").split(".")))
    except (AttributeError, ValueError) as error:
        raise ApiUnavailable(f"its version has an unexpected format ({error!r})") from None
    return "/v" + ".".join(map(str, max(oldest, _VERSION)))


def _unclaimed(found: Unclaimed) -> SourceInstance:
    """Return an offer that names, in the log, a port of a pod without a known container."""
    name, containers = f"SERVICE_{found.port}_NAME", " and ".join(found.containers)
    said = f"port {found.port} is published for {containers}; set {name} at the one that serves it"
    wanted = Registration(service=found.containers[0], port=found.port)
    return SourceInstance(wanted, problem=BadInput(name, said))
