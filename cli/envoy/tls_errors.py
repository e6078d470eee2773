"""Names TLS in the 503 for a failed handshake; Envoy says only "remote connection failure"."""

from collections.abc import Mapping
from copy import deepcopy
from typing import Any

from gossamer.cli.envoy.parts import EXTENSIONS

_FILTER = {
    "@type": f"{EXTENSIONS}.access_loggers.filters.cel.v3.ExpressionFilter",
    "expression": "upstream.transport_failure_reason.contains('TLS')",
}
_BODY = "TLS with the instance failed (%UPSTREAM_TRANSPORT_FAILURE_REASON%): %LOCAL_REPLY_BODY%"
_MAPPER = {
    "filter": {"extension_filter": {"name": "failed TLS", "typed_config": _FILTER}},
    "body_format_override": {"text_format_source": {"inline_string": _BODY}},
}
# In TLS 1.3 a client's handshake ends before the server verifies it, so Envoy sees only a close.
_HINT = "%LOCAL_REPLY_BODY%; the server stopped, or refused this sidecar's TLS certificate"
_CLOSED_MAPPER = {
    "filter": {"response_flag_filter": {"flags": ["UC"]}},
    "body_format_override": {"text_format_source": {"inline_string": _HINT}},
}


def with_tls_errors(bootstrap: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a bootstrap whose outbound listeners explain TLS failures."""
    bootstrap = deepcopy(bootstrap)
    for listener in bootstrap["static_resources"]["listeners"]:
        for chain in listener["filter_chains"]:
            manager = chain["filters"][-1]["typed_config"]
            if "rds" in manager:
                replies = manager.get("local_reply_config", {})
                mappers = [*replies.get("mappers", ()), _MAPPER, _CLOSED_MAPPER]
                manager["local_reply_config"] = {**replies, "mappers": mappers}
    return bootstrap
