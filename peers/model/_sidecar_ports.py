"""What a sidecar and the peers that configure Envoy both know about the ports of an instance.

Behind a sidecar, `port` and some `ports` are those of its Envoy. Callers know the program's
numbers, so the sidecar lists them in the metadata, as `8080,admin=8081`.
"""

from collections.abc import Mapping
from typing import Final

from ._instance import Instance

PROGRAM_PORTS: Final = "gossamer-ports"
"""The key in the metadata."""
TCP_SCHEMES: Final = frozenset(
    {"tcp", "amqp", "amqps", "kafka", "ldap", "ldaps", "memcached", "mongodb", "mqtt", "mysql"}
    | {"nats", "postgres", "postgresql", "redis", "rediss", "smtp", "ssh"}
)
"""The schemes of instances that do not speak HTTP."""


def show_program_ports(port: int, ports: Mapping[str, int]) -> str:
    """Return the value of `PROGRAM_PORTS`."""
    return ",".join([str(port), *(f"{name}={number}" for name, number in ports.items())])


def program_ports(instance: Instance) -> dict[str, int]:
    """Return the ports at which the program itself listens; the main one has the empty name."""
    found = {"": instance.port, **instance.ports}
    for each in instance.metadata.get(PROGRAM_PORTS, "").split(",", len(found)):
        name, _, number = each.rpartition("=")
        if name in found and number.isdecimal() and len(number) <= len("65535"):
            found[name] = int(number)
    return found
