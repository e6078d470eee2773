"""Discovery over HTTP, with the requests of Envoy 1.40."""

from collections.abc import AsyncIterator

import pytest

pytest.importorskip("google.protobuf")

import trio
from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ENDPOINTS, ROUTE, discovering
from virtual.http_wire import Reply, Wire, serve_lab
from virtual.whole_peers import open_town

from gossamer.peers import Peer
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.fronts.xds import XdsMount
from gossamer.peers.fronts.xds._kept_pools import pools_in
from gossamer.peers.model import RESTART_GRACE
from gossamer.peers.system.http import HttpFront

pytestmark = pytest.mark.extras

PATH, ROUTES = "/v3/discovery:endpoints", "/v3/discovery:routes"


@pytest.fixture
async def peer(autojump_clock: MockClock) -> AsyncIterator[Peer]:
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", id="a", address="10.0.0.1", port=1)
        yield peer


@pytest.fixture
async def wire(peer: Peer) -> AsyncIterator[Wire]:
    front = HttpFront([NativeMount(peer), XdsMount(peer.kv)])
    async with serve_lab(front.server(peer)) as lab:
        yield lab.connect()


async def ask(wire: Wire, version: str = "", patience: str = "1000", *, path: str = PATH) -> Reply:
    """Ask as Envoy does, with the version of the last response."""
    # It lists all its extensions, which take 77 kB.
    node = {"id": "x", "cluster": "c", "extensions": ["x" * 70_000]}
    body = {
        "node": node,
        "resource_names": ["gossamer" if path == ROUTES else "orders"],
        "version_info": version,
    }
    return await wire.ask("POST", path, body, x_envoy_expected_rq_timeout_ms=patience)


async def test_a_request_is_held_until_there_is_news(
    autojump_clock: MockClock, peer: Peer, wire: Wire
) -> None:
    """Without news, the answer comes before Envoy gives up."""
    first = await ask(wire)
    (assignment,) = first.json["resources"]
    assert assignment["clusterName"] == "orders"
    began = trio.current_time()
    assert (await ask(wire, first.json["version_info"], "10000")).status == 304
    assert 5 < trio.current_time() - began < 10
    async with trio.open_nursery() as nursery:

        async def register() -> None:
            await trio.sleep(0.1)
            peer.register("orders", id="b", address="10.0.0.2", port=2)

        nursery.start_soon(register)
        found = await ask(wire, first.json["version_info"], "10000")
    assert len(found.json["resources"][0]["endpoints"][0]["lbEndpoints"]) == 2


async def test_a_traffic_rule_is_news(autojump_clock: MockClock, peer: Peer, wire: Wire) -> None:
    """The peer's end is too: then Envoy gets an error, and asks again."""
    first = await ask(wire, path=ROUTES)
    async with trio.open_nursery() as nursery:

        async def change() -> None:
            await trio.sleep(0.1)
            peer.kv.put("gossamer/traffic/orders", "retries = 0")
            await trio.sleep(0.1)
            peer.abort()

        nursery.start_soon(change)
        found = await ask(wire, first.json["version_info"], "10000", path=ROUTES)
        assert found.json["version_info"] != first.json["version_info"]
        ended = await ask(wire, found.json["version_info"], "10000", path=ROUTES)
        assert ended.status == 503


async def test_json_has_the_resources_of_streams(
    autojump_clock: MockClock, peer: Peer, wire: Wire
) -> None:
    """The route and the endpoints are written in parts."""
    peer.register('a"b\\u0001', port=2)
    peer.register("orders", id="b", address="10.0.0.2", port=2, zone="z")
    peer.kv.put("gossamer/traffic/orders", 'canary = "v2 5%"\ntimeout = "2s"')
    async with discovering(peer) as connect:
        for path, kind, name in ((ROUTES, ROUTE, "gossamer"), (PATH, ENDPOINTS, "orders")):
            reply = await ask(wire, path=path)
            assert reply.json["resources"] == await connect().ask(kind, name)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"{",
        b'{"resource_names": [1]}',
        b'{"resource_names": ["\\ud800"]}',
        pytest.param({"resource_names": ["x" * 785]}, id="long"),
        pytest.param({"resource_names": [f"s{each}" for each in range(20_001)]}, id="many"),
        pytest.param({"resource_names": [f"n{each}/s" for each in range(257)]}, id="namespaces"),
    ],
)
async def test_a_wrong_request_is_refused(
    autojump_clock: MockClock, wire: Wire, body: bytes
) -> None:
    reply = await wire.ask("POST", PATH, body)
    assert reply.status == 400


async def poll(wire: Wire, kind: str, version: str = "", *names: str) -> Reply:
    body = {"node": {"id": "x"}, "resource_names": names, "version_info": version}
    return await wire.ask("POST", f"/v3/discovery:{kind}", body)


async def test_clusters_get_their_endpoints_over_http(
    autojump_clock: MockClock, wire: Wire
) -> None:
    (cluster,) = (await poll(wire, "clusters", "", "*")).json["resources"]
    assert cluster["edsClusterConfig"]["edsConfig"]["apiConfigSource"]["apiType"] == "REST"


