"""`gossamer xds bootstrap`: the configuration with which Envoy and gRPC find their services."""

from __future__ import annotations

import json
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import click

from gossamer.cli.common.click_classes import Command, CommandGroup
from gossamer.cli.common.client import read_credentials
from gossamer.cli.common.failures import UserError
from gossamer.cli.common.options import credential_options
from gossamer.peers.system.inputs import Credentials

_TYPE = "type.googleapis.com/envoy.extensions"
# Peers leave out services with these full names.
_PEERS, _OTHERS, _PROGRAM = "gossamer/peers", "gossamer/others", "gossamer/program"
_FROM_PEERS = {"ads": {}, "resource_api_version": "V3"}

Address = tuple[str, int]


class ClientTls(NamedTuple):
    """The files with which a client speaks TLS to the peers, as absolute paths."""

    ca: str | None
    """None means the authorities of the system."""
    certificate: str | None
    key: str | None
    checks_name: bool = True
    """Whether the certificate of a peer must have the host at which the client reaches it."""

    @classmethod
    def read(cls, access: Credentials) -> ClientTls:
        """Raise `UserError` for a file that cannot be used."""
        if access.key is not None and access.certificate is None:
            raise click.UsageError("--key needs --cert, the certificate to which it belongs.")
        try:
            access.tls()
        except ValueError as error:
            raise UserError(f"{error}; see --cacert, --cert and --key.") from None
        files = access.ca, access.certificate, access.key or access.certificate
        ca, certificate, key = (
            None if each is None else str(Path(each).expanduser().absolute()) for each in files
        )
        return cls(ca, certificate, key)


@click.group(cls=CommandGroup, short_help="Configure Envoy and gRPC.")
def xds() -> None:
    """Configure Envoy and gRPC, which find services through peers with 'gossamer run --xds'."""


def read_address(text: str) -> Address:
    """Return host and port; raises `BadParameter`."""
    from gossamer.peers.model import BadInput, parse_address

    try:
        return parse_address(text, "address")
    except BadInput as error:
        raise click.BadParameter(f"{error}.") from None


def _addresses(_c: click.Context, _p: click.Parameter, texts: tuple[str, ...]) -> list[Address]:
    return [read_address(each) for each in texts]


@xds.command(cls=Command, short_help="Print the configuration of a proxy or a program.")
@click.argument("kind", type=click.Choice(["envoy", "grpc"]))
@click.option(
    "--peer",
    "peers",
    metavar="HOST:PORT",
    multiple=True,
    default=("127.0.0.1:15010",),
    show_default=True,
    callback=_addresses,
    help="Address of a peer's --xds; repeatable.  If one fails, the next takes over.",
)
@click.option("--zone", metavar="Z", default="", help="Its zone, whose instances it calls first.")
@click.option(
    "--namespace",
    metavar="NAME",
    default="",
    envvar="GOSSAMER_NAMESPACE",
    show_envvar=True,
    help="The namespace in which it finds services by their plain names.  [default: the default"
    " one]",
)
@credential_options
@click.option(
    "--tls",
    is_flag=True,
    help="The peers have --http-cert, and so speak TLS.  [default: on with --cacert or --cert]",
)
@click.option("--id", "name", metavar="NAME", help="Its name in logs.  [default: the host name]")
@click.option(
    "--listen",
    metavar="HOST:PORT",
    default="127.0.0.1:15001",
    show_default=True,
    help="Where Envoy accepts requests for other services.",
)
@click.option("--admin", metavar="HOST:PORT", help="Where Envoy shows its state.  [default: off]")
def bootstrap(
    kind: str,
    peers: list[Address],
    zone: str,
    namespace: str,
    tls: bool,
    name: str | None,
    listen: str,
    admin: str | None,
    **given: str | None,
) -> None:
    """Print the bootstrap configuration of Envoy or of gRPC, as JSON.

    \b
    gossamer xds bootstrap envoy > envoy.json && envoy -c envoy.json
    gossamer xds bootstrap grpc > grpc.json && GRPC_XDS_BOOTSTRAP=grpc.json ./web

    Programs call http://127.0.0.1:15001 of Envoy, with the service as Host.
    With gRPC, they connect to xds:///SERVICE, or xds:///NAMESPACE/SERVICE.
    The configuration contains the token, so keep it as secret.
    """
    from gossamer.peers.model import BadInput, one_namespace

    try:
        node = describe_node(name or socket.gethostname(), zone, one_namespace([namespace]))
    except BadInput as error:
        raise click.UsageError(f"--{error}.") from None
    access = read_credentials(given)
    files = ClientTls.read(access) if tls or any(access[1:]) else None
    if kind == "grpc":
        document = configure_grpc(node, peers, token=access.token, tls=files)
    else:
        place = None if admin is None else read_address(admin)
        outbound = read_address(listen)
        document = configure_envoy(node, peers, outbound, place, token=access.token, tls=files)
    click.echo(json.dumps(document, indent=2))


