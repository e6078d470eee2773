"""Reads names of DNS: which service, peer or address a name stands for.

Below each domain (`gossamer` and `consul`), from the right:

    [TAG.]NAME.service[.ZONE]       the instances of a service; a tag may have dots
    _NAME._TAG[.service][.ZONE]     the same by RFC 2782; `_tcp` and `_udp` stand for no tag
    _PORT._tcp.NAME.service[.ZONE]  the same with a named port
    NAME.query, _NAME._tcp.query    as `NAME.service`, for Consul's prepared queries
    PEER.node[.ZONE]                a peer
    HEX.addr[.ZONE]                 the address itself: 0a000005 is 10.0.0.5
    ns                              this peer
    ….service[.ZONE].NAMESPACE.ns   a service of a namespace, in each form above
    ….REGION.region                 a service or a peer of a region, in each form above

`ZONE.dc` means the same as `ZONE`. A label with letters beyond ASCII may be written as
browsers do (`xn--…`).

Names between these, such as `service`, exist and have no records. Resolvers that ask for the
shorter names first (RFC 9156) would otherwise stop there, since nothing is below a name that does
not exist (RFC 8020).
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from ipaddress import IPv4Address, IPv6Address, ip_address

from gossamer.peers.model import BadInput, check_region

_KINDS = ("service", "node", "addr")
_PROTOCOLS = ("_tcp", "_udp")
_LABEL_BYTES = 63
_NAME_BYTES = 255
_ENCODED = b"xn--"


@dataclass(frozen=True)
class AskedService:
    """The instances of a service."""

    labels: tuple[str, ...]
    """A tag, if any, and the name; either may have dots."""
    zone: str | None = None
    word: str | None = None
    """A tag or the name of a port."""
    port: str | None = None
    """The name of a port."""
    is_between: bool = False
    """Whether the name itself has no records, but longer names may exist below it."""
    namespace: str = ""
    region: str | None = None
    is_query: bool = False
    """Whether it is a prepared query of Consul."""

    @cached_property
    def readings(self) -> Sequence[tuple[str, str]]:
        """Each possible name of the service and the tag before it, the longest name first."""
        labels = self.labels
        return [(".".join(labels[x:]), ".".join(labels[:x])) for x in range(len(labels))]


@dataclass(frozen=True, slots=True)
class AskedPeer:
    """The address of a peer."""

    name: str
    zone: str | None = None
    region: str | None = None


@dataclass(frozen=True, slots=True)
class AskedZone:
    """A name that exists if the zone does, and has no records."""

    name: str


@dataclass(frozen=True, slots=True)
class AskedAddress:
    """An address that is written in its name."""

    address: IPv4Address | IPv6Address


@dataclass(frozen=True, slots=True)
class FixedName:
    """A name that always exists."""

    kind: str
    """`domain`, `server`, or `between` for one without records."""


@dataclass(frozen=True, slots=True)
class AskedOwner:
    """The names of an address (`in-addr.arpa`, `ip6.arpa`)."""

    address: str


Asked = AskedService | AskedPeer | AskedZone | AskedAddress | AskedOwner | FixedName

_DOMAIN, _SERVER, _BETWEEN = FixedName("domain"), FixedName("server"), FixedName("between")


def read_labels(name: bytes) -> tuple[str, ...]:
    """Return the labels of an encoded name; raises `ValueError` if it is damaged.

    Labels in the encoding of browsers (RFC 3492) are decoded.
    """
    labels = []
    at = 0
    while (size := name[at]) and size <= _LABEL_BYTES and at + 1 + size < len(name):
        labels.append(_read_label(name[at + 1 : at + 1 + size]))
        at += 1 + size
    if at + 1 != len(name) or len(name) > _NAME_BYTES:
        raise ValueError("not a name")
    return tuple(labels)


def _read_label(label: bytes) -> str:
    if label.startswith(_ENCODED):
        try:
            return label.removeprefix(_ENCODED).decode("punycode")
        except UnicodeError:
            pass
    return label.decode(errors="replace")


def for_browsers(name: str) -> str:
    """Return a name in ASCII, as browsers encode it."""
    return ".".join(
        each if each.isascii() else (_ENCODED + each.encode("punycode")).decode()
        for each in name.split(".")
    )


def read_name(labels: Sequence[str]) -> Asked | None:
    """Return the meaning of the labels before a domain, in lower case; None if they have none."""
    match labels:
        case []:
            return _DOMAIN
        case ["ns"]:
            return _SERVER
        case [*before, kind] if kind in _KINDS:
            return _read(kind, tuple(before), None)
        case [*before, kind, zone] if kind in _KINDS:
            return _read(kind, tuple(before), zone)
        case ["dc"]:
            return _BETWEEN
        case [*_, _, "dc"]:
            return read_name(labels[:-1])
        case [name, protocol, "query"] if protocol in _PROTOCOLS:  # not a zone of that name
            return _read_query((name, protocol), None)
        case [name, word] | [name, word, _] if name[:1] == word[:1] == "_":
            return _read("service", (name, word), labels[2] if len(labels) == 3 else None)
        case [word] | [word, _] if word[:1] == "_":
            return _BETWEEN
        case [*before, namespace, "ns"]:
            return _within(namespace, read_name(before) if before else _BETWEEN)
        case [*before, region, "region"]:
            return _in_region(region, read_name(before) if before else _BETWEEN)
        case ["region"]:
            return _BETWEEN
        case [*before, "query"]:
            return _read_query(before, None)
        case [zone]:
            return AskedZone(zone)
        case [*before, "query", zone]:
            return _read_query(before, zone)
    return None


def _in_region(region: str, asked: Asked | None) -> Asked | None:
    try:
        check_region(region)
    except BadInput:
        return None
    if isinstance(asked, AskedService | AskedPeer):
        return None if asked.region else replace(asked, region=region)
    if isinstance(asked, AskedAddress):
        return asked
    # The zones of other regions are not known.
    return _BETWEEN if asked is _BETWEEN or isinstance(asked, AskedZone) else None


def _read_query(labels: Sequence[str], zone: str | None) -> Asked | None:
    if not labels:
        return _BETWEEN if zone is None else AskedZone(zone)
    if labels[-1] in _PROTOCOLS:
        if len(labels) == 1 or not labels[0].startswith("_") or labels[0] == "_":
            return _BETWEEN
        labels = [labels[0][1:], *labels[1:-1]]
    return None if "/" in labels[-1] else AskedService(tuple(labels), zone, is_query=True)


def _within(namespace: str, asked: Asked | None) -> Asked | None:
    if isinstance(asked, AskedService):
        return replace(asked, namespace=namespace)
    return asked if asked is _BETWEEN else None  # peers and zones have no namespace


def read_reverse(labels: Sequence[str]) -> AskedOwner | None:
    """Return the address in a name for reverse lookups; None for any other name."""
    match labels:
        case [*digits, "in-addr", "arpa"] if len(digits) == 4:
            text = ".".join(reversed(digits))
        case [*digits, "ip6", "arpa"] if len(digits) == 32:
            text = "".join(reversed(digits))
            text = ":".join(text[each : each + 4] for each in range(0, 32, 4))
        case _:
            return None
    try:
        return AskedOwner(str(ip_address(text)))
    except ValueError:
        return None


def _read(kind: str, before: tuple[str, ...], zone: str | None) -> Asked | None:
    if not before:
        return _BETWEEN if zone is None else AskedZone(zone)
    if kind == "service":
        asked = _read_service(before, zone)
        # A slash would lead into another namespace than the one that the name has.
        return None if isinstance(asked, AskedService) and "/" in asked.labels[-1] else asked
    if kind == "node":
        return AskedPeer(".".join(before), zone)
    return _read_address(before)


def _read_service(before: tuple[str, ...], zone: str | None) -> Asked | None:
    match before:
        case [word] if word.startswith("_"):
            return _BETWEEN
        case [name, word] if name[:1] == word[:1] == "_" and name != "_":
            return AskedService((name[1:],), zone, None if word in _PROTOCOLS else word[1:])
        case [port, protocol, *labels] if protocol in _PROTOCOLS and port[:1] == "_" and labels:
            return AskedService(tuple(labels), zone, port=port[1:])
        case [protocol, *labels] if protocol in _PROTOCOLS:
            return AskedService(tuple(labels), zone, is_between=True)
    return AskedService(before, zone)


def _read_address(before: tuple[str, ...]) -> Asked | None:
    if len(before) != 1 or len(before[0]) not in (8, 32):
        return None
    try:
        packed = bytes.fromhex(before[0])
    except ValueError:
        return None
    if len(packed) * 2 != len(before[0]):  # `fromhex` skips spaces
        return None
    return AskedAddress(IPv4Address(packed) if len(packed) == 4 else IPv6Address(packed))
