"""Makes instances for tests that need no peer."""

from collections.abc import Iterable, Mapping
from typing import Any, Final, TypedDict, Unpack

from gossamer.peers.model import (
    CheckState,
    FailingRequests,
    Handover,
    Instance,
    InstanceStatus,
    Override,
)

# 2026-01-31T12:00:00Z
_REGISTERED_AT: Final = 1_769_860_800.0


class InstanceFields(TypedDict, total=False):
    """The keyword arguments of `make_instance`: all fields of `Instance` except the service."""

    id: str
    address: str
    port: int
    status: InstanceStatus
    own_status: InstanceStatus
    tags: Iterable[str]
    metadata: Mapping[str, str]
    weight: int
    zone: str | None
    ttl: float | None
    owner: str
    verified: bool
    suspect: bool
    failing: bool
    failing_reason: str
    failing_tentative: bool
    failing_requests: FailingRequests | None
    handover: Handover | None
    registered_at: float
    updated_at: float
    override: Override | None
    output: str
    source: str
    stamp: str
    ports: Mapping[str, int]
    scheme: str | None
    checks: tuple[CheckState, ...]
    foreign: str
    ip: str | None
    permanent: bool
    region: str | None
    routed: bool
    region_address: str | None
    zone_from: str | None
    registered_with: str | None
    region_canary: str | None


def make_instance(service: str = "orders", **fields: Unpack[InstanceFields]) -> Instance:
    """Return an instance like those of a lookup: `UP` and verified, unless `fields` change that.

    Without `id`, the id consists of service, address and port, as in a registration.
    The values are not checked, and nothing is registered.
    """
    address, port = fields.get("address", "10.0.0.1"), fields.get("port", 8080)
    status = fields.get("status", "UP")
    registered_at = fields.get("registered_at", _REGISTERED_AT)
    usual: dict[str, Any] = {
        "id": f"{service}-{address}-{port}",
        "address": address,
        "port": port,
        "status": status,
        "own_status": status,
        "metadata": {},
        "weight": 1,
        "zone": None,
        "ttl": None,
        "owner": "peer-0",
        "verified": True,
        "registered_at": registered_at,
        "updated_at": registered_at,
        "override": None,
    }
    given: dict[str, Any] = {**fields, "tags": tuple(fields.get("tags", ()))}
    return Instance(service=service, **{**usual, **given})