def describe_node(name: str, zone: str | None, namespace: str | None) -> Mapping[str, Any]:
    """Return what a client says of itself to the peers."""
    found = {"id": name, "cluster": "gossamer", "locality": {"region": "", "zone": zone or ""}}
    return {**found, "metadata": {"namespace": namespace}} if namespace else found


def configure_grpc(
    node: Mapping[str, Any],
    peers: Sequence[Address],
    *,
    token: str | None = None,
    tls: ClientTls | None = None,
) -> Mapping[str, Any]:
    """Return the configuration of a program with gRPC."""
    channel: dict[str, Any] = {"type": "insecure"}
    if tls is not None:  # gRFC A65
        files = {
            "ca_certificate_file": tls.ca,
            "certificate_file": tls.certificate,
            "private_key_file": tls.key,
        }
        channel = {"type": "tls", "config": {name: each for name, each in files.items() if each}}
    if token is not None:
        # As a header, gRPC sends only JSON Web Tokens, and only as an experiment (gRFC A97).
        node = {**node, "metadata": {**node.get("metadata", {}), "token": token}}
    return {
        "xds_servers": [
            {
                "server_uri": _show(host, port),
                "channel_creds": [channel],
                "server_features": ["xds_v3"],
            }
            for host, port in peers
        ],
        "node": node,
    }


def configure_envoy(
    node: Mapping[str, Any],
    peers: Sequence[Address],
    outbound: Address,
    admin: Address | None,
    *,
    inbound: tuple[Address, int] | None = None,
    token: str | None = None,
    tls: ClientTls | None = None,
) -> Mapping[str, Any]:
    """Return the configuration of Envoy, which sends the `token` to the peers.

    With `inbound` it also receives requests at an address, for the program at a port of this host.
    """
    others = {
        "name": _OTHERS,
        "lb_policy": "CLUSTER_PROVIDED",
        "cluster_type": {"name": "others", "typed_config": _dns("clusters", "ClusterConfig")},
    }
    routes: dict[str, Any] = {
        "rds": {"route_config_name": "gossamer", "config_source": _FROM_PEERS}
    }
    rds = {"route_config_name": "gossamer", "config_source": _FROM_PEERS}
    filters = [{"name": "others", "typed_config": _dns("filters.http", "FilterConfig")}]
    listeners = [_listener("outbound", outbound, {"rds": rds}, filters)]
    clusters = [_cluster_of_peers(peers, tls), others]
    if inbound is not None:
        route = {"match": {"prefix": "/"}, "route": {"cluster": _PROGRAM, "timeout": "0s"}}
        host = {"name": "program", "domains": ["*"], "routes": [route]}
        marks = [_silent("UF", "unreached"), _silent("UC", "broken")]
        routes = {
            "route_config": {"name": "inbound", "virtual_hosts": [host]},
            "local_reply_config": {"mappers": marks},
        }
        listeners.append(_listener("inbound", inbound[0], routes))
        clusters.append(_cluster(_PROGRAM, "STATIC", [("127.0.0.1", inbound[1])]))
    service: dict[str, Any] = {"envoy_grpc": {"cluster_name": _PEERS}}
    if token is not None:
        service["initial_metadata"] = [{"key": "authorization", "value": f"Bearer {token}"}]
    found = {
        "node": node,
        "dynamic_resources": {
            "ads_config": {
                "api_type": "DELTA_GRPC",
                "transport_api_version": "V3",
                "grpc_services": [service],
            },
            "cds_config": _FROM_PEERS,
        },
        "static_resources": {"listeners": listeners, "clusters": clusters},
    }
    return found if admin is None else {**found, "admin": {"address": _place(*admin)}}


