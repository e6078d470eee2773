"""What operators change with `PUT` and `PATCH`, and how long it lasts."""

import json
from contextvars import copy_context
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos import Client, open_client
from vendors.nacos_grpc import GrpcClient, serving
from virtual.whole_peers import Town, until

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.nacos.server._service_keys import PREFIX
from gossamer.peers.model import Drain
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.http import HttpError, RemoteEnd, Request, begin_request

ONE = {"serviceName": "web", "ip": "10.0.0.1", "port": 80}
LONG = {"preserved.heart.beat.timeout": "900000", "preserved.ip.delete.timeout": "900000"}
CLUSTER = {"serviceName": "web", "clusterName": "DEFAULT", "checkPort": 80}


async def edit(client: Client, method: str = "PUT", /, **fields: object) -> None:
    await client.done(method, "v1/ns/instance", **{**ONE, **fields})


async def set_checker(client: Client, checker: dict[str, str], **fields: object) -> None:
    sent = {**CLUSTER, "useInstancePort4Check": True, **fields}
    await client.done("PUT", "v1/ns/cluster", **sent, healthChecker=json.dumps(checker))


def values(peer: Peer) -> list[tuple[str, int, dict[str, Any]]]:
    return [(it.status, it.weight, dict(it.metadata)) for it in peer.lookup("web", all=True)]


@pytest.mark.long
@pytest.mark.parametrize("dies", [False, True])
async def test_an_edit_outlives_a_reconnect_to_another_peer(
    town: Town, autojump_clock: MockClock, dies: bool
) -> None:
    first, second = await town.start_many(2)
    async with open_client(second) as operator, serving(second) as connect_again:
        async with serving(first) as connect:
            await (client := connect()).connect()
            await client.register("web", "10.0.0.1", metadata={"a": "1"})
            await until(lambda: second.knows("web"), 2)
            await edit(operator, enabled=False, weight=0, metadata="gray=true")
            await trio.sleep(1)
            if not dies:
                client.close()
                await until(lambda: not second.knows("web"), 2)
        if dies:
            first.crash()
        await trio.sleep(40)
        await (client := connect_again()).connect()
        await client.register("web", "10.0.0.1", metadata={"a": "2"})
        assert values(second) == [("OUT_OF_SERVICE", 0, {"a": "2", "gray": "true"})]
        await edit(operator, enabled=True)
        assert values(second) == [("UP", 1, {"a": "2"})]


@pytest.mark.parametrize("expires", [None, 600])
async def test_an_override_of_another_interface_outlives_a_reconnect(
    peer: Peer, autojump_clock: MockClock, expires: int | None
) -> None:
    async with serving(peer) as connect:

        async def reconnect(before: GrpcClient) -> GrpcClient:
            before.close()
            await until(lambda: not peer.knows("web"), 2)
            await (client := connect()).connect()
            await client.register("web", "10.0.0.1")
            return client

        client = await reconnect(connect())
        peer.set_status("web", "web-10.0.0.1-80", "OUT_OF_SERVICE", reason="disk", expires=expires)
        client = await reconnect(client)
        found = peer.find("web", "web-10.0.0.1-80").override
        assert (found.reason, found.expires_at is None) == ("disk", expires is None)

        peer.set_status("web", "web-10.0.0.1-80", "OUT_OF_SERVICE", reason="fan")
        peer.kv.put("gossamer/drains/host/10.0.0.1", Drain.encode(None))
        await trio.sleep(1)
        client = await reconnect(client)
        peer.kv.delete("gossamer/drains/host/10.0.0.1")
        await trio.sleep(1)
        assert peer.find("web", "web-10.0.0.1-80").override.reason == "fan"

        peer.clear_status("web", "web-10.0.0.1-80")
        await reconnect(client)
        assert values(peer) == [("UP", 1, {})]


