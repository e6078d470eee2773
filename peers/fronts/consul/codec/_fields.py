"""Reads the fields of Consul's documents, and translates health checks.

Letter case and underscores of fields do not matter, as in Consul.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

from gossamer.gossip import show_value
from gossamer.peers.model import FOREIGN_BYTES, TAG_COUNT, TAG_LENGTH, BadInput, numeric, shorten

Fields = dict[str, Any]
"""The fields of an object, with their names in lower case and without underscores."""

DEFAULT_NAMESPACE = "default"
"""Consul's name for the default namespace."""
FOREIGN_MARK = "consul"
"""The beginning of `Registration.foreign`, in which other interfaces store other texts."""

# Consul's names of fields of checks, and the names here.
_CHECK: Mapping[str, str] = {
    "http": "http",
    "method": "method",
    "body": "body",
    "tcp": "tcp",
    "udp": "udp",
    "grpc": "grpc",
    "grpcusetls": "tls",
    "tcpusetls": "tls",
    "args": "script",
    "script": "script",
    "scriptargs": "script",
    "ttl": "ttl",
    "interval": "interval",
    "timeout": "timeout",
    "deregistercriticalserviceafter": "deregister_after",
    "successbeforepassing": "rise",
    "failuresbeforecritical": "fall",
    "failuresbeforewarning": "warn",
}
# Checks here never follow redirects. `namespaces_in` reads the namespace.
_CHECK_IGNORED = {
    "checkid", "disableredirects", "id", "name", "namespace", "notes", "outputmaxsize", "partition",
    "serviceid", "status", "token",
}  # fmt: skip
_DURATIONS = {"deregistercriticalserviceafter", "interval", "timeout", "ttl"}
# Programs in Go write a duration as a number of nanoseconds. None here is shorter than 1 ms, and a
# smaller number is in seconds.
_NANOSECONDS = 1_000_000
_TIMED = {"http", "tcp", "udp", "grpc"}
_TIMEOUT = "10s"


def read_check(fields: Fields, names: Mapping[Any, Any]) -> Fields:
    """Return the definition of a check, as `Registration.checks` has it, but without a name.

    `names` has the service of each id that an alias may name. Raises `BadInput`.
    """
    check: Fields = {}
    for field, value in fields.items():
        if value in (None, "", 0, False) or field in _CHECK_IGNORED:
            continue  # Consul ignores these too
        if field in _CHECK:
            check[_CHECK[field]] = _seconds(value) if field in _DURATIONS else value
        elif field == "tlsskipverify":
            check["verify"] = False
        elif field == "header":
            check["headers"] = _headers(value)
        elif field == "aliasservice":
            service = names.get(value, value)
            check["alias"] = service if service == value else f"{service}/{value}"
        elif field != "tlsservername":
            raise BadInput("checks", f"peers cannot run a check with {shorten(field)!r}")
    if name := check_texts(fields, "tlsservername").get("tlsservername"):
        _name_server(check, name)
    if _TIMED & check.keys():
        check.setdefault("timeout", _TIMEOUT)
    return check


def _name_server(check: Fields, name: str) -> None:
    """Have a check expect a name in TLS, which is its host, or `Host` beside an IP address."""
    target = str(check.get("http") or f"//{check.get('tcp') or check.get('grpc')}")
    try:
        url = urlsplit(target)
    except ValueError:
        return  # the registry refuses it
    if url.hostname == name.lower() or not (url.scheme == "https" or check.get("tls")):
        return
    headers = check.get("headers", {})
    hosts = [value.partition(":")[0] for each, value in headers.items() if each.lower() == "host"]
    is_address = url.hostname == "localhost" or numeric(url.hostname or "") is not None
    if "http" not in check or not is_address or hosts not in ([], [name]):
        raise BadInput(
            "checks",
            "tls_server_name works with an https: URL of an IP address or of localhost, and no"
            " other Host: write the name as the host of the check instead",
        )
    if url.hostname == "localhost":
        user, at, place = url.netloc.rpartition("@")
        place = place.lower().replace("localhost", "127.0.0.1")
        check["http"] = url._replace(netloc=user + at + place).geturl()
    check["headers"] = headers if hosts else {**headers, "Host": name}


def _seconds(value: object) -> object:
    return value / 1e9 if type(value) is int and value >= _NANOSECONDS else value


def _headers(value: object) -> dict[str, str]:
    if isinstance(value, dict):
        lists = {name: as_list(texts) for name, texts in value.items()}
        if all(isinstance(each, str) for texts in lists.values() for each in texts):
            return {name: ", ".join(texts) for name, texts in lists.items()}
    raise BadInput("checks", 'header must be names with lists of texts, as in {"Accept": ["a"]}')


def split_tags(tags: Any) -> tuple[Any, list[str]]:
    """Return the tags that the registry can take, and the others: routers read rules from tags."""
    if not isinstance(tags, list) or not all(isinstance(each, str) for each in tags):
        return tags, []  # the registry refuses them
    fitting = [each for each in tags if len(each) <= TAG_LENGTH][:TAG_COUNT]
    taken = set(fitting)
    return fitting, [each for each in tags if each not in taken]


def pack_foreign(kept: Mapping[str, Any]) -> str:
    """Return the fields that the registry lacks as `Registration.foreign`; raises `BadInput`."""
    text = FOREIGN_MARK + json.dumps(kept, ensure_ascii=False, separators=(",", ":"))
    if (size := len(text.encode("utf-8", "replace"))) > FOREIGN_BYTES:
        raise BadInput(
            "checks",
            f"The checks' names and notes, the tagged addresses, the long tags and the node have"
            f" {size} bytes together, and the limit is {FOREIGN_BYTES}: shorten them",
        )
    return text


def namespaces_in(document: object, depth: int = 3) -> Iterator[object]:
    """Yield every namespace that a document names, also in its service and its checks.

    An object may be a tuple of its pairs, which keeps a field that is given twice.
    """
    if not isinstance(document, dict | tuple) or not depth:
        return
    for name, value in document.items() if isinstance(document, dict) else document:
        field = name.replace("_", "").lower()
        if field in {"namespace", "ns"}:
            yield value
        elif field in {"service", "check", "checks"}:
            for each in as_list(value):
                yield from namespaces_in(each, depth - 1)


def check_texts(fields: Fields, *names: str) -> Fields:
    """Return the fields; raise `BadInput` if one of these is neither text nor missing."""
    for name in names:
        if not isinstance(fields.get(name, ""), str | None):
            raise BadInput(name, f"{name} must be text, not {show_value(fields[name])}")
    return fields


def read_fields(value: object, what: str) -> Fields:
    """Return an object with its field names in the form that Consul compares."""
    if not isinstance(value, dict):
        raise BadInput("service", f"{what} must be fields and values in braces")
    return {name.replace("_", "").lower(): each for name, each in value.items()}


def as_list(value: object) -> list[Any]:
    """Return a list unchanged, a single value as a list, and None as an empty one."""
    if value is None:
        return []
    return value if isinstance(value, list) else [value]
