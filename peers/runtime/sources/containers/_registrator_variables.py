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
its image exposes or its variables name. The option `network` does the same for other networks.
Metadata reaches every peer and disk, and the environment has secrets: of its variables, only those
in the option `env-metadata` become metadata.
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
    for_log,
    is_loopback,
)
from gossamer.peers.runtime.sources import SourceInstance

from ._options import DEFAULT_OPTIONS, EngineOptions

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
_IMAGE_ID = re.compile(r"sha256:[0-9a-f]+|[0-9a-f]{12,64}")
_SHORTEST_ID = 4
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
    options: EngineOptions = DEFAULT_OPTIONS,
    stopping: bool = False,
) -> Iterator[SourceInstance]:
    """Yield the services of a container, as the engine describes it: all, or of these ports.

    `stopping` says that the container has received its stop signal.
    Raises `KeyError`, `TypeError` or the like for a description of another shape.
    """
    variables = _variables(container["Config"], options)
    ports = [
        port
        for port in _ports(container, variables, options)
        if only is None or port.exposed in only
    ]
    status, output = _status(container["State"])
    if stopping:
        status, output = "DOWN", "the container is stopping"
    # A TCP check would pass: the kernel accepts connections for a frozen process.
    skips_checks = stopping or container["State"].get("Paused")
    for port in ports:
        own = variables.get(port.exposed, {})
        said = {**variables.get(None, {}), **own}
        if said.get("ignore") or (options.explicit and not said.get("name")):
            continue
        name = said.get("name") or _default_name(container)
        if len(ports) > 1 and "name" not in own:
            name += f"-{port.exposed}"
        wanted = _registration(name, f"{host}:{name_of(container)}", port, said, options)
        try:
            checks = tuple(_checks(said))
        except BadInput as error:
            yield SourceInstance(wanted, problem=error)
        else:
            if checks and not skips_checks:
                yield SourceInstance(replace(wanted, checks=checks))
            else:
                yield SourceInstance(wanted, status, output)


def _registration(
    service: str,
    id_prefix: str,
    port: _ContainerPort,
    variables: Mapping[str, str],
    options: EngineOptions,
) -> Registration:
    default_id, tags = f"{id_prefix}:{port.exposed}", _split_tags(variables.get("tags", ""))
    if port.protocol != "tcp":
        default_id += f":{port.protocol}"
        tags.append(port.protocol)
    return Registration(
        service=service,
        id=variables.get("id") or default_id,
        address=port.address or options.address,
        port=port.outside,
        tags=tuple(tags),
        metadata={key: value for key, value in variables.items() if not _is_field(key)},
        status=_first_status(variables),
    )


def _split_tags(text: str) -> list[str]:
    tags = (tag.strip().replace("\\,", ",") for tag in _COMMA.split(text))
    return [tag for tag in tags if tag]


def container_in_id(id: str, host: str) -> str | None:
    """Return the name of the container in an instance's default id; None for another id."""
    return id.split(":")[1] if id.startswith(f"{host}:") else None


def name_of(container: Mapping[str, Any]) -> str:
    """Return the name of a container."""
    return str(container["Name"]).removeprefix("/")


def unregistered_names(
    container: Mapping[str, Any], only: frozenset[int] | None, options: EngineOptions
) -> dict[str, str]:
    """Return the variables that name a service without a port to register, with the cause."""
    variables = _variables(container["Config"], options)
    ports = {port.exposed for port in _ports(container, variables, options)}
    ports &= ports if only is None else only
    is_ignored = variables.get(None, {}).get("ignore")
    return {
        f"{own['name']} of container {name_of(container)}": _why_no_port(container, port, options)
        for port, own in variables.items()
        if own.get("name") and not own.get("ignore", is_ignored)
        if (not ports if port is None else port not in ports)
    }


def _why_no_port(container: Mapping[str, Any], port: int | None, options: EngineOptions) -> str:
    if network_of(container):
        return (
            "it shares another container's network: publish its port there, and name it with"
            " SERVICE_PORT_NAME"
        )
    if container["HostConfig"].get("NetworkMode") == "host" or _own_address(container, options):
        return "it exposes no port: name one with SERVICE_PORT_NAME, as in SERVICE_80_NAME"
    what = "it publishes no port" if port is None else f"its port {port} is not published"
    networks = " or ".join(sorted(_addresses(container))) or "NAME"
    return f"{what}: publish it, or add the option network={networks} to the engine's URL"


def withheld_variables(container: Mapping[str, Any], options: EngineOptions) -> list[str]:
    """Return the names of the environment variables that the user may expect as metadata."""
    if options.no_env_metadata:
        return []
    names = (name for name, _ in _environment(container["Config"]))
    return sorted(name for name in names if not _is_read(name, options))


def _environment(config: Mapping[str, Any]) -> list[tuple[str, str]]:
    pairs = (entry.partition("=")[::2] for entry in config.get("Env") or ())
    return [(name, value) for name, value in pairs if name.startswith(_PREFIX)]


