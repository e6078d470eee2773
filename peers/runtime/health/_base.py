"""The errors and the addresses that all kinds of health checks share."""

import ssl
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Protocol

import trio

from gossamer.peers.inputs.windows import describe_errno
from gossamer.peers.model import (
    CheckTarget,
    check_port,
    clean_address,
    format_address,
    is_loopback,
    is_wildcard,
    numeric,
)
from gossamer.peers.system.local_ports import source_for


class CheckFailed(Exception):
    """The instance gave a bad response, or none."""


class CheckWarning(Exception):
    """The instance serves, but an operator should look at it: it stays `UP`."""


class InMemoryHost(Protocol):
    """A host of a test mesh, whose checks must not reach real hosts."""

    def simulates(self, address: str) -> bool:
        """Return whether connections to an instance's address stay in memory."""

    async def connect(self, address: str, port: int) -> trio.abc.Stream:
        """Open a connection in memory; raises `OSError`."""


checking_host = ContextVar[InMemoryHost | None]("checking_host", default=None)
"""In the task of a check: its peer's host, if that is in a test mesh."""

type CheckContexts = Mapping[tuple[bool, str | None], ssl.SSLContext]
"""The TLS contexts of checks, by `verify` and ALPN protocol."""

checking_tls = ContextVar[Callable[[], CheckContexts] | None]("checking_tls", default=None)
"""In the task of a check: returns its peer's current contexts, if that has files for them."""

guarded_host = ContextVar[Callable[[], str] | None]("guarded_host", default=None)
"""In the task of a check: returns its peer's IP address, if that peer has tokens."""


def describe(error: BaseException) -> str:
    """Return the text of an error, or its name; the class may come from a user's program."""
    try:
        return str(error) or type(error).__name__
    except Exception:  # noqa: BLE001
        return type(error).__name__


def reason(error: OSError) -> str:
    """Return the text of the system; trio and Python put the address before it."""
    code = error.errno or 0
    return (describe_errno(code) if code > 0 else error.strerror or str(error)).lower()


def with_response[Error: Exception](error: Error, response: str) -> Error:
    """Attach what the service has sent to an error, for the local log alone.

    All peers see the text of the error, and error pages quote passwords.
    """
    if response:
        error.add_note(response)
    return error


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckAddress:
    """The address and port that a check probes."""

    port: int | None = None
    """None means the port of the instance."""
    address: str | None = None
    """None means the address of the instance, at which others reach it."""

    def __post_init__(self) -> None:
        if self.port is not None:
            check_port(self.port)
        if self.address is not None:
            object.__setattr__(self, "address", clean_address(self.address))

    def of(self, target: CheckTarget) -> tuple[str, int]:
        """Return host and port for an instance."""
        return self.address or target.address, self.port or target.port

    async def goal(self, target: CheckTarget) -> str:
        """Return the host to connect to; its name may resolve differently at the peer."""
        if self.address is not None and self.address != target.address:
            return self.address
        return target.ip or await _avoid_loopback(target.address)


async def _avoid_loopback(address: str) -> str:
    """Return the host at which to check an instance's address; raises `CheckFailed`.

    A token needs `operate` for a loopback address, but nobody can tell in advance where a name will
    lead. As for callers, a name that leads only to loopback stands for the peer's host.
    """
    peer_host = guarded_host.get()
    if peer_host is None or known_ip(address, None) or is_loopback(home := peer_host()):
        return address
    found = [ip for ip in await look_up(address) if not (is_loopback(ip) or is_wildcard(ip))]
    if found:
        return min(found, key=lambda ip: (":" in ip) != (":" in home))
    # A host whose address is translated may not reach itself there.
    interface = source_for(home)
    return home if interface is None or is_loopback(interface) else interface


async def look_up(host: str) -> list[str]:
    """Return the IP addresses of a host; raises `CheckFailed`."""
    try:
        found = await trio.socket.getaddrinfo(host, None, type=trio.socket.SOCK_STREAM)
    except OSError as error:
        raise CheckFailed(f"{host} does not resolve: {reason(error)}") from None
    return [address for each in found if (address := numeric(str(each[4][0])))]


class CheckWrapper:
    """A check that runs another one, and so has the timing of that one."""

    __slots__ = ()

    check: object


def known_ip(address: str, ip: object) -> str | None:
    """Return the IP address of an instance, if no resolver is needed; `ip` is that of its name."""
    if f".{address.lower().rstrip('.')}".endswith(".localhost"):
        return "127.0.0.1"
    return numeric(address) or (numeric(ip) if isinstance(ip, str) else None)


def show(host: str, port: int) -> str:
    """Return HOST:PORT, an IPv6 address in brackets."""
    return format_address((host, port))


def authority(host: str, port: int, *, tls: bool) -> str:
    """Return the name of a server in a request, without the default port of the scheme.

    Servers and proxies that compare names expect this form (RFC 9110, 4.2.3).
    """
    address = show(host, port)
    return address.removesuffix(":443" if tls else ":80")
