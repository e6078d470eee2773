"""What clients of Consul have said about an instance, as far as DNS shows it.

Any client can write `foreign`, so nothing here relies on its form.
"""

import json
from dataclasses import replace
from typing import Any

from gossamer.peers.model import Instance

_MARK = "consul"
# Its instances stand for the nodes that have no service.
_NODES = "consul-nodes/node"


def with_dns_weight(instance: Instance) -> Instance:
    """Return an instance with its weight; with a warning that is Consul's `Weights.Warning`."""
    has_warning = "warning" in [each.status for each in instance.checks]
    if not has_warning and '"status":"warning"' not in instance.foreign:
        return instance
    kept = _read(instance)
    stated, weight = kept.get("stated"), kept.get("warning", 1)
    if isinstance(stated, list):
        has_warning |= any(isinstance(e, dict) and e.get("status") == "warning" for e in stated)
    is_valid = bool(kept) and type(weight) is int and weight >= 0
    return replace(instance, weight=weight) if has_warning and is_valid else instance


def host_of(instance: Instance) -> tuple[str, str] | None:
    """Return name and address of the host in Consul's catalog that an instance is for, or is.

    Names of nodes in DNS have no namespace, so only the default one has any.
    """
    is_record = instance.service == _NODES
    if '"node":' not in instance.foreign or ("/" in instance.service and not is_record):
        return None
    match _read(instance):
        case {"node": {"Node": str(name), "Address": str(address)}, **rest} if not rest.get("ns"):
            return name, (instance.ip if instance.address == address else None) or address
    return None


def node_name_of(instance: Instance) -> str:
    """Return the name of an instance's node: a host in Consul's catalog, or a peer."""
    host = host_of(instance)
    return str(_read(instance).get("peer", instance.owner)) if host is None else host[0]


def node_abroad(instance: Instance) -> tuple[str, str] | None:
    """Return the node of an instance of another region, if this region can call its address.

    As in Consul's catalog here, a peer there has the address of its instance.
    """
    kept, address = _read(instance), instance.ip or instance.address
    if not instance.routed or not address:
        return None
    # Instances of the catalog have no region address, so then their whole region is routed.
    return host_of(instance) if "node" in kept else (str(kept.get("peer", instance.owner)), address)


def _read(instance: Instance) -> dict[str, Any]:
    if not instance.foreign.startswith(_MARK):
        return {}
    try:
        kept = json.loads(instance.foreign.removeprefix(_MARK))
    except ValueError, RecursionError:
        return {}
    return kept if isinstance(kept, dict) else {}
