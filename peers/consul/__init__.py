"""Consul's names of fields, which its files and its HTTP API share."""

from ._fields import (
    DEFAULT_NAMESPACE as DEFAULT_NAMESPACE,
    Fields as Fields,
    as_list as as_list,
    check_texts as check_texts,
    namespaces_in as namespaces_in,
    read_check as read_check,
    read_fields as read_fields,
)
from ._values import flags_of as flags_of, value_type as value_type
