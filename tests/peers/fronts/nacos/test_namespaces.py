"""Namespaces of Nacos' clients, which are those of the registry."""

from functools import partial

import trio
from trio.testing import MockClock
from vendors.nacos import Client
from virtual.whole_peers import until

from gossamer.peers import Peer
from gossamer.peers.fronts.nacos.server import Naming, Service

ONE = {"ip": "10.0.0.9", "port": 80}


async def test_services_of_two_namespaces_are_different(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1")
    await client.register("shop@@web", "10.0.0.2", namespaceId="staging")
    await client.register("web", "10.0.0.3", namespaceId="staging")
    assert set(await client.hosts("web")) == {"10.0.0.1"}
    assert set(await client.hosts("web", namespaceId="public")) == {"10.0.0.1"}
    (host,) = (await client.hosts("shop@@web", namespaceId="staging")).values()
    assert host["serviceName"] == "shop@@web"
    found = await client.read("v1/ns/service/list", pageNo=1, pageSize=9, namespaceId="staging")
    assert found == {"count": 1, "doms": ["web"]}
    (instance,) = peer.lookup("web", namespace="staging")
    assert instance.address == "10.0.0.3"


async def test_beats_count_in_each_namespace(client: Client, autojump_clock: MockClock) -> None:
    await client.register("web", "10.0.0.1", namespaceId="staging")
    await trio.sleep(21)
    assert not (await client.hosts("web", namespaceId="staging"))["10.0.0.1"]["healthy"]
    reply = await client.beat("web", "10.0.0.1", namespaceId="staging")
    assert reply["code"] == 10200
    assert (await client.hosts("web", namespaceId="staging"))["10.0.0.1"]["healthy"]


async def test_subscribers_learn_of_changes_in_their_namespace_alone(
    peer: Peer, autojump_clock: MockClock
) -> None:
    naming, told = Naming(peer), list[str]()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(naming.follow)
        ends = [
            naming.subscribe(Service(name, "DEFAULT_GROUP", "web"), partial(told.append, name))
            for name in ("", "staging")
        ]
        await trio.sleep(1)
        naming.register(Service("staging", "DEFAULT_GROUP", "web"), ONE, holder="c1")
        await until(lambda: told == ["staging"], 1)
        for end in ends:
            end()
        naming.release("c1")
        await trio.sleep(1)
        assert told == ["staging"]
        nursery.cancel_scope.cancel()


async def test_configurations_of_two_namespaces_are_different(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    one = {"dataId": "a.yaml", "group": "shop"}
    await client.done("POST", "v1/cs/configs", **one, content="x", tenant="staging")
    assert (await client.ask("GET", "v1/cs/configs", **one)).status == 404
    assert peer.kv.keys() == ["nacos/staging/shop/a.yaml"]
