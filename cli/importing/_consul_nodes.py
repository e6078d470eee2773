"""Words the requests that give peers the metadata of Consul's nodes.

An imported copy has the metadata of its node, so callers that select by it pass a trial. A service
that has moved has that of its peer, and they would lose it without an error.
"""

import json
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from gossamer.peers.inputs import Credentials, Server
from gossamer.peers.model import is_wildcard, parse_address

# For a peer that does not serve Consul's API yet: the address in the guide.
_USUAL_LISTENER = "127.0.0.1:8501"


def advise_metadata(
    nodes: Iterable[Mapping[str, Any]], listeners: Sequence[str], peer: Server, access: Credentials
) -> Iterator[str]:
    """Yield a sentence, and then a command for each node with metadata; nothing without any.

    `listeners` are the addresses at which `peer` serves Consul's API.
    """
    bodies = [
        {"Node": node["Node"], "Address": node["Address"], "NodeMeta": metadata}
        for node in nodes
        if (metadata := _own_metadata(node))
    ]
    if not bodies:
        return
    scope = ", with a token that has the scope operate" if access.token else ""
    yield (
        "Consul has nodes with metadata, which a service loses when it moves."
        f" To give it to the peers with their names, run this first{scope}:"
    )
    host, port = parse_address(listeners[0] if listeners else _USUAL_LISTENER, "consul")
    url = peer._replace(host=peer.host if is_wildcard(host) else host, port=port, path="").url
    request = " ".join(["curl -X PUT", *_login(access), shlex.quote(f"{url}/v1/catalog/register")])
    for body in bodies:
        yield f"{request} -d {shlex.quote(json.dumps(body))}"


def _own_metadata(node: Mapping[str, Any]) -> dict[str, str]:
    """Return the metadata of a node, without what Consul sets itself."""
    metadata = node.get("Meta") or {}
    return {key: value for key, value in metadata.items() if not key.startswith("consul-")}


def _login(access: Credentials) -> Iterator[str]:
    """Yield curl's options for these credentials; the shell inserts the token."""
    if access.token_file:
        yield f'-H "X-Consul-Token: $(cat {shlex.quote(access.token_file)})"'
    elif access.token:
        yield '-H "X-Consul-Token: $GOSSAMER_TOKEN"'
    for option, file in (("cacert", access.ca), ("cert", access.certificate), ("key", access.key)):
        if file is not None:
            yield f"--{option} {shlex.quote(str(file))}"
