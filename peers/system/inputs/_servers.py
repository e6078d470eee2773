"""Reads the address of a peer's HTTP interface, and the credentials for it."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from math import isfinite
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote, urlencode, urlsplit

from ._files import at_home

if TYPE_CHECKING:
    import os
    import ssl

_PORTS = {"http": 80, "https": 443}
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
        raise ValueError("has a query or a fragment; leave that out")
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
        # A path may have spaces; and `host 7940` is one wrong address, not two hosts.
        is_one = item.startswith("file:") or any(map(_PIECE.fullmatch, words))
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
        raise ValueError("has a host whose name has an empty part, or one of over 63 characters")
    if len(digits) > 5 or not 0 < int(digits) <= 65535:
        raise ValueError(f"names port {digits[:20]}, and ports go from 1 to 65535")
    return host, int(digits)


Json = dict[str, Any]
"""A document from the network, not checked yet."""


def path_of(*segments: str) -> str:
    """`/v1/…` with each segment quoted, so that a name with a slash stays one segment."""
    # surrogateescape sends an argument that is not UTF-8 unchanged, so that the peer can refuse it
    # with its own message.
    return "/v1/" + "/".join(quote(s, safe="", errors="surrogateescape") for s in segments)


def query_of(values: Mapping[str, object]) -> str:
    """Return `?…` for the values that are not None; a list is one parameter for each item."""
    given = {name: value for name, value in values.items() if value is not None}
    query = urlencode(given, doseq=True, errors="surrogateescape")
    return f"?{query}" if query else ""


class Events:
    """Reads server-sent events, line by line."""

    def __init__(self) -> None:
        self._data: list[str] = []
        self.id = ""
        """The id of the last event."""

    def feed(self, line: str) -> str | None:
        """Read a line without its line feed; return an event's data if the line completes one."""
        if not line:
            data, self._data = self._data, []
            return "\n".join(data) if data else None
        name, _, value = line.partition(":")
        value = value.removeprefix(" ")
        if name == "data":
            self._data.append(value)
        elif name == "id":
            self.id = value
        return None


_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400, "": 1}
_SPACE = re.compile("(?<=[0-9]) (?=[mshd])|(?<=[mshd]) (?=[0-9])")


def read_duration(value: object) -> object:
    """Return the seconds in a text such as `30`, `500ms`, `10 s`, `5m`, `1h` or `1m30s`.

    Any other value is returned unchanged, so that the check of its field can report it.
    """
    if not isinstance(value, str) or not value.isascii():
        return value
    seconds, rest = 0.0, _SPACE.sub("", value)
    while rest:
        number = rest[: len(rest) - len(rest.lstrip("0123456789."))]
        unit = rest[len(number) :]
        unit = unit[: len(unit) - len(unit.lstrip("mshd"))]
        rest = rest[len(number) + len(unit) :]
        try:
            seconds += float(number) * _UNITS[unit]
        except (KeyError, ValueError):
            return value
    return seconds if value and isfinite(seconds) else value


# The tokens of RFC 6750, section 2.1, and all other visible ASCII characters.
_TOKEN = re.compile(r"[!-~]{1,4096}")


class Credentials(NamedTuple):
    """The credentials of a client, and the authority that it trusts; files are in PEM."""

    token: str | None = None
    ca: str | os.PathLike[str] | None = None
    """The authority that signed the peers' certificates; None means the system's authorities."""
    certificate: str | os.PathLike[str] | None = None
    """The client's certificate; it includes the private key unless `key` names it."""
    key: str | os.PathLike[str] | None = None

    def headers(self) -> dict[str, str]:
        """Return the headers for each request."""
        return {} if self.token is None else {"Authorization": f"Bearer {self.token}"}

    def tls(self) -> ssl.SSLContext:
        """Return the TLS context for connections; raises `ValueError` that names the wrong file."""
        import ssl

        ca, certificate, key = map(at_home, (self.ca, self.certificate, self.key))
        try:
            context = ssl.create_default_context(cafile=ca)
        except OSError as error:
            raise ValueError(f"{self.ca} {_why(error)}") from None
        if certificate is not None:
            try:
                context.load_cert_chain(certificate, key, password=_refuse)
            except (OSError, ValueError) as error:
                files = self.certificate if self.key is None else f"{self.certificate}, {self.key}"
                raise ValueError(f"{files}: {_why(error)}") from None
        return context


def clean_token(text: str) -> str:
    """Return a token without surrounding spaces; raises `ValueError` with the end of a sentence."""
    token = text.strip()
    if not _TOKEN.fullmatch(token):
        raise ValueError("has no token; a token is one word of letters, digits and signs")
    return token


# Without this callback, OpenSSL would ask for the password at the terminal.
def _refuse() -> str:
    raise ValueError("the key has a password; give one without")


def _why(error: Exception) -> str:
    if isinstance(error, FileNotFoundError):
        return "does not exist"
    if isinstance(error, OSError) and error.strerror and type(error).__name__ != "SSLError":
        return f"cannot be read ({error.strerror})"
    return str(error) if isinstance(error, ValueError) else "is not a certificate in PEM"


# Names of settings in a sentence: after "the setting", as its first word, or before an address.
_SETTING = r"the setting (\w+)"
_NAMED = r"the setting (\w+)|(?:^|(?<=; also, ))(\w+)(?= )|(?<= and )(\w+)(?= \S+:\d)"


def rename_settings(sentence: str, names: Mapping[str, str], *, everywhere: bool = True) -> str:
    """Replace the names of settings in a sentence by what the user wrote: a flag or a variable.

    Without `everywhere`, only after "the setting", for sentences that other peers may have sent.
    """
    pattern = _NAMED if everywhere else _SETTING
    return re.sub(pattern, lambda found: names.get(found[found.lastindex or 0], found[0]), sentence)


def suggest(name: str, known: Collection[str]) -> str:
    """Return the end of an error about an unknown name: the one that was meant, or all of them."""
    near = nearest(name, known)
    return f"known are {', '.join(known)}" if near is None else f"did you mean {near}?"


def nearest(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that a user probably meant, or None."""
    from difflib import get_close_matches  # loaded only after a mistake

    return next(iter(get_close_matches(name, known, n=1)), None)
