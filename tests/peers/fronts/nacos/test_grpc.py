"""Nacos' gRPC interface on a virtual clock."""

from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest
import trio
from hypothesis import given, strategies as st
from trio.testing import MockClock
from vendors.nacos_grpc import GrpcClient, hosts, serving
from virtual.whole_peers import until

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.nacos.server._grpc_payload import Malformed, read_payload, write_payload

ABILITIES = {"agent": True, "mcp": True}

# Written by nacos-sdk-python 3.2.0.
RECORDED = (
    b"\x12@\x1a\x12ServerCheckRequest:\x1f\n\x0baccessToken\x12\x100123456789abcdefB\t192.0.2.2"
    b'\x1aQ\x12O{"headers": {"accessToken": "0123456789abcdef"}, "requestId": "", "module": ""}'
)


@pytest.fixture
async def clients(peer: Peer) -> AsyncIterator[list[GrpcClient]]:
    """Three clients of one peer."""
    async with serving(peer) as connect:
        found = [connect() for _ in range(3)]
        for each in found:
            await each.connect()
        yield found


# Messages


def test_a_message_of_a_real_client_is_read() -> None:
    found = read_payload(RECORDED)
    assert found.type == "ServerCheckRequest"
    assert found.headers == {"accessToken": "0123456789abcdef"}
    assert found.fields == {"headers": found.headers, "requestId": "", "module": ""}


@given(st.text(max_size=300), st.integers(-(2**40), 2**40))
def test_a_message_is_read_as_it_was_written(text: str, number: int) -> None:
    fields = {"text": text.encode("utf-8", "replace").decode(), "number": number}
    assert read_payload(write_payload("Any", fields)) == ("Any", {}, fields)


@given(st.binary(max_size=100), st.integers(0, len(RECORDED)))
def test_a_damaged_message_has_one_kind_of_error(noise: bytes, at: int) -> None:
    for damaged in (noise, RECORDED[:at] + noise, RECORDED[:at] + noise + RECORDED[at:]):
        try:
            read_payload(damaged)
        except Malformed:
            pass


# Connections


async def test_a_client_learns_what_the_peer_can_do(peer: Peer, autojump_clock: MockClock) -> None:
    """Clients connect only if a promise to answer their table of abilities is kept."""
    async with serving(peer) as connect:
        client = connect()
        checked = await client.ask("ServerCheckRequest")
        assert checked.type == "ServerCheckResponse"
        assert checked.body["connectionId"] == "192.0.2.10:40000"
        await client.connect(abilityTable=ABILITIES)
        found = await client.hear()
        assert found.type == "SetupAckRequest"
        assert found.body["abilityTable"] == {"supportPersistentInstanceByGrpc": True}
        assert (await client.ask("HealthCheckRequest")).body["success"]


async def test_a_call_may_come_before_its_stream(peer: Peer, autojump_clock: MockClock) -> None:
    async with serving(peer) as connect:
        client = connect()
        refused = await client.register("web", "10.0.0.9")
        assert (refused.type, refused.body["errorCode"]) == ("ErrorResponse", 301)
        async with trio.open_nursery() as nursery:

            async def register() -> None:
                assert (await client.register("web", "10.0.0.9")).body["success"]

            nursery.start_soon(register)
            await trio.sleep(0.5)
            await client.connect()