async def test_a_restarted_peer_takes_nothing_away(
    autojump_clock: MockClock, peer: Peer, wire: Wire
) -> None:
    """New services come as soon as Envoy has asked for the endpoints of all that it has."""
    peer.register("bills", id="b", address="10.0.0.2", port=2)
    table = (await poll(wire, "clusters")).json["version_info"]
    bills = (await poll(wire, "endpoints", "", "bills")).json["version_info"]
    peer.deregister("bills", "b")
    assert (await poll(wire, "endpoints", bills, "bills")).status == 200
    peer.register("stock", port=3)
    async with serve_lab(HttpFront([XdsMount(peer.kv)]).server(peer)) as restarted:
        wire = restarted.connect()
        assert (await poll(wire, "endpoints", bills, "bills")).status == 304
        assert (await poll(wire, "clusters", table)).status == 304
        await poll(wire, "endpoints", "earlier", "orders")
        found = (await poll(wire, "clusters", table)).json
        assert [each["name"] for each in found["resources"]] == ["bills", "orders", "stock"]
        assert (await poll(wire, "clusters", found["version_info"])).status == 304
        await trio.sleep(60)
        wire = restarted.connect()
        assert (await poll(wire, "endpoints", bills, "bills")).status == 200
        assert len((await poll(wire, "clusters", found["version_info"])).json["resources"]) == 2


async def test_a_node_that_requires_tls_gets_no_plain_cluster(
    autojump_clock: MockClock, wire: Wire
) -> None:
    metadata = {"tls": "required", "tls_folder": "/certs", "tls_domain": "mesh"}
    reply = await wire.ask("POST", "/v3/discovery:clusters", {"node": {"metadata": metadata}})
    assert "transportSocket" in reply.json["resources"][0]


@pytest.mark.parametrize("version", ["of-0.15", "1~", "1~é", "1~AAAA", "1~eJxjYPr_HwADBgIB"])
async def test_a_pool_stays_whole_if_its_version_does_not_carry_it(
    autojump_clock, caplog, peer, wire, version
):
    caplog.set_level("INFO", "gossamer.xds")
    peer.deregister("orders", "a")
    assert (await ask(wire, version)).status == 304
    assert "keep their endpoints of 'orders'" in caplog.text


async def test_a_removal_leaves_the_cluster_of_a_kept_pool(autojump_clock, peer, wire):
    """Even if the restarted peer has had the same table, for an instance that was not `UP`."""
    table = (await poll(wire, "clusters")).json["version_info"]
    pool = (await poll(wire, "endpoints", "", "orders")).json["version_info"]
    peer.deregister("orders", "a")
    peer.register("orders", id="b", port=2, status="DOWN")
    async with serve_lab(HttpFront([XdsMount(peer.kv)]).server(peer)) as restarted:
        wire = restarted.connect()
        assert (await poll(wire, "clusters", table)).status == 304
        assert (await poll(wire, "endpoints", pool, "orders")).status == 304
        peer.deregister("orders", "b")
        assert (await poll(wire, "clusters", table)).status == 304


async def test_a_truncated_version_carries_no_pool(autojump_clock, peer, wire):
    """A part of it could pass for a smaller pool."""
    version = (await ask(wire)).json["version_info"]
    assert pools_in(version).keys() == {"orders"}
    assert not any(pools_in(version[:length]) for length in range(len(version)))


async def test_a_removal_leaves_the_cluster_also_before_envoy_has_asked_for_endpoints(
    autojump_clock, peer, wire
):
    table = (await poll(wire, "clusters")).json["version_info"]
    peer.deregister("orders", "a")
    peer.register("orders", id="b", port=2, status="DOWN")
    async with serve_lab(HttpFront([XdsMount(peer.kv)]).server(peer)) as restarted:
        wire = restarted.connect()
        assert (await poll(wire, "clusters", table)).status == 304
        peer.deregister("orders", "b")
        assert (await poll(wire, "clusters", table)).status == 304


async def test_a_removal_leaves_the_cluster_also_if_a_new_client_polled_first(
    autojump_clock, peer, wire
):
    table = (await poll(wire, "clusters")).json["version_info"]
    peer.deregister("orders", "a")
    peer.register("orders", id="b", port=2, status="DOWN")
    async with serve_lab(HttpFront([XdsMount(peer.kv)]).server(peer)) as restarted:
        wire = restarted.connect()
        await wire.ask("POST", "/v3/discovery:clusters", {"node": {"id": "new"}})
        assert (await poll(wire, "clusters", table)).status == 304
        peer.deregister("orders", "b")
        assert (await poll(wire, "clusters", table)).status == 304


@pytest.mark.parametrize("new_client_type", [CLUSTER, ""], ids=["clusters", "aggregated"])
async def test_a_removal_leaves_the_cluster_also_if_a_new_stream_asked_first(
    autojump_clock, peer, new_client_type
):
    async with discovering(peer) as connect:
        envoy = connect(only=CLUSTER)
        await envoy.say(CLUSTER)
        table = (await envoy.hear()).version_info
    peer.deregister("orders", "a")
    peer.register("orders", id="b", port=2, status="DOWN")
    async with discovering(peer) as connect:
        await connect(only=new_client_type).ask(CLUSTER, node={"id": "new"})
        envoy = connect(only=CLUSTER)
        assert len(await envoy.ask(CLUSTER, version_info=table)) == 1
        peer.deregister("orders", "b")
        assert await envoy.is_quiet()
        assert not (await envoy.hear(within=RESTART_GRACE + 5)).resources


async def test_a_returning_client_adds_to_the_clusters_that_stay(autojump_clock, peer, wire):
    peer.register("bills", port=2, status="DOWN")
    table = (await poll(wire, "clusters")).json["version_info"]
    peer.deregister("orders", "a")
    await poll(wire, "endpoints", "earlier", "bills", "orders")
    assert (await poll(wire, "clusters", table)).status == 304
