"""Namespaces, for programs that embed a peer, and for callers over HTTP."""

from pathlib import Path

import pytest
from trio.testing import MockClock
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import open_town

from gossamer.peers import BadInput, NotFound, Peer, PeerConfig
from gossamer.peers.model.api import within
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.http import Caller, HttpError, Scopes, begin_request

ORDERS = "/v1/services/orders"
TOKENS = """
[staging]
token = "staging-secret-0123456789"
scopes = ["read:staging/", "register:staging/*"]
[production]
token = "production-secret-0123456789"
scopes = ["read", "register:*"]
"""


async def test_programs_name_the_namespace(autojump_clock: MockClock) -> None:
    """Each call takes it beside the plain name, or the full name that an instance has."""
    async with open_town() as town:
        peer, other = await town.start(1), await town.start(2)
        peer.register("orders", port=1, id="a")
        found = peer.register("orders", port=2, id="a", namespace="staging")
        assert found.service == "staging/orders"
        await other.wait_for("staging/orders")
        assert [each.port for each in other.lookup("orders", namespace="staging")] == [2]
        assert [each.port for each in other.lookup("orders")] == [1]
        assert other.choose("orders", namespace="staging") == other.find(found.service, found.id)
        assert [each.name for each in other.services()] == ["orders"]
        assert [each.name for each in other.services("staging")] == ["staging/orders"]
        for watch in (other.watch(namespace="staging"), other.watch("staging/")):
            with watch:
                assert (await anext(watch)).service == "staging/orders"
        assert other.lookup(found.service, namespace="testing")[0] == found
        peer.report("orders", "a", "DOWN", namespace="staging")
        assert [each.port for each in peer.lookup("orders")] == [1]
        peer.deregister("orders", "a", namespace="staging")
        with pytest.raises(NotFound):
            peer.heartbeat("orders", "a", namespace="staging")
        assert [each.port for each in peer.lookup("orders")] == [1]


@pytest.mark.parametrize("namespace", ["public", "*"])
async def test_some_names_have_a_meaning(namespace: str, autojump_clock: MockClock) -> None:
    """Nacos calls the default namespace `public`: its clients would not find another one."""
    async with open_town() as town:
        peer = await town.start(1)
        with pytest.raises(BadInput, match=r"means all namespaces|omit it"):
            peer.register("orders", port=1, namespace=namespace)


def live(peer: Peer) -> None:
    """Register, change and end an instance as a front does that has plain names."""
    inside = within(peer, "staging")
    instance = inside.register_or_replace(peer.find("orders", "a").change(stamp=None))[0]
    assert instance.service == "orders"
    assert inside.lookup("orders")[0] == instance
    assert inside.lookup("orders") is inside.lookup("orders")
    assert [each.name for each in inside.services()] == ["orders"]
    assert inside.report("orders", "a", "DOWN").service == "orders"
    inside.deregister("orders", "a")
    assert [each.service for _, each in inside.ended()] == ["orders"]
    assert not inside.knows("orders")


async def test_a_front_has_plain_names_within_a_namespace(autojump_clock: MockClock) -> None:
    """What it does there changes nothing in the default namespace."""
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", port=1, id="a")
        live(peer)
        assert [each.port for each in peer.lookup("orders")] == [1]
        assert not peer.ended()
        assert within(peer, "") is peer


