"""The state with which a service begins, whether it comes from a file or from a request.

- It keeps its maintenance when it gets another id, or replaces a copy of `gossamer import`.
- A TTL check keeps its status, and a new one has the `status` of its definition.
"""

from collections.abc import Mapping
from contextlib import suppress

from gossamer.peers.model import IMPORT, CheckStatus, Instance, NotFound, Override, own_override
from gossamer.peers.model.api import Catalog

from ._fields import kept_fields
from ._ids import is_local, longer_id, usual_id

BY_NODE_CHECK = "a check of its node"
"""The author of the override that a critical check of a whole node gives to its services."""


def operator_override(instance: Instance) -> Override | None:
    """Return the override that an operator set for the instance itself, and not for its host."""
    override = own_override(instance)
    return None if override is None or override.by == BY_NODE_CHECK else override


def carry_override(catalog: Catalog, before: Instance, after: Instance) -> None:
    """Keep a service in maintenance that has got another id or name in the registry."""
    override = operator_override(before)
    if override is None or operator_override(after):
        return
    left = None
    if override.expires_at is not None:
        left = max(override.expires_at - catalog.condition().time, 1.0)
    catalog.set_status(
        after.service, after.id, override.status, reason=override.reason, expires=left
    )


def inherit_from_copy(catalog: Catalog, instance: Instance, id: str) -> None:
    """Give a new service with this Consul id the maintenance of its imported copy.

    The import does that too, but only after callers could have seen the service.
    If several nodes define the service, Consul routes to it until all have it in maintenance.
    """
    usual = usual_id(id, instance.address)
    for copy_id in (usual, longer_id(usual, instance.owner, id)):
        # Direct lookups spare nearly all registrations a pass over their service.
        with suppress(NotFound):
            if catalog.find(instance.service, copy_id).override is not None:
                break
    else:
        return
    place = instance.address, instance.port
    copies, _ = find_copies(catalog, instance.service, id, instance.owner, place)
    if copies and all(map(operator_override, copies)):
        carry_override(catalog, copies[0], instance)


def find_copies(
    catalog: Catalog, service: str, id: str, peer: str, place: tuple[str, int]
) -> tuple[list[Instance], list[Instance]]:
    """Return the imported copies with a Consul id: those of a peer's service, and the others."""
    own, others = list[Instance](), list[Instance]()
    prefix = usual_id(id, "")
    for copy in catalog.peek(service, lambda outline: outline.id.startswith(prefix)):
        match kept_fields(copy.foreign) if copy.source == IMPORT else None:
            case {"id": copied_id, "node": {"Node": str(node)}} if copied_id == id:
                is_same_place = (copy.address, copy.port) == place and not is_local(copy.address)
                (own if is_same_place or node.lower() == peer.lower() else others).append(copy)
    return own, others


def report_first_statuses(
    catalog: Catalog,
    instance: Instance,
    ttl_checks: Mapping[str, CheckStatus | None],
    before: Instance | None,
) -> None:
    """Report the first statuses of TTL checks, by name, which otherwise wait for their client."""
    earlier = () if before is None else before.checks
    known = {check.name: check for check in earlier if check.status != "starting"}
    new = {check.name for check in instance.checks if check.status == "starting"}
    for name, first in ttl_checks.items():
        status, output = first, ""
        if name in known:
            status, output = known[name].status if name in new else None, known[name].output
        elif status is None and before is not None and name in new:
            status = "critical"
        if status is not None:
            with suppress(NotFound):  # another peer runs the checks
                catalog.report_check(instance.service, instance.id, name, status, output=output)
