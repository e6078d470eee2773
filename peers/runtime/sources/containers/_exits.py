"""Tells the crash of a container from a stop. The exit code alone cannot, and engines differ.

Docker sends a `kill` event with the signal before each stop. Podman sends its `stop` event only if
it wins a race with the container's cleanup; version 5 also has `StoppedByUser` in the details.
Both replay recent events on request, including those of containers that they have removed.
"""

import json
import signal
from collections.abc import Mapping
from contextlib import suppress
from time import time
from typing import Any, NamedTuple, Self
from urllib.parse import quote, urlencode

import trio

from gossamer.peers.model import NORMAL_EXIT_CODES
from gossamer.peers.runtime.sources import Api, ApiRefusal, ApiUnavailable

PODMAN_API = "/v4.0.0/libpod"
_NORMAL = frozenset(map(str, NORMAL_EXIT_CODES))
_SIGKILL_CODE = "137"
_SIGKILL = 9  # of the engine's Linux; Python for Windows lacks the name
_PODMAN_MARKS_STOPS_SINCE = 5
# In seconds. The removal of an instance waits for these requests.
_REQUEST_TIMEOUT = 2.0
_REPLAY_PERIOD = 86400


class Event(NamedTuple):
    """An event of a container, or of its connection to a network."""

    container: str
    action: str
    attributes: Mapping[str, Any]

    @classmethod
    def read(cls, document: Any) -> Self | None:
        """Return the event in a document; None if it concerns no container."""
        try:
            attributes = dict(document["Actor"].get("Attributes") or {})
            is_network = document.get("Type") == "network"
            container = attributes["container"] if is_network else document["Actor"]["ID"]
            return cls(str(container), str(document["Action"]), attributes)
        except AttributeError, KeyError, TypeError, ValueError:
            return None

    @property
    def is_exit(self) -> bool:
        """Whether the container's process has exited."""
        return self.action in ("die", "died")

    @property
    def exit_code(self) -> str:
        """The code of an exit."""
        return str(self.attributes.get("containerExitCode", self.attributes.get("exitCode", 0)))


class Exits:
    """Finds out why the containers of one engine have exited."""

    def __init__(self, api: Api, prefix: str = "", version: Any = None) -> None:
        """`prefix` begins the paths of the API; `version` is the document at `/version`."""
        self._api = api
        self._prefix = prefix
        self._is_docker = self._is_podman = self._marks_stops = False
        match version:
            case {"Components": [{"Name": "Engine"}, *_]}:
                self._is_docker = True
            case {"Components": [{"Name": "Podman Engine", "Version": str(number)}, *_]}:
                major = number.partition(".")[0]
                self._is_podman = True
                self._marks_stops = major.isdecimal() and int(major) >= _PODMAN_MARKS_STOPS_SINCE

    def is_stop_request(self, event: Event, container: Mapping[str, Any]) -> bool:
        """Whether an event announces a stop; signals such as SIGHUP only reload a container."""
        if event.action != "kill":
            # Docker sends these two after the exit.
            return self._is_podman and event.action in ("stop", "restart")
        configured = str(container.get("Config", {}).get("StopSignal") or "TERM").upper()
        number = getattr(signal, f"SIG{configured.removeprefix('SIG')}", configured)
        stop_signals = {str(signal.SIGTERM), str(_SIGKILL), str(number)}
        return str(event.attributes.get("signal")) in stop_signals

    async def is_crash(self, event: Event) -> bool:
        """Whether the event of an exit, which follows no stop request, reports a crash."""
        if event.exit_code in _NORMAL:
            return False
        if "containerExitCode" not in event.attributes:  # only Podman has this attribute
            return True
        container: Mapping[str, Any] = {}
        with suppress(ApiUnavailable), trio.move_on_after(_REQUEST_TIMEOUT):
            container = await self._inspect(event.container)
        return self._is_crash(event.exit_code, container)

    async def has_crashed(self, name: str) -> bool:
        """Whether a container whose exit was missed has crashed; raises `ApiUnavailable`."""
        container = await self._inspect(name)
        code = str(container.get("State", {}).get("ExitCode", 0))
        if container and (code in _NORMAL or not has_ended(container)):
            return False
        if (last_exit := await self._find_last_exit(name, container)) is None:
            return self._is_crash(code, container)
        event, was_requested = last_exit
        code = code if container else event.exit_code
        return not was_requested and self._is_crash(code, container, saw_all_stops=self._is_docker)

    def _is_crash(
        self, code: str, container: Mapping[str, Any], *, saw_all_stops: bool = False
    ) -> bool:
        state = container.get("State", {})
        if code in _NORMAL or state.get("StoppedByUser"):
            return False
        if code != _SIGKILL_CODE or state.get("OOMKilled"):
            return True
        # A stop that times out ends with SIGKILL too, so a stop must be ruled out.
        return saw_all_stops or (self._marks_stops and bool(container))

    async def _inspect(self, name: str) -> Mapping[str, Any]:
        """Return the details of a container; empty if it was removed."""
        prefix = PODMAN_API if self._is_podman else self._prefix
        with suppress(ApiRefusal):
            container = await self._api.get(f"{prefix}/containers/{quote(name)}/json")
            if isinstance(container, dict) and isinstance(container.get("State"), dict):
                return container
        return {}

    async def _find_last_exit(
        self, name: str, container: Mapping[str, Any]
    ) -> tuple[Event, bool] | None:
        """Return the last exit that the engine remembers, and whether it was requested."""
        last_exit, was_requested = None, False
        for event in await self._replay(name):
            if event.is_exit:
                last_exit = event, was_requested
            was_requested = event.action != "start" and (
                was_requested or self.is_stop_request(event, container)
            )
        return last_exit

    async def _replay(self, name: str) -> list[Event]:
        """Return the recent events of a container; none if the engine cannot replay them."""
        if not (self._is_docker or self._is_podman):
            return []
        # Docker ignores `stream`, and Podman sends nothing if `until` has passed.
        end = {"until": f"{time():.3f}"} if self._is_docker else {"stream": "false"}
        filters = json.dumps({"type": ["container"], "container": [name]})
        query = urlencode({"since": int(time()) - _REPLAY_PERIOD, **end, "filters": filters})
        events = []
        with suppress(ApiRefusal), trio.move_on_after(_REQUEST_TIMEOUT):
            async with self._api.stream(f"{self._prefix}/events?{query}") as stream:
                while (document := await stream.next()) is not None:
                    events.append(Event.read(document))
            # Docker's filter also matches the beginning of another name.
            return [
                event
                for event in filter(None, events)
                if name in (event.container, event.attributes.get("name"))
            ]
        return []


def has_ended(container: object) -> bool:
    """Whether the details of a container say that its process has exited."""
    match container:
        case {"State": {"Status": "exited" | "stopped" | "restarting" | "dead"}}:
            return True
    return False
