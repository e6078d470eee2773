"""Reads the input of users and programs: paths, durations, JSON, addresses of peers.

It imports none of the registry's types, so that commands start quickly.
For the same reason it has `routes`, the requests that commands and clients send to a peer.
"""

from typing import Any

from ._client_credentials import (
    Credentials as Credentials,
    clean_token as clean_token,
    client_context as client_context,
)
from ._durations import read_duration as read_duration
from ._end_causes import describe_end as describe_end
from ._error_hints import nearest as nearest, our_names as our_names, suggest as suggest
from ._instance_fields import REGISTERED_FIELDS as REGISTERED_FIELDS
from ._text_files import (
    BadText as BadText,
    at_home as at_home,
    decode_text as decode_text,
    name_foreign as name_foreign,
    parse_json as parse_json,
)
from ._urls import (
    Server as Server,
    has_dns_name as has_dns_name,
    has_name_form as has_name_form,
    query_of as query_of,
    read_server as read_server,
    split_addresses as split_addresses,
    split_authority as split_authority,
)

Json = dict[str, Any]
"""A document from the network, not checked yet."""

ENCRYPTED = b"\0gossamer\1"
"""The first bytes of values in the key-value store that a client has encrypted."""
