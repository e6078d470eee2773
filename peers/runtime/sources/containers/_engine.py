"""Follows the containers of an engine.

The source subscribes to events before it lists the containers, so it misses no change in between.
After an event it lists all containers again, and reads the details of new and changed ones.
It also lists them once a minute, since events can be lost.
Some engines, such as Podman 4.3, send no event when the result of a health check changes. So, if a
container has such a check, the source lists the healthy ones every few seconds.
"""

import signal
import socket
from collections.abc import Mapping
from typing import Any, cast
from urllib.parse import quote, urlsplit

import trio

from gossamer.peers.inputs import at_home
from gossamer.peers.model import BadInput, ConfigError, Registration, parse_address
from gossamer.peers.runtime.sources import (
    Api,
    ApiRefusal,
    ApiStream,
    ApiUnavailable,
    Reconciler,
    RemoteSource,
    SourceInstance,
)
from gossamer.peers.system.log import logger

from ._registrator_variables import (
    Unclaimed,
    network_of,
    offers_of,
    share_ports,
    withheld_variables,
)

# The oldest version with the fields used here, as in Docker 19.03 and Podman 3.
_VERSION = 1, 40
_EVENTS = "/events?filters=" + quote('{"type":["container"]}')
# Podman lists paused containers only on request.
_RUNNING = "/containers/json?filters=" + quote('{"status":["running","paused"]}')
_HEALTHY = "/containers/json?filters=" + quote('{"health":["healthy"]}')
# Podman's own API marks the container that only keeps the network of a pod; Docker has no pods.
_PODMAN = "/v4.0.0/libpod"
# In seconds. The engine may start to send events only after the first list.
_LOOK_FIRST = 1.0
_LOOK_EVERY = 60.0
_ASK_HEALTH_EVERY = 5.0
# The start of a container causes several events.
_GATHER = 0.1
_GATHER_MOST = 1.0
# A container that still runs this long after its stop signal has ignored it.
_STOP_TIMEOUT = 120.0
# Events that do not change a container, such as those of each health check.
_IDLE = ("exec", "top", "attach", "detach", "resize", "copy", "archive", "export", "commit")


def read_engine(text: str) -> tuple[str | tuple[str, int], bool]:
    """Return the address of an engine, or the path of its socket; and whether it is `explicit`.

    Raises `ConfigError`.
    """
    url = urlsplit(text)
    try:
        if url.query in {"", "explicit"}:
            if url.scheme == "unix" and url.path and url.netloc in {"", "~"}:
                return at_home(url.netloc + url.path), bool(url.query)
            if url.scheme in {"tcp", "http"} and url.path in {"", "/"}:
                return parse_address(url.netloc, "containers"), bool(url.query)
    except BadInput:
        pass
    raise ConfigError(
        "containers",
        "containers must be the URL of an engine, such as unix:///run/podman/podman.sock or"
        f" tcp://127.0.0.1:2375, not {text!r}",
    )


