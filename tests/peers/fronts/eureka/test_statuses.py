"""Overrides, metadata and late messages, at one peer."""

import trio
from trio.testing import MockClock
from vendors.eureka import Client, instance

from gossamer.peers import Peer

ONE = "/apps/ORDERS/orders-1.example:orders:8080"


async def status(client: Client) -> tuple[str, str]:
    shown = (await client.read(ONE))["instance"]
    return shown["status"], shown["overriddenStatus"]


async def test_an_override_stays_until_it_is_removed(client: Client) -> None:
    """An override hides the service's own status, and outlives heartbeats and new registrations."""
    await client.register(instance())
    assert (await client.ask("PUT", f"{ONE}/status?value=OUT_OF_SERVICE")).status == 200
    assert (await client.ask("PUT", ONE)).status == 200
    await client.register(instance(lastDirtyTimestamp="1769860800001"))
    assert await status(client) == ("OUT_OF_SERVICE", "OUT_OF_SERVICE")
    assert (await client.ask("DELETE", f"{ONE}/status")).status == 200
    assert await status(client) == ("UP", "UNKNOWN")
    assert (await client.ask("DELETE", f"{ONE}/status?value=DOWN")).status == 200
    assert await status(client) == ("DOWN", "UNKNOWN")
    assert (await client.ask("PUT", f"{ONE}/status?value=UP")).status == 200
    assert await status(client) == ("UP", "UNKNOWN")


async def test_a_client_can_register_with_an_override(client: Client) -> None:
    """A client sends the override that it had at another server. The field has two spellings."""
    for name, value in (("overriddenStatus", "DOWN"), ("overriddenstatus", "OUT_OF_SERVICE")):
        said = {key: each for key, each in instance().items() if key != "overriddenStatus"}
        await client.register({**said, name: value})
        assert await status(client) == (value, value)
        assert (await client.ask("DELETE", ONE)).status == 200


async def test_a_client_that_does_not_know_its_status_is_up(both: tuple[Client, Client]) -> None:
    """Some clients send `null` for an unknown status; an invalid status counts as `UNKNOWN`."""
    for said, shown in ((None, "UP"), ("", "UNKNOWN")):
        await both[0].register(instance(status=said))
        assert await status(both[0]) == (shown, "UNKNOWN")


async def test_a_status_that_is_none_is_refused_as_by_eureka(client: Client) -> None:
    """An invalid status gets 500; any request for a missing instance gets 404."""
    await client.register(instance())
    for asked in ("?value=FINE", ""):
        reply = await client.ask("PUT", f"{ONE}/status{asked}")
        assert reply.status == 500
        assert reply.body.startswith(b"There is no status")
    assert await status(client) == ("UP", "UNKNOWN")
    for method, path in (
        ("PUT", "/apps/ORDERS/two/status?value=UP"),
        ("DELETE", "/apps/ORDERS/two/status"),
        ("PUT", "/apps/ORDERS/two/metadata?a=b"),
        ("DELETE", "/apps/ORDERS/two"),
        ("GET", "/apps/ORDERS/two"),
        ("GET", "/apps/OTHERS"),
        ("GET", "/instances/two"),
        ("GET", "/nothing"),
    ):
        reply = await client.ask(method, path)
        assert (reply.status, reply.body) == (404, b""), path


async def test_an_earlier_word_does_not_replace_a_later_one(client: Client) -> None:
    """`lastDirtyTimestamp` is a record's version; a client with a newer one must register again."""
    await client.register(instance(lastDirtyTimestamp="20", countryId=2))
    await client.register(instance(lastDirtyTimestamp="10", countryId=3))
    assert (await client.read(ONE))["instance"]["countryId"] == 2
    for sent, answer in (("10", 200), ("20", 200), ("21", 404), ("x", 200)):
        reply = await client.ask("PUT", f"{ONE}?status=UP&lastDirtyTimestamp={sent}")
        assert (reply.status, reply.body) == (answer, b"")


async def test_an_earlier_registration_renews_the_lease(
    client: Client, autojump_clock: MockClock
) -> None:
    """A late registration still proves that its client is alive."""
    await client.register(instance(lastDirtyTimestamp="20"))
    await trio.sleep(20)
    await client.register(instance(lastDirtyTimestamp="10"))
    await trio.sleep(20)
    assert len(await client.instances()) == 1


