"""Tokens, and requests that a peer refuses."""

from functools import partial
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.runtime.access import Authenticator

RULES = "gossamer/traffic/"
TOKENS = """
[writer]
token = "wwwwwwwwwwwwwwwwwwwwwwww"
scopes = ["read", "register:web", "kv:read:app/*"]
"""


async def test_the_token_of_consuls_clients_has_the_rights_of_its_file(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    file.write_text(TOKENS)
    file.chmod(0o600)
    access = Authenticator(PeerConfig(name="p1", http_token_file=file))
    async with open_client(await town.start(1), access) as client:
        ours = {"X_Consul_Token": "w" * 24}
        web = {"Name": "web", "Port": 80}
        assert (await client.get("catalog/services")).status == 401
        assert (await client.get("catalog/services", X_Consul_Token="x" * 24)).status == 401
        assert (await client.get("catalog/services", **ours)).status == 200
        assert (await client.put("agent/service/register", web, **ours)).status == 200
        assert (
            await client.put("agent/service/register", {**web, "Name": "db"}, **ours)
        ).status == 403
        assert (await client.put("agent/maintenance?enable=true", **ours)).status == 403
        assert (await client.get("kv/app/a", **ours)).status == 404
        assert (await client.get("kv/secret", **ours)).status == 403
        assert (await client.put("kv/app/a", b"x", **ours)).status == 403


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("agent/service/register", b"", 400),
        ("agent/service/register", b"{", 400),
        ("agent/service/register", b"[]", 400),
        ("agent/service/register", {"ID": "x", "Port": 80}, 400),
        ("agent/service/register", {"Name": "x", "Port": "80"}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "Foo": 1}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "Tags": "a"}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "Meta": {"a": 1}}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "Weights": 3}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "TaggedAddresses": [1]}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "Checks": [1]}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "Check": {"TTL": "foo"}}, 400),
        ("agent/service/register", {"Name": "x", "Port": 80, "Check": {"TCP": "127.0.0.1:1"}}, 400),
        (
            "agent/service/register",
            {"Name": "x", "Port": 80, "Check": {"Notes": "n" * 50_000, "TTL": 9}},
            400,
        ),
        (
            "agent/service/register",
            {"Name": "x", "Port": 80, "Check": {"Args": ["true"], "Interval": "9s"}},
            400,
        ),
        ("agent/check/register", {"Name": "c"}, 400),
        ("agent/check/register", {"TTL": "10s", "ServiceID": "web"}, 400),
        ("agent/check/update/service:web", {"Status": "fine"}, 400),
        ("agent/check/update/service:web", {"Status": "passing", "Output": 1}, 400),
        ("agent/service/maintenance/web", b"", 400),
        ("agent/leave", b"", 403),
        (
            "catalog/register",
            {"Node": "n", "Address": "10.0.0.5", "Check": {"ServiceID": "x"}},
            400,
        ),
        ("catalog/register", {"Node": "n", "Service": {"Service": "x", "Port": 80}}, 400),
        ("catalog/deregister", {"Node": "p1"}, 403),
        ("catalog/deregister", {}, 400),
        ("kv/", b"x", 400),
        ("kv/a?flags=-1", b"x", 400),
        ("txn", [], 501),
        ("acl/login", b"", 401),
        ("foo", b"", 404),
    ],
)
async def test_a_wrong_request_changes_nothing(
    path: str, body: object, status: int, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, Check={"TTL": "30s"})
    before = peer.index(None), peer.kv.index
    reply = await client.put(path, body)
    assert reply.status == status, reply
    assert reply.headers["content-type"] == "text/plain; charset=utf-8"
    assert reply.body
    assert b"\n" not in reply.body
    assert (peer.index(None), peer.kv.index) == before


@pytest.mark.parametrize("form", ["recurse", "keys"])
async def test_a_kept_list_is_only_for_those_who_may_read_all_of_it(
    town, tmp_path, form, autojump_clock
):
    file = tmp_path / "tokens"
    file.write_text(f'{TOKENS}[admin]\ntoken = "{"a" * 24}"\nscopes = ["read", "kv:read:*"]\n')
    file.chmod(0o600)
    peer = await town.start(1)
    peer.kv.put_all({"secret/a": "x", f"{RULES}web": "retries = 5", f"{RULES}secret": "x"})
    access = Authenticator(PeerConfig(name="p1", http_token_file=file))
    async with open_client(peer, access) as client:

        async def count(prefix, letter):
            reply = await client.get(f"kv/{prefix}?{form}", X_Consul_Token=letter * 24)
            return len(reply.json) if reply.status == 200 else reply.status

        for value in ("1", "2"):
            peer.kv.put("other", value)
            assert [await count("secret/", letter) for letter in "aw"] == [1, 403]
            assert [await count(RULES, letter) for letter in "awa"] == [2, 1, 2]