async def test_http_has_the_namespace_as_a_parameter(autojump_clock: MockClock) -> None:
    """Documents have the full name, and can be sent back."""
    async with open_town() as town:
        peer = await town.start(1)
        async with open_peer_lab(peer) as lab:
            wire = lab.connect()
            one = f"{ORDERS}/instances/a?namespace=staging"
            made = await wire.ask("PUT", one, {"port": 8080, "service": "orders"})
            assert (made.status, made.json["service"]) == (201, "staging/orders")
            assert (await wire.ask("PUT", one, made.json)).status == 200
            assert (await wire.get(ORDERS)).status == 404
            shown = (await wire.get(f"{ORDERS}?namespace=staging")).json["instances"]
            assert shown == [made.json]
            assert (await wire.get("/v1/services")).json["services"] == []
            listed = (await wire.get("/v1/services?namespace=staging")).json["services"]
            assert [each["name"] for each in listed] == ["staging/orders"]
            listed = (await wire.get("/v1/services?namespace=*")).json["services"]
            assert [each["name"] for each in listed] == ["staging/orders"]
            body = {"port": 1, "namespace": "testing"}
            made = await wire.ask("POST", f"{ORDERS}/instances", body)
            assert made.json["service"] == "testing/orders"
            operation = {"op": "deregister", "service": "orders", "id": "a", "namespace": "staging"}
            done = await wire.ask("POST", "/v1/batch", {"operations": [operation]})
            assert done.json["results"][0]["status"] == 200
            refused = await wire.ask("PUT", f"{ORDERS}%2Fv1/instances/a", {"port": 1})
            assert (refused.status, refused.json["field"]) == (400, "service")


async def test_tokens_hold_for_their_namespace(tmp_path: Path, autojump_clock: MockClock) -> None:
    """A scope without a namespace is for the default one."""
    file = tmp_path / "tokens.toml"
    file.write_text(TOKENS)
    file.chmod(0o600)
    access = Authenticator(PeerConfig(name="p1", http_token_file=file))
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", port=1, id="a")
        peer.register("orders", port=1, id="a", namespace="staging")
        async with open_peer_lab(peer, access=access) as lab:
            wire = lab.connect()

            async def ask(method: str, path: str, token: str) -> int:
                body = {"port": 2} if method == "PUT" else None
                bearer = f"Bearer {token}-secret-0123456789"
                return (await wire.ask(method, path, body, Authorization=bearer)).status

            one = f"{ORDERS}/instances/a"
            for path in (ORDERS, "/v1/services"):
                assert await ask("GET", path, "production") == 200
                assert await ask("GET", f"{path}?namespace=staging", "production") == 403
            assert await ask("PUT", one, "production") == 200
            assert await ask("PUT", f"{one}?namespace=staging", "production") == 403
            full = one.replace("orders", "staging%2Forders")
            assert await ask("DELETE", full, "production") == 403
            assert await ask("GET", f"{ORDERS}?namespace=staging", "staging") == 200
            assert await ask("PUT", f"{one}?namespace=staging", "staging") == 200
            assert await ask("PUT", one, "staging") == 403
            bearer = "Bearer production-secret-0123456789"
            listed = await wire.ask("GET", "/v1/services?namespace=*", Authorization=bearer)
            assert [each["name"] for each in listed.json["services"]] == ["orders"]


async def test_a_namespace_is_guarded_however_it_is_named(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    """The guard of the registry sees names and keywords alike."""
    file = tmp_path / "tokens.toml"
    file.write_text(TOKENS)
    file.chmod(0o600)
    async with open_town() as town:
        access = Authenticator(PeerConfig(name="p1", http_token_file=file))
        guarded = access.guard(await town.start(1), lambda _: ())
        begin_request(Caller("production", Scopes(["read"])))
        assert not guarded.lookup("orders")
        for arguments in (("staging/orders", None), ("orders", "staging"), ("staging/a", "b")):
            with pytest.raises(HttpError, match="read:staging/"):
                guarded.lookup(arguments[0], namespace=arguments[1])


async def test_a_key_ends_with_an_instance_of_a_namespace(autojump_clock: MockClock) -> None:
    """The instance is named as SERVICE/ID, with the full name of the service."""
    async with open_town() as town:
        peer = await town.start(1)
        instance = peer.register("orders", port=1, id="a", namespace="staging")
        peer.kv.put("one", "1", instance=instance)
        peer.kv.put("two", "2", instance="staging/orders/a")
        assert list(peer.kv.keys()) == ["one", "two"]
        peer.deregister("orders", "a", namespace="staging")
        assert not peer.kv.keys()
