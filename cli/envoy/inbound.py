"""How Envoy receives the calls for the program beside it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from gossamer.cli.envoy.parts import (
    PROGRAM,
    Address,
    Section,
    fixed_cluster,
    http_listener,
)


def inbound_section(at: Address, port: int) -> Section:
    """Return the listener for calls to the program at a port of this host, and its cluster."""
    route = {"match": {"prefix": "/"}, "route": {"cluster": PROGRAM, "timeout": "0s"}}
    host = {"name": "program", "domains": ["*"], "routes": [route]}
    marks = [_silent("UF", "unreached"), _silent("UC", "broken")]
    routes = {
        "route_config": {"name": "inbound", "virtual_hosts": [host]},
        "local_reply_config": {"mappers": marks},
    }
    program = fixed_cluster(PROGRAM, "STATIC", [("127.0.0.1", port)])
    return Section([http_listener("inbound", at, routes)], [program])


def _silent(flag: str, value: str) -> Mapping[str, Any]:
    """Mark the answer that Envoy gives for a program, so that the caller's Envoy tries another."""
    return {
        "filter": {"response_flag_filter": {"flags": [flag]}},
        "headers_to_add": [{"header": {"key": "x-gossamer-silent", "value": value}}],
    }
