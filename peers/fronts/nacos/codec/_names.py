"""Names of services: Nacos has a group and a name, and the registry has one name.

`orders` of the group `DEFAULT_GROUP` is the service `orders`, and that of the group `shop` is
`shop@@orders`, as Nacos writes it too.
In the registry a slash ends the namespace, so a similar sign stands for one in a name.
"""

import re

from gossamer.peers.model import BadInput

DEFAULT_GROUP = "DEFAULT_GROUP"
DEFAULT_CLUSTER = "DEFAULT"
PUBLIC = "public"
"""The default namespace; an empty name means the same."""

NAME_LENGTH = 512
"""The longest name of anything in a request; Nacos has this limit for services."""

_MARK = "@@"
_SLASH = "\N{DIVISION SLASH}"
# Nacos has the same characters for the names of groups and namespaces, and of configurations.
_WORD = re.compile(r"[A-Za-z0-9_.:-]+", re.ASCII)


def registry_name(group: str, name: str) -> str:
    """Return the name of a service in the registry."""
    name = name.replace("/", _SLASH)
    return name if group in {"", DEFAULT_GROUP} else full_name(group, name)


def full_name(group: str, name: str) -> str:
    """Return the name as Nacos' HTTP interface writes it, which always has the group."""
    return f"{group or DEFAULT_GROUP}{_MARK}{name}"


def split_name(name: str) -> tuple[str, str]:
    """Return the group and the name in a name with or without a group."""
    name = name.replace(_SLASH, "/")
    group, mark, rest = name.partition(_MARK)
    return (group, rest) if mark else (DEFAULT_GROUP, name)


def check_word(field: str, value: str) -> str:
    """Return the name of a group, a namespace or a configuration; raises `BadInput`."""
    if not _WORD.fullmatch(check_length(field, value)):
        raise refused(field)
    return value


class BadParam(BadInput):
    """A refusal by one of Nacos' checks of parameters, in its words."""


def check_length(field: str, value: str, most: int = NAME_LENGTH) -> str:
    """Return a text of a client; raises `BadInput` with Nacos' sentence if it is too long."""
    if len(value) > most:
        raise BadParam(
            field, f"Param '{field}' is illegal, the param length should not exceed {most}."
        )
    return value


def refused(field: str) -> BadInput:
    """Return Nacos' error for a name with characters that it does not allow."""
    return BadParam(
        field,
        f"Param '{field}' is illegal, illegal characters should not appear in the param.",
    )


def as_flag(value: object, otherwise: bool = True) -> bool:
    """Return a truth value, which clients also write as `True` or `true`; None is `otherwise`."""
    if value is None or value == "":
        return otherwise
    return str(value).lower() == "true"
