"""Translates a health check of Consul into a definition that means the same.

As at an agent, a check has the first kind of `_KINDS` that it names, and the fields of other kinds
are ignored. A field with the zero value of Go, such as `""`, `[]` or `"0s"`, is not set.
The definition has `consul`, so the peer runs it by Consul's rules.
"""

import re
from collections.abc import Mapping
from string import punctuation
from typing import Any
from urllib.parse import quote

from gossamer.peers.model import BadInput, read_duration, shorten

from ._fields import Fields, as_list, check_texts

# Consul's names of fields, and the names here.
_TIMED = {
    "interval": "interval",
    "timeout": "timeout",
    "successbeforepassing": "rise",
    "failuresbeforecritical": "fall",
    "failuresbeforewarning": "warn",
}
_TLS = {**_TIMED, "tlsservername": "server_name", "tlsskipverify": "verify"}
_KINDS: Mapping[str, Mapping[str, str]] = {
    "ttl": {},
    "http": {**_TLS, "method": "method", "body": "body", "header": "headers"},
    "tcp": {**_TLS, "tcpusetls": "tls"},
    "udp": _TIMED,
    "grpc": {**_TLS, "grpcusetls": "tls"},
    "script": _TIMED,
    "h2ping": _TLS,
    "alias": {"aliasnode": "consul_node"},
}
_OTHER_NAMES = {"args": "script", "scriptargs": "script", "aliasservice": "alias"}
# `namespaces_in` reads the namespace.
_KNOWN = {
    *_KINDS, *(field for fields in _KINDS.values() for field in fields),
    "checkid", "deregistercriticalserviceafter", "disableredirects",
    "dockercontainerid", "h2pingusetls", "id", "name", "namespace", "notes", "outputmaxsize",
    "partition", "proxygrpc", "proxyhttp", "serviceid", "shell", "status", "token",
}  # fmt: skip
_DURATIONS = {"deregistercriticalserviceafter", "interval", "timeout", "ttl"}
# Programs in Go write a duration as a number of nanoseconds. A number below 1 ms is in seconds.
_NANOSECONDS = 1_000_000
_TINY = re.compile(r"([0-9]{1,20}(?:\.[0-9]{0,20})?)(ns|[uµμ]s)")
# In seconds. An agent raises lower values to the first two; a peer's clock needs the third.
_LEAST = {"interval": 1.0, "deregistercriticalserviceafter": 60.0}
_SHORTEST = 0.01
_TIMEOUT = "10s"
# Go writes these headers itself.
_FRAMING = ("content-length", "transfer-encoding")
# Go connects to its own host if an address has no host, or that of all interfaces.
_NO_HOST = re.compile(r"(?i)(https?://(?:[^/@]*@)?|)(0\.0\.0\.0|\[::\]|(?=:[0-9]))(?=[:/?]|$)")


def set_fields(fields: Fields) -> Fields:
    """Return the fields of a check that are set; a check without any is no check."""
    return {
        _OTHER_NAMES.get(field, field): value
        for field, given in fields.items()
        if (value := _duration(field, given) if field in _DURATIONS else given)
        and not (type(value) is int and value < 0)
    }


def read_check(fields: Fields, names: Mapping[Any, Any], *, may_leave: bool = True) -> Fields:
    """Return the definition of a check, as `Registration.checks` has it, but without a name.

    `names` has the service of each id that an alias may name. `may_leave` allows redirects to
    other hosts. Raises `BadInput`.
    """
    given = set_fields(fields)
    for field in given.keys() - _KNOWN:
        raise BadInput("checks", f"peers cannot run a check with {shorten(field)!r}")
    check_texts(given, "http", "udp", "h2ping", "alias", "aliasnode", "dockercontainerid")
    if "aliasnode" in given:
        given.setdefault("alias", "")
    kind = kind_of(given)
    check = {kind: given[kind], "consul": True}
    check |= {name: given[field] for field, name in _KINDS[kind].items() if field in given}
    if "deregistercriticalserviceafter" in given:
        check["deregister_after"] = given["deregistercriticalserviceafter"]
    if "verify" in check:
        check["verify"] = False
    if "headers" in check:
        check["headers"] = _headers(check["headers"])
    if kind == "alias":
        check |= _alias(given[kind], names, is_here="aliasnode" not in given)
    elif kind == "script" and "dockercontainerid" in given:
        check[kind] = ["docker", "exec", "--", given["dockercontainerid"], *as_list(given[kind])]
    elif kind not in {"ttl", "script"}:
        check.setdefault("timeout", _TIMEOUT)
        check[kind] = _with_host(given[kind])
    if "interval" in _KINDS[kind]:
        check.setdefault("fall", 1)  # the first result counts, unless the client says otherwise
    if kind == "h2ping":
        check["tls"] = fields.get("h2pingusetls") is not False
    if kind == "http":
        check[kind] = quote(check[kind], safe=punctuation, errors="replace")
        if "disableredirects" not in given:
            check["redirects"] = "any" if may_leave else "host"
    return check


def kind_of(given: Mapping[str, Any]) -> str:
    """Return the kind of a check; raises `BadInput` with the words of Consul."""
    kinds = [kind for kind in _KINDS if kind in given]
    if not kinds:
        raise BadInput("checks", "Invalid check: TTL must be > 0 for TTL checks")
    kind = kinds[0]
    if kind == "ttl" and (len(kinds) > 1 or "interval" in given):
        raise BadInput("checks", "Invalid check: a check with a TTL has no Interval, and no target")
    if kind != "alias" and "alias" in given:
        raise BadInput("checks", "Invalid check: Interval cannot be set for Alias checks")
    return kind


def _alias(id: str, names: Mapping[Any, Any], *, is_here: bool) -> Fields:
    """Return the target of an alias; at this peer it may also be the name of a service."""
    service = names.get(id, id)
    otherwise = "" if not is_here else service if service == id else f"{service}/{id}"
    return {"alias": otherwise, **({"consul_id": id} if id else {})}


def _duration(field: str, value: object) -> object:
    """Return a time within the limits; 0 if it is not set, and unchanged if it is no time."""
    if isinstance(value, str):
        if value.startswith("-") and isinstance(read_duration(value[1:]), float):
            return 0
        value = _TINY.sub(_as_milliseconds, value.removeprefix("+"))
    elif isinstance(value, int | float) and _NANOSECONDS <= value < 1 << 63:
        value /= 1e9
    seconds = read_duration(value)
    if not isinstance(seconds, int | float):
        return value
    least = _LEAST.get(field, _SHORTEST)
    return 0 if seconds <= 0 else least if seconds < least else value


def _as_milliseconds(found: re.Match[str]) -> str:
    return f"{float(found[1]) / (1e6 if found[2] == 'ns' else 1e3):.9f}ms"


def _with_host(target: object) -> object:
    if not isinstance(target, str):
        return target
    found = _NO_HOST.match(target)
    if found is None:
        return target
    host = "localhost" if found[2] == "[::]" else "127.0.0.1"
    return f"{found[1]}{host}{target[found.end() :]}"


def _headers(value: object) -> dict[str, str]:
    if isinstance(value, dict):
        lists = {name: as_list(texts) for name, texts in value.items()}
        if all(isinstance(each, str) for texts in lists.values() for each in texts):
            sent = (name for name in lists if lists[name] and name.lower() not in _FRAMING)
            return {name: ", ".join(lists[name]) for name in sent}
    raise BadInput("checks", 'header must be names with lists of strings, as in {"Accept": ["a"]}')
