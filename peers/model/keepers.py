"""How other peers recognize the keeper of a web server, and find the workers behind it.

A keeper owns its server's instance, but runs none of the application (`sdk/contrib/keeper.py`).
Peers of different versions rely on the form of its name and of its response.
"""

import re
import zlib
from collections.abc import Iterable

from gossamer.gossip import is_generated_name

WORKERS_QUERY = "gossamer.workers"
"""The query to which a keeper responds with the names of its workers' peers."""

_NAME = re.compile(r"(.+?)-keeper-(.+)-[0-9a-f]{6}")
# With these, a name stays within the 128 bytes of a member's name.
_SERVER_BYTES = 80
_SERVICE_BYTES = 32


def keeper_name(server: str, service: str, nonce: bytes) -> str:
    """Return a name such as `web-1-keeper-orders-3fa9c2`, with three random bytes at its end."""
    server = server.encode()[:_SERVER_BYTES].decode(errors="ignore")
    service = service.encode()[:_SERVICE_BYTES].decode(errors="ignore")
    return f"{server}-keeper-{service}-{nonce[:3].hex()}"


def server_of(member: str) -> str | None:
    """Return the name of the server whose keeper a member is; None for other members."""
    match = _NAME.fullmatch(member)
    return match[1] if match else None


def service_of(member: str) -> str | None:
    """Return the beginning of the service's name in that of its keeper; None for other members."""
    match = _NAME.fullmatch(member)
    return match[2] if match else None


def is_name_of_one_run(member: str) -> bool:
    """Whether a member's next run will have another name, as workers and keepers do."""
    return is_generated_name(member) or server_of(member) is not None


def encode_workers(names: Iterable[str]) -> bytes:
    """Return the response to `WORKERS_QUERY`; compressed, because it must fit one datagram."""
    return zlib.compress("\n".join(sorted(names)).encode())


def decode_workers(response: bytes) -> list[str]:
    """Return the names in a response to `WORKERS_QUERY`; none if it is malformed."""
    try:
        return zlib.decompress(response).decode().splitlines()
    except zlib.error, UnicodeDecodeError:
        return []
