"""How Envoy receives the calls that programs make."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from gossamer.cli.envoy.parts import (
    EXTENSIONS,
    FROM_PEERS,
    OTHERS,
    Address,
    Section,
    http_listener,
)


def outbound_section(at: Address) -> Section:
    """Return the listener for the calls of programs, and the cluster for outside hosts."""
    others = {
        "name": OTHERS,
        "lb_policy": "CLUSTER_PROVIDED",
        "cluster_type": {"name": "others", "typed_config": _dns("clusters", "ClusterConfig")},
    }
    rds = {"route_config_name": "gossamer", "config_source": FROM_PEERS}
    filters = [{"name": "others", "typed_config": _dns("filters.http", "FilterConfig")}]
    return Section([http_listener("outbound", at, {"rds": rds}, filters)], [others])


def _dns(folder: str, kind: str) -> Mapping[str, Any]:
    """Return the settings by which Envoy finds hosts that are no services."""
    cache = {"name": "others", "dns_lookup_family": "V4_PREFERRED"}
    return {
        "@type": f"{EXTENSIONS}.{folder}.dynamic_forward_proxy.v3.{kind}",
        "dns_cache_config": cache,
    }
