"""Lets a service's own token register Consul's usual check: that of `localhost` at its own port.

The token chooses the port, so a check of loopback would reach any program that listens only there.
Instead the check loses its host and port, and goes to where the instance's callers go. The scope
`register` allows that form at every interface, so the token reaches nothing new.
"""

from typing import Any, cast
from urllib.parse import SplitResult, urlsplit

from gossamer.peers.fronts.consul.codec import is_local
from gossamer.peers.model import CheckDefinition, Registration, numeric

from ._mapping import SentCheck, SentService

_DEFAULT_PORTS = {"http": 80, "https": 443}


def at_own_port(sent: SentService, peer_address: str) -> SentService:
    """Return a service of the peer's host whose checks of its own port name no host."""
    if sent.fields.address not in (None, peer_address):
        return sent
    checks = (_without_host(check, sent.fields, peer_address) for check in sent.checks)
    return sent._replace(checks=tuple(checks))


def _without_host(check: SentCheck, service: Registration, peer_address: str) -> SentCheck:
    fields: dict[str, Any] = {**check.definition}
    kind = next((kind for kind in ("http", "tcp", "udp", "grpc", "h2ping") if kind in fields), None)
    if kind is None:
        return check
    try:
        url = urlsplit(fields[kind] if kind == "http" else f"//{fields[kind]}")
        host, port = url.hostname or "", url.port or _DEFAULT_PORTS.get(url.scheme)
    except ValueError:
        return check  # it fails, as at an agent
    # With an address, the service may check that one as it is.
    is_here = is_local(host) or (service.address is None and numeric(host) == peer_address)
    if not is_here or port != service.port or url.username is not None:
        return check
    return check._replace(definition=cast("CheckDefinition", fields | _native_target(kind, url)))


def _native_target(kind: str, url: SplitResult) -> dict[str, object]:
    """Return the fields for a target without its host and port; none if it has no such form."""
    if kind == "http":
        path = (url.path or "/") + (f"?{url.query}" if url.query else "")
        return {"http": path, "tls": url.scheme == "https"} if url.scheme in _DEFAULT_PORTS else {}
    if not (grpc_service := url.path[1:]):
        return {kind: True}
    return {kind: grpc_service} if kind == "grpc" and {":", "/"}.isdisjoint(grpc_service) else {}
