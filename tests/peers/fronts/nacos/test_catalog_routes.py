"""The lists that exporters and scripts read, and the forms in which scripts write."""

from pathlib import Path

import pytest
from trio.testing import MockClock
from vendors.nacos import Client, open_client
from vendors.nacos_grpc import serving

from gossamer.peers import Peer, PeerConfig


async def test_the_catalog_counts_the_services_of_all_groups(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("shop@@web", "10.0.0.1", clusterName="c1", enabled=False)
    await client.register("shop@@web", "10.0.0.2", healthy=False)
    for name in ("db", "shop@@db", "website"):
        await client.register(name, "10.0.0.3")
    path = "v1/ns/catalog/services"
    counts = {"clusterCount": 2, "ipCount": 2, "healthyInstanceCount": 1, "triggerFlag": "false"}
    assert await client.read(path, serviceNameParam="w.*b", groupNameParam="ho") == {
        "count": 1,
        "serviceList": [{"name": "web", "groupName": "shop", **counts}],
    }
    found = await client.read(path, pageNo=2, pageSize=3)
    assert (found["count"], [each["name"] for each in found["serviceList"]]) == (4, ["website"])
    (found,) = await client.read(path, serviceNameParam="site", withInstances=True)
    assert found["clusterMap"]["DEFAULT"]["hosts"][0]["valid"]


async def test_the_catalog_has_disabled_instances(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1", enabled=False)
    path = "v1/ns/catalog/instances"
    found = await client.read(path, serviceName="web", clusterName="DEFAULT")
    assert (found["count"], found["list"][0]["enabled"]) == (1, False)
    assert (await client.ask("GET", path, serviceName="web", clusterName="c9")).status == 404


async def test_a_token_sees_only_its_namespaces(
    peer: Peer, client: Client, autojump_clock: MockClock, tmp_path: Path
) -> None:
    for name in ("red", "blue"):
        await client.register("web", "10.0.0.1", namespaceId=name)
    for name in ("red", "texts"):
        peer.kv.put(f"nacos/{name}/g/a", "x")
    found = (await client.read("v1/console/namespaces"))["data"]
    counts = [(each["namespace"], each["configCount"]) for each in found]
    assert counts == [("", 0), ("blue", 0), ("red", 1), ("texts", 1)]
    (tokens := tmp_path / "tokens").touch(0o600)
    tokens.write_text('[red]\ntoken = "0123456789abcdef"\nscopes = ["read:red/"]\n')
    async with open_client(peer, PeerConfig(name="p1", http_token_file=tokens)) as red:
        found = (await red.read("v1/console/namespaces", accessToken="0123456789abcdef"))["data"]
    assert [(each["namespace"], each["configCount"]) for each in found] == [("red", 0)]


@pytest.mark.parametrize("ip", ["[fd00:0:0:0:0:0:0:5]", "fd00::5"])
async def test_an_ipv6_address_comes_back_as_it_was_written(
    client: Client, autojump_clock: MockClock, ip: str
) -> None:
    await client.register("web", ip)
    await client.done("PUT", "v1/ns/instance", serviceName="web", ip="[fd00::5]", port=80, weight=2)
    assert list(await client.hosts("web")) == [ip]
    assert (await client.read("v1/ns/instance", serviceName="web", ip=ip, port=80))["weight"] == 2


async def test_one_address_may_be_several_instances(peer: Peer, autojump_clock: MockClock) -> None:
    async with serving(peer) as connect:
        for each in (one := connect(), other := connect()):
            await each.connect()
        sent = [{"ip": "10.0.0.1", "port": 80, "clusterName": each} for each in ("a", "b", "b")]
        for _ in range(2):
            await one.ask("BatchInstanceRequest", serviceName="web", instances=sent)
        await other.register("web", "10.0.0.1", clusterName="c")
        assert sorted(each.tags[0] for each in peer.lookup("web")) == ["a", "b", "b", "c"]


async def test_removing_a_tagged_text_keeps_that_of_all(
    peer: Peer, autojump_clock: MockClock
) -> None:
    peer.kv.put("nacos/public/g/a", "x")
    async with serving(peer) as connect:
        await (client := connect()).connect()
        assert (await client.ask("ConfigRemoveRequest", dataId="a", group="g", tag="t")).body[
            "success"
        ]
    assert peer.kv.get("nacos/public/g/a")


async def test_a_multipart_form_is_read(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    fields = {"tenant": "red", "dataId": "a", "group": "g", "content": "a=1&b=%\r\n\r\nä\n"}
    part = '--x\r\nContent-Disposition: form-data; name="{}"; filename="f"\r\n\r\n{}\r\n'
    body = "".join(part.format(*each) for each in fields.items()).encode()
    for end, status in ((b"", 400), (b"--x--\r\n", 200)):
        reply = await client.wire.ask(
            "POST",
            "/nacos/v1/cs/configs",
            body + end,
            Content_Type="multipart/form-data; boundary=x",
        )
        assert reply.status == status
    assert peer.kv.get("nacos/red/g/a").text == fields["content"]
