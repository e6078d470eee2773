"""Checks the values of instances, in requests and in records from other peers.

A check returns the value in the form that the registry stores, or raises `BadInput` with a sentence
for the user. The decoder of records calls the same checks and only counts failures, so no peer
refuses an instance that another peer accepted.
"""

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address
from string import ascii_letters, digits
from typing import Final, cast, get_args
from unicodedata import category, name as name_of, normalize

from gossamer.gossip import format_address, show_value
from gossamer.peers.inputs import read_duration

from ._address import USUAL_ADDRESS, numeric, parse_address
from ._errors import BadInput
from ._limits import (
    ADDRESS_LENGTH,
    BY_LENGTH,
    EXPIRES_MOST,
    FOREIGN_BYTES,
    GRACE_MOST,
    ID_LENGTH,
    METADATA_KEY_LENGTH,
    METADATA_PAIRS,
    METADATA_VALUE_LENGTH,
    OUTPUT_BYTES,
    PORT_COUNT,
    PORT_NAME_LENGTH,
    REASON_LENGTH,
    SCHEME_LENGTH,
    SERVICE_LENGTH,
    SOURCE_LENGTH,
    TAG_COUNT,
    TAG_LENGTH,
    TTL_LEAST,
    TTL_MOST,
    WEIGHT_MOST,
    ZONE_LENGTH,
)
from ._registration import CHECK_STATUSES, CheckStatus, InstanceStatus, KnownStatus

OVERRIDE_STATUSES: Final[tuple[KnownStatus, ...]] = get_args(KnownStatus)
STATUSES: Final[tuple[InstanceStatus, ...]] = get_args(InstanceStatus)

# Control characters would garble terminals and logs, surrogates have no UTF-8, and many programs
# treat the two separators as ends of lines. No version of Unicode adds to these categories.
_REFUSED_CATEGORIES = frozenset({"Cc", "Cs", "Zl", "Zp"})
# Certificates and configuration have several lines, and Windows ends each with both characters.
_LAYOUT = "\t\n\r"
# Host names have no underscores, but container networks use them.
_LABEL = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)", re.ASCII)
# Many resolvers read a name as an IPv4 address if its last label is a number: `0x0` is 0.0.0.0.
_NUMBER = re.compile(r"[0-9]+|0[Xx][0-9A-Fa-f]*", re.ASCII)
_BROADCAST = IPv4Address("255.255.255.255")
# IPv4 addresses in the form `::10.0.0.5`, which RFC 4291 deprecates; `::1` is the loopback address.
_COMPATIBLE = IPv6Network("::/96")


def check_text(
    field: str, value: object, most: int, least: int = 1, *, layout: bool = False
) -> str:
    """Return a text of `least` to `most` characters, without control characters.

    `layout` allows tabs and line breaks as well.
    """
    if type(value) is not str:
        raise BadInput(field, f"{field} must be a string, not {_kind(value)}")
    if len(value) < least:
        raise BadInput(field, f"{field} must not be empty")
    if len(value) > most:
        raise BadInput(field, f"{field} must have at most {most} characters, not {len(value)}")
    if value.isprintable():
        return value
    allowed = _LAYOUT if layout else ""
    if any(category(c) in _REFUSED_CATEGORIES and c not in allowed for c in value):
        others = " other than tabs and line breaks" if layout else ""
        raise BadInput(field, f"{field} must not contain control characters{others}; remove them")
    return value


def one_name[Name: str | None](name: Name) -> Name:
    """Return a name in Unicode's form NFC, so that names that look equal are equal.

    `é` is one character in NFC and two in NFD, which macOS uses in file names. A value that is not
    text, or longer than any name, is returned unchanged, for a later check that names its field.
    """
    # Sorting accents takes the square of their number: a body full of them would take minutes.
    if not isinstance(name, str) or name.isascii() or len(name) > ID_LENGTH:
        return name
    return cast(Name, normalize("NFC", name))


def check_unicode(field: str, value: object) -> str:
    """Return a text of any characters that UTF-8 can encode."""
    try:
        if type(value) is str:
            value.encode()
            return value
    except UnicodeEncodeError:
        pass
    raise BadInput(field, f"{field} must be a string, not {show_value(value)}")