async def test_an_instance_lives_with_its_connection(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    one, two, watcher = clients
    for client, ip in ((one, "10.0.0.1"), (two, "10.0.0.2")):
        assert (await client.register("web", ip)).body["type"] == "registerInstance"
    assert sorted(hosts(await watcher.subscribe("web"))) == ["10.0.0.1", "10.0.0.2"]
    assert len(hosts(await watcher.hear())) == 2  # clients wait for it after the answer
    one.close()
    assert hosts(await watcher.hear()) == ["10.0.0.2"]


async def test_a_silent_client_is_asked_and_then_loses_its_instances(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    """Its process may be frozen, while its system keeps the connection."""
    frozen, idle, watcher = clients
    await frozen.register("web", "10.0.0.1")
    await idle.register("web", "10.0.0.2")
    began = trio.current_time()

    async def stay(client: GrpcClient) -> None:
        while True:
            assert (await client.hear(30)).type == "ClientDetectionRequest"

    async with trio.open_nursery() as nursery:
        nursery.start_soon(stay, idle)
        found = ["10.0.0.1", "10.0.0.2"]
        while found != ["10.0.0.2"]:
            await trio.sleep(1)
            found = sorted(
                each["ip"]
                for each in (
                    await watcher.ask(
                        "ServiceQueryRequest", serviceName="web", groupName="DEFAULT_GROUP"
                    )
                ).body["serviceInfo"]["hosts"]
            )
        assert 19 < trio.current_time() - began < 23
        nursery.cancel_scope.cancel()
    assert [each.type for each in frozen.heard()] == ["ClientDetectionRequest"]


async def test_clients_are_sent_elsewhere_when_the_peer_stops(
    peer: Peer, autojump_clock: MockClock
) -> None:
    """Their instances stay in the lists, since they need some seconds to register elsewhere."""
    async with serving(peer) as connect:
        client = connect()
        await client.connect()
        await client.register("web", "10.0.0.9")
    assert [each.type for each in client.heard()] == ["ConnectResetRequest"]
    await trio.sleep(50)
    assert peer.lookup("web")
    await until(lambda: not peer.lookup("web"), 15)


# Pushes


async def test_all_messages_of_a_peer_have_headers(peer: Peer, autojump_clock: MockClock) -> None:
    """The SDK for Rust cannot read them otherwise."""
    async with serving(peer) as connect:
        client = connect()
        await client.connect(abilityTable=ABILITIES)
        await client.subscribe("web")
        place = {"dataId": "a", "group": "g"}
        await client.ask("ConfigBatchListenRequest", listen=True, configListenContexts=[place])
        await client.register("web", "10.0.0.1")
        await client.ask("ConfigPublishRequest", content="x", **place)
        await trio.sleep(16)
    assert {each.type: each.body.get("headers") for each in client.heard()} == {
        "SetupAckRequest": {},
        "NotifySubscriberRequest": {},
        "ConfigChangeNotifyRequest": {},
        "ClientDetectionRequest": {},
        "ConnectResetRequest": {},
    }


async def test_several_changes_are_one_push(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    one, two, watcher = clients
    assert hosts(await watcher.subscribe("web")) == []
    began = trio.current_time()
    await one.register("web", "10.0.0.1")
    await two.register("web", "10.0.0.2")
    push = await watcher.hear()
    assert push.type == "NotifySubscriberRequest"
    assert sorted(hosts(push)) == ["10.0.0.1", "10.0.0.2"]
    assert trio.current_time() - began <= 0.5
    await trio.sleep(5)
    assert watcher.heard() == []
    one.close()
    await trio.sleep(0.1)  # a push waits for further changes
    await watcher.subscribe("web", False)
    await trio.sleep(5)
    assert watcher.heard() == []


async def test_a_push_without_an_answer_comes_again(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    one, _, watcher = clients
    await watcher.subscribe("web")
    await one.register("web", "10.0.0.1")
    first = await watcher.hear(answer=False)
    second = await watcher.hear(10)
    assert hosts(first) == hosts(second) == ["10.0.0.1"]
    assert first.body["requestId"] != second.body["requestId"]
    await trio.sleep(10)
    assert watcher.heard() == []


# Requests


async def test_several_instances_of_a_connection_are_replaced_together(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    client, watcher, _ = clients
    for addresses in (["10.0.0.1", "10.0.0.2"], ["10.0.0.2"], []):
        done = await client.ask(
            "BatchInstanceRequest",
            serviceName="web",
            groupName="shop",
            type="batchRegisterInstance",
            instances=[{"ip": each, "port": 1} for each in addresses],
        )
        assert done.type == "BatchInstanceResponse"
        found = await watcher.ask("ServiceQueryRequest", serviceName="web", groupName="shop")
        assert sorted(hosts(found)) == addresses


async def test_a_persistent_instance_belongs_to_no_connection(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    one, two, _ = clients
    wanted = {"serviceName": "db", "groupName": "shop", "instance": {"ip": "10.0.0.1", "port": 1}}
    query = {"serviceName": "db", "groupName": "shop"}
    await one.ask("PersistentInstanceRequest", type="registerInstance", **wanted)
    one.close()
    await trio.sleep(10)
    (host,) = (await two.ask("ServiceQueryRequest", **query)).body["serviceInfo"]["hosts"]
    assert host["ephemeral"] is False
    listed = {"namespace": "", "groupName": "shop", "pageNo": 1, "pageSize": 2147483647}
    assert (await two.ask("ServiceListRequest", **listed)).body["serviceNames"] == ["db"]
    await two.ask("PersistentInstanceRequest", type="deregisterInstance", **wanted)
    assert hosts(await two.ask("ServiceQueryRequest", **query)) == []


async def test_only_the_first_provider_of_dubbo_creates_a_mapping(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    place = {"dataId": "com.example.Orders", "group": "mapping", "casMd5": "0"}
    first, second = [
        (await client.ask("ConfigPublishRequest", content="app", **place)).body
        for client in clients[:2]
    ]
    assert first["success"]
    assert (second["success"], second["errorCode"]) == (False, 500)
    assert second["message"] == "Cas publish fail, server md5 may have changed."


async def test_a_configuration_is_fetched_after_each_change(
    clients: list[GrpcClient], autojump_clock: MockClock
) -> None:
    writer, reader, _ = clients
    place = {"dataId": "app.yaml", "group": "shop", "tenant": "public"}

    async def listen(md5: str) -> list[dict[str, str]]:
        contexts = [{**place, "md5": md5}]
        fields = {"listen": True, "configListenContexts": contexts}
        found = await reader.ask("ConfigBatchListenRequest", **fields)
        return found.body["changedConfigs"]

    absent = (await reader.ask("ConfigQueryRequest", **place)).body
    assert (absent["errorCode"], absent["success"]) == (300, False)
    assert await listen("") == []
    publish = partial(writer.ask, "ConfigPublishRequest", additionMap={"type": "yaml"}, **place)
    await publish(content="a: 1")
    push = await reader.hear()
    assert push.type == "ConfigChangeNotifyRequest"
    assert place.items() <= push.body.items()
    await publish(content="a: 1")
    await trio.sleep(1)
    assert reader.heard() == []
    assert await listen("") == [place]
    found = (await reader.ask("ConfigQueryRequest", **place)).body
    assert (found["content"], found["contentType"]) == ("a: 1", "yaml")
    assert await listen(found["md5"]) == []
    assert (await writer.ask("ConfigRemoveRequest", **place)).body["success"]
    assert (await reader.hear()).type == "ConfigChangeNotifyRequest"
    assert await listen(found["md5"]) == [place]


@pytest.mark.long
@pytest.mark.parametrize(
    ("type_", "body", "code"),
    [
        ("FooRequest", b"{}", 302),
        ("InstanceRequest", b"{bad", 502),
        ("InstanceRequest", b"[]", 502),
        ("InstanceRequest", b"{}", 400),
        ("InstanceRequest", b'{"serviceName":"a@@b","type":"registerInstance"}', 400),
        ("InstanceRequest", b'{"serviceName":"s","type":"registerInstance"}', 400),
        ("InstanceRequest", b'{"serviceName":"s","type":"foo","instance":{"ip":"1.1.1.1"}}', 400),
        ("BatchInstanceRequest", b'{"serviceName":"s","instances":[1]}', 400),
        ("ServiceListRequest", b'{"pageNo":null}', 400),
        ("ConfigPublishRequest", b'{"dataId":"a b","content":"x"}', 400),
        ("ConfigPublishRequest", b'{"dataId":"a","content":"x","additionMap":[1]}', 400),
        pytest.param(
            "ConfigPublishRequest",
            b'{"dataId":"a","content":"%s"}' % (b"x" * 530_000),
            400,
            id="large",
        ),
        ("ConfigBatchListenRequest", b'{"configListenContexts":["a"]}', 400),
    ],
)
async def test_a_wrong_request_is_refused_with_a_code(
    clients: list[GrpcClient], autojump_clock: MockClock, type_: str, body: bytes, code: int
) -> None:
    found = (await clients[0].ask(type_, body)).body
    assert (found["success"], found["errorCode"]) == (False, code)
    assert found["message"]


async def test_a_token_decides_what_a_client_may_do(
    peer: Peer, autojump_clock: MockClock, tmp_path: Path
) -> None:
    tokens = tmp_path / "tokens"
    tokens.write_text('[web]\ntoken = "0123456789abcdef"\nscopes = ["read", "register:web"]\n')
    tokens.chmod(0o600)
    config = PeerConfig(name="p1", http_token_file=tokens)
    async with serving(peer, config) as connect:
        client = connect()
        await client.connect()
        assert (await client.register("web", "10.0.0.1")).body["errorCode"] == 403
        assert (await client.subscribe("web")).body["errorCode"] == 403
        client.headers = {"accessToken": "0123456789abcdef"}
        assert (await client.subscribe("web")).body["success"]
        assert (await client.register("web", "10.0.0.1")).body["success"]
        assert hosts(await client.hear()) == ["10.0.0.1"]
        assert (await client.register("db", "10.0.0.1")).body["errorCode"] == 403
        place = {"dataId": "a", "group": "b"}
        assert (await client.ask("ConfigQueryRequest", **place)).body["errorCode"] == 403
