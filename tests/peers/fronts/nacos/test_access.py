"""Logins, tokens, and requests that a peer refuses."""

from pathlib import Path
from urllib.parse import urlencode

import pytest
from trio.testing import MockClock
from vendors.nacos import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import PeerConfig

TOKEN = "w" * 24
TOKENS = f"""
[writer]
token = "{TOKEN}"
scopes = ["read", "register:web", "kv:read:nacos/public/shop/", "kv:write:nacos/public/shop/"]
"""


async def test_the_password_is_a_token_of_the_peer(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    file.write_text(TOKENS)
    file.chmod(0o600)
    config = PeerConfig(name="p1", http_token_file=file)
    one = {"serviceName": "web", "ip": "10.0.0.1", "port": 80}
    async with open_client(await town.start(1), config) as client:
        for path in ("v1/auth/login", "v1/auth/users/login", "v3/auth/user/login"):
            reply = await client.ask("POST", path, username="nacos", password="x" * 24)
            assert reply.status == 403
            reply = await client.ask("POST", path, f"password={TOKEN}", username="nacos")
            assert reply.json["accessToken"] == TOKEN
        assert (await client.ask("POST", "v1/ns/instance", **one)).status == 403
        assert (await client.ask("GET", "v1/ns/instance/list", serviceName="web")).status == 403
        await client.done("POST", "v1/ns/instance", **one, accessToken=TOKEN)
        # The client for Node.js sends its name and password with each request.
        await client.done("POST", "v1/ns/instance", **one, username="nacos", password=TOKEN)
        other = {**one, "serviceName": "db", "accessToken": TOKEN}
        assert (await client.ask("POST", "v1/ns/instance", **other)).status == 403
        text = {"dataId": "a", "group": "shop", "content": "y"}
        assert (await client.ask("POST", "v1/cs/configs", urlencode(text))).status == 403
        account = {"username": "nacos", "password": TOKEN}
        form = urlencode({**text, **account})
        assert (await client.ask("POST", "v1/cs/configs", form)).body == b"true"
        form = urlencode({"Listening-Configs": "a\2shop\2\1", **account})
        reply = await client.ask("POST", "v1/cs/configs/listener", form)
        assert reply.status == 200
        setting = {"dataId": "a", "group": "shop", "content": "x", "accessToken": TOKEN}
        await client.done("POST", "v1/cs/configs", **setting)
        assert (await client.ask("GET", "v1/cs/configs", **setting)).body == b"x"
        secret = {**setting, "group": "secret"}
        assert (await client.ask("GET", "v1/cs/configs", **secret)).status == 403
        assert (await client.ask("POST", "v1/cs/configs", **secret)).status == 403
        assert (await client.ask("GET", "v1/console/health/readiness")).body == b"OK"


async def test_a_token_may_be_for_one_namespace(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    scopes = '["read:staging/", "register:staging/*"]'
    file.write_text(f'[staging]\ntoken = "{TOKEN}"\nscopes = {scopes}\n')
    file.chmod(0o600)
    config = PeerConfig(name="p1", http_token_file=file)
    one = {"serviceName": "web", "ip": "10.0.0.1", "port": 80, "accessToken": TOKEN}
    async with open_client(await town.start(1), config) as client:
        for fields, status in ((one, 403), ({**one, "namespaceId": "staging"}, 200)):
            assert (await client.ask("POST", "v1/ns/instance", **fields)).status == status
            assert (await client.ask("GET", "v1/ns/instance/list", **fields)).status == status


async def test_a_registration_needs_no_right_to_read(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    """The token may be in the body, where Nacos' servers accept it too."""
    file = tmp_path / "tokens"
    file.write_text(f'[writer]\ntoken = "{TOKEN}"\nscopes = ["register:staging/*"]\n')
    file.chmod(0o600)
    peer = await town.start(1)
    async with open_client(peer, PeerConfig(name="p1", http_token_file=file)) as client:
        one = {"serviceName": "web", "ip": "10.0.0.1", "port": 80, "namespaceId": "staging"}
        form = urlencode({**one, "accessToken": TOKEN})
        assert (await client.ask("POST", "v1/ns/instance", form)).status == 200
        await client.done("DELETE", "v1/ns/instance", **one, accessToken=TOKEN)
        assert not peer.knows("web", namespace="staging")


async def test_without_tokens_any_name_may_log_in(
    client: Client, autojump_clock: MockClock
) -> None:
    reply = await client.ask("POST", "v1/auth/login", username="nacos", password="nacos")
    assert reply.json["tokenTtl"] == 18_000
    found = await client.hosts("web", accessToken=reply.json["accessToken"])
    assert found == {}


@pytest.mark.long
@pytest.mark.parametrize(
    ("fields", "sentence"),
    [
        ({"serviceName": ""}, "Param 'serviceName' is required."),
        ({"serviceName": "a b"}, "Param 'serviceName' is illegal"),
        ({"serviceName": "@@a"}, "groupName can't be empty"),
        ({"groupName": "a/b"}, "Param 'groupName' is illegal"),
        ({"ip": ""}, "Param 'ip' is required."),
        ({"ip": "a b"}, "Param 'ip' is illegal"),
        ({"port": "x"}, "the value should be between 0 and 65535"),
        ({"port": 65_536}, "the value should be between 0 and 65535"),
        ({"weight": -1}, "The weights range from 0.0 to 10000.0"),
        ({"weight": "nan"}, "The weights range from 0.0 to 10000.0"),
        ({"weight": "x"}, 'For input string: "x"'),
        ({"clusterName": "a,b"}, "Param 'cluster' is illegal"),
        ({"metadata": "{bad"}, "metadata format incorrect"),
        ({"metadata": "[" * 3000}, "metadata format incorrect"),
        ({"namespaceId": "a b"}, "illegal characters"),
    ],
)
async def test_bad_instances_are_refused_in_nacos_words(
    client: Client, autojump_clock: MockClock, fields: dict[str, object], sentence: str
) -> None:
    given = {"serviceName": "web", "ip": "10.0.0.1", "port": 80, **fields}
    reply = await client.ask("POST", "v1/ns/instance", **given)
    assert (reply.status, sentence in reply.body.decode()) == (400, True), reply
    assert reply.headers["content-type"].startswith("text/plain")


async def test_errors_of_version_3_have_a_code(client: Client, autojump_clock: MockClock) -> None:
    reply = await client.ask("POST", "v3/client/ns/instance", ip="10.0.0.1", port=80)
    assert (reply.status, reply.json["code"]) == (400, 20002)


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [("GET", "nowhere", 404), ("POST", "v1/ns/instance/list", 501), ("GET", "v2/ns/client", 404)],
)
async def test_unknown_paths_and_methods_get_advice(
    client: Client, autojump_clock: MockClock, method: str, path: str, status: int
) -> None:
    reply = await client.ask(method, path)
    assert (reply.status, reply.headers["content-type"][:10]) == (status, "text/plain")


async def test_broken_beats_are_refused(client: Client, autojump_clock: MockClock) -> None:
    for beat in ("x", "[]", "{}", "[" * 5000):
        reply = await client.ask("PUT", "v1/ns/instance/beat", serviceName="web", beat=beat)
        assert reply.status == 400, beat
