"""Hand-made instances and lookups, and a peer that returns them."""

from types import MappingProxyType
from typing import Unpack

from gossamer.peers.model import Filter, FilterFields, Instance, Lookup


def instance(
    port: int,
    *,
    weight: int = 1,
    verified: bool = True,
    service: str = "orders",
    zone: str | None = None,
    tags: tuple[str, ...] = (),
) -> Instance:
    """Return an instance whose id is its port."""
    return Instance(
        service=service,
        id=str(port),
        address="10.0.0.5",
        port=port,
        status="UP",
        own_status="UP",
        tags=tags,
        metadata=MappingProxyType({}),
        weight=weight,
        zone=zone,
        ttl=None,
        owner="a",
        verified=verified,
        registered_at=0.0,
        updated_at=0.0,
        override=None,
    )


def lookup(*instances: Instance, **filters: Unpack[FilterFields]) -> Lookup:
    """Return a lookup that found these instances."""
    found = Filter.read(**filters) if filters else Filter()
    return Lookup("orders", instances, index=1, filter=found)


class Shown:
    """A peer that shows the instances set by a test, with a clock that the test moves."""

    name = "caller"

    def __init__(self, *instances: Instance) -> None:
        self.found = lookup(*instances)
        self.now = 1000.0

    def show(self, *instances: Instance) -> None:
        """Replace the instances that lookups find."""
        self.found = lookup(*instances)

    def lookup(self, service: str) -> Lookup:
        """Return the present lookup."""
        assert service == self.found.service
        return self.found

    def clock(self) -> float:
        return self.now