class ContainerSource(RemoteSource):
    """The services in the containers of one engine."""

    name = "container"

    def __init__(self, engine: str, *, peer: str) -> None:
        """Raises `ConfigError` if `engine` is not the URL of one."""
        super().__init__(f"the engine {engine}", peer=peer)
        place, self._is_explicit = read_engine(engine)
        self._api = Api(place)
        self._version = ""
        self._host = socket.gethostname()
        # By the containers' ids; missing details are read with the next list.
        self._known: dict[str, Mapping[str, Any]] = {}
        self._offers: dict[str, tuple[SourceInstance, ...]] = {}
        # Whether a container only keeps the network of others.
        self._keeps: dict[str, bool] = {}
        # Until when each container counts as stopping; only an event reveals that.
        self._stopping: dict[str, float] = {}
        self._warned: set[str] = set()

    async def _follow(self, reconciler: Reconciler) -> None:
        """Follow the containers until there was no change for a minute."""
        self._known.clear()
        self._keeps.clear()
        self._version = await self._agree()
        async with self._api.stream(self._version + _EVENTS) as events:
            await self._look(reconciler)
            await self._await_change(events, _LOOK_FIRST)
            await self._look(reconciler)
            while await self._await_change(events, _LOOK_EVERY):
                await self._look(reconciler)

    async def _agree(self) -> str:
        """Return the version of the API to use: the oldest one that both sides support."""
        said = await self._api.get("/version")
        try:
            oldest = tuple(map(int, str(said.get("MinAPIVersion") or "0").split(".")))
        except (AttributeError, ValueError) as error:
            raise ApiUnavailable(f"its version has an unexpected format ({error!r})") from None
        return "/v" + ".".join(map(str, max(oldest, _VERSION)))

    async def _look(self, reconciler: Reconciler) -> None:
        """Give the reconciler the services of the running containers."""
        running = await self._list(_RUNNING)
        known, self._known = self._known, {}
        for name in running:
            found = known.get(name)
            self._known[name] = await self._inspect(name) if found is None else found
        containers = {name: each for name, each in self._known.items() if each}
        owners = {owner for each in containers.values() if (owner := network_of(each))}
        keepers = [name for name in owners if await self._is_keeper(name)]
        ports, unclaimed = share_ports(containers, keepers)
        now = trio.current_time()
        self._stopping = {
            name: end for name, end in self._stopping.items() if name in containers and now < end
        }
        self._offers = {
            name: tuple(
                offers_of(
                    each,
                    self._host,
                    only=ports.get(name),
                    explicit=self._is_explicit,
                    stopping=name in self._stopping,
                )
            )
            for name, each in containers.items()
        }
        self._answered()
        self._warn_of_secrets()
        offers = [offer for each in self._offers.values() for offer in each]
        reconciler.want([*offers, *map(_unclaimed, unclaimed)])

    def _warn_of_secrets(self) -> None:
        registered = {name for name, offers in self._offers.items() if offers}
        for name in sorted(registered - self._warned):
            if variables := withheld_variables(self._known[name]):
                logger.warning(
                    "container %s: not publishing variables named like secrets: %s; to publish one"
                    " as metadata, make it a label",
                    self._known[name]["Name"].removeprefix("/"),
                    ", ".join(variables),
                    extra={"peer": self._peer, "about": name, "topic": "secrets"},
                )
        self._warned = registered

    async def _list(self, path: str) -> list[str]:
        """Return the ids of the containers at a path of the API."""
        listed = await self._api.get(self._version + path)
        try:
            return [str(each["Id"]) for each in listed]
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
            if found["HostConfig"].get("NetworkMode") == "host" and found.get("Image"):
                found["Config"]["ExposedPorts"] = await self._exposed(found)
            network_of(found)
            list(offers_of(found, self._host))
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

    async def _is_keeper(self, name: str) -> bool:
        if name not in self._keeps:
            try:
                said = await self._api.get(f"{_PODMAN}/containers/{quote(name)}/json")
            except ApiRefusal:
                said = {}
            self._keeps[name] = isinstance(said, dict) and said.get("IsInfra") is True
        return self._keeps[name]

    async def _await_change(self, events: ApiStream, patience: float) -> bool:
        """Return after a change; False means that all details must be read again."""
        with trio.move_on_after(patience) as self._hurry:
            is_news = False
            while not is_news:
                with trio.move_on_after(_ASK_HEALTH_EVERY) as pause:
                    is_news = self._concerns(await events.next())
                if pause.cancelled_caught:
                    is_news = await self._has_turned()
        if self._hurry.cancelled_caught:
            self._known.clear()
            return False
        with trio.move_on_after(_GATHER_MOST):
            is_quiet = False
            while not is_quiet:
                with trio.move_on_after(_GATHER) as pause:
                    self._concerns(await events.next())
                is_quiet = pause.cancelled_caught
        return True

    async def _has_turned(self) -> bool:
        """Whether the result of a health check has changed; its container is then read again."""
        said = {name: offers[0].status for name, offers in self._offers.items() if offers}
        checked = {name: status == "UP" for name, status in said.items() if status is not None}
        if not checked:
            return False
        healthy = set(await self._list(_HEALTHY))
        turned = [name for name, was_healthy in checked.items() if was_healthy != (name in healthy)]
        for name in turned:
            self._known.pop(name, None)
        return bool(turned)

    def _concerns(self, event: Any) -> bool:
        """Whether an event changes a container, which is then read again."""
        if event is None:
            raise ApiUnavailable("the event stream was closed")
        try:
            action, name = str(event["Action"]), event["Actor"]["ID"]
        except (KeyError, TypeError):
            return False
        if action.startswith(_IDLE):
            return False
        container = self._known.pop(name, {})
        if action == "kill" and _is_stop_signal(event["Actor"].get("Attributes"), container):
            self._stopping[name] = trio.current_time() + _STOP_TIMEOUT
        elif action in ("start", "restart"):
            self._stopping.pop(name, None)
        return True


def _is_stop_signal(attributes: object, container: Mapping[str, Any]) -> bool:
    """Whether a `kill` event stops a container; signals such as SIGHUP only reload it."""
    configured = str(container.get("Config", {}).get("StopSignal") or "TERM").upper()
    number = getattr(signal, f"SIG{configured.removeprefix('SIG')}", configured)
    stop_signals = {str(signal.SIGTERM), str(signal.SIGKILL), str(number)}
    return isinstance(attributes, dict) and str(attributes.get("signal")) in stop_signals


def _unclaimed(found: Unclaimed) -> SourceInstance:
    """Return an offer that names, in the log, a port of a pod without a known container."""
    name, containers = f"SERVICE_{found.port}_NAME", " and ".join(found.containers)
    said = f"port {found.port} is published for {containers}; set {name} at the one that serves it"
    wanted = Registration(service=found.containers[0], port=found.port)
    return SourceInstance(wanted, problem=BadInput(name, said))
