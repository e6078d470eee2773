"""Eureka clients and other interfaces see each other's instances."""

import pytest
from trio.testing import MockClock
from vendors.eureka import Client, instance
from virtual.whole_peers import until

from gossamer.peers import Peer


async def test_others_find_what_a_client_has_registered(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """The instance has the address that Eureka clients would call, and the client's lease."""
    amazon = {
        "@class": "com.netflix.appinfo.AmazonInfo",
        "name": "Amazon",
        "metadata": {"instance-id": "i-1", "availability-zone": "eu-1a"},
    }
    secure = {"$": 8443, "@enabled": "true"}
    await client.register(instance(1, securePort=secure, dataCenterInfo=amazon))
    await client.register(instance(2, hostName="not a host", metadata={"zone": "z2"}))
    one, two = sorted(peer.lookup("orders"), key=lambda each: each.id)
    assert one.url() == "https://orders-1.example:8443"
    assert (one.zone, one.ttl, one.source) == ("eu-1a", 30, "http")
    assert (one.address, one.ip) == ("orders-1.example", "10.0.0.1")
    assert one.metadata == {"management.port": "8081", "a_b$c d": "é <&>"}
    assert (two.netloc, two.zone) == ("10.0.0.2:8080", "z2")
    shown = await client.instances()
    assert shown[one.id]["dataCenterInfo"] == amazon
    assert (shown[one.id]["port"]["$"], shown[one.id]["securePort"]) == (8080, secure)
    assert shown[two.id]["hostName"] == "not a host"


async def test_an_ipv6_address_is_in_brackets_for_clients_of_eureka_alone(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """Clients that register an address with brackets put it into URLs unchanged."""
    await client.register(instance(hostName="[2001:db8::5]", ipAddr="2001:db8::5"))
    (found,) = peer.lookup("orders")
    assert (found.address, found.url()) == ("2001:db8::5", "http://[2001:db8::5]:8080")
    assert (await client.instances())[found.id]["hostName"] == "[2001:db8::5]"


async def test_clients_find_what_others_have_registered(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """The document has all fields that clients read, and ignores the case of service names."""
    peer.register("orders", id="a", address="10.0.0.7", port=80, zone="z1", metadata={"team": "x"})
    peer.register("Orders", id="b", address="b.example", port=443, scheme="https", ttl=7)
    shown = await client.instances()
    assert {each["app"] for each in shown.values()} == {"ORDERS"}
    a, b = shown["a"], shown["b"]
    assert a.keys() == instance().keys() | {"actionType"}
    assert (a["hostName"], a["ipAddr"]) == ("10.0.0.7", "10.0.0.7")
    assert a["port"] == {"$": 80, "@enabled": "true"}
    assert a["metadata"] == {"team": "x", "zone": "z1"}
    assert (a["vipAddress"], a["homePageUrl"]) == ("orders", "http://10.0.0.7:80/")
    assert b["port"] == {"$": 443, "@enabled": "false"}
    assert b["securePort"] == {"$": 443, "@enabled": "true"}
    assert b["leaseInfo"]["durationInSecs"] == 7
    for method, path in (
        ("PUT", "/apps/ORDERS/b"),
        ("PUT", "/apps/ORDERS/b/status?value=DOWN"),
        ("PUT", "/apps/ORDERS/b/metadata?team=y"),
    ):
        assert (await client.ask(method, path)).status == 200
    assert peer.lookup("Orders", all=True)[0].metadata == {"team": "y"}
    assert peer.lookup("Orders", all=True)[0].status == "DOWN"
    assert (await client.ask("DELETE", "/apps/orders/b")).status == 200
    assert (await client.instances()).keys() == {"a"}


async def test_a_change_by_others_keeps_what_only_eureka_knows(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """Eureka clients see the new values, and all of their own fields."""
    await client.register(instance())
    (found,) = peer.lookup("orders")
    peer.register_or_replace(found.change(address="new.example", port=9090))
    (shown,) = (await client.instances()).values()
    assert (shown["hostName"], shown["port"]["$"]) == ("new.example", 9090)
    assert shown["homePageUrl"] == instance()["homePageUrl"]
    assert shown["ipAddr"] == instance()["ipAddr"]


@pytest.mark.long
async def test_a_check_that_another_interface_defined_decides(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """A Eureka client cannot end the failure of a check that it does not know."""
    await client.register(instance())
    [shown] = peer.lookup("orders")
    peer.register(
        "orders",
        id=shown.id,
        port=shown.port,
        address=shown.address,
        ttl=shown.ttl,
        checks=[{"name": "queue", "ttl": 20}],
    )
    peer.report_check("orders", shown.id, "queue", "passing")
    await until(lambda: peer.find("orders", shown.id).own_status == "DOWN", 25)

    await client.register(instance(metadata={"release": "2"}))
    assert peer.find("orders", shown.id).own_status == "DOWN"
    for path in f"/apps/ORDERS/{shown.id}", f"/apps/ORDERS/{shown.id}/status?value=UP":
        assert (await client.ask("PUT", path)).status == 200
        assert peer.find("orders", shown.id).own_status == "DOWN"
    peer.report_check("orders", shown.id, "queue", "passing")
    await until(lambda: peer.lookup("orders"), 1)
    assert peer.lookup("orders")[0].metadata == {"release": "2"}


@pytest.mark.long
@pytest.mark.parametrize(
    "ports",
    [
        {"port": {"$": 0, "@enabled": "true"}},
        {"port": {"$": "-1", "@enabled": "true"}},
        {"port": -1},
        {"securePort": {"$": 0, "@enabled": "true"}},
    ],
)
async def test_a_client_without_a_port_has_a_whole_life_and_is_not_called(
    ports: dict[str, object], peer: Peer, client: Client
) -> None:
    document = instance(7, **ports)
    path = f"/apps/ORDERS/{document['instanceId']}"
    assert (await client.ask("POST", "/apps/ORDERS", {"instance": document})).status == 204
    assert list(await client.instances()) == [document["instanceId"]]
    assert not peer.lookup("orders")
    for request in (f"PUT {path}", f"PUT {path}/metadata?a=b", f"GET {path}", f"DELETE {path}"):
        assert (await client.ask(*request.split())).status == 200
    assert await client.instances() == {}


async def test_an_instance_of_another_interface_has_a_health_url(
    peer: Peer, client: Client
) -> None:
    """Spring Boot Admin omits an instance without one."""
    peer.register("web", id="one", address="10.1.0.1", port=80)
    shown = (await client.instances())["one"]
    assert shown["healthCheckUrl"] == "http://10.1.0.1:80/actuator/health"
