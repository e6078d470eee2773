"""Requests that are made to be costly, at one of three real peers."""

import json
import queue
from collections.abc import Iterable
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import pytest

pytest.importorskip("grpc")
pytest.importorskip("google.protobuf")

import grpc
from real.grpc_clients import ask, connected, converse
from real.processes import everywhere, peers_in
from vendors.nacos_grpc import decode, encode
from vendors.xds_streams import ENDPOINTS, ROUTE

from gossamer.peers.fronts.xds._messages import DiscoveryRequest

pytestmark = [pytest.mark.processes, pytest.mark.extras]

_ADS = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources"


def _nacos(port: int) -> None:
    with connected(port + 1000) as channel:
        with pytest.raises(grpc.RpcError, match="larger than max"):
            ask(channel, "/Request/request", b"\x08\x01" * 5_000_000)
        said = decode(ask(channel, "/Request/request", b"\x08\x01" * 2_000_000))
        assert "may have at most 128 fields" in said.body["message"]
        sent = queue.Queue[bytes | None]()
        sent.put(encode("ConnectionSetupRequest", b'{"abilityTable": {}}', {}))
        stream = converse(channel, "/BiRequestStream/requestBiStream", sent)
        try:
            next(stream)
            fields = {"serviceName": "web", "subscribe": True, "clusters": "x" * 4_000_000}
            message = encode("SubscribeServiceRequest", json.dumps(fields).encode(), {})
            for _ in range(10):
                said = decode(ask(channel, "/Request/request", message))
                assert "should not exceed 1024" in said.body["message"]
        finally:
            sent.put(None)


def _xds(port: int, kind: str, names: Iterable[str]) -> grpc.StatusCode:
    message = DiscoveryRequest(type_url=kind, resource_names=names).SerializeToString()
    sent = queue.Queue[bytes | None]()
    sent.put(message)
    with connected(port) as channel:
        try:
            next(channel.stream_stream(_ADS)(iter(sent.get, None), timeout=30))
        except grpc.RpcError as error:
            return error.code()
        finally:
            sent.put(None)
    return grpc.StatusCode.OK


def _http(port: int, path: str, body: bytes | None = None) -> int:
    try:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", body, 30):
            return 200
    except HTTPError as error:
        error.close()
        return error.code


def test_costly_requests_are_refused_or_answered_and_no_peer_is_suspected(tmp_path: Path) -> None:
    with peers_in(tmp_path) as peers:
        fronts = [
            each for name in ("nacos", "xds", "consul") for each in (f"--{name}", "127.0.0.1:0")
        ]
        asked = peers.start("asked", *fronts)
        mesh = [asked, *(peers.start(name, "--join", asked.gossip) for name in ("b", "c"))]
        everywhere(mesh, lambda peer: len(peer.members("alive")) == 3, 30)
        asked.register("web", "web-1", metadata={"k": "a" * 500})
        ports = {
            name: int(found[0].rpartition(":")[2])
            for name, found in asked.info()["addresses"].items()
            if name in {"nacos", "xds", "consul", "http"}
        }

        _nacos(ports["nacos"])

        patterns = (rf'Service.Meta.k matches "\\pL{{1,{most}}}b"' for most in range(300, 380))
        query = urlencode({"filter": " or ".join(patterns)})
        assert _http(ports["consul"], f"/v1/health/service/web?{query}") in {200, 400}

        names = [f"service-{number}" for number in range(20_000)]
        fine = {grpc.StatusCode.OK, grpc.StatusCode.INVALID_ARGUMENT}
        assert _xds(ports["xds"], ENDPOINTS, names) in fine
        for _ in range(5):
            code = _xds(ports["xds"], ENDPOINTS, ["x" * 4_000_000])
            assert code in {grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.RESOURCE_EXHAUSTED}
        body = json.dumps({"type_url": ROUTE, "resource_names": names}).encode()
        assert _http(ports["http"], "/v3/discovery:routes", body) in {200, 400}

        for peer in mesh:
            assert peer.info()["counters"]["suspicions_begun"] == 0, peer.name
