"""What the error responses of a peer mean."""

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Any

from gossamer.peers.inputs import Server

from ._messages import Reply
from ._settings import DEFAULT_HTTP

# The default of `gossamer run`, and those of further peers on a host.
GOSSIP_PORTS = range(7940, 7961)
# In TLS 1.3, a client learns of that only after its handshake and its first request.
MAY_REFUSE_CERTIFICATE = "it closed the connection, and may refuse this client's certificate"


class ErrorKind(Enum):
    """The cause of an error response. Unless stated, the peer has changed nothing."""

    BAD_INPUT = auto()
    DENIED = auto()
    NOT_FOUND = auto()
    CONFLICT = auto()
    STALE_STAMP = auto()
    TOO_LARGE = auto()
    RATE_LIMITED = auto()
    FULL_OR_STARTING = auto()
    LEAVING = auto()
    NOT_SECURED = auto()
    """The change was made, but `durable` or `replicas` was not reached in time."""
    UNDECIDED = auto()
    """A compare-and-set may have been made."""
    OTHER = auto()


class NoPeerReached(Exception):
    """No peer responded; the message lists the addresses with their failures."""


class ClosedAfterHandshake(ConnectionError):
    """A peer has seen a client's certificate, and closed the connection before any response."""


class ResponseLost(Exception):
    """A request that must not be retried got no response; the message names the peer."""


_BY_STATUS = {
    400: ErrorKind.BAD_INPUT,
    401: ErrorKind.DENIED,
    403: ErrorKind.DENIED,
    404: ErrorKind.NOT_FOUND,
    409: ErrorKind.CONFLICT,
    412: ErrorKind.STALE_STAMP,
    413: ErrorKind.TOO_LARGE,
    429: ErrorKind.RATE_LIMITED,
}


def error_kind(status: int, document: Mapping[str, Any]) -> ErrorKind:
    """Classify an error response."""
    if status != 503:
        return _BY_STATUS.get(status, ErrorKind.OTHER)
    field = document.get("field")
    if field == "cas":
        return ErrorKind.UNDECIDED
    if field in ("durable", "replicas"):
        return ErrorKind.NOT_SECURED
    # A field names a limit, and reasons say why the peer is not ready.
    return ErrorKind.FULL_OR_STARTING if field or document.get("reasons") else ErrorKind.LEAVING


def may_fail_over(reply: Reply) -> bool:
    """Return whether the peer has changed nothing, and another one may accept the request."""
    kind = error_kind(reply.status, reply.document)
    return kind in {ErrorKind.FULL_OR_STARTING, ErrorKind.LEAVING}


def certificate_refusal(error: BaseException) -> str | None:
    """Return why a peer has refused the client's certificate, if the error is such a TLS alert."""
    has_expired = str(getattr(error, "reason", "")).endswith("ALERT_CERTIFICATE_EXPIRED")
    return "this client's certificate has expired" if has_expired else None


def explain_port(servers: Sequence[Server]) -> str | None:
    """Return the cause and the remedy if an address at which no peer responds has a gossip port."""
    port = next((server.port for server in servers if server.port in GOSSIP_PORTS), None)
    if port is None:
        return None
    return (
        f"{port} is usually a gossip port; give the peer's HTTP address, which by default is"
        f" {DEFAULT_HTTP} on its own host"
    )


def explain_host(servers: Sequence[Server]) -> str | None:
    """Return the likely cause and the remedy if no address is on loopback."""
    if any(each.host in ("localhost", "::1") or each.host.startswith("127.") for each in servers):
        return None
    return (
        "check that a peer runs there and listens at that address; by default, a peer serves HTTP"
        " only to its own host"
    )
