"""Reads the addresses of servers, and writes the queries of requests to them."""

import re
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlencode, urlsplit

_PORTS = {"http": 80, "https": 443}
_LABEL_BYTES = 63
_BETWEEN = re.compile("[,\n]")
_PIECE = re.compile(":?[0-9]*|.*[^:]:")


class Server(NamedTuple):
    """A peer's HTTP interface, or a proxy in front of it."""

    written: str
    """The address as the user wrote it, for messages."""
    scheme: str
    host: str
    port: int
    path: str
    """The path before `/v1/`, for proxies that need one; without a slash at the end."""

    @property
    def url(self) -> str:
        """The beginning of all URLs."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}{self.path}"


def read_server(text: str) -> Server:
    """Return the server of `HOST:PORT`, `http://HOST:PORT` or `https://HOST`.

    Raises `ValueError` with the end of a sentence about the text.
    """
    scheme, separator, _ = text.partition("://")
    if not separator:
        return Server(text, "http", *split_authority(text), "")
    if scheme not in _PORTS:
        raise ValueError("is neither HOST:PORT nor a URL that begins with http:// or https://")
    url = urlsplit(text)
    if "@" in url.netloc:
        raise ValueError("contains a name or a token; give the token separately")
    if url.query or url.fragment:
        raise ValueError("has a query or a fragment; omit that")
    if not (url.path.isascii() and url.path.isprintable()):
        raise ValueError("has a path that is not ASCII; write other characters as %C3%A9")
    authority = url.netloc
    if url.netloc.rpartition("]")[2].count(":") == 0:
        authority += f":{_PORTS[scheme]}"
    return Server(text, scheme, *split_authority(authority), url.path.rstrip("/"))


def split_addresses(text: str) -> list[str]:
    """Return the addresses of a text that has commas, spaces or lines between them."""
    found: list[str] = []
    for item in filter(None, map(str.strip, _BETWEEN.split(text))):
        words = item.split()
        # A path may have spaces; and `my host:7940` is one wrong address, not two hosts.
        is_one = item.startswith("file:") or any(
            ":" not in word or _PIECE.fullmatch(word) for word in words
        )
        found += [item] if is_one else words
    return found


def has_name_form(host: str) -> bool:
    """Whether a host name has a valid form; the system's resolver fails on others."""
    if host.isascii():
        *labels, last = host.split(".")
        return host != "" and all(0 < len(each) < 64 for each in labels) and len(last) < 64
    try:
        return bool(host.encode("idna"))
    except UnicodeError:
        return False


def has_dns_name(service: str) -> bool:
    """Whether a service can be found by DNS: each part of its name may have at most 63 bytes."""
    labels = service.replace("/", ".").split(".")  # a namespace has its own label
    return all(0 < len(label.encode()) <= _LABEL_BYTES for label in labels)


def split_authority(text: str) -> tuple[str, int]:
    """Return host and port of `HOST:PORT` or `[IPv6]:PORT`.

    Raises `ValueError` with the end of a sentence about the text.
    """
    if text.startswith("[") and text.endswith("]"):
        raise ValueError(f"has no port; add one, as in {text}:8761")
    host, colon, digits = text.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError("is ambiguous; put an IPv6 address in brackets, as in [fd00::7]:8761")
    digital = digits.isascii() and digits.isdigit()
    if not colon or not host or not digital or not host.isprintable() or set(host) & set(" /@?#[]"):
        raise ValueError("is not HOST:PORT, such as 127.0.0.1:8761")
    if not has_name_form(host):
        raise ValueError("has a host name with an empty label, or one of over 63 characters")
    if len(digits) > 5 or not 0 < int(digits) <= 65535:
        raise ValueError(f"names port {digits[:20]}, and ports go from 1 to 65535")
    return host, int(digits)


def query_of(values: Mapping[str, object]) -> str:
    """Return `?…` for the values that are not None; a list is one parameter for each item."""
    given = {name: value for name, value in values.items() if value is not None}
    query = urlencode(given, doseq=True, errors="surrogateescape")
    return f"?{query}" if query else ""