def check_visible(field: str, text: str) -> None:
    """Raise `BadInput` if a name has invisible characters, or some that reverse the text.

    They make different names look alike. Only requests are checked: another peer may have accepted
    such a name, and all peers must show the same instances.
    """
    if text.isprintable():
        return
    hidden = next((c for c in text if category(c) == "Cf"), None)
    if hidden is not None:
        which = f"U+{ord(hidden):04X} ({name_of(hidden, 'without a name').lower()})"
        raise BadInput(
            field, f"{field} must not contain the invisible character {which}; remove it"
        )


def check_name(field: str, value: object, most: int) -> str:
    """Return the name of a service or an instance.

    Names are segments of URLs. A slash, `.` and `..` are refused because clients and proxies
    rewrite them, even if they are escaped.
    """
    name = check_text(field, value, most)
    if "/" in name or name in {".", ".."}:
        raise BadInput(field, f"{field} must not contain '/' or be '.' or '..'; rename it")
    if name != name.strip():
        raise BadInput(field, f"{field} must not begin or end with a space; remove it")
    return name


def check_names(service: object, id: object, *, namespace: str = "") -> tuple[str, str]:
    """Return service and id of an instance.

    With a namespace, the service has its full name, such as `staging/orders`.
    """
    name, key = check_name("service", service, SERVICE_LENGTH), check_name("id", id, ID_LENGTH)
    return f"{namespace}/{name}" if namespace else name, key


def clean_address(value: object) -> str:
    """As `check_address`, but also accept the forms of URLs and of DNS.

    URLs have brackets, as in `[fd00::5]`, and DNS has a dot at the end, as in `orders.example.`.
    """
    if isinstance(value, str):
        value = value.removesuffix(".")
        if value[:1] == "[" and value[-1:] == "]" and ":" in value:
            value = value[1:-1]
    return check_address(value)


def check_address(value: object) -> str:
    """Return an IP address or a host name that consumers may be able to connect to."""
    text = value if type(value) is str else check_text("address", value, ADDRESS_LENGTH)
    return _check_address(text)


def check_ip(value: object) -> str:
    """Return the IP address of a host in its usual form."""
    text = check_text("ip", value, ADDRESS_LENGTH)
    address = numeric(text)
    if address is None or _is_no_host(ip_address(address)):
        raise BadInput("ip", f"ip must be the IP address of a host, such as 10.0.0.7, not {text!r}")
    return address


# Cached, since many instances share a host.
@lru_cache(maxsize=4096)
def _check_address(address: str) -> str:
    if USUAL_ADDRESS.fullmatch(address):
        return address
    check_text("address", address, ADDRESS_LENGTH)
    try:
        parsed = ip_address(address)
    except ValueError:
        return _check_host(address)
    if _is_no_host(parsed):
        raise BadInput(
            "address",
            f"address {address} is not the address of a host;"
            " give the address that consumers connect to",
        )
    if "%" in address:
        raise BadInput(
            "address",
            f"address {address} has a scope, which only this host understands; remove the '%'"
            " suffix",
        )
    return address


def _is_no_host(address: IPv4Address | IPv6Address) -> bool:
    """Whether an address can belong to no host, for example because it is for multicast."""
    if isinstance(address, IPv6Address):
        if address.ipv4_mapped is None:
            return address.is_multicast or (address in _COMPATIBLE and not address.is_loopback)
        address = address.ipv4_mapped
    first = address.packed[0]
    # 0.0.0.0/8 means "this network", and 224.0.0.0/4 is for multicast. 240.0.0.0/4 is allowed,
    # since some clouds use it for pods.
    return first == 0 or 224 <= first < 240 or address == _BROADCAST


def _check_host(host: str) -> str:
    labels = host.split(".")
    if not all(map(_LABEL.fullmatch, labels)) or _NUMBER.fullmatch(labels[-1]):
        raise BadInput(
            "address",
            f"address {host!r} is neither an IP address nor a host name;"
            " give one such as 10.0.0.7 or orders.example",
        )
    return host


def check_port(value: object) -> int:
    """Return a port from 1 to 65535."""
    return check_whole("port", value, 1, 65_535)


def check_weight(value: object) -> int:
    """Return a weight; an instance with weight 0 is chosen only if there is no other."""
    return check_whole("weight", value, 0, WEIGHT_MOST)