async def test_clients_of_a_peer_that_leaves_are_sent_to_another(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """After 503, clients use the next server on their list; after 404 they would register here."""
    await client.register(instance())
    peer.request_leave()
    await trio.sleep(0.01)
    reply = await client.ask("PUT", ONE)
    assert (reply.status, reply.body) == (503, b"")
    assert (await client.ask("POST", "/apps/ORDERS", {"instance": instance()})).status == 503


async def test_a_client_that_stops_is_not_revived_by_its_last_word(
    client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    """Java clients send `DOWN` and then cancel immediately, and `DOWN` may arrive last."""
    await client.register(instance())
    assert (await client.ask("DELETE", ONE)).status == 200
    await client.register(instance(status="DOWN", lastDirtyTimestamp="1769860800001"))
    assert await client.instances() == {}
    assert not peer.knows("orders")
    await client.register(instance(status="UP", lastDirtyTimestamp="1769860800002"))
    assert len(await client.instances()) == 1


async def test_metadata_can_be_added(client: Client, peer: Peer) -> None:
    """New pairs are merged with the old ones, and all other fields stay."""
    await client.register(instance())
    before = (await client.read(ONE))["instance"]
    assert (await client.ask("PUT", f"{ONE}/metadata?team=a&zone=z1&a_b$c%20d=")).status == 200
    after = (await client.read(ONE))["instance"]
    assert after["metadata"] == {
        "management.port": "8081",
        "a_b$c d": "",
        "team": "a",
        "zone": "z1",
    }
    assert [each.zone for each in peer.lookup("orders")] == ["z1"]
    assert after["homePageUrl"] == before["homePageUrl"]
    assert after["leaseInfo"]["durationInSecs"] == 30


async def test_clients_find_instances_by_virtual_address(client: Client) -> None:
    """A field may have several addresses, separated by commas. Their case matters."""
    await client.register(instance(1, vipAddress="orders,orders.v2", secureVipAddress="safe"))
    await client.register(instance(2))
    for path, count in (
        ("/vips/orders", 2),
        ("/vips/orders.v2", 1),
        ("/vips/ORDERS", 0),
        ("/svips/safe", 1),
    ):
        assert len(await client.instances(path)) == count
        # Java clients compare this hash with the one of their own copy.
        hashcode = (await client.read(path))["applications"]["apps__hashcode"]
        assert hashcode == (f"UP_{count}_" if count else "")


async def test_a_client_can_ask_for_less(both: tuple[Client, Client]) -> None:
    """Compact lists have fewer fields; a single instance is always complete."""
    client = both[0]
    await client.register(instance())
    headers = {"Accept": "application/json", "X-Eureka-Accept": "compact"}
    reply = await client.wire.get("/eureka/apps", **headers)
    (shown,) = reply.json["applications"]["application"][0]["instance"]
    left_out = {
        "metadata",
        "leaseInfo",
        "homePageUrl",
        "statusPageUrl",
        "healthCheckUrl",
        "countryId",
        "overriddenStatus",
        "lastDirtyTimestamp",
        "isCoordinatingDiscoveryServer",
    }
    assert shown.keys() == instance().keys() - left_out | {"actionType"}
    reply = await client.wire.get(f"/eureka{ONE}", **headers)
    assert reply.json["instance"].keys() == instance().keys() | {"actionType"}


async def test_an_operators_up_wins_over_out_of_service_but_not_over_down(client):
    """Blue-green deployments start instances as `OUT_OF_SERVICE`, and enable them later."""

    async def register(own):
        await client.register(instance(status=own))
        return (await status(client))[0]

    await register("OUT_OF_SERVICE")
    await client.ask("PUT", f"{ONE}/status?value=UP")
    assert await register("OUT_OF_SERVICE") == "UP"
    assert await register("DOWN") == "DOWN"
    assert await register("OUT_OF_SERVICE") == "UP"
    await client.ask("DELETE", f"{ONE}/status")
    assert await register("OUT_OF_SERVICE") == "OUT_OF_SERVICE"


async def test_an_operators_up_is_a_modification_as_in_eureka(client):
    await client.register(instance(status="OUT_OF_SERVICE"))
    assert (await client.read(ONE))["instance"]["actionType"] == "ADDED"
    for method in ("PUT", "DELETE"):
        await client.ask(method, f"{ONE}/status?value=UP")
        assert (await client.read(ONE))["instance"]["actionType"] == "MODIFIED"
