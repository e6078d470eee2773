"""Refusals over gRPC and DNS reach the log of a real peer, and `gossamer info`."""

from pathlib import Path

import pytest

pytest.importorskip("grpc")
pytest.importorskip("google.protobuf")

import dns.message
import dns.query
import grpc
from real.command_line import gossamer
from real.grpc_clients import ask, connected, plain
from real.ports import free_port
from real.processes import eventually, peers_in
from vendors.nacos_grpc import decode, encode

from gossamer.peers.fronts.xds._messages import DiscoveryRequest

pytestmark = [pytest.mark.processes, pytest.mark.extras]

SECRETS = "/envoy.service.secret.v3.SecretDiscoveryService/StreamSecrets"
CLUSTERS = "/envoy.service.cluster.v3.ClusterDiscoveryService/StreamClusters"
AGGREGATED = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources"
RUNTIME = "type.googleapis.com/envoy.service.runtime.v3.Runtime"
# The API, the endpoint, the status, and a part of the reason.
REFUSALS = [
    ("DNS", "a query", "REFUSED", "--dns-recursor"),
    ("Nacos", "/Other/request", "UNIMPLEMENTED", "does not serve this method"),
    ("Nacos", "a gRPC request", "502", "deserialize failed"),
    ("xDS", CLUSTERS, "INVALID_ARGUMENT", "only resources of the type"),
    ("xDS", SECRETS, "UNIMPLEMENTED", "does not serve this method"),
    ("xDS", RUNTIME, "no response", "configure it in the client"),
]


def ask_for_runtime(channel: grpc.Channel, method: str) -> grpc.StatusCode:
    request = DiscoveryRequest(type_url=RUNTIME).SerializeToString()
    return channel.stream_stream(method, plain, plain)(iter([request]), timeout=30).code()


def test_each_is_logged_once_with_its_caller_and_listed(tmp_path: Path) -> None:
    names, xds, nacos = free_port(), free_port(), free_port(also_above=1000)
    flags = f"--dns=127.0.0.1:{names}", f"--xds=127.0.0.1:{xds}", f"--nacos=127.0.0.1:{nacos}"
    with peers_in(tmp_path) as peers, connected(xds) as envoy, connected(nacos + 1000) as client:
        peer = peers.start("a", *flags)
        for send in (dns.query.udp, dns.query.tcp):
            send(dns.message.make_query("example.com", "A"), "127.0.0.1", timeout=30, port=names)
            assert ask_for_runtime(envoy, SECRETS) is grpc.StatusCode.UNIMPLEMENTED
            assert ask_for_runtime(envoy, CLUSTERS) is grpc.StatusCode.INVALID_ARGUMENT
            assert ask_for_runtime(envoy, AGGREGATED) is grpc.StatusCode.OK
            with pytest.raises(grpc.RpcError):
                ask(client, "/Other/request")
            assert decode(ask(client, "/Request/request", b"\xff")).body["errorCode"] == 502
            check = encode("ServerCheckRequest", b"{}", {})
            assert decode(ask(client, "/Request/request", check)).body["success"]
        eventually(lambda: peer.log.read_text().count(" refused ") >= len(REFUSALS), 30)
        lines = gossamer("info", http=peer.http).out.splitlines()
        logged = [line for line in peer.log.read_text().splitlines() if " refused " in line]

    listed = [line for line in lines if line.startswith("refused")]
    assert len(listed) == len(logged) == len(REFUSALS), (listed, logged)
    for api, endpoint, status, reason in REFUSALS:
        in_info = f"{api} {endpoint} ({status}), 2 times, last from 127.0.0.1 at "
        in_log = f"from 127.0.0.1 at the {api} API, {endpoint} ({status}): "
        assert any(in_info in line and reason in line for line in listed), listed
        assert any(in_log in line and reason in line for line in logged), logged
