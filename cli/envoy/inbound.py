"""How Envoy receives the calls for the program beside it.

The program gets gRPC as HTTP/2, and all else as HTTP/1.1, unless its scheme says otherwise.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from gossamer.cli.envoy.http_options import cluster_options, manager_options
from gossamer.cli.envoy.parts import (
    EXTENSIONS,
    PROGRAM,
    Address,
    Section,
    fixed_cluster,
    http_listener,
    routes_by_version,
)
from gossamer.cli.envoy.silent_mark import MARK, marks

WITHOUT_TLS: Final = {"https": "http", "wss": "ws", "grpcs": "grpc"}
"""The schemes of programs that speak TLS, each with the scheme of their inbound port."""
_ONLY_HTTP2: Final = frozenset({"h2c", "grpc", "grpcs"})
_CALLER: Final = "%DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT%"


def inbound_section(at: Address, port: int, scheme: str | None = None, name: str = "") -> Section:
    """Return the listener for a port of the program, which may have a name, and its clusters."""
    usual = f"{PROGRAM}//port:{name}" if name else PROGRAM
    for_grpc = f"{usual}//grpc"
    host = {"name": "program", "domains": ["*"], "routes": routes_by_version(usual, for_grpc)}
    table = {"name": "inbound", "virtual_hosts": [host], "response_headers_to_remove": [MARK]}
    routes = {
        **manager_options(default_host="localhost"),
        "route_config": {**table, **_name_the_caller()},
        "local_reply_config": {"mappers": marks()},
    }
    clusters = [
        _program(usual, port, scheme, http2=scheme in _ONLY_HTTP2),
        _program(for_grpc, port, scheme, http2=True),
    ]
    return Section([http_listener(f"inbound_{name}" if name else "inbound", at, routes)], clusters)


def _name_the_caller() -> Mapping[str, Any]:
    """Return the changes by which each header with the caller's address has the true one."""
    headers = {
        "x-original-forwarded-for": "%REQ(x-forwarded-for)%",
        "x-forwarded-for": _CALLER,
        "x-real-ip": _CALLER,
    }
    return {
        "request_headers_to_remove": ["forwarded", "x-envoy-external-address"],
        "request_headers_to_add": [
            {"header": {"key": key, "value": value}, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD"}
            for key, value in headers.items()
        ],
    }


def _program(name: str, port: int, scheme: str | None, *, http2: bool) -> Mapping[str, Any]:
    found = fixed_cluster(name, "STATIC", [("127.0.0.1", port)]) | cluster_options(http2=http2)
    if scheme in WITHOUT_TLS:
        # The connection stays on this host, so the certificate is not checked.
        context = {
            "@type": f"{EXTENSIONS}.transport_sockets.tls.v3.UpstreamTlsContext",
            "common_tls_context": {"tls_params": {"tls_maximum_protocol_version": "TLSv1_3"}},
        }
        found["transport_socket"] = {"name": "tls", "typed_config": context}
    return found
