"""The clusters of a sidecar with mutual TLS."""

from typing import Any

import pytest

pytest.importorskip("google.protobuf")

from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ENDPOINTS, discovering
from virtual.whole_peers import open_town

pytestmark = pytest.mark.extras


def node(mode: str, **more: str) -> dict[str, Any]:
    metadata = {"tls": mode, "tls_folder": "/private", "tls_domain": "gossamer", **more}
    return {"id": "web", "user_agent_name": "envoy", "metadata": metadata}


def expected_name(transport: dict[str, Any]) -> str:
    trust = transport["typedConfig"]["commonTlsContext"]["combinedValidationContext"]
    (name,) = trust["defaultValidationContext"]["matchTypedSubjectAltNames"]
    return name["matcher"]["safeRegex"]["regex"].replace("\\.", ".")


@pytest.mark.parametrize(
    ("cluster", "name"),
    [
        ("orders", "orders.service.staging.ns.gossamer"),
        ("staging/orders//canary", "orders.service.staging.ns.gossamer"),
        ("staging/Orders", r"[^\s\S]"),
    ],
)
async def test_no_endpoint_can_avoid_required_tls(autojump_clock: MockClock, cluster, name) -> None:
    async with open_town() as town, discovering(await town.start(1)) as connect:
        (found,) = await connect().ask(CLUSTER, cluster, node=node("required", namespace="staging"))
        assert "transportSocketMatches" not in found
        assert expected_name(found["transportSocket"]) == name


async def test_optional_tls_is_for_the_marked_instances(autojump_clock: MockClock) -> None:
    async with open_town() as town, discovering(peer := await town.start(1)) as connect:
        peer.register("orders", id="a", address="10.0.0.1", port=1, metadata={"gossamer-tls": "x"})
        stream = connect()
        (cluster,) = await stream.ask(CLUSTER, "orders", node=node("optional"))
        (found,) = await stream.ask(ENDPOINTS, "orders")
        metadata = found["endpoints"][0]["lbEndpoints"][0]["metadata"]["filterMetadata"]
        first = cluster["transportSocketMatches"][0]
        assert "transportSocket" not in cluster
        assert first["match"] == metadata["envoy.transport_socket_match"]
        assert expected_name(first["transportSocket"]) == "orders.service.gossamer"


async def test_an_unknown_mode_gets_no_plain_clusters(autojump_clock: MockClock) -> None:
    async with open_town() as town, discovering(await town.start(1)) as connect:
        stream = connect()
        await stream.say(CLUSTER, "orders", node=node("strict"))
        assert (await stream.refusal()).startswith("400 The tls of a node")
