"""The ids that Consul's services have in the registry.

Consul knows a service by its node and its id. The usual id in the registry is `ID@ADDRESS`, so a
service that registers again at another peer is still the same instance. If another service has
that id already, as with two hosts that both say `localhost`, the later one gets a longer id.
"""

import re

from gossamer.peers.fronts.consul.codec import READABLE, hashed_id
from gossamer.peers.model import is_loopback

_PLAIN = re.compile(r"[\w.-]+", re.ASCII)


def usual_id(id: str, host: str) -> str:
    """Return the id of a service; `host` is its address, or its peer's name if it has none."""
    return f"{id}@{host}".replace("/", ":").strip()


def longer_id(usual: str, node: str, id: str) -> str:
    """Return the id of a service whose `usual` one is taken; no other node and id lead to it."""
    longer = f"{usual}@{node.lower()}"
    if _PLAIN.fullmatch(node) and "/" not in id and len(longer) <= READABLE:
        return longer
    return hashed_id(usual, node.lower(), id)


def is_local(address: str) -> bool:
    """Whether an address means another service on each host."""
    return f".{address.lower().rstrip('.')}".endswith(".localhost") or is_loopback(address)


def is_form_of(id: str, usual: str) -> bool:
    """Whether an id is a usual one, or a longer one that was made of it."""
    return id == usual or id.startswith((f"{usual}@", f"{usual[:READABLE]}~"))