def check_whole(field: str, value: object, least: int, most: int) -> int:
    """Return a whole number from `least` to `most`."""
    if type(value) is not int or not least <= value <= most:
        raise BadInput(
            field, f"{field} must be an integer from {least} to {most}, not {show_value(value)}"
        )
    return value


def check_status(value: object) -> InstanceStatus:
    """Return a status that a service can have or report."""
    return _check_word("status", value, STATUSES)


def check_override_status(value: object) -> KnownStatus:
    """Return a status that an operator can set."""
    return _check_word("status", value, OVERRIDE_STATUSES)


def check_check_status(value: object) -> CheckStatus:
    """Return a status of a health check."""
    return _check_word("status", value, CHECK_STATUSES)


def _check_word[Word: str](field: str, value: object, words: tuple[Word, ...]) -> Word:
    for word in words:
        if type(value) is str and value == word:
            return word
    raise BadInput(field, f"{field} must be one of {', '.join(words)}, not {show_value(value)}")


def check_tags(value: object) -> tuple[str, ...]:
    """Return tags in the order given, each once."""
    if isinstance(value, str | bytes | Mapping) or not isinstance(value, Iterable):
        raise BadInput("tags", f"tags must be a list of strings, not {_kind(value)}")
    tags = tuple(dict.fromkeys(check_text("tags", tag, TAG_LENGTH) for tag in value))
    if len(tags) > TAG_COUNT:
        raise BadInput("tags", f"tags must have at most {TAG_COUNT} items, not {len(tags)}")
    return tags


def check_metadata(value: object) -> tuple[tuple[str, str], ...]:
    """Return metadata as pairs in the order given."""
    if value is None:
        return ()
    if not isinstance(value, Mapping):
        raise BadInput("metadata", f"metadata must be pairs of strings, not {_kind(value)}")
    if len(value) > METADATA_PAIRS:
        raise BadInput(
            "metadata",
            f"metadata must have at most {METADATA_PAIRS} pairs, not {len(value)}",
        )
    return tuple(check_pair(key, text) for key, text in value.items())


def check_pair(key: object, value: object) -> tuple[str, str]:
    """Return one pair of the metadata."""
    try:
        key = check_text("metadata key", key, METADATA_KEY_LENGTH)
        name = f"metadata value of {key}"
        return key, check_text(name, value, METADATA_VALUE_LENGTH, least=0, layout=True)
    except BadInput as error:
        raise BadInput("metadata", str(error)) from None


def check_zone(value: object) -> str | None:
    """Return a zone, or None for none."""
    return None if value is None else check_text("zone", value, ZONE_LENGTH)


def check_ttl(value: object) -> int | None:
    """Return the milliseconds of a lease given in seconds, or None for none."""
    if value is None:
        return None
    return check_seconds("ttl", read_duration(value), TTL_LEAST, TTL_MOST)


def check_expires(value: object) -> int | None:
    """Return the milliseconds of an override's life given in seconds, or None for no end."""
    if value is None:
        return None
    return check_seconds("expires", read_duration(value), 0.001, EXPIRES_MOST)


def check_grace(field: str, value: object) -> float:
    """Return the seconds for which an instance may be out of service before it ends."""
    return check_seconds(field, read_duration(value), 0, GRACE_MOST) / 1000


def check_seconds(field: str, value: object, least: float, most: float) -> int:
    """Return the milliseconds of a duration given in seconds."""
    # NaN, and a number that is too large for a float, fail one of the comparisons.
    if (type(value) is not int and type(value) is not float) or not least <= value <= most:
        raise BadInput(
            field,
            f"{field} must be a number of seconds from {least:g} to {most:.0f}, not"
            f" {show_value(value)}",
        )
    return round(value * 1000)


def check_reason(value: object) -> str | None:
    """Return the reason of an override, or None for none."""
    return None if value is None else check_text("reason", value, REASON_LENGTH)


def check_by(value: object) -> str:
    """Return the author of an override."""
    return check_text("by", value, BY_LENGTH)


def check_source(value: object) -> str:
    """Return the source of an instance's registration; a later version may have more words."""
    return check_text("source", value, SOURCE_LENGTH)


def check_foreign(value: object) -> str:
    """Return data that an interface such as Eureka's stores with an instance."""
    text = check_text("foreign", value, FOREIGN_BYTES, least=0)
    if (size := len(text.encode())) > FOREIGN_BYTES:
        raise BadInput("foreign", f"foreign must have at most {FOREIGN_BYTES} bytes, not {size}")
    return text


