"""The fields that make one registration of an instance differ from another."""

REGISTERED_FIELDS = (
    "address",
    "port",
    "ports",
    "scheme",
    "tags",
    "metadata",
    "weight",
    "zone",
    "ttl",
    "region_address",
)
"""They have the same names in `Registration`, `Instance` and JSON."""
