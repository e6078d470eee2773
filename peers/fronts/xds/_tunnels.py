"""The routes for CONNECT, by which gRPC and WebSockets use the proxy of `http_proxy`.

They lead to clusters of the bootstrap, in `cli/envoy/outside.py`. In an Envoy without these,
CONNECT fails as it does without a route.
"""

from typing import Any, Final

TO_SERVICE: Final[dict[str, Any]] = {
    "match": {"connectMatcher": {}},
    "route": {
        "cluster": "gossamer//back",
        "upgradeConfigs": [{"upgradeType": "CONNECT", "connectConfig": {}}],
    },
}
"""Leads the bytes of a tunnel back to Envoy, which routes each call in it."""

# Without a dot, and neither `localhost` nor an IPv6 address: such a name may be that of a service.
PLAIN_NAME: Final = [
    {"name": ":authority", "stringMatch": {"safeRegex": {"regex": regex}}, "invertMatch": invert}
    for regex, invert in ((r"[^.\[]*", False), (r"(?i)localhost(:[0-9]+)?", True))
]

TO_OTHERS: Final[list[dict[str, Any]]] = [
    # The calls in it get the answer for an unknown service, until the service is there.
    {**TO_SERVICE, "match": {"connectMatcher": {}, "headers": PLAIN_NAME}},
    {
        "match": {"connectMatcher": {}},
        "route": {"cluster": "gossamer//outside", "upgradeConfigs": [{"upgradeType": "CONNECT"}]},
    },
]
"""For the hosts that are no services."""
