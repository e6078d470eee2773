"""Reads the services of a container from the variables of Registrator.

The variables stand in the environment or in the labels of the container, and labels win:

    SERVICE_NAME        the service; else the name of the image, with the port if there are several
    SERVICE_TAGS        tags, with commas between them; `\\,` is a comma within a tag
    SERVICE_ID          the id; else HOST:CONTAINER:PORT
    SERVICE_IGNORE      if not empty, the container is not registered
    SERVICE_CHECK_HTTP  the path of a health check; also `_HTTPS`, `_TCP`, `_GRPC`, `_TTL`
    SERVICE_OTHER       `other` in the metadata
    SERVICE_80_NAME     the name for port 80 of the container alone; the others work likewise

Each published port is one instance, and so is each port of a container in the host's network that
its image exposes or its variables name.
Metadata reaches every peer and disk, so environment variables named like secrets are withheld.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from gossamer.peers.model import (
    BadInput,
    CheckDefinition,
    InstanceStatus,
    KnownStatus,
    Registration,
)
from gossamer.peers.runtime.sources import SourceInstance

_PREFIX = "SERVICE_"
_OF_PORT = re.compile(r"(\d{1,5})_(.+)")
_COMMA = re.compile(r"(?<!\\),")
# Variables with a field of their own; the others become metadata.
_FIELDS = {"name", "tags", "id", "ignore"}
_CHECK = "check_"
_COMMANDS = {"script", "cmd"}
# Registrator uses only the first of these checks.
_KINDS = ("http", "https", "cmd", "script", "ttl", "tcp", "grpc")
_CHECKED = {
    "http_method", "https_method", "grpc_use_tls", "tls_skip_verify", "interval", "timeout",
    "deregister_after", "initial_status",
}  # fmt: skip
# `APIKEY` and `KEY_2` match; `KEYSPACE`, `BYPASS` and `AUTHOR` do not.
_SECRET = re.compile(
    r"secret|passw|passphrase|credential|base64|connection_?string"
    r"|(key|token|pwd)s?(?![a-z])"
    r"|(?<![a-z])((db)?pass|pw|psk|auth|authorization|bearer|jwt|dsn|salt|creds?)(?![a-z])"
)
_EVERYWHERE = {"", "0.0.0.0", "::"}
# By the result of the engine's health check.
_STATUSES: Mapping[str, KnownStatus] = {
    "healthy": "UP",
    "unhealthy": "DOWN",
    "starting": "STARTING",
}


class _ContainerPort(NamedTuple):
    """A port of a container, and its address outside."""

    exposed: int
    protocol: str
    address: str | None
    outside: int


def offers_of(
    container: Mapping[str, Any],
    host: str,
    *,
    only: frozenset[int] | None = None,
    explicit: bool = False,
    stopping: bool = False,
) -> Iterator[SourceInstance]:
    """Yield the services of a container, as the engine describes it: all, or of these ports.

    With `explicit`, ports without a variable for the name are left out.
    `stopping` says that the container has received its stop signal.
    Raises `KeyError`, `TypeError` or the like for a description of another shape.
    """
    variables = _variables(container["Config"])
    ports = [each for each in _ports(container, variables) if only is None or each.exposed in only]
    status, output = _status(container["State"])
    if stopping:
        status, output = "DOWN", "the container is stopping"
    # A TCP check would pass: the kernel accepts connections for a frozen process.
    skips_checks = stopping or container["State"].get("Paused")
    for port in ports:
        own = variables.get(port.exposed, {})
        said = {**variables.get(None, {}), **own}
        if said.get("ignore") or (explicit and not said.get("name")):
            continue
        name = said.get("name") or _image(container["Config"]["Image"])
        if len(ports) > 1 and "name" not in own:
            name += f"-{port.exposed}"
        made = f"{host}:{container['Name'].removeprefix('/')}:{port.exposed}"
        tags = [each.strip().replace("\\,", ",") for each in _COMMA.split(said.get("tags", ""))]
        tags = [each for each in tags if each]
        if port.protocol != "tcp":
            made += f":{port.protocol}"
            tags.append(port.protocol)
        wanted = Registration(
            service=name,
            id=said.get("id") or made,
            address=port.address,
            port=port.outside,
            tags=tuple(tags),
            metadata={key: value for key, value in said.items() if not _is_field(key)},
            status=_first_status(said),
        )
        try:
            checks = tuple(_checks(said))
        except BadInput as error:
            yield SourceInstance(wanted, problem=error)
        else:
            if checks and not skips_checks:
                yield SourceInstance(replace(wanted, checks=checks))
            else:
                yield SourceInstance(wanted, status, output)


def withheld_variables(container: Mapping[str, Any]) -> list[str]:
    """Return the names of the environment variables that are not published as metadata."""
    names = (entry.partition("=")[0] for entry in container["Config"].get("Env") or ())
    return sorted(filter(_is_secret, names))


def _is_secret(name: str) -> bool:
    return name.startswith(_PREFIX) and _SECRET.search(name.lower()) is not None


def _is_field(key: str) -> bool:
    return key in _FIELDS or key.startswith(_CHECK)


def _checks(said: Mapping[str, str]) -> Iterator[CheckDefinition]:
    """Yield the check that variables define, if any.

    The variables may only make the peer probe the container itself: scripts are refused, as are
    variables that Registrator does not have.
    """
    given = {
        key.removeprefix(_CHECK): value for key, value in said.items() if _is_check(key, value)
    }
    kind = next((each for each in _KINDS if each in given), "")
    unknown = given.keys() - _CHECKED - {*_KINDS}
    for key in [kind] if kind in _COMMANDS else sorted(unknown):
        name = f"{_PREFIX}{_CHECK}{key}".upper()
        why = (
            "a peer runs no commands for containers"
            if key in _COMMANDS
            else "there is no such check"
        )
        raise BadInput(
            name,
            f"{name} is refused: {why}; use {_PREFIX}CHECK_HTTP, _HTTPS, _TCP, _GRPC or _TTL",
        )
    common: CheckDefinition = {}
    for key in ("interval", "timeout", "deregister_after"):
        if key in given:
            common[key] = given[key]  # type: ignore[literal-required]
    match kind:
        case "http" | "https":
            path = "/" + given[kind].removeprefix("/")
            method = given.get(f"{kind}_method", "GET")
            yield {"name": kind, "http": path, "tls": kind == "https", "method": method, **common}
        case "tcp":
            yield {"name": "tcp", "tcp": True, **common}
        case "grpc":
            tls, verify = "grpc_use_tls" in given, "tls_skip_verify" not in given
            yield {"name": "grpc", "grpc": True, "tls": tls, "verify": verify, **common}
        case "ttl":
            yield {"name": "ttl", "ttl": given["ttl"], **common}


def _is_check(key: str, value: str) -> bool:
    return key.startswith(_CHECK) and value != ""


def _first_status(said: Mapping[str, str]) -> InstanceStatus | None:
    """Return the status of the instance until its check has decided."""
    first = said.get(f"{_CHECK}initial_status", "").lower()
    return "UP" if first in {"passing", "warning"} else None


def _variables(config: Mapping[str, Any]) -> dict[int | None, dict[str, str]]:
    """Return the variables of each port; the ones for all ports are under None."""
    pairs = [each.partition("=")[::2] for each in config.get("Env") or ()]
    pairs = [(name, value) for name, value in pairs if not _is_secret(name)]
    pairs += (config.get("Labels") or {}).items()
    found: dict[int | None, dict[str, str]] = {}
    for name, value in pairs:
        if not name.startswith(_PREFIX):
            continue
        key = name.removeprefix(_PREFIX)
        of_port = _OF_PORT.fullmatch(key)
        port, key = (None, key) if of_port is None else (int(of_port[1]), of_port[2])
        found.setdefault(port, {})[key.lower()] = value
    return found


def named_ports(container: Mapping[str, Any]) -> Iterator[int]:
    """Yield the ports that variables of a container name."""
    return (port for port in _variables(container["Config"]) if port is not None)


def published_ports(container: Mapping[str, Any]) -> Iterator[int]:
    """Yield the published ports, as the container has them."""
    return (each.exposed for each in _ports(container, {}))


def _ports(
    container: Mapping[str, Any], variables: Mapping[int | None, Mapping[str, str]]
) -> Iterator[_ContainerPort]:
    if container["HostConfig"].get("NetworkMode") == "host":
        exposed = dict.fromkeys(container["Config"].get("ExposedPorts") or ())
        known = {text.partition("/")[0] for text in exposed}
        exposed |= {f"{port}/tcp": None for port in variables if port and str(port) not in known}
        for text in exposed:
            number, _, protocol = text.partition("/")
            yield _ContainerPort(int(number), protocol or "tcp", None, int(number))
        return
    for text, bindings in (container["NetworkSettings"].get("Ports") or {}).items():
        if bindings:  # else only other containers reach it
            # The others are for the same port in the other version of IP.
            first = min(bindings, key=lambda each: ":" in each["HostIp"])
            address = None if first["HostIp"] in _EVERYWHERE else first["HostIp"]
            number, _, protocol = text.partition("/")
            yield _ContainerPort(int(number), protocol or "tcp", address, int(first["HostPort"]))


def _status(state: Mapping[str, Any]) -> tuple[KnownStatus | None, str]:
    """Return the status of a container with a reason; None if it has no health check."""
    if state.get("Paused"):
        return "DOWN", "the container is paused"
    health = state.get("Health") or {}
    status = _STATUSES.get(str(health.get("Status")))
    if status is None:
        return None, ""
    log = health.get("Log") or [{}]
    return status, "" if status == "UP" else str(log[-1].get("Output") or "").strip()


def _image(name: str) -> str:
    """Return the base name of an image: `redis` for `docker.io/library/redis:7@sha256:…`."""
    return name.partition("@")[0].rpartition("/")[2].partition(":")[0]


# Finds the container of each published port of a pod, whose containers share one network.
#
# The engine lists all ports for each container of the pod. A port belongs to the containers whose
# variables name it, else to the one that published it, or to the only one of the pod. The
# container that Podman adds to keep the network does not count.

_SHARED = "container:"


class Unclaimed(NamedTuple):
    """A port without a known container."""

    port: int
    containers: tuple[str, ...]


def network_of(container: Mapping[str, Any]) -> str | None:
    """Return the id of another container whose network this one uses."""
    mode = str(container["HostConfig"].get("NetworkMode"))
    return mode.removeprefix(_SHARED) if mode.startswith(_SHARED) else None


def share_ports(
    containers: Mapping[str, Mapping[str, Any]], keepers: Collection[str]
) -> tuple[dict[str, frozenset[int]], list[Unclaimed]]:
    """Return the ports of each container that shares a network, and the ports without a container.

    `keepers` are the ids of the containers that only keep a network.
    """
    pods: defaultdict[str, list[str]] = defaultdict(list)
    for name, each in containers.items():
        if owner := network_of(each):
            pods[owner].append(name)
    found: dict[str, frozenset[int]] = {name: frozenset() for name in keepers}
    unclaimed = []
    for owner, members in pods.items():
        if owner in containers and owner not in keepers:
            members.insert(0, owner)
        shown = {name: frozenset(published_ports(containers[name])) for name in members}
        named = {name: shown[name] & set(named_ports(containers[name])) for name in members}
        free = shown[members[0]].difference(*named.values())
        if members[0] == owner or len(members) == 1:
            named[members[0]] |= free
        else:
            called = tuple(str(containers[name]["Name"]).removeprefix("/") for name in members)
            unclaimed += [Unclaimed(port, called) for port in sorted(free)]
        found |= named
    return found, unclaimed
