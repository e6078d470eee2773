"""What Consul's clients see of a definition, whether it comes from a file or from a request."""

from collections.abc import Mapping
from typing import Any

from ._checks import kind_of
from ._fields import Fields, read_fields, split_tags

_STATUSES = ("passing", "warning", "critical")


def describe_service(fields: Fields, warning_weight: int) -> Fields:
    """Return the settings of a service that the registry has no fields for."""
    kept: Fields = {}
    if warning_weight != 1:
        kept["warning"] = warning_weight
    if fields.get("enabletagoverride"):
        kept["override"] = True
    if tagged := _tagged_addresses(fields.get("taggedaddresses")):
        kept["tagged"] = tagged
    if long_tags := split_tags(fields.get("tags"))[1]:
        kept["tags"] = long_tags
    return kept


def _tagged_addresses(given: object) -> Fields:
    """Return the well-formed ones; a file with others still loads."""
    tagged = {}
    for name, place in given.items() if isinstance(given, dict) else ():
        if isinstance(place, dict):
            fields = read_fields(place, "a tagged address")
            address, port = fields.get("address") or "", fields.get("port") or 0
            if isinstance(address, str | int) and isinstance(port, str | int):
                tagged[name] = {"Address": address, "Port": port}
    return tagged


def describe_check(fields: Fields, definition: Mapping[str, Any], id: str) -> Fields:
    """Return the fields of a check that its named definition lacks."""
    kept = {"type": kind_of(definition)}
    if fields.get("status") in _STATUSES:
        kept["status"] = fields["status"]
    if id != definition["name"]:
        kept["id"] = id
    texts = {name: fields.get(name) for name in ("name", "notes")}
    return kept | {name: text for name, text in texts.items() if text and isinstance(text, str)}