@pytest.fixture
async def own_token(town, tmp_path):
    """Yield a function that sends a request with the token of `web` to the peer at 10.0.0.1."""
    file = tmp_path / "tokens"
    file.write_text(TOKENS)
    file.chmod(0o600)
    access = Authenticator(PeerConfig(name="p1", http_token_file=file))
    peer = await town.start(1)
    async with open_client(peer, access) as client:

        async def register(route, check, **service):
            put = partial(client.put, X_Consul_Token="w" * 24)
            service = {"Name": "web", "Port": 8085, **service}
            check = {"Name": "c", "Interval": "1s", **check}
            if route == "service":
                return (await put("agent/service/register", {**service, "Check": check})).status
            assert (await put("agent/service/register", service)).status == 200
            return (await put("agent/check/register", {**check, "ServiceID": "web"})).status

        register.peer = peer
        yield register


@pytest.mark.long
@pytest.mark.parametrize("route", ["service", "check"])
@pytest.mark.parametrize(
    ("check", "goal"),
    [
        ({"HTTP": "http://localhost:8085/health?deep"}, "GET http://10.0.0.1:8085/health: 200"),
        ({"HTTP": "HTTP://LocalHost:8085"}, "GET http://10.0.0.1:8085/: 200"),
        ({"HTTP": "http://[::1]:8085//db:1/"}, "GET http://10.0.0.1:8085//db:1/: 200"),
        ({"HTTP": "http://0.0.0.0:8085/"}, "GET http://10.0.0.1:8085/: 200"),
        ({"HTTP": "http://10.0.0.1:8085/"}, "GET http://10.0.0.1:8085/: 200"),
        ({"TCP": "127.0.0.1:8085"}, ""),
        ({"TCP": ":8085"}, ""),
    ],
)
async def test_a_token_may_check_its_own_port_which_is_never_at_loopback(
    route, check, goal, town, own_token, autojump_clock
):
    endpoint = await town.network.host("10.0.0.1").bind("10.0.0.1", 8085)
    assert await own_token(route, check) == 200
    with trio.fail_after(5):
        stream, _ = await endpoint.accept()
    async with stream:
        if "HTTP" in check:
            assert (b"?deep " in await stream.receive_some()) == ("?" in check["HTTP"])
            await stream.send_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        await trio.sleep(0.1)
    (instance,) = own_token.peer.lookup("web")
    assert goal in instance.checks[0].output


@pytest.mark.long
@pytest.mark.extras
@pytest.mark.parametrize("route", ["service", "check"])
@pytest.mark.parametrize(
    ("check", "service", "status"),
    [
        ({"HTTP": "https://localhost:8085/", "TLSSkipVerify": True}, {}, 200),
        ({"HTTP": "http://localhost/"}, {"Port": 80}, 200),
        ({"HTTP": "http://localhost:8085/"}, {"Address": "10.0.0.1"}, 200),
        ({"H2PING": "localhost:8085"}, {}, 200),
        ({"UDP": "localhost:8085"}, {}, 200),
        ({"GRPC": "localhost:8085/shop.Orders"}, {}, 200),
        ({"GRPC": "localhost:8085/db:5432"}, {}, 403),
        ({"HTTP": "http://localhost:8500/"}, {}, 403),
        ({"HTTP": "http://localhost/"}, {}, 403),
        ({"HTTP": "http://10.0.0.1:8500/"}, {}, 403),
        ({"HTTP": "http://10.0.0.2:8085/"}, {}, 403),
        ({"HTTP": "http://localhost:8085@10.0.0.2:8085/"}, {}, 403),
        ({"HTTP": "http://localhost:8085/", "Method": "POST"}, {}, 403),
        ({"TCP": "localhost:22"}, {}, 403),
        ({"TCP": "10.0.0.2:8085"}, {}, 403),
        ({"HTTP": "http://localhost:8085/"}, {"Address": "10.0.0.2"}, 403),
        ({"HTTP": "http://127.0.0.1:8085/"}, {"Address": "127.0.0.1"}, 403),
        ({"HTTP": "http://localhost:8085/"}, {"Address": "localhost"}, 403),
    ],
)
async def test_a_token_checks_no_other_port_or_host(
    route, check, service, status, own_token, autojump_clock
):
    assert await own_token(route, check, **service) == status
