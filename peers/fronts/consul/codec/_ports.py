"""The named ports of a service, which Consul has had since 1.22.

    "Ports": [{"Name": "http", "Port": 8080, "Default": true}, {"Name": "grpc", "Port": 9090}]

The default one is the instance's port, and each is one of its named ports, as far as the registry's
rules allow. Consul's clients get the list as it was sent.
"""

from contextlib import suppress
from typing import Any

from gossamer.peers.model import PORT_COUNT, BadInput, check_named_port

from ._fields import Fields, as_list, read_fields


def listed_ports(service: Fields) -> list[dict[str, Any]]:
    """Return `Ports` as Consul shows them, with unchecked values; raises `BadInput`."""
    ports = (read_fields(each, "a port") for each in as_list(service.get("ports") or None))
    return [
        {
            "Name": each.get("name", ""),
            "Port": each.get("port"),
            "Default": bool(each.get("default")),
        }
        for each in ports
    ]


def main_port(service: Fields) -> Any:
    """Return the port of a service, or the default one of several, or `none`."""
    if service.get("port") not in (None, 0):
        return service["port"]
    return next((each["Port"] for each in listed_ports(service) if each["Default"]), "none")


def named_ports(service: Fields) -> dict[str, int]:
    """Return the ports that the registry can take; of two with one name, the first."""
    ports: dict[str, int] = {}
    for each in listed_ports(service):
        if len(ports) < PORT_COUNT:
            with suppress(BadInput):
                ports.setdefault(*check_named_port(each["Name"], each["Port"]))
    return ports
