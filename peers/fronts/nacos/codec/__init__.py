"""Nacos' names, fields and texts, which its front and the import share."""

from ._config_keys import (
    SETTINGS as SETTINGS,
    content_type_of as content_type_of,
    setting_key as setting_key,
    split_key as split_key,
    type_of as type_of,
)
from ._instances import (
    JSON_LENGTH as JSON_LENGTH,
    Endpoint as Endpoint,
    edit_version as edit_version,
    endpoint_of as endpoint_of,
    holder_of as holder_of,
    is_healthy as is_healthy,
    is_persistent as is_persistent,
    read_endpoint as read_endpoint,
    read_instance as read_instance,
    read_metadata as read_metadata,
    show_host as show_host,
    silence_of as silence_of,
    with_edit as with_edit,
)
from ._names import (
    DEFAULT_CLUSTER as DEFAULT_CLUSTER,
    DEFAULT_GROUP as DEFAULT_GROUP,
    PUBLIC as PUBLIC,
    BadParam as BadParam,
    as_flag as as_flag,
    check_length as check_length,
    check_word as check_word,
    full_name as full_name,
    refused as refused,
    registry_name as registry_name,
    split_name as split_name,
)
