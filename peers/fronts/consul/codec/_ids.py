"""The names in the registry of Consul's nodes and their checks, and ids that end with a hash."""

from hashlib import sha256

NODES_NAMESPACE = "consul-nodes"

READABLE = 200
"""The characters before a hash; with it, the id is still one that all versions accept."""


def hashed_id(readable: str, *names: str) -> str:
    """Return an id that begins with a text, and differs for all other names."""
    return f"{readable[:READABLE]}~{sha256(ascii(names).encode()).hexdigest()[:12]}"


def record_id(namespace: str, node: str, check: str = "") -> str:
    """Return the id in the registry of a node, or of one of its checks."""
    words = f"{check}@{node}" if check else node
    readable = "".join(each if each.isalnum() or each in "@.-_" else "-" for each in words.lower())
    return hashed_id(readable.encode("ascii", "ignore").decode(), namespace, node.lower(), check)
