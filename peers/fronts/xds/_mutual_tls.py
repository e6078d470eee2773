"""Mutual TLS in the clusters of a sidecar that asks for it in the metadata of its node.

The name that a certificate must have comes from the name of the cluster alone.
With `required`, TLS is the cluster's only transport, so no endpoint can choose another one.
Endpoints that do not offer TLS, as after an expiry, then get calls only if no other one does.
With `optional`, the endpoints choose it whose instances have `TLS_MARK`.
Keys never pass the peer: Envoy reads them from the sidecar's folder (`cli/envoy/mutual_tls.py`).
"""

import re
from functools import lru_cache
from typing import Final, NamedTuple

from gossamer.peers.model import TLS_MARK, certificate_name
from gossamer.peers.system.http import HttpError

from ._encoding import encode
from ._messages import Cluster, UpstreamTlsContext

TLS_KEYS: Final = "tls", "tls_folder", "tls_domain"
"""The texts in the metadata of a node that `read_mutual_tls` takes."""

# Matches no text: for a service that can have no certificate.
_NOTHING: Final = r"[^\s\S]"
# Each cluster repeats these texts.
_FOLDER_LENGTH, _DOMAIN_LENGTH = 1024, 100
_MODELS: Final = 16


class MutualTls(NamedTuple):
    """How a client calls services."""

    is_required: bool
    folder: str
    domain: str


def read_mutual_tls(mode: str, folder: str, domain: str) -> MutualTls | None:
    """Return what the texts in a node's metadata ask for; raises 400 if they are not clear."""
    if not mode:
        return None
    fits = 0 < len(folder) <= _FOLDER_LENGTH and 0 < len(domain) <= _DOMAIN_LENGTH
    if mode not in {"required", "optional"} or not fits:
        sentence = "The tls of a node must be required or optional, with tls_folder and tls_domain."
        raise HttpError(400, sentence)
    return MutualTls(mode == "required", folder, domain)


def secure(plain: bytes, service: str, tls: MutualTls) -> bytes:
    """Return a cluster of a service with mutual TLS."""
    cluster = Cluster.FromString(plain)
    others = list(cluster.transport_socket_matches)
    cluster.ClearField("transport_socket_matches")
    if tls.is_required:
        transport = cluster.transport_socket
        subsets = cluster.lb_subset_config
        subsets.subset_selectors.add(keys=[TLS_MARK])
        subsets.default_subset[TLS_MARK] = True
        subsets.fallback_policy, subsets.panic_mode_any = subsets.DEFAULT_SUBSET, True
    else:
        # The first one that matches counts.
        first = cluster.transport_socket_matches.add(name=TLS_MARK)
        first.match[TLS_MARK] = True
        cluster.transport_socket_matches.extend(others)
        transport = first.transport_socket
    name = certificate_name(service, tls.domain)
    context = UpstreamTlsContext.FromString(_context(tls.folder))
    context.sni = name or ""
    trust = context.common_tls_context.combined_validation_context.default_validation_context
    # With `exact`, a certificate for `*.service.gossamer` would pass for each service.
    pattern = trust.match_typed_subject_alt_names[0].matcher.safe_regex
    pattern.regex = _NOTHING if name is None else re.escape(name)
    transport.name = "tls"
    transport.typed_config.Pack(context, deterministic=True)
    return bytes(cluster.SerializeToString(deterministic=True))


@lru_cache(_MODELS)
def _context(folder: str) -> bytes:
    certificate, authorities = (
        {"name": name, "sdsConfig": {"pathConfigSource": {"path": f"{folder}/{name}.json"}}}
        for name in ("certificate", "authorities")
    )
    common = {
        "tlsParams": {"tlsMaximumProtocolVersion": "TLSv1_3"},
        "tlsCertificateSdsSecretConfigs": [certificate],
        "combinedValidationContext": {
            "defaultValidationContext": {"matchTypedSubjectAltNames": [{"sanType": "DNS"}]},
            "validationContextSdsSecretConfig": authorities,
        },
    }
    # A session that is resumed would not be checked again.
    return encode({"commonTlsContext": common, "maxSessionKeys": 0}, UpstreamTlsContext())
