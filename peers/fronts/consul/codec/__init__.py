"""Consul's names of fields, which its files and its HTTP API share."""

from ._checks import read_check as read_check, set_fields as set_fields
from ._fields import (
    DEFAULT_NAMESPACE as DEFAULT_NAMESPACE,
    FOREIGN_MARK as FOREIGN_MARK,
    Fields as Fields,
    as_list as as_list,
    check_texts as check_texts,
    namespaces_in as namespaces_in,
    pack_foreign as pack_foreign,
    read_fields as read_fields,
    split_tags as split_tags,
    wan_address as wan_address,
)
from ._ids import (
    NODES_NAMESPACE as NODES_NAMESPACE,
    READABLE as READABLE,
    hashed_id as hashed_id,
    record_id as record_id,
)
from ._values import (
    flags_of as flags_of,
    shown_key as shown_key,
    stored_key as stored_key,
    value_type as value_type,
)
