"""Reads the input of users and programs: paths, durations, JSON, addresses of peers.

It imports none of the registry's types, so that commands start quickly.
"""

from ._files import (
    BadText as BadText,
    at_home as at_home,
    decode_text as decode_text,
    name_foreign as name_foreign,
    parse_json as parse_json,
)
from ._servers import (
    Credentials as Credentials,
    Events as Events,
    Json as Json,
    Server as Server,
    clean_token as clean_token,
    has_name_form as has_name_form,
    nearest as nearest,
    path_of as path_of,
    query_of as query_of,
    read_duration as read_duration,
    read_server as read_server,
    rename_settings as rename_settings,
    split_addresses as split_addresses,
    split_authority as split_authority,
    suggest as suggest,
)

ENCRYPTED = b"\0gossamer\1"
"""The first bytes of values in the key-value store that a client has encrypted."""
