"""Clusters of `https` services whose certificates a sidecar verifies (`--verify-https`).

The CA and the name come from the sidecar's node, and TLS is the cluster's only transport, so no
registration can weaken the check.
"""

import json
from contextlib import suppress
from typing import Final, NamedTuple

from gossamer.peers.model import numeric
from gossamer.peers.system.http import HttpError

from ._encoding import encode
from ._messages import Cluster, UpstreamTlsContext

VERIFY_KEY: Final = "verify_https"
_MAX_LENGTH: Final = 65_536


class VerifiedService(NamedTuple):
    """What the certificates of a service must have."""

    service: str
    name: str
    ca_file: str


def read_verified(text: str) -> tuple[VerifiedService, ...]:
    """Parse the JSON in a node's metadata; raises 400."""
    with suppress(ValueError, TypeError, RecursionError):
        rows = json.loads(text[:_MAX_LENGTH] or "[]")
        if all(isinstance(field, str) and field.encode() for row in rows for field in row):
            return tuple(VerifiedService(*row) for row in rows)
    raise HttpError(400, f"The {VERIFY_KEY} of a node must be a list of [service, name, CA file].")


def with_verification(plain: bytes, expected: VerifiedService) -> bytes:
    """Return a cluster that connects only to servers with the expected certificate."""
    ip = numeric(expected.name)
    san = {"sanType": "IP_ADDRESS" if ip else "DNS", "matcher": {"exact": ip or expected.name}}
    common = {
        "tlsParams": {"tlsMaximumProtocolVersion": "TLSv1_3"},
        "validationContext": {
            "trustedCa": {"filename": expected.ca_file},
            "matchTypedSubjectAltNames": [san],
        },
    }
    settings = {"commonTlsContext": common, "sni": "" if ip else expected.name, "maxSessionKeys": 0}
    context = UpstreamTlsContext.FromString(encode(settings, UpstreamTlsContext()))
    cluster = Cluster.FromString(plain)
    cluster.ClearField("transport_socket_matches")
    cluster.transport_socket.name = "tls"
    cluster.transport_socket.typed_config.Pack(context, deterministic=True)
    return bytes(cluster.SerializeToString(deterministic=True))