def _silent(flag: str, value: str) -> Mapping[str, Any]:
    """Mark the answer that Envoy gives for a program, so that the caller's Envoy tries another."""
    return {
        "filter": {"response_flag_filter": {"flags": [flag]}},
        "headers_to_add": [{"header": {"key": "x-gossamer-silent", "value": value}}],
    }


def _dns(folder: str, kind: str) -> Mapping[str, Any]:
    """Return the settings by which Envoy finds hosts that are no services."""
    cache = {"name": "others", "dns_lookup_family": "V4_PREFERRED"}
    return {"@type": f"{_TYPE}.{folder}.dynamic_forward_proxy.v3.{kind}", "dns_cache_config": cache}


def _listener(
    name: str, at: Address, routes: Mapping[str, Any], filters: Sequence[Mapping[str, Any]] = ()
) -> Mapping[str, Any]:
    router = {"name": "router", "typed_config": {"@type": f"{_TYPE}.filters.http.router.v3.Router"}}
    manager = {
        "@type": f"{_TYPE}.filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": name,
        **routes,
        "http_filters": [*filters, router],
    }
    chain = {"filters": [{"name": "http", "typed_config": manager}]}
    return {"name": name, "address": _place(*at), "filter_chains": [chain]}


def _cluster(name: str, kind: str, places: Sequence[Address]) -> dict[str, Any]:
    endpoints = [{"endpoint": {"address": _place(*each)}} for each in places]
    return {
        "name": name,
        "type": kind,
        "connect_timeout": "1s",
        "load_assignment": {"cluster_name": name, "endpoints": [{"lb_endpoints": endpoints}]},
    }


def _cluster_of_peers(peers: Sequence[Address], tls: ClientTls | None) -> Mapping[str, Any]:
    """Return the cluster from which Envoy gets everything else, by gRPC."""
    pings = {"connection_keepalive": {"interval": "10s", "timeout": "5s"}}
    options = {
        "@type": f"{_TYPE}.upstreams.http.v3.HttpProtocolOptions",
        "explicit_http_config": {"http2_protocol_options": pings},
    }
    name = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions"
    found = {
        **_cluster(_PEERS, "STRICT_DNS", peers),
        # By default Envoy prefers IPv6, but a peer at `localhost` listens only at 127.0.0.1.
        "dns_lookup_family": "V4_PREFERRED",
        "typed_extension_protocol_options": {name: options},
    }
    return found if tls is None else {**found, "transport_socket": _tls_socket(peers, tls)}


def _tls_socket(peers: Sequence[Address], tls: ClientTls) -> Mapping[str, Any]:
    """Return how Envoy speaks TLS; by itself, it would check neither authority nor name."""
    from gossamer.peers.model import numeric

    trust: dict[str, Any] = {"trusted_ca": {"filename": tls.ca or _system_authorities()}}
    if tls.checks_name:
        trust["match_typed_subject_alt_names"] = [
            {
                "san_type": "IP_ADDRESS" if numeric(host) else "DNS",
                "matcher": {"exact": numeric(host) or host},
            }
            for host in dict.fromkeys(host for host, _ in peers)
        ]
    context: dict[str, Any] = {
        "alpn_protocols": ["h2"],
        "tls_params": {"tls_maximum_protocol_version": "TLSv1_3"},
        "validation_context": trust,
    }
    if tls.certificate is not None:
        own = {
            "certificate_chain": {"filename": tls.certificate},
            "private_key": {"filename": tls.key},
        }
        context["tls_certificates"] = [own]
    kind = f"{_TYPE}.transport_sockets.tls.v3.UpstreamTlsContext"
    return {"name": "tls", "typed_config": {"@type": kind, "common_tls_context": context}}


def _system_authorities() -> str:
    import ssl

    # OpenSSL's own file is missing on some systems that have Debian's.
    for each in (ssl.get_default_verify_paths().cafile, "/etc/ssl/certs/ca-certificates.crt"):
        if each and Path(each).is_file():
            return each
    raise UserError("This system has no file of authorities; give that of the peers with --cacert.")


def _show(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _place(host: str, port: int) -> Mapping[str, Any]:
    return {"socket_address": {"address": host, "port_value": port}}
