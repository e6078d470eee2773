"""The names of services in the certificates of sidecars.

A certificate has the service's name in DNS. No two services may have one name, so a service has
none if DNS could take it for another: with capitals, with a label that is encoded already, or with
a dot in its namespace.
"""

import re
from typing import Final

from ._namespaces import split_name

TLS_MARK: Final = "gossamer-tls"
"""The key in the metadata of an instance that accepts mutual TLS."""

_LABEL: Final = r"[a-z0-9_-]{1,63}"
_ENCODED: Final = "xn--"
_NAME_LENGTH: Final = 253


def certificate_name(service: str, domain: str) -> str | None:
    """Return the name in the certificates of a service, which is given by its full name."""
    namespace, name = split_name(service)
    labels = [*name.split("."), "service", *((namespace, "ns") if namespace else ())]
    if any(each != each.lower() or each.startswith(_ENCODED) for each in labels):
        return None
    labels = [
        each if each.isascii() else _ENCODED + each.encode("punycode").decode() for each in labels
    ]
    found = ".".join([*labels, domain])
    is_valid = all(re.fullmatch(_LABEL, each) for each in labels) and len(found) <= _NAME_LENGTH
    return found if is_valid else None
