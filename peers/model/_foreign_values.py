"""Values that Consul and Nacos take as any text, and for which the registry has rules."""

import re
from contextlib import suppress

from ._errors import BadInput
from ._validation import check_visible, check_zone, clean_address

NO_HOST = "no-host.invalid"
"""The address of an instance whose client named no host; by RFC 6761, no such name resolves."""

# RFC 3986, section 3: a scheme, a user, the host and a port, of which only the host is needed.
_AUTHORITY = re.compile(
    r"(?:[^:/]*+://)?+(?:[^/@]*+@)?+(?P<host>\[[^]]*+\]|[^:/?#]*+)(?::[0-9]*+)?(?:[/?#]|$)"
)


def can_be_called(address: str, port: int) -> bool:
    """Whether an instance has a host and a port; only lookups with `portless` show the others."""
    return port != 0 and address != NO_HOST


def host_in(text: str) -> str:
    """Return the text if it is an address; else the host of a URL or of HOST:PORT, or `NO_HOST`."""
    with suppress(BadInput):
        clean_address(text)
        return text
    if found := _AUTHORITY.match(text):
        with suppress(BadInput):
            return clean_address(found["host"])
    return NO_HOST


def shown_address(address: str, given: str | None) -> str:
    """Return the text that a client gave as its address, unless the address has changed since."""
    return given if given is not None and clean_address(host_in(given)) == address else address


def zone_in(value: object) -> str | None:
    """Return the zone that a value of the metadata names; None if no zone can have this name."""
    with suppress(BadInput):
        zone = check_zone(value)
        check_visible("zone", zone or "")
        return zone
    return None