def clean_output(value: object) -> str:
    """Return the output of a report, shortened and without control characters.

    Output comes from programs, and must not cause a status to be refused. So control characters
    are replaced, and a long output is cut after a whole character.
    Only a value that is not text is refused.
    """
    if value is None:
        return ""
    if type(value) is not str:
        raise BadInput("output", f"output must be a string, not {_kind(value)}")
    # Each character has at least one byte, so this slice bounds the cost for a text of any length.
    text = value[:OUTPUT_BYTES]
    if not text.isprintable():
        text = "".join(c if _is_harmless(c) else "\ufffd" for c in text)
    return text.encode()[:OUTPUT_BYTES].decode(errors="ignore")


def check_output(value: object) -> str:
    """Return an output if it has the form that `clean_output` returns."""
    if type(value) is not str or clean_output(value) != value:
        raise BadInput("output", f"output must be a string of at most {OUTPUT_BYTES} bytes")
    return value


def _is_harmless(character: str) -> bool:
    return character in "\n\t" or category(character) not in _REFUSED_CATEGORIES


def _kind(value: object) -> str:
    return "None" if value is None else type(value).__name__


# Named ports, schemes and paths of URLs

# Names of ports become parts of DNS names and of environment variables, so both must allow their
# characters. With a letter in it, a name cannot be mistaken for a port's number.
_PORT_NAME = re.compile(r"(?=[^A-Za-z]*[A-Za-z])[A-Za-z0-9_-]+", re.ASCII)
# RFC 3986, section 3.1.
_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*", re.ASCII)
# Bytes that need no escape in a path (RFC 3986, section 3.3).
_UNESCAPED = frozenset(ascii_letters.encode() + digits.encode() + b"-._~/:@!$&'()*+,;=")


def check_ports(value: object, prefix: str = "ports: ") -> tuple[tuple[str, int], ...]:
    """Return named ports as pairs in the order given."""
    if value is None:
        return ()
    if not isinstance(value, Mapping):
        raise BadInput(
            "ports", f'ports must be names with numbers, as {{"grpc": 9090}}, not {value!r:.40}'
        )
    if len(value) > PORT_COUNT:
        raise BadInput("ports", f"ports must have at most {PORT_COUNT} names, not {len(value)}")
    return tuple(check_named_port(name, port, prefix) for name, port in value.items())


def check_named_port(name: object, port: object, prefix: str = "ports: ") -> tuple[str, int]:
    """Return the name and the number of a port; errors begin with `prefix`."""
    try:
        name = check_text("a name", name, PORT_NAME_LENGTH)
        if not _PORT_NAME.fullmatch(name):
            raise BadInput(
                "ports",
                f"the name {name!r} must consist of letters, digits, '-' and '_',"
                " with at least one letter",
            )
        return name, check_port(port)
    except BadInput as error:
        raise BadInput("ports", f"{prefix}{error}") from None


def check_scheme(value: object) -> str | None:
    """Return the scheme of URLs in lower case, or None for none."""
    if value is None:
        return None
    scheme = check_text("scheme", value, SCHEME_LENGTH)
    if not _SCHEME.fullmatch(scheme):
        raise BadInput(
            "scheme", f"scheme must be a word such as https, without '://', not {scheme!r}"
        )
    return scheme.lower()


def check_region_address(value: object) -> str | None:
    """Return the `HOST:PORT` at which other regions call an instance, or None for none."""
    if value is None:
        return None
    host, port = parse_address(value, "region_address")
    try:
        return format_address((clean_address(host), check_port(port)))
    except BadInput as error:
        raise BadInput("region_address", f"region_address is invalid: {error}") from None


def escape_path(path: object) -> str:
    """Return the path of a URL, with a slash at its beginning unless it is empty."""
    if type(path) is not str:
        raise BadInput("path", f"path must be a string, not {type(path).__name__}")
    try:
        data = path.encode()
    except UnicodeEncodeError:
        raise BadInput("path", "path must be text that UTF-8 can encode") from None
    escaped = "".join(chr(byte) if byte in _UNESCAPED else f"%{byte:02X}" for byte in data)
    return escaped if not escaped or escaped.startswith("/") else f"/{escaped}"
