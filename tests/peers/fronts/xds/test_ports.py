"""Named ports and plain TCP: the routes, clusters and endpoints that Envoy gets for them."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

pytest.importorskip("google.protobuf")

from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ENDPOINTS, ROUTE, discovering, places
from virtual.whole_peers import open_town

from gossamer.peers import Peer

pytestmark = pytest.mark.extras

NODE = {"id": "shop", "user_agent_name": "envoy", "locality": {"zone": "z1"}}


@pytest.fixture
async def peer(autojump_clock: MockClock) -> AsyncIterator[Peer]:
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", id="a", address="10.0.0.1", port=8080, ports={"admin": 8081})
        yield peer


async def ask(peer: Peer, kind: str, *names: str, **metadata: Any) -> list[dict[str, Any]]:
    async with discovering(peer) as connect:
        return await connect().ask(kind, *names, node={**NODE, "metadata": metadata})


async def ports_of(peer: Peer, cluster: str) -> list[int]:
    (found,) = await ask(peer, ENDPOINTS, cluster)
    return sorted(port for _, _, ports in places(found) for port in ports)


async def answer_to(peer: Peer, authority: str) -> Any:
    """Return the ports to which a request goes, or the status with which Envoy answers."""
    (table,) = await ask(peer, ROUTE, "gossamer")
    (host,) = (
        each
        for each in table["virtualHosts"]
        if authority.split(":", maxsplit=1)[0] in each["domains"]
    )
    for route in host["routes"]:
        wanted = [
            each for each in route["match"].get("headers", ()) if each["name"] == ":authority"
        ]
        if all(authority.endswith(each["stringMatch"]["suffix"]) for each in wanted):
            if "directResponse" in route:
                return route["directResponse"]["status"]
            assert route["route"]["cluster"] in [each["name"] for each in await ask(peer, CLUSTER)]
            return await ports_of(peer, route["route"]["cluster"])
    return None


@pytest.mark.parametrize(
    ("authority", "ports"),
    [
        ("orders:8081", [8081, 9001]),
        *((f"orders{port}", [7000, 8080, 9000]) for port in ("", ":80", ":8080", ":18081")),
    ],
)
async def test_the_number_of_a_named_port_leads_to_it_at_all_instances_that_have_it(
    autojump_clock: MockClock, peer: Peer, authority, ports
) -> None:
    peer.register("orders", id="b", address="10.0.0.2", port=9000, ports={"admin": 9001, "w": 80})
    peer.register("orders", id="c", address="10.0.0.3", port=7000)
    assert await answer_to(peer, authority) == ports


async def test_the_main_port_of_an_instance_wins(autojump_clock: MockClock, peer: Peer) -> None:
    peer.register("orders", id="b", address="10.0.0.2", port=8081)
    assert await answer_to(peer, "orders:8081") == [8080, 8081]


async def test_behind_a_sidecar_the_numbers_of_the_program_count(
    autojump_clock: MockClock, peer: Peer
) -> None:
    own = {"gossamer-ports": "8080,admin=8081"}
    peer.register("bills", address="10.0.0.2", port=40_000, ports={"admin": 40_001}, metadata=own)
    assert await answer_to(peer, "bills:8081") == [40_001]


async def test_a_named_port_that_is_down_does_not_lead_to_the_main_port(
    autojump_clock: MockClock, peer: Peer
) -> None:
    peer.register("orders", id="b", address="10.0.0.2", port=9000)
    peer.report("orders", "a", "DOWN")
    assert await answer_to(peer, "orders:8081") == []


async def test_a_new_named_port_reaches_a_running_client(
    autojump_clock: MockClock, peer: Peer
) -> None:
    async with discovering(peer) as connect:
        stream = connect()
        await stream.ask(CLUSTER, node=NODE)
        peer.register("orders", id="b", address="10.0.0.2", port=9000, ports={"debug": 9002})
        assert b"orders//port:9002" in (await stream.hear()).SerializeToString()


async def test_a_route_has_32_numbers(autojump_clock: MockClock, peer: Peer, caplog) -> None:
    for number in range(10_000, 10_032):
        peer.register("orders", id=str(number), address="10.0.0.2", port=1, ports={"admin": number})
    (table,) = await ask(peer, ROUTE, "gossamer")
    assert (":10030'" in str(table), ":10031'" in str(table)) == (True, False)
    assert "some named ports of the service orders" in caplog.text


async def test_http_to_a_tcp_service_is_refused_but_for_its_named_ports(
    autojump_clock: MockClock, peer: Peer
) -> None:
    peer.register("cache", address="10.0.0.2", port=6379, scheme="tcp", ports={"metrics": 9121})
    assert await answer_to(peer, "cache:6379") == 503
    assert await answer_to(peer, "cache:9121") == [9121]


@pytest.mark.parametrize(
    ("port", "found"),
    [
        ("", [8080]),
        (":admin", [8081]),
        (":8081", [8081]),
        (":8080", [8080]),
        (":x", []),
        (":1", []),
    ],
)
async def test_an_upstream_has_exactly_its_port(
    autojump_clock: MockClock, peer: Peer, port, found
) -> None:
    assert await ports_of(peer, f"orders//tcp{port}") == found


async def test_only_the_client_with_an_upstream_gets_its_cluster_also_without_a_service(
    autojump_clock: MockClock, peer: Peer
) -> None:
    own = {each["name"] for each in await ask(peer, CLUSTER, upstreams=["later//tcp"])}
    assert own - {each["name"] for each in await ask(peer, CLUSTER)} == {"later//tcp"}


async def test_an_upstream_passes_tls_of_the_programs_unchanged(
    autojump_clock: MockClock, peer: Peer
) -> None:
    peer.register("api", address="10.0.0.2", port=443, scheme="https")
    found = await ask(peer, ENDPOINTS, "api", "api//tcp")
    assert {each["clusterName"] for each in found if "https" in str(each)} == {"api"}


@pytest.mark.parametrize(("percent", "weights"), [(10, [900_000, 100_000]), (100, [1_000_000])])
async def test_a_canary_gets_its_share_of_connections(
    autojump_clock: MockClock, peer: Peer, percent, weights
) -> None:
    peer.register("orders", id="b", address="10.0.0.2", port=9000, tags=["v2"], zone="z1")
    peer.kv.put("gossamer/traffic/orders", f'canary = "v2 {percent}%"')
    (found,) = await ask(peer, ENDPOINTS, "orders//tcp")
    assert [each["loadBalancingWeight"] for each in found["endpoints"]] == weights
    assert places(found)[-1] == (0, "z1", [9000])
