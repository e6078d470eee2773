"""The ids of Consul's services, checks and nodes: for its clients, and in the registry.

Consul knows a service by its node and its id, and the registry by an id for the whole mesh.

- From a request, the usual id is `ID@ADDRESS`, so a service that registers again at another peer is
  still the same instance. If another service has that id already, as with two hosts that both say
  `localhost`, the later one gets a longer id.
- From a file, it is the file's id, or the registry's default if that is the service's name.
  If another host has that id already, the later one appends `@PEER`.
"""

import re
from hashlib import sha256
from typing import Any

from gossamer.peers.model import is_loopback, one_name

from ._fields import Fields

NODES_NAMESPACE = "consul-nodes"

READABLE = 200
"""The characters before a hash; with it, the id is still one that all versions accept."""
_PLAIN = re.compile(r"[\w.-]+", re.ASCII)


def given_service_id(service: Fields) -> Any:
    """Return the id that a definition gives its service."""
    return service.get("id") or service.get("name")


def given_check_id(check: Fields, default: Any) -> Any:
    """Return the id that a definition gives its check."""
    return check.get("checkid") or check.get("id") or default


def default_check_ids(service_id: str, count: int) -> list[str]:
    """Return the default ids of the checks within a service; others have their name as id."""
    if count == 1:
        return [f"service:{service_id}"]
    return [f"service:{service_id}:{number}" for number in range(1, count + 1)]


def file_id(id: Any, service: Any) -> Any:
    """Return the id in the registry of a file's service; None means the registry's default."""
    return None if id == service else id


def host_id(shared: str, peer: str) -> str:
    """Return the id of a file's service whose id in the registry another host has."""
    longer = one_name(usual_id(shared, peer))
    return longer if len(longer) <= READABLE else hashed_id(longer, shared, peer)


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


def hashed_id(readable: str, *names: str) -> str:
    """Return an id that begins with a text, and differs for all other names."""
    return f"{readable[:READABLE]}~{sha256(ascii(names).encode()).hexdigest()[:12]}"


def record_id(namespace: str, node: str, check: str = "") -> str:
    """Return the id in the registry of a node, or of one of its checks."""
    words = f"{check}@{node}" if check else node
    readable = "".join(each if each.isalnum() or each in "@.-_" else "-" for each in words.lower())
    return hashed_id(readable.encode("ascii", "ignore").decode(), namespace, node.lower(), check)
