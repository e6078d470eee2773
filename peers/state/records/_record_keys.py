"""The keys under which a part has instances, remote ops and reports."""

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache

from gossamer.peers.model import (
    BadInput,
    check_names,
    check_namespace,
)

from ._families import (
    INSTANCES,
    PLAIN_FAMILIES,
    REMOTE_OPS,
    REPORTS,
    RecordRefused,
    RecordUnknown,
    family_of,
)
from ._large import (
    InstanceKey,
    has_short_names,
    is_large_key,
    is_large_value,
    large_key,
    record_key,
    split_names,
)
from ._record_format import decode_record


def instance_record_key(subject: InstanceKey, value: bytes = b"") -> str:
    """Return the key of an instance in its owner's part, for a `value` of `encode_instance`."""
    if is_large_value(value):
        return large_key(INSTANCES, subject)
    return record_key(INSTANCES, subject)


def instance_key_in(records: Mapping[str, bytes], subject: InstanceKey) -> str:
    """Return the key under which a part has an instance, or any key if it does not have it.

    An owner writes into the other family before it withdraws the earlier record, so that the
    instance is never missing. While a part has both, the later one counts.
    """
    small, large = record_key(INSTANCES, subject), large_key(INSTANCES, subject)
    if large not in records:
        return small
    if small not in records:
        return large
    return max(small, large, key=lambda key: _lateness(records[key]))


def _lateness(value: bytes) -> tuple[int, int]:
    with suppress(RecordRefused, RecordUnknown):
        record = decode_record(value)
        return record.stamp, record.updated_ms
    return -1, -1


def remote_op_record_key(subject: InstanceKey) -> str:
    """Return the key of a remote op in its writer's part."""
    return record_key(REMOTE_OPS, subject)


def report_key(subject: InstanceKey) -> str:
    """Return the key of a report in the part of a writer that does not own the instance.

    It differs from the key of a remote op, so that an operator's decision and a service's
    report can both be pending for the owner.
    """
    return record_key(REPORTS, subject)


# Returns the same object for equal texts, so that the instances of a service share its name.
# `sys.intern` would keep the text forever in free-threaded Python.
_first_of_equal = lru_cache(maxsize=4096)(str)
# The key of an instance with short names in ASCII, which pass all checks.
_USUAL_KEY = re.compile(r"i\n(\w[!-.0-~]{0,99})\n(\w[!-.0-~]{0,99})", re.ASCII)


def parse_key(key: str, value: bytes = b"") -> InstanceKey:
    """Return the names of an instance or a remote op; those of a large one are in its `value`.

    Raises `RecordRefused` or `RecordUnknown`.
    """
    if usual := _USUAL_KEY.fullmatch(key):
        return _first_of_equal(usual[1]), usual[2]
    if not is_large_key(key):
        return _parse_small_key(key)
    service, name, _ = split_names(value)
    subject, family = _check_names(service, name), family_of(key)
    if key != large_key(family, subject) or (family != INSTANCES and has_short_names(subject)):
        raise RecordRefused("a large record has the wrong key")
    return subject


def names_in(key: str, value: bytes | None) -> InstanceKey:
    """As `parse_key`, but for reports on any record: it does not check the names, or raise."""
    if is_large_key(key):
        with suppress(RecordRefused, RecordUnknown):
            return split_names(value or b"")[:2]
        return "", ""
    _, service, name = (*key.split("\n", 2), "", "")[:3]
    return service, name


# Cached, since a key is parsed again with each change of its record.
@lru_cache(maxsize=1024)
def _parse_small_key(key: str) -> InstanceKey:
    family, _, names = key.partition("\n")
    service, separator, name = names.partition("\n")
    if not separator:
        raise RecordRefused(f"a key of the family {family} has no service or no id")
    if ("/" in service) != (family in PLAIN_FAMILIES) or not has_short_names((service, name)):
        raise RecordRefused(f"a key of the family {family} is malformed")
    return _check_names(service, name)


def _check_names(service: str, name: str) -> InstanceKey:
    namespace, slash, service = service.rpartition("/")
    try:
        if slash:
            service, name = check_names(service, name, namespace=check_namespace(namespace))
            return _first_of_equal(service), name
        return check_names(_first_of_equal(service), name)
    except BadInput as error:
        raise RecordRefused(str(error)) from None