def _is_read(name: str, options: EngineOptions) -> bool:
    key = _split(name)[1]
    return _is_field(key) or (key in options.env_metadata and not options.no_env_metadata)


def _split(name: str) -> tuple[int | None, str]:
    """Return the port of a variable, if it has one, and its key."""
    key = name.removeprefix(_PREFIX).lower()
    of_port = _OF_PORT.fullmatch(key)
    return (None, key) if of_port is None else (int(of_port[1]), of_port[2])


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


def _variables(
    config: Mapping[str, Any], options: EngineOptions = DEFAULT_OPTIONS
) -> dict[int | None, dict[str, str]]:
    """Return the variables of each port; the ones for all ports are under None."""
    found: dict[int | None, dict[str, str]] = {}
    for name, value in _environment(config):
        port, key = _split(name)
        of_port = found.setdefault(port, {})  # even a withheld variable names its port
        if _is_read(name, options):
            of_port[key] = value
    for name, value in (config.get("Labels") or {}).items():
        if name.startswith(_PREFIX):
            port, key = _split(name)
            found.setdefault(port, {})[key] = value
    return found


def named_ports(container: Mapping[str, Any]) -> Iterator[int]:
    """Yield the ports that variables of a container name."""
    return (port for port in _variables(container["Config"]) if port is not None)


def published_ports(container: Mapping[str, Any]) -> Iterator[int]:
    """Yield the published ports, as the container has them."""
    return (port.exposed for port in _ports(container, {}, DEFAULT_OPTIONS))


def _addresses(container: Mapping[str, Any]) -> dict[str, str]:
    """Return the addresses of a container by network; Swarm's `ingress` is not for callers."""
    networks = container["NetworkSettings"].get("Networks") or {}
    return {
        name: address
        for name, network in networks.items()
        if (address := network.get("IPAddress") or network.get("GlobalIPv6Address"))
        if name != "ingress"
    }


def has_address(container: Mapping[str, Any], address: str) -> bool:
    """Whether a container has this address in one of its networks."""
    return address in _addresses(container).values()


def _own_address(container: Mapping[str, Any], options: EngineOptions) -> str | None:
    """Return the address of a container in the network that the options choose."""
    if options.network is None:
        return None
    addresses = _addresses(container)
    if not options.network and len(addresses) == 1:
        return next(iter(addresses.values()))
    return addresses.get(options.network)


def _ports(
    container: Mapping[str, Any],
    variables: Mapping[int | None, Mapping[str, str]],
    options: EngineOptions,
) -> Iterator[_ContainerPort]:
    own_address = _own_address(container, options)
    if own_address or container["HostConfig"].get("NetworkMode") == "host":
        exposed = dict.fromkeys(container["Config"].get("ExposedPorts") or ())
        known = {text.partition("/")[0] for text in exposed}
        exposed |= {f"{port}/tcp": None for port in variables if port and str(port) not in known}
        for text in exposed:
            number, _, protocol = text.partition("/")
            yield _ContainerPort(int(number), protocol or "tcp", own_address, int(number))
        return
    for text, bindings in (container["NetworkSettings"].get("Ports") or {}).items():
        if bindings:  # else only other containers reach it
            best = min(
                bindings,
                key=lambda binding: (is_loopback(binding["HostIp"]), ":" in binding["HostIp"]),
            )
            address = None if best["HostIp"] in _EVERYWHERE else best["HostIp"]
            number, _, protocol = text.partition("/")
            yield _ContainerPort(int(number), protocol or "tcp", address, int(best["HostPort"]))


def _status(state: Mapping[str, Any]) -> tuple[KnownStatus | None, str]:
    """Return the status of a container with a reason; None if it has no health check."""
    if state.get("Paused"):
        return "DOWN", "the container is paused"
    health = state.get("Health") or {}
    status = _STATUSES.get(str(health.get("Status")))
    if status is None:
        return None, ""
    code = _last_check(state).get("ExitCode")
    return status, f"its health check exited with {code}" if code and status != "UP" else ""


def _last_check(state: Mapping[str, Any]) -> Mapping[str, Any]:
    runs: list[Mapping[str, Any]] = (state.get("Health") or {}).get("Log") or [{}]
    return runs[-1]


def failure_output(container: Mapping[str, Any]) -> str:
    """Return what the health check of an unhealthy container has printed, for the local log.

    It is often a response's body, as with `curl`, which other peers must not see.
    """
    if _status(container["State"])[0] != "DOWN" or container["State"].get("Paused"):
        return ""
    return for_log(str(_last_check(container["State"]).get("Output") or ""))


def _default_name(container: Mapping[str, Any]) -> str:
    """Return the image's base name, such as `redis`; the container's if it names an image by id."""
    image = str(container["Config"]["Image"])
    image_id = str(container.get("Image")).removeprefix("sha256:")
    if _IMAGE_ID.fullmatch(image) or (len(image) >= _SHORTEST_ID and image_id.startswith(image)):
        return name_of(container)
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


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
            called = tuple(name_of(containers[name]) for name in members)
            unclaimed += [Unclaimed(port, called) for port in sorted(free)]
        found |= named
    return found, unclaimed
