"""Configurations are keys such as `nacos/public/DEFAULT_GROUP/orders.yaml`, with a content type."""

from gossamer.peers.model import TEXT_TYPE

from ._names import DEFAULT_GROUP, PUBLIC, check_word

SETTINGS = "nacos/"
"""The beginning of the keys of all configurations."""

_CONTENT_TYPES = {
    "text": TEXT_TYPE,
    "json": "application/json",
    "yaml": "application/yaml",
    "xml": "application/xml",
    "toml": "application/toml",
    "html": "text/html; charset=utf-8",
    "properties": "text/x-java-properties; charset=utf-8",
}
_TYPES = {each.partition(";")[0]: name for name, each in _CONTENT_TYPES.items()}


def setting_key(tenant: str, group: str, data_id: str) -> str:
    """Return the key of a configuration; raises `BadInput`."""
    words = (
        check_word("tenant", tenant or PUBLIC),
        check_word("group", group or DEFAULT_GROUP),
        check_word("dataId", data_id),
    )
    return SETTINGS + "/".join(words)


def split_key(key: str) -> tuple[str, str, str] | None:
    """Return tenant, group and name of a key; None if it is not that of a configuration."""
    words = key.removeprefix(SETTINGS).split("/")
    return (
        (words[0], words[1], words[2])
        if len(words) == 3 and key[: len(SETTINGS)] == SETTINGS
        else None
    )


def content_type_of(type: str) -> str:
    """Return the content type of Nacos' word for a type; plain text for an unknown word."""
    return _CONTENT_TYPES.get(type.lower(), TEXT_TYPE)


def type_of(content_type: str) -> str:
    """Return Nacos' word for a content type; `text` for an unknown one."""
    return _TYPES.get(content_type.partition(";")[0].strip(), "text")
