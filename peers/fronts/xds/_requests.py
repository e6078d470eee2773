"""The limits of requests, and what their names mean, for streams and for HTTP.

A plain name is in the namespace of the client's node; a full name has its own. The client needs
the scope to read each namespace that its names are in, and no other.
A request beyond a limit is refused as a whole. docs/reference/limits.md lists the limits.
"""

import re
from collections.abc import Collection, Iterable
from typing import Final

from gossamer.peers.model import (
    NAMESPACE_LENGTH,
    PORT_NAME_LENGTH,
    SERVICE_LENGTH,
    BadInput,
    check_subject,
    one_name,
)
from gossamer.peers.system.http import Caller, HttpError, Pacer

CANARY: Final = "//canary"
"""The end of the name of a canary's cluster. No service can have such a name."""
PORT: Final = "//port"
TCP: Final = "//tcp"
"""They follow the service in the names of the clusters that `_ports.py` describes."""
LOOK_AGAIN: Final = 2.0
"""Seconds after which the rights of a client that waits are checked again."""

# Of each type.
_NAMES_MOST: Final = 20_000
# That of a canary's cluster with the longest names of a namespace, a service and a port.
_NAME_LENGTH: Final = (
    NAMESPACE_LENGTH + 1 + SERVICE_LENGTH + len(f"{PORT}:{CANARY}") + PORT_NAME_LENGTH
)
_OF_PORT: Final = re.compile(rf"({PORT}(?=:)|{TCP})(?::([A-Za-z0-9_-]{{1,{PORT_NAME_LENGTH}}}))?\Z")
_NAMESPACES_MOST: Final = 256
# The name of a server's listener, as in the bootstrap of `cli/commands/xds.py`.
_OF_SERVER: Final = "grpc/server?xds.resource.listening_address="

# Several spellings may name one large service.
_ANSWER_BYTES: Final = 64 * 1024 * 1024
_MESSAGE_BYTES: Final = 8 * 1024 * 1024
# Without its names. Envoy lists its extensions in 50 kB. The library reads this much in 10 ms,
# whatever it contains.
_OTHER_BYTES: Final = 256 * 1024
# A request may subscribe to all names, unsubscribe from as many, and say their versions.
_FIELDS_MOST: Final = 3 * _NAMES_MOST + 16
# The tags of the fields 3 to 5, which have only texts in both forms of the protocol.
_OF_TEXTS: Final = frozenset({0x1A, 0x22, 0x2A})
_VARINT, _BYTES = 0, 2
# grpcio puts the name of a cluster into JSON as it is. No name has these control characters.
_ESCAPED: Final = str.maketrans('"\\', "\x7f\x80")
_UNESCAPED: Final = {escaped: plain for plain, escaped in _ESCAPED.items()}


def cluster_for_grpc(service: str) -> str:
    """Return the name by which the routes of gRPC lead to a service."""
    return service.translate(_ESCAPED)


def split_cluster(name: str) -> tuple[str, str, str]:
    """Return the service in a cluster's name, `PORT` or `TCP`, and the port; these may be empty."""
    name = name.removesuffix(CANARY)
    found = _OF_PORT.search(name) if "//" in name else None
    return (name, "", "") if found is None else (name[: found.start()], found[1], found[2] or "")


def split_port(name: str) -> tuple[str, int] | None:
    """Return what is before the number of a port in a name, and this number; None without one."""
    before, _, port = name.rpartition(":")
    is_port = before and len(port) <= 5 and port.isascii() and port.isdecimal()
    return (before, int(port)) if is_port and int(port) < 2**16 else None


def address_of_server(name: str) -> tuple[str, int] | None:
    """Return the address in the name of a gRPC server's listener; None for other names."""
    found = split_port(name.removeprefix(_OF_SERVER)) if name.startswith(_OF_SERVER) else None
    return found and (found[0].strip("[]"), found[1])


def service_of(name: str, namespace: str = "") -> str:
    """Return the full name of the service of a resource, for a client of a namespace."""
    # A server needs only the right to read its own namespace.
    service = "server" if address_of_server(name) else split_cluster(name)[0]
    service = one_name(service if service.isprintable() else service.translate(_UNESCAPED))
    return f"{namespace}/{service}" if namespace and "/" not in service else service


def can_exist(name: str, namespace: str) -> bool:
    """Whether a service could ever be registered for the name of a resource."""
    try:
        check_subject(service_of(name, namespace), "any")
    except BadInput:
        return False
    return not name.startswith("xdstp:")


def check_names(names: Collection[str], others: int = 0) -> None:
    """Raise 400 if a client has too many names of one type with `others`, or a too long one."""
    if (total := len(names) + others) > _NAMES_MOST:
        sentence = f"A client may have at most {_NAMES_MOST} names of each type, not {total}."
        raise HttpError(400, sentence, "resource_names")
    if (length := max(map(len, names), default=0)) > _NAME_LENGTH:
        sentence = f"A name may have at most {_NAME_LENGTH} characters, not {length}."
        raise HttpError(400, sentence, "resource_names")


def check_namespaces(namespaces: Collection[str]) -> None:
    """Raise 400 if the names of a client are in too many namespaces."""
    if len(namespaces) > _NAMESPACES_MOST:
        sentence = f"A client may follow services in at most {_NAMESPACES_MOST} namespaces."
        raise HttpError(400, sentence, "resource_names")


def check_answer(size: int) -> None:
    """Raise 400 if the resources of one answer have too many bytes."""
    if size > _ANSWER_BYTES:
        sentence = f"A response may have at most {_ANSWER_BYTES} bytes; ask for fewer names."
        raise HttpError(400, sentence, "resource_names")


def require_reading(caller: Caller, namespaces: Iterable[str]) -> None:
    """Raise 401 or 403 unless a caller may read all these namespaces."""
    for each in sorted(namespaces):
        caller.require("read", f"{each}/" if each else "")


def is_small(message: bytes) -> bool:
    """Whether a message costs little, whatever it contains."""
    return len(message) <= _OTHER_BYTES


async def check_size(message: bytes, pace: Pacer) -> None:
    """Raise 400 for a message that the library would read for too long; it cannot pause."""
    if is_small(message):
        return
    if len(message) > _MESSAGE_BYTES:
        raise HttpError(
            400, f"A request may have at most {_MESSAGE_BYTES} bytes, not {len(message)}."
        )
    at = other = 0
    for _ in range(_FIELDS_MOST):
        await pace.step()
        begin = at
        tag, at = _read_number(message, at)
        number, at = _read_number(message, at)
        if tag & 7 not in {_VARINT, _BYTES}:
            raise no_request()
        at += number if tag & 7 == _BYTES else 0
        other += 0 if tag in _OF_TEXTS else at - begin
        if other > _OTHER_BYTES:
            raise HttpError(
                400, f"A request may have at most {_OTHER_BYTES} bytes besides its names."
            )
        if at >= len(message):
            return
    raise HttpError(
        400, f"A client may have at most {_NAMES_MOST} names of each type; this has more."
    )


def _read_number(message: bytes, at: int) -> tuple[int, int]:
    """Return a varint, and the place behind it."""
    number = 0
    for index, byte in enumerate(message[at : at + 10]):
        number |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return number, at + index + 1
    raise no_request()


def no_request() -> HttpError:
    """Return the refusal of a message that cannot be read."""
    return HttpError(400, "This is not an xDS request.")
