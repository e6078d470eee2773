"""Reads addresses that users write, such as `10.0.0.7:7940`, and examines their hosts."""

import re
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv6Address, ip_address
from typing import Any, NamedTuple

from gossamer.gossip import Address, format_address, show_value
from gossamer.peers.inputs import has_name_form

from ._errors import BadInput
from ._limits import ADDRESS_LENGTH


class HostAddress(NamedTuple):
    """A numeric address of this host, and the interface that has it."""

    interface: str
    host: str
    is_single: bool = False
    """Whether its network has no other address (/32, /128), as is usual for virtual addresses."""


_INTERFACE = "interface:"
# An IPv4 address from 1.0.0.0 to 223.255.255.255. Parsing takes a fifth of the time of a record.
USUAL_ADDRESS = re.compile(
    r"(?:22[0-3]|2[01][0-9]|1[0-9][0-9]|[1-9][0-9]?)"
    r"(?:\.(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])){3}"
)


def parse_address(text: object, field: str, port: int | None = None) -> Address:
    """Return host and port of `HOST:PORT` or `[IPv6]:PORT`; port 0 is allowed.

    The host may be a name; this function resolves nothing.
    `port` is the default for an address without a port.
    Raises `BadInput` that names `field`.
    """
    if not isinstance(text, str):
        raise BadInput(field, f"{field} must be HOST:PORT, not {show_value(text)}")
    if "://" in text:
        raise BadInput(field, f"{field} {text!r} is a URL: give HOST:PORT, as in 10.0.0.7:7940")
    if "," in text:
        raise BadInput(field, f"{field} {text!r} has several addresses: give each one separately")
    if port is not None and is_without_port(text):
        text = f"{text}:{port}"
    return _split_address(text, field)


def format_seeds(seeds: Iterable[object]) -> Any:
    """Return seeds with `HOST:PORT` for each `address` of a peer; one address stands for a list.

    It checks nothing, so a string stays one, for the caller to refuse.
    """
    if isinstance(seeds, str):
        return seeds

    def format_seed(seed: object) -> object:
        match seed:
            case tuple((str(host), int(port))):
                return format_address((host, port))
        return seed

    single = format_seed(seeds)
    return [*map(format_seed, seeds)] if single is seeds else [single]


def _split_address(text: str, field: str) -> Address:
    if text.startswith("[") and text.endswith("]"):
        raise BadInput(field, f"{field} {text!r} has no port: add one, as in {text}:7940")
    host, colon, digits = text.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
        if not _is_ipv6(host):
            raise BadInput(field, f"{field} {text!r} must have an IPv6 address in its brackets")
    elif ":" in host:
        raise BadInput(
            field,
            f"{field} {text!r} is ambiguous: put an IPv6 address in brackets, as in [::1]:7940",
        )
    if text.isascii() and text.isdigit():
        raise BadInput(
            field, f"{field} {text!r} is a port without a host: did you mean 127.0.0.1:{text}?"
        )
    if not colon or not is_host(host):
        raise BadInput(field, f"{field} {text!r} is not HOST:PORT, as in 10.0.0.7:7940")
    if not (digits.isascii() and digits.isdigit()):
        raise BadInput(field, f"{field} {text!r} must end in a port number, as in {host}:7940")
    if len(digits) > 5 or int(digits) > 65535:
        raise BadInput(field, f"{field} {text!r} has a port beyond 65535")
    return host, int(digits)


def numeric(host: str) -> str | None:
    """Return the plain form of a numeric IP address, or None if `host` is a name.

    An IPv4-mapped IPv6 address (`::ffff:10.0.0.7`) becomes the IPv4 address, so that a peer has
    the same address with and without a dual-stack socket.
    """
    # A text of a client may be as long as its request, and must not stay in the cache.
    return None if len(str(host)) > ADDRESS_LENGTH else _numeric(host)


# Cached, since every change of an instance calls it, and many instances share a host.
@lru_cache(maxsize=4096)
def _numeric(host: str) -> str | None:
    if USUAL_ADDRESS.fullmatch(text := str(host)):
        return text
    try:
        address = ip_address(host)
    except ValueError:
        return None
    if isinstance(address, IPv6Address):
        if address.ipv4_mapped is not None:
            return str(address.ipv4_mapped)
        if address.scope_id is not None:
            return None
    return str(address)


def parse_advertise(text: object) -> tuple[str | None, str, int]:
    """Return interface, host and port of the setting `advertise`, the address for other peers.

    `interface:eth0` and `interface:eth0:7940` name an interface and leave the host empty; anything
    else is an address as in `parse_address`. Port 0 means the port at which the peer listens.
    """
    if isinstance(text, str) and text.startswith(_INTERFACE):
        name, _, digits = text.removeprefix(_INTERFACE).partition(":")
        if not name:
            raise BadInput(
                "advertise",
                f"advertise {text!r} names no interface: add its name, as in interface:eth0",
            )
        if name and not name.isdigit():
            _, port = parse_address(f"{name}:{digits or 0}", "advertise")
            return name, "", port
    return None, *parse_address(text, "advertise", 0)


def is_without_port(text: str) -> bool:
    """Whether a text is an address without its port; an IPv6 address must be in brackets."""
    if text.startswith("["):
        return text.endswith("]")
    return ":" not in text and is_host(text) and not text.isdigit()


def leads_elsewhere(host: str) -> bool:
    """Whether other hosts may reach a numeric address, judging by its range alone."""
    address = ip_address(host)
    return not (
        address.is_loopback
        or address.is_link_local
        or address.is_multicast
        or address.is_unspecified
    )


def needs_zone(host: str) -> bool:
    """Whether an address is link-local IPv6 and lacks the interface that it needs."""
    literal = numeric(host)
    return literal is not None and ":" in literal and ip_address(literal).is_link_local


def is_wildcard(host: str) -> bool:
    """Whether `host` means all addresses of a host."""
    return host in ("0.0.0.0", "::")


def is_host(host: str) -> bool:
    """Whether `host` has the form of a host name or a numeric address."""
    return (
        0 < len(host) <= 253
        and host.isprintable()
        and not any(character in host for character in " /@?#[]\\'\"")
        and has_name_form(host)
    )


def _is_ipv6(host: str) -> bool:
    try:
        return isinstance(ip_address(host), IPv6Address)
    except ValueError:
        return False
