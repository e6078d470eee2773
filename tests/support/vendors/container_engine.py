"""A fake container engine, with documents in the form of Podman 4.3 and Docker 20.10."""

import os
import socket
from pathlib import Path
from typing import Any

import trio
from real.json_api import JsonApi, Said, Told


def container(
    name: str = "b1",
    *,
    env: tuple[str, ...] = ("PATH=/bin", "SERVICE_NAME=orders"),
    labels: dict[str, str] | None = None,
    ports: dict[str, Any] | None = None,
    exposed: tuple[str, ...] | None = ("80/tcp",),
    network: str = "bridge",
    image: str = "localhost/web:1",
    **state: Any,
) -> dict[str, Any]:
    """Return the response to `GET /containers/NAME/json`."""
    bound = {"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}]} if ports is None else ports
    return {
        "Id": f"{name}-id",
        "Name": f"/{name}",
        "State": {"Status": "running", "Running": True, "Paused": False, **state},
        "Config": {
            "Env": list(env),
            "Labels": labels or {},
            "Image": image,
            "ExposedPorts": None if exposed is None else {each: {} for each in exposed},
        },
        "HostConfig": {"NetworkMode": network},
        "NetworkSettings": {"Ports": {} if network == "host" else bound},
    }


class Engine:
    """A container engine at the socket `path`."""

    def __init__(self, path: Path, nursery: trio.Nursery) -> None:
        self.path = path
        self.running: dict[str, dict[str, Any]] = {}
        self.exited: dict[str, dict[str, Any]] = {}
        self.images: dict[str, dict[str, Any]] = {}
        self.versions = {"ApiVersion": "1.41", "MinAPIVersion": "1.24"}
        self.events = Told()
        self.history = []
        """The events that it replays on request."""
        self.api = JsonApi(self._answer)
        self._nursery = nursery

    async def start(self) -> None:
        self.path.unlink(missing_ok=True)
        bound = trio.socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        await bound.bind(os.fspath(self.path))
        bound.listen()
        await self._nursery.start(self.api.serve, [trio.SocketListener(bound)])

    def exit(self, name, **state):
        """End a container without an event."""
        described = self.running.pop(name)
        state = {**described["State"], "Status": "exited", "Running": False, **state}
        self.exited[name] = {**described, "State": state, "NetworkSettings": {"Ports": {}}}

    def pose_as(self, component, version):
        """Name a product at `/version`: "Engine" is Docker, and "Podman Engine" is Podman."""
        self.versions["Components"] = [{"Name": component, "Version": version}]

    def record(self, action, name="b1", **attributes):
        """Add an event to the history, without sending it."""
        actor = {"ID": f"{name}-id", "Attributes": {"name": name, **attributes}}
        self.history.append({"Type": "container", "Action": action, "Actor": actor})

    def tell(self, action: str, name: str = "b1", **attributes: str) -> None:
        """Send an event."""
        self.record(action, name, **attributes)
        self.events.tell(self.history[-1])

    def _answer(self, target: str) -> Said | Told:
        if target == "/version":
            return Said(self.versions)
        asked = tuple(map(int, target.split("/")[1].removeprefix("v").split(".")[:2]))
        oldest = self.versions["MinAPIVersion"]
        if asked < tuple(map(int, oldest.split("."))):
            return Said({"message": f"client version is too old; {oldest} is the oldest"}, 400)
        if "/events?since=" in target:
            replay = Told(*self.history)
            replay.end()
            return replay
        if "/events" in target:
            self.events = Told()
            return self.events
        if "/containers/json" in target:
            listed = list(self.running.values())
            if "health" in target:
                listed = [each for each in listed if _is_healthy(each)]
            return Said([{"Id": each["Id"], "Names": [each.get("Name", "")]} for each in listed])
        if "/images/" in target and (image := self.images.get(target.split("/")[3])):
            return Said(image)
        name = target.split("/")[-2].removesuffix("-id")
        container = self.running.get(name) or self.exited.get(name)
        if container is None or "State" not in container:
            return Said({"message": f"no such container {name}"}, 404)
        return Said(container)


def _is_healthy(described: dict[str, Any]) -> bool:
    health = described.get("State", {}).get("Health") or {}
    return bool(health.get("Status") == "healthy")
