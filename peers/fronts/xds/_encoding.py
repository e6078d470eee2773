"""The types of xDS resources, and their bytes."""

from collections.abc import Mapping
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from ._messages import (
    Cluster,
    ClusterLoadAssignment,
    Listener,
    Packed,
    ParseDict,
    RouteConfiguration,
)

TYPE: Final = "type.googleapis.com/"
LISTENER, ROUTE, CLUSTER, ENDPOINTS = (
    TYPE + each.DESCRIPTOR.full_name
    for each in (Listener, RouteConfiguration, Cluster, ClusterLoadAssignment)
)
FROM_STREAM: Final = {"ads": {}, "resourceApiVersion": "V3"}


class Resource(NamedTuple):
    """One resource."""

    version: str
    """Differs after each change of the content, and is equal at all peers."""
    packed: Any
    size: int
    """In bytes."""


def pack(message: Any) -> Resource:
    """Return a message as a resource."""
    kind = TYPE + message.DESCRIPTOR.full_name
    return wrap(kind, message.SerializeToString(deterministic=True))


def wrap(kind: str, value: bytes) -> Resource:
    """Return the bytes of a message as a resource."""
    version = blake2b(value, digest_size=8).hexdigest()
    return Resource(version, Packed(type_url=kind, value=value), len(value))


def encode(document: Mapping[str, Any], message: Any) -> bytes:
    """Return the bytes of a message that is given in the form of JSON."""
    return bytes(ParseDict(dict(document), message).SerializeToString(deterministic=True))
