"""Large instances: those beyond the limits of the small families, and their record keys.

The `SMALL_` limits of the model are frozen: all versions check them in the families of instances,
remote ops and reports, and so agree on these records. Whatever exceeds them goes into the `LARGE`
families. Everything else never does.

    key      the family, a line feed, and a hash of service and id
    value    form, service, id, and the bytes that the record has in the small family; frozen

A remote op or a report is large only if its names are. An instance also is by its values, so it
may change its family; see `instance_key_in`.
"""

from hashlib import blake2b

from gossamer.gossip import KEY_LIMIT, encode
from gossamer.peers.model import SMALL_ID_LENGTH, SMALL_SERVICE_LENGTH

from ._families import (
    FORM,
    LARGE,
    NAMESPACED,
    RecordRefused,
    read_items,
)

# Service and id.
InstanceKey = tuple[str, str]

_PREFIXES = tuple(f"{family}\n" for family in LARGE.values())
# In CBOR, an array of four items. The records within it have more.
_FOUR_ITEMS = b"\x84"


def has_short_names(subject: InstanceKey) -> bool:
    """Whether peers of all versions accept the service and the id."""
    service, name = subject
    if len(service) + len(name) <= SMALL_SERVICE_LENGTH:
        return True  # the usual case
    return (
        len(service.rpartition("/")[2]) <= SMALL_SERVICE_LENGTH
        and len(name) <= SMALL_ID_LENGTH
        and len(_small_key("i", subject).encode(errors="replace")) <= KEY_LIMIT
    )


def record_key(family: str, subject: InstanceKey) -> str:
    """Return the key of a record whose values fit the earlier family."""
    return _small_key(family, subject) if has_short_names(subject) else large_key(family, subject)


def _small_key(family: str, subject: InstanceKey) -> str:
    service, name = subject
    return f"{NAMESPACED[family] if '/' in service else family}\n{service}\n{name}"


def large_key(family: str, subject: InstanceKey) -> str:
    """Return the key of a large record."""
    names = "\n".join(subject).encode(errors="replace")
    return f"{LARGE[family]}\n{blake2b(names, digest_size=16).hexdigest()}"


def is_large_key(key: str) -> bool:
    """Whether a key belongs to one of the large families."""
    return key.startswith(_PREFIXES)


def is_large_value(value: bytes) -> bool:
    """Whether the value of an instance, a remote op or a report has the large form."""
    return value[:1] == _FOUR_ITEMS


def with_names(subject: InstanceKey, data: bytes) -> bytes:
    """Return the value of a large record."""
    return encode([FORM, *subject, data])


def split_names(value: bytes) -> tuple[str, str, bytes]:
    """Return service, id and content of a large record, or raise as `read_items` does."""
    match read_items(value, 4, large=True)[0]:
        case [_, str(service), str(name), bytes(data)] if is_large_value(value):
            return service, name, data
    raise RecordRefused("a large record is malformed")
