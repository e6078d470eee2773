"""What a cluster has for each kind of client, and how endpoints choose their transport."""

import sys

import pytest

pytest.importorskip("google.protobuf")

from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ENDPOINTS, discovering
from virtual.whole_peers import open_town

from gossamer.cli.envoy.bootstrap import configure_envoy
from gossamer.peers.fronts.xds import _clusters

pytestmark = pytest.mark.extras

OPTIONS = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions"
ENVOY = {"id": "a", "user_agent_name": "envoy"}


async def ask(kind, node, **fields):
    """Return a resource of `orders`, which has one instance with these fields."""
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", id="a", address="10.0.0.1", port=1, **fields)
        async with discovering(peer) as connect:
            (found,) = await connect().ask(kind, "orders", node=node)
            return found


async def test_grpc_gets_no_transports(autojump_clock: MockClock) -> None:
    """It would refuse the cluster."""
    assert "transportSocketMatches" not in await ask(CLUSTER, {"id": "a"}, scheme="https")


async def test_grpc_may_never_eject_more_than_half(autojump_clock: MockClock) -> None:
    """By gRFC A50, it ejects one more server while the ejected share is below the limit."""
    limit = (await ask(CLUSTER, {"id": "a"}))["outlierDetection"]["maxEjectionPercent"]
    for servers in range(2, 100):
        ejected = sum(100 * before / servers < limit for before in range(servers))
        assert 1 <= ejected <= servers / 2


@pytest.mark.parametrize(
    ("metadata", "choice"),
    [
        ({}, "explicitHttpConfig"),
        ({"features": 7}, "explicitHttpConfig"),
        ({"features": ["later", 7, "http2"]}, "useDownstreamProtocolConfig"),
    ],
)
async def test_only_new_bootstraps_keep_the_version_of_a_request(
    autojump_clock: MockClock, metadata, choice
) -> None:
    """An old one would send HTTP/2 to programs that speak only HTTP/1.1."""
    found = await ask(CLUSTER, {**ENVOY, "metadata": metadata})
    assert choice in found["typedExtensionProtocolOptions"][OPTIONS]


@pytest.mark.parametrize(("scheme", "tls"), [("https", True), ("grpcs", True), ("http", False)])
async def test_the_scheme_chooses_the_transport(autojump_clock: MockClock, scheme, tls) -> None:
    found = await ask(ENDPOINTS, ENVOY, scheme=scheme)
    metadata = found["endpoints"][0]["lbEndpoints"][0].get("metadata", {}).get("filterMetadata", {})
    assert metadata.get("envoy.transport_socket_match", {}).get("https", False) is tls


@pytest.mark.skipif(sys.platform != "linux", reason="the options are those of Linux")
@pytest.mark.parametrize(
    ("peer_host", "is_new_kernel", "option"),
    [("127.0.0.1", True, 44), ("127.0.0.1", False, 18), ("peers.internal", True, 18)],
)
def test_envoy_gets_only_socket_options_that_its_kernel_has(
    monkeypatch, peer_host, is_new_kernel, option
) -> None:
    """It could not connect at all with another one."""
    monkeypatch.setattr(_clusters, "has_max_rto", lambda: is_new_kernel)
    node = configure_envoy({}, [(peer_host, 15010)], ("127.0.0.1", 15001), None)["node"]
    features = frozenset({_clusters.ENVOY, *node["metadata"]["features"]})
    cluster = _clusters.Cluster.FromString(_clusters.cluster_fields.__wrapped__(features))
    assert [entry.name for entry in cluster.upstream_bind_config.socket_options] == [option]


@pytest.mark.skipif(sys.platform != "linux", reason="the options are those of Linux")
@pytest.mark.parametrize(
    ("listed", "is_new_kernel", "options"),
    [(["same-kernel"], True, [44]), (["same-kernel"], False, []), ([], True, [])],
)
def test_plain_tcp_gets_only_the_option_that_spares_slow_readers(
    monkeypatch, listed, is_new_kernel, options
) -> None:
    monkeypatch.setattr(_clusters, "has_max_rto", lambda: is_new_kernel)
    features = frozenset({_clusters.ENVOY, _clusters.PLAIN_TCP, *listed})
    cluster = _clusters.Cluster.FromString(_clusters.cluster_fields.__wrapped__(features))
    assert [entry.name for entry in cluster.upstream_bind_config.socket_options] == options
