"""One client's ids, fields and namespaces harm no other client."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.consul.server._catalog_json import ListCache, ListQuery
from gossamer.peers.fronts.consul.server._local_id_index import IdIndex
from gossamer.peers.fronts.consul.server._nodes import Nodes
from gossamer.peers.model import Registration
from gossamer.peers.runtime.access import Authenticator

SCOPES = {
    "a": ["register:orders"],
    "b": ["register:mine"],
    "s": ["register:staging/*"],
    "r": ["read:staging/"],
    "x": ["read", "register:*", "operate", "kv:read:*", "kv:write:*"],
}
A, B, STAGER, READER, ADMIN = ({"X_Consul_Token": name * 24} for name in SCOPES)
REGISTER = "agent/service/register"
ORDERS = {"Name": "orders", "ID": "o1", "Port": 80, "Check": {"CheckID": "beat", "TTL": "30s"}}
DB = {"Name": "db", "Port": 1}


@pytest.fixture
async def access(tmp_path: Path) -> Authenticator:
    file = tmp_path / "tokens"
    file.write_text(
        "".join(f'[{name}]\ntoken = "{name * 24}"\nscopes = {v}\n' for name, v in SCOPES.items())
    )
    file.chmod(0o600)
    return Authenticator(PeerConfig(name="p1", http_token_file=file), token_parameter="token")


@pytest.fixture
async def guarded(
    peer: Peer, access: Authenticator, autojump_clock: MockClock
) -> AsyncIterator[Client]:
    async with open_client(peer, access) as client:
        yield client


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("taken", [{"ID": "o1"}, {"Check": {"CheckID": "beat", "TTL": "30s"}}])
async def test_the_id_of_another_client_is_refused_before_anything_changes(
    taken: dict[str, Any],
    restarts: bool,
    peer: Peer,
    access: Authenticator,
    guarded: Client,
    caplog: pytest.LogCaptureFixture,
) -> None:
    assert (await guarded.put(REGISTER, ORDERS, **A)).status == 200
    before = peer.index(None)
    async with open_client(peer, access) as later:  # it knows only the registry
        client = later if restarts else guarded
        for _ in range(2):
            reply = await client.put(REGISTER, {"Name": "mine", "Port": 81, **taken}, **B)
            assert reply.status == 403
            assert b"orders" not in reply.body
        assert peer.index(None) == before
        assert (await client.put("agent/check/pass/beat", **A)).status == 200
        assert (await client.put(REGISTER, ORDERS, **A)).status == 200
    assert len(peer.lookup("orders")) == 1
    assert "of 'mine', since orders has it" in caplog.text


async def test_a_token_may_be_in_the_query_and_is_shown_nowhere(
    guarded: Client, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("DEBUG")
    for path, token, status in (
        (REGISTER, "a", 200), (REGISTER, "b", 403), (REGISTER, "z", 401), ("none", "a", 404),
    ):  # fmt: skip
        reply = await guarded.put(f"{path}?dc=dc1&token={token * 24}", ORDERS)
        assert reply.status == status
        assert token * 24 not in caplog.text + reply.body.decode()


async def test_an_alias_means_a_service_of_its_own_namespace(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(**DB)
    await client.register(Name="web", Port=2, Namespace="staging", Check={"AliasService": "db"})
    await trio.sleep(3)
    assert not peer.lookup("staging/web")
    await client.register(**DB, Namespace="staging")
    await trio.sleep(3)
    assert peer.lookup("staging/web")


async def test_an_id_from_another_interface_hides_no_service(
    peer: Peer, access: Authenticator, guarded: Client
) -> None:
    await guarded.put(REGISTER, ORDERS, **A)
    for service in ("mine", "zoo"):
        peer.register(service, port=81, id="o1")
    async with open_client(peer, access) as later:
        assert (await later.get("agent/services", **ADMIN)).json["o1"]["Service"] == "orders"
        assert (await later.put("agent/service/deregister/o1", **A)).status == 200
    assert [each.name for each in peer.services()] == ["mine", "zoo"]


async def test_each_client_ends_its_own_entry_of_a_host(peer: Peer, guarded: Client) -> None:
    for name, token in (("orders", A), ("mine", B)):
        service = {"Service": name, "ID": "1", "Port": 80}
        entry = {"Node": "n", "Address": "10.0.0.5", "Service": service}
        assert (await guarded.put("catalog/register", entry, **token)).status == 200
    assert (await guarded.put("catalog/deregister", {"Node": "n"}, **B)).status == 403
    reply = await guarded.put("catalog/deregister", {"Node": "n", "ServiceID": "1"}, **A)
    assert reply.status == 200
    assert [each.name for each in peer.services()] == ["mine"]


async def test_the_scope_to_register_is_enough_in_a_namespace(peer: Peer, guarded: Client) -> None:
    await guarded.put(REGISTER, ORDERS, **A)
    for path, body in ((REGISTER, ORDERS), ("agent/check/pass/beat", b"")):
        assert (await guarded.put(f"{path}?ns=staging", body, **STAGER)).status == 200
    assert (len(peer.lookup("staging/orders")), len(peer.lookup("orders"))) == (1, 0)
    assert (await guarded.put("agent/check/pass/none?ns=staging", **STAGER)).status == 404
    for check in ("beat", "none"):  # the reply does not show which ids the default one has
        assert (await guarded.put(f"agent/check/pass/{check}", **STAGER)).status == 403


@pytest.mark.long
@pytest.mark.parametrize(
    ("query", "body", "headers", "found"),
    [
        ("?ns=staging", {}, {}, ["staging/db"]),
        ("", {"Namespace": "staging"}, {}, ["staging/db"]),
        ("", {"Check": {"TTL": "9s", "name_space": "staging"}}, {}, ["staging/db"]),
        ("", {}, {"X_Consul_Namespace": "staging"}, ["staging/db"]),
        ("?ns=default", {"Namespace": ""}, {"X_Consul_Namespace": "default"}, ["db"]),
        ("?ns=default", {"Namespace": "staging"}, {}, []),
        ("?ns=red", {}, {"X_Consul_Namespace": "staging"}, []),
        ("", {"Namespace": "red", "namespace": "staging"}, {}, []),
        ("", {"Namespace": 1}, {}, []),
        ("?ns=red", {"Name": "staging/db"}, {}, []),
    ],
)
async def test_a_registration_has_one_namespace(
    query: str,
    body: dict[str, Any],
    headers: dict[str, str],
    found: list[str],
    peer: Peer,
    client: Client,
    autojump_clock: MockClock,
) -> None:
    reply = await client.put(REGISTER + query, {**DB, **body}, **headers)
    assert reply.status == (200 if found else 400)
    assert [each.name for each in peer.services("*")] == found


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("catalog/services?ns=&ns=staging", 400),
        ("catalog/services", 403),
        ("health/service/red%2Fdb?ns=staging", 400),
        ("health/service/staging%2Fdb", 200),
        ("catalog/nodes?ns=staging", 200),
        ("agent/members?ns=staging", 200),
        ("catalog/datacenters?ns=staging", 200),
        ("status/leader?ns=staging", 200),
    ],
)
async def test_a_reader_stays_in_its_namespace(path: str, status: int, guarded: Client) -> None:
    assert (await guarded.get(path, **READER)).status == status


@pytest.mark.parametrize("path", ["kv/db?", "agent/maintenance?enable=true&"])
async def test_keys_and_the_maintenance_of_a_node_have_no_namespace(
    path: str, guarded: Client
) -> None:
    assert (await guarded.put(f"{path}ns=staging", **ADMIN)).status == 400
    assert (await guarded.put(path, X_Consul_Namespace="staging", **ADMIN)).status == 400
    assert (await guarded.put(f"{path}ns=default", **ADMIN)).status == 200


@pytest.mark.long
@pytest.mark.parametrize(
    "path", ["catalog/services?", "health/state/any?", "catalog/services?filter=Node+matches+p1&"]
)
async def test_the_list_of_a_namespace_wakes_whoever_came_first(
    path: str, peer: Peer, guarded: Client
) -> None:
    assert (await guarded.put(f"{REGISTER}?ns=staging", DB, **A)).status == 403
    index = (await guarded.get(f"{path}ns=staging", **READER)).headers["x-consul-index"]

    async def register() -> None:
        await trio.sleep(1)
        peer.register("db", port=1, namespace="staging")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(register)
        with trio.fail_after(2):
            reply = await guarded.get(f"{path}ns=staging&index={index}", **READER)
    assert b'"db"' in reply.body


async def test_a_follower_can_be_started_again(peer: Peer, autojump_clock: MockClock) -> None:
    nodes = Nodes(peer, peer.name)
    lists = ListCache(peer, nodes, IdIndex(peer, nodes))
    question = ListQuery("catalog/services", "staging")
    for name in ("a", "b"):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lists.follow)
            await trio.sleep(1)
            known = await lists.wait(question)
            peer.register(name, port=1, namespace="staging")
            await trio.sleep(1)  # the follower has seen the change before the request waits
            with trio.fail_after(1):
                await lists.changed(question, known)
            nursery.cancel_scope.cancel()


async def test_a_list_ends_although_the_registry_changes_meanwhile(
    peer: Peer, autojump_clock: MockClock
) -> None:
    nodes = Nodes(peer, peer.name)
    lists = ListCache(peer, nodes, IdIndex(peer, nodes))
    question = ListQuery("catalog/services", where="ServicePort == 1")  # it takes several slices
    found = []

    async def read() -> None:
        found.append(await lists.wait(question))

    async with trio.open_nursery() as nursery:
        for number in range(40):
            if number < 3:
                nursery.start_soon(read)
            peer.register("db", port=1, id="one", weight=number + 1)
            await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    assert len(found) == 3


async def test_many_namespaces_use_up_nothing(client: Client, autojump_clock: MockClock) -> None:
    await client.done(f"{REGISTER}?ns=staging", ORDERS)
    for number in range(70):
        await client.read(f"catalog/services?ns=n{number}")
    await client.done("agent/check/deregister/beat?ns=staging")


@pytest.mark.parametrize(
    "foreign",
    [
        "consul{",
        "consul[]",
        'consul{"node":{}}',
        'consul{"checks":{"a":1}}',
        'consul{"tagged":{"a":{"Port":NaN}}}',
        "consul" + "[" * 1500,
    ],
    ids=lambda foreign: foreign[:20],
)
async def test_an_instance_with_broken_fields_is_left_out(
    foreign: str, town: Town, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    peer = await town.start(1)
    aside = set()
    monkeypatch.setattr(type(peer), "set_aside", lambda _, what, *__, **___: aside.add(what.id))
    peer.register_or_replace(Registration(service="db", id="bad", port=2, foreign=foreign))
    async with open_client(peer) as client:
        await client.register(**DB)
        assert list(await client.read("agent/services")) == ["db"]
        for path in ("agent/checks", "agent/health/service/name/db", "health/service/db?near=p1"):
            assert len(await client.read(path)) == 1
        assert (await client.put("agent/check/pass/none")).status == 404
        await client.done("catalog/deregister", {"Node": "p1", "ServiceID": "db"})
    assert aside == {"bad"}


async def test_a_broken_field_of_a_client_is_no_fault_of_the_peer(
    town: Town, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    peer = await town.start(1)
    peer.register_or_replace(Registration(service="db", id="bad", port=2, foreign="consul["))
    async with open_client(peer) as client:
        assert await client.read("health/service/db") == []
    assert "consul leaves out record db/bad of p1" in caplog.text
    assert "a bug in gossamer" not in caplog.text
    info = peer.info()
    assert (len(info.set_aside), info.failing) == (1, ())