async def test_an_instance_without_a_port_can_be_edited(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1", port=0)
    await edit(client, "PATCH", port=0, metadata="a=1")
    assert (await client.hosts("web"))["10.0.0.1"]["metadata"] == {"a": "1"}
    assert (await client.read("v1/ns/catalog/services"))["serviceList"][0]["ipCount"] == 1


@pytest.mark.long
async def test_an_edit_ends_a_minute_after_its_instance(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1", metadata=json.dumps(LONG))
    await edit(client, enabled=False)
    await trio.sleep(100)
    peer.deregister("web", "web-10.0.0.1-80")
    await trio.sleep(55)
    assert peer.kv.keys(PREFIX)
    await until(lambda: not peer.kv.keys(PREFIX), 20)


async def test_a_drain_that_another_interface_has_cleared_does_not_return(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1")
    await edit(client, enabled=False, weight=3)
    peer.clear_status("web", "web-10.0.0.1-80")
    await trio.sleep(11)
    await client.register("web", "10.0.0.1")
    assert values(peer) == [("UP", 3, {})]


async def test_an_instance_that_was_registered_without_its_edit_gets_it(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """As at a peer of an earlier version, or at one that has not joined yet."""
    await client.register("web", "10.0.0.1")
    await edit(client, enabled=False, weight=3)
    (key,) = peer.kv.items(PREFIX)
    peer.kv.delete(key.key)
    await edit(client, "DELETE")
    await client.register("web", "10.0.0.1")
    peer.kv.put(key.key, key.value)
    await until(lambda: values(peer) == [("OUT_OF_SERVICE", 3, {})], 6)


async def test_patch_changes_only_what_it_names(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1", weight=5, metadata="a=1")
    await edit(client, "PATCH", enabled=False)
    await edit(client, "PATCH", metadata="b=2")
    assert values(peer) == [("OUT_OF_SERVICE", 5, {"a": "1", "b": "2"})]
    await edit(client, "PATCH", weight=0, enabled=True)
    assert values(peer) == [("UP", 0, {"a": "1", "b": "2"})]


async def test_put_drops_the_pairs_of_an_earlier_put(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1", metadata="a=1")
    await edit(client, metadata="a=9,gray=true")
    await client.register("web", "10.0.0.1", metadata="a=2")
    assert values(peer) == [("UP", 1, {"a": "9", "gray": "true"})]
    await edit(client, metadata="b=2")
    assert values(peer) == [("UP", 1, {"a": "2", "b": "2"})]


async def test_an_instance_of_another_interface_keeps_its_other_fields(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.register("web", id="mine", address="10.0.0.1", port=80, tags=["v2"])
    await edit(client, enabled=False, weight=4)
    (found,) = peer.lookup("web", all=True)
    assert (found.id, found.tags, found.source, found.ttl) == ("mine", ("v2",), "process", None)
    assert values(peer) == [("OUT_OF_SERVICE", 4, {})]


@pytest.mark.parametrize(
    ("method", "wrong", "status"),
    [
        ("PUT", {"serviceName": "wbe"}, 400),
        ("PUT", {"weight": "nan"}, 400),
        ("PATCH", {"port": 81}, 404),
        ("PATCH", {"clusterName": "other"}, 404),
    ],
)
async def test_a_wrong_edit_is_refused(
    peer: Peer, client: Client, autojump_clock: MockClock, method: str, wrong: Any, status: int
) -> None:
    await client.register("web", "10.0.0.1")
    reply = await client.ask(method, "v1/ns/instance", **{**ONE, "enabled": False, **wrong})
    assert (reply.status, values(peer)) == (status, [("UP", 1, {})])


async def test_a_batch_adds_and_removes_pairs(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    for ip in ("10.0.0.1", "10.0.0.2"):
        await client.register("web", ip, metadata="a=1")
    path = "v1/ns/instance/metadata/batch"
    await client.ask("PUT", path, serviceName="web", metadata="a=9,b=2")
    named = json.dumps([{"ip": "10.0.0.2", "port": "80"}, {"ip": "10.0.0.3", "port": 80}])
    reply = await client.ask("DELETE", path, serviceName="web", metadata="a=", instances=named)
    assert reply.json == {"updated": ["10.0.0.2:80:unknown:DEFAULT:ephemeral"]}
    assert [each[2] for each in values(peer)] == [{"a": "9", "b": "2"}, {"a": "1", "b": "2"}]


async def test_without_a_checker_an_instance_has_the_health_that_it_is_given(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await set_checker(client, {"type": "NONE"})
    await client.register("web", "10.0.0.1", ephemeral=False)
    await trio.sleep(20)
    assert [(each.checks, each.permanent) for each in peer.lookup("web")] == [((), True)]
    await client.done("PUT", "v1/ns/health/instance", **ONE, healthy=False)
    assert not peer.lookup("web")
    await set_checker(client, {"type": "HTTP", "path": "/up"})
    assert [each.name for each in peer.lookup("web", all=True)[0].checks] == ["http"]
    assert (await client.ask("PUT", "v1/ns/health/instance", **ONE, healthy=True)).status == 400


async def test_the_checker_none_ends_a_check_that_fails_at_another_peer(
    town: Town, autojump_clock: MockClock
) -> None:
    peers = await town.start_many(2)
    async with open_client(peers[0]) as one, open_client(peers[1]) as other:
        await one.register("web", "10.0.0.1", ephemeral=False)
        await until(lambda: values(peers[1]) == [("DOWN", 1, {})], 20)
        await set_checker(other, {"type": "NONE"})
        await trio.sleep(20)
        assert [values(each) for each in peers] == [[("UP", 1, {})]] * 2


async def test_a_scope_for_keys_cannot_write_an_edit(
    peer: Peer, autojump_clock: MockClock, tmp_path: Path
) -> None:
    (tokens := tmp_path / "tokens").touch(0o600)
    tokens.write_text('[keys]\ntoken = "0123456789abcdef"\nscopes = ["kv:write:"]\n')
    access = Authenticator(PeerConfig(name="p1", http_token_file=tokens))
    request = Request("PUT", (), "", [(b"authorization", b"Bearer 0123456789abcdef")])
    kv = access.guard_keys(peer.kv)

    def write(key: str) -> None:
        begin_request(access.identify(request, RemoteEnd(address="192.0.2.1")))
        kv.put(key, "{}")

    copy_context().run(write, "other")
    with pytest.raises(HttpError, match="operate"):
        copy_context().run(write, f"{PREFIX}instances/a/b")
